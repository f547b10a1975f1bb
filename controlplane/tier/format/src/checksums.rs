//! The object that Pollux adds to a segment. Later releases must go on reading its bytes
//! (controlplane/tier/README.md#the-checksum-object).

use crate::error::{ObjectError, damaged, ensure};
use crate::keys::{IndexKind, IndexLocation, Layout, ObjectKind};
use crate::state::expect_version;
use base::crc32c::crc32c;
use base::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, TopicId, Uuid};
use bytes::{Buf, BufMut};
use tier_link::{EpochOffset, RemoteSegment, SegmentId, SegmentOrigin};

/// Each block of a log has a checksum. Only the last block is shorter.
pub const BLOCK_BYTES: u32 = 64 << 10;

const MAGIC: &[u8] = b"PLXTIER\n";
const VERSION: i16 = 1;
const AIVEN_LAYOUT: u8 = 1;
const MAY_HAVE_ABORTS: u8 = 2;
const RESTORED: u8 = 4;
const LAST_RESTORED: u8 = 8;

/// What a tool can learn about a segment without its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentProvenance {
    pub layout: Layout,
    pub cluster_id: String,
    pub segment: RemoteSegment,
    /// The partitions of the topic, and the epoch of the leader, at the time of the copy.
    pub partition_count: u32,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Digest {
    bytes: u32,
    crc: u32,
}

impl Digest {
    fn of(bytes: &[u8]) -> Digest {
        Digest { bytes: bytes.len() as u32, crc: crc32c(bytes) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksums {
    pub provenance: SegmentProvenance,
    indexes: [Digest; 5],
    manifest: Digest,
    blocks: Vec<u32>,
}

impl Checksums {
    pub(crate) fn new(
        provenance: SegmentProvenance,
        indexes: &[Vec<u8>; 5],
        manifest: &[u8],
        blocks: Vec<u32>,
    ) -> Checksums {
        assert_eq!(blocks.len(), provenance.segment.bytes.div_ceil(BLOCK_BYTES) as usize);
        let indexes = indexes.each_ref().map(|index| Digest::of(index));
        Checksums { provenance, indexes, manifest: Digest::of(manifest), blocks }
    }

    /// Refuses the checksums of any segment other than `id`.
    pub fn parse(bytes: &[u8], id: SegmentId) -> Result<Checksums, ObjectError> {
        let (covered, crc) = bytes.split_last_chunk().ok_or_else(|| damaged("it is too short"))?;
        ensure(crc32c(covered) == u32::from_be_bytes(*crc), "it fails its own checksum")?;
        let mut rest = covered.strip_prefix(MAGIC).ok_or_else(|| damaged("it is no checksum object of Pollux"))?;
        expect_version(&mut rest, VERSION)?;
        let provenance = take_provenance(&mut rest)?;
        ensure(provenance.segment.id == id, "it belongs to another segment")?;
        let mut digests = [Digest::default(); 6];
        for digest in &mut digests {
            *digest = Digest { bytes: rest.try_get_u32()?, crc: rest.try_get_u32()? };
        }
        let [indexes @ .., manifest] = digests;
        let count = provenance.segment.bytes.div_ceil(BLOCK_BYTES);
        let blocks = (0..count).map(|_| rest.try_get_u32()).collect::<Result<_, _>>()?;
        // A later release may append fields that this one can do without.
        Ok(Checksums { provenance, indexes, manifest, blocks })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.put_i16(VERSION);
        put_provenance(&mut out, &self.provenance);
        for digest in self.indexes.iter().chain([&self.manifest]) {
            out.put_u32(digest.bytes);
            out.put_u32(digest.crc);
        }
        for crc in &self.blocks {
            out.put_u32(*crc);
        }
        out.put_u32(crc32c(&out));
        out
    }

    /// Verifies whole blocks of the log. `position` is a multiple of `BLOCK_BYTES`.
    pub fn verify_log(&self, position: u32, bytes: &[u8]) -> Result<(), ObjectError> {
        assert!(position.is_multiple_of(BLOCK_BYTES));
        let mut expected = self.blocks.iter().skip((position / BLOCK_BYTES) as usize);
        let mut position = position as usize;
        for block in bytes.chunks(BLOCK_BYTES as usize) {
            if expected.next() != Some(&crc32c(block)) {
                return Err(damaged(format!("the block at position {position} fails its checksum")));
            }
            position += block.len();
        }
        Ok(())
    }

    pub fn verify_index(&self, kind: IndexKind, bytes: &[u8]) -> Result<(), ObjectError> {
        ensure(Digest::of(bytes) == self.indexes[kind as usize], "the index fails its checksum")
    }

    pub fn verify_manifest(&self, bytes: &[u8]) -> Result<(), ObjectError> {
        ensure(Digest::of(bytes) == self.manifest, "the manifest fails its checksum")
    }

    /// `None` if the index is empty. With this, a reader does not need the manifest.
    pub fn index_place(&self, kind: IndexKind) -> Option<IndexLocation> {
        let range = total_bytes(&self.indexes[..kind as usize])..total_bytes(&self.indexes[..=kind as usize]);
        (!range.is_empty()).then_some(match self.provenance.layout {
            Layout::Aiven => IndexLocation { object: ObjectKind::Indexes, range: Some(range) },
            Layout::Local => IndexLocation { object: ObjectKind::Index(kind), range: None },
        })
    }

    /// The size of another object of the segment.
    pub fn object_bytes(&self, kind: ObjectKind) -> Option<u64> {
        match kind {
            ObjectKind::Log => Some(self.provenance.segment.bytes.into()),
            ObjectKind::Index(index) => Some(self.indexes[index as usize].bytes.into()),
            ObjectKind::Indexes => Some(total_bytes(&self.indexes)),
            ObjectKind::Manifest => Some(self.manifest.bytes.into()),
            ObjectKind::Checksums => None,
        }
    }
}

fn total_bytes(digests: &[Digest]) -> u64 {
    digests.iter().map(|digest| u64::from(digest.bytes)).sum()
}

fn put_provenance(out: &mut Vec<u8>, provenance: &SegmentProvenance) {
    let segment = &provenance.segment;
    let flags = [
        (AIVEN_LAYOUT, provenance.layout == Layout::Aiven),
        (MAY_HAVE_ABORTS, segment.may_have_aborts),
        (RESTORED, matches!(segment.origin, SegmentOrigin::Restored { .. })),
        (LAST_RESTORED, segment.origin == SegmentOrigin::Restored { is_last: true }),
    ];
    out.put_u8(flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum());
    put_text(out, &provenance.cluster_id);
    out.put_u32(provenance.partition_count);
    out.put_i32(provenance.leader_epoch.0);
    out.put_u128(segment.id.0.0);
    put_text(out, &segment.topic_name);
    out.put_u128(segment.partition.topic.0.0);
    out.put_i32(segment.partition.index.0);
    out.put_i64(segment.base.0);
    out.put_i64(segment.end.0);
    out.put_u32(segment.bytes);
    out.put_i64(segment.largest_timestamp);
    out.put_i32(segment.broker.0);
    out.put_i64(segment.copied_at);
    out.put_u32(segment.epochs.len() as u32);
    for entry in &segment.epochs {
        out.put_i32(entry.epoch.0);
        out.put_i64(entry.offset.0);
    }
}

fn take_provenance(rest: &mut &[u8]) -> Result<SegmentProvenance, ObjectError> {
    let flags = rest.try_get_u8()?;
    Ok(SegmentProvenance {
        layout: if flags & AIVEN_LAYOUT == 0 { Layout::Local } else { Layout::Aiven },
        cluster_id: take_text(rest)?,
        partition_count: rest.try_get_u32()?,
        leader_epoch: LeaderEpoch(rest.try_get_i32()?),
        segment: RemoteSegment {
            id: SegmentId(Uuid(rest.try_get_u128()?)),
            topic_name: take_text(rest)?,
            partition: PartitionId {
                topic: TopicId(Uuid(rest.try_get_u128()?)),
                index: PartitionIndex(rest.try_get_i32()?),
            },
            base: Offset(rest.try_get_i64()?),
            end: Offset(rest.try_get_i64()?),
            bytes: rest.try_get_u32()?,
            largest_timestamp: rest.try_get_i64()?,
            broker: NodeId(rest.try_get_i32()?),
            copied_at: rest.try_get_i64()?,
            epochs: (0..rest.try_get_u32()?).map(|_| take_epoch(rest)).collect::<Result<_, _>>()?,
            may_have_aborts: flags & MAY_HAVE_ABORTS != 0,
            origin: match flags & RESTORED {
                0 => SegmentOrigin::Pollux,
                _ => SegmentOrigin::Restored { is_last: flags & LAST_RESTORED != 0 },
            },
        },
    })
}

fn take_epoch(rest: &mut &[u8]) -> Result<EpochOffset, ObjectError> {
    Ok(EpochOffset { epoch: LeaderEpoch(rest.try_get_i32()?), offset: Offset(rest.try_get_i64()?) })
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_u32(text.len() as u32);
    out.put_slice(text.as_bytes());
}

fn take_text(rest: &mut &[u8]) -> Result<String, ObjectError> {
    let length = rest.try_get_u32()? as usize;
    let text = rest.split_off(..length).and_then(|bytes| str::from_utf8(bytes).ok());
    text.map(str::to_owned).ok_or_else(|| damaged("it has a malformed text"))
}

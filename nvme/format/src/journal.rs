//! The header of a journal commit, and the records behind it.
//!
//! A commit lies in contiguous blocks. It begins a block, or it *joins* the commit before it: then it has a short header,
//! which lies right behind that commit's records. Each header contains the CRC of the previous commit's header. So the
//! commits of a generation form a chain that cannot be mistaken for another one.

use crate::codec::{FieldReader, Malformed, Stored};
use crate::crc;
use crate::record::{JournalRecordView, RECORD_ALIGN};
use crate::superblock::Generation;
use base::{BLOCK_SIZE, LaneId, Uuid};

const MAGIC: u64 = u64::from_le_bytes(*b"POLLUXJC");
const VERSION: u16 = 1;
const RESERVED: u16 = 0;
/// Size of a header in bytes. The records follow it.
pub const COMMIT_HEADER_SIZE: usize = 128;
/// Size of the header of a commit that joins another one.
pub const SHORT_HEADER_SIZE: usize = 40;
const SHORT_FIELDS: usize = SHORT_HEADER_SIZE - size_of::<u32>();
/// Longest possible commit. A reader rejects a larger length as damage.
pub const COMMIT_BLOCKS_MAX: u32 = 8 * 1024 * 1024 / BLOCK_SIZE as u32;

const _: () = assert!(COMMIT_HEADER_SIZE.is_multiple_of(RECORD_ALIGN) && COMMIT_HEADER_SIZE < BLOCK_SIZE);

/// The purpose of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitKind {
    Records = 0,
    /// Fills the rest of the ring. `blocks` counts this rest, but only its first block is written.
    Wrap = 1,
    /// Has no records. It only says up to which commit the lane is durable.
    Marker = 2,
    /// A marker that ends a clean stop. No commit follows it in this generation.
    Stop = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitHeader {
    pub kind: CommitKind,
    pub namespace: Uuid,
    pub lane: LaneId,
    pub generation: Generation,
    pub sequence: u64,
    /// Number of blocks that this generation wrote to the ring before this commit. Modulo the length of the ring, it is
    /// the place of the commit.
    pub position: u64,
    pub blocks: u32,
    pub payload_len: u32,
    pub payload_crc: u32,
    /// CRC of the previous commit's header, or `first_link` of the generation.
    pub previous: u32,
    /// All commits up to this sequence were flushed to the device when this commit was closed.
    pub flushed: u64,
}

/// The first commit of a generation has this value in place of the previous header's CRC.
pub fn first_link(generation: Generation) -> u32 {
    crc::crc32c(&generation.0.to_le_bytes())
}

impl CommitHeader {
    /// Writes the header and returns its CRC, which the next commit repeats.
    pub fn encode(&self, into: &mut [u8]) -> u32 {
        let header = &mut into[..COMMIT_HEADER_SIZE];
        header.fill(0);
        let mut sink = &mut *header;
        (MAGIC, VERSION).encode(&mut sink);
        (self.kind as u16, self.lane).encode(&mut sink);
        (RESERVED, self.namespace).encode(&mut sink);
        self.generation.encode(&mut sink);
        self.sequence.encode(&mut sink);
        self.position.encode(&mut sink);
        self.blocks.encode(&mut sink);
        self.payload_len.encode(&mut sink);
        self.payload_crc.encode(&mut sink);
        self.previous.encode(&mut sink);
        self.flushed.encode(&mut sink);
        assert!(sink.len() >= size_of::<u32>(), "the fields leave room for the CRC");
        crc::seal_block(header);
        header_crc(header)
    }

    /// Reads a header and its CRC. The caller decides whether the commit belongs to the chain.
    pub fn decode(block: &[u8]) -> Result<(CommitHeader, u32), Malformed> {
        let bytes = block.get(..COMMIT_HEADER_SIZE).ok_or(Malformed)?;
        let mut reader = FieldReader::new(&bytes[..COMMIT_HEADER_SIZE - 4]);
        if reader.read::<u64>()? != MAGIC || !crc::block_is_sealed(bytes) || reader.read::<u16>()? != VERSION {
            return Err(Malformed);
        }
        let kinds = [CommitKind::Records, CommitKind::Wrap, CommitKind::Marker, CommitKind::Stop];
        let kind = *kinds.get(usize::from(reader.read::<u16>()?)).ok_or(Malformed)?;
        let (lane, reserved): (LaneId, u16) = reader.read()?;
        let header = CommitHeader {
            kind,
            lane,
            namespace: reader.read()?,
            generation: reader.read()?,
            sequence: reader.read()?,
            position: reader.read()?,
            blocks: reader.read()?,
            payload_len: reader.read()?,
            payload_crc: reader.read()?,
            previous: reader.read()?,
            flushed: reader.read()?,
        };
        reader.end()?;
        if reserved != RESERVED || !header.has_valid_lengths() {
            return Err(Malformed);
        }
        Ok((header, header_crc(bytes)))
    }

    /// A reader takes any other header for damage, so a writer must never store one.
    #[inline]
    pub fn has_valid_lengths(&self) -> bool {
        let room = u64::from(self.blocks) * BLOCK_SIZE as u64;
        let fits = COMMIT_HEADER_SIZE as u64 + u64::from(self.payload_len) <= room;
        fits && (self.blocks <= COMMIT_BLOCKS_MAX || self.kind == CommitKind::Wrap)
    }

    /// Writes the short header of a commit with records, and returns its CRC. `position` is that of the shared block.
    #[inline]
    pub fn encode_short(&self, into: &mut [u8]) -> u32 {
        assert!(self.kind == CommitKind::Records, "a short header has no kind");
        let (mut sink, stored) = into[..SHORT_HEADER_SIZE].split_at_mut(SHORT_FIELDS);
        let origin = CommitOrigin { namespace: self.namespace, generation: self.generation, lane: self.lane };
        origin.tag().encode(&mut sink);
        self.sequence.encode(&mut sink);
        self.flushed.encode(&mut sink);
        self.payload_len.encode(&mut sink);
        self.payload_crc.encode(&mut sink);
        self.previous.encode(&mut sink);
        debug_assert!(sink.is_empty() && stored.len() == size_of::<u32>());
        let crc = origin.short_crc(self.position, into);
        into[SHORT_FIELDS..SHORT_HEADER_SIZE].copy_from_slice(&crc.to_le_bytes());
        crc
    }

    /// Returns how many of the commit's blocks were written. The rest of a wrap is skipped.
    pub fn written_blocks(&self) -> u64 {
        if self.kind == CommitKind::Wrap { 1 } else { u64::from(self.blocks) }
    }
}

/// Returns where a short header may follow records that end at the index `end` of their commit's blocks. The result is an
/// index of the last block, in which the header has to fit.
#[inline]
pub fn place_to_join(end: usize) -> Option<usize> {
    Some(end % BLOCK_SIZE).filter(|at| (1..=BLOCK_SIZE - SHORT_HEADER_SIZE).contains(at))
}

/// Whose commits a reader looks for.
#[derive(Clone, Copy, Debug)]
pub struct CommitOrigin {
    pub namespace: Uuid,
    pub generation: Generation,
    pub lane: LaneId,
}

impl CommitOrigin {
    /// A short header begins with this half of the generation. No client knows it, so no record passes for a header.
    fn tag(self) -> u64 {
        self.generation.0 as u64
    }

    /// The CRC of a short header also covers what a long one has in further fields.
    #[inline(always)]
    fn short_crc(self, position: u64, header: &[u8]) -> u32 {
        let mut covered =
            [0; SHORT_FIELDS + size_of::<Uuid>() + size_of::<Generation>() + size_of::<LaneId>() + size_of::<u64>()];
        covered[..SHORT_FIELDS].copy_from_slice(&header[..SHORT_FIELDS]);
        let mut sink = &mut covered[SHORT_FIELDS..];
        (self.namespace, self.generation).encode(&mut sink);
        (self.lane, position).encode(&mut sink);
        debug_assert!(sink.is_empty());
        crc::crc32c(&covered)
    }

    /// Returns the commit whose header the lane has written to the index `at` of the block with this position.
    pub fn commit_at(self, position: u64, block: &[u8], at: usize) -> Option<FoundCommit> {
        if at > 0 {
            return self.joined_commit(position, block, at).ok();
        }
        let (header, link) = CommitHeader::decode(block).ok()?;
        let is_own = (header.namespace, header.generation, header.lane) == (self.namespace, self.generation, self.lane);
        (is_own && header.position == position).then_some(FoundCommit { header, link, at })
    }

    fn joined_commit(self, position: u64, block: &[u8], at: usize) -> Result<FoundCommit, Malformed> {
        let bytes = block.get(at..at + SHORT_HEADER_SIZE).ok_or(Malformed)?;
        let link = header_crc(bytes);
        let mut reader = FieldReader::new(bytes);
        if reader.read::<u64>()? != self.tag() || link != self.short_crc(position, bytes) {
            return Err(Malformed);
        }
        let mut header = CommitHeader {
            kind: CommitKind::Records,
            namespace: self.namespace,
            lane: self.lane,
            generation: self.generation,
            position,
            blocks: 0,
            sequence: reader.read()?,
            flushed: reader.read()?,
            payload_len: reader.read()?,
            payload_crc: reader.read()?,
            previous: reader.read()?,
        };
        header.blocks = (at + SHORT_HEADER_SIZE + header.payload_len as usize).div_ceil(BLOCK_SIZE) as u32;
        if header.blocks <= COMMIT_BLOCKS_MAX { Ok(FoundCommit { header, link, at }) } else { Err(Malformed) }
    }

    /// Returns all commits whose headers lie in a block, in their order. Some may follow damaged bytes.
    pub fn commits_in(self, position: u64, block: &[u8]) -> impl Iterator<Item = FoundCommit> {
        let tag = self.tag().to_le_bytes();
        let words = block.as_chunks::<RECORD_ALIGN>().0;
        // Most blocks have no short header, and this loop runs on vectors.
        let has_tag = words.iter().fold(false, |has_tag, word| has_tag | (*word == tag));
        let tagged = (1..if has_tag { words.len() } else { 0 }).filter(move |index| words[*index] == tag);
        std::iter::once(0).chain(tagged).filter_map(move |index| self.commit_at(position, block, index * RECORD_ALIGN))
    }
}

/// A commit of either form, as a reader finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundCommit {
    /// For a commit that joins, `position` and `blocks` include the block that it shares.
    pub header: CommitHeader,
    /// The CRC of the header, which the next commit repeats.
    pub link: u32,
    /// Index of the header in the first block.
    at: usize,
}

/// The position of a block, and the index of a short header in it.
pub type JoinedPlace = (u64, usize);

impl FoundCommit {
    fn payload_range(&self) -> std::ops::Range<usize> {
        let start = if self.at == 0 { COMMIT_HEADER_SIZE } else { self.at + SHORT_HEADER_SIZE };
        start..start + self.header.payload_len as usize
    }

    /// `None` if the commit begins a block.
    pub fn joined_place(&self) -> Option<JoinedPlace> {
        (self.at > 0).then_some((self.header.position, self.at))
    }

    /// Where the next commit lies if it joins this one.
    pub fn place_of_joiner(&self) -> Option<JoinedPlace> {
        let end = self.payload_range().end;
        let at = place_to_join(end).filter(|_| self.header.kind != CommitKind::Wrap)?;
        Some((self.header.position.checked_add((end / BLOCK_SIZE) as u64)?, at))
    }

    /// Returns the records' bytes if their checksum is right. `blocks` are all blocks of the commit.
    pub fn payload<'a>(&self, blocks: &'a [u8]) -> Result<&'a [u8], Malformed> {
        let payload = blocks.get(self.payload_range()).ok_or(Malformed)?;
        if crc::crc32c(payload) == self.header.payload_crc { Ok(payload) } else { Err(Malformed) }
    }
}

fn header_crc(bytes: &[u8]) -> u32 {
    let tail = bytes.last_chunk::<4>().expect("a header ends with its CRC");
    u32::from_le_bytes(*tail)
}

/// Iterates over the records of a commit. It ends with an error at the first malformed record.
pub struct JournalRecords<'a> {
    reader: FieldReader<'a>,
}

impl<'a> JournalRecords<'a> {
    pub fn new(payload: &'a [u8]) -> JournalRecords<'a> {
        JournalRecords { reader: FieldReader::new(payload) }
    }
}

impl<'a> Iterator for JournalRecords<'a> {
    type Item = Result<JournalRecordView<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.rest().is_empty() {
            return None;
        }
        let item = JournalRecordView::decode(&mut self.reader);
        if item.is_err() {
            self.reader = FieldReader::new(&[]);
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_round_trips_and_every_flipped_bit_shows() {
        let header = CommitHeader {
            kind: CommitKind::Records,
            namespace: Uuid(1),
            lane: LaneId(2),
            generation: Generation(3),
            sequence: 4,
            position: 5,
            blocks: 2,
            payload_len: 4000,
            payload_crc: 7,
            previous: 8,
            flushed: 3,
        };
        let mut block = vec![0; BLOCK_SIZE];
        let crc = header.encode(&mut block);
        assert_eq!(CommitHeader::decode(&block), Ok((header, crc)));
        for bit in 0..COMMIT_HEADER_SIZE * 8 {
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(CommitHeader::decode(&block), Err(Malformed), "bit {bit}");
            block[bit / 8] ^= 1 << (bit % 8);
        }
        let too_long = CommitHeader { payload_len: 9000, ..header };
        too_long.encode(&mut block);
        assert_eq!(CommitHeader::decode(&block), Err(Malformed));

        let origin = CommitOrigin { namespace: header.namespace, generation: header.generation, lane: header.lane };
        header.encode(&mut block);
        assert_eq!(origin.commit_at(5, &block, 0).unwrap().place_of_joiner(), Some((6, 32)));
        let joined = CommitHeader { position: 6, payload_len: 5000, ..header };
        block.fill(0);
        let link = joined.encode_short(&mut block[32..]);
        assert_eq!(link, 3_959_596_731, "the layout of a short header never changes");
        assert_eq!(Vec::from_iter(origin.commits_in(6, &block)), [FoundCommit { header: joined, link, at: 32 }]);
        for bit in 32 * 8..(32 + SHORT_HEADER_SIZE) * 8 {
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(origin.commit_at(6, &block, 32), None, "bit {bit}");
            block[bit / 8] ^= 1 << (bit % 8);
        }
        assert_eq!(origin.commit_at(7, &block, 32), None, "it belongs to another position");
        assert_eq!(CommitOrigin { lane: LaneId(1), ..origin }.commit_at(6, &block, 32), None);
    }
}

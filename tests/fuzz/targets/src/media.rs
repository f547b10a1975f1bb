//! The structures of a namespace. Some targets correct the checksums of their input, because the code behind the
//! checksum must not panic either.

use crate::memory::bounded;
use base::{
    BLOCK_SIZE, Block, BlockRange, LaneId, LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, Position,
    ProducerEpoch, ProducerId, Sequence, ShardId, Tenancy, TopicId, Uuid, WallMillis,
};
use nvme_format::blob::*;
use nvme_format::index::{ENTRIES_PER_BLOCK, IndexEntry, decode_blocks, encode_blocks, index_blocks as blocks_of};
use nvme_format::journal::{
    COMMIT_BLOCKS_MAX, COMMIT_HEADER_SIZE, CommitHeader, CommitKind, CommitOrigin, JournalRecords,
};
use nvme_format::place::BlobPlace;
use nvme_format::record::*;
use nvme_format::region::{FormatPlan, RING_DEFAULT, RegionMap, SUPERBLOCK_COPIES, superblock_candidates};
use nvme_format::root::{Root, RootReading};
use nvme_format::superblock::{self, FlushMethod, MEDIA_FORMAT, SuperblockReading};
use nvme_format::{BlockMap, FieldReader, Generation, Stored, Superblock, crc};

pub(crate) const FACTOR: u64 = 64;
pub(crate) const BASE: u64 = 128 << 10;

/// A block that begins with `data` and has a correct checksum.
fn block_of(data: &[u8]) -> Vec<u8> {
    let mut block = data[..data.len().min(BLOCK_SIZE)].to_vec();
    block.resize(BLOCK_SIZE, 0);
    crc::seal_block(&mut block);
    block
}

/// Something of the current format has one form. The first `head` bytes name the version.
pub(crate) fn assert_same_if_current(again: &[u8], input: &[u8], head: usize) {
    if again[..head] == input[..head] {
        assert_eq!(again, &input[..again.len()], "what is read is what is written");
    }
}

/// The input says how many copies of the superblock have these bytes, and whether the others are empty or damaged.
pub fn superblock(data: &[u8]) {
    const COPY_AT: usize = 12;
    let Some((choice, copy)) = data.split_first() else { return };
    bounded(data, FACTOR, BASE, || {
        let copies: Vec<Vec<u8>> = (0..SUPERBLOCK_COPIES)
            .map(|number| {
                if choice & (1 << number) == 0 {
                    return vec![if choice & (1 << (number + 4)) == 0 { 0 } else { 0xA5 }; BLOCK_SIZE];
                }
                let mut block = block_of(copy);
                block[COPY_AT..COPY_AT + 4].copy_from_slice(&(number as u32).to_le_bytes());
                crc::seal_block(&mut block);
                block
            })
            .collect();
        if let SuperblockReading::Present { superblock, differing } =
            superblock::read([&copies[0], &copies[1], &copies[2], &copies[3]])
        {
            crate::depth::reached();
            let equal = (0..SUPERBLOCK_COPIES).find(|number| !differing.contains(number)).expect("two copies agree");
            if superblock::media_format(&copies[equal], equal) == Some(MEDIA_FORMAT) {
                assert_eq!(superblock.encode(equal), copies[equal], "what is read is what is written");
            }
            ask_map(&superblock.map, superblock.blocks);
            let _ = superblock_candidates(superblock.blocks);
        }
    });
}

/// Calls every method of a region map.
fn ask_map(map: &RegionMap, blocks: u64) {
    let _ = (map.superblock_copies(), map.slab_bytes(), map.rings_end(), map.scratch(), map.enlarged_to(u64::MAX));
    for lane in [0, map.lanes - 1] {
        let _ = map.ring(LaneId(lane));
    }
    for shard in [0, map.shards - 1] {
        let _ = (map.root(ShardId(shard), 0), map.root(ShardId(shard), 1));
    }
    for cores in [0, 1, map.cores_max(), u16::MAX] {
        if let Some(divided) = map.divided(cores, map.ring_blocks) {
            assert!(divided.lanes >= cores && divided.rings_end() <= map.rings_end());
        }
    }
    for block in [Block(0), map.rings, map.roots, map.superblock_copies()[3]] {
        assert!(!map.is_for_data(BlockRange::new(block, 1), blocks));
    }
}

pub fn region_map(data: &[u8]) {
    let mut reader = FieldReader::new(data);
    let Ok(map) = RegionMap::decode(&mut reader) else { return };
    crate::depth::reached();
    let mut again = Vec::new();
    map.encode(&mut again);
    assert_eq!(again, data[..data.len() - reader.rest().len()]);
    ask_map(&map, map.blocks_max);
}

/// Reads a commit as from a ring. Its header has a correct CRC, and its payload too if the first byte is odd.
pub fn journal_commit(data: &[u8]) {
    const PAYLOAD_LENGTH_AT: usize = 68;
    let Some((choice, commit)) = data.split_first() else { return };
    bounded(data, FACTOR, BASE, || {
        let _ = CommitHeader::decode(commit);
        let mut commit = commit.to_vec();
        if commit.len() < COMMIT_HEADER_SIZE {
            return;
        }
        if choice & 1 == 1 {
            let payload_len = (commit.len() - COMMIT_HEADER_SIZE) as u32;
            let crc = crc::crc32c(&commit[COMMIT_HEADER_SIZE..]);
            commit[PAYLOAD_LENGTH_AT..PAYLOAD_LENGTH_AT + 4].copy_from_slice(&payload_len.to_le_bytes());
            commit[PAYLOAD_LENGTH_AT + 4..PAYLOAD_LENGTH_AT + 8].copy_from_slice(&crc.to_le_bytes());
        }
        crc::seal_block(&mut commit[..COMMIT_HEADER_SIZE]);
        let Ok((header, named)) = CommitHeader::decode(&commit) else { return };
        let origin = CommitOrigin { namespace: header.namespace, generation: header.generation, lane: header.lane };
        let found = origin.commit_at(header.position, &commit, 0).expect("it is in its own place");
        assert!(header.kind == CommitKind::Wrap || header.blocks <= COMMIT_BLOCKS_MAX);
        let mut again = vec![0; COMMIT_HEADER_SIZE];
        assert_eq!(header.encode(&mut again), named);
        assert_eq!(again, commit[..COMMIT_HEADER_SIZE]);
        if let Ok(payload) = found.payload(&commit) {
            crate::depth::reached();
            assert!(JournalRecords::new(payload).count() <= payload.len());
        }
        // The same fields as a short header, amid any bytes.
        let Some((_, at)) = found.place_of_joiner() else { return };
        let mut block = block_of(data);
        let link = CommitHeader { kind: CommitKind::Records, ..header }.encode_short(&mut block[at..]);
        for joined in origin.commits_in(header.position, &block).filter(|joined| joined.link == link) {
            assert!(joined.header.blocks <= COMMIT_BLOCKS_MAX);
            assert!(joined.payload(&block).is_err() || joined.header.blocks == 1);
        }
    });
}

/// Reads journal records, one after the other.
pub fn journal_record(data: &[u8]) {
    bounded(data, FACTOR, BASE, || {
        let mut reader = FieldReader::new(data);
        while !reader.rest().is_empty() {
            let before = reader.rest();
            let Ok(view) = JournalRecordView::decode(&mut reader) else { return };
            let used = &before[..before.len() - reader.rest().len()];
            crate::depth::reached();
            let mut again = Vec::new();
            view.encode(&mut again);
            assert_eq!(again.len(), view.encoded_len());
            // A record of an older format may be encoded as another kind.
            assert!(again[0] != used[0] || again.len() == used.len());
            assert_eq!(JournalRecordView::decode(&mut FieldReader::new(&again)).as_ref(), Ok(&view));
            if let JournalRecord::Partition(_, JournalChange::AppendDirect { done, .. }) = &view.record {
                assert_eq!(done.headers().count() * BATCH_HEADER, done.headers.len());
            }
        }
    });
}

pub fn root(data: &[u8]) {
    bounded(data, FACTOR, BASE, || {
        let block = block_of(data);
        for (shard, slot) in [(2, 1), (0, 0)] {
            if let RootReading::Present(root) = Root::read(&block, Uuid(1), ShardId(shard), slot) {
                crate::depth::reached();
                let again = root.encode();
                assert_same_if_current(&again, &block, 12);
                assert_eq!(Root::read(&again, Uuid(1), ShardId(shard), slot), RootReading::Present(root));
            }
        }
        let _ = Root::read(data, Uuid(1), ShardId(2), 1);
    });
}

/// Reads index blocks with correct checksums.
pub fn index_blocks(data: &[u8]) {
    let _ = decode_blocks(Block(5), Tenancy(6), data);
    let sealed: Vec<u8> = data.chunks(BLOCK_SIZE).flat_map(block_of).collect();
    bounded(data, FACTOR, BASE, || {
        let Ok(entries) = decode_blocks(Block(5), Tenancy(6), &sealed) else { return };
        crate::depth::reached();
        entries.iter().for_each(|entry| assert!(entry.end() > u64::from(entry.position)));
        // Only full blocks can be compared, because the log never writes others.
        if sealed.len() == BLOCK_SIZE && !entries.is_empty() && entries.len() <= ENTRIES_PER_BLOCK {
            let mut again = vec![0; BLOCK_SIZE];
            encode_blocks(Block(5), Tenancy(6), &entries, &mut again);
            assert_eq!(again, sealed);
        }
    });
}

fn blocks() -> BlockMap {
    BlockMap::from_iter([BlockRange::new(Block(64), 3), BlockRange::new(Block(20), 2)])
}

pub(crate) fn place() -> BlobPlace {
    BlobPlace { blocks: blocks(), at: 12, len: 20_000, crc: 5 }
}

pub(crate) fn aborted() -> AbortedRange {
    AbortedRange { producer: ProducerId(5), first: Offset(2), last: Offset(3), last_stable: Offset(4) }
}

/// Structures of media format 3 and older, which this code cannot write.
macro_rules! older {
    ($name:literal) => {
        include_bytes!(concat!("../../../../nvme/format/tests/older_formats/", $name)).to_vec()
    };
}
pub(crate) use older;

fn entry(number: u32) -> IndexEntry {
    IndexEntry {
        offset: number,
        position: number * 900,
        length: 900,
        crc: number,
        largest_timestamp: 3,
        offset_of_largest: 2,
    }
}

pub(crate) fn producer() -> ProducerState {
    ProducerState {
        id: ProducerId(5),
        epoch: ProducerEpoch(1),
        coordinator_epoch: -1,
        last_timestamp: WallMillis(3),
        last_offset: Offset(4),
        transaction: Some(Offset(4)),
        batches: [ProducerBatch {
            first_sequence: Sequence(1),
            last_sequence: Sequence(2),
            base_offset: Offset(3),
            last_offset: Offset(4),
            timestamp: WallMillis(5),
        }]
        .into_iter()
        .collect(),
    }
}

pub(crate) fn partition() -> PartitionId {
    PartitionId { topic: TopicId(Uuid(3)), index: PartitionIndex(1) }
}

pub fn superblock_seeds() -> Vec<Vec<u8>> {
    let plan = FormatPlan { blocks: 1 << 16, blocks_max: 1 << 17, cpus: 2, ring_bytes: RING_DEFAULT, slab_bytes: None };
    let superblock = Superblock {
        sequence: 7,
        namespace: Uuid(77),
        directory: Uuid(78),
        cluster: "AAAAAAAAAAAAAAAAAAAAAQ".into(),
        node: NodeId(3),
        map: RegionMap::compute(plan).expect("large enough"),
        blocks: 1 << 16,
        generation: Generation(1 << 64),
        first_sequence: 9,
        cores: 1,
        boot: Uuid(5),
        flush: FlushMethod::WriteThenFlush,
        lanes_written: 1,
        ring_blocks_max: plan.ring_blocks_max(),
    };
    let used = superblock.encode(0);
    let used = &used[..250];
    let seeds = [0x0F, 0x03, 0x09, 0x01, 0xF0, 0x00].into_iter().map(|choice| [&[choice], used].concat());
    seeds.chain([[&[0x0F], &older!("superblock")[..250]].concat()]).collect()
}

pub fn region_map_seeds() -> Vec<Vec<u8>> {
    let map = |blocks, blocks_max, cpus| {
        let map =
            RegionMap::compute(FormatPlan { blocks, blocks_max, cpus, ring_bytes: RING_DEFAULT, slab_bytes: None })
                .expect("large enough");
        let mut bytes = Vec::new();
        map.encode(&mut bytes);
        bytes
    };
    vec![map(1 << 14, 1 << 14, 1), map(1 << 16, 1 << 17, 2), map(1 << 28, 1 << 28, 64)]
}

pub fn journal_commit_seeds() -> Vec<Vec<u8>> {
    let payload = journal_record_seeds().concat();
    let mut seeds = Vec::new();
    for kind in [CommitKind::Records, CommitKind::Wrap, CommitKind::Marker, CommitKind::Stop] {
        for payload in [&payload[..], &[]] {
            let header = CommitHeader {
                kind,
                namespace: Uuid(1),
                lane: LaneId(2),
                generation: Generation(3),
                sequence: 4,
                position: 5,
                blocks: 2,
                payload_len: payload.len() as u32,
                payload_crc: crc::crc32c(payload),
                previous: 8,
                flushed: 3,
            };
            let mut seed = vec![0; 1 + COMMIT_HEADER_SIZE];
            header.encode(&mut seed[1..]);
            seed.extend_from_slice(payload);
            seeds.push(seed.clone());
            seed[0] = 1;
            seeds.push(seed);
        }
    }
    seeds
}

fn step() -> CleanerStep {
    let aborted_kept = vec![aborted()];
    CleanerStep {
        from: Some(Offset(2)),
        log: cleaned_log(),
        cut: Position(7),
        keys_read_until: Offset(8),
        aborted_kept,
    }
}

fn changes() -> Vec<JournalChange<'static>> {
    let facts = AppendFacts {
        rolls: true,
        previous_end: Offset(10),
        appended_at: WallMillis(11),
        position: Position(12),
        tenancy: Tenancy(13),
    };
    let done = AppendDirect {
        direct_block: Block(64),
        direct_from: Position(8192),
        direct_len: 4096,
        direct_crc: 77,
        entries: vec![entry(0), entry(1)],
        headers: &[7; 2 * BATCH_HEADER],
        remainder: &[1, 2, 3],
    };
    let truncated = Truncated {
        to: Offset(1),
        position: Position(2),
        entries: vec![entry(2)],
        extent_largest: (WallMillis(4), Offset(5)),
        segment_largest: (WallMillis(6), Offset(7)),
        producers: vec![producer()],
    };
    let ended = TransactionEnded {
        producer: ProducerId(1),
        epoch: ProducerEpoch(2),
        coordinator_epoch: 3,
        marker: Offset(4),
        aborted: true,
        timestamp: WallMillis(5),
    };
    let taken = ExtentTaken { blocks: blocks(), tenancy: Tenancy(3), position: Position(4), base_offset: Offset(5) };
    vec![
        JournalChange::AppendInline { facts, batches: &[5; 70] },
        JournalChange::AppendDirect { facts, done },
        JournalChange::Created { created_at: 3 },
        JournalChange::Deleted,
        JournalChange::ExtentTaken(taken),
        JournalChange::ExtentGrown { tenancy: Tenancy(2), blocks: blocks() },
        JournalChange::ExtentShrunk { tenancy: Tenancy(2), blocks: 3 },
        JournalChange::Reindexed { tenancy: Tenancy(2), entries: vec![entry(0)] },
        JournalChange::Rolled,
        JournalChange::Truncated(truncated),
        JournalChange::LogStartMoved { to: Offset(7) },
        JournalChange::Restarted { at: Offset(7) },
        JournalChange::EpochStarted { epoch: LeaderEpoch(1), offset: Offset(2) },
        JournalChange::HighWatermark { offset: Offset(2) },
        JournalChange::TransactionEnded(ended),
        JournalChange::DirtyOffset { offset: Offset(2) },
        JournalChange::Moved { namespace: Uuid(2), state: MoveState::Current },
        JournalChange::LossAccepted { end: Offset(2) },
        JournalChange::GivenUp { tenancy: Tenancy(4), ranges: extent_state().given_up },
        JournalChange::CleanerStep(step()),
        JournalChange::Rejoined,
    ]
}

/// One record of each kind.
pub fn journal_record_seeds() -> Vec<Vec<u8>> {
    let link = Link { partition: partition(), previous: Version(5), version: Version(8) };
    let mut records: Vec<JournalRecord<'_>> =
        changes().into_iter().map(|change| JournalRecord::Partition(link, change)).collect();
    records.extend([
        JournalRecord::SlabTaken { slab: 3 },
        JournalRecord::SlabReleased { slab: 4 },
        JournalRecord::ViewPart { metadata_offset: 5, total: 6, at: 0, bytes: b"image" },
        JournalRecord::CheckpointPublished { sequence: 6, root: 1 },
    ]);
    let encoded = |record| {
        let mut bytes = Vec::new();
        JournalRecordView { shard: ShardId(2), record }.encode(&mut bytes);
        bytes
    };
    records.into_iter().map(encoded).chain([older!("records")]).collect()
}

pub fn root_seeds() -> Vec<Vec<u8>> {
    let root = Root {
        namespace: Uuid(1),
        shard: ShardId(2),
        slot: 1,
        checkpoint: 3,
        generation: Generation(4),
        lane: LaneId(0),
        next_sequence: 5,
        position: 6,
        previous: 7,
        next_version: 11,
        next_tenancy: 12,
        directory: Some(place()),
    };
    let elsewhere = Root { shard: ShardId(0), slot: 0, ..root.clone() };
    let used = |root: Root| root.encode()[..200].to_vec();
    vec![used(root), used(elsewhere), older!("root")[..160].to_vec(), Vec::new()]
}

pub(crate) fn segment() -> Segment {
    Segment {
        base: Offset(2),
        position: Position(0),
        largest_timestamp: WallMillis(3),
        offset_of_largest: Offset(4),
        rolls_from: Some(WallMillis(1)),
        modified: WallMillis(9),
    }
}

pub(crate) fn extent_state() -> ExtentState {
    ExtentState {
        blocks: blocks(),
        tenancy: Tenancy(4),
        position: Position(0),
        base_offset: Offset(2),
        len: 1000,
        submitted: 0,
        sealed: false,
        largest_timestamp: 3,
        offset_of_largest: Offset(4),
        entries: vec![entry(0)],
        index: Some(IndexPlace { block: 3, entries: 1 }),
        given_up: vec![GivenUp { from: 0, to: 900, first: Offset(2), next: Offset(8) }],
    }
}

/// Two extents, and two segments of which the second is empty.
pub(crate) fn cleaned_log() -> CleanedLog {
    let first = ExtentState { sealed: true, ..extent_state() };
    let second = ExtentState { position: Position(1000), base_offset: Offset(8), given_up: vec![], ..first.clone() };
    let segments = vec![segment(), Segment { base: Offset(10), position: Position(2000), ..segment() }];
    CleanedLog { end: Offset(12), end_position: Position(2000), records: 5, segments, extents: vec![first, second] }
}

pub fn index_blocks_seeds() -> Vec<Vec<u8>> {
    let of = |count: u32| {
        let entries: Vec<IndexEntry> = (0..count).map(entry).collect();
        let mut blocks = vec![0; blocks_of(entries.len()) as usize * BLOCK_SIZE];
        encode_blocks(Block(5), Tenancy(6), &entries, &mut blocks);
        blocks
    };
    vec![of(3), of(ENTRIES_PER_BLOCK as u32), of(200)]
}

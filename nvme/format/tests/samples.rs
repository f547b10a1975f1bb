//! A sample of each stored structure.

use base::*;
use pollux_nvme_format::blob::*;
use pollux_nvme_format::directory::{Directory, DirectoryEntry, ScrubPlace, ViewPlace};
use pollux_nvme_format::index::IndexEntry;
use pollux_nvme_format::pages::{PageItems, PageKeys, StateList, StatePage};
use pollux_nvme_format::place::{BlobPlace, PagePlace};
use pollux_nvme_format::region::{FormatPlan, RING_DEFAULT, RegionMap};
use pollux_nvme_format::root::Root;
use pollux_nvme_format::superblock::FlushMethod;
use pollux_nvme_format::*;
use std::sync::Arc;

/// Takes the first block and the length of each range.
pub fn blocks(ranges: &[(u64, u32)]) -> BlockMap {
    ranges.iter().map(|(start, count)| BlockRange::new(Block(*start), *count)).collect()
}

pub fn place() -> BlobPlace {
    BlobPlace { blocks: blocks(&[(70, 1)]), at: 12, len: 400, crc: 5 }
}

fn page_place() -> PagePlace {
    let copies = [blocks(&[(80, 2)]), blocks(&[(90, 1), (85, 1)])];
    PagePlace { copies: copies.map(|blocks| BlobPlace { blocks, at: 0, len: 5000, crc: 6 }) }
}

/// A blob with only what media formats 2 and 3 have too.
pub fn blob() -> PartitionBlob {
    let producer = ProducerState {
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
    };
    PartitionBlob {
        cleaned: Vec::new(),
        cleaned_end: Position(0),
        pages: Vec::new(),
        id: PartitionId { topic: TopicId(Uuid(3)), index: PartitionIndex(1) },
        version: Version(7),
        created_at: 1,
        log_start: Offset(2),
        local_start: Offset(2),
        end: Offset(9),
        end_position: Position(1000),
        high_watermark: Offset(8),
        epochs: vec![EpochStart { epoch: LeaderEpoch(0), offset: Offset(2) }],
        segments: vec![Segment {
            base: Offset(2),
            position: Position(0),
            largest_timestamp: WallMillis(3),
            offset_of_largest: Offset(4),
            rolls_from: Some(WallMillis(1)),
            modified: WallMillis(9),
        }],
        extents: vec![ExtentState {
            blocks: blocks(&[(64, 16)]),
            tenancy: Tenancy(4),
            position: Position(0),
            base_offset: Offset(2),
            len: 1000,
            submitted: 0,
            sealed: false,
            largest_timestamp: 3,
            offset_of_largest: Offset(4),
            entries: vec![IndexEntry {
                offset: 0,
                position: 0,
                length: 900,
                crc: 1,
                largest_timestamp: 3,
                offset_of_largest: 2,
            }],
            index: Some(IndexPlace { block: 3, entries: 1 }),
            given_up: vec![GivenUp { from: 0, to: 900, first: Offset(2), next: Offset(8) }],
        }],
        producers: vec![StoredProducer { state: producer, began: None }],
        history: Vec::new(),
        history_from: Offset(2),
        marks: Vec::new(),
        aborted: vec![AbortedRange {
            producer: ProducerId(5),
            first: Offset(2),
            last: Offset(3),
            last_stable: Offset(4),
        }],
        ended: vec![EndedTransaction { first: Offset(2), marker: Offset(3) }],
        dirty_offset: Some(Offset(3)),
        suspect: Some(Offset(9)),
        tail: vec![TailPart { position: Position(900), base: Offset(8), last: Offset(8), is_rest: true, len: 100 }],
        tail_bytes: vec![7; 100],
    }
}

/// A cleaned part with the segments and extents of `blob`.
pub fn cleaned_log() -> CleanedLog {
    let PartitionBlob { segments, mut extents, .. } = blob();
    extents[0].sealed = true;
    CleanedLog { end: Offset(9), end_position: Position(1000), records: 5, segments, extents }
}

/// A blob with something in each field, and a page of each list.
pub fn full_blob() -> PartitionBlob {
    use StateList::*;
    let mut blob = PartitionBlob { cleaned: vec![cleaned_log(); 2], cleaned_end: Position(1000), ..blob() };
    blob.extents[0].blocks = blocks(&[(64, 3), (30, 2)]);
    blob.producers[0].began = Some(WallMillis(6));
    blob.history.push(EarlierState { replaced_at: Offset(3), state: blob.producers[0].state.clone() });
    let (offset, position) = (Offset(5), Position(500));
    blob.marks.push(HistoryMark { offset, position, largest_timestamp: WallMillis(1), offset_of_largest: Offset(2) });
    let keys = PageKeys { first: Offset(2), last: Offset(4), lowest: Offset(1), lowest_after: Offset(3) };
    for list in [Epochs, Segments, Extents, Ended, Producers, Aborted, History, CleanedSegments(1), CleanedExtents(0)] {
        let counted = PageItems::Counted { skipped: 2, count: 3 };
        let items = if list.is_read_on_demand() { PageItems::Keyed(keys) } else { counted };
        blob.pages.push(StatePage { list, inline_before: 1, items, place: Arc::new(page_place()) });
    }
    blob
}

pub fn directory() -> Directory {
    let twin = BlobPlace { blocks: blocks(&[(75, 1), (72, 1)]), at: 4000, ..place() };
    Directory {
        shard: ShardId(3),
        parts: vec![place()],
        entries: vec![DirectoryEntry { id: PartitionId::default(), copies: vec![place(), twin] }],
        view: Some(ViewPlace { metadata_offset: 77, skipped: 0, pages: vec![page_place()] }),
        scrub: Some(ScrubPlace { cycle_began: WallMillis(7), next: Some((blob().id, Offset(8))) }),
    }
}

pub fn superblock() -> Superblock {
    let plan = FormatPlan { blocks: 1 << 18, blocks_max: 1 << 20, cpus: 2, ring_bytes: RING_DEFAULT, slab_bytes: None };
    Superblock {
        sequence: 1,
        namespace: Uuid(77),
        directory: Uuid(78),
        cluster: "AAAAAAAAAAAAAAAAAAAAAQ".into(),
        node: NodeId(3),
        map: RegionMap::compute(plan).expect("large enough"),
        blocks: 1 << 16,
        generation: Generation(5 << 64 | 6),
        first_sequence: 9,
        cores: 2,
        boot: Uuid(5),
        flush: FlushMethod::WriteThenFlush,
        lanes_written: 1,
        ring_blocks_max: plan.ring_blocks_max(),
    }
}

pub fn root() -> Root {
    Root {
        namespace: Uuid(1),
        shard: ShardId(2),
        slot: 1,
        checkpoint: 3,
        generation: Generation(4),
        lane: LaneId(5),
        next_sequence: 6,
        position: 7,
        previous: 8,
        next_version: 9,
        next_tenancy: 10,
        directory: Some(BlobPlace { blocks: blocks(&[(11, 1)]), at: 0, len: 12, crc: 13 }),
    }
}

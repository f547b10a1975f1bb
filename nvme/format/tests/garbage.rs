//! Decoders never panic on wrong bytes, structures are the same after encoding and decoding, and their layout never
//! changes.

use base::*;
use pollux_nvme_format::blob::*;
use pollux_nvme_format::directory::{BlobPlace, Directory, ViewPlace};
use pollux_nvme_format::index::{IndexEntry, decode_blocks, encode_blocks};
use pollux_nvme_format::journal::{COMMIT_HEADER_SIZE, CommitHeader, CommitKind, JournalRecords};
use pollux_nvme_format::record::{JournalRecordView, Version};
use pollux_nvme_format::region::{FormatPlan, RING_DEFAULT, RegionMap};
use pollux_nvme_format::root::Root;
use pollux_nvme_format::superblock::{self, FlushMethod, SuperblockReading};
use pollux_nvme_format::*;

fn blob() -> PartitionBlob {
    let producer = ProducerState {
        id: ProducerId(5),
        epoch: ProducerEpoch(1),
        coordinator_epoch: -1,
        last_timestamp: WallMillis(3),
        last_offset: Offset(4),
        transaction: Some(Offset(4)),
        batches: vec![ProducerBatch {
            first_sequence: Sequence(1),
            last_sequence: Sequence(2),
            base_offset: Offset(3),
            last_offset: Offset(4),
            timestamp: WallMillis(5),
        }],
    };
    PartitionBlob {
        cleaned: None,
        begun: Vec::new(),
        id: PartitionId { topic: TopicId(Uuid(3)), index: PartitionIndex(1) },
        version: Version(7),
        created_at: 1,
        log_start: Offset(2),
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
            address: ExtentAddress { start: Block(64), order: ExtentOrder::SMALLEST },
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
        producers: vec![producer.clone()],
        snapshots: vec![ProducerSnapshot {
            offset: Offset(2),
            position: Position(0),
            largest_timestamp: WallMillis(1),
            offset_of_largest: Offset(2),
            producers: vec![producer],
        }],
        aborted: vec![AbortedRange {
            producer: ProducerId(5),
            first: Offset(2),
            last: Offset(3),
            last_stable: Offset(4),
        }],
        ended: vec![EndedTransaction { first: Offset(2), marker: Offset(3) }],
        dirty_offset: Some(Offset(3)),
        largest_batch: 100,
        suspect: Some(Offset(9)),
        tail: vec![TailPart { position: Position(900), base: Offset(8), last: Offset(8), is_rest: true, len: 100 }],
        tail_bytes: vec![7; 100],
    }
}

fn directory() -> Directory {
    let place = BlobPlace { block: Block(70), at: 12, len: 400, crc: 5 };
    Directory {
        shard: ShardId(3),
        slabs: vec![SlabId(1), SlabId(4)],
        storage: vec![ExtentAddress { start: Block(64), order: ExtentOrder::SMALLEST }],
        partitions: vec![(PartitionId::default(), place)],
        view: Some(ViewPlace { metadata_offset: 77, place }),
    }
}

#[test]
fn partitions_and_directories_round_trip_and_truncated_ones_are_refused() {
    let (blob, directory) = (blob(), directory());
    let bytes = blob.encode();
    assert_eq!(PartitionBlob::decode(&bytes), Ok(blob));
    assert!((0..bytes.len()).all(|cut| PartitionBlob::decode(&bytes[..cut]).is_err()));
    let bytes = directory.encode();
    assert_eq!(Directory::decode(&bytes, ShardId(3)), Ok(directory));
    assert_eq!(Directory::decode(&bytes, ShardId(2)), Err(Malformed));
    assert!((0..bytes.len()).all(|cut| Directory::decode(&bytes[..cut], ShardId(3)).is_err()));
}

/// Namespaces outlive the software that wrote them. If a checksum here changes, existing ones cannot be read any more.
#[test]
fn the_layout_of_stored_structures_never_changes() {
    let plan = FormatPlan { blocks: 1 << 18, blocks_max: 1 << 20, cpus: 2, ring_bytes: RING_DEFAULT };
    let superblock = Superblock {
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
    };
    let root = Root {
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
        directory: Block(11),
        directory_len: 12,
        directory_crc: 13,
    };
    let header = CommitHeader {
        kind: CommitKind::Marker,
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
    let (mut commit, mut index) = (vec![0; COMMIT_HEADER_SIZE], vec![0; BLOCK_SIZE]);
    header.encode(&mut commit);
    encode_blocks(Block(5), Tenancy(6), &blob().extents[0].entries, &mut index);
    // The last four bytes of these are a checksum already.
    let sealed = [superblock.encode(2), root.encode(), commit, index];
    assert_eq!(
        sealed.map(|block| crc::crc32c(&block[..block.len() - 4])),
        [3441566292, 3980632087, 3522807803, 371420051]
    );
    let mut whole = blob();
    whole.extents[0].given_up.clear();
    let others = [directory().encode(), blob().encode(), whole.encode()];
    assert_eq!(others.map(|bytes| crc::crc32c(&bytes)), [3051308514, 826589269, 4197138895]);
}

fn blob_with_transaction() -> PartitionBlob {
    PartitionBlob { begun: vec![BegunTransaction { first: Offset(4), at: WallMillis(6) }], ..blob() }
}

#[test]
fn a_blob_keeps_when_its_transactions_began_with_and_without_a_cleaned_part() {
    let (segments, extents) = (Vec::new(), Vec::new());
    let log = CleanedLog { end: Offset(2), end_position: Position(0), records: 0, segments, extents };
    for cleaned in [None, Some(log)] {
        let blob = PartitionBlob { cleaned, ..blob_with_transaction() };
        assert_eq!(PartitionBlob::decode(&blob.encode()), Ok(blob));
    }
}

/// Decodes random bytes, and valid bytes with a few changes.
#[test]
fn garbage_never_panics() {
    let mut random = Random::from_seed(1);
    let good = [blob().encode(), directory().encode()];
    for round in 0..20_000 {
        let mut bytes = match round % 3 {
            0 => good[round / 3 % 2].clone(),
            1 => good[round / 3 % 2].iter().map(|b| b.wrapping_add(0)).collect(),
            _ => vec![0; 4096],
        };
        if round % 3 == 2 {
            let used = random.below(4096) as usize;
            random.fill(&mut bytes[..used]);
        }
        for _ in 0..random.below(4) {
            let at = random.below(bytes.len() as u64) as usize;
            bytes[at] = random.next_u64() as u8;
        }
        let _ = PartitionBlob::decode(&bytes);
        let _ = Directory::decode(&bytes, ShardId(3));
        let _ = CommitHeader::decode(&bytes);
        let _ = RegionMap::decode(&mut FieldReader::new(&bytes));
        let _ = JournalRecordView::decode(&mut FieldReader::new(&bytes));
        let _ = decode_blocks(Block(1), Tenancy(1), &bytes);
        let _ = Root::read(&bytes, Uuid(1), ShardId(1), 0);
        assert!(JournalRecords::new(&bytes).count() <= bytes.len());
        assert!(!matches!(superblock::read([&bytes; 4]), SuperblockReading::Present { .. }));
        // A record of any kind, with a plausible length.
        bytes[0] = (round % 40) as u8;
        bytes[1] = 0;
        bytes[4..8].copy_from_slice(&(random.below(200) as u32).to_le_bytes());
        let _ = JournalRecordView::decode(&mut FieldReader::new(&bytes));
    }
}

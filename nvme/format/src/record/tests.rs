use super::*;
use crate::extent::ExtentOrder;
use base::{PartitionIndex, TopicId};

fn link() -> Link {
    let partition = PartitionId { topic: TopicId(Uuid(9)), index: PartitionIndex(4) };
    Link { partition, previous: Version(5), version: Version(8) }
}

fn facts() -> AppendFacts {
    AppendFacts {
        rolls: true,
        previous_end: Offset(10),
        appended_at: WallMillis(11),
        position: Position(12),
        tenancy: Tenancy(13),
    }
}

fn entry() -> IndexEntry {
    IndexEntry { offset: 1, position: 2, length: 3, crc: 4, largest_timestamp: -1, offset_of_largest: 5 }
}

fn extent() -> ExtentAddress {
    ExtentAddress { start: Block(64), order: ExtentOrder::SMALLEST }
}

fn every_change() -> Vec<JournalChange<'static>> {
    let done = AppendDirect {
        direct_block: Block(64),
        direct_from: Position(8192),
        direct_len: 4096,
        direct_crc: 77,
        entries: vec![entry()],
        headers: &[7; 122],
        remainder: &[1, 2, 3],
    };
    let taken = ExtentTaken {
        extent: extent(),
        tenancy: Tenancy(3),
        position: Position(4),
        base_offset: Offset(5),
        job: Some(6),
    };
    let truncated = Truncated {
        to: Offset(1),
        position: Position(2),
        entries: vec![entry(), entry()],
        extent_largest: (WallMillis(4), Offset(5)),
        segment_largest: (WallMillis(6), Offset(7)),
        producers: vec![],
    };
    let ended = TransactionEnded {
        producer: ProducerId(1),
        epoch: ProducerEpoch(2),
        coordinator_epoch: 3,
        marker: Offset(4),
        aborted: true,
        timestamp: WallMillis(5),
    };
    vec![
        JournalChange::AppendInline { facts: facts(), batches: &[5; 70] },
        JournalChange::AppendDirect { facts: facts(), done },
        JournalChange::Created { created_at: 3 },
        JournalChange::Deleted,
        JournalChange::ExtentTaken(taken),
        JournalChange::ExtentFreed { extent: extent(), tenancy: Tenancy(2) },
        JournalChange::Truncated(truncated),
        JournalChange::LogStartMoved { to: Offset(7) },
        JournalChange::Restarted { at: Offset(7) },
        JournalChange::EpochStarted { epoch: LeaderEpoch(1), offset: Offset(2) },
        JournalChange::HighWatermark { offset: Offset(2) },
        JournalChange::TransactionEnded(ended),
        JournalChange::DirtyOffset { offset: Offset(2) },
        JournalChange::Moved { namespace: Uuid(2), state: MoveState::Current },
        JournalChange::LossAccepted { end: Offset(2) },
        JournalChange::GivenUp {
            tenancy: Tenancy(3),
            ranges: vec![GivenUp { from: 0, to: 8192, first: Offset(1), next: Offset(4) }],
        },
    ]
}

fn every_record() -> Vec<JournalRecord<'static>> {
    let mut records: Vec<_> =
        every_change().into_iter().map(|change| JournalRecord::Partition(link(), change)).collect();
    records.extend([
        JournalRecord::SlabTaken { slab: SlabId(3) },
        JournalRecord::SlabReleased { slab: SlabId(4) },
        JournalRecord::ViewPart { metadata_offset: 5, total: 6, at: 0, bytes: b"image" },
        JournalRecord::CheckpointPublished { sequence: 6, root: 1 },
    ]);
    records
}

#[test]
fn every_record_round_trips_and_truncated_ones_are_refused() {
    for record in every_record() {
        let view = JournalRecordView { shard: ShardId(2), record };
        let mut bytes = Vec::new();
        view.encode(&mut bytes);
        assert_eq!(bytes.len(), view.encoded_len());
        assert_eq!(JournalRecordView::decode(&mut FieldReader::new(&bytes)), Ok(view.clone()));
        for cut in 0..bytes.len() {
            assert_eq!(
                JournalRecordView::decode(&mut FieldReader::new(&bytes[..cut])),
                Err(Malformed),
                "{view:?} cut at {cut}"
            );
        }
    }
}

/// Journals outlive the software that wrote them. If a checksum here changes, existing ones cannot be read any more.
#[test]
fn the_layout_of_records_never_changes() {
    let checksum = |record| {
        let mut bytes = Vec::new();
        JournalRecordView { shard: ShardId(2), record }.encode(&mut bytes);
        crate::crc::crc32c(&bytes)
    };
    let checksums: Vec<u32> = every_record().into_iter().map(checksum).collect();
    assert_eq!(
        checksums,
        [
            861290855, 3273442458, 544839927, 3193750105, 3435393030, 3254745311, 3391540069, 2808802506, 958411058,
            398346, 4109334723, 722387101, 2250040001, 3472213435, 3864239935, 1384104034, 1456693696, 1585867066,
            3126824575, 3671250269
        ]
    );
}

#[test]
fn an_inline_append_built_in_place_is_the_same_record() {
    let batches = [9u8; 75];
    let change = JournalChange::AppendInline { facts: facts(), batches: &batches };
    let view = JournalRecordView { shard: ShardId(1), record: JournalRecord::Partition(link(), change) };
    let mut expected = Vec::new();
    view.encode(&mut expected);
    let mut built = vec![0xFF; inline_len(batches.len())];
    encode_inline_around(&mut built, ShardId(1), link(), &facts(), batches.len());
    built[INLINE_BATCHES_AT..INLINE_BATCHES_AT + batches.len()].copy_from_slice(&batches);
    assert_eq!(built, expected);
}

use super::*;
use crate::blob::Segment;
use base::{BlockRange, PartitionIndex, TopicId};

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

fn blocks() -> BlockMap {
    BlockMap::from_iter([BlockRange::new(Block(64), 3), BlockRange::new(Block(20), 1)])
}

fn step() -> CleanerStep {
    let segment = Segment {
        base: Offset(1),
        position: Position(2),
        largest_timestamp: WallMillis(3),
        offset_of_largest: Offset(4),
        rolls_from: None,
        modified: WallMillis(5),
    };
    let (segments, extents) = (vec![segment], Vec::new());
    let kept = AbortedRange { producer: ProducerId(1), first: Offset(2), last: Offset(3), last_stable: Offset(4) };
    CleanerStep {
        from: Some(Offset(1)),
        log: CleanedLog { end: Offset(6), end_position: Position(2), records: 7, segments, extents },
        cut: Position(8),
        keys_read_until: Offset(9),
        aborted_kept: vec![kept],
    }
}

/// The changes that media format 4 has added or laid out anew.
fn changes_of_format_4() -> Vec<JournalChange<'static>> {
    let taken = ExtentTaken { blocks: blocks(), tenancy: Tenancy(3), position: Position(4), base_offset: Offset(5) };
    vec![
        JournalChange::ExtentTaken(taken),
        JournalChange::ExtentGrown { tenancy: Tenancy(3), blocks: blocks() },
        JournalChange::ExtentShrunk { tenancy: Tenancy(3), blocks: 2 },
        JournalChange::CleanerStep(step()),
        JournalChange::Reindexed { tenancy: Tenancy(3), entries: vec![entry()] },
        JournalChange::Rolled,
    ]
}

fn changes_of_format_5() -> Vec<JournalChange<'static>> {
    let epochs = vec![EpochStart { epoch: LeaderEpoch(1), offset: Offset(2) }];
    let continued = Continued { log_start: Offset(2), at: Offset(7), epochs, producers: vec![] };
    vec![JournalChange::LocalStartMoved { to: Offset(7) }, JournalChange::Continued(continued)]
}

fn older_changes() -> Vec<JournalChange<'static>> {
    let done = AppendDirect {
        direct_block: Block(64),
        direct_from: Position(8192),
        direct_len: 4096,
        direct_crc: 77,
        entries: vec![entry()],
        headers: &[7; 122],
        remainder: &[1, 2, 3],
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
    let record = |change| JournalRecord::Partition(link(), change);
    let mut records: Vec<_> = older_changes().into_iter().map(record).collect();
    records.extend([
        JournalRecord::SlabTaken { slab: 3 },
        JournalRecord::SlabReleased { slab: 4 },
        JournalRecord::ViewPart { metadata_offset: 5, total: 6, at: 0, bytes: b"image" },
        JournalRecord::CheckpointPublished { sequence: 6, root: 1 },
    ]);
    records.extend(changes_of_format_4().into_iter().map(record));
    records.extend(changes_of_format_5().into_iter().map(record));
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
            861290855, 3273442458, 544839927, 3193750105, 3391540069, 2808802506, 958411058, 398346, 4109334723,
            722387101, 2250040001, 3472213435, 3864239935, 1384104034, 1456693696, 1585867066, 3126824575, 3671250269,
            3749292909, 760812125, 2290485410, 4229805503, 3242248605, 3500131024, 3464225482, 3324159466
        ]
    );
}

#[test]
fn a_step_of_the_cleaner_whose_log_is_impossible_is_refused() {
    let changes: [fn(&mut CleanedLog); 3] =
        [|log| log.segments.clear(), |log| log.end = log.segments[0].base, |log| log.end_position = Position(1)];
    for change in changes {
        let (mut step, mut bytes) = (step(), Vec::new());
        change(&mut step.log);
        step.encode(&mut bytes);
        assert_eq!(CleanerStep::decode(&mut FieldReader::new(&bytes)), Err(Malformed), "{step:?}");
    }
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

//! The records against those that Kafka wrote, and the catalog that they make.

use base::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, TopicId, Uuid};
use pollux_tier_manager::SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
use pollux_tier_manager::{TierCatalog, TierRecord, metadata_partition};
use tier_link::{EpochOffset, RemoteSegment, SegmentId, SegmentOrigin};

pub const ORDERS: PartitionId =
    PartitionId { topic: TopicId(Uuid(0xF123_4567_89AB_CDEF_8EDC_BA98_7654_3210)), index: PartitionIndex(3) };

fn golden(name: &str) -> Vec<u8> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/tier/records.txt");
    let text = std::fs::read_to_string(path).unwrap();
    let hex = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

pub fn epochs(entries: &[(i32, i64)]) -> Vec<EpochOffset> {
    entries.iter().map(|(epoch, offset)| EpochOffset { epoch: LeaderEpoch(*epoch), offset: Offset(*offset) }).collect()
}

pub fn sample() -> RemoteSegment {
    RemoteSegment {
        id: SegmentId(Uuid(77)),
        topic_name: "orders".to_owned(),
        partition: ORDERS,
        base: Offset(100),
        end: Offset(200),
        bytes: 4096,
        largest_timestamp: 1000,
        epochs: epochs(&[(2, 100), (5, 150)]),
        may_have_aborts: false,
        broker: NodeId(4),
        copied_at: 2000,
        origin: SegmentOrigin::Pollux,
    }
}

#[test]
fn records_and_their_partitions_are_those_of_kafka() {
    let of = |origin, may_have_aborts| TierRecord::Segment(RemoteSegment { origin, may_have_aborts, ..sample() });
    let update = |state| TierRecord::update(&sample(), state, NodeId(6), 3000);
    for (name, record) in [
        ("kafka", of(SegmentOrigin::Kafka, true)),
        ("origin-0", of(SegmentOrigin::Pollux, false)),
        ("origin-1", of(SegmentOrigin::Restored { is_last: false }, false)),
        ("origin-2", of(SegmentOrigin::Restored { is_last: true }, false)),
        ("update-1", update(CopyFinished)),
        ("update-2", update(DeleteStarted)),
        ("update-3", update(DeleteFinished)),
    ] {
        assert_eq!(record.encode(), golden(name), "{name}");
        assert_eq!(TierRecord::decode(&golden(name)), Ok(record), "{name}");
    }
    for (name, partition) in [("partition-deleted", Some(ORDERS)), ("snapshot", None)] {
        let record = TierRecord::decode(&golden(name)).unwrap();
        assert_eq!(record.partition(), partition);
        assert_eq!(record.encode(), golden(name));
    }
    let chosen = |index| metadata_partition(PartitionId { index: PartitionIndex(index), ..ORDERS }, 50).0 as u8;
    assert_eq!((0..32).map(chosen).collect::<Vec<_>>(), golden("partitions"));
}

#[test]
fn the_state_of_a_segment_only_moves_forward() {
    let names = ["origin-0", "update-1", "update-2", "update-3", "partition-deleted"];
    let values = names.map(golden);
    // Every sequence of five records.
    for sequence in 0..5usize.pow(5) {
        let mut catalog = TierCatalog::default();
        let mut expected = None;
        for record in (0..5).map(|step| sequence / 5usize.pow(step) % 5) {
            catalog.apply_value(&values[record]);
            expected = match (expected, record) {
                (None, 0) => Some(CopyStarted),
                (Some(CopyStarted), 1) => Some(CopyFinished),
                (Some(CopyStarted | CopyFinished), 2) => Some(DeleteStarted),
                (Some(DeleteStarted), 3) | (Some(_), 4) => Some(DeleteFinished),
                (same, _) => same,
            };
            let partition = catalog.partition(ORDERS);
            assert_eq!(partition.and_then(|it| it.state(sample().id)), expected, "{sequence}");
            assert_eq!(partition.is_some_and(|it| it.finished_bytes() == 4096), expected == Some(CopyFinished));
        }
    }
}

#[test]
fn an_update_without_custom_metadata_keeps_the_origin() {
    let mut catalog = TierCatalog::default();
    catalog.apply_value(&golden("origin-0"));
    let bare = RemoteSegment { origin: SegmentOrigin::Kafka, ..sample() };
    catalog.apply_value(&TierRecord::update(&bare, CopyFinished, NodeId(1), 1).encode());
    assert_eq!(catalog.partition(ORDERS).unwrap().segments().collect::<Vec<_>>(), [(sample(), CopyFinished)]);
}

#[test]
fn garbage_is_skipped() {
    let mut catalog = TierCatalog::default();
    for invalid in [
        RemoteSegment { topic_name: "../etc".to_owned(), ..sample() },
        RemoteSegment { end: Offset(100), ..sample() },
        RemoteSegment { base: Offset(-1), ..sample() },
        RemoteSegment { bytes: u32::MAX, ..sample() },
        RemoteSegment { epochs: Vec::new(), ..sample() },
        RemoteSegment { epochs: epochs(&[(1, 150), (2, 100)]), ..sample() },
    ] {
        catalog.apply_value(&TierRecord::Segment(invalid).encode());
    }
    let whole = golden("kafka");
    (0..whole.len()).for_each(|length| catalog.apply_value(&whole[..length]));
    assert_eq!(catalog.partitions().count(), 0);
}

//! Compacted topics: what their settings make the cleaner do, and what readers see of a cleaned log.

use crate::common::*;
use crate::fetch::{delete, found, list};
use base::*;
use batch::{AppendOrigin, AppendRules, BatchBuilder, BatchProducer, Batches, InflateLimits};
use handoff::*;
use nvme_log::{AppendMode, PassOptions, PassReport};
use std::time::Duration;

const P: PartitionId = PartitionId { topic: TopicId(Uuid(1001)), index: PartitionIndex(0) };
const SECOND: i64 = 1000;
const HOUR: i64 = 3600 * SECOND;
/// The time from which the timestamps of records count.
const EARLIER: i64 = START.wall.0 - 10 * HOUR;
/// A batch rolls a segment if it is more than a second younger than the first batch of the active one.
const COMPACT: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("segment.ms", "1000")];

fn lead(node: &mut Node, more: &[(&str, &str)]) {
    node.lead(P, 0, &[&COMPACT[..], more].concat());
}

fn compacted(more: &[(&str, &str)]) -> Node {
    let mut node = tight_node(1);
    lead(&mut node, more);
    node
}

/// A node whose broker has these settings, and a topic that sets nothing.
fn inheriting(settings: &[(&str, &str)]) -> Node {
    let mut node = tight_node(2);
    node.partitions.set_broker_settings(broker(&[&[("log.cleanup.policy", "compact")], settings].concat()));
    node.lead(P, 0, &[]);
    node
}

fn record(time: i64, key: &str, value: Option<&[u8]>) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    builder.append(WallMillis(EARLIER + time), Some(key.as_bytes()), value, &[]);
    builder
}

fn send(node: &mut Node, batch: &BatchBuilder) {
    node.produce(Acks::All, P, batch.build()).expect("appended");
}

/// Appends one batch for each time and key.
fn put(node: &mut Node, records: &[(i64, &str)]) {
    records.iter().for_each(|(time, key)| send(node, &record(*time, key, Some(b"value"))));
}

fn is_due(node: &mut Node) -> bool {
    node.store.survey_logs();
    node.wait_for(|node| node.surveys.pop()).dirtiest.is_some()
}

fn begin_pass(node: &mut Node) {
    let options = PassOptions { map_bytes: 1 << 20, load_factor: 0.9, bytes_per_second: None, inflate_max: 8 << 20 };
    let log = node.store.find(P).expect("it is there");
    assert!(node.store.clean(node.now, log, options), "a segment is dirty");
}

fn clean(node: &mut Node) -> PassReport {
    begin_pass(node);
    node.wait_for(|node| node.passes.pop()).expect("the pass succeeds")
}

fn offsets_in(bytes: &[u8]) -> Vec<i64> {
    let mut offsets = Vec::new();
    for view in Batches::new(bytes).map(|view| view.expect("a good batch")) {
        let records = view.records().expect("uncompressed").map(|record| record.expect("a good record"));
        offsets.extend(records.map(|record| view.header().offset_at(record.offset_delta).0));
    }
    offsets
}

/// The offsets of the records that a consumer reads from `from` on. Its position must reach the high watermark.
fn offsets_from(node: &mut Node, mut from: i64) -> Vec<i64> {
    let mut offsets = Vec::new();
    loop {
        let answer = node.fetch(P, from, 1 << 20).expect("it can be fetched");
        if from == answer.high_watermark.0 {
            return offsets;
        }
        let bytes = node.whole(answer, 100_000);
        offsets.extend(offsets_in(&bytes));
        let next = Batches::new(&bytes).last().expect("a batch follows").expect("a good batch").next_offset().0;
        assert!(next > from, "a fetch from {from} makes progress");
        from = next;
    }
}

fn segment_bases(node: &Node) -> Vec<i64> {
    let log = node.store.partition(node.store.find(P).expect("it is there"));
    log.segments().map(|(segment, _)| segment.base.0).collect()
}

#[test]
fn only_a_compacted_topic_with_valid_settings_is_cleaned() {
    let mut node = compacted(&[("cleanup.policy", "delete")]);
    put(&mut node, &[(0, "a"), (1, "a"), (2 * SECOND, "b")]);
    assert!(!is_due(&mut node));
    lead(&mut node, &[("min.compaction.lag.ms", "a week")]);
    assert!(!is_due(&mut node), "the invalid value may have been meant to keep the records");
    lead(&mut node, &[]);
    assert!(is_due(&mut node));
    clean(&mut node);
    assert_eq!(offsets_from(&mut node, 0), [1, 2]);
    assert!(!is_due(&mut node), "nothing is left to clean");
}

#[test]
fn a_log_is_due_when_its_dirty_share_exceeds_the_ratio() {
    let of_broker = inheriting(&[("log.roll.ms", "1000"), ("log.cleaner.min.cleanable.ratio", "0.7")]);
    for mut node in [compacted(&[("min.cleanable.dirty.ratio", "0.7")]), of_broker] {
        put(&mut node, &[(0, "a"), (2 * SECOND, "b")]);
        clean(&mut node);
        put(&mut node, &[(4 * SECOND, "c"), (6 * SECOND, "d")]);
        assert!(!is_due(&mut node), "two of three batches are dirty");
        put(&mut node, &[(8 * SECOND, "e")]);
        assert!(is_due(&mut node), "three of four batches are dirty");
    }
}

#[test]
fn records_that_are_younger_than_the_minimum_lag_are_not_cleaned() {
    let lag = (5 * HOUR).to_string();
    let of_broker = inheriting(&[("log.roll.ms", "1000"), ("log.cleaner.min.compaction.lag.ms", &lag)]);
    for mut node in [compacted(&[("min.compaction.lag.ms", &lag)]), of_broker] {
        put(&mut node, &[(0, "a"), (HOUR, "a"), (6 * HOUR, "a"), (7 * HOUR, "a"), (8 * HOUR, "a")]);
        clean(&mut node);
        assert_eq!(offsets_from(&mut node, 0), [1, 2, 3, 4]);
    }
}

#[test]
fn the_maximum_lag_rolls_a_segment_and_makes_its_log_due() {
    let lag = (11 * HOUR).to_string();
    let of_topic = [("max.compaction.lag.ms", &*lag), ("segment.ms", "604800000"), ("min.cleanable.dirty.ratio", "1")];
    let of_broker = [("log.cleaner.max.compaction.lag.ms", &*lag), ("log.cleaner.min.cleanable.ratio", "1")];
    let records = [(0, "a"), (10 * HOUR, "a"), (11 * HOUR, "a"), (11 * HOUR + 1, "b")];
    let start = |node: &mut Node| {
        // The broker accepts timestamps up to an hour ahead of its clock.
        node.pass(Duration::from_secs(1800));
        put(node, &records);
    };
    for mut node in [compacted(&of_topic), inheriting(&of_broker)] {
        start(&mut node);
        assert_eq!((segment_bases(&node), is_due(&mut node)), (vec![0, 3], false));
        node.pass(Duration::from_secs(1801));
        assert!(is_due(&mut node), "the first record is older than the lag");
    }
    let mut node = compacted(&[&of_topic[..], &[("cleanup.policy", "delete"), ("retention.ms", "-1")]].concat());
    start(&mut node);
    assert_eq!(segment_bases(&node), [0], "the lag applies to compacted topics only");
}

#[test]
fn the_jitter_is_less_than_the_age_of_a_segment() {
    let mut node = compacted(&[("segment.jitter.ms", "1000000000")]);
    // A larger jitter would roll a segment for the second batch of each pair, too.
    (0..10).for_each(|pair| put(&mut node, &[(2 * pair * SECOND, "a"), (2 * pair * SECOND + 1, "a")]));
    assert_eq!(segment_bases(&node), (0..20).step_by(2).collect::<Vec<_>>());
}

#[test]
fn a_tombstone_stays_for_the_delete_retention() {
    let of_broker = inheriting(&[("log.roll.ms", "1000"), ("log.cleaner.delete.retention.ms", "20000")]);
    for mut node in [compacted(&[("delete.retention.ms", "20000")]), of_broker] {
        put(&mut node, &[(0, "a")]);
        send(&mut node, &record(1, "a", None));
        for (round, stays) in [(1, true), (2, true), (3, false)] {
            put(&mut node, &[(2 * round * SECOND, "b")]);
            clean(&mut node);
            assert_eq!(offsets_from(&mut node, 0)[0] == 1, stays, "after {} s", 15 * (round - 1));
            node.pass(Duration::from_secs(15));
        }
    }
}

/// A cleaned log with a record at offset 2, an empty batch at 3, records at 5 and 6, and the active segment at 7. The
/// empty batch has the largest timestamp of the cleaned part.
fn with_gaps(more: &[(&str, &str)]) -> Node {
    let mut node = compacted(more);
    put(&mut node, &[(10, "a"), (20, "a"), (30, "a")]);
    let producer = BatchProducer { id: ProducerId(9), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) };
    send(&mut node, record(900, "b", Some(b"value")).producer(producer));
    put(&mut node, &[(40, "b"), (50, "b"), (60, "c"), (2 * SECOND, "d")]);
    let report = clean(&mut node);
    assert_eq!((report.records_before, report.records_after), (7, 3));
    node
}

#[test]
fn a_fetch_from_a_gap_begins_at_the_next_batch() {
    let mut node = with_gaps(&[]);
    for (from, base) in [(0, 2), (1, 2), (2, 2), (3, 3), (4, 5), (6, 6), (7, 7)] {
        let answer = node.fetch(P, from, 1).expect("it can be fetched");
        assert_eq!((answer.log_start, answer.high_watermark), (Offset(0), Offset(8)));
        let bytes = node.whole(answer, 1000);
        let bases: Vec<i64> = Batches::new(&bytes).map(|view| view.expect("a good batch").base_offset().0).collect();
        assert_eq!(bases, [base], "from {from}");
    }
    assert_eq!(offsets_from(&mut node, 0), [2, 5, 6, 7]);
}

#[test]
fn a_fetch_from_a_gap_at_the_end_of_the_cleaned_part_reaches_the_next_segment() {
    let mut node = compacted(&[("cleanup.policy", "delete")]);
    put(&mut node, &[(0, "a")]);
    // The cleaner removes this record, because it has no key.
    send(&mut node, BatchBuilder::new().append(WallMillis(EARLIER), None, Some(b"value"), &[]));
    put(&mut node, &[(2 * SECOND, "b")]);
    lead(&mut node, &[]);
    assert_eq!(clean(&mut node).without_key, 1);
    assert_eq!((offsets_from(&mut node, 0), offsets_from(&mut node, 1)), (vec![0, 2], vec![2]));
    assert_eq!(read_for_coordinator(&mut node, 1), (vec![2], 3));
    assert_eq!(found(list(&mut node, P, OffsetQuery::At(EARLIER + 1))), Ok((2, EARLIER + 2 * SECOND)));
}

#[test]
fn a_fetch_does_not_wait_for_more_bytes_behind_an_older_segment() {
    let mut node = with_gaps(&[]);
    for (from, waits) in [(0, false), (6, false), (7, true), (8, true)] {
        let command = Fetch { bytes_min: 1 << 20, ..node.fetch_command(vec![entry(P, from, 1 << 20)], true) };
        let request_id = command.request_id;
        node.send(Command::Fetch(command));
        let answer = node.fetched(request_id).remove(0).result.expect("it can be fetched");
        assert_eq!((answer.ends_wait, node.partitions.waiting_fetches()), (!waits, usize::from(waits)), "from {from}");
        node.send(Command::Cancel(request_id));
    }
}

#[test]
fn a_search_by_time_skips_gaps_and_empty_batches() {
    let mut node = with_gaps(&[]);
    for (time, offset, its_time) in [(0, 2, 30), (30, 2, 30), (31, 5, 50), (55, 6, 60), (61, 7, 2 * SECOND)] {
        let listed = found(list(&mut node, P, OffsetQuery::At(EARLIER + time)));
        assert_eq!(listed, Ok((offset, EARLIER + its_time)), "at {time}");
    }
    assert_eq!(found(list(&mut node, P, OffsetQuery::MaxTimestamp)), Ok((7, EARLIER + 2 * SECOND)));
    assert_eq!(found(list(&mut node, P, OffsetQuery::Earliest)), Ok((0, -1)));
}

/// A log whose first record has the largest timestamp, and is superseded. Its segments roll by size.
fn with_largest_time_first(first: &BatchBuilder) -> Node {
    let mut node = compacted(&[("internal.segment.bytes", "300000")]);
    send(&mut node, first);
    for (time, key) in [(20, "a"), (30, "b"), (10, "c")] {
        send(&mut node, &record(time, key, Some(&[7; 140_000])));
    }
    // The batches leave the memory.
    node.turns(300);
    node
}

#[test]
fn the_largest_timestamp_is_that_of_a_batch_that_remains() {
    let mut first = record(900, "a", Some(b"value"));
    let mut node = with_largest_time_first(&first);
    assert_eq!(found(list(&mut node, P, OffsetQuery::MaxTimestamp)), Ok((0, EARLIER + 900)));
    clean(&mut node);
    assert_eq!(found(list(&mut node, P, OffsetQuery::MaxTimestamp)), Ok((2, EARLIER + 30)));

    first.producer(BatchProducer { id: ProducerId(9), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) });
    let mut node = with_largest_time_first(&first);
    clean(&mut node);
    assert_eq!(found(list(&mut node, P, OffsetQuery::MaxTimestamp)), Ok((-1, -1)), "as in Kafka: the batch is empty");
}

#[test]
fn a_search_for_the_largest_timestamp_finds_a_record_while_a_pass_removes_one() {
    let mut node = with_largest_time_first(&record(900, "a", Some(b"value")));
    begin_pass(&mut node);
    let mut asked = 0;
    // Each turn begins a search, so some are under way when the log changes.
    while node.passes.is_empty() {
        let query = OffsetQuery::MaxTimestamp;
        let entry = ListOffsetsEntry { index: EntryIndex(0), partition: P, current_epoch: None, query };
        let (request_id, reader) = (node.request_id(), ReaderKind::Consumer(Isolation::ReadUncommitted));
        let time = SearchTime::since(node.now.monotonic);
        node.send(Command::ListOffsets(ListOffsets { request_id, reader, time, version: 11, entries: vec![entry] }));
        asked += 1;
        assert!(asked < 100_000, "the pass does not end");
        node.turn();
    }
    node.wait_for(|node| (node.outcomes.len() == asked).then_some(()));
    for outcome in node.outcomes {
        let Outcome::OffsetsListed { mut entries, .. } = outcome else { panic!("{outcome:?}") };
        let listed = found(entries.remove(0).1);
        assert!([Ok((0, EARLIER + 900)), Ok((2, EARLIER + 30))].contains(&listed), "{listed:?}");
    }
}

#[test]
fn records_are_deleted_into_the_cleaned_part() {
    let mut node = with_gaps(&[("cleanup.policy", "compact,delete"), ("retention.ms", "-1")]);
    assert_eq!(delete(&mut node, P, Some(4)), Ok(Offset(4)), "offset 4 lies in a gap");
    assert_eq!(node.fetch(P, 3, 1000).map(|answer| answer.bytes), Err(FetchError::OutOfRange));
    assert_eq!(offsets_from(&mut node, 4), [5, 6, 7]);
    assert_eq!(found(list(&mut node, P, OffsetQuery::Earliest)), Ok((4, -1)));
    assert_eq!(found(list(&mut node, P, OffsetQuery::At(0))), Ok((5, EARLIER + 50)));
    put(&mut node, &[(2 * SECOND + 1, "c"), (4 * SECOND, "e")]);
    clean(&mut node);
    assert_eq!(offsets_from(&mut node, 4), [5, 7, 8, 9]);
    assert_eq!(delete(&mut node, P, None), Ok(Offset(10)));
    assert!(!is_due(&mut node));
}

#[test]
fn the_size_of_a_log_counts_what_remains() {
    let mut node = with_gaps(&[]);
    let request_id = node.request_id();
    node.send(Command::DescribeLogs(DescribeLogs { request_id, lists_futures: false, partitions: vec![P] }));
    let Some(Outcome::LogsDescribed { logs, .. }) = node.outcomes.pop() else { panic!("no answer") };
    assert_eq!(logs[0].size as usize, 4 * record(0, "a", Some(b"value")).build().len() + batch::BATCH_HEADER_SIZE);
}

/// Reads from `offset` as a coordinator does. Returns the offsets that the read finds, and the offset for the next
/// read.
fn read_for_coordinator(node: &mut Node, offset: i64) -> (Vec<i64>, i64) {
    let read =
        InternalRead { id: 5, partition: P, expected_epoch: LeaderEpoch(0), offset: Offset(offset), bytes_max: 1 };
    node.send(Command::Internal(Internal::Read(read)));
    let outcome = node.wait_for(|node| node.outcomes.pop());
    let Outcome::InternalRead { result: Ok(slice), .. } = outcome else { panic!("{outcome:?}") };
    (offsets_in(&slice.pieces.iter().flat_map(|piece| piece.to_vec()).collect::<Vec<u8>>()), slice.next.0)
}

#[test]
fn a_coordinator_reads_across_gaps_and_empty_batches() {
    let mut node = with_gaps(&[]);
    let read = [0, 3, 4, 7, 8].map(|offset| read_for_coordinator(&mut node, offset));
    assert_eq!(read, [(vec![2], 3), (vec![], 4), (vec![5], 6), (vec![7], 8), (vec![], 8)]);
}

#[test]
fn a_coordinator_reaches_a_high_watermark_that_lies_in_a_gap() {
    let mut node = tight_node(3);
    let both = vec![NODE, NodeId(2)];
    let shared =
        pollux_partition::ReplicaAssignment { replicas: both.clone(), isr: both, ..assignment(P, 0, &COMPACT) };
    node.apply(shared).expect("it leads");
    node.produce(Acks::Leader, P, record(0, "a", Some(b"value")).build()).expect("appended");
    // A replica that has copied a cleaned log has such a gap.
    let bytes = stamped(&record(1, "b", Some(b"value")).build(), 10, 0);
    let rules = AppendRules {
        origin: AppendOrigin::Replica,
        batch_bytes_max: u32::MAX,
        segment_bytes: u32::MAX,
        inflate: InflateLimits { batch_bytes_max: 1 << 20, record_bytes_max: 1 << 20 },
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        compacted: true,
        compression: None,
        zstd_allowed: true,
    };
    let checked = batch::check::check_batch(&bytes, &rules, node.now.wall).expect("a good batch");
    let (log, batch) = (node.store.find(P).expect("it is there"), checked.as_sent(&bytes).expect("it is unchanged"));
    node.store.append_batch(node.now, log, &batch, AppendMode::Follower).expect("appended");
    node.turns(100);
    crate::partitions::follow(&mut node, P, 5);
    assert_eq!(read_for_coordinator(&mut node, 1), (vec![], 5));
}

#[test]
fn a_slow_client_gets_the_rest_of_its_response_after_passes() {
    // With all indexes in memory, one response covers several extents.
    let mut node = Node::with_store(96, 4, nvme_log::StoreOptions { index_cache: 1 << 20, ..tight() });
    lead(&mut node, &[]);
    let value = [7; 20_000];
    let fill = |node: &mut Node, round: i64| {
        (0..40).for_each(|number| send(node, &record(2 * round * SECOND, &format!("{}", number % 30), Some(&value))));
    };
    fill(&mut node, 0);
    // The first response is from the appended part, and the second one from the cleaned part.
    for round in [1, 3] {
        // This reads the indexes.
        offsets_from(&mut node, 0);
        let expected = node.fetch(P, 0, 1 << 20).expect("it can be fetched");
        let expected = node.whole(expected, 100_000);
        let answer = node.fetch(P, 0, 1 << 20).expect("it can be fetched");
        assert!(!answer.ready.is_empty() && !answer.rest.is_empty(), "it names bytes by position and by extent");
        let answer = node.give_back(answer);
        for round in [round, round + 1] {
            fill(&mut node, round);
            assert_eq!(clean(&mut node).records_after, 30);
            node.pass(Duration::from_secs(10));
            node.turns(100);
        }
        assert!(node.whole(answer, 100_000) == expected, "round {round}");
    }
}

//! Restoring appends, and what a topic does while it is being restored and afterwards.

use crate::common::*;
use crate::fetch::{delete, found, list};
use crate::remote::{TIERED, Tier};
use base::*;
use batch::restore::empty_batch_at;
use batch::{BATCH_HEADER_SIZE, BatchHeader, BatchView, Codec, update_crc};
use handoff::*;
use nvme_log::StoreOptions;
use pollux_partition::ReplicaAssignment;
use settings::ShareOffsetReset;
use std::time::Duration;

const P: PartitionId = PartitionId { topic: TopicId(Uuid(1001)), index: PartitionIndex(0) };
const SOURCE: (&str, &str) = ("restore.source", "point-1");
const FAR: i64 = 5_000_000_000;
/// The timestamp of the first restored record, a year before the test.
const OLD: i64 = START.wall.0 - 365 * 24 * 3600 * 1000;

fn restoring(config: &[(&str, &str)]) -> Node {
    let mut node = Node::with_store(96, 1, StoreOptions { retention_interval: Duration::from_secs(1), ..tight() });
    node.lead(P, 0, &[config, &[SOURCE]].concat());
    node
}

fn finish(node: &mut Node, config: &[(&str, &str)]) {
    let now = node.now.wall.0.to_string();
    node.lead(P, 0, &[config, &[SOURCE, ("restore.finished.ms", &now)]].concat());
}

fn begin(node: &mut Node, partition: PartitionId, at: i64, batches: &[u8]) -> PendingRequestId {
    let mut command = node.produce_command(Acks::All, vec![(partition, Some(batches.to_vec()))]);
    command.entries[0].restore_at = Some(Offset(at));
    let request_id = command.request_id;
    node.send(Command::Produce(command));
    request_id
}

/// Returns the base offset of the answer.
fn restore(node: &mut Node, at: i64, batches: &[u8]) -> Result<i64, ProduceError> {
    let request_id = begin(node, P, at, batches);
    node.produced(request_id).remove(0).result.map(|appended| appended.base_offset.0)
}

fn old(base: i64, records: usize, size: usize) -> Vec<u8> {
    stamped(&builder(records, size, OLD + base % FAR).build(), base, 77)
}

/// The batch with another header, and the CRC that fits it.
fn changed(batch: &[u8], change: impl FnOnce(&mut BatchHeader)) -> Vec<u8> {
    let mut header = BatchView::parse(batch).expect("a batch").0.header();
    change(&mut header);
    let mut bytes = [&header.to_bytes(), &batch[BATCH_HEADER_SIZE..]].concat();
    update_crc(&mut bytes);
    bytes
}

fn empty(at: i64) -> Vec<u8> {
    empty_batch_at(Offset(at)).to_vec()
}

fn in_epoch(batches: &[u8], epoch: i32) -> Vec<u8> {
    let views = batch::Batches::new(batches).map(|view| view.expect("a batch"));
    views.flat_map(|view| stamped(view.bytes(), view.base_offset().0, epoch)).collect()
}

fn offsets(node: &Node) -> std::ops::Range<i64> {
    let log = node.store.partition(node.store.find(P).expect("it is there"));
    log.log_start().0..log.end().0
}

/// Fetches from each batch in turn, because a fetch ends with its segment.
fn stored(node: &mut Node) -> Vec<u8> {
    let mut all = Vec::new();
    let mut next = offsets(node).start;
    while next < offsets(node).end {
        let records = node.fetch(P, next, 1 << 20).expect("it can be fetched");
        let bytes = node.whole(records, 100_000);
        let before = next;
        for view in batch::Batches::new(&bytes).map(|view| view.expect("a batch")) {
            all.extend_from_slice(view.bytes());
            next = view.next_offset().0;
        }
        assert!(next > before, "a fetch from {before} has a batch");
    }
    all
}

fn pass_seconds(node: &mut Node, seconds: u32) {
    (0..seconds).for_each(|_| node.pass(Duration::from_secs(1)));
    node.turns(50);
}

#[test]
fn batches_keep_offsets_and_bytes_whatever_the_rules_of_the_topic_and_after_a_crash() {
    let rules = [
        ("cleanup.policy", "compact"),
        ("compression.type", "gzip"),
        ("max.message.bytes", "100"),
        ("message.timestamp.type", "LogAppendTime"),
        ("message.timestamp.before.max.ms", "1"),
    ];
    let mut node = restoring(&rules);
    let small: Vec<u8> = (0..3000).flat_map(|number| old(FAR + 2 * number, 1, 10)).collect();
    let mut keyless = batch::BatchBuilder::new();
    keyless.compression(Codec::Zstd.into()).append(WallMillis(OLD), None, Some(b"value"), &[]);
    let compacted = changed(&old(FAR + 7000, 3, 10), |header| {
        header.last_offset_delta = 99;
        header.attributes = header.attributes.with_delete_horizon(true);
    });
    let mixed = [compacted, stamped(&keyless.build(), FAR + 8000, 77), empty(FAR + 8001)].concat();
    let large = old(3 * FAR, 3, 700_000);
    assert_eq!(restore(&mut node, 0, &small), Ok(FAR));
    assert_eq!(restore(&mut node, FAR + 5999, &mixed), Ok(FAR + 7000));
    assert_eq!(restore(&mut node, FAR + 8002, &large), Ok(3 * FAR));
    let expected = in_epoch(&[small, mixed, large].concat(), 0);
    assert!(stored(&mut node) == expected);
    assert_eq!(delete(&mut node, P, Some(FAR)), Ok(Offset(FAR)));

    let (disk, now) = node.kill();
    let mut node = Node::open(&disk, 2, now, &broker(&[]), tight());
    node.lead(P, 1, &[SOURCE, ("restore.finished.ms", &now.wall.0.to_string())]);
    node.turns(50);
    assert!(stored(&mut node) == expected);
    assert_eq!(node.produce(Acks::All, P, batch(1, 1)).map(|it| it.base_offset), Ok(Offset(3 * FAR + 3)));
}

#[test]
fn a_bad_batch_keeps_all_batches_of_its_append_out() {
    let mut node = restoring(&[]);
    assert_eq!(restore(&mut node, 0, &old(5, 5, 10)), Ok(5));
    let good = old(20, 2, 10);
    let mut flipped = good.clone();
    *flipped.last_mut().expect("a byte") ^= 1;
    let with = |change: fn(&mut BatchHeader)| changed(&good, change);
    let cases = [
        (old(11, 1, 10), "lies before 12"),
        (old(3, 1, 10), "lies before 12"),
        (stamped(&good, i64::MIN, 0), "lies before 12"),
        (stamped(&good, i64::MAX, 0), "reach beyond"),
        (stamped(&good, (1 << 62) - 1, 0), "reach beyond"),
        (flipped, "claims the CRC"),
        (good[..good.len() - 1].to_vec(), "were received"),
        (good[..5].to_vec(), "were received"),
        (with(|header| header.last_offset_delta = -1), "cannot have 2 records"),
        (with(|header| header.last_offset_delta = 0), "cannot have 2 records"),
        (with(|header| header.records_count = 1), "record 0"),
        (with(|header| header.records_count = 0), "record 0"),
        (with(|header| header.producer_id = ProducerId(4)), "a producer id"),
        (with(|header| header.producer_epoch = ProducerEpoch(0)), "a producer id"),
        (with(|header| header.base_sequence = Sequence(0)), "a producer id"),
        (with(|header| header.attributes = header.attributes.with_transactional(true)), "transactional"),
        (with(|header| header.attributes = header.attributes.with_control(true)), "control batch"),
        (with(|header| header.attributes = header.attributes.with_codec(Codec::Gzip)), ""),
        (with(|header| header.attributes.0 |= 7), "codec"),
        (repeated_record(), "offset delta 0"),
    ];
    // The loop checks the short append, and a helper thread the long one.
    for first in [old(10, 2, 10), old(10, 2, 20_000)] {
        for (bad, reason) in &cases {
            let refusal = restore(&mut node, 10, &[&first[..], bad].concat());
            let Err(ProduceError::Restore(RestoreError::Corrupt(message) | RestoreError::Invalid(message))) = refusal
            else {
                panic!("{reason}: {refusal:?}")
            };
            assert!(message.contains(reason) && message.contains(&format!("byte {}", first.len())), "{message}");
        }
    }
    assert!(matches!(restore(&mut node, 10, &[]), Err(ProduceError::Restore(RestoreError::Corrupt(_)))));
    assert!(matches!(restore(&mut node, 10, &old(9, 2, 10)), Err(ProduceError::Restore(RestoreError::Invalid(_)))));
    assert_eq!(offsets(&node), 0..10);
    assert_eq!(node.partitions.pending(), 0);
}

/// A batch whose two records have the same offset.
fn repeated_record() -> Vec<u8> {
    let one = old(20, 1, 10);
    changed(&[&one[..], &one[BATCH_HEADER_SIZE..]].concat(), |header| {
        header.size += (one.len() - BATCH_HEADER_SIZE) as u32;
        header.records_count = 2;
        header.last_offset_delta = 1;
    })
}

#[test]
fn of_two_equal_appends_one_gets_in_and_partitions_share_the_turns() {
    let mut node = restoring(&[]);
    node.lead(partition(2), 0, &[SOURCE]);
    let batches: Vec<u8> = (0..2000).flat_map(|number| old(number, 1, 10)).collect();
    let requests = [P, P, partition(2)].map(|partition| begin(&mut node, partition, 0, &batches));
    node.turns(4);
    let ends = [P, partition(2)].map(|id| node.store.partition(node.store.find(id).expect("it is there")).end().0);
    assert!(ends.iter().all(|end| (1..2000).contains(end)), "{ends:?}");
    let [first, second, other] = requests.map(|request| node.produced(request).remove(0).result.map(drop));
    let other_end = RestoreError::OtherEnd { expected: Offset(0), end: Offset(2000) };
    assert_eq!([first, second, other], [Ok(()), Err(ProduceError::Restore(other_end)), Ok(())]);
    assert!(stored(&mut node) == in_epoch(&batches, 0));
}

#[test]
fn a_leader_that_is_replaced_appends_no_further_batch() {
    let mut node = restoring(&[]);
    let batches: Vec<u8> = (0..2000).flat_map(|number| old(number, 1, 10)).collect();
    let request = begin(&mut node, P, 0, &batches);
    node.turns(2);
    let end = offsets(&node).end;
    let replicas = vec![NODE, NodeId(2)];
    node.apply(ReplicaAssignment { leader: Some(NodeId(2)), replicas, ..assignment(P, 1, &[SOURCE]) }).unwrap();
    assert_eq!(node.produced(request).remove(0).result, Err(ProduceError::Partition(PartitionError::NotLeader)));
    node.turns(20);
    assert!((1..2000).contains(&end) && offsets(&node).end == end, "{end}");
}

#[test]
fn a_topic_takes_either_restoring_appends_or_others() {
    let mut node = restoring(&[]);
    let running = Err(ProduceError::Restore(RestoreError::Running));
    assert_eq!(node.produce(Acks::All, P, producer_batch(1, 7, 0, 0)), running);
    let marker = WriteMarkers {
        id: 0,
        producer_id: ProducerId(8),
        producer_epoch: ProducerEpoch(0),
        commits: false,
        coordinator_epoch: 5,
        raises_epoch: false,
        partitions: vec![P],
        deadline: node.now.monotonic + Duration::from_secs(30),
    };
    node.send(Command::Internal(Internal::WriteMarkers(marker)));
    assert!(matches!(node.outcomes.pop(), Some(Outcome::MarkersWritten { results, .. }) if results == [(P, Ok(()))]));
    assert_eq!(offsets(&node), 0..0, "the marker has taken no offset");

    finish(&mut node, &[]);
    let not_running = Err(ProduceError::Restore(RestoreError::NotRunning));
    assert_eq!(restore(&mut node, 0, &old(0, 1, 1)), not_running);
    let overtaking = node.produce(Acks::All, P, producer_batch(1, 7, 0, 1));
    assert!(matches!(overtaking, Err(ProduceError::OutOfOrderSequence(_))), "{overtaking:?}");
    assert!(node.produce(Acks::All, P, producer_batch(1, 7, 0, 0)).is_ok());
    node.lead(P, 0, &[]);
    assert_eq!(restore(&mut node, 1, &old(1, 1, 1)), not_running);
    let unassigned = begin(&mut node, partition(2), 0, &old(0, 1, 1));
    assert_eq!(node.produced(unassigned).remove(0).result, Err(ProduceError::Partition(PartitionError::Unknown)));
}

#[test]
fn nothing_expires_during_a_restore_and_ages_count_from_its_end() {
    let by_time = [("cleanup.policy", "compact,delete"), ("retention.ms", "10000"), ("internal.segment.bytes", "3000")];
    let mut node = restoring(&[&by_time[..], &[("retention.bytes", "1")]].concat());
    let batches: Vec<u8> = (0..10).flat_map(|number| old(number, 1, 1000)).chain(empty(19)).collect();
    assert_eq!(restore(&mut node, 0, &batches), Ok(0));
    let is_dirty = |node: &mut Node| {
        node.store.survey_logs();
        node.wait_for(|node| node.surveys.pop()).dirtiest.is_some()
    };
    pass_seconds(&mut node, 30);
    assert_eq!((offsets(&node), is_dirty(&mut node)), (0..20, false));
    finish(&mut node, &by_time);
    pass_seconds(&mut node, 7);
    assert_eq!((offsets(&node), is_dirty(&mut node)), (0..20, true));
    pass_seconds(&mut node, 6);
    assert_eq!(offsets(&node), 20..20);
}

#[test]
fn empty_batches_set_the_ends_of_a_log_and_are_not_found_by_time() {
    let compact = [("cleanup.policy", "compact")];
    let mut node = restoring(&compact);
    assert_eq!(restore(&mut node, 0, &empty(FAR - 1)), Ok(FAR - 1));
    assert_eq!(delete(&mut node, P, Some(FAR)), Ok(Offset(FAR)));
    assert_eq!(offsets(&node), FAR..FAR);
    for query in [OffsetQuery::At(0), OffsetQuery::MaxTimestamp] {
        assert_eq!(found(list(&mut node, P, query)), Ok((-1, -1)));
    }
    let with_time = changed(&empty(3 * FAR), |header| header.max_timestamp = WallMillis(OLD + 11));
    assert_eq!(restore(&mut node, FAR, &[empty(FAR), old(FAR + 10, 2, 10), with_time].concat()), Ok(FAR));
    finish(&mut node, &compact);
    assert_eq!(found(list(&mut node, P, OffsetQuery::At(0))), Ok((FAR + 10, OLD + 10)));
    assert_eq!(found(list(&mut node, P, OffsetQuery::MaxTimestamp)), Ok((FAR + 11, OLD + 11)));
    assert_eq!(found(list(&mut node, P, OffsetQuery::At(OLD + 12))), Ok((-1, -1)));
    assert_eq!(delete(&mut node, P, None), Err(DeleteRecordsError::PolicyViolation));
}

#[test]
fn a_share_group_passes_gaps_and_empty_batches() {
    let mut node = restoring(&[]);
    let batches = [old(FAR, 2, 10), empty(FAR + 5), old(3 * FAR, 2, 10), empty(3 * FAR + 9)].concat();
    assert_eq!(restore(&mut node, 0, &batches), Ok(FAR));
    finish(&mut node, &[]);
    node.produce(Acks::All, P, batch(1, 10)).expect("appended");
    let consumer = node.share_consumer(ShareOffsetReset::Earliest);
    let acquired = (0..6).flat_map(|_| node.acquire_from(&Tier::default(), &consumer, 100).0);
    let acquired: Vec<i64> = acquired.flat_map(|(offsets, _)| offsets).collect();
    assert_eq!(acquired, [FAR, FAR + 1, 3 * FAR, 3 * FAR + 1, 3 * FAR + 10]);
}

#[test]
fn a_tiered_log_has_a_batch_where_each_epoch_starts_and_frees_what_is_copied() {
    let mut node = restoring(TIERED);
    assert_eq!(restore(&mut node, 0, &[old(7, 1, 10), old(9, 1, 10)].concat()), Ok(7));
    node.lead(P, 1, &[TIERED, &[SOURCE]].concat());
    assert_eq!(restore(&mut node, 10, &old(20, 1, 10)), Ok(20));
    let first_epoch = in_epoch(&[empty(0), old(7, 1, 10), old(9, 1, 10)].concat(), 0);
    assert_eq!(stored(&mut node), [first_epoch, in_epoch(&[empty(10), old(20, 1, 10)].concat(), 1)].concat());
    let log = node.store.find(P).expect("it is there");
    assert_eq!(node.store.partition(log).segments().count(), 1, "an empty batch rolls no segment");
    node.store.set_tiered_end(log, Offset(21));
    pass_seconds(&mut node, 5);
    assert_eq!((node.store.partition(log).local_start(), offsets(&node)), (Offset(21), 0..21));
}

//! A replica of a tiered topic. The tests play the control plane, and the tier process that copies.

use crate::common::*;
use base::*;
use batch::BatchProducer;
use handoff::*;
use link::{LogSurvey, TierCall, TierStep, TierToControlPlane};
use nvme_log::StoreOptions;
use pollux_partition::ReplicaAssignment;
use std::ops::Range;
use std::time::Duration;
use tier_link::{CopySource, CoreToTier, LocalAnswer, LocalError, LocalRequest, TierToCore};

const P: PartitionId = PartitionId { topic: TopicId(Uuid(1)), index: PartitionIndex(0) };
const EPOCH: i32 = 3;
const TIERED: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("segment.bytes", "1048576"), ("local.retention.bytes", "1")];

/// It fills a segment.
fn large_batch() -> Vec<u8> {
    batch(10, 60_000)
}

/// Leads the rolled segments 0..10, 10..20 and 20..30, and the active one.
fn leader_with(options: StoreOptions) -> Node {
    let mut node = Node::with_store(96, 1, StoreOptions { retention_interval: Duration::from_secs(1), ..options });
    node.lead(P, EPOCH, &TIERED);
    (0..4).for_each(|_| _ = node.produce(Acks::All, P, large_batch()).unwrap());
    node
}

fn send_call(node: &mut Node, epoch: i32, step: TierStep) {
    let call = TierCall { id: 7, partition: P, leader_epoch: LeaderEpoch(epoch), step };
    node.partitions.on_tier_call(node.now, &mut node.store, call);
}

fn answer(node: &mut Node) -> Option<Box<LogSurvey>> {
    let TierToControlPlane::Surveyed { survey, .. } = node.wait_for(|node| node.tier_answers.pop());
    assert_eq!(node.tier_answers, [], "a call has one answer");
    survey
}

/// Calls the replica of partition 0 of topic 1.
pub fn call(node: &mut Node, epoch: i32, step: TierStep) -> Option<Box<LogSurvey>> {
    send_call(node, epoch, step);
    answer(node)
}

fn tiered(end: i64, epoch: i32) -> TierStep {
    TierStep::Tiered { end: Offset(end), last_epoch: LeaderEpoch(epoch) }
}

/// The offsets that are only remote, after a round of retention.
fn remote_range(node: &mut Node) -> Range<i64> {
    node.pass(Duration::from_secs(2));
    node.turns(100);
    let log = node.store.partition(node.store.find(P).unwrap());
    log.log_start().0..log.local_start().0
}

fn change(node: &mut Node, settings: &[(&str, &str)]) -> Range<i64> {
    node.lead(P, EPOCH, &[&TIERED, settings].concat());
    remote_range(node)
}

fn copy(node: &mut Node, offsets: Range<i64>, request: LocalRequest) -> Result<(LocalAnswer, Vec<u8>), LocalError> {
    begin_copy(node, offsets, request);
    copied(node)
}

fn begin_copy(node: &mut Node, offsets: Range<i64>, request: LocalRequest) {
    let segment = CopySource {
        partition: P,
        leader_epoch: LeaderEpoch(EPOCH),
        base: Offset(offsets.start),
        end: Offset(offsets.end),
    };
    let message = TierToCore::Request { id: 9, segment, request };
    node.partitions.on_tier_message(node.now, &mut node.store, message, Vec::new().into());
}

fn copied(node: &mut Node) -> Result<(LocalAnswer, Vec<u8>), LocalError> {
    let frame = node.wait_for(|node| node.partitions.take_tier_frame());
    let CoreToTier::Answer { id: 9, result } = frame.message else { panic!("{frame:?}") };
    result.map(|answer| (answer, frame.payload.iter().flat_map(|piece| piece.to_vec()).collect()))
}

#[test]
fn local_retention_deletes_only_what_was_copied_from_this_log() {
    let node = &mut leader_with(store_options());
    assert_eq!(call(node, EPOCH + 1, tiered(20, EPOCH)), None);
    for step in [tiered(20, EPOCH - 1), tiered(41, EPOCH), tiered(i64::MIN, EPOCH)] {
        assert_eq!(call(node, EPOCH, step).unwrap().tiered_end, None);
    }
    assert_eq!(change(node, &[("retention.bytes", "1")]), 0..0);
    let survey = call(node, EPOCH, tiered(20, EPOCH)).unwrap();
    assert_eq!(Vec::from_iter(survey.rolled.iter().map(|segment| segment.base.0)), [20]);
    assert_eq!(survey.untiered_base.0, 20);
    assert_eq!(survey.untiered_bytes, 2 * large_batch().len() as u64);
    assert_eq!(remote_range(node), 0..20);
    assert_eq!(call(node, EPOCH, tiered(0, 0)).unwrap().tiered_end, None, "the copies were deleted");
}

#[test]
fn only_valid_settings_give_up_remote_records() {
    let node = &mut leader_with(store_options());
    call(node, EPOCH, tiered(10, EPOCH));
    assert_eq!(change(node, &[("cleanup.policy", "")]), 0..10);
    call(node, EPOCH, tiered(20, EPOCH));
    assert_eq!(change(node, &[("remote.log.copy.disable", "true")]), 0..10);
    for invalid in [("retention.ms", "a week"), ("remote.storage.enable", "yes")] {
        assert_eq!(change(node, &[invalid]), 0..10);
        assert_eq!(call(node, EPOCH, TierStep::MoveLogStart { to: Offset(5) }), None);
    }
    assert_eq!(change(node, &[("cleanup.policy", "compact")]), 0..10);
    assert!(node.store.partition(node.store.find(P).unwrap()).config().compaction.is_none());
    assert_eq!(change(node, &[("remote.storage.enable", "false")]), 10..10);
    assert_eq!(change(node, &[]), 10..10, "the copies from before do not count");
    call(node, EPOCH, tiered(20, EPOCH));
    assert_eq!(remote_range(node), 10..20);
    assert_eq!(change(node, &[("remote.log.copy.disable", "true"), ("retention.bytes", "1")]), 30..30);
}

#[test]
fn internal_topics_are_never_tiered() {
    for name in [GROUP_TOPIC, "__remote_log_metadata"] {
        let node = &mut Node::new(64, 1);
        node.apply(ReplicaAssignment { topic_name: name.into(), ..assignment(P, EPOCH, &TIERED) }).unwrap();
        node.produce(Acks::All, P, batch(10, 10)).unwrap();
        assert_eq!(call(node, EPOCH, tiered(10, EPOCH)).unwrap().tiered_end, None);
    }
}

#[test]
fn a_surveyed_log_start_in_the_remote_range_survives_a_power_cut() {
    let mut node = leader_with(StoreOptions { durability: Durability::Cache, ..store_options() });
    call(&mut node, EPOCH, tiered(30, EPOCH));
    assert_eq!(remote_range(&mut node), 0..30);
    let entries = vec![DeleteRecordsEntry { index: EntryIndex(0), partition: P, before: Some(Offset(5)) }];
    let delete = DeleteRecords { request_id: node.request_id(), deadline: node.now.monotonic, entries };
    node.send(Command::DeleteRecords(delete));
    assert_eq!(call(&mut node, EPOCH, TierStep::Survey).unwrap().log_start, Offset::ZERO, "it is not durable yet");
    node.wait("5", |it| matches!(it, Outcome::RecordsDeleted { entries, .. } if entries[0].1 == Ok(Offset(5))), drop);
    assert_eq!(call(&mut node, EPOCH, TierStep::MoveLogStart { to: Offset(15) }).unwrap().log_start, Offset(15));
    let (disk, now) = node.kill();
    disk.power_loss(&mut Random::from_seed(1));
    let node = &mut Node::open(&disk, 2, now, &broker(&[]), store_options());
    node.lead(P, 4, &TIERED);
    assert_eq!(remote_range(node), 15..30);
    assert_eq!(call(node, 4, TierStep::MoveLogStart { to: Offset(99) }).unwrap().log_start, Offset(40));
}

#[test]
fn a_former_leader_refuses_the_calls_and_reads_that_it_had_begun() {
    let node = &mut leader_with(tight());
    send_call(node, EPOCH, TierStep::MoveLogStart { to: Offset(5) });
    begin_copy(node, 10..20, LocalRequest::Bytes { position: 0, length: 100 });
    node.apply(ReplicaAssignment { leader: Some(NodeId(2)), ..assignment(P, 4, &TIERED) }).unwrap();
    assert_eq!(answer(node), None);
    assert_eq!(copied(node), Err(LocalError::NotLeader));
    assert_eq!(call(node, 4, TierStep::MoveLogStart { to: Offset(9) }), None);
    call(node, 4, tiered(20, EPOCH));
    assert_eq!(remote_range(node), 5..20);
}

#[test]
fn a_copy_gets_the_bytes_of_rolled_segments_only() {
    let node = &mut leader_with(tight());
    for (piece, position) in stamped(&large_batch(), 10, EPOCH).chunks(250_001).zip((0..).step_by(250_001)) {
        let request = LocalRequest::Bytes { position, length: piece.len() as u32 };
        assert!(copy(node, 10..20, request) == Ok((LocalAnswer::Bytes, piece.to_vec())));
    }
    for offsets in [30..40, 10..30, 11..20, -5..0] {
        assert_eq!(copy(node, offsets, LocalRequest::Probe), Err(LocalError::Gone));
    }
    for (position, length) in [(0, 300_000), (600_000, 1000), (u32::MAX, 1)] {
        assert_eq!(copy(node, 10..20, LocalRequest::Bytes { position, length }), Err(LocalError::Gone));
    }
}

#[test]
fn a_segment_is_copied_after_its_transactions_have_ended_with_the_state_at_its_end() {
    let node = &mut leader_with(store_options());
    node.partitions.set_broker_settings(broker(&[("transaction.partition.verification.enable", "false")]));
    let producer = BatchProducer { id: ProducerId(8), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) };
    let open = builder(1, 10, START.wall.0).transactional(true).producer(producer).build();
    let command =
        Produce { transactional_id: Some("id".into()), ..node.produce_command(Acks::All, vec![(P, Some(open))]) };
    node.send(Command::Produce(command));
    node.produce(Acks::All, P, large_batch()).unwrap();
    assert_eq!(call(node, EPOCH, TierStep::Survey).unwrap().last_stable_offset, Offset(40));
    assert_eq!(copy(node, 30..41, LocalRequest::Probe), Err(LocalError::Gone));
    node.send(Command::Internal(Internal::WriteMarkers(WriteMarkers {
        partitions: vec![P],
        ..node.marker((8, 0), false)
    })));
    node.produce(Acks::All, P, large_batch()).unwrap();
    assert_eq!(copy(node, 30..41, LocalRequest::Probe).unwrap().0, LocalAnswer::Present);
    let (answer, _) = copy(node, 30..41, LocalRequest::Producers { from: ProducerId(0) }).unwrap();
    assert!(matches!(&answer, LocalAnswer::Producers(page) if page.producers[0].transaction == Some(Offset(40))));
    let aborted = tier_link::IndexedAbort {
        producer: producer.id,
        first: Offset(40),
        marker: Offset(51),
        last_stable: Offset(52),
    };
    for (offsets, transactions) in [(30..41, vec![]), (41..52, vec![aborted])] {
        let (answer, _) = copy(node, offsets, LocalRequest::Aborted { from: Offset::ZERO }).unwrap();
        assert_eq!(answer, LocalAnswer::Aborted { transactions, next: None });
    }
}

#[test]
fn an_acknowledged_record_about_a_copy_survives_a_power_cut() {
    for seed in 0..8 {
        let mut node = Node::with_store(64, 1, StoreOptions { durability: Durability::Cache, ..store_options() });
        node.apply(ReplicaAssignment { topic_name: tier_link::TIER_TOPIC.into(), ..assignment(P, EPOCH, &[]) })
            .unwrap();
        node.produce(Acks::All, P, batch(10, 10)).unwrap();
        let (disk, now) = node.kill();
        disk.power_loss(&mut Random::from_seed(seed));
        let node = Node::open(&disk, 2, now, &broker(&[]), store_options());
        assert_eq!(node.store.find(P).map(|log| node.store.partition(log).end()), Some(Offset(10)));
    }
}

#[test]
fn a_survey_rolls_a_large_active_segment_only_for_the_sake_of_other_replicas() {
    let node = &mut Node::new(64, 1);
    node.lead(P, EPOCH, &TIERED[..1]);
    (0..15).for_each(|_| _ = node.produce(Acks::All, P, large_batch()).unwrap());
    assert_eq!(call(node, EPOCH, TierStep::Survey).unwrap().rolled_count, 0);
    node.apply(ReplicaAssignment { replicas: vec![NODE, NodeId(2)], ..assignment(P, 4, &TIERED[..1]) }).unwrap();
    assert_eq!(call(node, 4, TierStep::Survey).unwrap().rolled_count, 1);
}

//! Assignments, leadership, failures, a full namespace, deadlines, and requests of coordinators.

use crate::common;

use arena::BufferRef;
use base::*;
use common::*;
use handoff::*;
use nvme_device::sim::{FaultPlan, PerMillion};
use nvme_log::StoreOptions;
use pollux_partition::{
    AssignmentError, DROPPED_PER_TURN, ReplicaAssignment, ReplicaRemoval, SEARCHED_PER_TURN, StraySearch,
};
use std::time::Duration;

const P: fn(u128) -> PartitionId = partition;

#[test]
fn a_node_does_not_lead_under_an_epoch_of_its_earlier_run() {
    let mut node = Node::new(64, 1);
    node.lead(P(1), 3, &[]);
    node.lead(P(1), 3, &[("retention.ms", "5")]);
    node.produce(Acks::All, P(1), batch(4, 10)).expect("appended");
    let old = ReplicaAssignment { partition_epoch: PartitionEpoch(2), ..assignment(P(1), 2, &[]) };
    assert_eq!(node.apply(old), Err(AssignmentError::Old));
    let (disk, now) = node.kill();
    let mut node = Node::open(&disk, 2, now, &broker(&[]), store_options());
    let found = end_image(&mut node);
    assert_eq!((found.unnamed, found.strays, found.first_stray), (0, 1, Some(P(1))));
    assert_eq!(node.fetch(P(1), 0, 1).map(|_| ()), Err(FetchError::Partition(PartitionError::Unknown)));
    let refused = AssignmentError::EpochOfEarlierRun { epoch: LeaderEpoch(3) };
    assert_eq!(node.apply(assignment(P(1), 3, &[])), Err(refused));
    let not_leader = Err(FetchError::Partition(PartitionError::NotLeader));
    assert_eq!(node.fetch(P(1), 0, 1).map(|_| ()), not_leader);
    node.lead(P(1), 4, &[]);
    assert_eq!(node.fetch(P(1), 0, 1 << 20).map(|records| records.high_watermark), Ok(Offset(4)));
    assert_eq!(end_image(&mut node).strays, 0);
}

/// Searches all partitions that an image did not name.
fn end_image(node: &mut Node) -> StraySearch {
    let mut end = StraySearch::default();
    while !end.is_done() {
        let left = end.unnamed;
        let looked = node.partitions.end_image(node.now, &mut node.store, &mut end);
        assert!(looked <= SEARCHED_PER_TURN && end.unnamed - left <= DROPPED_PER_TURN, "{looked} in one turn");
    }
    end
}

#[test]
fn stray_partitions_are_searched_in_several_turns() {
    const MANY: u128 = 2 * SEARCHED_PER_TURN as u128 + 10;
    let mut node = Node::new(512, 4);
    (0..MANY).for_each(|number| node.lead(P(number), 0, &[]));
    node.partitions.begin_image();
    // The image names every tenth partition.
    (0..MANY).step_by(10).for_each(|number| node.lead(P(number), 0, &[]));
    let named = MANY.div_ceil(10) as usize;
    let found = end_image(&mut node);
    assert_eq!((found.unnamed, found.strays), (MANY as usize - named, MANY as usize - named));
    assert_eq!(node.partitions.leader_count(), named);
}

#[test]
fn a_partition_that_an_image_does_not_name_is_kept_and_not_served() {
    let mut node = Node::new(64, 3);
    for number in 1..=3 {
        node.lead(P(number), 0, &[]);
    }
    node.partitions.begin_image();
    node.lead(P(1), 0, &[]);
    let found = end_image(&mut node);
    assert_eq!((found.unnamed, found.strays), (2, 2));
    assert_eq!(node.fetch(P(1), 0, 1).map(|_| ()), Ok(()), "the image named it");
    assert_eq!(node.produce(Acks::All, P(2), batch(1, 1)), Err(ProduceError::Partition(PartitionError::Unknown)));
    assert!(node.store.find(P(2)).is_some(), "only a removal deletes a partition");
    let removal = ReplicaRemoval { partition: P(2), removed_at: 10 };
    node.partitions.remove(node.now, &mut node.store, removal).expect("removed");
    assert!(node.store.find(P(2)).is_none());
    node.lead(P(3), 1, &[]);
    assert!(node.produce(Acks::All, P(3), batch(1, 1)).is_ok(), "it is assigned again");
}

fn two_replicas(partition: PartitionId, epoch: i32, isr: &[i32]) -> ReplicaAssignment {
    ReplicaAssignment {
        replicas: vec![NODE, NodeId(2)],
        isr: isr.iter().map(|node| NodeId(*node)).collect(),
        ..assignment(partition, epoch, &[("min.insync.replicas", "1")])
    }
}

pub fn follow(node: &mut Node, partition: PartitionId, offset: i64) {
    let mut command = node.fetch_command(vec![entry(partition, offset, 1)], false);
    command.reader = ReaderKind::Follower(NodeId(2));
    let request_id = command.request_id;
    node.send(Command::Fetch(command));
    node.fetched(request_id);
}

/// A node that stops gives up its partitions while commits are being written. Their records will be in the log. If they
/// got an error, a producer without sequence numbers would send them a second time.
#[test]
fn records_being_written_when_the_only_leader_resigns_are_acknowledged() {
    let mut node = Node::new(64, 6);
    let mut epoch = 0;
    let mut next = |leader: Option<NodeId>, isr: &[NodeId]| {
        epoch += 1;
        ReplicaAssignment { leader, isr: isr.to_vec(), ..assignment(P(1), epoch, &[]) }
    };
    let (alone, other) = ([NODE], NodeId(2));
    // The controller may keep the last member in the ISR, or move it to the eligible leader replicas (KIP-966).
    for (isr, end) in [(&alone[..], 0), (&[], 6)] {
        node.apply(next(Some(NODE), &alone)).expect("it leads");
        node.produce(Acks::All, P(1), batch(3, 10)).expect("appended");
        let all = node.produce_async(Acks::All, P(1), batch(2, 10));
        let leader = node.produce_async(Acks::Leader, P(1), batch(1, 10));
        assert!(node.outcomes.is_empty(), "both are being written");
        node.apply(next(None, isr)).expect("taken");
        let late = node.produce(Acks::All, P(1), batch(1, 10));
        assert_eq!(late, Err(ProduceError::Partition(PartitionError::NotLeader)), "it accepts no more records");
        assert_eq!(node.produced(all)[0].result.as_ref().map(|one| one.base_offset), Ok(Offset(end + 3)));
        assert_eq!(node.produced(leader)[0].result.as_ref().map(|one| one.base_offset), Ok(Offset(end + 5)));
    }
    // If another node leads or may lead, its log may lack the record.
    for (leader, isr) in [(None, &[NODE, other][..]), (None, &[other]), (Some(other), &alone)] {
        node.apply(next(Some(NODE), &alone)).expect("it leads");
        let lost = node.produce_async(Acks::All, P(1), batch(1, 10));
        node.apply(next(leader, isr)).expect("taken");
        assert_eq!(node.produced(lost)[0].result, Err(ProduceError::Partition(PartitionError::NotLeader)));
    }
}

#[test]
fn the_high_watermark_waits_for_the_isr_and_a_request_until_its_deadline() {
    let mut node = Node::new(64, 4);
    node.apply(two_replicas(P(1), 0, &[1, 2])).expect("it leads");
    let watermark = |node: &mut Node| node.fetch(P(1), 0, 1).expect("fetched").high_watermark.0;
    assert!(node.produce(Acks::Leader, P(1), batch(3, 10)).is_ok(), "acks=1 does not wait for followers");
    let all = node.produce_async(Acks::All, P(1), batch(2, 10));
    node.turns(30);
    assert_eq!((watermark(&mut node), node.outcomes.len()), (0, 0));
    follow(&mut node, P(1), 4);
    assert_eq!(watermark(&mut node), 4);
    follow(&mut node, P(1), 5);
    assert_eq!(node.produced(all)[0].result.as_ref().map(|one| one.base_offset), Ok(Offset(3)));
    let mut late = node.produce_command(Acks::All, vec![(P(1), Some(batch(1, 10)))]);
    late.deadline = node.now.monotonic + Duration::from_millis(50);
    let request_id = late.request_id;
    node.send(Command::Produce(late));
    node.turns(10);
    assert!(node.outcomes.is_empty());
    node.pass(Duration::from_millis(60));
    assert_eq!(node.produced(request_id)[0].result, Err(ProduceError::TimedOut));
    follow(&mut node, P(1), 6);
    assert_eq!(watermark(&mut node), 6, "the record stays");
    // The ISR shrinks to the leader, so the request waits no longer.
    let shrunk = node.produce_async(Acks::All, P(1), batch(1, 10));
    node.turns(10);
    node.apply(ReplicaAssignment { partition_epoch: PartitionEpoch(1), ..two_replicas(P(1), 0, &[1]) })
        .expect("applied");
    assert!(node.produced(shrunk)[0].result.is_ok());
    // Another node leads now, so the record may be lost.
    node.apply(ReplicaAssignment { partition_epoch: PartitionEpoch(2), ..two_replicas(P(1), 0, &[1, 2]) })
        .expect("applied");
    let lost = node.produce_async(Acks::All, P(1), batch(1, 10));
    node.turns(10);
    let moved = ReplicaAssignment {
        leader: Some(NodeId(2)),
        partition_epoch: PartitionEpoch(3),
        ..two_replicas(P(1), 1, &[1, 2])
    };
    node.apply(moved).expect("it follows");
    assert_eq!(node.produced(lost)[0].result, Err(ProduceError::Partition(PartitionError::NotLeader)));
}

#[test]
fn the_time_of_the_leaders_device_does_not_count_for_the_deadline() {
    let mut node = Node::new(64, 5);
    node.lead(P(1), 0, &[]);
    node.produce(Acks::All, P(1), batch(1, 10)).expect("the partition has an extent from now on");
    let mut command = node.produce_command(Acks::All, vec![(P(1), Some(batch(1, 10)))]);
    command.deadline = node.now.monotonic;
    let request_id = command.request_id;
    node.send(Command::Produce(command));
    pass(&mut node.now, Duration::from_millis(5));
    node.partitions.on_time(node.now, &mut node.store);
    assert_eq!(node.produced(request_id)[0].result.as_ref().err(), None);
}

#[test]
fn nothing_is_acknowledged_when_the_namespace_stops() {
    let mut node = Node::new(64, 6);
    node.lead(P(1), 0, &[]);
    node.lead(P(2), 0, &[]);
    node.produce(Acks::All, P(1), batch(1, 10)).expect("appended");
    let mut waits = node.fetch_command(vec![entry(P(2), 0, 10)], true);
    waits.bytes_min = 1;
    let waiting_id = waits.request_id;
    node.send(Command::Fetch(waits));
    node.fetched(waiting_id);
    node.disk.set_faults(FaultPlan { write_error: PerMillion::ALWAYS, ..FaultPlan::none() });
    let storage = ProduceError::Partition(PartitionError::Storage);
    let lost = [Acks::Leader, Acks::All].map(|acks| node.produce_async(acks, P(1), batch(1, 10)));
    let append = internal(P(1), 0, batch(1, 10), node.now.monotonic + Duration::from_secs(9));
    node.send(Command::Internal(Internal::Append(append)));
    for request_id in lost {
        assert_eq!(node.produced(request_id)[0].result, Err(storage.clone()));
    }
    assert_eq!(internal_result(&mut node), Err(InternalAppendError::Unknown { from: Offset(3) }));
    node.wait("news", |outcome| matches!(outcome, Outcome::FetchProgress { entries, .. } if entries[0].urgent), drop);
    assert_eq!(node.partitions.leader_count(), 0);
    assert_eq!(node.produce(Acks::None, P(2), batch(1, 10)), Err(storage));
    assert_eq!(node.fetch(P(1), 0, 10).map(|_| ()), Err(FetchError::Partition(PartitionError::Storage)));
    assert_eq!(node.partitions.pending(), 0);
}

#[test]
fn a_full_namespace_refuses_appends_until_a_partition_is_removed() {
    let mut node = Node::new(24, 7);
    node.lead(P(1), 0, &[]);
    node.lead(P(2), 0, &[]);
    let mut sizes = 0;
    let refused = loop {
        match node.produce(Acks::All, P(1), batch(1, 100_000)) {
            Ok(_) => sizes += 1,
            Err(error) => break error,
        }
        assert!(sizes < 1000, "the namespace never fills");
    };
    assert_eq!(refused, ProduceError::Full);
    assert_eq!(node.fetch(P(1), 0, 1).map(|records| records.high_watermark.0), Ok(sizes));
    assert_eq!(node.produce(Acks::All, P(1), batch(1, 100_000)), Err(ProduceError::Full));
    // New partitions are refused too. They do not count as waiting, because a removal may have to come first.
    let unplaced = (100..1000).map(P).find(|partition| {
        let result = node.apply(assignment(*partition, 0, &[]));
        assert!(matches!(result, Ok(()) | Err(AssignmentError::Full)), "{result:?}");
        // The core may first have to ask for blocks.
        node.wait_for(|node| (node.partitions.waiting_assignments() == 0).then_some(()));
        node.store.find(*partition).is_none()
    });
    let unplaced = unplaced.expect("partitions are never refused");
    assert_eq!((node.store.find(unplaced), node.partitions.waiting_assignments()), (None, 0));
    node.partitions
        .remove(node.now, &mut node.store, ReplicaRemoval { partition: P(1), removed_at: 11 })
        .expect("removed");
    for _ in 0..2000 {
        node.pass(Duration::from_millis(5));
        if node.produce(Acks::All, P(2), batch(1, 100_000)).is_ok() && node.store.find(unplaced).is_some() {
            return;
        }
    }
    panic!("there is no room again");
}

#[test]
fn appends_wait_for_room_in_their_order() {
    let (disk, mut now) = (new_disk(64, 8), START);
    format(&disk, &mut now);
    let options = StoreOptions { copy_out_window: 256 << 10, ..store_options() };
    let mut node = Node::open(&disk, 8, now, &broker(&[]), options);
    node.lead(P(1), 0, &[]);
    let request_ids: Vec<_> = (0..200).map(|_| node.produce_async(Acks::Leader, P(1), batch(1, 3500))).collect();
    for (number, request_id) in request_ids.into_iter().enumerate() {
        let base = node.produced(request_id).remove(0).result.map(|one| one.base_offset.0);
        assert_eq!(base, Ok(number as i64));
    }
    // A batch whose deadline passes before the store has room was never appended.
    let late: Vec<_> = (0..200)
        .map(|_| {
            let mut command = node.produce_command(Acks::Leader, vec![(P(1), Some(batch(1, 3500)))]);
            command.deadline = node.now.monotonic;
            let request_id = command.request_id;
            node.send(Command::Produce(command));
            request_id
        })
        .collect();
    pass(&mut node.now, Duration::from_millis(5));
    node.partitions.on_time(node.now, &mut node.store);
    let answers: Vec<_> = late.into_iter().map(|request_id| node.produced(request_id).remove(0).result).collect();
    let refused = answers.iter().filter(|answer| **answer == Err(ProduceError::TimedOut)).count();
    let taken = answers.iter().filter(|answer| answer.is_ok()).count();
    assert!(refused > 0 && taken > 0 && refused + taken == 200, "{refused} refused, {taken} taken");
    node.turns(50);
    let log = node.store.find(P(1)).expect("it is there");
    assert_eq!(node.store.partition(log).end().0 as usize, 200 + taken);
}

fn internal(partition: PartitionId, epoch: i32, bytes: Vec<u8>, deadline: Monotonic) -> InternalAppend {
    let batches = BufferRef::from_vec(bytes).into_parcel();
    InternalAppend { id: 77, partition, expected_epoch: LeaderEpoch(epoch), batches, deadline }
}

fn internal_result(node: &mut Node) -> Result<Offset, InternalAppendError> {
    node.wait(
        "an internal append",
        |outcome| matches!(outcome, Outcome::InternalAppended { id: 77, .. }),
        |outcome| match outcome {
            Outcome::InternalAppended { result, .. } => result,
            other => panic!("{other:?}"),
        },
    )
}

#[test]
fn coordinators_append_and_read_under_the_epoch_at_which_they_loaded() {
    let mut node = Node::new(64, 9);
    let offsets = ReplicaAssignment {
        topic_name: "__consumer_offsets".into(),
        ..assignment(P(1), 4, &[("cleanup.policy", "compact")])
    };
    node.apply(offsets).expect("it leads");
    let deadline = node.now.monotonic + Duration::from_secs(5);
    let append = |node: &mut Node, epoch, bytes| {
        node.send(Command::Internal(Internal::Append(internal(P(1), epoch, bytes, deadline))));
        internal_result(node)
    };
    let other = InternalAppendError::OtherEpoch { current: Some(LeaderEpoch(4)) };
    assert_eq!(append(&mut node, 3, batch(2, 10)), Err(other));
    let mut several = batch(2, 10);
    several.extend(batch(3, 2000));
    several.extend(batch(1, 10));
    assert_eq!(append(&mut node, 4, several), Ok(Offset(0)));
    assert_eq!(append(&mut node, 4, batch(1, 10)), Ok(Offset(6)));
    let mut broken = batch(1, 10);
    broken.extend(&batch(1, 10)[..70]);
    assert!(matches!(append(&mut node, 4, broken), Err(InternalAppendError::Refused(_))));
    let mut read = |offset, epoch, bytes_max| {
        let read = InternalRead {
            id: 5,
            partition: P(1),
            expected_epoch: LeaderEpoch(epoch),
            offset: Offset(offset),
            bytes_max,
        };
        node.send(Command::Internal(Internal::Read(read)));
        node.wait(
            "a read",
            |outcome| matches!(outcome, Outcome::InternalRead { .. }),
            |outcome| match outcome {
                Outcome::InternalRead { result, .. } => result.map(|slice| (slice.next.0, slice.high_watermark.0)),
                other => panic!("{other:?}"),
            },
        )
    };
    assert_eq!(read(0, 4, 1), Ok((2, 7)));
    assert_eq!(read(2, 4, 1 << 20), Ok((7, 7)));
    assert_eq!(read(7, 4, 1 << 20), Ok((7, 7)));
    assert_eq!(read(8, 4, 1 << 20), Err(InternalReadError::OutOfRange { log_start: Offset(0) }));
    assert_eq!(read(0, 3, 1), Err(InternalReadError::Failed(FetchError::Partition(PartitionError::FencedEpoch))));
}

#[test]
fn dead_letters_get_a_clients_checks_and_no_reserved_space() {
    let mut node = Node::new(32, 1);
    node.lead(P(1), 0, &[("max.message.bytes", "300000")]);
    node.apply(ReplicaAssignment { topic_name: GROUP_TOPIC.into(), ..assignment(P(2), 0, &[]) }).expect("it leads");
    let append = |node: &mut Node, partition, bytes| {
        let deadline = node.now.monotonic + Duration::from_secs(5);
        node.send(Command::Internal(Internal::Append(internal(partition, 0, bytes, deadline))));
        internal_result(node)
    };
    assert_eq!(append(&mut node, P(1), batch(1, 10)), Ok(Offset(0)));
    let control = ::batch::BatchBuilder::new().control(true).append(node.now.wall, Some(&[0; 4]), None, &[]).build();
    for invalid in [control, producer_batch(1, 9, 0, 0)] {
        let result = append(&mut node, P(1), invalid);
        assert!(matches!(result, Err(InternalAppendError::Refused(ProduceError::InvalidRecord { .. }))), "{result:?}");
    }
    let large = append(&mut node, P(1), batch(1, 300_000));
    assert!(matches!(large, Err(InternalAppendError::Refused(ProduceError::TooLarge(_)))), "{large:?}");
    for size in [200_000, 5000] {
        while node.produce(Acks::All, P(1), batch(1, size)).is_ok() {}
    }
    assert_eq!(append(&mut node, P(1), batch(1, 5000)), Err(InternalAppendError::Refused(ProduceError::Full)));
    assert_eq!(append(&mut node, P(2), batch(1, 5000)), Ok(Offset(0)), "the reserve is still there");
}

#[test]
fn the_state_of_share_groups_leaves_most_of_the_reserve_to_offset_commits() {
    let mut node = Node::new(64, 1);
    node.lead(P(1), 0, &[]);
    for (partition, name) in [(P(2), base::SHARE_TOPIC), (P(3), GROUP_TOPIC)] {
        node.apply(ReplicaAssignment { topic_name: name.into(), ..assignment(partition, 0, &[]) }).expect("it leads");
    }
    for size in [200_000, 5000] {
        while node.produce(Acks::All, P(1), batch(1, size)).is_ok() {}
    }
    let [states, commits] = [P(2), P(3)].map(|partition| {
        let appended = std::iter::from_fn(|| {
            let deadline = node.now.monotonic + Duration::from_secs(5);
            node.send(Command::Internal(Internal::Append(internal(partition, 0, batch(1, 5000), deadline))));
            internal_result(&mut node).ok()
        });
        appended.count()
    });
    assert!(0 < states && 2 * states < commits, "{states} and {commits} batches");
}

/// Asks about each partition from a producer id on.
fn describe_producers(
    node: &mut Node,
    asked: &[(PartitionId, i64)],
) -> Vec<Result<DescribedProducers, PartitionError>> {
    let entry = |(index, (partition, from)): (u32, &(PartitionId, i64))| DescribeProducersEntry {
        index: EntryIndex(index),
        partition: *partition,
        from: ProducerId(*from),
    };
    let request_id = node.request_id();
    node.send(Command::DescribeProducers(DescribeProducers {
        request_id,
        entries: (0..).zip(asked).map(entry).collect(),
    }));
    let Some(Outcome::ProducersDescribed { entries, .. }) = node.outcomes.pop() else { panic!("no answer") };
    assert!(entries.iter().map(|(index, _)| index.0 as usize).eq(0..asked.len()));
    entries.into_iter().map(|(_, result)| result).collect()
}

#[test]
fn many_producers_are_described_in_slices() {
    const SLICE: i64 = PRODUCERS_AN_OUTCOME as i64;
    let mut node = Node::new(64, 10);
    node.lead(P(1), 0, &[]);
    for id in 0..SLICE + 100 {
        node.produce(Acks::All, P(1), producer_batch(1, id, 0, 0)).expect("appended");
    }
    let described = describe_producers(&mut node, &[(P(1), SLICE), (P(1), 0), (P(1), 7)]);
    let wanted = [(SLICE..SLICE + 100, None), (0..SLICE - 100, Some(SLICE - 100)), (0..0, Some(7))];
    for (result, (ids, next)) in described.into_iter().zip(wanted) {
        let slice = result.expect("the node leads");
        assert!(slice.producers.iter().map(|facts| facts.id.0).eq(ids));
        assert_eq!(slice.next, next.map(ProducerId));
    }
}

#[test]
fn producers_and_sizes_are_described() {
    let mut node = Node::new(64, 10);
    node.lead(P(1), 0, &[]);
    node.produce(Acks::All, P(1), producer_batch(3, 9, 2, 0)).expect("appended");
    let request_id = node.request_id();
    let described = describe_producers(&mut node, &[(P(1), 0), (P(5), 0)]);
    let facts = ProducerFacts {
        id: ProducerId(9),
        epoch: ProducerEpoch(2),
        last_sequence: Some(Sequence(2)),
        last_timestamp: START.wall.0 + 2,
        coordinator_epoch: None,
        transaction_start: None,
    };
    assert_eq!(
        described,
        [Ok(DescribedProducers { producers: vec![facts], next: None }), Err(PartitionError::Unknown)]
    );
    node.send(Command::DescribeLogs(DescribeLogs { request_id, lists_futures: false, partitions: vec![P(7), P(1)] }));
    let Some(Outcome::LogsDescribed { logs, .. }) = node.outcomes.pop() else { panic!("no answer") };
    let size = producer_batch(3, 9, 2, 0).len() as u64;
    assert_eq!(logs, [LogFacts { partition: P(1), size, evictable: 0, lag: 0, end: Offset(3), future: false }]);
}

#[test]
fn new_broker_settings_apply_to_all_topics_that_do_not_set_them() {
    let mut node = Node::new(64, 11);
    for number in 0..20 {
        let own = [("max.message.bytes", "5000")];
        node.lead(P(number), 0, if number == 7 { &own } else { &[] });
    }
    node.partitions.set_broker_settings(broker(&[("message.max.bytes", "300")]));
    assert!(node.partitions.next_deadline() <= Some(node.now.monotonic), "a timer is due at once");
    node.turns(100);
    for number in 0..20 {
        let result = node.produce(Acks::All, P(number), batch(1, 1000));
        assert_eq!(result.is_ok(), number == 7, "topic {number}: {result:?}");
    }
}

#[test]
fn many_waiting_fetches_and_one_with_many_partitions() {
    let mut node = Node::new(64, 12);
    for number in 0..50 {
        node.lead(P(number), 0, &[]);
    }
    let mut request_ids = Vec::new();
    for number in 0..1000u32 {
        let mut entries = vec![entry(P(u128::from(number % 50)), 0, 1000), entry(P(49), 0, 1000)];
        entries[1].index = EntryIndex(1);
        let command = node.fetch_command(entries, true);
        request_ids.push(command.request_id);
        node.send(Command::Fetch(command));
    }
    node.outcomes.clear();
    assert_eq!(node.partitions.waiting_fetches(), 1000);
    node.turns(20);
    assert!(node.outcomes.is_empty());
    node.produce(Acks::All, P(3), batch(1, 10)).expect("appended");
    assert_eq!(node.outcomes.len(), 20, "only the fetches that wait for this partition");
    request_ids.into_iter().rev().for_each(|request_id| node.send(Command::Cancel(request_id)));
    assert_eq!(node.partitions.waiting_fetches(), 0);
    node.outcomes.clear();
    // The entries share the limit of the response in their order. The first batch is complete in any case.
    for number in 0..50 {
        node.produce(Acks::All, P(number), batch(1, 5000)).expect("appended");
    }
    let entries = (0..50).map(|number| FetchEntry { index: EntryIndex(number), ..entry(P(number.into()), 0, 1 << 20) });
    let mut command = node.fetch_command(entries.collect(), false);
    command.bytes_max = 20_000;
    let request_id = command.request_id;
    node.send(Command::Fetch(command));
    let fetched = node.fetched(request_id);
    let bytes: Vec<u32> = fetched.iter().map(|one| one.result.as_ref().map_or(0, |records| records.bytes)).collect();
    assert!(bytes[..3].iter().all(|bytes| *bytes > 0) && bytes[4..].iter().all(|bytes| *bytes == 0), "{bytes:?}");
}

/// After the clock was wrong and is right again, new records get right timestamps, in the same run and in the next one.
#[test]
fn append_times_follow_the_clock_over_restarts() {
    let mut node = Node::new(64, 90);
    let (config, mut times) = ([("message.timestamp.type", "LogAppendTime")], Vec::new());
    let mut behind = 0;
    for run in 0..4 {
        node.lead(P(1), run, &config);
        for _ in 0..3 {
            let asked_at = node.now.wall.0;
            let appended = node.produce(Acks::All, P(1), batch(2, 10)).expect("appended");
            let time = appended.append_time.expect("it is the node's");
            assert!((asked_at..=node.now.wall.0).contains(&time), "{time} is not what the clock said at {asked_at}");
            behind += usize::from(times.last().is_some_and(|last| time < *last));
            times.push(time);
            node.pass(Duration::from_millis(7));
            node.now.wall.0 -= 3000;
        }
        let (disk, mut now) = node.kill();
        now.wall.0 -= 3_600_000;
        if run == 2 {
            // The clock was far behind, and is right again.
            now.wall.0 += 36_000_000;
        }
        node = Node::open(&disk, 91, now, &broker(&[]), store_options());
    }
    assert!(behind > 0 && times.last() > times.first(), "the clock was set back and forth: {times:?}");
    node.lead(P(1), 9, &config);
    let bytes = node.consume(P(1), 0, 1 << 20);
    let stored = batch::Batches::new(&bytes).map(|view| view.expect("a good batch").max_timestamp().0);
    assert_eq!(stored.collect::<Vec<_>>(), times, "the log has the timestamps that were answered");
}

/// The control plane forgets a removal that is confirmed. After a crash, the partition would keep its space for good.
#[test]
fn a_removal_waits_for_its_confirmation_until_it_is_durable() {
    let mut node = Node::new(64, 1);
    node.lead(P(1), 0, &[]);
    node.turns(100);
    let removal = ReplicaRemoval { partition: P(1), removed_at: 11 };
    node.partitions.remove(node.now, &mut node.store, removal).expect("it is removed");
    assert_eq!(node.partitions.waiting_assignments(), 1);
    node.turns(100);
    assert_eq!(node.partitions.waiting_assignments(), 0);
}

#[test]
fn an_assignment_withdraws_a_removal_that_waits_for_room() {
    let mut node = Node::new(4096, 1);
    node.lead(P(1), 0, &[]);
    node.turns(100);
    let log = node.store.find(P(1)).expect("it was created");
    // Without a turn, the journal takes only so many changes.
    let mut epoch = 0;
    while node.store.start_epoch(log, LeaderEpoch(epoch + 1), Offset::ZERO).is_ok() {
        epoch += 1;
    }
    let removal = ReplicaRemoval { partition: P(1), removed_at: 11 };
    node.partitions.remove(node.now, &mut node.store, removal).expect("it waits");
    assert!(node.store.find(P(1)).is_some());
    let again = ReplicaAssignment { created_at: 12, ..assignment(P(1), epoch + 1, &[]) };
    node.partitions.apply(node.now, &mut node.store, again).expect("it is assigned again");
    node.turns(1000);
    assert_eq!((node.store.find(P(1)), node.partitions.has_replica(P(1))), (Some(log), true));
}

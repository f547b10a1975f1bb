//! Followers that wait for records, and requests that wait for followers.

use super::*;

#[test]
fn a_follower_is_woken_by_a_closed_commit_and_reads_it_before_it_is_durable() {
    let mut node = leader(&[1, 2]);
    node.append(1);
    node.turns(20);
    node.produce_async(Acks::All, P, batch(1, 10));
    assert!(node.copy(2, 1).is_watched, "the open commit cannot be read");
    node.news_for(2);
    // The device never gets this plan.
    node.store.poll(node.now, &mut nvme_plan::Plan::new(), &mut Vec::new());
    node.partitions.wake_followers(node.now, &mut node.store);
    node.collect();
    assert_eq!(node.news_for(2), [FollowerNews::AskAgain]);
    assert!(node.copy(2, 1).bytes > 0);
    assert_eq!(node.copy(2, 2).high_watermark, Offset(1), "the leader's own copy counts too");
    assert!(!node.has_answered());
}

fn bytes_of(records: &FetchedRecords) -> Vec<u8> {
    records.ready.iter().flat_map(|piece| piece.iter().copied()).collect()
}

#[test]
fn the_news_and_the_answer_at_once_have_what_the_general_read_finds() {
    let mut node = leader(&[1, 2, 3]);
    node.append(1);
    node.copy(2, 1);
    node.copy(3, 1);
    node.changes_for(2);
    node.append(2);
    let records = node.changes_for(2).pop().unwrap().records.expect("they are in memory");
    assert_eq!((records.from, records.epoch), (Offset(1), LeaderEpoch(0)));
    let without_session = Fetch { follower: None, ..node.follower_command(3, entry(P, 1, 1 << 20)) };
    let general = node.run_fetch(without_session).unwrap();
    assert!(general.bytes > 0);
    for answer in [records.into(), node.copy(2, 1)] {
        let facts = |it: &FetchedRecords| (it.offsets(), it.again, it.bytes, it.first_batch, bytes_of(it));
        assert_eq!(facts(&answer), facts(&general));
    }
}

#[test]
fn the_news_has_no_records_that_exceed_a_window() {
    let mut node = leader(&[1, 2]);
    node.copy(2, 0);
    node.produce(Acks::Leader, P, batch(1, base::limits::RESPONSE_WINDOW)).unwrap();
    let change = node.changes_for(2).pop().unwrap();
    assert!(change.news == FollowerNews::AskAgain && change.records.is_none());
    assert!(node.copy(2, 0).bytes as usize > base::limits::RESPONSE_WINDOW);
}

#[test]
fn a_round_above_a_window_has_what_the_general_read_finds_and_brings_its_lists_back() {
    const WINDOW: u32 = base::limits::RESPONSE_WINDOW as u32;
    let mut node = leader(&[1, 2, 3]);
    node.copy(2, 0);
    (0..12).for_each(|_| _ = node.produce(Acks::Leader, P, batch(1, 60_000)).unwrap());
    for limit in [1 << 20, 2 * WINDOW] {
        let without_session = Fetch { follower: None, ..node.follower_command(3, entry(P, 0, limit)) };
        let general = node.run_fetch(without_session).unwrap();
        let expected = node.whole(general, WINDOW);

        let command = node.follower_command(2, entry(P, 0, limit));
        node.outcomes.clear();
        node.send(Command::Fetch(command));
        let Some(Outcome::Fetched { mut entries, spent: Some(_), .. }) = node.outcomes.pop() else {
            panic!("the core answers at once")
        };
        let records = entries.remove(0).result.unwrap();
        let mut bytes = bytes_of(&records);
        assert!(bytes.len() <= WINDOW as usize && records.bytes > WINDOW && records.rest.is_empty());
        let mut ranges = vec![records.again.unwrap().after(bytes.len() as u32)];
        let list = ranges.as_ptr();
        while !ranges.is_empty() {
            let window = node.window(ranges, 100_000).unwrap();
            bytes.extend(window.pieces.iter().flat_map(|(piece, _)| piece.iter()));
            ranges = window.rest;
            assert_eq!(ranges.as_ptr(), list);
        }
        assert!(bytes == expected, "{} of {} bytes", bytes.len(), expected.len());
    }
}

#[test]
fn a_full_response_leaves_records_out_but_an_empty_one_takes_a_batch_above_its_limit() {
    let mut node = leader(&[1, 2]);
    node.copy(2, 0);
    node.produce(Acks::Leader, P, batch(1, 1000)).unwrap();
    for has_bytes in [true, false] {
        let command = Fetch { bytes_max: 500, has_bytes, ..node.follower_command(2, entry(P, 0, 1 << 20)) };
        node.outcomes.clear();
        node.send(Command::Fetch(command));
        let Some(Outcome::Fetched { mut entries, spent, .. }) = node.outcomes.pop() else { panic!("no answer") };
        let records = entries.remove(0).result.unwrap();
        assert_eq!((records.bytes == 0, spent.is_some(), records.is_watched), (has_bytes, has_bytes, false));
    }
}

#[test]
fn a_follower_without_a_session_is_woken_too() {
    let mut node = leader(&[1, 2]);
    let command = Fetch { follower: None, wait: true, ..node.follower_command(2, entry(P, 0, 1000)) };
    assert_eq!(node.run_fetch(command).unwrap().bytes, 0);
    node.append(1);
    assert!(matches!(node.outcomes[..], [Outcome::FetchProgress { .. }]));
}

#[test]
fn a_watching_session_learns_of_the_high_watermark_and_of_another_leader() {
    let mut node = leader(&[1, 2, 3]);
    node.append(2);
    node.copy(2, 2);
    node.copy(3, 2);
    let offsets = LeaderOffsets { high_watermark: Offset(2), last_stable_offset: Offset(2), log_start: Offset(0) };
    assert_eq!(node.news_for(2), [FollowerNews::Offsets(offsets)]);
    node.assign(ReplicaAssignment { leader: Some(NodeId(3)), ..state(1, 1, &[2, 3]) });
    assert_eq!(node.news_for(2), [FollowerNews::AskAgain]);
}

#[test]
fn a_request_on_an_abandoned_connection_does_not_take_the_watch_back() {
    let mut node = leader(&[1, 2]);
    let abandoned = || Fetch { reader: ReaderKind::Follower(NodeId(2)), ..node.follower_command(9, entry(P, 0, 1)) };
    let mut abandoned: Vec<Fetch> = std::iter::repeat_with(abandoned).take(2).collect();
    assert!(node.run_fetch(abandoned.remove(0)).unwrap().is_watched);
    node.turn();
    assert!(node.copy(2, 0).is_watched);
    assert_eq!(node.news_for(9), [FollowerNews::AskAgain]);
    assert!(!node.run_fetch(abandoned.remove(0)).unwrap().is_watched);
    node.append(1);
    assert_eq!(node.news_for(2), [FollowerNews::AskAgain]);
}

#[test]
fn a_new_coordinator_reads_all_that_its_predecessor_may_have_acknowledged() {
    let mut node = leader(&[1, 2]);
    let left_after_read = |node: &mut Node| {
        let read =
            InternalRead { id: 1, partition: P, expected_epoch: LeaderEpoch(1), offset: Offset(0), bytes_max: 9999 };
        node.send(Command::Internal(Internal::Read(read)));
        let Some(Outcome::InternalRead { result: Ok(slice), .. }) = node.outcomes.pop() else { panic!("no slice") };
        slice.next.0..slice.high_watermark.0
    };
    node.append(5);
    node.assign(state(1, 1, &[1, 2]));
    assert_eq!(left_after_read(&mut node), 0..5);
    node.copy(2, 5);
    assert_eq!(left_after_read(&mut node), 5..5);
    // It loads again after an append with an unknown outcome.
    node.append(1);
    assert_eq!(left_after_read(&mut node), 5..6);
}

#[test]
fn delete_records_waits_for_the_log_starts_of_unfenced_followers() {
    let mut node = leader(&[1, 2]);
    node.append(10);
    node.copy(2, 10);
    let deleted = |node: &mut Node| match node.outcomes.pop() {
        Some(Outcome::RecordsDeleted { entries, .. }) => entries[0].1,
        other => panic!("{other:?}"),
    };
    node.begin_deletion(4);
    assert!(matches!(node.news_for(2).pop(), Some(FollowerNews::Offsets(LeaderOffsets { log_start: Offset(4), .. }))));
    node.set_third(BrokerStanding { is_fenced: true, ..standing(3) });
    assert!(!node.has_answered());
    node.copy_with(2, FetchEntry { log_start: Offset(4), ..entry(P, 10, 1) }).unwrap();
    assert_eq!(deleted(&mut node), Ok(Offset(4)));
    node.begin_deletion(6);
    node.seconds(6);
    assert_eq!(deleted(&mut node), Err(DeleteRecordsError::TimedOut));
}

#[test]
fn a_settled_partition_sets_no_timer_and_is_still_cut_off() {
    let mut node = leader(&[1, 2, 3]);
    node.copy(2, 0);
    node.copy(3, 0);
    node.seconds(2);
    assert!(node.partitions.next_deadline().is_none_or(|at| at > node.now.monotonic + Duration::from_secs(1)));
    node.tell(ClusterNews::SessionRenewed);
    node.seconds(10);
    assert_eq!(node.partitions.leader_metrics().cut_off, 1);
    node.tell(ClusterNews::SessionRenewed);
    assert_eq!(node.partitions.leader_metrics().cut_off, 0);
}

#[test]
fn a_leader_that_is_cut_off_does_not_wait_for_a_transaction_coordinator() {
    let mut node = leader(&[1, 2, 3]);
    node.tell(ClusterNews::SessionRenewed);
    node.seconds(12);
    assert_eq!(node.partitions.leader_metrics().cut_off, 1);
    let request = node.send_in_transaction(12, vec![(P, crate::transactions::transactional((7, 0), 0))]);
    assert_eq!(node.offset(request), Err(ProduceError::Partition(PartitionError::NotLeader)));
}

#[test]
fn a_leader_without_controller_and_followers_sends_clients_away() {
    let mut node = leader(&[1, 2]);
    node.lead(partition(2), 0, &[]);
    node.tell(ClusterNews::SessionRenewed);
    node.seconds(8);
    node.append(1);
    for _ in 0..10 {
        node.alive(2);
        node.seconds(1);
        node.append(1);
    }
    let waiting = node.produce_async(Acks::All, P, batch(1, 10));
    node.seconds(3);
    let refused = Err(ProduceError::Partition(PartitionError::NotLeader));
    assert_eq!(node.produced(waiting)[0].result, refused);
    assert_eq!(node.produce(Acks::Leader, P, batch(1, 10)), refused);
    assert!(node.fetch(P, 0, 1).is_err());
    assert!(node.produce(Acks::All, partition(2), batch(1, 10)).is_ok(), "nobody else can lead a sole replica");
    node.tell(ClusterNews::SessionRenewed);
    node.append(1);
    assert_eq!(node.notices, [PartitionNotice::CutOff(true), PartitionNotice::CutOff(false)]);
}

#[test]
fn both_batches_of_a_partition_in_one_request_time_out() {
    let mut node = leader(&[1, 2]);
    let command = node.produce_command(Acks::All, vec![(P, Some(batch(1, 10))); 2]);
    let request = command.request_id;
    node.send(Command::Produce(command));
    node.seconds(31);
    let results: Vec<_> = node.produced(request).into_iter().map(|produced| produced.result).collect();
    assert_eq!(results, [Err(ProduceError::TimedOut), Err(ProduceError::TimedOut)]);
}

#[test]
fn a_batch_that_is_checked_beyond_its_deadline_does_not_wait_for_followers() {
    let mut node = leader(&[1, 2]);
    let both = nodes(&[1, 2]);
    let recompressing = assignment(P, 1, &[("compression.type", "gzip")]);
    node.assign(ReplicaAssignment { replicas: both.clone(), isr: both, ..recompressing });
    node.hold_work = true;
    let request = node.produce_async(Acks::All, P, batch(100, 1000));
    node.seconds(31);
    assert!(!node.work.is_empty() && !node.has_answered());
    node.hold_work = false;
    assert_eq!(node.produced(request)[0].result, Err(ProduceError::TimedOut));
}

#[test]
fn a_follower_gets_no_more_than_fits_into_a_segment() {
    let mut node = leader(&[1, 2, 3]);
    let two_batches = 2 * batch(1, 10).len();
    let small = assignment(P, 0, &[("internal.segment.bytes", &(two_batches + 1).to_string())]);
    let ReplicaAssignment { partition_epoch, replicas, isr, .. } = state(0, 1, &[1, 2, 3]);
    node.assign(ReplicaAssignment { partition_epoch, replicas, isr, ..small });
    (0..5).for_each(|_| node.append(1));
    assert_eq!(node.copy(2, 0).bytes as usize, two_batches);
}

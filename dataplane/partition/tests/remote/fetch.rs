//! Fetch, its windows, and the reads of coordinators.

use super::*;
use pollux_partition::FollowChange;

#[test]
fn a_large_batch_comes_in_windows_that_were_read_ahead() {
    let (mut node, tier) = with_remote(&[1_500_000]);
    let request = node.begin_fetch(CONSUMER, &[1]);
    tier.serve(&mut node);
    let mut remote = node.fetched(request).remove(0).result.unwrap();
    assert!(remote.ends_wait && remote.bytes as usize == tier.bytes.len());
    let (rest, waits) = node.read_ranges(&tier, remote.rest.clone(), 248 << 10);
    assert!([&remote.ready[0][..], &rest].concat() == tier.bytes);
    assert_eq!(waits, 0);

    // A slow client reads everything again, between local records.
    remote.release_memory();
    let local = node.fetch(partition(1), 2, 1000).unwrap();
    let ranges = local.again.into_iter().chain(remote.rest).chain(local.again).collect();
    assert!(node.read_ranges(&tier, ranges, 50_001).0 == [&local.ready[0][..], &tier.bytes, &local.ready[0]].concat());
}

#[test]
fn a_window_waits_for_a_tier_process_that_restarts() {
    let (mut node, tier) = with_remote(&[200_000]);
    let request_id = node.begin_fetch(CONSUMER, &[0]);
    let (id, request) = node.tier_request().unwrap();
    tier.answer(&mut node, id, request);
    let ranges = node.fetched(request_id).remove(0).result.unwrap().rest;
    node.send(Command::ReadWindow(ReadWindow { request_id, ranges, bytes_max: 1000, pieces: Vec::new() }));
    for is_connected in [false, true] {
        node.partitions.on_tier_connection(node.now, is_connected);
        node.pass(Duration::from_secs(1));
    }
    node.reply_next(Err(RemoteError::NotReady));
    node.pass(Duration::from_secs(1));
    tier.serve(&mut node);
    let [Outcome::Window { result: Ok(window), .. }] = &node.outcomes[..] else { panic!("{:?}", node.outcomes) };
    assert_eq!(window.pieces[0].0[..], tier.bytes[248 << 10..][..1000]);
}

#[test]
fn a_late_partition_answers_empty_and_the_others_keep_no_memory_meanwhile() {
    let (mut node, tier) = with_remote(&[10]);
    node.partitions.set_broker_settings(broker(&[("remote.fetch.max.wait.ms", "2000")]));
    let request_id = node.begin_fetch(CONSUMER, &[2, 0]);
    let (id, request) = node.tier_request().unwrap();
    node.pass(Duration::from_millis(1900));
    assert!(matches!(node.outcomes[..], [Outcome::FetchDelayed { .. }]));
    node.pass(Duration::from_millis(200));
    assert_eq!(node.partitions.take_tier_frame().unwrap().message, CoreToTier::Abandon { id });
    tier.answer(&mut node, id, request);
    let mut answers = node.fetched(request_id).into_iter().map(|answer| answer.result.unwrap());
    let local = answers.next().unwrap();
    assert!(local.ready.is_empty());
    assert_eq!(node.whole(local, 1000), stamped(&batch(1, 10), 2, 1));
    let late = answers.next().unwrap();
    assert!(late.bytes == 0 && late.ends_wait && late.high_watermark == Offset(3));
    assert_eq!((node.partitions.take_fetch_timeouts(), node.partitions.pending()), (1, 0));
}

#[test]
fn only_lasting_failures_are_errors() {
    let (mut node, _) = with_remote(&[10]);
    for (answer, expected) in [
        (Err(RemoteError::Damaged), Err(FetchError::RemoteDamaged)),
        (Ok(RemoteAnswer::Bytes), Err(FetchError::RemoteDamaged)),
        (Err(RemoteError::NoSegment), Err(FetchError::OutOfRange)),
        (Ok(RemoteAnswer::Gap), Ok(batch(1, 10).len())),
    ] {
        let request = node.begin_fetch(CONSUMER, &[0]);
        node.reply_next(answer);
        assert_eq!(node.fetched(request).remove(0).result.map(|records| records.bytes as usize), expected);
    }
    for error in [Some(RemoteError::Throttled), Some(RemoteError::NotReady), Some(RemoteError::Unavailable), None] {
        let request = node.begin_fetch(CONSUMER, &[0]);
        match error {
            Some(error) => drop(node.reply_next(Err(error))),
            None => node.partitions.on_tier_connection(node.now, false),
        }
        let records = node.fetched(request).remove(0).result.unwrap();
        node.pass(Duration::from_millis(400));
        assert!(records.bytes == 0 && !records.ends_wait && node.outcomes.is_empty(), "{error:?}");
        node.pass(Duration::from_millis(200));
        assert!(matches!(node.outcomes.pop(), Some(Outcome::FetchProgress { entries, .. }) if entries[0].urgent));
    }
}

#[test]
fn an_answer_of_an_earlier_leader_epoch_is_not_used() {
    let (mut node, tier) = with_remote(&[10]);
    let request = node.begin_fetch(CONSUMER, &[0]);
    node.lead(partition(1), 2, TIERED);
    tier.serve(&mut node);
    assert_eq!(node.fetched(request).remove(0).result.err(), Some(FetchError::Partition(PartitionError::NotLeader)));
}

#[test]
fn a_follower_gets_offsets_instead_of_remote_records() {
    let (mut node, _) = with_remote(&[10]);
    let mut replicated = assignment(partition(1), 2, TIERED);
    replicated.replicas.push(NodeId(2));
    node.apply(replicated).unwrap();
    let request = node.begin_fetch(ReaderKind::Follower(NodeId(2)), &[1]);
    let answer = node.fetched(request).remove(0).result.unwrap();
    assert!(answer.is_moved_to_tier && answer.ends_wait && node.tier_request().is_none());
    assert_eq!((answer.bytes, answer.log_start, answer.high_watermark), (0, Offset(0), Offset(3)));
}

#[test]
fn a_coordinator_gets_a_whole_batch_of_any_size() {
    let (mut node, tier) = with_remote(&[10, 400_000]);
    read_as_coordinator(&mut node);
    tier.serve(&mut node);
    let Some(Outcome::InternalRead { result: Ok(slice), .. }) = node.outcomes.pop() else { panic!("no slice") };
    assert_eq!(slice.next, Offset(4));
    assert!(slice.pieces.iter().flat_map(|piece| piece.iter()).eq(&stamped(&batch(2, 400_000), 2, 0)));
}

#[test]
fn a_dead_letter_waits_for_a_silent_store() {
    let (mut node, _) = with_remote(&[10, 10]);
    read_as_coordinator(&mut node);
    node.pass(Duration::from_secs(9));
    let Some(Outcome::InternalRead { result: Ok(slice), .. }) = node.outcomes.pop() else { panic!("no slice") };
    assert_eq!(slice.next, Offset(3));
    assert!(slice.pieces.is_empty() && slice.next < slice.high_watermark);
}

fn read_as_coordinator(node: &mut Node) {
    let read = InternalRead {
        id: 1,
        partition: partition(1),
        expected_epoch: LeaderEpoch(1),
        offset: Offset(3),
        bytes_max: 1,
    };
    node.send(Command::Internal(Internal::Read(read)));
}

#[test]
fn a_follower_serves_remote_records_and_leaves_a_missing_segment_to_the_leader() {
    let (mut node, tier) = with_remote(&[10]);
    let mut follows = assignment(partition(1), 2, TIERED);
    follows.leader = Some(NodeId(2));
    node.apply(follows).unwrap();
    let Some(FollowChange::Start { log, .. }) = node.partitions.take_follow_changes().pop() else {
        panic!("it follows")
    };
    node.partitions.on_answer_stored(node.now.monotonic, &node.store, &log, 0);
    let request = node.begin_fetch(CONSUMER, &[0]);
    tier.serve(&mut node);
    assert_eq!(node.fetched(request).remove(0).result.unwrap().ready[0][..], tier.bytes);
    let request = node.begin_fetch(CONSUMER, &[0]);
    node.reply_next(Err(RemoteError::NoSegment));
    assert_eq!(node.fetched(request).remove(0).result.unwrap_err(), FetchError::Partition(PartitionError::NotLeader));
}

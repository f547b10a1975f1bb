//! Requests that watch a share partition, and how long it stays in memory.

use crate::queue::*;
use handoff::ShareSupply::*;
use handoff::{ShareCommand, ShareError};
use std::time::Duration;
use wire::ErrorCode;

#[test]
fn records_wake_one_watcher_after_the_other() {
    let mut queue = Queue::of(&[]);
    let [first, second, third, _] = [1, 2, 3, 4].map(|member| queue.watch(member, 1));
    queue.answer_all();
    queue.supplies();
    queue.append(1, true);
    queue.append(1, true);
    assert_eq!(queue.supplies(), [(1, Bytes(1))]);
    assert_eq!(queue.acquire(first, 1), [(0, 0, 1)]);
    assert_eq!(queue.supplies(), [(2, Bytes(1))]);
    queue.unwatch(second.clone());
    assert_eq!(queue.supplies(), [(3, Bytes(1))]);
    assert_eq!(queue.acquire(second, 1), [], "a request that has ended gets nothing");
    assert_eq!(queue.acquire(third, 1), [(1, 1, 1)]);
    assert_eq!(queue.supplies(), []);
}

#[test]
fn bytes_are_counted_without_an_acquisition() {
    let mut queue = Queue::of(&[1]);
    queue.watch(1, 250);
    queue.answer_all();
    queue.append(1, true);
    queue.append(1, true);
    assert_eq!(queue.supplies(), [Blocked, Bytes(BATCH_BYTES), Bytes(2 * BATCH_BYTES), Bytes(250)].map(|one| (1, one)));
    assert_eq!(queue.fetch(2, 9), [(0, 2, 1)]);
}

#[test]
fn a_load_is_repeated_only_while_the_coordinator_is_away() {
    let mut queue = Queue::of(&[1]);
    queue.watch(1, 1);
    queue.fail_next(ErrorCode::CoordinatorLoadInProgress);
    assert!(!queue.answer_next(), "it pauses");
    queue.pass(Duration::from_secs(1));
    queue.fail_next(ErrorCode::InvalidRequest);
    assert_eq!(queue.supplies(), [(1, Blocked), (1, Failed(ShareError::Refused(42)))]);
    assert!(queue.shares.is_empty());
}

#[test]
fn a_retired_or_idle_share_partition_leaves_when_all_is_stored() {
    let mut queue = Queue::of(&[1]);
    queue.fetch(1, 9);
    queue.command(ShareCommand::Retire { group: queue.group.into() });
    queue.disconnect(1);
    assert!(!queue.shares.is_empty());
    queue.answer_all();
    assert!(queue.shares.is_empty());
    assert_eq!(queue.fetch(1, 9), [(0, 0, 2)]);
    queue.pass(Duration::from_secs(300));
    queue.answer_all();
    assert_eq!(queue.shares.counts().used_bytes, 0);
    assert_eq!(queue.shares.next_deadline(), None);
}

#[test]
fn unwritten_dead_letters_do_not_keep_a_group_from_its_new_offsets() {
    let mut queue = Queue::of(&[2]);
    queue.settings.has_dead_letters = true;
    queue.fetch(1, 9);
    queue.send(1, &[(0..2, handoff::AcknowledgeKind::Reject)]);
    queue.answer_next();
    queue.fail_next(ErrorCode::LeaderNotAvailable);
    queue.command(ShareCommand::Retire { group: queue.group.into() });
    assert!(!queue.shares.is_empty());
    queue.stored = link::ShareState::default();
    assert_eq!(queue.fetch(1, 9), [(0, 1, 1)]);
}

/// The group has lost its last session while the dead letter of offset 1 is under way. Offset 2 is available.
fn retired_during_a_dead_letter() -> Queue {
    let mut queue = Queue::of(&[2, 1]);
    queue.settings.has_dead_letters = true;
    queue.fetch(1, 2);
    queue.send(1, &[(0..1, handoff::AcknowledgeKind::Accept), (1..2, handoff::AcknowledgeKind::Reject)]);
    queue.answer_next();
    queue.end_turn();
    queue.command(ShareCommand::Retire { group: queue.group.into() });
    queue
}

#[test]
fn a_new_session_does_not_repeat_a_dead_letter_that_is_under_way() {
    let mut queue = retired_during_a_dead_letter();
    assert_eq!(queue.fetch(2, 9), [(2, 2, 1)]);
    assert_eq!(queue.letters.len(), 1);
}

#[test]
fn a_dead_letter_under_way_does_not_keep_a_group_from_its_new_offsets() {
    let mut queue = retired_during_a_dead_letter();
    let _unanswered_letter = queue.calls.pop_front();
    queue.stored = link::ShareState::default();
    let early = queue.watch(2, 1);
    queue.fail_next(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(queue.acquire(early, 9), []);
    queue.pass(LOCK);
    queue.answer_all();
    assert_eq!(queue.fetch(2, 9), [(0, 2, 1)]);
}

#[test]
fn a_failing_check_does_not_hold_back_the_answer_to_an_acknowledgement() {
    let mut queue = retired_during_a_dead_letter();
    queue.watch(2, 1);
    queue.answer_next();
    queue.send(1, &[(0..1, handoff::AcknowledgeKind::Accept)]);
    let calls = std::iter::from_fn(|| queue.fail_next(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(calls.take(9).count(), 2);
    assert_eq!(queue.confirmations().pop(), Some((1, Err(ShareError::CoordinatorAway))));
}

#[test]
fn further_sessions_do_not_prolong_the_wait_for_a_check() {
    let mut queue = retired_during_a_dead_letter();
    let first = queue.watch(2, 1);
    queue.answer_next();
    queue.watch(NEWCOMER, 1);
    queue.answer_next();
    assert_eq!(queue.acquire(first, 9), [(2, 2, 1)]);
}

#[test]
fn a_new_member_finds_changed_offsets_though_an_old_session_is_still_open() {
    for start in [None, Some(0), Some(3), Some(7)] {
        let mut queue = Queue::of(&[5, 5]);
        queue.fetch(1, 5);
        queue.acknowledge(1, 0..5, handoff::AcknowledgeKind::Accept).unwrap();
        assert_eq!(queue.fetch(NEWCOMER, 5), [(5, 9, 1)]);
        queue.stored = link::ShareState { start: start.map(base::Offset), ..Default::default() };
        queue.fetch(NEWCOMER, 99);
        assert_eq!(queue.supplies().pop(), Some((NEWCOMER, Failed(ShareError::Fenced))));
        assert_eq!(queue.fetch(NEWCOMER, 99), [(start.unwrap_or(0), 9, 1)]);
    }
}

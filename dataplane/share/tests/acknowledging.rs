//! How acquired records end, and when that is confirmed.

use crate::queue::*;
use handoff::AcknowledgeKind::*;
use handoff::ShareError;
use link::{DeadLetterCause, ShareTask};
use std::time::Duration;
use wire::ErrorCode;

#[test]
fn acknowledgements_of_one_turn_share_a_write_and_wait_for_it() {
    let mut queue = Queue::of(&[1; 3]);
    (0..3).for_each(|member| _ = queue.fetch(member, 1));
    queue.send(0, &[(0..1, Accept)]);
    queue.send(1, &[(1..2, Reject)]);
    queue.end_turn();
    queue.send(2, &[(2..3, Accept)]);
    queue.end_turn();
    assert_eq!(queue.calls.len(), 1);
    assert_eq!(queue.confirmations(), []);
    queue.answer_next();
    assert_eq!(queue.confirmations(), [(0, Ok(())), (1, Ok(()))]);
    queue.answer_next();
    assert_eq!(queue.confirmations(), [(2, Ok(()))]);
}

#[test]
fn a_refused_acknowledgement_changes_nothing() {
    let mut queue = Queue::of(&[2; 2]);
    queue.fetch(1, 2);
    queue.fetch(2, 2);
    for (second, error) in [
        (1..3, ShareError::AcquiredByAnother),
        (1..i64::MAX, ShareError::NeverDelivered),
        (0..1, ShareError::NotAcquired),
    ] {
        queue.send(1, &[(0..1, Accept), (second, Reject)]);
        assert_eq!(queue.confirmations(), [(1, Err(error))]);
    }
    queue.disconnect(1);
    assert_eq!(queue.fetch(3, 9), [(0, 1, 2)]);
}

#[test]
fn the_end_of_a_session_releases_the_records_of_earlier_sessions_but_not_of_later_ones() {
    let mut queue = Queue::of(&[1, 1, 1]);
    for session in 1..=3 {
        queue.session.0 = session;
        queue.fetch(1, 1);
    }
    queue.session.0 = 2;
    queue.disconnect(1);
    assert_eq!(queue.fetch(2, 9), [(0, 0, 2), (1, 1, 2)]);
}

#[test]
fn a_lock_expires_unless_it_is_renewed() {
    let mut queue = Queue::of(&[2]);
    queue.fetch(1, 9);
    queue.pass(LOCK - Duration::from_millis(1));
    queue.acknowledge(1, 0..1, Renew).unwrap();
    assert_eq!(queue.fetch(2, 9), []);
    queue.pass(Duration::from_millis(1));
    assert_eq!(queue.acknowledge(1, 1..2, Accept), Err(ShareError::NotAcquired));
    assert_eq!(queue.fetch(2, 9), [(1, 1, 2)]);
    queue.settings.allows_renew = false;
    assert_eq!(queue.acknowledge(1, 0..1, Renew), Err(ShareError::RenewDisabled));
}

#[test]
fn after_a_failed_or_unanswered_write_the_holder_may_acknowledge_again() {
    let mut queue = Queue::of(&[2]);
    queue.fetch(1, 9);
    queue.send(1, &[(0..2, Accept)]);
    queue.fail_next(ErrorCode::NotCoordinator);
    assert_eq!(queue.confirmations(), [(1, Err(ShareError::CoordinatorAway))]);
    queue.send(1, &[(0..2, Accept)]);
    queue.end_turn();
    queue.pass(Duration::from_secs(10));
    assert_eq!(queue.confirmations(), [(1, Err(ShareError::CoordinatorAway))]);
    assert_eq!(queue.acknowledge(1, 0..1, Accept), Ok(()));
    queue.pass(LOCK);
    assert_eq!(queue.fetch(2, 9), [(1, 1, 2)]);
}

#[test]
fn an_outage_of_the_coordinator_uses_up_one_delivery() {
    let mut queue = Queue::of(&[1]);
    queue.fetch(1, 9);
    for _ in 0..10 {
        queue.pass(LOCK);
        queue.fail_next(ErrorCode::CoordinatorNotAvailable).unwrap();
        assert_eq!(queue.fetch(2, 9), []);
    }
    queue.pass(LOCK);
    assert_eq!(queue.fetch(2, 9), [(0, 0, 2)]);
}

#[test]
fn a_fenced_share_partition_is_loaded_again() {
    let mut queue = Queue::of(&[5]);
    queue.fetch(1, 9);
    queue.stored.start = Some(base::Offset(3));
    queue.send(1, &[(0..5, Accept)]);
    queue.fail_next(ErrorCode::FencedStateEpoch);
    assert_eq!(queue.confirmations(), [(1, Err(ShareError::Fenced))]);
    assert_eq!(queue.fetch(1, 9), [(3, 4, 1)]);
}

#[test]
fn dead_letters_are_written_again_until_the_records_are_stored_as_archived() {
    let mut queue = Queue::of(&[2]);
    queue.settings.has_dead_letters = true;
    queue.settings.delivery_limit = 2;
    queue.fetch(1, 9);
    queue.send(1, &[(0..1, Reject), (1..2, Release)]);
    queue.answer_next();
    assert!(matches!(queue.fail_next(ErrorCode::NotLeaderOrFollower), Some(ShareTask::DeadLetters(_))));
    queue.pass(LOCK);
    queue.answer_next();
    queue.elect();
    assert_eq!(queue.fetch(1, 9), [(1, 1, 2)]);
    queue.acknowledge(1, 1..2, Release).unwrap();
    queue.elect();
    assert_eq!(queue.fetch(1, 9), []);
    let letters: Vec<_> = queue.letters.iter().map(|letter| (letter.first.0, letter.cause)).collect();
    assert_eq!(
        letters,
        [(0, DeadLetterCause::Rejected), (0, DeadLetterCause::Rejected), (1, DeadLetterCause::DeliveryLimit)]
    );
}

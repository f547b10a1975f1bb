//! Refused appends, lost links, restarts and invalid calls.

use super::*;

fn refused(error: ErrorCode) -> InternalAppendRefusal {
    InternalAppendRefusal::Refused { error_code: error.code(), message: "refused".into() }
}

/// Answers the last append, and returns its batch.
fn answer_append(world: &mut World, result: impl Fn(&Bytes) -> Result<Offset, InternalAppendRefusal>) -> Bytes {
    let Some(ToDataplane::InternalAppend(append)) = world.plane().heard.pop() else { panic!("nothing is appended") };
    tell(world, ToControlPlane::InternalAppended { id: append.id, result: result(&append.batches) });
    append.batches
}

/// A call for the offsets 4 to 7 has written its first two letters, and waits for the append of the others.
fn half_written() -> World {
    let mut world = node_with(&[]);
    set(&mut world, TOPIC, QUEUE, "max.message.bytes", "500");
    world.plane().appends_stall = true;
    assert_eq!(call(&mut world, &[rejected(4..=7)]), None);
    assert_eq!(decode(&answer_append(&mut world, |_| Ok(Offset(0)))).len(), 2);
    assert_eq!(answer(&mut world), None);
    world.plane().appends_stall = false;
    world
}

#[test]
fn a_repeated_call_writes_only_the_missing_letters() {
    for (refusal, error) in [
        (refused(ErrorCode::KafkaStorageError), ErrorCode::KafkaStorageError),
        (refused(ErrorCode::NotEnoughReplicas), ErrorCode::NotEnoughReplicas),
        (InternalAppendRefusal::OtherEpoch { current: None }, ErrorCode::NotLeaderOrFollower),
        (InternalAppendRefusal::Unknown, ErrorCode::RequestTimedOut),
    ] {
        let mut world = half_written();
        answer_append(&mut world, |_| Err(refusal.clone()));
        assert_eq!(answer(&mut world), Some(error));
        assert_eq!(call(&mut world, &[rejected(3..=8)]), DONE);
        assert_eq!(take_values(&mut world), ["3", "6", "7", "8"]);
        assert_eq!(world.status().dead_letters.failed_calls, 1);
        assert_eq!(call(&mut world, &[rejected(4..=4)]), DONE);
        assert_eq!(take_values(&mut world), ["4"], "after a reset of its offsets, a group may reject a record again");
    }
}

#[test]
fn a_call_of_a_lost_link_gets_no_answer_and_keeps_its_progress() {
    let mut world = half_written();
    world.jobs_stall = true;
    assert_eq!(call(&mut world, &[rejected(9..=9)]), None);
    let plane = world.disconnect().reconnected();
    world.connect(plane);
    world.jobs_stall = false;
    world.settle();
    assert_eq!(answer(&mut world), None);
    assert_eq!(call(&mut world, &[rejected(4..=7)]), DONE);
    assert_eq!(take_values(&mut world), ["6", "7"]);
}

#[test]
fn after_a_restart_a_call_waits_for_the_metadata() {
    let mut world = half_written();
    let plane = world.plane.take().unwrap().reconnected();
    let mut world = world.restart_node_stalled();
    world.connect(plane);
    assert_eq!(call(&mut world, &[rejected(4..=7)]), None);
    world.disk_stalls = false;
    world.settle();
    assert_eq!(answer(&mut world), DONE);
    assert_eq!(take_values(&mut world), ["4", "5", "6", "7"]);
}

#[test]
fn batches_shrink_for_a_leader_with_a_lower_limit() {
    for (limit, copies) in [(500, &[true, false, true, true][..]), (100, &[])] {
        let mut world = copying_node();
        store(&mut world, 0, Codec::None, &["a", &"x".repeat(500), "b", "c"]);
        world.plane().appends_stall = true;
        call(&mut world, &[rejected(0..=3)]);
        let leader =
            |batch: &Bytes| (batch.len() <= limit).then_some(Offset(0)).ok_or(refused(ErrorCode::MessageTooLarge));
        let mut batches = Vec::new();
        while world.status().dead_letters.pending_calls > 0 {
            batches.push(answer_append(&mut world, leader));
        }
        assert_eq!(answer(&mut world), DONE);
        let written = batches.iter().filter(|batch| batch.len() <= limit).flat_map(decode);
        assert_eq!(written.map(|letter| letter.value.is_some()).collect::<Vec<_>>(), copies);
        assert_eq!(world.status().dead_letters.dropped, 4 - copies.len() as u64);
    }
}

#[test]
fn a_former_leader_and_an_invalid_call_write_nothing() {
    let mut world = node_with(&[]);
    let stale = new_call(&mut world, 7, &[rejected(0..=0)]);
    let plane = world.disconnect().restarted(2);
    world.connect(plane);
    world.settle();
    send_calls(&mut world, vec![stale]);
    assert_eq!(answer(&mut world), Some(ErrorCode::NotLeaderOrFollower));
    let backwards = DeadLetterRange { first: Offset(2), ..rejected(1..=1) };
    for ranges in
        [&[rejected(0..=3), rejected(3..=4)][..], &[backwards], &[rejected(-1..=0)], &[rejected(0..=i64::MAX)]]
    {
        assert_eq!(call(&mut world, ranges), Some(ErrorCode::InvalidRequest));
    }
    assert_eq!(call(&mut world, &[]), DONE);
    assert!(take_letters(&mut world).is_empty());
}

//! The calls of share partitions, to this node's coordinator and to another broker.

use super::support::*;
use crate::common::{World, error};
use base::Offset;
use link::{ShareResult, ShareTask};
use pollux_coordinators::{CoordinatorEvent, ShareOutput};
use wire::messages::WriteShareGroupStateResponse;
use wire::{ErrorCode, RequestKind};

#[test]
fn the_writes_of_a_turn_share_an_append_and_wait_for_it() {
    let mut world = initialized(&[]);
    world.holding = true;
    (0..3).for_each(|index| world.begin_call(index, 0, write(5, &[])));
    assert_eq!(world.share_results(), []);
    world.finish_append();
    assert_eq!(world.share_results(), vec![ShareResult::Done; 3]);
}

#[test]
fn the_writes_of_a_turn_share_a_request() {
    let mut coordinator = initialized(&[]);
    let mut world = without_coordinator(&[]);
    (0..3).for_each(|index| world.begin_call(index, 0, write(index.into(), &[record(7, ACKNOWLEDGED, 1)])));
    world.exchange(&mut coordinator);
    assert_eq!(world.share_results(), vec![ShareResult::Done; 3]);
    assert_eq!(coordinator.stored(2).start, Some(Offset(2)));
    world.begin_call(2, 0, ShareTask::Read);
    world.exchange(&mut coordinator);
    assert_eq!(world.share_results(), [ShareResult::State(coordinator.stored(2))]);
}

#[test]
fn a_call_follows_a_coordinator_that_moves() {
    let mut world = without_coordinator(&[]);
    world.begin_call(0, 0, write(5, &[]));
    world.exchange(&mut without_coordinator(&[]));
    world.share_log = initialized(&[]).share_log;
    world.lead_state();
    world.pass(SECOND / 100);
    assert_eq!(world.share_results(), [ShareResult::Done]);
}

#[test]
fn a_call_gets_one_answer_within_five_seconds() {
    let mut stalled = initialized(&[]);
    stalled.holding = true;
    for mut world in [World::new(&[]), without_coordinator(&[]), stalled] {
        world.begin_call(0, 0, write(5, &[]));
        world.pass(4 * SECOND);
        assert_eq!(world.share_results(), []);
        world.pass(SECOND);
        assert_eq!(world.share_errors(), [ErrorCode::CoordinatorNotAvailable]);
        world.holding = false;
        world.pass(60 * SECOND);
        assert_eq!(world.share_results(), []);
    }
}

#[test]
fn the_next_data_plane_gets_no_answer_for_the_last_one() {
    let mut world = World::new(&[]);
    world.begin_call(0, 0, ShareTask::Read);
    world.event(CoordinatorEvent::LinkLost);
    world.pass(60 * SECOND);
    assert_eq!(world.share_outputs, [ShareOutput::CreateTopic]);
}

#[test]
fn a_write_that_arrives_after_its_timeout_does_not_undo_an_accept() {
    let mut coordinator = initialized(&[]);
    let mut world = without_coordinator(&[]);
    world.begin_call(0, 0, write(0, &[record(7, AVAILABLE, 3)]));
    let (_, late) = world.sent();
    world.pass(5 * SECOND);
    assert_eq!(world.share_errors(), [ErrorCode::CoordinatorNotAvailable]);

    world.begin_call(0, 0, ShareTask::Read);
    world.settle();
    while matches!(world.share_outputs[0], ShareOutput::Ask { .. }) {
        world.exchange(&mut coordinator);
    }
    let Some(ShareResult::State(state)) = world.share_results().pop() else { panic!("the read has failed") };
    let accepted = [record(7, ACKNOWLEDGED, state.batches.first().map_or(0, |it| it.delivery_count) + 1)];
    world.begin_call(0, 0, write(0, &accepted));
    world.exchange(&mut coordinator);
    coordinator.serve(late);
    assert_eq!(coordinator.stored(0).batches, accepted);
}

#[test]
fn another_broker_waits_for_an_append_until_the_write_timeout() {
    let mut world = without_coordinator(&[]);
    world.begin_call(0, 0, write(5, &[]));
    let (_, RequestKind::WriteShareGroupState(request)) = world.sent() else { panic!("another request") };
    let mut coordinator = initialized(&[("share.coordinator.write.timeout.ms", "2000")]);
    coordinator.holding = true;
    let token = coordinator.ask(1, request);
    coordinator.pass(SECOND);
    assert!(!coordinator.is_answered(token));
    coordinator.pass(SECOND);
    let response: WriteShareGroupStateResponse = coordinator.taken(token);
    assert_eq!(error(response.results[0].partitions[0].error_code), ErrorCode::CoordinatorNotAvailable);
}

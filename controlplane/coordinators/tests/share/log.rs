//! The log of the share coordinator: loading, snapshots and pruning.

use super::support::*;
use crate::common::{EPOCH, World};
use base::Offset;
use batch::{Batches, Codec};
use pollux_coordinators::{
    AppendResult, CoordinatorEvent, CoordinatorKind, LogSlice, Output, ReadResult, ShareOutput, TopicEvent,
};

const UPDATES: &str = "share.coordinator.snapshot.update.records.per.snapshot";
const PRUNE: (&str, &str) = ("share.coordinator.state.topic.prune.interval.ms", "1000");

/// Another node that has got the log from this offset on, in one slice.
fn loaded_from(log_start: i64, first: &World) -> World {
    let mut world = first.replayed();
    world.share_log = first.share_log.clone();
    world.holding = true;
    world.lead_state();
    let end = Offset(first.share_log.end);
    let slice = LogSlice { batches: first.share_log.bytes.clone().into(), high_watermark: end, next: end };
    let pruned = (log_start > 0).then_some(ReadResult::OutOfRange { log_start: Offset(log_start) });
    for result in pruned.into_iter().chain([ReadResult::Slice(slice)]) {
        let (id, ..) = world.reads.pop_front().unwrap();
        world.event(CoordinatorEvent::Read { id, result });
    }
    world.holding = false;
    world.settle();
    world
}

fn prune(before: i64) -> ShareOutput {
    ShareOutput::Prune { partition: HOME, expected_epoch: EPOCH, before: Offset(before) }
}

#[test]
fn a_load_applies_every_update_although_all_have_the_same_key() {
    let mut world = initialized(&[]);
    (1..=20).for_each(|number| world.accept(2 * number));
    assert_eq!(world.stored(0).batches.len(), 20);
    assert_eq!(loaded_from(0, &world).stored(0), world.stored(0));
}

#[test]
fn a_snapshot_follows_the_configured_number_of_updates() {
    let mut world = initialized(&[(UPDATES, "2")]);
    (1..=6).for_each(|number| world.accept(2 * number));
    let types: Vec<u8> = world.share_log.records()[3..].iter().map(|(key, _)| key[1]).collect();
    assert_eq!(types, [1, 1, 0, 1, 1, 0]);
    assert_eq!(loaded_from(7, &world).stored(0), world.stored(0), "this log begins with an update");
}

#[test]
fn cold_snapshots_let_pruning_pass_idle_share_partitions() {
    let mut world = initialized(&[PRUNE, ("share.coordinator.cold.partition.snapshot.interval.ms", "2500")]);
    world.accept(4);
    world.pass(2 * SECOND);
    assert_eq!(world.share_outputs, []);
    world.pass(SECOND);
    assert_eq!(world.share_outputs, [prune(4)]);
    let mut successor = loaded_from(4, &world);
    (0..3).for_each(|index| assert_eq!(successor.stored(index), world.stored(index)));
    world.pass(60 * SECOND);
    assert_eq!(world.share_log.end, 7, "an idle log does not grow");
}

#[test]
fn pruning_waits_until_the_snapshot_is_committed() {
    let mut world = initialized(&[PRUNE, (UPDATES, "0")]);
    world.holding = true;
    world.begin_call(0, 0, write(5, &[]));
    world.pass(SECOND);
    world.end_append(AppendResult::Refused(wire::ErrorCode::NotEnoughReplicas));
    world.pass(SECOND);
    assert_eq!(world.share_outputs, []);
    world.finish_append();
    assert_eq!(world.share_results().len(), 1);
    assert_eq!(world.share_outputs, [prune(1)]);
}

#[test]
fn the_state_is_compressed_with_the_configured_codec() {
    let mut world = initialized(&[("share.coordinator.state.topic.compression.codec", "1")]);
    world.accept(4);
    assert_eq!(Batches::new(&world.share_log.bytes).next().unwrap().unwrap().codec().unwrap(), Codec::Gzip);
    assert_eq!(loaded_from(0, &world).stored(0), world.stored(0));
}

#[test]
fn the_load_buffer_size_limits_reads_of_the_state() {
    let mut world = without_coordinator(&[("share.coordinator.load.buffer.size", "70000")]);
    let event =
        CoordinatorEvent::Topic(CoordinatorKind::Share, TopicEvent::Leading { partition: HOME.index, epoch: EPOCH });
    let mut outputs = Vec::new();
    world.coordinators.handle(world.now, event, &world.topics, &mut outputs);
    assert!(matches!(outputs[..], [Output::Read { bytes_max: 70_000, .. }]), "{outputs:?}");
}

//! What the probes say while the data plane is behind with the metadata.

use crate::common::World;
use crate::common::cluster::replicated;
use link::ToControlPlane;
use pollux_node::{ControlPlaneEvent, Unready};
use std::time::Duration;

/// Creates a topic, which the data plane does not confirm.
fn fall_behind(world: &mut World, topic: &str) {
    world.plane().silent = true;
    let mut request = replicated(topic);
    request.topics[0].replication_factor = 1;
    world.forward(7, &request);
    world.settle();
    let status = world.status();
    assert!(status.applied.view < status.sent.view, "{status:?}");
}

/// Asks without an event, so that the silence of the data plane is no obstacle of its own.
fn probe_after(world: &World, seconds: u64) -> Option<Unready> {
    let mut now = world.now;
    now.monotonic = now.monotonic + Duration::from_secs(seconds);
    world.node.unready(now)
}

#[test]
fn a_ready_node_stays_ready_until_its_data_plane_makes_no_progress() {
    let mut world = World::served();
    fall_behind(&mut world, "first");
    let metadata_offset = world.status().sent.view;
    fall_behind(&mut world, "second");
    assert!(world.status().ready);
    assert_eq!(probe_after(&world, 4), None);
    assert_eq!(probe_after(&world, 5), Some(Unready::Applying));

    world.now.monotonic = world.now.monotonic + Duration::from_secs(1);
    world.event(ControlPlaneEvent::Message(ToControlPlane::ViewApplied { metadata_offset }));
    assert_eq!(probe_after(&world, 4), Some(Unready::Applying), "the assignments have made no progress");
    world.event(ControlPlaneEvent::Message(ToControlPlane::AssignmentsApplied { metadata_offset }));
    assert_eq!(probe_after(&world, 4), None);
}

#[test]
fn a_new_data_plane_must_apply_all_metadata_first() {
    let mut world = World::served();
    let mut plane = world.disconnect().reconnected();
    plane.silent = true;
    world.connect(plane);
    world.settle();
    assert_eq!(probe_after(&world, 0), Some(Unready::Applying));
    world.plane().silent = false;
    world.settle();
    assert_eq!(probe_after(&world, 0), None);
}

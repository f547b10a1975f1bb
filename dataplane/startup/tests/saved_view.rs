//! The saved view is only a cache: after a crash it may be older than the partitions.

use crate::common::*;
use base::{TopicId, Uuid};
use link::{AssignmentsPart, ToControlPlane, ToDataplane, ViewChange, ViewPart};
use tempfile::TempDir;
use wire::ErrorCode;
use wire::messages::MetadataRequest;

const SETTINGS: &[&str] = &["cores=2", "size=\"64MiB\"", "log.retention.check.interval.ms=1"];

fn partitions_in_metadata(client: &mut Client) -> Vec<usize> {
    let metadata = client.ask(12, &MetadataRequest { topics: None, ..Default::default() });
    metadata.topics.iter().map(|topic| topic.partitions.len()).collect()
}

fn change_view(plane: &mut ControlPlane, offset: i64, change: ViewChange) {
    let part = ViewPart { provenance: provenance(offset), is_whole: false, last: true, changes: vec![change] };
    plane.say(ToDataplane::View(Box::new(part)));
}

#[test]
fn a_clean_stop_saves_the_changes_of_the_last_moment() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), false, SETTINGS);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    plane.state(11, 0, 2);
    change_view(&mut plane, 12, view_topic(TopicId(Uuid(7)), 3, 0));
    plane.stop(dataplane);
    let dataplane = start(directory.path(), false, SETTINGS);
    let plane = ControlPlane::connect(directory.path());
    assert_eq!(plane.hello.as_ref().unwrap().view_offset, Some(12));
    plane.stop(dataplane);
}

/// The first run gets assignments without their view. That leaves what a crash before the next save leaves.
#[test]
fn a_stale_view_neither_deletes_nor_hides_a_newer_partition() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), false, SETTINGS);
    let mut plane = ControlPlane::connect(directory.path());
    let for_ever = [("retention.ms", "-1")];
    // By the settings of the cluster in this view, all records of the test have expired.
    plane.state_with(10, 0, 2, &for_ever, &[("log.retention.ms", "1")]);
    let mut client = Client::connect(&dataplane);
    for partition in 0..2 {
        client.wait_until_served(partition);
        assert_eq!(client.produce(partition, records(&["kept"])).error_code, 0);
    }
    change_view(&mut plane, 11, view_topic(TOPIC, 1, 0));
    let newest = link::PartitionAssignment { created_at: 20, ..assignment(TOPIC, 2, 0) };
    let part = AssignmentsPart {
        provenance: provenance(20),
        is_whole: false,
        last: true,
        assignments: vec![newest],
        removals: Vec::new(),
    };
    plane.say(ToDataplane::Assignments(Box::new(part)));
    plane.wait(|up| matches!(up, ToControlPlane::AssignmentsApplied { metadata_offset: 20 }));
    plane.stop(dataplane);

    let dataplane = start(directory.path(), false, SETTINGS);
    let mut client = Client::connect(&dataplane);
    assert_eq!(partitions_in_metadata(&mut client), [1], "the data plane answers alone");
    for partition in 0..3 {
        let retriable = ErrorCode::NotLeaderOrFollower.code();
        assert_eq!(client.produce(partition, records(&["early"])).error_code, retriable);
        assert_eq!(client.fetch(partition, 0, 0).error_code, retriable);
    }
    let mut plane = ControlPlane::connect(directory.path());
    let reported = plane.hello.as_ref().unwrap().view_offset;
    assert_eq!(reported, Some(20), "a control plane whose log lacks the newest partition has to notice that");
    plane.state_with(21, 1, 3, &[], &[("log.retention.ms", "-1")]);
    for partition in 0..2 {
        client.wait_until_served(partition);
        assert_eq!(values(&client.fetch(partition, 0, 0)), [(0, "kept".to_owned())]);
    }
    plane.stop(dataplane);
}

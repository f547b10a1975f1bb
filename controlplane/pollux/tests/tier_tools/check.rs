//! What a check reports, and what it removes.

use super::node::{TieredNode, copy, files, flip_last_byte};
use crate::common::until;
use serde_json::json;
use std::fs;
use std::time::{Duration, SystemTime};

const REMOVE: &str = "tier check --remove-orphans --older-than 0s";

#[test]
fn a_check_finds_each_damage_and_removes_only_orphans() {
    for layout in ["local", "aiven"] {
        let node = TieredNode::start(layout);
        node.add_sample("source");
        node.text("tier restore txn --from source");
        let report = node.json("tier check --verify", 0);
        assert_eq!(json!([report["segments"], report["bytes"], report["orphans"]]), json!([3, 3050, []]));
        damage_is_reported(&node);
        if layout == "local" {
            only_orphans_are_removed(&node);
            lost_metadata_prevents_removal(&node);
        }
    }
}

fn damage_is_reported(node: &TieredNode) {
    let stem = node.object("store", 12, "log").file_stem().unwrap().to_owned();
    for file in files(&node.path("store")).iter().filter(|file| file.file_stem() == Some(&stem)) {
        let expect = |line: &str, kind: &str| {
            let problems = node.json(line, 1)["problems"].take();
            assert!(file.ends_with(problems[0]["key"].as_str().unwrap()), "{problems}");
            assert!(problems[0]["kind"] == kind && problems[1].is_null(), "{problems}");
        };
        let intact = fs::read(file).unwrap();
        if !intact.is_empty() {
            flip_last_byte(file);
            expect("tier check --verify", "unreadable");
        }
        fs::write(file, [&intact[..], b"x"].concat()).unwrap();
        expect("tier check", if file.extension().unwrap() == "checksums" { "unreadable" } else { "wrong_size" });
        fs::remove_file(file).unwrap();
        expect("tier check", "missing");
        fs::write(file, intact).unwrap();
    }
}

fn only_orphans_are_removed(node: &TieredNode) {
    let live = node.object("store", 12, "log");
    let checksums = node.object("store", 0, "checksums");
    copy(&checksums, &node.path("saved"));
    node.text("topic trim txn --before 12");
    until("the deletion", || (!checksums.exists()).then_some(()));

    // A restore that stops at its second segment leaves a running copy. It gets a log here.
    flip_last_byte(&node.object("source", 12, "log"));
    node.refuses("tier restore txn --as halted --from source", 1, "cannot use the object");
    copy(&live, &running_copy(node));
    node.add_sample("store");
    fs::write(live.with_extension("log.bak"), "a user's file").unwrap();
    let kept = files(&node.path("store"));

    // A Kafka broker leaves the checksums of a segment that it deletes, and a kill leaves a staging file.
    copy(&node.path("saved"), &checksums);
    copy(&live, &live.with_extension("log#1"));
    let unrecorded = live.with_file_name("00000000000000000012-AAAAAAAAAAAAAAAAAAAAAA.log");
    copy(&live, &unrecorded);
    let yesterday = SystemTime::now() - Duration::from_hours(25);
    fs::File::open(&unrecorded).unwrap().set_modified(yesterday).unwrap();

    let counts = |line: &str| {
        let report = node.json(line, 0);
        let others = json!([report["running_copies"], report["foreign_objects"], report["unknown_objects"]]);
        assert_eq!(others, json!([1, 17, 1]));
        json!([report["orphans"].as_array().unwrap().len(), report["recent_objects"], report["removed"]])
    };
    assert_eq!(counts("tier check --older-than 0s"), json!([3, 0, 0]));
    assert_eq!(counts("tier check --remove-orphans"), json!([1, 2, 1]));
    assert!(!unrecorded.exists());
    assert!(node.text(REMOVE).contains("Removed 2 orphans."));
    assert_eq!(files(&node.path("store")), kept);
}

/// The path of the log of the only unfinished segment.
fn running_copy(node: &TieredNode) -> std::path::PathBuf {
    let mut catalog = tier_manager::TierCatalog::default();
    admin_client::read_tier_metadata(&mut node.cluster(), None, &mut |value| catalog.apply_value(value)).unwrap();
    let mut segments = catalog.partitions().flat_map(|(_, partition)| partition.segments());
    let (segment, _) = segments.find(|(_, state)| *state == tier_manager::SegmentState::CopyStarted).unwrap();
    node.path("store").join(tier_format::Layout::Local.key(&segment, tier_format::ObjectKind::Log))
}

fn lost_metadata_prevents_removal(node: &TieredNode) {
    let kept = files(&node.path("store"));
    node.text("topic trim __remote_log_metadata --before end");
    node.refuses(REMOVE, 1, "has lost its oldest records");
    node.refuses("topic delete __remote_log_metadata", 1, "--internal");
    node.text("topic delete __remote_log_metadata --internal");
    until("a new topic for the metadata", || node.run(REMOVE, "").err.find("the metadata lacks segments"));
    let gap = json!({"key": "txn-0", "kind": "gap", "detail": "the metadata has no segment for the offsets 12 to 39"});
    assert_eq!(node.json(REMOVE, 1)["problems"], json!([gap]));
    assert_eq!(files(&node.path("store")), kept);
}

//! Restores segments that Kafka and Pollux have written.

use super::node::{TieredNode, copy, files, flip_last_byte};
use crate::backup::whole_cluster::AUTHORIZER;
use crate::common::until;
use base::LeaderEpoch;
use serde_json::{Value, json};
use std::fs;

/// The records of the sample that are committed, or belong to no transaction.
const COMMITTED: [i64; 22] = [2, 6, 10, 14, 16, 17, 18, 19, 20, 22, 24, 25, 26, 27, 28, 30, 32, 33, 34, 35, 36, 38];
const SAMPLE_ID: &str = "I72ji2wpQD6L7RtdnPz0MA";

fn records(node: &TieredNode, selection: &str) -> Vec<Value> {
    let text =
        node.text(&format!("consume {selection} --from start --until end --json -X isolation.level=read_committed"));
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn offsets(node: &TieredNode, topic: &str) -> Vec<i64> {
    records(node, topic).iter().map(|record| record["offset"].as_i64().unwrap()).collect()
}

#[test]
fn restored_topics_equal_their_originals() {
    let node = TieredNode::start_with("aiven", &AUTHORIZER);
    an_interrupted_restore_continues(&node);
    a_transaction_without_a_marker_is_aborted(&node);
    overlaps_epochs_and_the_log_start_are_followed(&node);
    ambiguous_and_damaged_sources_need_a_choice(&node);
    a_gap_needs_consent_and_costs_only_its_own_records(&node);
    a_second_cluster_gets_what_the_first_has_uploaded(&node);
    another_name_has_the_same_readers(&node);
}

fn another_name_has_the_same_readers(node: &TieredNode) {
    node.text("acl create User:al --operation read --topic *");
    node.text("acl create User:al --operation read --topic txn --deny");
    node.text("acl create User:bo --operation read --topic public");
    node.refuses("tier restore txn --from whole --as public", 1, "User:bo may read public, but not txn");
    node.refuses("topic describe public", 1, "public");
    for line in ["private", "public --accept-new-readers"] {
        node.text(&format!("tier restore txn --from whole --as {line}"));
    }
    let acls = admin_client::list_acls(&mut node.cluster()).unwrap();
    let denied = acls.iter().filter(|acl| acl.permission == admin_client::Permission::Deny);
    assert_eq!(Vec::from_iter(denied.map(|acl| &acl.resource_name)), ["private", "public", "txn"]);
}

fn an_interrupted_restore_continues(node: &TieredNode) {
    node.add_sample("whole");
    let contents = || Vec::from_iter(files(&node.path("whole")).into_iter().map(|it| (fs::read(&it).unwrap(), it)));
    let original = contents();
    // An aborted transaction spans the border at which the first run stops.
    let second = node.object("whole", 12, "log");
    flip_last_byte(&second);
    node.refuses("tier restore txn --from whole", 1, "other records with --skip-segment=AnyJqHXiQdKha6iYxbIXJA");
    node.refuses("produce txn", 1, "max.message.bytes");
    let first = node.object("whole", 0, "log");
    let first_id = first.file_stem().unwrap().to_str().unwrap().split_once('-').unwrap().1;
    node.refuses(&format!("tier restore txn --from whole --skip-segment={first_id}"), 1, "has used other segments");
    flip_last_byte(&second);
    let restored = json!({
        "partition": 0, "start": 0, "end": 40, "segments": 3, "bytes": 3050, "aborted_transactions": [], "gaps": []
    });
    assert_eq!(node.json("tier restore txn --from whole", 0)["partitions"], json!([restored]));
    assert_eq!(offsets(node, "txn"), COMMITTED);
    assert_eq!(contents(), original);
    let report = node.json("tier check --verify --older-than 0s", 0);
    assert_eq!(json!([report["segments"], report["running_copies"], report["orphans"]]), json!([3, 0, []]));
    let kafkas_index = fs::read(node.object("whole", 12, "txnindex")).unwrap();
    assert!(fs::read(node.object("store", 12, "indexes")).unwrap().ends_with(&kafkas_index));
    node.refuses("tier restore txn --from whole", 1, "choose another name with --as");
}

fn a_transaction_without_a_marker_is_aborted(node: &TieredNode) {
    node.add_sample("cut");
    fs::remove_file(node.object("cut", 26, "snapshot")).unwrap();
    let report = node.json("tier restore txn --as cut --from cut", 0);
    assert_eq!(report["partitions"][0]["aborted_transactions"], json!([{"producer_id": 2, "first_offset": 24}]));
    assert_eq!(report["left_out"][0]["reason"], "incomplete");
    assert!(node.run("produce cut", "new\n").success);
    assert_eq!(offsets(node, "cut"), [&COMMITTED[..10], &[27]].concat());
}

/// Replaces the last segment with that of a later leader, which begins within the second one.
fn overlaps_epochs_and_the_log_start_are_followed(node: &TieredNode) {
    node.add_sample("overlap");
    let both = [12, 26].map(|base| fs::read(node.object("overlap", base, "log")).unwrap()).concat();
    let mut log = Vec::new();
    for batch in batch::Batches::new(&both).flatten().filter(|batch| (19..32).contains(&batch.base_offset().0)) {
        let mut bytes = batch.bytes().to_vec();
        batch::stamp_offset(
            &mut bytes,
            batch.base_offset(),
            LeaderEpoch(if batch.base_offset().0 < 22 { 0 } else { 7 }),
        );
        log.extend(bytes);
    }
    let snapshot = node.object("overlap", 26, "snapshot");
    let path = |suffix: &str| snapshot.with_file_name(format!("{:020}-AAAAAAAAAAAAAAAAAAAAAA.{suffix}", 19));
    fs::write(path("log"), log).unwrap();
    fs::write(path("index"), "").unwrap();
    fs::write(path("timeindex"), "").unwrap();
    fs::write(path("leader_epoch_checkpoint"), "0\n2\n0 4\n7 22\n").unwrap();
    copy(&snapshot, &path("snapshot"));
    assert_eq!(node.json("tier restore txn --as overlap --from overlap", 0)["left_out"][0]["reason"], "diverged");
    assert_eq!(offsets(node, "overlap"), COMMITTED[1..16]);
}

fn ambiguous_and_damaged_sources_need_a_choice(node: &TieredNode) {
    node.add_sample("twice");
    for file in files(&node.path("twice")) {
        copy(&file, file.to_str().unwrap().replace(SAMPLE_ID, "BBBBBBBBBBBBBBBBBBBBBA").as_ref());
    }
    node.refuses("tier restore tx --from twice", 1, "no complete segment");
    node.refuses("tier restore tx --from nowhere", 1, "nowhere");
    assert!(!node.path("nowhere").exists());
    node.refuses("tier restore ../txn --from twice", 2, "no name of a topic");
    for internal in ["__transaction_state", "__remote_log_metadata"] {
        node.refuses(&format!("tier restore txn --as {internal} --from twice"), 2, "is an internal topic");
    }
    let line = "tier restore txn --as gap --from twice --skip-segment=AnyJqHXiQdKha6iYxbIXJA";
    node.refuses(line, 1, SAMPLE_ID);
    let text = node.text(&format!("{line} --topic-id {SAMPLE_ID}"));
    assert!(text.contains("the source lacks the offsets 12 to 25"), "{text}");
    assert_eq!(offsets(node, "gap"), [&COMMITTED[..3], &COMMITTED[12..]].concat());
}

fn a_gap_needs_consent_and_costs_only_its_own_records(node: &TieredNode) {
    node.add_sample("holed");
    fs::remove_file(node.object("holed", 12, "log")).unwrap();
    let line = "tier restore txn --as holed --from holed";
    node.refuses(line, 1, "lacks the offsets 12 to 25 of partition 0");
    node.refuses("topic describe holed", 1, "does not exist");
    // The first run ends after it has filled the gap.
    let last = node.object("holed", 26, "log");
    flip_last_byte(&last);
    node.refuses(&format!("{line} --accept-gaps"), 1, "--skip-segment");
    flip_last_byte(&last);
    let gaps = node.json(&format!("{line} --accept-gaps"), 0)["partitions"][0]["gaps"].take();
    assert_eq!(json!([gaps[0]["start"], gaps[0]["end"]]), json!([12, 26]));
    assert_eq!(gaps[0]["aborted_transactions"].as_array().unwrap().len(), 1, "{gaps}");
    assert_eq!(offsets(node, "holed"), offsets(node, "gap"));
    node.text("tier check --verify");
}

fn a_second_cluster_gets_what_the_first_has_uploaded(first: &TieredNode) {
    let segments = || first.json("tier check", 0)["segments"].as_u64();
    let before = segments();
    first.text("topic create own --partitions 3 --set remote.storage.enable=true --set segment.bytes=1MiB");
    let lines: String = (0..30).map(|number| format!("{number}{}\n", "x".repeat(50_000))).collect();
    assert!(first.run("produce own --partition 1", &lines).success);
    until("the upload", || (segments() > before).then_some(()));

    let second = TieredNode::start("local");
    let from = format!("--from-config {}", first.path("server.properties").display());
    second.refuses(&format!("tier restore own {from} --partitions 2"), 2, "the source has 3 partitions");
    let partitions = second.json(&format!("tier restore own {from}"), 0)["partitions"].take();
    let end = partitions[1]["end"].as_u64().unwrap() as usize;
    assert!(end > 0 && partitions[2]["end"] == 0, "{partitions}");
    assert!(records(&second, "own") == records(first, "own")[..end]);

    // Without our checksums, the store looks like that of Aiven's plugin.
    fs::remove_dir_all(first.path("store/pollux-checksums")).unwrap();
    let own = format!("--set tier.store={} --set tier.layout=local", second.path("store").display());
    let from = format!("--from {} --from-set tier.layout=auto", first.path("store").display());
    second.text(&format!("tier restore txn {own} {from}"));
    assert_eq!(records(&second, "txn"), records(first, "txn"));

    fs::create_dir(second.path("wrong")).unwrap();
    let wrong = format!("--set tier.store={}", second.path("wrong").display());
    for store in [wrong, own] {
        second.refuses(&format!("tier restore txn --as astray {store} {from}"), 1, "delete the new topic");
    }
}

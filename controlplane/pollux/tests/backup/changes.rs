//! A backup follows a cluster in which things are deleted, and applies its own retention.

use super::site::{Site, kinds};
use super::whole_cluster::AUTHORIZER;
use crate::common::until;
use crate::tier_tools::node::{copy, files};
use std::path::Path;

#[test]
fn deleted_recreated_and_expired_records_are_reported_and_stay_in_the_backup() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    site.text("topic create deleted replaced expiring");
    ["deleted", "replaced", "expiring"].into_iter().for_each(|topic| site.produce(topic, 0..10));
    let original = site.content("replaced");
    assert!(kinds(&site.json("backup run store")).is_empty());

    site.text("topic delete deleted replaced --yes");
    site.text("topic create replaced");
    site.produce("replaced", 100..120);
    site.produce("expiring", 10..30);
    site.text("topic trim expiring --before 25 --yes");
    site.text("topic create young --set retention.ms=-1");
    site.produce("young", 0..5);
    site.text("topic trim young --before 2 --yes");
    let point = site.json("backup run store");
    assert_eq!(kinds(&point), ["deleted", "recreated", "expired", "trimmed"], "{point}");
    assert!(point.to_string().contains("the offsets 10 to 24 were deleted before they were copied"), "{point}");
    assert_eq!(site.json("backup list store")["former_topics"][0]["name"], "deleted");

    assert_eq!(site.json("backup restore store --topic deleted")["point"], 1);
    assert_eq!(site.content("deleted")[0].records.len(), 10);
    site.text("backup restore store --topic replaced=old --point 1");
    assert_eq!(site.content("old"), original);
    site.text("backup restore store --topic replaced=new --topic expiring=rest --at now");
    assert_eq!([site.content("new"), site.content("rest")], [site.content("replaced"), site.content("expiring")]);

    // The retention leaves the newest point, and exactly the packs that it needs.
    site.text("topic delete deleted old new rest young --yes");
    let before = files(&folder.path().join("store/packs"));
    site.text("backup run store --full --keep 0");
    let after = files(&folder.path().join("store/packs"));
    assert!(after.len() == 1 && !before.contains(&after[0]), "{after:?}");
    assert_eq!(site.json("backup list store")["points"].as_array().unwrap().len(), 1);
    site.refuses("backup restore store --topic deleted", 1, "has no topic deleted");
    site.produce("replaced", 120..130);
    site.text("backup run store --keep 0");
    site.text("backup restore store --topic replaced=last");
    assert_eq!(site.content("last"), site.content("replaced"));
}

pub fn copy_folder(from: &Path, to: &Path) {
    std::fs::remove_dir_all(to).unwrap();
    let mut command = std::process::Command::new("cp");
    assert!(command.arg("-a").arg(from).arg(to).status().unwrap().success());
}

#[test]
fn a_log_that_was_truncated_and_has_grown_again_is_noticed() {
    let (folder, earlier) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut site = Site::start(folder.path(), &["size=\"128MiB\""]);
    site.text("topic create orders");
    site.produce("orders", 0..10);
    site.running.stop();
    copy_folder(site.data(), earlier.path());
    site.start_again();
    site.produce("orders", 10..20);
    site.text("backup run store");
    let lost = site.content("orders");

    // The second start makes the leader's epoch newer than that of the lost records.
    site.running.stop();
    copy_folder(earlier.path(), site.data());
    site.start_again();
    site.running.stop();
    site.start_again();
    site.produce("orders", 100..130);
    let point = site.json("backup run store");
    assert!(kinds(&point) == ["truncated"] && point.to_string().contains("from offset 20 to 10"), "{point}");
    site.text("backup restore store --topic orders=now");
    site.text("backup restore store --topic orders=then --point 1");
    assert_eq!([site.content("now"), site.content("then")], [site.content("orders"), lost]);
}

#[test]
fn a_tombstone_that_the_backup_has_missed_does_not_bring_its_key_back() {
    miss_a_tombstone(|site| drop(site.text("backup run store")));
}

#[test]
fn an_interrupted_first_copy_does_not_bring_a_deleted_key_back() {
    miss_a_tombstone(|site| {
        site.text("topic create unreadable");
        site.produce("unreadable", 0..1);
        site.text("acl create User:ANONYMOUS --operation describe --topic unreadable");
        site.refuses("backup run store", 1, "--exclude");
    });
}

/// `first_run` copies a record. Its tombstone then comes and goes before the next run.
fn miss_a_tombstone(first_run: fn(&Site)) {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[AUTHORIZER[0], "allow.everyone.if.no.acl.found=true"]);
    let settings =
        "cleanup.policy=compact --set segment.ms=1 --set min.cleanable.dirty.ratio=0 --set delete.retention.ms=1";
    site.text(&format!("topic create state --set {settings}"));
    site.produce("state --key gone", 0..1);
    first_run(&site);
    assert!(site.run("produce state --input json", "{\"key\":\"gone\",\"value\":null}\n").success);
    let has_key = |topic| site.content(topic)[0].records.iter().any(|record| record.key.as_deref() == Some(b"gone"));
    until("the removal of the tombstone", || {
        site.produce("state --key other", 0..1);
        (!has_key("state")).then_some(())
    });
    let point = site.json("backup run store --exclude unreadable");
    assert!(kinds(&point).contains(&"compacted") && point.to_string().contains("the backup lagged"), "{point}");
    site.text("backup restore store --topic state=restored");
    assert!(!has_key("restored"));
}

#[test]
fn a_tiered_topic_comes_back_in_a_cluster_without_tiered_storage() {
    let node = crate::tier_tools::node::TieredNode::start("local");
    node.add_sample("sample");
    node.text("tier restore txn --from ./sample");
    node.text("backup run backup");
    let folder = tempfile::tempdir().unwrap();
    for file in files(&node.path("backup")) {
        copy(&file, &folder.path().join(file.strip_prefix(node.path("")).unwrap()));
    }
    let site = Site::start(folder.path(), &[]);
    assert!(site.json("backup restore backup")["set_again"].to_string().contains("remote.storage.enable=true"));
    let consume = "consume txn --from start --until end --read-committed --json";
    let records = node.text(consume);
    assert!(records.lines().count() > 10);
    assert_eq!(site.text(consume), records);
}

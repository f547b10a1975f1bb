//! All that a backup holds comes back in a new cluster.

use super::producer::Transactional;
use super::site::{Site, kinds};
use crate::common::until;
use crate::tier_tools::node::files;
use admin_client::{EntityQuota, GroupKind, SettingChange, SettingsOwner};
use client::TopicPartition;
use std::os::unix::fs::PermissionsExt;

pub const AUTHORIZER: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];
pub const TOPICS: [&str; 5] = ["plain", "empty", "trimmed", "state", "payments"];

/// Gives a cluster something of each kind. Returns a producer whose last transaction is open.
pub fn fill(site: &Site) -> Transactional {
    site.text("topic create plain --partitions 3 --set max.message.bytes=2000000");
    site.text("topic create empty trimmed payments --partitions 2");
    site.text("topic create state --set cleanup.policy=compact --set segment.ms=1 --set min.cleanable.dirty.ratio=0");
    site.produce("plain --partition 0 --compression zstd --header kind=test", 0..300);
    site.produce("plain --partition 2", 0..20);
    site.produce("trimmed --partition 0", 0..50);
    site.produce("trimmed --partition 1", 0..50);
    let starts = [(TopicPartition::new("trimmed", 0), 17), (TopicPartition::new("trimmed", 1), 50)];
    assert!(admin_client::trim_partitions(&mut site.cluster(), &starts.into()).values().all(Result::is_ok));
    site.produce("state --key kept", 0..1);
    site.produce("state --key often", 0..10);
    until("the compaction", || {
        site.produce("state --key often", 0..1);
        site.content("state")[0].records.iter().all(|record| record.offset != 1).then_some(())
    });
    site.text("topic alter state --set min.compaction.lag.ms=999999999999");
    let mut producer = Transactional::new(site, "payer");
    for (offset, value, committed) in
        [(10, "first", true), (20, "aborted", false), (30, "second", true), (40, "aborted", false)]
    {
        (0..2).for_each(|partition| producer.send("payments", partition, value));
        producer.send_offset("payer", "plain", offset);
        producer.end(committed);
    }
    producer.send("payments", 0, "open");
    producer.send_offset("payer", "plain", 50);
    let offset = |offset| [admin_client::NewOffset { topic: "plain", partition: 2, offset, metadata: "" }];
    let cluster = &mut site.cluster();
    admin_client::store_offsets(cluster, "reader", GroupKind::Classic, &offset(7)).unwrap();
    admin_client::store_offsets(cluster, "ahead", GroupKind::Classic, &offset(1000)).unwrap();
    admin_client::store_offsets(cluster, "queue", GroupKind::Share, &offset(5)).unwrap();
    let setting = SettingChange { name: "share.auto.offset.reset".into(), value: Some("earliest".into()) };
    admin_client::change_settings(cluster, SettingsOwner::Group("queue"), &[setting]).unwrap();
    admin_client::set_quotas(cluster, &[quota()]).unwrap();
    site.text("cluster settings set log.cleaner.min.cleanable.ratio=0.25");
    site.text("acl create User:alice --topic plain --operation read");
    std::fs::write(site.folder.join("password"), "a secret of alice").unwrap();
    site.text("user create alice --new-password-file password");
    producer
}

fn quota() -> EntityQuota {
    EntityQuota {
        entity: [("user".to_owned(), Some("alice".to_owned())), ("client-id".to_owned(), None)].into(),
        limits: [("producer_byte_rate".to_owned(), 1e6)].into(),
    }
}

/// Checks what `fill` has made, apart from the records of the plain topics.
pub fn check_restored(site: &Site) {
    let values = |partition: &super::site::Content| -> Vec<_> {
        partition.records.iter().map(|it| (it.offset, it.value.clone().unwrap())).collect()
    };
    let payments = site.read("payments", false);
    assert_eq!(payments, site.content("payments"), "a transaction is open, or an aborted record is there");
    assert!(payments.iter().all(|partition| values(partition) == [(0, "first".into()), (4, "second".into())]));
    assert_eq!(payments.iter().map(|partition| partition.offsets.end).collect::<Vec<_>>(), [9, 8]);
    assert_eq!(site.content("trimmed").iter().map(|it| it.offsets.clone()).collect::<Vec<_>>(), [17..50, 50..50]);
    for (group, partition, offset) in [("payer", 0, 30), ("reader", 2, 7), ("ahead", 2, 20), ("queue", 2, 5)] {
        assert_eq!(site.offsets(group), [("plain".to_owned(), partition, offset)], "{group}");
    }
    let cluster = &mut site.cluster();
    let stored =
        admin_client::stored_offsets(cluster, &[("payer", GroupKind::Classic)]).remove("payer").unwrap().unwrap();
    assert_eq!(stored[&TopicPartition::new("plain", 0)].metadata, "at 30");
    assert_eq!(admin_client::group_details(cluster, "queue").unwrap().kind, GroupKind::Share);
    until("the quota", || (admin_client::list_quotas(cluster).unwrap() == [quota()]).then_some(()));
    assert!(site.text("acl list").contains("User:alice"));
    for (owner, name, value) in [
        (SettingsOwner::Topic("plain"), "max.message.bytes", "2000000"),
        (SettingsOwner::Topic("state"), "cleanup.policy", "compact"),
        (SettingsOwner::Group("queue"), "share.auto.offset.reset", "earliest"),
        (SettingsOwner::Cluster, "log.cleaner.min.cleanable.ratio", "0.25"),
    ] {
        let settings = admin_client::describe_settings(cluster, owner).unwrap();
        assert!(
            settings.iter().any(|it| it.name == name && it.value.as_deref() == Some(value)),
            "{name}: {settings:?}"
        );
    }
}

#[test]
fn a_whole_cluster_comes_back() {
    let folder = tempfile::tempdir().unwrap();
    let source = Site::start(folder.path(), &AUTHORIZER);
    let mut producer = fill(&source);
    let point = source.json("backup run store");
    assert_eq!(
        (point["topics"].as_u64(), point["groups"].as_u64(), kinds(&point)),
        (Some(5), Some(4), vec!["unreadable"])
    );
    let store = folder.path().join("store");
    let mode = |path: &std::path::Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert!(mode(&store) == 0o700 && files(&store).iter().all(|file| mode(file) == 0o600));

    let target = Site::start(folder.path(), &[&AUTHORIZER[..], &["log.retention.ms=1"]].concat());
    let plan = target.text("backup restore store --dry-run");
    assert!(
        plan.contains("passwords of these users") && plan.contains("alice") && plan.contains("group ahead"),
        "{plan}"
    );
    assert!(target.cluster().metadata(None).unwrap().topics.is_empty(), "a dry run has changed something");
    // An urgent topic comes first. That does not keep the groups and rules of the others from coming back.
    target.text("backup restore store --topic payments");
    let result = target.json("backup restore store");
    assert!(result["notes"].to_string().contains("retention.ms=604800000 was the source's default"), "{result}");
    check_restored(&target);
    for topic in TOPICS.iter().filter(|topic| **topic != "payments") {
        assert_eq!(target.content(topic), source.content(topic), "{topic}");
    }

    // The new cluster gives out the producer id that the restored records had.
    let mut successor = Transactional::new(&target, "payer");
    successor.send("payments", 0, "third");
    successor.end(true);
    assert_eq!(target.content("payments")[0].records.last().unwrap().offset, 9);
    target.text("acl delete User:alice --topic plain --operation read");
    assert_eq!(target.json("backup restore store")["acls"], 0, "a second run has granted a revoked right again");
    target.refuses("backup run store", 1, "holds the backup of the cluster");

    // The transaction that was open is in the next point, with its offset. Only what is new is copied.
    producer.end(true);
    assert!(source.json("backup run store")["new_bytes"].as_u64().unwrap() < 100);
    target.refuses("backup restore store", 1, "overwrites nothing, and these topics exist: empty, payments");
    target
        .text("backup restore store --topic payments=later --topic payments=twice --topic plain=input --skip-group q*");
    assert_eq!(target.content("later"), source.content("payments"));
    assert_eq!(target.content("twice"), source.content("payments"));
    assert_eq!(target.offsets("payer"), [("input".to_owned(), 0, 50), ("plain".to_owned(), 0, 30)]);
    assert_eq!(target.offsets("queue").len(), 1);
}

#[test]
fn a_backup_says_what_it_may_not_read_and_a_restore_needs_an_administrator() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[AUTHORIZER[0], "allow.everyone.if.no.acl.found=true"]);
    site.text("topic create open secret");
    site.produce("open", 0..10);
    site.produce("secret", 0..10);
    let mut producer = Transactional::new(&site, "writer");
    producer.send_offset("readers", "open", 4);
    producer.end(true);
    for rule in ["--topic secret --topic __consumer_offsets", "--cluster"] {
        site.text(&format!("acl create User:ANONYMOUS --operation describe {rule}"));
    }
    site.refuses("backup run store", 1, "--exclude");
    let point = site.json("backup run store --exclude secret");
    assert_eq!(point["groups"], 1);
    assert!(
        kinds(&point).contains(&"partial_transactions") && point.to_string().contains("the quotas are missing"),
        "{point}"
    );
    site.refuses("backup restore store --topic open=copy", 1, "log in as an administrator");
}

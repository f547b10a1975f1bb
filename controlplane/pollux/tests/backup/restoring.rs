//! A restore changes only what it restores, takes the point that the user means, and passes a gap only with consent.

use super::site::Site;
use super::whole_cluster::AUTHORIZER;
use crate::tier_tools::node::{files, flip_last_byte};
use admin_client::{Effect, NewTopic, SettingsOwner};
use serde_json::json;

/// As `NAME=VALUE`, without the defaults.
fn own_settings(site: &Site, owner: SettingsOwner<'_>) -> Vec<String> {
    let entries = admin_client::describe_settings(&mut site.cluster(), owner).unwrap().into_iter();
    entries.filter(|it| it.source == owner.source()).map(|it| format!("{}={}", it.name, it.value.unwrap())).collect()
}

/// The permission, the principal and the resource of each ACL.
fn acls(site: &Site) -> Vec<String> {
    let acls = admin_client::list_acls(&mut site.cluster()).unwrap().into_iter();
    acls.map(|it| format!("{} {} {}", it.permission.name(), it.principal, it.resource_name)).collect()
}

#[test]
fn a_cluster_keeps_its_settings_and_a_topic_those_of_the_source() {
    let folder = tempfile::tempdir().unwrap();
    let source = Site::start(folder.path(), &["log.message.timestamp.before.max.ms=5000", "log.roll.hours=2"]);
    source.text("cluster settings set log.retention.ms=3d log.cleaner.min.cleanable.ratio=0.25");
    source.text("topic create clicks --set compression.type=lz4");
    source.produce("clicks", 0..10_000);
    source.text("backup run store");
    let of_source = ["message.timestamp.before.max.ms=5000", "retention.ms=259200000", "segment.ms=7200000"];

    let target = Site::start(folder.path(), &["log.retention.hours=-1", "size=\"64MiB\""]);
    let plan = target.text("backup restore store --dry-run");
    for line in [
        "Sets log.cleaner.min.cleanable.ratio=0.25 for all brokers",
        "Sets compression.type=lz4 for these topics: clicks",
        "log.retention.hours of all brokers keeps its value",
        "segment.ms=7200000 was the source's default",
    ] {
        assert!(plan.contains(line), "{line}: {plan}");
    }
    target.text("topic create ledger");
    let result = target.json("backup restore store");
    assert_eq!(result["left_out"], json!(["log.cleaner.min.cleanable.ratio=0.25 for all brokers"]));
    assert!(own_settings(&target, SettingsOwner::Cluster).iter().all(|it| !it.starts_with("log.")));
    let mut expected = [&of_source[..], &["compression.type=lz4", "min.cleanable.dirty.ratio=0.25"]].concat();
    expected.sort_unstable();
    assert_eq!(own_settings(&target, SettingsOwner::Topic("clicks")), expected);
    assert_eq!(target.json("backup restore store --as-new-cluster")["settings"], 1);
    assert!(own_settings(&target, SettingsOwner::Cluster).contains(&"log.cleaner.min.cleanable.ratio=0.25".into()));

    source.produce("large", 0..10_000);
    source.text("backup run store");
    let copies: String = (0..100).map(|number| format!(" --topic large=copy-{number}")).collect();
    target.refuses(&format!("backup restore store{copies}"), 1, "and the brokers have space for");
    assert!(target.cluster().topic("copy-0").is_err());
    target.text(&format!("backup restore store{copies} --skip-space-check --dry-run"));
}

#[test]
fn no_user_gains_a_right_by_a_restore() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &AUTHORIZER);
    site.produce("salaries", 0..3);
    site.text("acl create analyst --operation read --topic *");
    site.text("acl create analyst --deny --operation all --topic salaries");
    site.text("acl create former --operation read --topic salaries");
    site.text("backup run store");
    site.text("acl delete former --operation read --topic salaries");
    site.text("topic delete salaries --yes");
    let before = acls(&site);
    assert!(site.text("backup restore store").contains("Left out: the ACL allow User:former read"));
    assert_eq!(acls(&site), before);

    let plan = site.text("backup restore store --topic salaries=copy");
    assert!(plan.contains("Sets the ACL deny User:analyst all on the literal topic copy"), "{plan}");
    assert!(acls(&site).contains(&"deny User:analyst copy".to_owned()) && acls(&site).len() == before.len() + 1);
    site.text("acl delete analyst --deny --operation all --topic salaries");
    site.refuses("backup restore store --topic salaries=bare", 1, "has denied them: User:analyst in bare");

    let open = Site::start(folder.path(), &[]);
    open.refuses("backup restore store", 1, "this cluster has none");
    assert!(open.cluster().topic("salaries").is_err());
    open.text("backup restore store --accept-new-readers");
    assert_eq!(open.content("salaries"), site.content("salaries"));

    // Here a topic without ACLs is open to all.
    let lenient = Site::start(folder.path(), &[AUTHORIZER[0], AUTHORIZER[1], "allow.everyone.if.no.acl.found=true"]);
    lenient.text("topic create own");
    lenient.refuses("backup restore store", 1, "all users in salaries");
    lenient.text("topic delete own --yes");
    lenient.text("backup restore store --topic salaries");
    assert_eq!(acls(&lenient).len(), 3);
}

#[test]
fn a_restore_asks_if_several_points_may_be_meant() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    ["shop.carts", "shop.orders", "stock"].into_iter().for_each(|topic| site.produce(topic, 0..1));
    site.text("backup run store");
    site.text("topic delete shop.carts stock --yes");
    site.produce("shop.orders", 1..2);
    site.produce("stock", 5..8);
    site.text("backup run store");
    site.text("topic delete shop.orders --yes");
    site.text("backup run store");
    for choice in ["--topic shop.*", "--topic shop.carts --topic shop.orders"] {
        site.refuses(&format!("backup restore store {choice}"), 1, "(shop.carts), 2 of ");
    }
    site.refuses("backup restore store --topic stock=old", 1, "(stock), 3 of ");
    assert_eq!(site.json("backup restore store --topic shop.* --exclude shop.carts")["point"], 2);
    assert_eq!(site.content("shop.orders")[0].records.len(), 2);

    for (choice, words) in [
        ("--exclude stok", "has no topic stok to exclude"),
        ("--exclude *", "has no topic to restore"),
        ("--topic stock --exclude st*", "has no topic stock that --exclude leaves"),
        ("--skip-group bill*", "has no group bill* to skip"),
    ] {
        site.refuses(&format!("backup restore store {choice}"), 1, words);
    }
    site.refuses("backup restore store --at 2999-01-01", 2, "is in the future");
    // This time of day is still to come, so it is that of yesterday.
    let minutes = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() / 60 + 60;
    let soon = format!("{:02}:{:02}", minutes / 60 % 24, minutes % 60);
    let mut command = site.command(&format!("backup restore store --at {soon}"));
    let output = command.env("TZ", "UTC").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("no restore point is as old"), "{output:?}");
}

#[test]
fn with_consent_the_records_on_both_sides_of_a_gap_come_back() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    for first in (0..50).step_by(10) {
        site.produce("orders", first..first + 10);
        site.text("backup run store");
    }
    let packs = files(&folder.path().join("store/packs"));
    assert_eq!(packs.len(), 5);
    std::fs::remove_file(&packs[0]).unwrap();
    flip_last_byte(&packs[2]);
    std::fs::remove_file(&packs[4]).unwrap();
    site.refuses("backup restore store --topic orders=copy", 1, "add --accept-gaps");
    site.refuses("backup restore store --topic orders=copy --point 2", 1, "go on with --point 5");
    let gap = |start: i64| json!({"topic": "copy", "partition": 0, "start": start, "end": start + 10});
    assert_eq!(
        site.json("backup restore store --topic orders=copy --accept-gaps")["gaps"],
        json!([0, 20, 40].map(gap))
    );
    let mut expected = site.content("orders");
    expected[0].records.retain(|record| record.offset / 10 % 2 == 1);
    assert_eq!(site.content("copy"), expected);
}

#[test]
fn many_topics_take_few_writes_of_the_controller() {
    const COUNT: usize = 700;
    let folder = tempfile::tempdir().unwrap();
    let source = Site::start(folder.path(), &[]);
    let topic = |number| NewTopic { name: format!("idle-{number}"), ..NewTopic::default() };
    let topics: Vec<NewTopic> = (0..COUNT).map(topic).collect();
    let created =
        admin_client::create_many_topics(&mut source.cluster(), &Vec::from_iter(&topics), Effect::Apply).unwrap();
    assert!(created.len() == COUNT && created.iter().all(Result::is_ok));
    source.text("backup run store");
    drop(source);
    let target = Site::start(folder.path(), &[]);
    target.text("backup restore store");
    let again = target.json("backup restore store");
    assert_eq!(again["topics"].as_array().unwrap().iter().filter(|it| it["state"] == "restored").count(), COUNT);
    let is_metadata_log = |file: &&std::path::PathBuf| {
        file.extension().is_some_and(|it| it == "log") && file.to_string_lossy().contains("__cluster_metadata")
    };
    let logs = files(target.data());
    let logs = logs.iter().filter(is_metadata_log).map(|file| std::fs::read(file).unwrap());
    let about_topics = |log: Vec<u8>| {
        batch::Batches::new(&log).flatten().filter(|it| it.bytes().windows(5).any(|word| word == b"idle-")).count()
    };
    let batches: usize = logs.map(about_topics).sum();
    assert!((1..20).contains(&batches), "{batches}");
}

//! Interruptions, damage, a second run and wrong arguments.

use super::site::{Site, kinds};
use crate::common::{http_get, ports, until};
use crate::tier_tools::node::{TieredNode, files, flip_last_byte};
use std::panic::AssertUnwindSafe;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Kills the command when it is dropped.
pub struct Background(Child);

impl Background {
    pub fn start(site: &Site, line: &str) -> Background {
        Background(site.command(line).stdin(Stdio::null()).stdout(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ended_already = self.0.kill();
        self.0.wait().unwrap();
    }
}

#[test]
fn a_killed_restore_goes_on_from_its_own_point_and_old_records_stay() {
    let folder = tempfile::tempdir().unwrap();
    let mut site = Site::start(folder.path(), &[]);
    site.text("topic create orders --set retention.ms=-1");
    let line = format!("{{\"value\":\"{}\",\"timestamp\":1000000}}\n", "x".repeat(100_000));
    assert!(site.run("produce orders --input json", &line.repeat(120)).success);
    site.text("topic create witness --set retention.ms=1h --set segment.ms=1");
    let expected = site.content("orders");
    // The backup has this retention, and the node has not applied it yet.
    site.running.stop();
    site.start_with(|setting| !setting.starts_with("log."));
    site.text("topic alter orders --set retention.ms=1h");
    site.text("backup run store");
    site.running.stop();
    site.start_again();

    let restore = "backup restore store --topic orders=copy";
    let slow = Background::start(&site, &format!("{restore} --rate 200KiB"));
    let end = |site: &Site| harness::topics::summed_offsets(site.running.address(), "copy", 1).map_or(0, |it| it.end);
    until("the first records", || (end(&site) > 0).then_some(()));
    drop(slow);
    assert!(end(&site) < 120);
    assert!(!site.run("produce copy --timeout 500ms", "a record\n").success, "the topic is open to producers");
    site.running.kill();
    site.start_again();
    assert!(
        site.json("backup run store").to_string().contains("the topic copy is missing, because it is being restored")
    );
    assert_eq!(site.json(restore)["point"], 1);

    assert!(site.run("produce witness --input json", &line).success);
    until("the retention", || site.content("witness")[0].records.is_empty().then_some(()));
    assert_eq!(site.content("copy"), expected);
}

#[test]
fn damage_is_found_and_a_full_run_mends_it() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    site.text("topic create first second");
    for numbers in [0..10, 10..20] {
        site.produce("first", numbers.clone());
        site.produce("second", numbers);
        site.text("backup run store");
    }
    assert_eq!(site.json("backup verify store")["whole"], true);
    let packs = files(&folder.path().join("store/packs"));
    flip_last_byte(&packs[0]);
    site.refuses(
        "backup verify store --json",
        1,
        r#""broken_partitions":[{"topic":"second","partition":0,"offset":0}]"#,
    );
    site.refuses("backup restore store --topic second=broken", 1, "the checksum of its records is wrong");
    site.text("backup restore store --topic first=intact");
    assert_eq!(site.content("intact"), site.content("first"));
    site.text("topic delete broken intact --yes");
    std::fs::rename(&packs[1], &packs[0]).unwrap();
    site.refuses("backup verify store", 1, "it is missing");
    site.refuses("backup verify store --point 1", 1, "its checksum is wrong");

    flip_last_byte(&folder.path().join("store/points/000000000002"));
    site.refuses("backup restore store --topic first=copy", 1, "points/000000000002 of the backup is damaged");
    assert_eq!(kinds(&site.json("backup run store --full")), ["damaged"]);
    site.text("backup verify store");
    site.text("backup restore store --topic second=copy");
    assert_eq!(site.content("copy"), site.content("second"));
}

#[test]
fn a_lost_pack_does_not_stop_the_topics_that_have_nothing_in_it() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    for topic in ["intact", "broken", "intact"] {
        site.produce(topic, 0..10);
        site.text("backup run store");
    }
    std::fs::remove_file(&files(&folder.path().join("store/packs"))[1]).unwrap();
    site.refuses("backup restore store --topic broken=part", 1, "it is missing");
    site.text("backup restore store --topic intact=copy");
    assert_eq!(site.content("copy"), site.content("intact"));
}

#[test]
fn a_partition_that_stays_unreadable_fails_the_run_while_others_grow() {
    let folder = tempfile::tempdir().unwrap();
    let node = TieredNode::start("local");
    node.add_sample("sample");
    node.text("tier restore txn --from ./sample");
    node.text("topic create busy");
    files(&node.path("store")).iter().filter(|file| file.extension().is_some_and(|it| it == "log")).for_each(|file| {
        std::fs::write(file, b"damaged").unwrap();
    });
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                assert!(node.run("produce busy", "a record\n").success);
            }
        });
        let run = std::panic::catch_unwind(AssertUnwindSafe(|| {
            node.run(&format!("backup run {}/store --timeout 2s", folder.path().display()), "")
        }));
        is_done.store(true, Relaxed);
        let run = run.unwrap();
        assert!(run.code == Some(1) && run.err.contains("of the topic txn"), "{run:?}");
        assert!(run.out.starts_with("Restore point"), "the other topic has no backup: {run:?}");
    });
}

#[test]
fn a_continuous_run_outlives_its_node_and_yields_to_a_second_run() {
    let folder = tempfile::tempdir().unwrap();
    let mut site = Site::start(folder.path(), &[]);
    site.produce("orders", 0..10);
    let port = ports().0;
    let line =
        format!("backup run store --continuous --interval 300ms --keep 1s --timeout 1s --metrics 127.0.0.1:{port}");
    let mut continuous = Background::start(&site, &line);
    let metric = |name: &str| {
        let text = http_get(port, "/metrics")?;
        text.lines().find_map(|line| line.strip_prefix(&format!("pollux_backup_{name} "))?.parse::<f64>().ok())
    };
    until("a restore point", || metric("point").filter(|point| *point > 0.0));
    site.running.kill();
    until("a failure", || metric("failures_total").filter(|failures| *failures > 0.0));
    until("an old point", || metric("age_seconds").filter(|age| *age > 1.0));
    let copied = metric("copied_bytes_total").unwrap();
    site.start_again();
    site.produce("orders", 10..20);
    until("the new records", || metric("copied_bytes_total").filter(|bytes| *bytes > copied));
    // On a slow machine, the second run would lose each race.
    let paused = harness::usage::PausedProcesses::begin(vec![continuous.0.id()]).unwrap();
    until("a point of the second run", || site.run("backup run store", "").success.then_some(()));
    drop(paused);
    let status = until("the end of the first run", || continuous.0.try_wait().unwrap());
    assert_eq!(status.code(), Some(1));
    site.text("backup restore store --topic orders=copy");
    assert_eq!(site.content("copy"), site.content("orders"));
}

#[test]
fn wrong_arguments_say_what_to_do() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    site.text("topic create one two");
    site.refuses("backup run not/mounted", 1, "whose parent exists");
    site.refuses("backup list nowhere", 1, "is missing");
    site.refuses("backup run ftp://host/path", 2, "error: the store has to be s3://");
    site.refuses("backup run store --rate 0", 2, "above 0");
    site.refuses("backup restore .", 1, "has no restore point");
    site.refuses("backup run store --topic one --topic two --topic typo", 1, "--topic typo matches no topic");
    site.refuses("backup restore store --point 7", 1, "has no restore point 7");
    site.refuses("backup restore store --at 2001-01-01", 1, "no restore point is as old");
    site.refuses("backup restore store --topic o*=x", 2, "one name on each side");
    site.refuses("backup restore store --topic one=x --topic two=x", 1, "would both get the name x");
    site.refuses("backup restore store --topic one=__share_group_state", 1, "keep the name");
    site.refuses("backup restore store --topic one=a.b --topic two=a_b", 1, "a dot counts as an underscore");
    site.text("backup run store --topic one");
    assert!(kinds(&site.json("backup run store")).is_empty(), "a topic that was left out once counts as recreated");
    site.refuses("backup restore store --topic one=a/b", 1, "ASCII letters");
    site.refuses("backup restore store --topic one=x --replication-factor 3", 1, "each replica needs a broker");
    assert_eq!(site.cluster().metadata(None).unwrap().topics.len(), 2);
}

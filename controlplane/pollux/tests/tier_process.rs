//! A node with tiered storage: its third process, a store that fails, and the credentials.

use crate::common::records::read;
use crate::common::*;
use harness::topics::prepare_topic;
use rustix::process::{Pid, getpriority_process};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

const TIERED: [&str; 7] = [
    "remote.log.storage.system.enable=true",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    "remote.log.manager.task.interval.ms=100",
    "remote.log.manager.task.retry.backoff.ms=20",
    "remote.log.manager.task.retry.backoff.max.ms=100",
    "log.retention.check.interval.ms=100",
    "log.initial.task.delay.ms=0",
];

/// Local retention rolls the active segment, so all records move to the store.
fn produce_tiered(node: &Running) {
    prepare_topic(node.address(), "t", 1, &[("remote.storage.enable", "true"), ("local.retention.ms", "1")]).unwrap();
    node.produce("t", 500.0, 0.1);
}

#[track_caller]
fn wait_for_metric(node: &Running, name: &str, holds: fn(f64) -> bool) {
    let start = format!("pollux_{name} ");
    until(name, || {
        node.metrics().lines().find_map(|line| line.strip_prefix(&start)?.parse().ok()).filter(|v| holds(*v))
    });
}

fn kill_tier_process(node: &Running) {
    until("the tier process", || node.part("tier-process"));
    let old = node.kill_part("tier-process");
    until("its restart", || node.part("tier-process").filter(|new| *new != old));
}

#[test]
fn records_survive_a_missing_directory_and_kills_of_the_tier_process() {
    let folder = tempfile::tempdir().unwrap();
    let [data, store, away] = ["data", "new/store", "away"].map(|name| folder.path().join(name));
    let setting = format!("tier.store={}", store.display());
    let mut node = Running::start(&data, &[&TIERED[..], &[&setting]].concat()).ready();
    wait_for_metric(&node, "tier_process_up", |up| up == 1.0);
    let niceness = |part| getpriority_process(Pid::from_raw(node.part(part).unwrap() as i32)).unwrap();
    assert_eq!(niceness("tier-process"), (niceness("dataplane") + 5).min(19));

    std::fs::rename(&store, &away).unwrap();
    kill_tier_process(&node);
    produce_tiered(&node);
    wait_for_metric(&node, "tier_copy_errors_total", |errors| errors > 0.0);
    wait_for_metric(&node, "tier_oldest_pending_segment_age_seconds", |age| age > 0.0);
    let records = read(&mut node.client(), "t", 0, 0).unwrap();
    assert!(!records.is_empty() && !store.exists());

    std::fs::rename(&away, &store).unwrap();
    wait_for_metric(&node, "topic_size_bytes{topic=\"t\"}", |local| local == 0.0);
    wait_for_metric(&node, "tier_oldest_pending_segment_age_seconds", |age| age == 0.0);
    wait_for_metric(&node, "tier_topic_remote_bytes{topic=\"t\"}", |remote| remote > 0.0);
    kill_tier_process(&node);
    assert_eq!(read(&mut node.client(), "t", 0, 0).unwrap(), records);
    wait_for_metric(&node, "tier_read_bytes_total", |bytes| bytes > 0.0);

    let controlplane = node.part("controlplane").unwrap();
    let paused = harness::usage::PausedProcesses::begin(vec![controlplane]).unwrap();
    assert_eq!(read(&mut node.client(), "t", 0, 0).unwrap(), records);
    drop(paused);

    let tier = node.part("tier-process").unwrap();
    node.stop();
    assert!(!is_alive(tier));
    assert_eq!(Running::start(&data, &[]).wait_for_failure(), 78, "a tiered topic needs tiered storage");
}

#[test]
fn a_node_needs_credentials_and_hides_them_but_does_not_need_its_store() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("tier.endpoint=http://{}", silent.local_addr().unwrap());
    let store = ["tier.store=s3://b", &endpoint, "tier.request_timeout_ms=50", "tier.access_key_id=CANARY"];
    let mut set = [&TIERED[..], &store].concat();
    let mut refused = Running::start(&data, &set);
    assert_eq!(refused.wait_for_failure(), 78);
    assert!(refused.log().contains("the secret access key is missing"));

    set.push("tier.secret_access_key=CANARY");
    let node = Running::start_with_flags(&data, &["--ephemeral", "--log-format=json"], &set).ready();
    produce_tiered(&node);
    wait_for_metric(&node, "tier_copy_errors_total", |errors| errors > 0.0);
    let is_warning = |line: &str| line.contains(r#""process":"tier-process""#) && line.contains("did not answer");
    until("the warning", || node.log().lines().position(is_warning));
    let tier = node.part("tier-process").unwrap();
    let arguments =
        [node.process.id(), tier].map(|pid| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap());
    assert!(![refused.log(), node.log(), node.metrics(), arguments.concat()].concat().contains("CANARY"));

    node.process.begin_kill().unwrap();
    until("the tier process to end with its supervisor", || (!is_alive(tier)).then_some(()));
}

#[test]
fn the_start_tells_a_missing_right_to_list_from_a_failing_store() {
    let folder = tempfile::tempdir().unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("tier.endpoint=http://{}", server.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut client, _) = server.accept().unwrap();
        assert!(BufReader::new(&client).lines().any(|line| line.unwrap().is_empty()));
        client.write_all(b"HTTP/1.1 403 X\r\nConnection: close\r\n\r\n<Code>AccessDenied</Code>").unwrap();
    });
    let set = [TIERED[0], "tier.store=s3://b", &endpoint, "tier.access_key_id=i", "tier.secret_access_key=s"];
    let node = Running::start_with_flags(&folder.path().join("data"), &["--ephemeral"], &set).ready();
    until("the advice", || node.log().find("grant s3:ListBucket"));
    assert!(!node.log().contains("segments stay local"));
}

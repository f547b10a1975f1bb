//! `pollux perf` against a node.

mod acceptance;

use crate::common::{Running, signal, until};
use perf::client::{Connection, fetch_request};
use rustix::process::Signal;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

struct Output {
    success: bool,
    code: Option<i32>,
    out: String,
    err: String,
}

fn perf(words: &[&str]) -> Output {
    let output = Command::new(env!("CARGO_BIN_EXE_pollux")).arg("perf").args(words).output().expect("it runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Output {
        success: output.status.success(),
        code: output.status.code(),
        out: text(&output.stdout),
        err: text(&output.stderr),
    }
}

fn value_of<'a>(words: &[&'a str], option: &str) -> &'a str {
    words[words.iter().position(|word| *word == option).expect("the option is there") + 1]
}

/// The sum of the partitions' high watermarks.
fn end_offsets(client: &mut Connection, topic: &str, partitions: i32) -> i64 {
    let end = |index| {
        let answer = client.call(11, &fetch_request(topic, index, 0, 1, Duration::ZERO)).expect("answered");
        answer.responses[0].partitions[0].high_watermark
    };
    (0..partitions).map(end).sum()
}

#[test]
fn records_that_were_reported_as_sent_are_in_the_topic() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["durability=cache"]).ready();
    let address = node.address().to_string();
    let with_protocol = format!("PLAINTEXT://{address}");
    let cluster = ["--bootstrap-server", &with_protocol, "--topic", "measured"];
    let missing = perf(&[&["produce"], &cluster[..]].concat());
    assert!(!missing.success && missing.err.contains("add --create-topic"), "{}", missing.err);

    let mut sent = 0;
    for options in [
        "--create-topic --partitions 3 --num-records 20000 --record-size 10-300",
        "--num-records 3000 --connections 4 --compression zstd --record-key-range 100 --key-distribution random",
        "--num-records 1000 --acks 1 --payload-monotonic --command-property linger.ms=0 batch.size=1",
        "--num-records 1000 --acks 0 --throughput 5000 --warmup-records 500 --print-metrics",
    ] {
        let words: Vec<&str> = options.split(' ').collect();
        let output = perf(&[&["produce"], &cluster[..], &words].concat());
        assert!(output.success, "{options}: {}\n{}", output.out, output.err);
        let count = value_of(&words, "--num-records");
        assert!(output.out.contains(&format!("\n{count} records sent, ")), "{}", output.out);
        sent += count.parse::<i64>().expect("a number");
        // Without acknowledgements, the node may still append.
        until("all records", || (end_offsets(&mut node.client(), "measured", 3) == sent).then_some(()));
    }
}

#[test]
fn a_topic_is_read_once_by_each_group() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["durability=cache"]).ready();
    let address = node.address().to_string();
    let cluster = ["--bootstrap-server", &address, "--topic", "measured"];
    let produce = ["--create-topic", "--partitions", "3", "--num-records", "20000", "--record-size", "100"];
    assert!(perf(&[&["produce"], &cluster[..], &produce].concat()).success);
    let consume = |words: &[&str]| perf(&[&["consume"], &cluster[..], words].concat());
    let count = |output: &Output| output.out.lines().last().and_then(|line| line.split(", ").nth(4).map(str::to_owned));

    let all = consume(&["--print-metrics", "--connections", "2", "--group", "readers"]);
    assert!(all.success && all.out.contains("records-consumed-total"), "{}\n{}", all.out, all.err);
    let line = all.out.lines().nth(1).expect("a line after the header");
    assert!(line.contains(", 1.9073, ") && line.contains(", 20000, "), "{line}");

    assert!(perf(&[&["produce"], &cluster[..], &["--num-records", "500", "--compression", "gzip"]].concat()).success);
    let rest = consume(&["--group", "readers", "--hide-header"]);
    assert_eq!((rest.out.lines().count(), count(&rest).as_deref()), (1, Some("500")), "{}\n{}", rest.out, rest.err);

    let fewer = consume(&["--num-records", "30000", "--timeout", "300"]);
    assert!(!fewer.success && fewer.out.contains("WARNING: Exiting before consuming"), "{}", fewer.out);
    assert_eq!(count(&fewer).as_deref(), Some("20500"));
}

#[test]
fn records_are_read_soon_after_they_were_sent() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["durability=cache"]).ready();
    let address = node.address().to_string();
    let (json, svg) = (folder.path().join("result.json"), folder.path().join("result.svg"));
    let files = ["--json", json.to_str().expect("text"), "--svg", svg.to_str().expect("text")];
    for options in [
        "--create-topic --num-records 1001 --record-size 3 --record-key-size 4",
        "--num-records 2000 --throughput 10000 --reporting-interval 50 --num-headers 2 --record-header-size 5",
    ] {
        let words: Vec<&str> = options.split(' ').collect();
        let output =
            perf(&[&["end-to-end", "--bootstrap-server", &address, "--topic", "e2e"], &words[..], &files].concat());
        assert!(output.success, "{options}: {}\n{}", output.out, output.err);
        let lines: Vec<&str> = output.out.lines().rev().collect();
        assert!(
            lines[0].starts_with("Percentiles: 50th = ") && lines[1].starts_with("Avg latency: "),
            "{}",
            output.out
        );
        assert!(lines[3].contains('\t'), "progress: {}", output.out);
        let report: serde_json::Value =
            serde_json::from_str(&std::fs::read_to_string(&json).expect("a report")).expect("JSON");
        assert_eq!(report["latency_ms"]["count"].to_string(), value_of(&words, "--num-records"));
        assert!(report["latency_ms"]["percentiles"]["99.9"].as_f64() > Some(0.0), "{report}");
        assert!(std::fs::read_to_string(&svg).expect("a picture").contains("Percentile (%)"));
    }
}

#[test]
fn an_interrupted_measurement_prints_its_results() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["durability=cache"]).ready();
    let address = node.address().to_string();
    let words = ["perf", "produce", "--bootstrap-server", &address, "--topic", "t", "--create-topic"];
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(words).args(["--throughput", "200", "--duration", "1000", "--reporting-interval", "50"]);
    let mut child = command.stdout(Stdio::piped()).spawn().expect("it starts");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines().map(|line| line.expect("text"));
    lines.next().expect("progress");
    signal(child.id(), Signal::INT);
    let last = lines.last().expect("a summary");
    assert!(last.ends_with("99.9th.") && last.contains(" records sent, "), "{last}");
    assert!(child.wait().expect("a child").success());
}

#[test]
fn an_unreachable_broker_is_named() {
    let output = perf(&["produce", "--bootstrap-server", "127.0.0.1:1", "--topic", "t"]);
    assert!(!output.success && output.err.contains("127.0.0.1:1: Connection refused"), "{}", output.err);
}

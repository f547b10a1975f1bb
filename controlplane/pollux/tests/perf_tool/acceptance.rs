//! `pollux perf acceptance` against three nodes, and `pollux perf compare`.

use super::perf;
use crate::common::{Running, signal, until};
use crate::promises::executable::Executable;
use harness::cluster::{Cluster, ClusterOptions, Product};
use harness::usage::{PausedProcesses, tree};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const STALL: Duration = Duration::from_millis(200);
/// Somebody else's topic, with a name like those of the run.
const OTHER_TOPIC: &str = "pollux-acceptance-other";

fn start_three_nodes(folder: &Path) -> (Running, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(["start", "--nodes", "3", "--ephemeral", "--set", "metrics=\"127.0.0.1:0\""]);
    let launcher = Running::spawn(command.env("TMPDIR", folder), 0, 0);
    let bootstrap = launcher.wait_for("the cluster to be ready", || {
        Some(launcher.log().split_once("{\"bootstrap\":\"")?.1.split_once('"')?.0.to_owned())
    });
    (launcher, bootstrap)
}

fn metrics_addresses(launcher: &Running) -> String {
    let log = launcher.log();
    let lines = log.lines().filter(|line| line.contains("serving metrics"));
    lines.map(|line| line.rsplit_once("address=").unwrap().1).collect::<Vec<_>>().join(",")
}

/// The processes of one node.
fn one_node(launcher: &Running) -> Vec<u32> {
    let trees = launcher.process.pids().unwrap().into_iter().skip(1).map(|pid| tree(pid).unwrap());
    trees.max_by_key(Vec::len).unwrap()
}

/// A cluster as its user knows it.
struct Nodes {
    bootstrap: String,
    /// For the reports.
    folder: tempfile::TempDir,
}

impl Nodes {
    fn at(bootstrap: String) -> Nodes {
        let nodes = Nodes { bootstrap, folder: tempfile::tempdir().unwrap() };
        nodes.pollux(&["topic", "create", OTHER_TOPIC]);
        nodes
    }

    fn pollux(&self, words: &[&str]) -> String {
        let outcome = Executable::current().run(&[words, &["-b", &self.bootstrap]].concat());
        outcome.out + &outcome.log
    }

    /// Calls `act` with the run's process id when its first step begins. Returns the exit code and the report.
    fn accept(&self, options: &str, act: impl FnOnce(u32)) -> (Option<i32>, Value) {
        let json = self.folder.path().join("run.json");
        for earlier in [json.clone(), json.with_extension("html")].iter().filter(|path| path.exists()) {
            std::fs::remove_file(earlier).unwrap();
        }
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.args(["perf", "acceptance", "--bootstrap-server", &self.bootstrap, "--warm-up", "0.1", "--json"]);
        let mut child = command.arg(&json).args(options.split(' ')).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        if lines.any(|line| line.starts_with("Step 1:")) {
            act(child.id());
        }
        lines.for_each(|line| println!("{line}"));
        let code = child.wait().unwrap().code();
        until("the deletion of the run's topics, and of no other", || {
            let topics = self.pollux(&["topic", "list"]);
            (topics.matches("pollux-acceptance-").count() == 1 && topics.contains(OTHER_TOPIC)).then_some(())
        });
        (code, serde_json::from_str(&std::fs::read_to_string(json).unwrap()).unwrap())
    }
}

fn rates(report: &Value) -> Vec<u64> {
    report["steps"].as_array().unwrap().iter().map(|step| step["rate"].as_u64().unwrap()).collect()
}

fn finds_the_rate_and_shows_a_stall(nodes: &Nodes, launcher: &Running) {
    let load = "--p99 30000 --start-rate 200 --max-rate 400 --step-duration 1 --threads 2 --consumers 2";
    let node = one_node(launcher);
    let (code, report) = nodes.accept(&format!("{load} --metrics {}", metrics_addresses(launcher)), |_| {
        std::thread::sleep(STALL);
        let _paused = PausedProcesses::begin(node).unwrap();
        std::thread::sleep(STALL);
    });
    assert_eq!(code, Some(0), "{report}");
    assert_eq!(rates(&report), [200, 400]);
    assert_eq!((&report["highest_rate"], &report["limit"]), (&json!(400), &json!("not_reached")));
    let expected = json!({
        "acknowledged": 620, "read": 1240, "lost": 0, "doubled": 0, "reordered": 0, "corrupted": 0, "unread": 0,
        "first_fault": null,
    });
    assert_eq!(report["verification"], expected);
    let stalled = &report["steps"][0];
    assert_eq!((&stalled["produce_ms"]["count"], &stalled["end_to_end_ms"]["count"]), (&json!(200), &json!(400)));
    // Each partition waits for the stopped node. So do all records that are due in the first half of the stall.
    let slices = stalled["timeline"]["produce_max_ms"].as_array().unwrap();
    assert!(slices.iter().filter(|millis| millis.as_f64() > Some(100.0)).count() >= 15, "{stalled}");
    assert_eq!(stalled["nodes"].as_array().unwrap().len(), 3);
    for stage in ["wait", "commit", "followers"] {
        assert!(stalled["stages"][stage]["requests"].as_u64() > Some(0), "{}", stalled["stages"]);
    }
}

fn compares_only_reports(folder: &Path) {
    let path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    let compare =
        |second: &str, page: &str| perf(&["compare", &path("run.json"), &path(second), "--html", &path(page)]);
    assert!(compare("run.json", "both.html").success);
    let figures = |page: &str| std::fs::read_to_string(path(page)).unwrap().matches("<figcaption>Step ").count();
    assert_eq!((figures("run.html"), figures("both.html")), (2, 4));
    let mode = |name| std::fs::metadata(path(name)).unwrap().mode() & 0o777;
    assert_eq!(["run.json", "run.html", "both.html"].map(mode), [0o644; 3]);
    for (second, page, expected) in [
        ("run.html", "both.html", "run.html is not the report of an acceptance run"),
        ("missing.json", "both.html", "missing.json"),
        ("run.json", "run.json", "would overwrite a report"),
    ] {
        let refused = compare(second, page);
        assert!(!refused.success && refused.err.contains(expected), "{}", refused.err);
    }
}

/// Neither a run that fails at once nor a full disk may harm the files of an earlier run.
fn keeps_earlier_results(nodes: &Nodes) {
    let folder = nodes.folder.path();
    let files = || {
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect::<base::SortedMap<_, _>>()
    };
    let before = files();
    let run = format!("acceptance --bootstrap-server {} --p99 30000 --json run.json", nodes.bootstrap);
    for (blocks, words, expected) in [
        ("unlimited", format!("{run} --topic-config foo=1"), "has not replaced run.json"),
        ("1", format!("{run} --warm-up 0 --rates 100,100 --step-duration 0.1"), "has read all 20 acknowledged"),
        ("1", "compare run.json run.json --html both.html".to_owned(), ""),
    ] {
        // A limit on the size of files stands in for the full disk.
        let script = format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$0\" perf {words}");
        let mut shell = Command::new("sh");
        let output = shell.args(["-c", &script, env!("CARGO_BIN_EXE_pollux")]).current_dir(folder).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
        assert!(files() == before, "{words}");
    }
}

#[test]
fn a_run_verifies_its_records_tells_of_faults_and_leaves_no_topic() {
    let folder = tempfile::tempdir().unwrap();
    let (launcher, bootstrap) = start_three_nodes(folder.path());
    let nodes = Nodes::at(bootstrap);
    finds_the_rate_and_shows_a_stall(&nodes, &launcher);
    compares_only_reports(nodes.folder.path());
    keeps_earlier_results(&nodes);

    let (code, report) = nodes.accept("--p99 0.001 --rates 100 --step-duration 0.1", |_| {});
    assert_eq!((code, &report["highest_rate"], &report["problem"]), (Some(1), &Value::Null, &Value::Null));

    let (code, report) = nodes.accept("--p99 30000 --rates 100 --step-duration 1000", |run| signal(run, Signal::INT));
    assert_eq!((code, &report["problem"]), (Some(1), &json!("a signal has interrupted the run")));
    assert_eq!(report["steps"][0]["misses"], json!(["aborted"]));

    let (code, report) = nodes.accept("--p99 30000 --rates 100,100,100,100,100,100 --step-duration 1", |_| {
        let topics = nodes.pollux(&["topic", "list"]);
        let own = topics.split_whitespace().find(|word| word.starts_with("pollux-acceptance-") && *word != OTHER_TOPIC);
        perf(&["produce", "--bootstrap-server", &nodes.bootstrap, "--num-records", "1", "--topic", own.unwrap()]);
    });
    assert_eq!((code, &report["verification"]["corrupted"]), (Some(1), &json!(1)), "a record of another client");
}

#[test]
fn a_broker_that_dies_in_a_step_fails_the_run() {
    let program = Some(env!("CARGO_BIN_EXE_pollux").into());
    let mut cluster = Cluster::start_new(&ClusterOptions { program, ..ClusterOptions::of(Product::Pollux) }).unwrap();
    let nodes = Nodes::at(cluster.bootstrap());
    let kill = |_| cluster.member(1).kill().unwrap();
    let (code, report) = nodes.accept("--p99 30000 --rates 200,200 --step-duration 0.5 --timeout 2", kill);
    assert!(code == Some(1) && report["problem"].as_str().unwrap().contains("for 2 s (--timeout)"), "{report}");
    assert_eq!((&report["highest_rate"], &report["verification"]["first_fault"]), (&Value::Null, &Value::Null));
}

#[test]
fn the_successors_of_a_silent_leader_take_its_records() {
    let folder = tempfile::tempdir().unwrap();
    let (launcher, bootstrap) = start_three_nodes(folder.path());
    let node = one_node(&launcher);
    let nodes = Nodes { bootstrap: bootstrap.clone(), folder: tempfile::tempdir().unwrap() };
    nodes.pollux(&["topic", "create", "lines", "--partitions", "3", "--replication-factor", "3"]);
    let mut produce = Command::new(env!("CARGO_BIN_EXE_pollux"));
    produce.args(["produce", "lines", "-b", &bootstrap, "--key-separator", ":", "--timeout", "200s"]);
    let mut produce = produce.stdin(Stdio::piped()).spawn().unwrap();
    let mut input = produce.stdin.take().unwrap();
    let mut send = |keys: std::ops::Range<u32>| {
        input.write_all(keys.map(|key| format!("{key}:value\n")).collect::<String>().as_bytes()).unwrap();
    };
    let stored = || nodes.pollux(&["consume", "lines", "--from", "start", "--until", "end"]).matches("value").count();
    send(0..30);
    until("a connection to each leader", || (stored() == 30).then_some(()));

    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(["perf", "acceptance", "--bootstrap-server", &bootstrap]).current_dir(folder.path());
    let load = "--p99 1 --warm-up 0 --rates 400 --step-duration 1 --command-property request.timeout.ms=100000";
    let mut child = command.args(load.split(' ')).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("Step 1:")));
    let paused = PausedProcesses::begin(node).unwrap();
    let silent_since = Instant::now();
    send(30..60);
    drop(input);
    assert!(produce.wait().unwrap().success());
    let step = lines.next().unwrap();
    assert!(silent_since.elapsed() < Duration::from_secs(50), "both clients would wait 100 s for an answer");
    drop(paused);
    let rest = lines.collect::<Vec<_>>().join("\n");
    child.wait().unwrap();
    assert!(step.contains("replicas missing") && rest.contains("read all 400 acknowledged"), "{step}\n{rest}");
    until("each line once", || (stored() == 60).then_some(()));
}

#[test]
fn records_that_still_wait_count_in_an_aborted_step() {
    let folder = tempfile::tempdir().unwrap();
    let (launcher, bootstrap) = start_three_nodes(folder.path());
    let nodes = Nodes::at(bootstrap);
    let pids = launcher.process.pids().unwrap();
    let mut stall = None;
    let (code, report) = nodes.accept("--p99 1500 --rates 100 --step-duration 1 --timeout 2", |_| {
        let paused = PausedProcesses::begin(pids).unwrap();
        stall = Some(std::thread::spawn(move || {
            let _paused = paused;
            // The step and its timeout take 3 s.
            std::thread::sleep(Duration::from_secs(5));
        }));
    });
    stall.unwrap().join().unwrap();
    let step = &report["steps"][0];
    assert!(code == Some(1) && report["problem"].as_str().unwrap().contains("does not answer"), "{report}");
    assert_eq!(step["misses"][0], "aborted");
    assert_eq!(step["produce_ms"]["count"], 100);
    assert!(step["unanswered"].as_u64() > Some(0) && step["produce_ms"]["p99"].as_f64() > Some(1500.0), "{step}");
    let page = std::fs::read_to_string(nodes.folder.path().join("run.html")).unwrap();
    assert!(page.contains("The limit is unknown") && !page.contains("at the best rate"));
}

#[test]
fn a_wrong_command_line_exits_with_2() {
    for (option, value, expected) in [
        ("--json", "s.html", "would both be s.html"),
        ("--command-property", "acks=0", "needs acks=all"),
        ("--record-size", "2000000", "lower --record-size"),
    ] {
        let refused = perf(&["acceptance", "--bootstrap-server", "127.0.0.1:1", "--p99", "1", option, value]);
        assert_eq!(refused.code, Some(2), "{}", refused.err);
        assert!(refused.err.starts_with("error: ") && refused.err.contains(expected), "{}", refused.err);
    }
}

#[test]
fn one_broker_and_weaker_acknowledgements_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["durability=cache"]).ready();
    let address = node.address().to_string();
    for (property, expected) in [("acks=all", "needs 3 brokers"), ("acks=1", "needs acks=all")] {
        let refused =
            perf(&["acceptance", "--bootstrap-server", &address, "--p99", "1", "--command-property", property]);
        assert!(!refused.success && refused.err.contains(expected), "{}", refused.err);
    }
}

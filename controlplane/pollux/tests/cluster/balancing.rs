//! Balancing with small brokers and a separate controller. The campaign `cluster balance` runs it under load.

use super::{CLUSTER_ID, assert_succeeds, flags};
use crate::common::records::one_record;
use crate::common::{PATIENCE, Running, ports, signal, until};
use harness::process::{FinishedProcess, Process, run};
use perf::client::produce_request;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;

const CONTROLLER: i32 = 9;
const SHARED: &str = "cores=1 broker.heartbeat.interval.ms=200 offsets.topic.replication.factor=1";

struct Site {
    folder: tempfile::TempDir,
    controller_port: u16,
    bootstrap_port: u16,
}

impl Site {
    fn new() -> Site {
        let (controller_port, bootstrap_port) = ports();
        Site { folder: tempfile::tempdir().unwrap(), controller_port, bootstrap_port }
    }

    fn start(&self, id: i32) -> Running {
        self.start_with(id, &[])
    }

    fn start_with(&self, id: i32, more: &[&str]) -> Running {
        let (port, metrics) = ports();
        let port = if id == 1 { self.bootstrap_port } else { port };
        let controller = format!("127.0.0.1:{}", self.controller_port);
        let role = match id {
            CONTROLLER => format!("controller listeners=CONTROLLER://{controller}"),
            _ => format!("broker listen={port}"),
        };
        let settings =
            format!("{SHARED} id={id} controller.quorum.voters={CONTROLLER}@{controller} process.roles={role}");
        let settings: Vec<&str> = settings.split(' ').chain(more.iter().copied()).collect();
        let data = self.folder.path().join(id.to_string());
        if !data.exists() {
            assert_succeeds(&format!("format --cluster-id {CLUSTER_ID} {}", flags(&settings)), &data);
        }
        Running::start_on(&data, port, metrics, &settings)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.args(line.split(' ')).args(["--json", "-b", &format!("127.0.0.1:{}", self.bootstrap_port)]);
        command
    }

    fn run(&self, line: &str) -> FinishedProcess {
        run(self.command(line), line, b"", PATIENCE).unwrap()
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        let finished = self.run(line);
        assert!(finished.success, "{line}: {finished:?}");
        serde_json::from_str(&finished.out).unwrap()
    }

    /// Creates `t` on the only broker. It has six partitions of 300 kB each, in batches that a throttle can hold back.
    fn fill(&self, broker: &Running) {
        self.json("topic create t -p 6 -r 1");
        let mut client = broker.client();
        for number in 0..180 {
            let request = produce_request("t", number % 6, one_record(&[b'x'; 10_000]).into(), -1, PATIENCE / 2);
            assert_eq!(client.call(12, &request).unwrap().responses[0].partition_responses[0].error_code, 0);
        }
    }

    fn await_moves(&self, initiator: &str) {
        until("a move", || (self.json("cluster moves")[0]["started_by"] == initiator).then_some(()));
    }

    /// Returns when moves run that would take minutes.
    fn begin_slowly(&self, line: &str) -> Process {
        let command = self.command(&format!("{line} --execute --throttle 1KiB"));
        let process = Process::start(command, line, &self.folder.path().join("commands.log"), false).unwrap();
        self.await_moves("command");
        process
    }

    #[track_caller]
    fn await_replicas(&self, counts: [u64; 3]) {
        until(&format!("the replicas {counts:?}"), || {
            let nodes = self.json("cluster nodes");
            (0..3).all(|at| nodes[at]["replica_count"] == counts[at] && nodes[at]["broker"] == true).then_some(())
        });
    }

    /// The values that are set for the topic `t`, and for the brokers 1 and 2.
    #[track_caller]
    fn await_throttles(&self, expected: &[&str]) {
        until("the removal of the throttles", || {
            let topic = self.json("topic describe t")["settings"].take();
            let lists = [topic, self.json("cluster settings --node 1"), self.json("cluster settings --node 2")];
            let set = lists.iter().flat_map(|list| list.as_array().unwrap()).filter(|it| it["source"] != "default");
            set.filter(|it| it["name"].to_string().contains("throttled"))
                .map(|it| &it["value"])
                .eq(expected)
                .then_some(())
        });
    }
}

/// The exit code, and the field `result`.
fn result_of(mut command: Process) -> (Option<i32>, Value) {
    let status = until("the end of a command", || command.ended().unwrap());
    let log = std::fs::read_to_string(command.log()).unwrap();
    (status.code(), serde_json::from_str::<Value>(log.lines().last().unwrap()).expect(&log)["result"].take())
}

/// A command that waits for four slow moves neither speeds them up nor cancels them.
fn check_second_command(site: &Site) {
    let command = site.command("cluster balance --execute --throttle none");
    let log = site.folder.path().join("second.log");
    let mut second = Process::start(command, "a second command", &log, false).unwrap();
    until("its wait", || std::fs::read_to_string(&log).unwrap().contains("Waiting for").then_some(()));
    assert!(site.json("cluster settings --node 2").to_string().contains("01024"));
    signal(second.id(), Signal::INT);
    assert_eq!(until("its end", || second.ended().unwrap()).code(), Some(1));
    assert_eq!(site.json("cluster moves").as_array().unwrap().len(), 4);
}

/// Leaves four slow moves of a killed command.
fn check_rate_of_all_brokers(site: &Site) {
    site.json("cluster settings set leader.replication.throttled.rate=80000000");
    until("a warning", || site.json("cluster balance")["warnings"].to_string().contains("node 2 has").then_some(()));
    site.begin_slowly("cluster balance").kill().unwrap();
    assert_eq!(site.json("cluster settings show leader.replication.throttled.rate --node 2")[0]["value"], "80000000");
    site.json("cluster settings reset leader.replication.throttled.rate");
}

fn check_refusals(site: &Site) {
    for (line, code, reason) in [
        ("drain 7", 1, "node 7 is no broker"),
        ("drain 1 --to 1,2", 2, "take it out of --to"),
        ("drain 1 2", 1, "only the brokers [3] may take one"),
        ("drain 1 2 3", 1, "no broker may take"),
        ("replicate t --replicas 4", 1, "lower --replicas"),
        ("replicate missing", 1, "does not exist"),
        ("balance --throttle 50", 2, "at least 1KiB"),
    ] {
        let finished = site.run(&format!("cluster {line} --execute"));
        assert!(finished.code == Some(code) && finished.err.contains(reason), "{line}: {finished:?}");
    }
}

#[test]
fn commands_move_replicas_and_leave_the_settings_of_the_operator() {
    let site = Site::new();
    let [_controller, first] = [CONTROLLER, 1].map(|id| site.start(id)).map(Running::ready);
    site.fill(&first);
    site.json("topic alter t --set follower.replication.throttled.replicas=0:2");
    site.json("cluster settings set leader.replication.throttled.rate=90000000 --node 1");
    let [_second, mut third] = [2, 3].map(|id| site.start(id)).map(Running::ready);
    let assert_state = |replicas| {
        site.await_replicas(replicas);
        site.await_throttles(&["0:2", "90000000"]);
    };
    assert_state([6, 0, 0]);

    let interrupted = site.begin_slowly("cluster balance");
    check_second_command(&site);
    signal(interrupted.id(), Signal::INT);
    let (code, result) = result_of(interrupted);
    assert_eq!((code, &result["cancelled"]), (Some(1), &json!(4)));
    assert_state([6, 0, 0]);

    check_rate_of_all_brokers(&site);
    assert_eq!(site.json("cluster moves --cancel")["cancelled"], 4);
    assert_state([6, 0, 0]);

    site.begin_slowly("cluster replicate t --replicas 2").kill().unwrap();
    site.json("cluster moves --wait --throttle none");
    site.json("cluster replicate t --replicas 2 --execute --throttle none");
    assert_state([6, 3, 3]);
    check_refusals(&site);
    site.json("cluster settings set cordoned.log.dirs=* --node 1");
    assert!(site.run("cluster drain 2").err.contains("node 1, which is cordoned"));
    site.json("cluster settings reset cordoned.log.dirs --node 1");
    until("the end of the cordon", || site.run("cluster drain 2").success.then_some(()));

    assert_eq!(site.json("cluster drain 3 --execute")["cordon"], json!([3]));
    assert_state([6, 6, 0]);
    until("the cordon", || {
        site.json("topic delete wide --if-exists");
        site.run("topic create wide -r 3").err.contains("cordoned").then_some(())
    });
    assert_eq!(site.json("cluster balance")["copy_bytes"], 0);
    site.json("cluster balance --to 1,2,3 --execute");
    assert_state([4, 4, 4]);
    assert_eq!(site.json("cluster balance")["moves"], json!([]));

    site.json("topic create __transaction_state -p 1 -r 1 --set min.insync.replicas=1");
    assert_eq!(site.json("cluster replicate --execute")["raise_min_isr"], json!(["__transaction_state"]));
    assert_eq!(site.json("cluster replicate")["raise_min_isr"], json!([]));
    site.json("cluster replicate --replicas 2 --reduce --execute");
    third.stop();
    site.json("cluster drain 3 --execute");
    assert_state([7, 7, 0]);
    assert_eq!(site.run("consume t --from start --until end").out.lines().count(), 180);

    let _fourth = site.start(4).ready();
    until("the fourth broker", || site.run("cluster replicate t --to 4").success.then_some(()));
    let orphaned = site.begin_slowly("cluster replicate t --to 4");
    site.json("topic delete t");
    let (code, result) = result_of(orphaned);
    assert_eq!((code, &result["deleted"]), (Some(0), &json!(6)));
}

#[test]
fn the_controller_fills_a_new_broker_and_replaces_a_lost_one() {
    let site = Site::new();
    let [mut controller, first] = [CONTROLLER, 1].map(|id| site.start(id)).map(Running::ready);
    site.fill(&first);
    let _second = site.start(2).ready();
    until("two replicas", || site.run("cluster replicate t --replicas 2 --execute").success.then_some(()));
    assert!(site.run("cluster settings set balance.auto=maybe").err.contains("true or false"));
    site.json("cluster settings set balance.auto=true balance.absence.ms=1s balance.throttle.bytes=1KiB");
    site.json("cluster settings set leader.replication.throttled.rate=2048");
    let mut third = site.start(3).ready();
    site.await_moves("controller");
    assert_eq!(site.json("cluster settings show leader.replication.throttled.rate")[0]["value"], "2048");
    site.json("cluster settings reset leader.replication.throttled.rate");

    // The next controller has to find the moves, to raise their throttle.
    controller.stop();
    let controller = site.start(CONTROLLER).ready();
    site.json("cluster settings set balance.throttle.bytes=100MiB");
    site.await_replicas([4, 4, 4]);
    until("the end of balancing", || site.json("cluster settings").to_string().contains("\"1,2,3\"").then_some(()));
    site.await_throttles(&[]);

    site.json("cluster settings set balance.absence.ms=1h");
    let plans = || controller.log().matches("balancing begins").count();
    let before = plans();
    third.stop();
    let mut third = site.start(3).ready();
    site.json("cluster health --wait");
    site.json("cluster settings set balance.absence.ms=1s");
    third.stop();
    site.await_replicas([6, 6, 0]);
    site.await_throttles(&[]);
    assert_eq!(plans(), before + 1, "the restart has moved nothing");

    let _third = site.start_with(3, &["log.retention.hours=1"]).ready();
    let await_held_back = |topics: u64| {
        until("the gauge of the alert", || (controller.metric("balance_held_back_topics") == topics).then_some(()));
    };
    until("a warning", || controller.log().contains("retention.ms would be 3600000").then_some(()));
    await_held_back(1);
    site.await_replicas([6, 6, 0]);
    site.json("topic alter t --set retention.ms=7d");
    await_held_back(0);
    site.await_replicas([4, 4, 4]);
    assert_eq!(site.run("consume t --from start --until end").out.lines().count(), 180);
}

#[test]
fn a_drain_shortens_a_retention_only_with_the_flag() {
    let site = Site::new();
    let short = ["log.retention.ms=1", "log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0"];
    let [_controller, first] = [CONTROLLER, 1].map(|id| site.start(id)).map(Running::ready);
    site.fill(&first);
    site.json("topic create own -p 1 -r 1 --set retention.ms=1d");
    let second = site.start_with(2, &short).ready();
    until("the second broker", || site.run("cluster replicate own --replicas 2").success.then_some(()));

    let at_risk = json!([{"topic": "t", "node": 2, "reason": "retention.ms would be 1 instead of 604800000"}]);
    for (line, code) in [("balance", 0), ("replicate t --replicas 2", 1), ("drain 1", 1)] {
        let finished = site.run(&format!("cluster {line} --execute"));
        assert_eq!(finished.code, Some(code), "{finished:?}");
        assert_eq!(serde_json::from_str::<Value>(&finished.out).unwrap()["at_risk"], at_risk);
    }
    assert_eq!(site.run("consume t --from start --until end").out.lines().count(), 180);

    let forced = site.json("cluster drain 1 --execute --accept-stricter-settings");
    assert_eq!(forced["at_risk"], at_risk);
    assert_eq!(forced["result"]["moved"], 6, "the other topic has moved without the flag");
    let is_reported = |line: &str| line.contains("retention has deleted records") && line.contains("offsets=0..");
    until("a line of retention", || second.log().lines().any(is_reported).then_some(()));
}

#[test]
fn uploaded_segments_do_not_block_a_drain() {
    let site = Site::new();
    let store = tempfile::tempdir().unwrap();
    let tiered = [
        &format!("tier.store={}", store.path().display()),
        "size=64MiB",
        "remote.log.storage.system.enable=true",
        "remote.log.manager.task.interval.ms=100",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "rlmm.config.remote.log.metadata.topic.replication.factor=1",
    ];
    let [_controller, first, second] = [CONTROLLER, 1, 2].map(|id| site.start_with(id, &tiered)).map(Running::ready);
    site.json("topic create t -p 2 -r 1 --set remote.storage.enable=true --set segment.bytes=1MiB");
    // Each broker gets more than half of what it can hold.
    let batch = one_record(&vec![b'x'; 1_000_000]);
    for partition in 0..2 {
        let leader = &site.json("topic describe t")["partitions"][partition as usize]["leader"];
        let mut client = if leader == 1 { first.client() } else { second.client() };
        let request = produce_request("t", partition, batch.clone().into(), -1, PATIENCE / 2);
        for _ in 0..30 {
            until("a write", || {
                (client.call(12, &request).unwrap().responses[0].partition_responses[0].error_code == 0).then_some(())
            });
        }
    }
    until("the uploads", || (site.json("topic describe t")["remote_size_bytes"].as_u64()? > 58_000_000).then_some(()));
    until("a plan", || site.run("cluster drain 2").success.then_some(()));
    site.json("cluster drain 2 --execute");
    until("an eviction", || (first.metric("tier_evicted_segments_total") > 0).then_some(()));
}

//! How a node starts and ends, and why it refuses to start.

use crate::common;

use common::*;
use perf::client::{CallError, fetch_request};
use rustix::process::Signal;
use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{ApiVersionsRequest, FetchRequest};

fn pids(node: &Running) -> [u32; 2] {
    ["dataplane", "controlplane"].map(|part| node.part(part).expect("it runs"))
}

#[test]
fn the_children_end_with_a_supervisor_that_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &[]).ready();
    let children = pids(&node);
    node.process.begin_kill().unwrap();
    for pid in children {
        until("the end of a child", || (!is_alive(pid)).then_some(()));
    }
    node.wait_end();
    // The next start works.
    let mut next = Running::start(&folder.path().join("data"), &[]).ready();
    next.stop();
}

#[test]
fn a_stop_answers_waiting_requests_and_closes_the_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &[]).ready();
    node.produce("stopped", 200.0, 0.5);
    let mut client = node.client();
    let partition = FetchPartition { partition: 0, fetch_offset: 100_000_000, ..Default::default() };
    let waiting = FetchPartition { fetch_offset: 100, partition_max_bytes: 1 << 20, ..partition };
    let topic = FetchTopic { topic: "stopped".into(), partitions: vec![waiting], ..Default::default() };
    let fetch = FetchRequest {
        max_wait_ms: 3_600_000,
        min_bytes: 1 << 30,
        max_bytes: 1 << 20,
        topics: vec![topic],
        ..Default::default()
    };
    let correlation = client.send(11, &fetch).expect("sent");
    // The response to a later request shows that the node has received the first one.
    node.client().call(3, &ApiVersionsRequest::default()).expect("served");
    let start = Instant::now();
    node.process.begin_stop(Signal::TERM).unwrap();
    match client.receive::<FetchRequest>(11, correlation) {
        Ok(answer) => assert_eq!(answer.error_code, 0),
        // A waiting fetch need not be answered. Its client repeats it after the restart.
        Err(CallError::Closed) => {}
        Err(other) => panic!("{other}"),
    }
    node.wait_end();
    assert!(start.elapsed() < STOP_TIME_MAX, "{:?}", start.elapsed());
    let mut next = Running::start(&folder.path().join("data"), &[]).ready();
    assert!(next.log().contains("clean=true first=false"), "{}", next.log());
    next.stop();
}

/// The control plane waits for the data plane, but has to leave it enough time before both are killed.
#[test]
fn a_stop_ends_in_time_although_the_data_plane_is_paused() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &[]).ready();
    node.produce("kept", 200.0, 0.3);
    signal(node.part("dataplane").expect("it runs"), Signal::STOP);
    let start = Instant::now();
    node.process.allow_slow_stop("dataplane");
    node.process.allow_slow_stop("controlplane");
    node.stop();
    assert!(start.elapsed() < STOP_TIME_MAX, "{:?}", start.elapsed());
    assert!(node.log().contains("did not stop in time"), "{}", node.log());
    let mut next = Running::start(&folder.path().join("data"), &[]).ready();
    next.stop();
}

#[test]
fn a_second_node_cannot_use_the_same_directory() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = Running::start(&folder.path().join("data"), &[]).ready();
    let mut second = Running::start(&folder.path().join("data"), &[]);
    second.wait_for_failure();
    let logged =
        format!("already running on {} (process {})", folder.path().join("data").display(), first.process.id());
    assert!(second.log().contains(&logged), "{}", second.log());
    // The first node still works.
    first.produce("undisturbed", 100.0, 0.3);
    first.stop();
}

#[test]
fn the_error_names_a_port_that_is_taken() {
    let folder = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port();
    let (_, free) = ports();
    let mut node = Running::start_on(&folder.path().join("data"), port, free, &[]);
    node.wait_for_failure();
    assert!(node.log().contains(&format!("127.0.0.1:{port}")), "{}", node.log());
    let mut node = Running::start_on(&folder.path().join("other"), free, port, &[]);
    node.wait_for_failure();
    assert!(node.log().contains(&format!("metrics on 127.0.0.1:{port}")), "{}", node.log());
}

#[test]
fn a_node_starts_although_the_default_metrics_port_is_taken() {
    let folder = tempfile::tempdir().unwrap();
    // If this fails, another program has the port, and the test works too.
    let _taken = TcpListener::bind(("127.0.0.1", DEFAULT_METRICS_PORT));
    let mut node = Running::start_with_default_metrics(&folder.path().join("data"));
    until("the node to be ready", || node.log().contains("ready bootstrap=").then_some(()));
    assert!(node.log().contains("the node runs without metrics"), "{}", node.log());
    node.produce("served", 100.0, 0.3);
    node.stop();
}

#[test]
fn the_error_names_both_nodes_if_the_namespace_belongs_to_another() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["a", "b"] {
        let mut node = Running::start(&folder.path().join(name), &[]).ready();
        node.stop();
    }
    fs::copy(folder.path().join("a/namespace"), folder.path().join("b/namespace")).expect("copied");
    let cluster = |name: &str| {
        let text =
            fs::read_to_string(folder.path().join(name).join("controlplane/meta.properties")).expect("formatted");
        text.lines().find_map(|line| line.strip_prefix("cluster.id=")).expect("an id").to_owned()
    };
    let mut node = Running::start(&folder.path().join("b"), &[]);
    node.wait_for_failure();
    for name in ["a", "b"] {
        assert!(node.log().contains(&cluster(name)), "{}", node.log());
    }
}

#[test]
fn a_missing_namespace_is_not_created_again() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut node = Running::start(&data, &[]).ready();
    node.produce("kept", 200.0, 0.3);
    node.stop();
    let (namespace, kept) = (data.join("namespace"), data.join("kept"));
    fs::rename(&namespace, &kept).expect("renamed");
    for emptied in [false, true] {
        if emptied {
            fs::write(&namespace, []).expect("an empty file");
        }
        let mut node = Running::start(&data, &[]);
        assert_eq!(node.wait_for_failure(), 65, "the supervisor does not restart the data plane");
        let log = node.log();
        assert!(log.contains("missing or empty") && log.contains("bring back the file"), "{log}");
        assert_eq!(namespace.exists(), emptied, "the node created no namespace");
        assert!(fs::metadata(&namespace).map_or(0, |found| found.len()) == 0, "the node wrote nothing");
    }
    fs::rename(&kept, &namespace).expect("put back");
    let mut node = Running::start(&data, &[]).ready();
    let answer = node.client().call(11, &fetch_request("kept", 0, 0, 1 << 20, Duration::ZERO)).expect("served");
    assert!(answer.responses[0].partitions[0].records.as_ref().is_some_and(|records| !records.is_empty()));
    node.stop();
}

/// Both processes end by themselves, and the next ones must not create a new directory. The node would then serve clients
/// without its records.
#[test]
fn a_running_node_waits_for_a_missing_directory_to_come_back() {
    let folder = tempfile::tempdir().unwrap();
    let (data, moved) = (folder.path().join("data"), folder.path().join("moved"));
    let mut node = Running::start(&data, &[]).ready();
    node.produce("kept", 200.0, 0.3);
    node.process.allow_restarts("controlplane", &[harness::EXIT_TEMPORARY]);
    node.process.allow_restarts("dataplane", &[0, 1, harness::EXIT_TEMPORARY]);
    let refusals =
        |part: &str| node.log().matches(&format!("process=\"{part}\" code={}", harness::EXIT_TEMPORARY)).count();
    let both_wait = || {
        // The first such end of the control plane is that of the running one.
        let wanted = [("controlplane", refusals("controlplane") + 2), ("dataplane", refusals("dataplane") + 1)];
        until("tries of both processes", || wanted.iter().all(|(part, count)| refusals(part) >= *count).then_some(()));
        assert!(node.log().contains("was taken away while the node ran"));
    };
    // Replace only the metadata directory, by an empty one.
    let metadata = data.join("controlplane");
    fs::rename(&metadata, &moved).expect("renamed");
    fs::create_dir(&metadata).expect("a new directory");
    both_wait();
    fs::remove_dir(&metadata).expect("the node created nothing in the empty directory");
    fs::rename(&moved, &metadata).expect("put back");
    node.wait_ready();
    // Move the whole data directory.
    fs::rename(&data, &moved).expect("renamed");
    both_wait();
    assert!(!data.exists(), "the node created no directory");
    fs::rename(&moved, &data).expect("put back");
    node.wait_ready();
    node.produce("kept", 200.0, 0.3);
    let answer = node.client().call(11, &fetch_request("kept", 0, 0, 1 << 20, Duration::ZERO)).expect("served");
    assert_eq!(answer.responses[0].partitions[0].high_watermark, 120, "all records from before and after");
    node.stop();
}

#[test]
fn invalid_cores_are_refused_before_files_are_created() {
    let folder = tempfile::tempdir().unwrap();
    for (cores, logged) in [("cores=300", "the limit of 256"), ("cores=[9999]", "CPU 9999")] {
        let mut node = Running::start(&folder.path().join("data"), &[cores]);
        node.wait_for_failure();
        assert!(node.log().contains(logged), "{}", node.log());
    }
}

#[test]
fn the_pauses_between_restarts_grow() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &[]).ready();
    let mut last = 0;
    for _ in 0..3 {
        until("a new control plane", || node.part("controlplane").filter(|pid| *pid != last));
        last = node.kill_part("controlplane");
    }
    let pauses = until("three pauses", || {
        let log = node.log();
        let of = |line: &str| line.rsplit_once("pause_ms=").and_then(|(_, rest)| rest.trim().parse::<u64>().ok());
        let pauses: Vec<u64> = log.lines().filter_map(of).collect();
        (pauses.len() == 3).then_some(pauses)
    });
    assert_eq!(pauses, [100, 200, 400]);
    node.wait_ready();
    node.stop();
}

#[test]
fn the_error_names_the_line_of_an_invalid_setting() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("pollux.toml");
    let start = |text: &str| {
        fs::write(&file, text).expect("written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.arg("start").arg("--data").arg(folder.path().join("data")).arg("--config").arg(&file);
        let output = command.output().expect("it runs");
        assert_eq!(output.status.code(), Some(78), "{text}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let log = start("[node]\nid = 1\n\n[network]\nlissten = \"127.0.0.1:9092\"\n");
    assert!(log.contains("lissten") && log.contains('5'), "{log}");
    let log = start("[kafka]\n\"num.partitions\" = \"many\"\n");
    assert!(log.contains("num.partitions") && log.contains('2'), "{log}");
    assert!(!folder.path().join("data/namespace").exists(), "the node formatted no namespace");
}

#[test]
fn the_error_names_a_directory_that_cannot_be_created() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, "no directory").expect("written");
    let mut node = Running::start(&file.join("data"), &[]);
    node.wait_for_failure();
    let log = node.log();
    assert!(log.contains(&file.join("data").display().to_string()), "{log}");
}

/// A directory in the place of a file gives an error even for root. A file of another user would not.
#[test]
fn the_error_names_a_file_that_cannot_be_used() {
    for name in ["run/counters", "run/link.sock", "run/metrics.sock", "run/ids.json", "controlplane/.lock"] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data").join(name);
        fs::create_dir_all(path.join("in the way")).expect("a new directory");
        let mut node = Running::start(&folder.path().join("data"), &[]);
        node.wait_for_failure();
        let logged = format!("{}: ", path.display());
        assert!(node.log().contains(&logged), "{name} is not named: {}", node.log());
    }
}

#[test]
fn a_killed_ephemeral_node_leaves_no_files() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(["start", "--ephemeral"]).env("TMPDIR", folder.path());
    let node = Running::spawn(command, 0, 0);
    node.wait_for_address();
    let left = || fs::read_dir(folder.path()).expect("the folder").count();
    assert!(left() > 0, "the temporary directory has files");
    node.process.begin_kill().unwrap();
    until("the removal of all files", || (left() == 0).then_some(()));
}

#[test]
fn missing_metadata_is_not_created_again() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut node = Running::start(&data, &[]).ready();
    node.produce("kept", 100.0, 0.3);
    node.stop();
    let moved = folder.path().join("elsewhere");
    fs::rename(data.join("controlplane"), &moved).expect("moved");
    let mut node = Running::start(&data, &[]);
    assert_eq!(node.wait_for_failure(), 65, "{}", node.log());
    assert!(node.log().contains("restore the node's controlplane directory"), "{}", node.log());
    // The advice in the log works.
    fs::remove_dir_all(data.join("controlplane")).expect("the refused start has created this directory");
    fs::rename(&moved, data.join("controlplane")).expect("moved back");
    let mut node = Running::start(&data, &[]).ready();
    node.produce("kept", 100.0, 0.3);
    node.stop();
    // Without `meta.properties` and `ids.json`, the node does not choose new ids.
    let meta = data.join("controlplane/meta.properties");
    let text = fs::read(&meta).expect("the file exists");
    fs::remove_file(&meta).expect("removed");
    fs::remove_dir_all(data.join("run")).expect("removed");
    let mut node = Running::start(&data, &[]);
    assert_eq!(node.wait_for_failure(), 78, "{}", node.log());
    assert!(node.log().contains("has no meta.properties"), "{}", node.log());
    fs::write(&meta, text).expect("put back");
    let mut node = Running::start(&data, &[]).ready();
    node.stop();
}

/// All processes of a terminal get SIGHUP when it ends. Only the supervisor reacts, and stops the others in order.
#[test]
fn the_end_of_the_terminal_stops_a_node_that_nohup_does_not_protect() {
    let folder = tempfile::tempdir().unwrap();
    // The test itself may run under nohup.
    let mut node = Running::start_under(&folder.path().join("data"), &["env", "--default-signal=HUP"]).ready();
    node.produce("stopped", 100.0, 0.3);
    node.process.begin_stop(Signal::HUP).unwrap();
    node.wait_end();
    let mut node = Running::start_under(&folder.path().join("data"), &["nohup"]).ready();
    assert!(node.log().contains("clean=true first=false"), "{}", node.log());
    signal(node.process.id(), Signal::HUP);
    node.produce("stopped", 100.0, 0.3);
    node.stop();
}

/// Otherwise, a process whose supervisor was killed early would lock the node's files until someone kills it.
#[test]
fn a_process_whose_supervisor_has_ended_does_not_start() {
    let folder = tempfile::tempdir().unwrap();
    for part in ["dataplane", "controlplane"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.arg(part).arg("--data").arg(folder.path().join("data")).arg("--run-dir").arg(folder.path());
        // This process is not the parent of the new one.
        let output = command.args(["--supervisor", "2147483647"]).output().expect("it runs");
        assert!(!output.status.success());
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(log.contains("has ended"), "{log}");
        assert!(!folder.path().join("data").exists(), "the process created no directory");
    }
}

#[test]
fn an_ephemeral_node_starts_with_a_temporary_folder_that_is_too_long_for_a_socket() {
    let folder = tempfile::Builder::new().prefix(&"long".repeat(30)).tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(["start", "--ephemeral"]).env("TMPDIR", folder.path());
    let mut node = Running::spawn(command, 0, 0);
    node.wait_for_address();
    node.stop();
}

/// Without the brackets, librdkafka takes the port for a part of the address.
#[test]
fn an_ephemeral_node_prints_an_ipv6_address_in_brackets() {
    if let Err(error) = TcpListener::bind("[::1]:0") {
        return println!("skipped: no IPv6 on this host ({error})");
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(["start", "--ephemeral", "--listen=[::1]:0"]);
    let mut node = Running::spawn(command, 0, 0);
    node.wait_for_address();
    assert!(node.log().contains("{\"bootstrap\":\"[::1]:"));
    node.stop();
}

//! Checks on which CPUs the threads of a node may run: no other thread uses the CPU of a data core.

use crate::common;

use common::*;
use std::fs;

#[derive(Debug)]
struct Thread {
    process: String,
    name: String,
    /// The first thread of its process. The name does not tell: a new thread has its parent's name for a moment.
    is_first: bool,
    cpus: Vec<usize>,
    nice: i32,
}

/// Parses a list of CPUs such as "0-2,5".
fn cpu_list(text: &str) -> Vec<usize> {
    let number = |text: &str| text.trim().parse::<usize>().expect("a CPU");
    let range = |part: &str| match part.split_once('-') {
        Some((first, last)) => (number(first)..=number(last)).collect(),
        None => vec![number(part)],
    };
    text.split(',').flat_map(range).collect()
}

fn threads(process: &str, pid: u32) -> Vec<Thread> {
    let mut threads = Vec::new();
    for entry in fs::read_dir(format!("/proc/{pid}/task")).expect("it runs").flatten() {
        let read = |file: &str| fs::read_to_string(entry.path().join(file)).unwrap_or_default();
        let (status, stat) = (read("status"), read("stat"));
        let field = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        // The thread may have ended.
        let (Some(cpus), Some((_, rest))) = (field, stat.rsplit_once(')')) else { continue };
        let nice = rest.split_whitespace().nth(16).expect("a nice value").parse().expect("a number");
        threads.push(Thread {
            process: process.to_owned(),
            name: read("comm").trim().to_owned(),
            is_first: entry.file_name().to_str() == Some(&pid.to_string()),
            cpus: cpu_list(cpus),
            nice,
        });
    }
    threads
}

/// The CPUs of a node's first data core.
fn data_core(node: &Running) -> Vec<usize> {
    let threads = threads("dataplane", node.part("dataplane").expect("it runs"));
    threads.into_iter().find(|thread| thread.is_first).expect("a data core").cpus
}

/// Nodes of other tests may use all other CPUs. Then the log says that the nodes share a CPU.
#[test]
fn two_nodes_use_different_cpus_or_log_that_they_share_one() {
    let folder = tempfile::tempdir().unwrap();
    let start = |name: &str| Running::start(&folder.path().join(name), &["durability=\"cache\""]).ready();
    let (mut first, mut second) = (start("first"), start("second"));
    let cores = [&first, &second].map(data_core);
    let shares = second.log().contains("use the same CPUs");
    assert!(cores[0] != cores[1] || shares, "{cores:?}: {}", second.log());
    // A restarted data plane gets the same CPU.
    second.kill_part("dataplane");
    until("a restarted data plane", || second.log().contains("recovered").then_some(()));
    assert_eq!(data_core(&second), cores[1]);
    first.stop();
    second.stop();
}

/// The data plane restricts its first thread to one CPU, and must not take that one for all CPUs of the process.
#[test]
fn a_node_starts_on_all_cpus_that_its_setting_names() {
    let folder = tempfile::tempdir().unwrap();
    let status = fs::read_to_string("/proc/self/status").expect("it runs");
    let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).expect("a list of CPUs");
    let cores = format!("cores={:?}", cpu_list(allowed));
    let mut node = Running::start(&folder.path().join("data"), &[&cores, "durability=\"cache\""]).ready();
    node.stop();
}

#[test]
fn no_other_thread_runs_on_the_cpu_of_a_data_core() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--console", "--console-listen=127.0.0.1:0"];
    let mut node = Running::start_with_flags(&folder.path().join("data"), &flags, &["durability=\"cache\""]).ready();
    let port = until("the console", || node.log().split_once("http://127.0.0.1:")?.1.lines().next()?.parse().ok());
    http_get(port, "/").expect("the console has started");
    // Flushes start the threads that write to the device.
    node.produce("placed", 500.0, 0.5);
    let mut all = threads("start", node.process.id());
    for part in ["dataplane", "controlplane", "console"] {
        all.extend(threads(part, node.part(part).expect("it runs")));
    }
    let allowed = rustix::thread::sched_getaffinity(None).expect("an affinity").count() as usize;
    let is_core = |thread: &&Thread| thread.process == "dataplane" && thread.is_first;
    let cores: Vec<&Thread> = all.iter().filter(is_core).collect();
    assert_eq!(cores.len(), 1, "this node has one data core: {all:?}");
    let core = &cores[0].cpus;
    // The test itself may run with another nice value.
    let own = rustix::process::getpriority_process(None).expect("a nice value");
    assert_eq!((core.len(), cores[0].nice), (1, own), "the thread has one CPU and normal priority");
    let others = all.iter().filter(|thread| !is_core(thread));
    for thread in others {
        if allowed > 1 {
            assert!(!thread.cpus.contains(&core[0]), "{thread:?} may run on the data core {core:?}");
        } else if thread.process != "start" && !thread.name.starts_with("iou-") {
            assert!(thread.nice > own, "{thread:?} does not give way to the data core");
        }
    }
    node.stop();
}

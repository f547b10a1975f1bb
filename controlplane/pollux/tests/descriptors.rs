//! What a node logs when one of its processes has no file descriptors left.

use crate::common;

use common::*;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use std::net::{Ipv4Addr, TcpStream};

/// Keeps a process from opening files until this is dropped.
struct Exhausted {
    pid: Pid,
    old: Rlimit,
}

impl Exhausted {
    fn new(pid: u32) -> Exhausted {
        let pid = Pid::from_raw(pid as i32).expect("a process id");
        // Only the soft limit changes. Without root, the hard limit could not be raised again.
        let none = Rlimit { current: Some(3), maximum: getrlimit(Resource::Nofile).maximum };
        let old = prlimit(Some(pid), Resource::Nofile, none).expect("the process belongs to this user");
        Exhausted { pid, old }
    }
}

impl Drop for Exhausted {
    fn drop(&mut self) {
        let _over_with_its_process = prlimit(Some(self.pid), Resource::Nofile, self.old);
    }
}

/// Counts the lines of the log that have all these words.
fn lines(node: &Running, words: &[&str]) -> usize {
    node.log().lines().filter(|line| words.iter().all(|word| line.contains(word))).count()
}

fn wait_for_lines(node: &Running, count: usize, words: &[&str]) {
    until(&format!("{count} lines with {words:?}"), || (lines(node, words) >= count).then_some(()));
}

fn connect(port: u16) -> TcpStream {
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("the listener's backlog has room")
}

#[test]
fn the_log_says_when_too_many_files_are_open_and_when_that_is_over() {
    const BEGINS: &str = "too many open files";
    const OVER: &str = "the error was: too many open files";
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &[]).ready();
    let part = |name| node.part(name).expect("it runs");
    for outage in 1..=2 {
        let exhausted = Exhausted::new(part("dataplane"));
        let _waits = connect(node.port);
        wait_for_lines(&node, 2 * outage - 1, &["Kafka clients", BEGINS]);
        let failures = || {
            let page = node.metrics();
            let values = page.lines().filter(|line| line.starts_with("pollux_accept_errors_total{"));
            values.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok()).sum::<f64>()
        };
        let before = failures();
        until("more attempts", || (failures() >= before + 5.0).then_some(()));
        drop(exhausted);
        if outage == 1 {
            // The same for the other two listeners. The supervisor forwards HTTP requests to the control plane.
            let exhausted = Exhausted::new(part("controlplane"));
            node.http("/ready").expect("the port answers");
            wait_for_lines(&node, 1, &["listener=\"controlplane\"", BEGINS]);
            drop(exhausted);
            let exhausted = Exhausted::new(node.process.id());
            let _waits = connect(node.metrics);
            wait_for_lines(&node, 1, &["listener=\"metrics\"", BEGINS]);
            drop(exhausted);
            wait_for_lines(&node, 1, &["listener=\"controlplane\"", OVER]);
            wait_for_lines(&node, 1, &["listener=\"metrics\"", OVER]);
        }
        wait_for_lines(&node, outage, &["Kafka clients", OVER]);
        node.client().call(3, &perf::client::api_versions_request()).expect("clients are served again");
    }
    node.stop();
    // The listener for clients failed twice, and the two others once. The end of each failure has both texts.
    assert_eq!((lines(&node, &[BEGINS]), lines(&node, &[OVER])), (8, 4), "{}", node.log());
}

//! A process that runs out of file descriptors. This test has a process of its own, because the limit holds for all of
//! it.

#[expect(dead_code, reason = "the other test executable uses the rest")]
mod common;

use common::kernel_node;
use pollux_net::{Close, Streams};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

#[test]
fn accepting_continues_when_there_are_descriptors_again() {
    let (mut node, address) = kernel_node(1 << 20);
    let first = TcpStream::connect(address).unwrap();
    let stream = node.next_stream();
    let second = TcpStream::connect(address).unwrap();
    let old = getrlimit(Resource::Nofile);
    // The system gives out the lowest free descriptor, so all below this one are in use.
    let free = std::fs::File::open("/dev/null").unwrap().as_raw_fd() as u64;
    setrlimit(Resource::Nofile, Rlimit { current: Some(free), ..old }).unwrap();
    node.until("the failure", |node| node.accept_failures > 0);
    let (start, before, turns) = (Instant::now(), node.accept_failures, node.turns);
    while start.elapsed() < Duration::from_millis(350) {
        node.turn();
        node.wait(Duration::from_millis(50));
    }
    assert!(node.accept_failures > before, "the listener tries again");
    assert!(node.accept_failures - before <= 5 && node.turns - turns < 40, "the loop does not spin");
    node.streams.close(stream, Close::Now);
    node.until("the second client", |node| node.opened.len() == 2);
    setrlimit(Resource::Nofile, old).unwrap();
    assert!(second.peer_addr().is_ok());
    drop(first);
}

//! A control plane that reads slowly or not at all. Requests for it must not fill the memory of the data plane, and
//! produce and fetch continue.

use crate::common;

use arena::SharedPages;
use bytes::{Bytes, BytesMut};
use common::*;
use counters::{Counter, readings};
use link::{ToControlPlane, ToDataplane};
use std::io::Write;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use wire::encode_request;
use wire::messages::*;

/// Bytes of a request that fits into one message to the control plane, and of one that does not.
const SMALL: usize = 120_000;
const LARGE: usize = 1_200_000;

/// Held by tests that measure the memory of this process or use much of it, so that they run one after the other.
static MEMORY: Mutex<()> = Mutex::new(());

fn measuring() -> MutexGuard<'static, ()> {
    MEMORY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Resident memory of this process, which includes the data plane.
fn resident() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4096
}

fn request(bytes: usize) -> Bytes {
    use sync_group_request::SyncGroupRequestAssignment;
    let assignment = Bytes::from(vec![1; bytes]);
    let assignments = vec![SyncGroupRequestAssignment { assignment, ..Default::default() }];
    let request = SyncGroupRequest { group_id: "g".into(), assignments, ..Default::default() };
    let mut out = BytesMut::new();
    encode_request(&mut out, 3, 1, Some("test"), &request).unwrap();
    out.freeze()
}

#[test]
fn memory_stays_limited_while_the_control_plane_reads_nothing() {
    let directory = TempDir::new().unwrap();
    // The limit: twice the credit, because a request is kept until its answer comes and is also in the link's buffer.
    // In addition the receive memory, and as much outside it. The clients send 24 MB.
    ask_the_deaf(&directory, (200, SMALL), 100 << 20, |count| count(Counter::LinkNoCredit) > 0);
}

#[test]
fn large_requests_take_only_their_own_memory_while_the_control_plane_reads_nothing() {
    let directory = TempDir::new().unwrap();
    // The limit: the memory for large requests, the first bytes of all other requests, and the receive memory. The
    // clients send 96 MB.
    let grown_max = link::LARGE_REQUESTS_BYTES_MAX as u64 + (64 << 20);
    let enough = link::LARGE_REQUESTS_BYTES_MAX / LARGE * 9 / 10 * link::FORWARD_OVERHEAD_BYTES;
    ask_the_deaf(&directory, (80, LARGE), grown_max, |count| count(Counter::LinkForwarded) >= enough as u64);
}

/// Many clients send requests to a control plane that reads nothing, until `is_full` is true for the counters. Produce
/// and fetch must continue.
fn ask_the_deaf(
    directory: &TempDir,
    (clients, bytes): (usize, usize),
    grown_max: u64,
    is_full: impl Fn(&dyn Fn(Counter) -> u64) -> bool,
) {
    let _measuring = measuring();
    let dataplane = start(directory.path(), true, &["cores=2"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 2);
    let words: counters::Words = Arc::new(SharedPages::open(&directory.path().join("counters")).unwrap());
    let sum = |counter| readings(&words).iter().map(|core| core.get(counter)).sum::<u64>();
    let mut good = Client::connect(&dataplane);
    assert_eq!(good.produce(0, records(&["before"])).error_code, 0);
    let before = resident();
    let request = request(bytes);
    // The data plane may stop reading, or close the connection.
    let send = |_| {
        let mut client = Client::connect(&dataplane);
        client.socket.set_write_timeout(Some(Duration::from_millis(100))).unwrap();
        let _ = client.socket.write_all(&request);
        client
    };
    let clients: Vec<Client> = (0..clients).map(send).collect();
    let began = Instant::now();
    while !is_full(&sum) {
        assert!(began.elapsed() < DEADLINE, "the limits are not reached");
        assert_eq!(good.produce(1, records(&["meanwhile"])).error_code, 0);
    }
    for _ in 0..50 {
        assert_eq!(good.produce(0, records(&["meanwhile"])).error_code, 0, "produce continues");
        assert_eq!(good.fetch(0, 0, 0).error_code, 0, "fetch continues");
    }
    let under_way = sum(Counter::LinkForwarded);
    assert!(under_way <= link::FORWARD_CREDIT_BYTES as u64, "{under_way} bytes wait for answers");
    let grown = resident().saturating_sub(before);
    assert!(grown < grown_max, "the process has grown by {} MiB", grown >> 20);
    drop(clients);
    drop(plane);
    // The next control plane gets none of the old requests, and the node stops cleanly.
    let plane = ControlPlane::connect(directory.path());
    let began = Instant::now();
    while sum(Counter::LinkForwarded) > 0 {
        assert!(began.elapsed() < DEADLINE, "the credit is not released");
        assert_eq!(good.produce(0, records(&["afterwards"])).error_code, 0);
    }
    plane.stop(dataplane);
}

/// A node that is told to stop while the control plane has not read the requests of many clients.
fn stopping(directory: &TempDir) -> (Dataplane, ControlPlane, Vec<Client>) {
    let dataplane = start(directory.path(), true, &["cores=2"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 2);
    let words: counters::Words = Arc::new(SharedPages::open(&directory.path().join("counters")).unwrap());
    let request = request(SMALL);
    let mut clients: Vec<Client> = (0..60).map(|_| Client::connect(&dataplane)).collect();
    for client in &mut clients {
        client.socket.set_write_timeout(Some(DEADLINE)).unwrap();
        client.socket.write_all(&request).unwrap();
    }
    let forwarded = || readings(&words).iter().map(|core| core.get(Counter::LinkForwarded)).sum::<u64>();
    let began = Instant::now();
    while forwarded() < 5 << 20 {
        assert!(began.elapsed() < DEADLINE, "{} bytes wait for answers", forwarded());
        std::thread::yield_now();
    }
    plane.say(ToDataplane::Stop);
    let mut good = Client::connect(&dataplane);
    // The client gets an error, or no answer if the partition's core has ended already.
    good.socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    while good.try_produce(1, records(&["still"])).is_ok_and(|answer| answer.error_code == 0) {
        assert!(began.elapsed() < DEADLINE, "the node does not stop");
    }
    (dataplane, plane, clients)
}

/// The control plane asks for the body of a large request, and gets it in parts.
#[test]
fn the_body_of_a_large_request_comes_in_parts() {
    let _measuring = measuring();
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=2"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    for bytes in [SMALL + 20_000, LARGE, 6 << 20] {
        let mut client = Client::connect(&dataplane);
        let request = request(bytes);
        let sending = request.clone();
        let mut socket = client.socket.try_clone().unwrap();
        let writer = std::thread::spawn(move || socket.write_all(&sending).unwrap());
        let (large, body_bytes) = loop {
            if let ToControlPlane::ForwardLarge { request, body_bytes } = plane.next() {
                break (request, body_bytes as usize);
            }
        };
        writer.join().unwrap();
        // A small request of another client does not wait for the body.
        let mut other = Client::connect(&dataplane);
        other.socket.write_all(&self::request(10)).unwrap();
        let ToControlPlane::Forward(small) = plane.wait(|up| matches!(up, ToControlPlane::Forward(_))) else {
            unreachable!("just looked")
        };
        plane.say(ToDataplane::Answer { id: small.id, response: Some(Bytes::from_static(b"small")) });
        assert_eq!(other.frame(), b"small");

        plane.say(ToDataplane::SendBody { id: large.id });
        let mut body = Vec::new();
        while body.len() < body_bytes {
            let ToControlPlane::BodyPart { id, bytes } = plane.next() else { continue };
            assert_eq!(id, large.id);
            body.extend_from_slice(&bytes);
        }
        assert!(request.ends_with(&body) && body.len() > bytes, "{} bytes", body.len());
        let parts: Vec<Bytes> = (0..40).map(|n| Bytes::from(vec![n; link::PART_BYTES])).collect();
        for part in &parts {
            plane.say(ToDataplane::AnswerPart { id: large.id, bytes: part.clone() });
        }
        plane.say(ToDataplane::Answer { id: large.id, response: Some(Bytes::from_static(b"end")) });
        assert!(client.frame() == [parts.concat().as_slice(), b"end"].concat());
    }
    plane.stop(dataplane);
}

#[test]
fn a_stopped_data_plane_ends_when_the_control_plane_has_read_everything() {
    let directory = TempDir::new().unwrap();
    let (dataplane, mut plane, clients) = stopping(&directory);
    // The storage stops within milliseconds. The unread messages are much longer than the buffer of a socket.
    let closed = Instant::now();
    while closed.elapsed() < Duration::from_millis(300) {
        assert!(!dataplane.thread.is_finished(), "the data plane ends before the control plane has read everything");
        std::thread::yield_now();
    }
    let mut requests = 0;
    plane.wait(|up| {
        requests += usize::from(matches!(up, ToControlPlane::Forward(_)));
        matches!(up, ToControlPlane::Stopped)
    });
    assert_eq!(requests, clients.len(), "the messages before the stop are read first");
    dataplane.thread.join().unwrap();
}

#[test]
fn a_stop_waits_only_for_a_limited_time() {
    let directory = TempDir::new().unwrap();
    let (dataplane, plane, clients) = stopping(&directory);
    let began = Instant::now();
    while !dataplane.thread.is_finished() {
        assert!(began.elapsed() < DEADLINE, "the data plane waits for ever");
        std::thread::sleep(Duration::from_millis(5));
    }
    dataplane.thread.join().unwrap();
    drop((plane, clients));
}

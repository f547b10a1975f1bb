//! The control plane asks the data plane to read all sockets. It gets all requests that have arrived, and then the
//! answer.

use crate::common;

use arena::SharedPages;
use bytes::{Bytes, BytesMut};
use common::*;
use counters::{Counter, Words, readings};
use link::{ToControlPlane, ToDataplane};
use std::io::Write;
use std::sync::Arc;
use std::time::Instant;
use tempfile::TempDir;
use wire::messages::sync_group_request::SyncGroupRequestAssignment;
use wire::messages::{HeartbeatRequest, SyncGroupRequest};
use wire::{Request, encode_request};

const CLIENTS: usize = 200;
const ROUNDS: u64 = 20;
/// Bytes of each client's request. Together they use up the link's credit.
const LARGE: usize = 120_000;

fn frame<R: Request>(version: i16, request: &R) -> Bytes {
    let mut out = BytesMut::new();
    encode_request(&mut out, version, 1, Some("test"), request).unwrap();
    out.freeze()
}

fn clients(dataplane: &Dataplane) -> Vec<Client> {
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| Client::connect(dataplane)).collect();
    assert!(clients.iter_mut().all(is_served), "every client has its core");
    clients
}

fn send(clients: &mut [Client], request: &[u8]) {
    for client in clients {
        client.socket.write_all(request).unwrap();
    }
}

/// Asks the data plane to read all sockets. Returns the ids of the requests that come before the answer.
fn read_all(plane: &mut ControlPlane, number: u64) -> Vec<u64> {
    plane.say(ToDataplane::DrainSockets(number));
    let mut ids = Vec::new();
    plane.wait(|up| {
        if let ToControlPlane::Forward(forward) = up {
            ids.push(forward.id);
        }
        *up == ToControlPlane::SocketsDrained(number)
    });
    ids
}

fn answer(plane: &mut ControlPlane, ids: &[u64]) {
    for id in ids {
        plane.say(ToDataplane::Answer { id: *id, response: Some(Bytes::from_static(b"answer")) });
    }
}

#[test]
fn requests_that_have_arrived_come_before_the_answer() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=2"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let mut clients = clients(&dataplane);
    let heartbeat = frame(4, &HeartbeatRequest { group_id: "g".into(), ..Default::default() });
    for round in 0..ROUNDS {
        send(&mut clients, &heartbeat);
        let ids = read_all(&mut plane, round);
        assert_eq!(ids.len(), CLIENTS, "round {round}");
        answer(&mut plane, &ids);
    }
    plane.stop(dataplane);
}

#[test]
fn the_answer_does_not_wait_for_requests_without_credit() {
    let directory = TempDir::new().unwrap();
    let dataplane = start(directory.path(), true, &["cores=2"]);
    let mut plane = ControlPlane::connect(directory.path());
    plane.state(10, 0, 1);
    let words: Words = Arc::new(SharedPages::open(&directory.path().join("counters")).unwrap());
    let waiting = || readings(&words).iter().map(|core| core.get(Counter::LinkNoCredit)).sum::<u64>();
    let mut clients = clients(&dataplane);
    let assignment = Bytes::from(vec![1; LARGE]);
    let assignments = vec![SyncGroupRequestAssignment { assignment, ..Default::default() }];
    send(&mut clients, &frame(3, &SyncGroupRequest { group_id: "g".into(), assignments, ..Default::default() }));
    let began = Instant::now();
    while waiting() == 0 {
        assert!(began.elapsed() < DEADLINE, "no request waits for credit");
        std::thread::yield_now();
    }
    let mut ids = read_all(&mut plane, 1);
    let mut answered = ids.len();
    assert!(answered < CLIENTS, "the credit was enough for all {answered} requests");
    // Answers release credit, and the other requests come.
    while answered < CLIENTS {
        assert!(began.elapsed() < DEADLINE, "only {answered} requests have come");
        answer(&mut plane, &ids);
        ids = read_all(&mut plane, 2);
        answered += ids.len();
    }
    answer(&mut plane, &ids);
    plane.stop(dataplane);
}

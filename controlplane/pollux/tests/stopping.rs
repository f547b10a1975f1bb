//! A clean stop under load. Acknowledged records are stored, and refused ones are not.

use crate::common;

use common::records::*;
use common::*;
use perf::client::{CallError, Connection, api_versions_request, fetch_request, produce_request};
use std::collections::{HashSet, VecDeque};
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use wire::messages::{ListGroupsRequest, ProduceRequest};

const TOPIC: &str = "stopped";
const PARTITIONS: i32 = 4;
const WRITERS: u32 = 8;
/// Requests of one writer that are not answered yet.
const PIPELINED: usize = 16;
const STOPS: u32 = 3;
/// Records that are acknowledged before the stop.
const BEFORE_STOP: usize = 1000;
/// Deadline for a response.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

/// Requests that a flooding client sends at once.
const FLOOD: i32 = 2000;

/// The results of the produce requests.
#[derive(Default)]
struct ProduceResults {
    acknowledged: Vec<u64>,
    refused: Vec<u64>,
}

fn partition_of(value: u64) -> i32 {
    (value % PARTITIONS as u64) as i32
}

fn request(value: u64) -> ProduceRequest {
    produce_request(TOPIC, partition_of(value), one_record(&value.to_be_bytes()).into(), -1, ANSWER_TIME_MAX)
}

/// Produces records with unique values until the node closes the connection.
fn write(address: SocketAddr, first: u64, acknowledged: &AtomicUsize) -> ProduceResults {
    let mut node = Connection::open(address, ANSWER_TIME_MAX).expect("a connection");
    let (mut results, mut out, mut next) = (ProduceResults::default(), VecDeque::new(), first);
    loop {
        while out.len() < PIPELINED {
            match node.send(9, &request(next)) {
                Ok(correlation) => out.push_back((correlation, next)),
                Err(CallError::Io(_) | CallError::Closed) => break,
                Err(other) => panic!("{other}"),
            }
            next += 1;
        }
        let Some((correlation, value)) = out.pop_front() else { return results };
        match node.receive::<ProduceRequest>(9, correlation) {
            Ok(answer) if answer.responses[0].partition_responses[0].error_code == 0 => {
                acknowledged.fetch_add(1, Ordering::Relaxed);
                results.acknowledged.push(value);
            }
            Ok(_) => results.refused.push(value),
            // The connection is closed, and the results of the unanswered requests are unknown.
            Err(CallError::Io(_) | CallError::Closed) => return results,
            Err(other) => panic!("{other}"),
        }
    }
}

fn stored(node: &mut Connection) -> HashSet<u64> {
    let mut found = HashSet::new();
    for partition in 0..PARTITIONS {
        for (_, value) in read(node, TOPIC, partition, 0).expect("the partition can be read") {
            assert!(
                found.insert(u64::from_be_bytes(value.try_into().expect("a value of 8 bytes"))),
                "each value is stored once"
            );
        }
    }
    found
}

/// The node must not refuse records that it has begun to write. A producer without sequence numbers would send them
/// again, and they would be stored twice.
#[test]
fn a_refused_record_is_not_stored_during_a_stop() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut all = ProduceResults::default();
    for stop in 0..STOPS {
        let mut node = Running::start(&data, &[]).ready();
        if stop == 0 {
            create_topic(&mut node.client(), TOPIC, PARTITIONS);
        }
        let (address, acknowledged) = (node.address(), AtomicUsize::new(0));
        let results: Vec<ProduceResults> = std::thread::scope(|scope| {
            let writer = |number: u32| u64::from(stop * WRITERS + number) << 32;
            let acknowledged = &acknowledged;
            let writers: Vec<_> =
                (0..WRITERS).map(|number| scope.spawn(move || write(address, writer(number), acknowledged))).collect();
            until("records before the stop", || (acknowledged.load(Ordering::Relaxed) >= BEFORE_STOP).then_some(()));
            node.stop();
            writers.into_iter().map(|writer| writer.join().expect("it ends")).collect()
        });
        for mut one in results {
            all.acknowledged.append(&mut one.acknowledged);
            all.refused.append(&mut one.refused);
        }
    }
    let mut node = Running::start(&data, &[]).ready();
    let stored = stored(&mut node.client());
    let lost = all.acknowledged.iter().filter(|value| !stored.contains(value)).count();
    let kept = all.refused.iter().filter(|value| stored.contains(value)).count();
    println!("{} acknowledged, {} refused, {} stored", all.acknowledged.len(), all.refused.len(), stored.len());
    assert_eq!((lost, kept), (0, 0), "no acknowledged record is lost, and no refused one is stored");
    node.stop();
}

/// Sends requests without a pause until the node closes the connection, and ignores the responses.
fn flood<R: wire::Request>(address: SocketAddr, version: i16, request: &R) {
    let mut frames = Default::default();
    for correlation in 0..FLOOD {
        wire::encode_request(&mut frames, version, correlation, None, request).expect("a frame");
    }
    let mut node = TcpStream::connect(address).expect("a connection");
    let mut answers = node.try_clone().expect("the same socket");
    std::thread::scope(|scope| {
        scope.spawn(move || std::io::copy(&mut answers, &mut std::io::sink()));
        while node.write_all(&frames).is_ok() {}
    });
}

/// Some clients never read their responses. Others flood the data plane and the control plane with requests.
#[test]
fn badly_behaved_clients_do_not_delay_a_stop() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut node = Running::start(&data, &[]).ready();
    node.produce(TOPIC, 2000.0, 2.0);
    let mut unread: Vec<Connection> = (0..8).map(|_| node.client()).collect();
    for client in &mut unread {
        for _ in 0..64 {
            client.send(11, &fetch_request(TOPIC, 0, 0, 4 << 20, Duration::ZERO)).expect("sent");
        }
    }
    let address = node.address();
    let mut floods = Vec::new();
    for _ in 0..4 {
        floods.push(std::thread::spawn(move || flood(address, 3, &api_versions_request())));
        floods.push(std::thread::spawn(move || flood(address, 5, &ListGroupsRequest::default())));
    }
    for api in ["ApiVersions", "ListGroups"] {
        let line = format!("pollux_request_seconds_count{{api=\"{api}\"}} ");
        let answered = || Some(node.metrics().split_once(&line)?.1.lines().next()?.parse::<f64>().ok()? > 10.0);
        until("clients that flood the node", || answered().filter(|enough| *enough));
    }
    let start = Instant::now();
    node.stop();
    assert!(start.elapsed() < STOP_TIME_MAX, "{:?}", start.elapsed());
    floods.into_iter().for_each(|flood| flood.join().expect("the client ends with the node"));
    let mut next = Running::start(&data, &[]).ready();
    assert!(next.log().contains("clean=true first=false"), "{}", next.log());
    next.stop();
}

#[test]
fn may_stop_gives_up_on_a_cluster_that_stays_silent() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let line =
        format!("cluster may-stop 1 --wait=24h --max-silence=1s --timeout=100ms -b {}", silent.local_addr().unwrap());
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(line.split(' '));
    let began = Instant::now();
    let finished = harness::process::run(command, &line, b"", PATIENCE).expect("it ends");
    assert!(finished.code == Some(1) && began.elapsed() >= Duration::from_secs(1), "{finished:?}");
}

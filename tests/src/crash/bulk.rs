//! Creates and deletes many topics while processes are killed. A topic whose creation was acknowledged must exist and
//! accept a record. A topic whose deletion was acknowledged must be gone.

use crate::Result;
use base::WallMillis;
use client::connection::{CallError, Connection};
use harness::{produce, topics};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{DeleteTopicsRequest, MetadataRequest, ProduceRequest};
use wire::{ErrorCode, KafkaString};

const ANSWER: Duration = Duration::from_secs(20);
/// How long one round may take, including restarts.
const STUCK: Duration = Duration::from_secs(90);
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    bulks: AtomicU64,
    fault: Mutex<Option<String>>,
}

pub struct BulkProducer {
    shared: Arc<Shared>,
    count: usize,
    thread: Option<JoinHandle<()>>,
}

impl BulkProducer {
    pub fn start(address: SocketAddr, count: usize) -> Result<BulkProducer> {
        let shared = Arc::new(Shared::default());
        let own = shared.clone();
        let thread = std::thread::Builder::new().name("bulk".into()).spawn(move || {
            while !own.stop.load(Ordering::Acquire) {
                let number = own.bulks.load(Ordering::Relaxed);
                if let Err(fault) = one(address, number, count) {
                    *own.fault.lock().expect("nobody panics with it") = Some(format!("bulk {number}: {fault}"));
                    return;
                }
                own.bulks.fetch_add(1, Ordering::Relaxed);
            }
        })?;
        Ok(BulkProducer { shared, count, thread: Some(thread) })
    }

    /// Prints the number of rounds, or returns the error that ended them.
    pub fn tell(&self) -> Result<()> {
        if let Some(fault) = self.shared.fault.lock().map_err(|_| "the thread of bulks panicked")?.clone() {
            return Err(fault.into());
        }
        let bulks = self.shared.bulks.load(Ordering::Relaxed);
        println!("  {bulks} times {} topics created, written to and deleted", self.count);
        Ok(())
    }

    pub fn finish(mut self) -> Result<()> {
        self.end()?;
        self.tell()
    }

    fn end(&mut self) -> Result<()> {
        self.shared.stop.store(true, Ordering::Release);
        self.thread.take().map_or(Ok(()), |thread| thread.join().map_err(|_| "the thread of bulks panicked".into()))
    }
}

impl Drop for BulkProducer {
    fn drop(&mut self) {
        // If the run has failed, its own error is reported.
        let _ = self.end();
    }
}

/// Creates topics, writes a record to each, and deletes them. Repeats each step until it is acknowledged.
fn one(address: SocketAddr, number: u64, count: usize) -> Result<()> {
    let names: Vec<KafkaString> =
        (0..count).map(|one| KafkaString::from(format!("bulk-{number}-{one}").as_str())).collect();
    let mut create = topics::creation_of_all(names.iter().map(KafkaString::as_str), 1);
    create.timeout_ms = 15_000;
    attempt(address, "creation", |connection| {
        let answer = connection.call(7, &create)?;
        all(answer.topics.iter().map(|topic| topic.error_code), ErrorCode::TopicAlreadyExists)
    })?;
    let produce = produce_to(&names);
    attempt(address, "a record", |connection| {
        let answer = connection.call(11, &produce)?;
        all(answer.responses.iter().flat_map(|t| &t.partition_responses).map(|p| p.error_code), ErrorCode::None)
    })?;
    expect_known(address, &names, ErrorCode::None)?;
    let delete = DeleteTopicsRequest { topic_names: names.clone(), timeout_ms: 15_000, ..Default::default() };
    attempt(address, "deletion", |connection| {
        let answer = connection.call(5, &delete)?;
        all(answer.responses.iter().map(|topic| topic.error_code), ErrorCode::UnknownTopicOrPartition)
    })?;
    // A data plane that restarts without its control plane answers from its saved view, which may be 10 s old. The
    // control plane corrects that when it is back.
    expect_known(address, &names, ErrorCode::UnknownTopicOrPartition)
}

fn produce_to(names: &[KafkaString]) -> ProduceRequest {
    let batch: bytes::Bytes = produce::one_record_at(WallMillis(1), b"bulk").into();
    produce::request_for_topics(names.iter().map(|name| produce::topic_data(name, [(0, batch.clone())])), ANSWER / 2)
}

/// Waits until Metadata returns this error code for all topics.
fn expect_known(address: SocketAddr, names: &[KafkaString], wanted: ErrorCode) -> Result<()> {
    let topic = |name: &KafkaString| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
    // Otherwise the request would create the topic again.
    let request = MetadataRequest {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    attempt(address, wanted.name(), |connection| {
        let answer = connection.call(12, &request)?;
        let code = |code: i16| if code == wanted.code() { Ok(()) } else { Err(End::Again(format!("answers {code}"))) };
        answer.topics.iter().try_for_each(|topic| code(topic.error_code))
    })
}

enum End {
    Again(String),
    Fault(String),
}

impl From<CallError> for End {
    fn from(error: CallError) -> End {
        End::Again(error.to_string())
    }
}

/// Each code must be a success, or say that an earlier attempt succeeded.
fn all(codes: impl Iterator<Item = i16>, done_before: ErrorCode) -> std::result::Result<(), End> {
    let mut again = None;
    for code in codes {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => {}
            Some(error) if error == done_before => {}
            Some(error) if error.is_retriable() => again = Some(error.name()),
            _ => return Err(End::Fault(format!("error {code}"))),
        }
    }
    again.map_or(Ok(()), |name| Err(End::Again(name.to_owned())))
}

/// Repeats the request on new connections until it succeeds.
fn attempt(
    address: SocketAddr,
    what: &str,
    mut act: impl FnMut(&mut Connection) -> std::result::Result<(), End>,
) -> Result<()> {
    let until = Instant::now() + STUCK;
    loop {
        let end = Connection::open(address, ANSWER).map_err(End::from).and_then(|mut connection| act(&mut connection));
        match end {
            Ok(()) => return Ok(()),
            Err(End::Again(reason)) if Instant::now() >= until => return Err(format!("{what}: {reason}").into()),
            Err(End::Again(_)) => std::thread::sleep(BETWEEN_ATTEMPTS),
            Err(End::Fault(fault)) => return Err(format!("{what}: {fault}").into()),
        }
    }
}

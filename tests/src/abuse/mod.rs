//! Runs hostile clients, full disks and idle hours against a Pollux node. Other clients must not notice, nothing may
//! leak, and no acknowledged record may be lost.
//!
//! The executable `abuse` calls this module. A client that behaves well (`behaved`) runs beside the hostile ones, and
//! its errors and its longest wait count in every verdict.

pub mod behaved;
pub mod bombs;
pub mod connections;
pub mod frames;
pub mod full;
mod groups;
pub mod handshakes;
pub mod hosts_disk;
pub mod idle;
pub mod many;
pub mod neighbours;
pub mod quotas;
pub mod share;
mod transactions;
pub mod tricklers;

use crate::Result;
use base::SortedSet;
use harness::{BrokerProcess, usage};
use perf::client::{CallError, Connection};
use std::net::SocketAddr;
use std::time::Duration;
use wire::KafkaString;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{DeleteTopicsRequest, MetadataRequest};

pub const PATIENCE: Duration = Duration::from_secs(30);
pub const MIB: u64 = 1 << 20;

/// Memory and file descriptors that the processes of a node use at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    pub pids: SortedSet<u32>,
    pub resident: u64,
    /// Open file descriptors of all processes. A connection on a port counts as one, so that its leak shows too.
    pub descriptors: usize,
}

pub fn held(broker: &dyn BrokerProcess) -> Result<Held> {
    let pids = broker.pids()?;
    let usage = usage::usage(&pids)?;
    let mut descriptors = broker.connections_on_ports()?;
    for pid in &pids {
        descriptors += std::fs::read_dir(format!("/proc/{pid}/fd"))?.count();
    }
    Ok(Held { pids: pids.into_iter().collect(), resident: usage.resident_bytes, descriptors })
}

impl Held {
    /// Checks that the same processes run as before, so none has crashed and been restarted.
    pub fn expect_same_processes(&self, before: &Held, broker: &dyn BrokerProcess) -> Result<()> {
        if self.pids == before.pids {
            return Ok(());
        }
        Err(format!("processes {:?} were {:?}\n{}", self.pids, before.pids, broker.log_tail()).into())
    }
}

/// Returns the id of an existing topic.
pub fn topic_id(address: SocketAddr, name: &str) -> Result<base::Uuid> {
    let mut connection = Connection::open(address, PATIENCE)?;
    let topic = MetadataRequestTopic { name: Some(KafkaString::from(name)), ..Default::default() };
    let answer = connection.call(12, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() })?;
    Ok(answer.topics.first().ok_or("a topic was asked for")?.topic_id)
}

pub fn delete_topic(address: SocketAddr, name: &str) -> Result<()> {
    let mut connection = Connection::open(address, PATIENCE)?;
    let names = vec![KafkaString::from(name)];
    let answer =
        connection.call(5, &DeleteTopicsRequest { topic_names: names, timeout_ms: 20_000, ..Default::default() })?;
    match answer.responses.first().map(|topic| topic.error_code) {
        Some(0) => Ok(()),
        code => Err(format!("deleting {name} answers {code:?}").into()),
    }
}

/// Returns whether the other end closed the connection. Answers before that are ignored.
pub fn ends(connection: &mut Connection) -> bool {
    end_of(connection).1
}

/// Returns how many answers arrive before the connection ends, and whether it ends.
pub fn end_of(connection: &mut Connection) -> (usize, bool) {
    let mut answers = 0;
    loop {
        match connection.receive_frame() {
            Ok(_) => answers += 1,
            Err(CallError::TimedOut) => return (answers, false),
            Err(_) => return (answers, true),
        }
    }
}

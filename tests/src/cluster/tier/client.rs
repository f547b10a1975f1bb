//! A client of the only partition of a topic. It tries the nodes in turn, until it meets the leader or the coordinator.

use crate::node::{NODE_PATIENCE, succeeded};
use crate::{Result, wait};
use client::connection::{Connection, fetch_request};
use harness::cluster::{RECOVERY, eventually};
use std::net::SocketAddr;
use std::time::Duration;
use wire::messages::FetchRequest;
use wire::messages::fetch_response::PartitionData;
use wire::messages::list_offsets_response::ListOffsetsPartitionResponse;
use wire::{ErrorCode, Request};

/// The special timestamps of ListOffsets.
pub const END: i64 = -1;
pub const LOG_START: i64 = -2;
pub const LOCAL_START: i64 = -4;
pub const LAST_TIERED: i64 = -5;
/// The brokers of the tests look for segments to copy only every 200 ms.
const BETWEEN_LOOKS: Duration = Duration::from_millis(25);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

pub struct TopicClient {
    /// The connection goes to the first one.
    nodes: Vec<SocketAddr>,
    topic: &'static str,
    connection: Option<Connection>,
    storage_errors: u64,
}

impl TopicClient {
    pub fn new(nodes: &[SocketAddr], topic: &'static str) -> TopicClient {
        TopicClient { nodes: nodes.to_vec(), topic, connection: None, storage_errors: 0 }
    }

    pub fn topic(&self) -> &'static str {
        self.topic
    }

    /// How often a node has answered KAFKA_STORAGE_ERROR, as it does when its namespace is full.
    pub fn storage_errors(&self) -> u64 {
        self.storage_errors
    }

    /// Repeats a request after a lost connection or a retriable error. The response may have another error.
    fn ask<R: Request>(&mut self, version: i16, request: &R, error_of: fn(&R::Response) -> i16) -> Result<R::Response> {
        eventually(|| {
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => {
                    self.nodes.rotate_left(1);
                    Connection::open(self.nodes[0], NODE_PATIENCE)?
                }
            };
            let response = connection.call(version, request)?;
            if let Some(error) = ErrorCode::from_code(error_of(&response)).filter(|error| error.is_retriable()) {
                self.storage_errors += u64::from(error == ErrorCode::KafkaStorageError);
                self.connection = (error == ErrorCode::ConcurrentTransactions).then_some(connection);
                return Err(format!("{} for {} answered {error:?}", R::API.name(), self.topic).into());
            }
            self.connection = Some(connection);
            Ok(response)
        })
    }

    /// As `ask`, and fails if the response has an error.
    pub fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<R::Response> {
        let response = self.ask(version, request, error_of)?;
        succeeded(R::API.name(), Some(error_of(&response))).map(|()| response)
    }

    /// Waits for records, or for an error that is not retriable.
    pub fn fetch(&mut self, offset: i64, isolation: Isolation) -> Result<PartitionData> {
        let request = fetch_request(self.topic, 0, offset, 1 << 20, Duration::from_millis(100));
        let request = FetchRequest { isolation_level: isolation as i8, ..request };
        wait::until(&format!("offset {offset} of {}", self.topic), RECOVERY, || {
            let mut response = self.ask(12, &request, |it| it.responses[0].partitions[0].error_code)?;
            let found = response.responses[0].partitions.pop();
            Ok(found.filter(|it| it.error_code != 0 || it.records.as_ref().is_some_and(|bytes| !bytes.is_empty())))
        })
    }

    /// The answer may have an error that is not retriable.
    pub fn search(&mut self, timestamp: i64) -> Result<ListOffsetsPartitionResponse> {
        let request = harness::topics::offsets_request(self.topic, 1, timestamp);
        Ok(self.ask(9, &request, |it| it.topics[0].partitions[0].error_code)?.topics[0].partitions.remove(0))
    }

    pub fn offset(&mut self, timestamp: i64) -> Result<i64> {
        let found = self.search(timestamp)?;
        succeeded("ListOffsets", Some(found.error_code)).map(|()| found.offset)
    }

    /// Waits until the offset with this special timestamp has reached `least`. Each rise renews the deadline.
    pub fn wait_for(&mut self, timestamp: i64, least: i64) -> Result<()> {
        let mut reached = self.offset(timestamp)?;
        while reached < least {
            let what = format!("ListOffsets {timestamp} of {} to rise from {reached} to {least}", self.topic);
            reached = wait::until(&what, RECOVERY, || {
                std::thread::sleep(BETWEEN_LOOKS);
                Ok(Some(self.offset(timestamp)?).filter(|now| *now > reached))
            })?;
        }
        Ok(())
    }
}

//! A topic with one partition, which the share group of the same name reads.

use crate::client::{Connection, produce_request};
use crate::loads::produce::{PRODUCE_VERSION, before_now, check_produced};
use base::Uuid;
use batch::BatchBuilder;
use bytes::BytesMut;
use harness::topics::{change_group_setting, prepare_topic, summed_offsets, topic_id};
use harness::{NODE_PATIENCE, Result};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;
use wire::messages::ProduceRequest;
use wire::{ApiKey, KafkaString, Message};

const VALUE_BYTES: usize = 100;
/// So many records fit into the Java producer's default `batch.size`.
pub(super) const BATCH_RECORDS_MAX: i64 = 100;
/// The most produce requests in flight while a backlog is written.
const IN_FLIGHT_MAX: usize = 32;

pub(super) struct Queue {
    broker: SocketAddr,
    name: KafkaString,
    topic_id: Uuid,
    /// The offset after the last record that was sent.
    end: i64,
}

impl Queue {
    pub fn create(broker: SocketAddr, name: &str) -> Result<Queue> {
        prepare_topic(broker, name, 1, &[])?;
        change_group_setting(broker, name, "share.auto.offset.reset", "earliest")?;
        Ok(Queue { broker, name: name.into(), topic_id: topic_id(broker, name)?, end: 0 })
    }

    pub fn name(&self) -> KafkaString {
        self.name.clone()
    }

    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    pub fn end(&self) -> i64 {
        self.end
    }

    /// Returns a request with the next records, which the caller must send.
    pub fn next_batch(&mut self, records: i64) -> Result<ProduceRequest> {
        self.end += records;
        self.request_with(records)
    }

    /// Writes so many batches, and waits for the responses.
    pub fn fill(&mut self, batches: i64, batch_records: i64) -> Result<()> {
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        let mut body = BytesMut::new();
        self.request_with(batch_records)?.encode(&mut body, PRODUCE_VERSION)?;
        let mut in_flight = VecDeque::new();
        for batches_left in (0..batches).rev() {
            in_flight.push_back(connection.send_body(ApiKey::Produce, PRODUCE_VERSION, &body)?);
            self.end += batch_records;
            while (batches_left == 0 || in_flight.len() == IN_FLIGHT_MAX)
                && let Some(correlation) = in_flight.pop_front()
            {
                check_produced(&connection.receive::<ProduceRequest>(PRODUCE_VERSION, correlation)?)?;
            }
        }
        Ok(())
    }

    /// Fails unless the log has as many records as were sent.
    pub fn check_log(&self) -> Result<()> {
        let stored = summed_offsets(self.broker, &self.name, 1)?;
        if stored != (0..self.end) {
            return Err(format!("{} has the offsets {stored:?} after {} records", self.name, self.end).into());
        }
        Ok(())
    }

    fn request_with(&self, records: i64) -> Result<ProduceRequest> {
        debug_assert!((1..=BATCH_RECORDS_MAX).contains(&records));
        let timestamp = before_now(Duration::ZERO)?;
        let mut batch = BatchBuilder::new();
        for _ in 0..records {
            batch.append(timestamp, None, Some(&[b'x'; VALUE_BYTES]), &[]);
        }
        Ok(produce_request(&self.name, 0, batch.build().into(), -1, NODE_PATIENCE))
    }
}

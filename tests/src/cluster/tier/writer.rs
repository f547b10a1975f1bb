//! Writes a topic with one idempotent producer and two transactional ones, whose transactions overlap.

use super::client::{Isolation, TopicClient};
use super::ledger::Ledger;
use super::setup::wall_millis;
use crate::Result;
use crate::transactional::{LONGEST_TIMEOUT_MS, RawProducer, TRANSACTION_KEY};
use base::{ProducerEpoch, ProducerId, Random, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use client::connection::produce_request;
use std::net::SocketAddr;
use std::time::Duration;
use wire::messages::FindCoordinatorRequest;

/// A transaction ends after a batch with a chance of one in so many.
const TRANSACTION_BATCHES: u64 = 4;
/// It also ends when it spans so many offsets, because it holds back the copies.
const TRANSACTION_OFFSETS_MAX: i64 = 24;

pub struct Writer {
    leader: TopicClient,
    /// The first one has no transactions.
    producers: Vec<Producer>,
    value: Vec<u8>,
    random: Random,
    ledger: Ledger,
}

struct Producer {
    coordinator: TopicClient,
    raw: RawProducer,
    sequence: i32,
    /// The offsets of its open transaction.
    open: Vec<i64>,
}

impl Writer {
    pub fn new(nodes: &[SocketAddr], topic: &'static str, value_bytes: usize, seed: u64) -> Result<Writer> {
        let start = |index: usize| {
            let name = format!("{topic}-{index}");
            let mut coordinator = TopicClient::new(nodes, topic);
            let find =
                FindCoordinatorRequest { key: name.as_str().into(), key_type: TRANSACTION_KEY, ..Default::default() };
            coordinator.call(3, &find, |it| it.error_code)?;
            let mut init = RawProducer::unnumbered(&name).init(LONGEST_TIMEOUT_MS);
            init.transactional_id.take_if(|_| index == 0);
            let told = coordinator.call(4, &init, |it| it.error_code)?;
            let raw = RawProducer::claiming(&name, told.producer_id, told.producer_epoch);
            Ok(Producer { coordinator, raw, sequence: 0, open: Vec::new() })
        };
        let producers = (0..3).map(start).collect::<Result<_>>()?;
        let mut random = Random::from_seed(seed);
        let mut value = vec![0; value_bytes];
        random.fill(&mut value);
        Ok(Writer { leader: TopicClient::new(nodes, topic), producers, value, random, ledger: Ledger::default() })
    }

    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// How often the leader has refused a batch for lack of space.
    pub fn refusals(&self) -> u64 {
        self.leader.storage_errors()
    }

    /// Writes a batch of a random producer.
    pub fn write(&mut self) -> Result<()> {
        let index = self.random.below(self.producers.len() as u64) as usize;
        self.send(index)?;
        let is_old =
            |it: &Producer| it.open.first().is_some_and(|first| first + TRANSACTION_OFFSETS_MAX <= self.ledger.end());
        if let Some(old) = self.producers.iter().position(is_old) {
            self.end_transaction(old)?;
        }
        if self.random.chance(1, TRANSACTION_BATCHES) { self.end_transaction(index) } else { Ok(()) }
    }

    /// Ends all transactions, and then writes more than a segment. Returns an offset after all markers.
    /// The segments before it have rolled.
    pub fn finish(&mut self, segment_bytes: usize) -> Result<i64> {
        (0..self.producers.len()).try_for_each(|index| self.end_transaction(index))?;
        self.send(0)?;
        // This record is stable only after the markers.
        self.leader.fetch(self.ledger.end() - 1, Isolation::Committed)?;
        self.send(0)?;
        let end = self.ledger.end();
        (0..=segment_bytes / self.value.len()).try_for_each(|_| self.send(0))?;
        Ok(end)
    }

    fn send(&mut self, index: usize) -> Result<()> {
        let Producer { raw, sequence, open, .. } = &mut self.producers[index];
        let is_transactional = index > 0;
        // No two batches have the same bytes at the same place.
        self.value.rotate_left(1);
        let base_sequence = Some(Sequence(*sequence));
        let batch = BatchBuilder::new()
            .producer(BatchProducer { id: ProducerId(raw.id()), epoch: ProducerEpoch(raw.epoch()), base_sequence })
            .transactional(is_transactional)
            .append(WallMillis(wall_millis()), None, Some(&self.value), &[])
            .build();
        let mut request = produce_request(self.leader.topic(), 0, batch.clone().into(), -1, Duration::from_secs(30));
        request.transactional_id = is_transactional.then(|| raw.name().into());
        let response = self.leader.call(12, &request, |it| it.responses[0].partition_responses[0].error_code)?;
        let offset = response.responses[0].partition_responses[0].base_offset;
        *sequence += 1;
        open.extend(is_transactional.then_some(offset));
        self.ledger.add(offset, &batch)
    }

    fn end_transaction(&mut self, index: usize) -> Result<()> {
        let Producer { coordinator, raw, sequence, open } = &mut self.producers[index];
        if open.is_empty() {
            return Ok(());
        }
        let commits = self.random.chance(1, 2);
        let told = coordinator.call(5, &raw.end(commits), |it| it.error_code)?;
        *raw = RawProducer::claiming(raw.name(), told.producer_id, told.producer_epoch);
        *sequence = 0;
        open.drain(..).filter(|_| !commits).for_each(|offset| self.ledger.abort(offset));
        Ok(())
    }
}

//! Writes large records to a replicated partition while a namespace is full, and reads them back at the end. The small
//! records of the workloads often still fit into the extents that their logs have.

use super::ballast::Ballast;
use super::operator::is_served;
use super::requests::{append, fetch};
use crate::multi_node::probe::{Call, Outcome, Probe, Sight, Steered};
use crate::multi_node::true_wall;
use base::PartitionIndex;
use batch::Batches;
use sasl::SaslClient;
use std::time::Duration;
use wire::messages::FetchResponse;
use wire::{ErrorCode, ResponseKind};
use workloads::{Checked, Violation};

pub const TOPIC: &str = "witness";
pub const FULL_LEADERS: &str = "writes that a full leader refused";
pub const FULL_FOLLOWERS: &str = "writes acknowledged without a full follower";
const WRITE_PAUSE: Duration = Duration::from_millis(500);
const READ_PAUSE: Duration = Duration::from_millis(20);
const VALUE_WORDS: usize = 10_000;

struct Acknowledged {
    offset: i64,
    number: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Writing,
    /// Space has returned, so a write must succeed.
    LastWrite,
    Reading,
}

pub struct Witness {
    login: Option<SaslClient>,
    pub ballast: Option<Steered<Ballast>>,
    phase: Phase,
    /// Of the last record that was sent.
    number: u32,
    unread: Vec<Acknowledged>,
}

fn value_of(number: u32) -> Vec<u8> {
    number.to_be_bytes().repeat(VALUE_WORDS)
}

impl Witness {
    pub fn new(login: Option<SaslClient>) -> Witness {
        Witness { login, ballast: None, phase: Phase::Writing, number: 0, unread: Vec::new() }
    }

    pub fn finish(&mut self) {
        self.phase = Phase::LastWrite;
    }

    pub fn is_done(&self) -> bool {
        self.phase == Phase::Reading && self.unread.is_empty()
    }

    fn on_acknowledged(&mut self, offset: i64, sight: &mut Sight<'_>) {
        self.unread.push(Acknowledged { offset, number: self.number });
        if self.phase == Phase::LastWrite {
            self.phase = Phase::Reading;
        }
        let metadata = sight.observer.metadata();
        let state = metadata.find(TOPIC, PartitionIndex(0)).and_then(|id| metadata.newest_state(id));
        let lacks = |node| state.is_some_and(|state| state.replicas.contains(&node) && !state.isr.contains(&node));
        let has_left = self.ballast.as_ref().is_some_and(|it| it.borrow().is_full() && lacks(it.borrow().node()));
        sight.observer.situations().count_if(has_left, FULL_FOLLOWERS);
    }

    fn on_fetched(&mut self, response: &FetchResponse) -> Checked<()> {
        let bytes = response.responses[0].partitions[0].records.as_deref().unwrap_or_default();
        // The high watermark of a new leader may lag.
        let Some(Ok(batch)) = Batches::new(bytes).next() else { return Ok(()) };
        let Acknowledged { offset, number } = self.unread.pop().expect("the witness has asked for a record");
        let value = batch.records().into_iter().flatten().flatten().next().and_then(|record| record.value);
        if batch.base_offset().0 != offset || value != Some(&value_of(number)[..]) {
            return Err(Violation(format!("{TOPIC}-0 has lost the acknowledged record at offset {offset}")));
        }
        Ok(())
    }
}

impl Probe for Witness {
    fn pause(&self) -> Duration {
        if self.phase == Phase::Reading { READ_PAUSE } else { WRITE_PAUSE }
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let request = match self.phase {
            Phase::Writing if !self.ballast.as_ref()?.borrow().is_full() => return None,
            Phase::Writing | Phase::LastWrite => {
                self.number += 1;
                append(TOPIC, 0, &value_of(self.number), true_wall(sight.time))
            }
            Phase::Reading => fetch(TOPIC, self.unread.last()?.offset),
        };
        Some(Call::new(sight.leader(TOPIC, 0)?, self.login.clone(), request))
    }

    fn on_outcome(&mut self, call: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        is_served(call, &outcome)?;
        match outcome {
            Outcome::Served(response) => match *response {
                ResponseKind::Produce(it) => {
                    self.on_acknowledged(it.responses[0].partition_responses[0].base_offset, sight)
                }
                ResponseKind::Fetch(response) => self.on_fetched(&response)?,
                other => unreachable!("the witness sends no {}", other.api()),
            },
            Outcome::Failed(ErrorCode::KafkaStorageError) => sight.observer.situations().count(FULL_LEADERS),
            _ => {}
        }
        Ok(())
    }
}

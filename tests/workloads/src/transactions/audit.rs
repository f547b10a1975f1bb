//! Checks the whole state of a broker after the workload has ended. The audit is done only when every transaction has
//! ended. So the program that carries its requests finds a hanging transaction by a deadline.

use crate::client::{ClientAction, ClientProgress, ModelClient};
use crate::history::History;
use crate::transactions::consumer::Consumer;
use crate::transactions::offset_reader::OffsetReader;
use crate::vocabulary::{Checked, VersionedRequest, all_succeed};
use base::{GROUP_TOPIC, Random};
use std::time::Duration;
use wire::ResponseKind;
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::{DescribeProducersRequest, ListTransactionsRequest};

const UNFINISHED_STATES: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

#[derive(Debug)]
enum Phase {
    /// The coordinator has no unfinished transaction.
    Coordinator,
    /// No partition of `__consumer_offsets` has an open transaction.
    GroupPartitions,
    /// All records are read. That tells the result of every transaction that has some.
    Records(Box<Consumer>),
    /// Every input has the offset of its last committed transaction.
    Offsets(OffsetReader),
    Done,
}

#[derive(Debug)]
pub struct Audit {
    phase: Phase,
    group_partitions: i32,
    random: Random,
}

impl Audit {
    /// `group_partitions` is the broker's `offsets.topic.num.partitions`.
    pub fn new(group_partitions: i32, random: Random) -> Audit {
        Audit { phase: Phase::Coordinator, group_partitions, random }
    }

    fn next_phase(&mut self) -> Phase {
        let random = Random::from_seed(self.random.next_u64());
        match self.phase {
            Phase::Coordinator => Phase::GroupPartitions,
            Phase::GroupPartitions => Phase::Records(Box::new(Consumer::new(true, Duration::ZERO, random))),
            Phase::Records(_) => Phase::Offsets(OffsetReader::new(Duration::ZERO, random)),
            Phase::Offsets(_) | Phase::Done => Phase::Done,
        }
    }
}

impl ModelClient for Audit {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        let request = match &mut self.phase {
            Phase::Coordinator => {
                let state_filters = UNFINISHED_STATES.map(Into::into).into();
                VersionedRequest::new(1, ListTransactionsRequest { state_filters, ..Default::default() })
            }
            Phase::GroupPartitions => {
                let partition_indexes = (0..self.group_partitions).collect();
                let topics = vec![TopicRequest { name: GROUP_TOPIC.into(), partition_indexes, ..Default::default() }];
                VersionedRequest::new(0, DescribeProducersRequest { topics, ..Default::default() })
            }
            Phase::Records(consumer) => consumer.fetch(),
            Phase::Offsets(reader) => reader.fetch(true, history),
            Phase::Done => return ClientAction::Done,
        };
        ClientAction::Send(vec![request])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let has_passed = match (&mut self.phase, responses) {
            (Phase::Coordinator, [ResponseKind::ListTransactions(response)]) => {
                all_succeed("ListTransactions", [response.error_code])? && response.transaction_states.is_empty()
            }
            (Phase::GroupPartitions, [ResponseKind::DescribeProducers(response)]) => {
                let partitions = || response.topics.iter().flat_map(|topic| &topic.partitions);
                let mut producers = partitions().flat_map(|partition| &partition.active_producers);
                all_succeed("DescribeProducers", partitions().map(|partition| partition.error_code))?
                    && producers.all(|producer| producer.current_txn_start_offset < 0)
            }
            (Phase::Records(consumer), _) => {
                let progress = consumer.on_responses(responses, history)?;
                if !consumer.has_read_all(history) {
                    return Ok(progress);
                }
                true
            }
            (Phase::Offsets(reader), _) => reader.on_responses(responses, history)? == ClientProgress::Made,
            _ => false,
        };
        if !has_passed {
            return Ok(ClientProgress::Retry);
        }
        self.phase = self.next_phase();
        Ok(ClientProgress::Made)
    }
}

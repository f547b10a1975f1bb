//! Clients that know the leaders at once and give a request up quickly. So they measure the cluster's own time.

use base::{GROUP_TOPIC, Monotonic, NodeId, SortedSet, TRANSACTION_TOPIC, coordinator_partition};
use pollux_sim::cluster_parts::{Call, Outcome, Probe, Sight, append, true_wall};
use std::time::Duration;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::produce_request::PartitionProduceData;
use wire::messages::{AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, OffsetCommitRequest};
use wire::{ErrorCode, RequestKind, ResponseKind};
use workloads::{Checked, Shared, VersionedRequest};

pub const TOPIC: &str = "wide";
pub const COORDINATORS: u32 = 3;
/// A healthy cluster answers well within this time.
pub const TIMEOUT: Duration = Duration::from_millis(80);
const PAUSE: Duration = Duration::from_millis(5);
/// After a failure, a request has only so many partitions. That saves CPU time while the cluster stands.
const RETRIED_PARTITIONS: usize = 6;

fn hasty(node: NodeId, request: VersionedRequest) -> Option<Call> {
    Some(Call { timeout: TIMEOUT, ..Call::new(node, None, request) })
}

/// Writes with acks=all to those of the unserved partitions that one node leads.
pub struct Writer {
    pub node: NodeId,
    pub unserved: Shared<SortedSet<i32>>,
    pub failures: usize,
}

impl Probe for Writer {
    fn pause(&self) -> Duration {
        PAUSE
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let mut request = append(TOPIC, 0, b"value", true_wall(sight.time));
        let RequestKind::Produce(body) = &mut request.body else { unreachable!() };
        let partitions = &mut body.topic_data[0].partition_data;
        let model = partitions.remove(0);
        let unserved = self.unserved.lock();
        let led = unserved.iter().copied().filter(|index| sight.leader(TOPIC, *index) == Some(self.node));
        let count = if self.failures > 0 { RETRIED_PARTITIONS } else { usize::MAX };
        partitions.extend(led.take(count).map(|index| PartitionProduceData { index, ..model.clone() }));
        partitions.first()?;
        hasty(self.node, request)
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        self.failures += 1;
        if let Outcome::Served(response) = outcome
            && let ResponseKind::Produce(response) = *response
        {
            self.failures = 0;
            response.responses[0]
                .partition_responses
                .iter()
                .for_each(|served| _ = self.unserved.lock().remove(&served.index));
        }
        Ok(())
    }
}

/// Commits an offset, and then a transaction on all brokers, at the coordinators of one partition.
pub struct Committer {
    partition: i32,
    key: String,
    step: usize,
    producer: (i64, i16),
    pub ended_at: Option<Monotonic>,
}

impl Committer {
    pub fn new(partition: i32) -> Committer {
        let key = (0..)
            .map(|number| format!("key-{number}"))
            .find(|key| coordinator_partition(key, COORDINATORS).0 == partition);
        Committer { partition, key: key.unwrap(), step: 0, producer: (-1, -1), ended_at: None }
    }
}

impl Probe for Committer {
    fn pause(&self) -> Duration {
        PAUSE
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let key = self.key.as_str().into();
        let (producer_id, producer_epoch) = self.producer;
        let request = match self.step {
            0 => {
                let partitions = vec![OffsetCommitRequestPartition::default()];
                let topics = vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }];
                VersionedRequest::new(8, OffsetCommitRequest { group_id: key, topics, ..Default::default() })
            }
            // The second one succeeds only when all markers are written.
            1 | 4 => VersionedRequest::new(
                4,
                InitProducerIdRequest {
                    transactional_id: Some(key),
                    transaction_timeout_ms: 60_000,
                    ..Default::default()
                },
            ),
            2 => {
                let topic =
                    AddPartitionsToTxnTopic { name: TOPIC.into(), partitions: vec![0, 1, 2], ..Default::default() };
                let body = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: key,
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: vec![topic],
                    ..Default::default()
                };
                VersionedRequest::new(3, body)
            }
            3 => VersionedRequest::new(
                3,
                EndTxnRequest {
                    transactional_id: key,
                    producer_id,
                    producer_epoch,
                    committed: true,
                    ..Default::default()
                },
            ),
            _ => return None,
        };
        hasty(sight.leader(if self.step == 0 { GROUP_TOPIC } else { TRANSACTION_TOPIC }, self.partition)?, request)
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        match outcome {
            Outcome::Served(response) => {
                if let ResponseKind::InitProducerId(response) = *response {
                    self.producer = (response.producer_id, response.producer_epoch);
                }
                self.step += 1;
                self.ended_at = (self.step == 5).then_some(sight.time);
            }
            // A request that was given up has raised the epoch.
            Outcome::Failed(ErrorCode::ProducerFenced) => self.step = 1,
            _ => {}
        }
        Ok(())
    }
}

/// Sends one record, and waits for as long as a real client.
pub struct Waiter {
    pub call: Option<Call>,
    pub outcome: Option<Outcome>,
}

impl Probe for Waiter {
    fn pause(&self) -> Duration {
        TIMEOUT
    }

    fn next_call(&mut self, _: &mut Sight<'_>) -> Option<Call> {
        self.call.take().map(|call| Call { timeout: Duration::from_secs(30), ..call })
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, _: &mut Sight<'_>) -> Checked<()> {
        self.outcome = Some(outcome);
        Ok(())
    }
}

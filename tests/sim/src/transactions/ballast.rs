//! A client that fills the namespace, leaves it full for a while, and deletes its topic again.

use base::WallMillis;
use batch::BatchBuilder;
use std::time::Duration;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{CreateTopicsRequest, DeleteTopicsRequest, ProduceRequest};
use wire::{ErrorCode, ResponseKind};
use workloads::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest};

/// The name under which the history counts that the namespace is full.
pub const FULL_NAMESPACES: &str = "full namespaces";
const TOPIC: &str = "ballast";
/// The first partition takes most of the space with large batches. The others take the small extents that are left.
const PARTITIONS: i32 = 12;
const LARGE_BATCH_BYTES: usize = 400_000;
const SMALL_BATCH_BYTES: usize = 30_000;
const TIMEOUT_MS: i32 = 10_000;
const FULL_FOR: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Create,
    Fill { partition: i32 },
    Delete,
    Done,
}

#[derive(Debug)]
pub struct Ballast {
    phase: Phase,
    now: WallMillis,
}

impl Ballast {
    pub fn new(now: WallMillis) -> Ballast {
        Ballast { phase: Phase::Create, now }
    }
}

impl ModelClient for Ballast {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        let (name, timeout_ms) = (TOPIC.into(), TIMEOUT_MS);
        let request = match self.phase {
            Phase::Create => {
                let topic =
                    CreatableTopic { name, num_partitions: PARTITIONS, replication_factor: 1, ..Default::default() };
                VersionedRequest::new(7, CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() })
            }
            Phase::Fill { partition: PARTITIONS } => {
                history.count(FULL_NAMESPACES);
                self.phase = Phase::Delete;
                return ClientAction::Wait(FULL_FOR);
            }
            Phase::Fill { partition: index } => {
                let value = vec![0; if index == 0 { LARGE_BATCH_BYTES } else { SMALL_BATCH_BYTES }];
                let batch = BatchBuilder::new().append(self.now, None, Some(&value), &[]).build();
                let data = PartitionProduceData { index, records: Some(batch.into()), ..Default::default() };
                let topic_data = vec![TopicProduceData { name, partition_data: vec![data], ..Default::default() }];
                VersionedRequest::new(11, ProduceRequest { acks: 1, timeout_ms, topic_data, ..Default::default() })
            }
            Phase::Delete => {
                let topic_names = vec![name];
                VersionedRequest::new(5, DeleteTopicsRequest { topic_names, timeout_ms, ..Default::default() })
            }
            Phase::Done => return ClientAction::Done,
        };
        ClientAction::Send(vec![request])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let code = match responses {
            [ResponseKind::CreateTopics(response)] => response.topics[0].error_code,
            [ResponseKind::Produce(response)] => response.responses[0].partition_responses[0].error_code,
            [ResponseKind::DeleteTopics(response)] => response.responses[0].error_code,
            _ => return Ok(ClientProgress::Retry),
        };
        self.phase = match (self.phase, ErrorCode::from_code(code)) {
            (Phase::Create, Some(ErrorCode::None | ErrorCode::TopicAlreadyExists)) => Phase::Fill { partition: 0 },
            (Phase::Fill { .. }, Some(ErrorCode::None)) => self.phase,
            (Phase::Fill { partition }, Some(ErrorCode::KafkaStorageError)) => Phase::Fill { partition: partition + 1 },
            (Phase::Delete, Some(ErrorCode::None | ErrorCode::UnknownTopicOrPartition)) => Phase::Done,
            _ => return Ok(ClientProgress::Retry),
        };
        Ok(ClientProgress::Made)
    }
}

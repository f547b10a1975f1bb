//! An operator, who creates the ledger's topics, and then moves replicas, elects leaders and deletes records.

use super::pace::Pace;
use crate::multi_node::checks::{Log, SharedLedger, Topic};
use crate::multi_node::scenario::{COORDINATOR_PARTITIONS, REPLICAS};
use crate::scenario::pick;
use base::{GROUP_TOPIC, NodeId, TRANSACTION_TOPIC};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, DeleteRecordsRequest, ElectLeadersRequest,
};
use wire::{ErrorCode, ResponseKind};
use workloads::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, all_succeed};

const TIMEOUT_MS: i32 = 1000;
const PREFERRED_ELECTION: i8 = 0;
const UNCLEAN_ELECTION: i8 = 1;

#[derive(Debug, Default)]
pub struct TopicSetup {
    is_done: bool,
}

fn creatable(topic: Topic) -> CreatableTopic {
    let settings: &[(&str, &str)] = match topic {
        Topic::Kept | Topic::Staged => &[],
        Topic::Keyed => &[("cleanup.policy", "compact"), ("segment.ms", "2000"), ("min.cleanable.dirty.ratio", "0.3")],
        Topic::Trimmed => &[("segment.ms", "2000")],
        Topic::Unclean => &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
    };
    let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    CreatableTopic {
        name: topic.name().into(),
        num_partitions: topic.partitions(),
        replication_factor: REPLICAS as i16,
        configs: settings.iter().map(config).collect(),
        ..Default::default()
    }
}

impl ModelClient for TopicSetup {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        let request = CreateTopicsRequest { topics: Topic::ALL.map(creatable).into(), ..Default::default() };
        if self.is_done { ClientAction::Done } else { ClientAction::Send(vec![VersionedRequest::new(7, request)]) }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        if let [ResponseKind::CreateTopics(response)] = responses {
            let codes = response.topics.iter().map(|topic| topic.error_code);
            self.is_done =
                all_succeed("CreateTopics", codes.filter(|code| *code != ErrorCode::TopicAlreadyExists.code()))?;
        }
        Ok(if self.is_done { ClientProgress::Made } else { ClientProgress::Retry })
    }
}

#[derive(Debug)]
pub struct Admin {
    brokers: Vec<NodeId>,
    ledger: SharedLedger,
    pace: Pace,
}

impl Admin {
    pub fn new(brokers: Vec<NodeId>, ledger: SharedLedger, pace: Pace) -> Admin {
        Admin { brokers, ledger, pace }
    }

    /// Gives each partition of a topic any replicas in any order, and makes the first of them the leader.
    fn move_topic(&mut self) -> Vec<VersionedRequest> {
        let random = &mut self.pace.random;
        let (name, count) = if random.chance(1, 4) {
            (pick(random, &[GROUP_TOPIC, TRANSACTION_TOPIC]), COORDINATOR_PARTITIONS as i32)
        } else {
            let topic = pick(random, &[Topic::Kept, Topic::Kept, Topic::Keyed, Topic::Trimmed, Topic::Unclean]);
            (topic.name(), topic.partitions())
        };
        let some_replicas = |_| {
            let mut left = self.brokers.clone();
            (0..REPLICAS).map(|_| left.swap_remove(random.below(left.len() as u64) as usize)).collect()
        };
        move_and_elect(name, &(0..count).map(some_replicas).collect::<Vec<_>>())
    }

    /// The new log start often lies inside a batch.
    fn delete_records(&mut self) -> VersionedRequest {
        let log = Log { topic: Topic::Trimmed, index: 0 };
        let mut ledger = self.ledger.lock();
        let offset = (ledger.known_end(log) - self.pace.random.below(6) as i64).max(0);
        ledger.allow_deletion(log, offset);
        delete_records_request(log.topic.name(), log.index, offset)
    }
}

pub fn delete_records_request(topic: &str, partition_index: i32, offset: i64) -> VersionedRequest {
    let partitions = vec![DeleteRecordsPartition { partition_index, offset, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions, ..Default::default() }];
    VersionedRequest::new(2, DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

/// Gives the partitions of a topic these replicas, and elects their preferred leaders.
pub fn move_and_elect(topic: &str, replicas: &[Vec<NodeId>]) -> Vec<VersionedRequest> {
    let partition = |(partition_index, nodes): (i32, &Vec<NodeId>)| {
        let replicas = Some(nodes.iter().map(|node| node.0).collect());
        ReassignablePartition { partition_index, replicas, ..Default::default() }
    };
    let partitions = (0..).zip(replicas).map(partition).collect();
    let topics = vec![ReassignableTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    vec![VersionedRequest::new(0, request), elect(PREFERRED_ELECTION, topic, replicas.len() as i32)]
}

fn elect(election_type: i8, topic: &str, partitions: i32) -> VersionedRequest {
    let topic = TopicPartitions { topic: topic.into(), partitions: (0..partitions).collect(), ..Default::default() };
    let topic_partitions = Some(vec![topic]);
    VersionedRequest::new(
        2,
        ElectLeadersRequest { election_type, topic_partitions, timeout_ms: TIMEOUT_MS, ..Default::default() },
    )
}

fn codes_of(response: &ResponseKind) -> Vec<i16> {
    match response {
        ResponseKind::AlterPartitionReassignments(response) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.error_code).chain([response.error_code]).collect()
        }
        ResponseKind::ElectLeaders(response) => {
            let partitions = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
            let codes = partitions.map(|partition| partition.error_code).chain([response.error_code]);
            codes.filter(|code| *code != ErrorCode::ElectionNotNeeded.code()).collect()
        }
        ResponseKind::DeleteRecords(response) => match response.topics[0].partitions[0].error_code {
            // The high watermark of a new or deposed leader may be below the offset.
            code if code == ErrorCode::OffsetOutOfRange.code() => vec![ErrorCode::OffsetNotAvailable.code()],
            code => vec![code],
        },
        other => unreachable!("the admin sends no {}", other.api()),
    }
}

impl ModelClient for Admin {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        if self.ledger.lock().has_administration_ended() {
            return ClientAction::Done;
        }
        self.pace.pause().unwrap_or_else(|| {
            ClientAction::Send(match self.pace.random.below(10) {
                0 => vec![elect(UNCLEAN_ELECTION, Topic::Unclean.name(), Topic::Unclean.partitions())],
                1..=3 => vec![self.delete_records()],
                _ => self.move_topic(),
            })
        })
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let mut progress = ClientProgress::Retry;
        for response in responses {
            if all_succeed(response.api().name(), codes_of(response))? {
                history.count(&format!("{} requests that succeeded", response.api()));
                progress = ClientProgress::Made;
            }
        }
        Ok(progress)
    }
}

//! An operator with a list of tasks: topics appear and grow, settings change, and coordinators move.

use super::terms::Group;
use super::topics::{FIRST_TOPICS, LATE_TOPICS};
use crate::multi_node::{COORDINATOR_PARTITIONS, Subject, move_and_elect};
use crate::scenario::pick;
use base::{GROUP_TOPIC, NodeId, Random};
use std::collections::VecDeque;
use std::time::Duration;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
};
use wire::{ErrorCode, ResponseKind};
use workloads::{
    Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, all_succeed, some_time,
};

const TIMEOUT_MS: i32 = 1000;
const DEFAULT_REPLICATION: i16 = -1;
pub const TOPIC_RESOURCE: i8 = 2;
pub const GROUP_RESOURCE: i8 = 32;
const FIRST_PARTITIONS: i32 = 3;
const COORDINATOR_MOVES: usize = 4;
/// A repeated request gets these if its first attempt has succeeded.
const ALREADY_DONE: [ErrorCode; 2] = [ErrorCode::TopicAlreadyExists, ErrorCode::InvalidPartitions];

#[derive(Debug)]
struct Task {
    pause: Duration,
    requests: Vec<VersionedRequest>,
}

#[derive(Debug)]
pub struct Operator {
    tasks: VecDeque<Task>,
}

impl Operator {
    /// Prepares the cluster before the first member starts.
    pub fn setup(brokers: &[NodeId], random: &mut Random) -> Operator {
        let mut requests = Vec::from(FIRST_TOPICS.map(create));
        requests.push(Subject::Group(Group::Consumers.id().to_owned()).lookup());
        requests.push(set_standby_replicas(1));
        if random.chance(3, 4) {
            requests.push(configure(TOPIC_RESOURCE, GROUP_TOPIC, &[("segment.ms", pick(random, &["1000", "4000"]))]));
            requests.push(configure(TOPIC_RESOURCE, GROUP_TOPIC, &[("min.cleanable.dirty.ratio", "0.2")]));
        }
        // A follower that is away for longer than this time would miss tombstones, as in Kafka.
        if brokers.len() == 1 {
            requests.push(configure(TOPIC_RESOURCE, GROUP_TOPIC, &[("delete.retention.ms", "8000")]));
        }
        Operator::without_pauses(requests)
    }

    pub fn without_pauses(requests: Vec<VersionedRequest>) -> Operator {
        let task = |request| Task { pause: Duration::ZERO, requests: vec![request] };
        Operator { tasks: requests.into_iter().map(task).collect() }
    }

    pub fn changes(brokers: &[NodeId], standby_replicas: usize, time: Duration, random: &mut Random) -> Operator {
        let singles = LATE_TOPICS.map(create).into_iter().chain(FIRST_TOPICS.map(grow));
        let mut changes: Vec<_> =
            singles.chain([set_standby_replicas(standby_replicas)]).map(|one| vec![one]).collect();
        if brokers.len() > 1 {
            changes.extend(
                (0..COORDINATOR_MOVES).map(|_| move_leaders(GROUP_TOPIC, COORDINATOR_PARTITIONS, brokers, random)),
            );
        }
        Operator::spreading(changes, time, random)
    }

    /// Spreads changes over about this time, in any order.
    pub fn spreading(mut changes: Vec<Vec<VersionedRequest>>, time: Duration, random: &mut Random) -> Operator {
        let pause_max = time * 3 / 2 / changes.len().max(1) as u32;
        let mut tasks = VecDeque::new();
        while !changes.is_empty() {
            let requests = changes.swap_remove(random.below(changes.len() as u64) as usize);
            tasks.push_back(Task { pause: some_time(random, pause_max), requests });
        }
        Operator { tasks }
    }
}

fn create(topic: &str) -> VersionedRequest {
    create_topic(topic, FIRST_PARTITIONS)
}

pub fn create_topic(topic: &str, num_partitions: i32) -> VersionedRequest {
    let topics = vec![CreatableTopic {
        name: topic.into(),
        num_partitions,
        replication_factor: DEFAULT_REPLICATION,
        ..Default::default()
    }];
    VersionedRequest::new(7, CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

pub fn delete_topic(topic: &str) -> VersionedRequest {
    let topic_names = vec![topic.into()];
    VersionedRequest::new(5, DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

fn grow(topic: &str) -> VersionedRequest {
    let count = FIRST_PARTITIONS + 2;
    let topics = vec![CreatePartitionsTopic { name: topic.into(), count, assignments: None, ..Default::default() }];
    VersionedRequest::new(3, CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

fn set_standby_replicas(count: usize) -> VersionedRequest {
    configure(GROUP_RESOURCE, Group::Streams.id(), &[("streams.num.standby.replicas", &count.to_string())])
}

pub fn configure(resource_type: i8, resource: &str, settings: &[(&str, &str)]) -> VersionedRequest {
    let config = |&(name, value): &(&str, &str)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let configs = settings.iter().map(config).collect();
    let resource =
        AlterConfigsResource { resource_type, resource_name: resource.into(), configs, ..Default::default() };
    VersionedRequest::new(1, IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() })
}

pub fn move_leaders(topic: &str, partitions: u32, brokers: &[NodeId], random: &mut Random) -> Vec<VersionedRequest> {
    let mut replicas = vec![brokers.to_vec(); partitions as usize];
    replicas.iter_mut().for_each(|nodes| nodes.rotate_left(random.below(brokers.len() as u64) as usize));
    move_and_elect(topic, &replicas)
}

impl ModelClient for Operator {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        match self.tasks.front_mut() {
            None => ClientAction::Done,
            Some(task) if task.pause.is_zero() || history.is_ending() => ClientAction::Send(task.requests.clone()),
            Some(task) => ClientAction::Wait(std::mem::take(&mut task.pause)),
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let Some(response) = responses.first() else { return Ok(ClientProgress::Retry) };
        let code = match response {
            ResponseKind::CreateTopics(response) => response.topics[0].error_code,
            ResponseKind::CreatePartitions(response) => response.results[0].error_code,
            ResponseKind::DeleteTopics(response) => match response.responses[0].error_code {
                code if code == ErrorCode::UnknownTopicOrPartition.code() => 0,
                code => code,
            },
            ResponseKind::FindCoordinator(response) => response.error_code,
            ResponseKind::IncrementalAlterConfigs(response) => response.responses[0].error_code,
            ResponseKind::AlterPartitionReassignments(response) => response.error_code,
            other => unreachable!("no task begins with {}", other.api()),
        };
        let lacks_brokers = code == ErrorCode::InvalidReplicationFactor.code();
        let errors = Some(code).filter(|code| !ALREADY_DONE.map(ErrorCode::code).contains(code));
        if lacks_brokers || !all_succeed(response.api().name(), errors)? {
            return Ok(ClientProgress::Retry);
        }
        self.tasks.pop_front();
        Ok(ClientProgress::Made)
    }
}

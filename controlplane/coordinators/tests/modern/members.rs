//! Members of the group "g" that behave as clients do.

use crate::common::{World, error};
use base::Uuid;
use wire::messages::consumer_group_describe_response::DescribedGroup;
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use wire::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use wire::messages::*;
use wire::{ErrorCode, KafkaString};

pub const WITHOUT_DELAYS: &[(&str, &str)] = &[
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
];

/// Its next heartbeat. It always sends all fields.
#[derive(Clone, Debug)]
pub struct Consumer(pub ConsumerGroupHeartbeatRequest);

impl Consumer {
    /// It subscribes to "orders".
    pub fn new(id: &str) -> Consumer {
        Consumer(ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: id.into(),
            rebalance_timeout_ms: 20_000,
            subscribed_topic_names: Some(vec!["orders".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        })
    }

    pub fn with_instance(mut self, instance: &str) -> Consumer {
        self.0.instance_id = Some(instance.into());
        self
    }

    pub fn with_pattern(mut self, pattern: &str) -> Consumer {
        self.0.subscribed_topic_names = Some(Vec::new());
        self.0.subscribed_topic_regex = Some(pattern.into());
        self
    }

    pub fn joined(mut self, world: &mut World) -> Consumer {
        self.beat(world);
        self
    }

    /// Sends a heartbeat whose response is lost.
    pub fn try_beat(&self, world: &mut World) -> ErrorCode {
        error(world.call(1, self.0.clone()).error_code)
    }

    /// Returns the number of its partitions.
    pub fn beat(&mut self, world: &mut World) -> usize {
        self.take(world.call(1, self.0.clone()))
    }

    pub fn take(&mut self, response: ConsumerGroupHeartbeatResponse) -> usize {
        assert_eq!(response.error_code, 0, "{response:?}");
        self.0.member_epoch = response.member_epoch;
        let topics = response.assignment.expect("a full request gets the assignment").topic_partitions.into_iter();
        let owned =
            topics.map(|it| TopicPartitions { topic_id: it.topic_id, partitions: it.partitions, ..Default::default() });
        self.0.topic_partitions = Some(owned.collect());
        self.partitions().len()
    }

    pub fn partitions(&self) -> Vec<(Uuid, i32)> {
        let topics = self.0.topic_partitions.iter().flatten();
        topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect()
    }

    pub fn leaving(&self, member_epoch: i32) -> Consumer {
        Consumer(ConsumerGroupHeartbeatRequest { member_epoch, ..self.0.clone() })
    }
}

/// The next heartbeat of a stream thread. Its topology reads "orders" and has the changelog "counts".
#[derive(Clone, Debug)]
pub struct Worker(pub StreamsGroupHeartbeatRequest);

impl Worker {
    pub fn new(id: &str, process: &str) -> Worker {
        let part = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["orders".into()],
            state_changelog_topics: vec![TopicInfo { name: "counts".into(), ..Default::default() }],
            ..Default::default()
        };
        Worker(StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: id.into(),
            process_id: Some(process.into()),
            rebalance_timeout_ms: 20_000,
            topology: Some(Topology { subtopologies: vec![part], ..Default::default() }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        })
    }

    /// Returns the numbers of its active and standby tasks.
    pub fn beat(&mut self, world: &mut World) -> [usize; 2] {
        self.take(world.call(1, self.0.clone()))
    }

    pub fn take(&mut self, response: StreamsGroupHeartbeatResponse) -> [usize; 2] {
        assert_eq!(response.error_code, 0, "{response:?}");
        self.0.member_epoch = response.member_epoch;
        self.0.topology = None;
        let roles =
            [(&mut self.0.active_tasks, response.active_tasks), (&mut self.0.standby_tasks, response.standby_tasks)];
        roles.map(|(owned, assigned)| {
            if let Some(assigned) = assigned {
                let ids = assigned.into_iter().map(|it| TaskIds {
                    subtopology_id: it.subtopology_id,
                    partitions: it.partitions,
                    ..Default::default()
                });
                *owned = Some(ids.collect());
            }
            owned.iter().flatten().map(|ids| ids.partitions.len()).sum()
        })
    }
}

pub fn described(world: &mut World) -> DescribedGroup {
    world.call(1, ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() }).groups.remove(0)
}

pub fn member_ids(world: &mut World) -> Vec<KafkaString> {
    described(world).members.into_iter().map(|member| member.member_id).collect()
}

/// The type and the state of each group, such as "consumer Stable".
pub fn listed(world: &mut World) -> Vec<String> {
    let groups = world.call(5, ListGroupsRequest::default()).groups;
    groups.iter().map(|group| format!("{} {}", group.group_type, group.group_state)).collect()
}

/// Revoking, confirming and taking over need a round each.
pub fn stabilize(world: &mut World, members: &mut [Consumer]) {
    for _ in 0..3 {
        for member in members.iter_mut() {
            member.beat(world);
        }
    }
    assert_eq!(described(world).group_state, "Stable");
}

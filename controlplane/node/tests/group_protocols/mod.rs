//! What modern groups need of the whole node: jobs, metadata, settings, features and new topics.

mod consumers;
mod features;
mod internal_topics;
mod shares;

use crate::common::plane::Plane;
use crate::common::{World, formatted, options};
use crate::security::topic;
use base::Now;
use std::time::Duration;
use wire::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};
use wire::messages::{ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, StreamsGroupHeartbeatRequest};

/// The default of both protocols.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// A node that coordinates all groups, and has the topic "orders" with two partitions.
fn coordinator(settings: &[&str]) -> World {
    let options = options(&[&["offsets.topic.num.partitions=1"], settings].concat());
    let mut world = World::start(options, formatted(), Now::default()).unwrap();
    world.connect(Plane::new(1));
    world.settle();
    world.ask(3, &FindCoordinatorRequest { key: "g".into(), ..Default::default() });
    assert_eq!(world.ask(7, &topic("orders", 2)).topics[0].error_code, 0);
    world
}

fn consumer_join(group: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["orders".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

fn streams_join(group: &str, state_changelog_topics: Vec<TopicInfo>) -> StreamsGroupHeartbeatRequest {
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["orders".into()],
        state_changelog_topics,
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "member".into(),
        process_id: Some("process".into()),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

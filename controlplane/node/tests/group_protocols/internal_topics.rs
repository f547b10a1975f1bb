//! The node creates the internal topics of a streams group in the name of a member.

use super::{HEARTBEAT_INTERVAL, coordinator, streams_join};
use crate::common::World;
use crate::common::cluster::{Cluster, STATIC_VOTERS};
use crate::security::{AUTHORIZER, acls, allow};
use access::AclOperation::{Create, Describe, Read};
use access::AclResource;
use base::Principal;
use wire::messages::streams_group_heartbeat_request::{KeyValue, TopicInfo};
use wire::messages::{FindCoordinatorRequest, StreamsGroupHeartbeatRequest};

const MISSING_INTERNAL_TOPICS: i8 = 3;

fn changelog(name: &str, replication_factor: i16) -> TopicInfo {
    let compact = KeyValue { key: "cleanup.policy".into(), value: "compact".into(), ..Default::default() };
    TopicInfo { name: name.into(), replication_factor, topic_configs: vec![compact], ..Default::default() }
}

/// What the response says about missing internal topics. Empty if it says nothing.
fn missing(world: &mut World, request: &StreamsGroupHeartbeatRequest) -> String {
    let response = world.ask(1, request);
    assert_eq!(response.error_code, 0, "{response:?}");
    let statuses = response.status.iter().flatten().filter(|status| status.status_code == MISSING_INTERNAL_TOPICS);
    statuses.map(|status| status.status_detail.as_str()).collect()
}

/// A node whose client alice may join the group "g" and describe all topics.
fn secured() -> World {
    let mut world = coordinator(&[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    permit(&mut world, Read, AclResource::Group("g"));
    permit(&mut world, Describe, AclResource::Topic("*"));
    world
}

fn permit(world: &mut World, operation: access::AclOperation, resource: AclResource<'_>) {
    world.principal = Principal::anonymous();
    assert_eq!(world.ask(3, &acls([allow("alice", operation, resource)])).results[0].error_code, 0);
    world.principal = Principal::user("alice");
}

#[test]
fn a_heartbeat_creates_the_topics_with_their_settings() {
    let world = &mut coordinator(&["auto.create.topics.enable=false"]);
    let join = streams_join("g", vec![changelog("a", 0)]);
    assert_eq!(missing(world, &join), "Internal topics are missing: a");
    assert_eq!(world.plane().assignment("a", 1).config, [("cleanup.policy".to_owned(), "compact".to_owned())]);
    assert_eq!(missing(world, &join), "");
}

#[test]
fn a_failure_is_reported_for_two_heartbeat_intervals_and_then_tried_again() {
    let world = &mut coordinator(&[]);
    let join = streams_join("g", ["a", "b", "c", "d", "e"].map(|name| changelog(name, 3)).into());
    let first = missing(world, &join);
    world.pass(HEARTBEAT_INTERVAL);
    let failed = missing(world, &join);
    assert!(failed.starts_with(&format!("{first}; Creation failed: a (Unable to replicate")), "{failed}");
    assert!(failed.contains("), c (") && failed.ends_with(") and 2 more."), "{failed}");
    world.pass(HEARTBEAT_INTERVAL);
    assert_eq!(missing(world, &join), first);
    assert_eq!(missing(world, &join), failed);
}

#[test]
fn no_topic_is_created_unless_the_member_may_create_all() {
    for enough in [&[AclResource::Cluster][..], &[AclResource::Topic("b"), AclResource::Topic("c")]] {
        let world = &mut secured();
        permit(world, Create, AclResource::Topic("a"));
        let join = streams_join("g", ["a", "b", "c"].map(|name| changelog(name, 1)).into());
        let denied = missing(world, &join);
        assert!(denied.ends_with("; Unauthorized to CREATE on topics b,c."), "{denied}");
        assert!(!world.plane().topics.contains_key("a"));
        enough.iter().for_each(|resource| permit(world, Create, *resource));
        missing(world, &join);
        assert_eq!(missing(world, &join), "");
    }
}

#[test]
fn a_denial_of_very_many_topics_still_fits_into_the_response() {
    let join = streams_join("g", (0..200).map(|number| changelog(&format!("{number:0200}"), 1)).collect());
    assert_eq!(missing(&mut secured(), &join).len(), i16::MAX as usize);
}

#[test]
fn a_large_topology_gets_its_topics_over_several_heartbeats() {
    let world = &mut coordinator(&[]);
    let before = world.status().topics;
    let join = streams_join("g", (0..1001).map(|number| changelog(&format!("t{number}"), 1)).collect());
    missing(world, &join);
    assert_eq!(world.status().topics, before + 1000);
    missing(world, &join);
    assert_eq!(missing(world, &join), "");
}

#[test]
fn a_coordinator_asks_the_controller_on_another_node() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS, "offsets.topic.num.partitions=3"]);
    let find = |group: &str| FindCoordinatorRequest { key: group.into(), ..Default::default() };
    cluster.ask(2, 3, &find("a"));
    cluster.pass(HEARTBEAT_INTERVAL);
    assert_ne!(cluster.controller(), Some(2));
    let group = ["a", "b", "c"].into_iter().find(|group| cluster.ask(2, 3, &find(group)).node_id == 2).unwrap();
    let join = streams_join(group, vec![changelog("fits", 3), changelog("too-wide", 4)]);
    assert_eq!(cluster.ask(2, 1, &join).error_code, 0);
    cluster.until(|cluster| cluster.node(2).plane().topics.contains_key("fits"));
    let failed = missing(cluster.node(2), &join);
    assert!(failed.starts_with("Internal topics are missing: too-wide; Creation failed: too-wide ("), "{failed}");
}

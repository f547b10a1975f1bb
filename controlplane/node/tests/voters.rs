//! Changes of the voters among several control planes, asked for through brokers and controller listeners.

use crate::common::cluster::{
    BOOTSTRAP_SERVERS, Cluster, STATIC_VOTERS, member_disk, member_options, plane_of, replicated,
};
use crate::common::disk::MemoryDisk;
use crate::common::{CLUSTER, World};
use crate::controller_listener::ask;
use base::{NodeId, Now, Uuid};
use link::{ToDataplane, ViewChange};
use pollux_node::format_member_steps;
use quorum::StateName;
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::*;

const SECOND: Duration = Duration::from_secs(1);
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable=true";
const CONTROLLER: &str = "process.roles=controller";

fn directory(id: i32) -> Uuid {
    Uuid(0x5000 + id as u128)
}

fn addition(id: i32) -> AddRaftVoterRequest {
    let host = format!("node-{id}").into();
    let listener =
        add_raft_voter_request::Listener { name: "controller".into(), host, port: 9093, ..Default::default() };
    let listeners = vec![listener];
    AddRaftVoterRequest {
        cluster_id: None,
        voter_id: id,
        voter_directory_id: directory(id),
        listeners,
        ..Default::default()
    }
}

fn removal(id: i32) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory(id), ..Default::default() }
}

fn upgrade(features: &[&str]) -> UpdateFeaturesRequest {
    let update = |name: &&str| FeatureUpdateKey { feature: (*name).into(), max_version_level: 1, ..Default::default() };
    UpdateFeaturesRequest { feature_updates: features.iter().map(update).collect(), ..Default::default() }
}

fn describe(cluster: &mut Cluster, broker: i32) -> DescribeQuorumResponse {
    let topic_name = "__cluster_metadata".into();
    let topic =
        describe_quorum_request::TopicData { topic_name, partitions: vec![Default::default()], ..Default::default() };
    cluster.ask(broker, 2, &DescribeQuorumRequest { topics: vec![topic], ..Default::default() })
}

fn voters(cluster: &mut Cluster, broker: i32) -> Vec<Uuid> {
    let described = describe(cluster, broker);
    described.topics[0].partitions[0].current_voters.iter().map(|voter| voter.replica_directory_id).collect()
}

fn hosts(cluster: &mut Cluster) -> Vec<String> {
    describe(cluster, 1).nodes.iter().map(|node| node.listeners[0].host.to_string()).collect()
}

fn restart(cluster: &mut Cluster, id: i32, old: World, settings: &[&str]) {
    cluster.start(id, member_options(id, settings), old.disk).connect(old.plane.unwrap().restarted(2));
}

#[test]
fn a_lone_node_gets_a_listener_and_two_nodes_join_it_by_themselves() {
    let mut lone = World::served();
    assert_eq!(lone.ask(1, &addition(2)).error_code, ErrorCode::InvalidRequest.code(), "it has no listener");
    let own_removal = RemoveRaftVoterRequest { voter_directory_id: directory(0), ..removal(1) };
    assert_eq!(lone.ask(0, &own_removal).error_code, ErrorCode::VoterNotFound.code(), "it is the last voter");
    let cluster = &mut Cluster::default();
    let first = "controller.quorum.bootstrap.servers=node-1:9093";
    restart(cluster, 1, lone, &[first]);
    for id in [2, 3] {
        cluster.start(id, member_options(id, &[first, AUTO_JOIN]), member_disk(id, &[])).connect(plane_of(id));
    }
    cluster.until_ready();
    cluster.pass(SECOND);
    assert_eq!(hosts(cluster), ["node-1", "node-2", "node-3"]);
    let watermark = |cluster: &mut Cluster| describe(cluster, 1).topics[0].partitions[0].high_watermark;
    let before = watermark(cluster);
    cluster.pass(2 * SECOND);
    assert!(watermark(cluster) > before, "an idle controller with peers writes records");

    assert_eq!(cluster.ask(1, 0, &own_removal).error_code, 0);
    let old = cluster.kill(1);
    restart(cluster, 1, old, &[first]);
    cluster.until_ready();
    assert_eq!(voters(cluster, 1), [2, 3].map(directory));
    assert_eq!(cluster.ask(1, 7, &replicated("bills")).topics[0].error_code, 0);
    let unregistration = UnregisterControllerRequest { controller_id: 1, ..Default::default() };
    cluster.kill(1);
    assert_eq!(cluster.ask(2, 0, &unregistration).error_code, 0);
    assert_eq!(cluster.ask(3, 0, &unregistration).error_code, ErrorCode::ControllerIdNotRegistered.code());
}

#[test]
fn the_active_controller_is_removed_and_added_through_every_broker_without_a_pause() {
    let cluster = &mut Cluster::of_three(&[BOOTSTRAP_SERVERS]);
    let leaders = cluster.node(1).plane().assignments.clone();
    for round in 0..12 {
        let active = cluster.controller().unwrap();
        let broker = 1 + round % 3;
        let start = cluster.now.monotonic;
        assert_eq!(cluster.ask(broker, 0, &removal(active)).error_code, 0);
        assert!(!voters(cluster, active).contains(&directory(active)));
        assert_eq!(cluster.node(active).status().quorum_state, StateName::Observer);
        assert_eq!(cluster.ask(broker, round as i16 % 2, &addition(active)).error_code, 0);
        assert_eq!(voters(cluster, broker), [1, 2, 3].map(directory));
        assert!(cluster.now.monotonic.since(start) < SECOND / 4, "round {round}");
    }
    assert_eq!(cluster.node(1).plane().assignments, leaders);
}

#[test]
fn a_wiped_node_replaces_its_old_voter_and_joins_again_when_it_is_removed() {
    let cluster = &mut Cluster::of_three(&[BOOTSTRAP_SERVERS]);
    cluster.kill(1);
    let mut disk = MemoryDisk::default();
    disk.files.apply(&format_member_steps(CLUSTER, NodeId(1), directory(9), &[], &Default::default(), Now::default()));
    cluster.start(1, member_options(1, &[BOOTSTRAP_SERVERS, CONTROLLER]), disk);
    cluster.pass(6 * SECOND);
    assert_eq!(voters(cluster, 2), [1, 2, 3].map(directory), "it joins only with the setting");
    let disk = cluster.kill(1).disk;
    cluster.start(1, member_options(1, &[BOOTSTRAP_SERVERS, CONTROLLER, AUTO_JOIN]), disk);
    for _ in 0..2 {
        cluster.pass(2 * SECOND);
        assert_eq!(voters(cluster, 2), [9, 2, 3].map(directory));
        assert_eq!(cluster.ask(2, 0, &RemoveRaftVoterRequest { voter_id: 1, ..removal(9) }).error_code, 0);
    }
}

#[test]
fn a_voter_that_moves_tells_the_leader_its_address() {
    let cluster = &mut Cluster::of_three(&[BOOTSTRAP_SERVERS]);
    let disk = cluster.kill(3).disk;
    let moved = [BOOTSTRAP_SERVERS, CONTROLLER, "advertised.listeners=CONTROLLER://node-7:9093"];
    cluster.start(7, member_options(3, &moved), disk);
    cluster.pass(SECOND);
    assert_eq!(hosts(cluster), ["node-1", "node-2", "node-7"]);
    use ErrorCode::*;
    for (node, epoch, error) in
        [(1, 0, FencedLeaderEpoch), (1, 2, UnknownLeaderEpoch), (1, 1, InvalidRequest), (2, 1, NotLeaderOrFollower)]
    {
        let request =
            UpdateRaftVoterRequest { cluster_id: Option::None, current_leader_epoch: epoch, ..Default::default() };
        let response = ask(cluster.node(node), 0, &request);
        assert_eq!(response.error_code, error.code());
        let leader = response.current_leader;
        assert_eq!((leader.leader_id, leader.leader_epoch, leader.host.as_str()), (1, 1, "node-1"));
    }
}

#[test]
fn a_wrong_change_gets_kafkas_error_and_holds_up_nothing() {
    let cluster = &mut Cluster::of_three(&[BOOTSTRAP_SERVERS]);
    cluster.start(4, member_options(4, &[BOOTSTRAP_SERVERS, CONTROLLER]), member_disk(4, &[]));
    let with_listeners = |listeners| AddRaftVoterRequest { listeners, ..addition(4) };
    let refused = [
        (AddRaftVoterRequest { cluster_id: Some("other".into()), ..addition(4) }, ErrorCode::InconsistentClusterId),
        (AddRaftVoterRequest { voter_directory_id: Uuid::ZERO, ..addition(4) }, ErrorCode::InvalidRequest),
        (AddRaftVoterRequest { voter_id: -1, ..addition(4) }, ErrorCode::InvalidRequest),
        (AddRaftVoterRequest { voter_id: 3, ..addition(4) }, ErrorCode::DuplicateVoter),
        (AddRaftVoterRequest { voter_directory_id: directory(5), ..addition(4) }, ErrorCode::RequestTimedOut),
        (with_listeners(Vec::new()), ErrorCode::InvalidRequest),
        (with_listeners(vec![addition(4).listeners[0].clone(); 65]), ErrorCode::InvalidRequest),
        (with_listeners(addition(5).listeners), ErrorCode::RequestTimedOut),
    ];
    for broker in [1, 2] {
        for (request, error) in &refused {
            assert_eq!(cluster.ask(broker, 1, request).error_code, error.code(), "{request:?}");
        }
        let other_directory = RemoveRaftVoterRequest { voter_id: 3, ..removal(4) };
        assert_eq!(cluster.ask(broker, 0, &other_directory).error_code, ErrorCode::VoterNotFound.code());
        let waiting = cluster.node(broker).forward(1, &addition(5));
        assert_eq!(cluster.ask(broker, 7, &replicated(&format!("bills-{broker}"))).topics[0].error_code, 0);
        assert!(!cluster.node(broker).plane().answers.contains_key(&waiting));
    }
    assert_eq!(voters(cluster, 1), [1, 2, 3].map(directory));
    assert_eq!(ask(cluster.node(2), 0, &removal(3)).error_code, ErrorCode::NotLeaderOrFollower.code());
}

#[test]
fn a_change_waits_for_the_commit_of_the_last_one_unless_its_sender_cannot_wait() {
    let cluster = &mut Cluster::of_three(&[BOOTSTRAP_SERVERS]);
    for id in [4, 5] {
        cluster.start(id, member_options(id, &[BOOTSTRAP_SERVERS, CONTROLLER]), member_disk(id, &[]));
    }
    cluster.pass(SECOND);
    let stall = |cluster: &mut Cluster, stalls| (2..=3).for_each(|id| cluster.node(id).disk_stalls = stalls);
    stall(cluster, true);
    let hurried = |id| AddRaftVoterRequest { ack_when_committed: false, ..addition(id) };
    assert_eq!(cluster.ask(1, 1, &hurried(4)).error_code, 0);
    assert_eq!(cluster.ask(1, 1, &hurried(5)).error_code, ErrorCode::RequestTimedOut.code());
    let waiting = cluster.node(1).forward(1, &addition(5));
    cluster.pass(SECOND / 2);
    assert_eq!(voters(cluster, 1).len(), 4);
    stall(cluster, false);
    cluster.until(|cluster| cluster.node(1).plane().answers.contains_key(&waiting));
    assert_eq!(voters(cluster, 1).len(), 5);
}

#[test]
fn static_voters_move_into_the_log_when_all_of_them_have_told_the_leader() {
    let cluster = &mut Cluster::of_three(&[STATIC_VOTERS]);
    let raise = upgrade(&["kraft.version"]);
    let invalid = ErrorCode::InvalidUpdateVersion.code();
    let old = cluster.kill(1);
    let refusal = cluster.ask(3, 2, &raise);
    assert!(refusal.error_code == invalid && refusal.error_message.unwrap().contains("Voter 1"));
    restart(cluster, 1, old, &[STATIC_VOTERS]);
    cluster.until_ready();
    assert_eq!(cluster.ask(3, 2, &upgrade(&["kraft.version", "missing"])).error_code, invalid);
    assert_eq!(cluster.ask(2, 2, &UpdateFeaturesRequest { validate_only: true, ..raise.clone() }).error_code, 0);
    assert_eq!(cluster.ask(3, 0, &removal(1)).error_code, ErrorCode::UnsupportedVersion.code());

    assert_eq!(cluster.ask(3, 2, &raise).error_code, 0);
    let has_level = |change: &ViewChange| matches!(change, ViewChange::Features { levels, .. } if levels.contains(&("kraft.version".to_owned(), 1)));
    let heard = &cluster.node(3).plane().heard;
    assert!(heard.iter().any(|it| matches!(it, ToDataplane::View(part) if part.changes.iter().any(has_level))));
    assert_eq!(voters(cluster, 1), [1, 2, 3].map(directory));
    assert_eq!(cluster.ask(1, 0, &removal(2)).error_code, 0);
    let old = cluster.kill(3);
    restart(cluster, 3, old, &[STATIC_VOTERS]);
    cluster.until_ready();
    assert_eq!(voters(cluster, 3), [1, 3].map(directory), "the setting no longer counts");
}

#[test]
fn nodes_find_a_quorum_whose_voters_have_all_changed() {
    let cluster = &mut Cluster::of_three(&[BOOTSTRAP_SERVERS]);
    for id in [8, 9] {
        cluster.start(id, member_options(id, &[BOOTSTRAP_SERVERS]), member_disk(id, &[])).connect(plane_of(id));
    }
    cluster.until_ready();
    let away = [3, 9].map(|id| (id, cluster.kill(id)));
    for (old, new) in [(3, 4), (2, 5), (1, 6)] {
        cluster.start(new, member_options(new, &[BOOTSTRAP_SERVERS, CONTROLLER]), member_disk(new, &[]));
        assert_eq!(cluster.ask(8, 1, &addition(new)).error_code, 0);
        assert_eq!(cluster.ask(8, 0, &removal(old)).error_code, 0);
    }
    for id in [1, 2, cluster.controller().unwrap()] {
        cluster.kill(id);
    }
    assert_eq!(voters(cluster, 8), [4, 5, 6].map(directory), "a running broker needs no new setting");
    for (id, old) in away {
        restart(cluster, id, old, &["controller.quorum.bootstrap.servers=node-4:9093,node-5:9093"]);
    }
    cluster.until_ready();
    assert_eq!(cluster.node(3).status().quorum_state, StateName::Observer);
}

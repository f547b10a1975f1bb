//! Several control planes: the quorum over the wire, remote brokers, and forwarded requests.

use crate::common::cluster::{
    BOOTSTRAP_SERVERS, Cluster, STATIC_VOTERS, member_disk, member_options, plane_of, replicated,
};
use crate::common::{World, options};
use base::{BrokerEpoch, NodeId, Now, Uuid};
use link::{IsrMember, IsrOutcome, IsrProposal, ToControlPlane, ToDataplane};
use pollux_node::{BrokerPhase, ControlPlaneEvent, ExitReason, NetworkEvent, NetworkWork};
use quorum::StateName;
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::IncrementalAlterConfigsRequest;
use wire::messages::UpdateFeaturesRequest;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::update_features_request::FeatureUpdateKey;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_forwarded_response_waits_until_the_asked_broker_has_applied_the_change() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    assert_eq!(cluster.controller(), Some(1));
    cluster.node(3).disk_stalls = true;
    cluster.node(3).plane().silent = true;
    let id = cluster.node(3).forward(7, &replicated("bills"));
    cluster.until(|cluster| cluster.node(2).plane().topics.contains_key("bills"));
    assert!(cluster.node(3).plane().answers.is_empty(), "the metadata log of this node lags");
    cluster.node(3).disk_stalls = false;
    cluster.until(|cluster| cluster.node(3).plane().topics.contains_key("bills"));
    assert!(cluster.node(3).plane().answers.is_empty(), "the data plane has not confirmed");
    cluster.node(3).plane().silent = false;
    assert_eq!(cluster.until(|cluster| cluster.node(3).plane().answers.contains_key(&id)), Duration::ZERO);
}

#[test]
fn a_request_follows_the_controller_after_the_fetch_timeout() {
    for (setting, timeout) in [(STATIC_VOTERS, 2 * SECOND), ("controller.quorum.fetch.timeout.ms=400", SECOND * 2 / 5)]
    {
        let mut cluster = Cluster::of_three(&[STATIC_VOTERS, setting, "fast_failover=false"]);
        cluster.pass(5 * SECOND);
        assert_eq!(cluster.node(1).status().quorum_epoch, 1, "an idle leader keeps its followers");
        cluster.cut_off.insert(1);
        let start = cluster.now.monotonic;
        assert_eq!(cluster.ask(2, 7, &replicated("bills")).topics[0].error_code, 0);
        let took = cluster.now.monotonic.since(start);
        assert!(timeout / 2 < took && took < timeout + SECOND / 4, "{took:?}");
    }
}

#[test]
fn without_a_quorum_a_request_times_out() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    cluster.cut_off.insert(1);
    assert_eq!(cluster.ask(1, 7, &replicated("bills")).topics[0].error_code, ErrorCode::RequestTimedOut.code());
    cluster.cut_off.clear();
    assert_eq!(cluster.ask(1, 7, &replicated("bills")).topics[0].error_code, 0, "the first attempt is undone");
}

#[test]
fn the_leaders_of_a_dead_data_plane_move_at_once() {
    for dead in [1, 2] {
        let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
        assert_eq!(cluster.led_by(dead, 3), 1);
        cluster.node(dead).disconnect();
        assert_eq!(cluster.until(|cluster| cluster.led_by(dead, 3) == 0), Duration::ZERO);
    }
}

#[test]
fn a_restart_of_the_control_plane_moves_no_leader() {
    let mut cluster = Cluster::of_three(&[BOOTSTRAP_SERVERS]);
    let before = cluster.node(3).plane().assignments.clone();
    for id in [2, 1] {
        let old = cluster.kill(id);
        cluster.start(id, member_options(id, &[BOOTSTRAP_SERVERS]), old.disk).connect(old.plane.unwrap().reconnected());
        cluster.pass(20 * SECOND);
        assert!(cluster.node(id).plane().heard.contains(&ToDataplane::SessionRenewed));
    }
    assert_eq!(cluster.node(3).plane().assignments, before);
}

#[test]
fn a_new_run_is_not_served_from_an_image_that_lacks_its_fence() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    cluster.node(2).disk_stalls = true;
    let plane = cluster.node(2).disconnect().restarted(2);
    cluster.until(|cluster| cluster.led_by(2, 3) == 0);
    cluster.node(2).connect(plane);
    cluster.pass(SECOND);
    assert_eq!(cluster.node(2).status().broker, BrokerPhase::Waiting, "the image is too old to decide");
    cluster.node(2).disk_stalls = false;
    cluster.until_ready();
    for message in &cluster.node(2).plane().heard {
        let ToDataplane::Assignments(part) = message else { continue };
        assert!(part.assignments.iter().all(|it| it.leader != Some(NodeId(2))), "{part:?}");
    }
}

#[test]
fn a_controlled_shutdown_hands_over_leaders_and_quorum_without_waiting_for_heartbeats() {
    for (setting, still_led) in [("controlled.shutdown.enable=true", 0), ("controlled.shutdown.enable=false", 1)] {
        let mut cluster = Cluster::of_three(&[STATIC_VOTERS, setting]);
        cluster.node(1).event(ControlPlaneEvent::Stop);
        let took = cluster.until(|cluster| cluster.node(1).end.is_some() && cluster.controller().is_some());
        assert!(took < SECOND / 10, "{took:?}");
        assert_eq!(cluster.node(1).end, Some(ExitReason::Stopped));
        assert_eq!(cluster.led_by(1, 2), still_led);
    }
}

#[test]
fn the_last_node_stops_cleanly_and_the_cluster_starts_again() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    let mut stopped = Vec::new();
    for id in [3, 2, 1] {
        cluster.node(id).event(ControlPlaneEvent::Stop);
        assert!(cluster.until(|cluster| cluster.node(id).end.is_some()) < 6 * SECOND);
        assert_eq!(cluster.node(id).end, Some(ExitReason::Stopped));
        stopped.push((id, cluster.kill(id)));
    }
    for (id, old) in stopped {
        cluster.start(id, member_options(id, &[STATIC_VOTERS]), old.disk).connect(old.plane.unwrap().restarted(2));
    }
    let took = cluster.until_ready();
    assert!(took < 2 * SECOND, "{took:?}");
}

/// Lets node 2 propose itself and node 3 for a partition that it leads. Returns the controller's answer.
fn propose(cluster: &mut Cluster, broker_epoch: impl Fn(BrokerEpoch) -> BrokerEpoch) -> IsrOutcome {
    let plane = cluster.node(2).plane();
    let led = plane.assignments.values().find(|it| it.leader == Some(NodeId(2))).unwrap();
    let known = plane.brokers.iter().find(|broker| broker.id == NodeId(3)).unwrap().epoch;
    let members = vec![
        IsrMember { node: NodeId(2), broker_epoch: None },
        IsrMember { node: NodeId(3), broker_epoch: Some(broker_epoch(known)) },
    ];
    let proposal = IsrProposal {
        partition: led.partition,
        leader_epoch: led.leader_epoch,
        partition_epoch: led.partition_epoch,
        members,
    };
    let heard = plane.heard.len();
    cluster.node(2).event(ControlPlaneEvent::Message(ToControlPlane::ProposeIsr(vec![proposal])));
    let answer = |cluster: &mut Cluster| {
        let mut messages = cluster.node(2).plane().heard[heard..].iter();
        messages.find_map(|it| if let ToDataplane::IsrAnswers(all) = it { Some(all[0].outcome.clone()) } else { None })
    };
    cluster.until(|cluster| answer(cluster).is_some());
    answer(cluster).unwrap()
}

#[test]
fn an_isr_proposal_has_the_epochs_of_the_fetches_and_outlives_the_controller() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    let refused = IsrOutcome::Refused { error_code: ErrorCode::IneligibleReplica.code() };
    assert_eq!(propose(&mut cluster, |known| BrokerEpoch(known.0 - 1)), refused);
    cluster.kill(1);
    let outcome = propose(&mut cluster, |known| known);
    assert!(matches!(&outcome, IsrOutcome::Committed { isr, .. } if isr == &[NodeId(2), NodeId(3)]), "{outcome:?}");
}

#[test]
fn a_preferred_replica_gets_its_leadership_back() {
    for (setting, led) in [("auto.leader.rebalance.enable=true", 1), ("auto.leader.rebalance.enable=false", 0)] {
        let mut cluster = Cluster::of_three(&[STATIC_VOTERS, setting, "leader.imbalance.check.interval.seconds=3"]);
        let plane = cluster.node(2).disconnect().restarted(2);
        cluster.node(2).connect(plane);
        cluster.until_ready();
        for assignment in cluster.node(2).plane().assignments.clone().into_values() {
            let link::PartitionAssignment { partition, leader, leader_epoch, partition_epoch, replicas, .. } =
                assignment;
            let members = replicas.into_iter().map(|node| IsrMember { node, broker_epoch: None }).collect();
            let proposals = vec![IsrProposal { partition, leader_epoch, partition_epoch, members }];
            cluster.node(leader.unwrap().0).event(ControlPlaneEvent::Message(ToControlPlane::ProposeIsr(proposals)));
        }
        cluster.pass(2 * SECOND);
        assert_eq!(cluster.led_by(2, 3), 0);
        cluster.pass(2 * SECOND);
        assert_eq!(cluster.led_by(2, 3), led);
    }
}

#[test]
fn a_replica_out_of_sync_leads_only_after_an_unclean_election() {
    for (setting, led) in [("unclean.leader.election.enable=true", 3), ("unclean.leader.election.enable=false", 0)] {
        let mut cluster = Cluster::of_three(&[STATIC_VOTERS, setting, "unclean.leader.election.interval.ms=3000"]);
        let plane = cluster.node(2).disconnect().restarted(2);
        cluster.node(2).connect(plane);
        cluster.until_ready();
        cluster.node(1).disconnect();
        cluster.node(3).disconnect();
        cluster.pass(SECOND);
        assert_eq!(cluster.led_by(2, 2), led);
        let name = "unclean.leader.election.enable".into();
        let configs = vec![AlterableConfig { name, value: Some("true".into()), ..Default::default() }];
        let topic =
            AlterConfigsResource { resource_type: 2, resource_name: "orders".into(), configs, ..Default::default() };
        cluster.ask(2, 1, &IncrementalAlterConfigsRequest { resources: vec![topic], ..Default::default() });
        assert!(cluster.until(|cluster| cluster.led_by(2, 2) == 3) < 3 * SECOND);
        assert!(cluster.node(2).plane().assignment("orders", 0).recovering);
    }
}

#[test]
fn replicas_are_spread_over_the_racks_of_remote_brokers() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS, "broker.rack=east"]);
    cluster.start(4, member_options(4, &[STATIC_VOTERS, "broker.rack=west"]), member_disk(4, &[])).connect(plane_of(4));
    cluster.until_ready();
    let mut request = replicated("bills");
    request.topics[0].num_partitions = 12;
    request.topics[0].replication_factor = 2;
    cluster.ask(4, 7, &request);
    assert_eq!(cluster.node(4).plane().assignments.len(), 12);
}

#[test]
fn an_observer_joins_through_a_snapshot_and_finds_the_leader_again() {
    for quorum in [STATIC_VOTERS, BOOTSTRAP_SERVERS] {
        let mut cluster = Cluster::of_three(&[quorum, "metadata.log.max.record.bytes.between.snapshots=500"]);
        cluster.until(|cluster| cluster.node(1).status().latest_snapshot > Some(0));
        cluster.start(4, member_options(4, &[BOOTSTRAP_SERVERS]), member_disk(4, &[])).connect(plane_of(4));
        cluster.until_ready();
        assert_eq!(cluster.node(4).status().quorum_state, StateName::Observer);
        assert!(cluster.node(4).status().log_start > 0 && cluster.node(4).plane().topics.contains_key("orders"));
        let old = cluster.kill(4);
        cluster.start(4, member_options(4, &[BOOTSTRAP_SERVERS]), old.disk).connect(old.plane.unwrap().restarted(2));
        assert!(cluster.until_ready() < SECOND);
        cluster.kill(1);
        assert_eq!(cluster.ask(4, 7, &replicated("bills")).topics[0].error_code, 0);
    }
}

#[test]
fn controllers_without_a_data_plane_serve_a_broker_and_register_their_features() {
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        cluster.start(id, member_options(id, &[STATIC_VOTERS, "process.roles=controller"]), member_disk(id, &[]));
    }
    cluster.start(4, member_options(4, &[STATIC_VOTERS]), member_disk(4, &[])).connect(plane_of(4));
    cluster.until_ready();
    assert_eq!(cluster.node(2).status().active_brokers, 1);
    let update = FeatureUpdateKey {
        feature: "transaction.version".into(),
        max_version_level: 1,
        upgrade_type: 2,
        ..Default::default()
    };
    let response = cluster.ask(4, 2, &UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() });
    assert_eq!(response.error_code, 0, "{response:?}");
}

#[test]
fn a_second_node_with_the_same_id_waits_for_the_session_of_the_first() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    cluster.start(4, member_options(4, &[STATIC_VOTERS]), member_disk(4, &[])).connect(plane_of(4));
    cluster.until_ready();
    let mut twin = plane_of(4);
    twin.hello.drives[0].id = Uuid(0x8000);
    cluster.start(5, member_options(4, &[STATIC_VOTERS]), member_disk(4, &[])).connect(twin);
    cluster.pass(20 * SECOND);
    assert!(cluster.node(4).node.is_ready_and_current() && !cluster.node(5).node.is_ready_and_current());
    cluster.cut_off.insert(4);
    cluster.until_ready();
    cluster.cut_off.clear();
    cluster.until(|cluster| cluster.node(4).end.is_some());
    assert!(matches!(&cluster.node(4).end, Some(ExitReason::Refused(why)) if why.contains("its own node.id")));
}

#[test]
fn a_broker_with_the_id_of_a_static_voter_does_not_count_as_that_voter() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    assert_eq!(cluster.node(1).status().quorum_state, StateName::Leader);
    cluster.start(4, member_options(2, &[BOOTSTRAP_SERVERS, "process.roles=broker"]), member_disk(2, &[]));
    cluster.pass(SECOND);
    cluster.kill(2);
    cluster.kill(3);
    assert_ne!(cluster.ask(1, 7, &replicated("bills")).topics[0].error_code, 0);
}

#[test]
fn a_broker_with_the_id_of_a_static_voter_is_refused() {
    for quorum in [BOOTSTRAP_SERVERS, "controller.quorum.voters=1@node-1:9093"] {
        let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
        cluster
            .start(4, member_options(2, &[quorum, "process.roles=broker"]), member_disk(2, &[]))
            .connect(plane_of(2));
        cluster.pass(SECOND);
        assert!(matches!(&cluster.node(4).end, Some(ExitReason::Refused(why)) if why.contains("is a voter")));
    }
}

#[test]
fn no_node_reports_a_leader_while_most_voters_are_down() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    cluster.start(4, member_options(4, &[STATIC_VOTERS]), member_disk(4, &[])).connect(plane_of(4));
    cluster.until_ready();
    assert_eq!(cluster.node(4).status().quorum_leader, Some(1));
    cluster.kill(1);
    cluster.kill(2);
    for _ in 0..10 {
        cluster.pass(3 * SECOND);
        assert_eq!([3, 4].map(|id| cluster.node(id).status().quorum_leader), [None, None]);
    }
}

#[test]
fn a_voter_that_is_started_without_its_quorum_settings_founds_no_cluster() {
    for (quorum, cure) in
        [(STATIC_VOTERS, "controller.quorum.voters as before"), (BOOTSTRAP_SERVERS, "a controller listener")]
    {
        let old = Cluster::of_three(&[quorum]).kill(1);
        let error = World::start(options(&[]), old.disk, old.now).err().expect("the start is refused").to_string();
        assert!(error.contains(cure), "{error}");
    }
}

/// The times between the connections that a voter opens to node 2, which never answers or refuses them.
fn pauses_between_attempts(settings: &[&str], is_refused: bool) -> Vec<u128> {
    let options = member_options(1, &[&[STATIC_VOTERS], settings].concat());
    let mut world = World::start(options, member_disk(1, &[]), Now::default()).unwrap();
    let mut times = Vec::new();
    while times.len() < 8 {
        while let Some(work) = world.network.pop_front() {
            let NetworkWork::Connect { socket, host, .. } = work else { continue };
            times.extend((host == "node-2").then_some(world.now.monotonic));
            if is_refused {
                world.event(ControlPlaneEvent::Network(NetworkEvent::Closed { socket, reason: String::new() }));
            }
        }
        world.pass(Duration::from_millis(1));
    }
    times.windows(2).map(|pair| pair[1].since(pair[0]).as_millis()).collect()
}

#[test]
fn a_voter_repeats_its_requests_as_the_quorum_settings_say() {
    let settings = [
        "controller.quorum.election.timeout.ms=60000",
        "controller.quorum.retry.backoff.ms=700",
        "controller.quorum.request.timeout.ms=200",
    ];
    // With the default election timeout, a new election would break the rhythm.
    assert_eq!(pauses_between_attempts(&settings, true)[2..], [700; 5]);
    assert_eq!(pauses_between_attempts(&settings, false)[2..], [900; 5]);
}

//! The times that controlplane/pollux/docs/failover.md promises. `--nocapture` prints them.

use super::clients::{COORDINATORS, TIMEOUT, TOPIC, Waiter};
use super::{SECOND, Ward};
use crate::seeds::number;
use base::health::Illness;
use base::{GROUP_TOPIC, NodeId, coordinator_partition};
use counters::Counter;
use pollux_sim::cluster_parts::{
    BROKER_PORT, Ballast, BallastPlan, Call, ClusterScenario, Cut, Fault, Host, Outcome, World, administer, append,
    creation, index_of, true_wall,
};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::OffsetFetchRequest;
use workloads::requests::topic_deletion;
use workloads::{Checked, VersionedRequest};

const LONG: Duration = Duration::from_secs(20);

/// Runs a case with the active controller as the victim, and with another node.
fn each_victim(cores_max: u16, case: impl Fn(Ward, NodeId) -> Checked<()>) -> Checked<()> {
    for seed in 0..2 * number("POLLUX_SIM_FAILOVER_ROUNDS", 1) {
        let scenario = ClusterScenario { seed, cores_max, ..ClusterScenario::plain() };
        let mut ward = Ward::start(scenario, number("POLLUX_SIM_FAILOVER_PARTITIONS", 150) as i32)?;
        // The fault meets the periodic probes in another phase each time.
        ward.world.run_for(Duration::from_millis(seed * 137 % 1000))?;
        let victim = ward.victim(seed % 2 == 0);
        case(ward, victim)?;
    }
    Ok(())
}

fn expect_goal(ward: &mut Ward, what: &str, victim: NodeId, goal: Duration, illness: Option<Illness>) -> Checked<()> {
    let role = if ward.world.observer.active_controller() == Some(victim) { "controller" } else { "broker" };
    let outage = ward.outage()?;
    println!("{what} {role}: {outage:.2?}");
    assert!(outage.records <= goal && outage.commits <= 2 * goal, "{what} {role}: {outage:?}");
    ward.world.run_for(SECOND / 4)?;
    assert!(illness.is_none() || ward.illness(victim) == illness, "{what} {role}: {:?}", ward.illness(victim));
    assert!((0..ward.partitions).all(|index| ward.state(TOPIC, index).isr.len() == 2));
    Ok(())
}

fn expect_failover(fault: Fault, goal: Duration, illness: Option<Illness>) -> Checked<()> {
    each_victim(1, |mut ward, victim| {
        ward.hit(fault, victim, 2 * goal + 2 * SECOND)?;
        expect_goal(&mut ward, &format!("{fault:?}"), victim, goal, illness)?;
        ward.world.run_until("the return of the node", World::is_healthy)
    })
}

#[test]
fn a_dead_node_costs_half_a_second() -> Checked<()> {
    expect_failover(Fault::NodeKilled, SECOND / 2, Some(Illness::Dead))
}

#[test]
fn a_node_that_stands_still_or_is_cut_off_costs_a_second() -> Checked<()> {
    expect_failover(Fault::MachinePaused, SECOND, Some(Illness::Silent))?;
    expect_failover(Fault::Isolated, SECOND, Some(Illness::Silent))
}

#[test]
fn a_hung_drive_costs_a_second_and_two_with_the_metadata() -> Checked<()> {
    expect_failover(Fault::DriveHangs, SECOND, Some(Illness::HungDrive))?;
    expect_failover(Fault::AllDisksHang, 2 * SECOND, Some(Illness::HungDrive))
}

#[test]
fn a_broken_network_costs_three_seconds() -> Checked<()> {
    expect_failover(Fault::FollowersBlocked, 3 * SECOND, Some(Illness::Unreachable))?;
    expect_failover(Fault::FetchesBlocked, 3 * SECOND, Some(Illness::Isolated))?;
    expect_failover(Fault::AllDialsBlocked, 3 * SECOND, Some(Illness::Isolated))?;
    expect_failover(Fault::PortLinkDown, 3 * SECOND, Some(Illness::LinkDown))
}

#[test]
fn a_hung_core_costs_a_second() -> Checked<()> {
    let cores_max = std::cell::Cell::new(0);
    each_victim(8, |mut ward, victim| {
        ward.hit(Fault::CoreHangs, victim, LONG)?;
        let cores = ward.world.machines[index_of(victim)].data_plane().unwrap().stores().count();
        cores_max.set(cores_max.get().max(cores));
        expect_goal(&mut ward, "CoreHangs", victim, SECOND, Some(Illness::HungCore))?;
        assert!(!ward.status(victim).ready);
        Ok(())
    })?;
    assert!(cores_max.get() > 1, "no seed has hit another core than core 0");
    Ok(())
}

#[test]
fn an_idle_cluster_meets_the_same_goals() -> Checked<()> {
    let faults = [Fault::MachinePaused, Fault::Isolated, Fault::CoreHangs, Fault::DriveHangs];
    for (fault, goal) in faults.map(|fault| (fault, SECOND)).into_iter().chain([(Fault::NodeKilled, SECOND / 2)]) {
        each_victim(if fault == Fault::CoreHangs { 8 } else { 1 }, |mut ward, victim| {
            ward.world.run_for(3 * SECOND)?;
            ward.hit(fault, victim, 4 * SECOND)?;
            expect_goal(&mut ward, &format!("idle, {fault:?}"), victim, goal, None)
        })?;
    }
    Ok(())
}

#[test]
fn a_core_that_waits_for_a_hung_drive_is_not_blamed() -> Checked<()> {
    let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
    let node = ward.victim(false);
    ward.hit(Fault::DriveHangs, node, LONG)?;
    ward.run_with_load(SECOND)?;
    ward.hit(Fault::CoreHangs, node, LONG)?;
    ward.run_with_load(2 * SECOND)?;
    assert_eq!((ward.illness(node), ward.status(node).health.self_fences), (Some(Illness::HungDrive), 1));
    Ok(())
}

#[test]
fn a_slow_drive_costs_nothing_after_five_seconds() -> Checked<()> {
    each_victim(1, |mut ward, victim| {
        ward.hit(Fault::DriveSlows, victim, LONG)?;
        let began = ward.world.time();
        expect_goal(&mut ward, "DriveSlows", victim, 5 * SECOND, None)?;
        ward.run_with_load((began + 5 * SECOND).since(ward.world.time()))?;
        let changes = ward.changes();
        ward.run_with_load(8 * SECOND)?;
        assert_eq!((ward.changes(), ward.illness(victim)), (changes, Some(Illness::SlowDrive)));
        assert!(ward.outage()?.records <= TIMEOUT);
        ward.world.run_until("the return of the node", World::is_healthy)
    })
}

#[test]
fn a_full_node_costs_a_second_and_keeps_its_only_replicas() -> Checked<()> {
    each_victim(1, |mut ward, node| {
        let plan =
            BallastPlan { topic: "ballast".to_owned(), node, full_for: LONG, release: topic_deletion("ballast") };
        let ballast = Ballast::start(&mut ward.world, plan);
        assert!(ward.world.step_until(LONG, |_| ballast.borrow().is_full())?);
        expect_goal(&mut ward, "Full", node, SECOND, Some(Illness::Full))?;
        assert!(ward.status(node).ready && ward.status(node).offline_partitions == 0);
        ballast.borrow_mut().release();
        ward.world.run_until("the return of the node", World::is_healthy)
    })
}

#[test]
fn a_broker_without_a_vote_follows_an_early_election() -> Checked<()> {
    for fault in [Fault::MachinePaused, Fault::AllDisksHang] {
        let mut ward =
            Ward::start(ClusterScenario { brokers: (1..=5).map(NodeId).collect(), ..ClusterScenario::plain() }, 20)?;
        ward.hit(fault, ward.victim(true), LONG)?;
        let outage = ward.outage()?;
        assert!(
            outage.records <= if fault == Fault::MachinePaused { SECOND } else { 2 * SECOND },
            "{fault:?}: {outage:?}"
        );
    }
    Ok(())
}

#[test]
fn a_node_that_steps_back_frees_its_waiting_clients() -> Checked<()> {
    for (fault, limit) in
        [(Fault::DriveHangs, 1), (Fault::AllDisksHang, 2), (Fault::Isolated, 2), (Fault::FollowersBlocked, 3)]
    {
        let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
        let leader = ward.state(TOPIC, 0).leader.unwrap();
        ward.hit(fault, leader, LONG)?;
        let call = Call::new(leader, None, append(TOPIC, 0, b"value", true_wall(ward.world.time())));
        let waiter = ward.world.add_probe(Waiter { call: Some(call), outcome: None });
        ward.world.run_for(limit * SECOND)?;
        let outcome = &waiter.borrow().outcome;
        assert!(matches!(outcome, Some(Outcome::Failed(ErrorCode::NotLeaderOrFollower))), "{fault:?}: {outcome:?}");
    }
    Ok(())
}

#[test]
fn a_node_that_is_cut_off_in_a_common_stall_frees_its_clients_soon_after() -> Checked<()> {
    let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
    let node = ward.victim(false);
    let index = (0..6).find(|index| ward.state(TOPIC, *index).leader == Some(node)).unwrap();
    ward.world.scenario.nodes().into_iter().try_for_each(|node| ward.hit(Fault::DriveSlows, node, SECOND / 4))?;
    ward.run_with_load(SECOND)?;
    ward.hit(Fault::Isolated, node, LONG)?;
    let call = Call::new(node, None, append(TOPIC, index, b"value", true_wall(ward.world.time())));
    let waiter = ward.world.add_probe(Waiter { call: Some(call), outcome: None });
    ward.world.run_for(5 * SECOND)?;
    let outcome = &waiter.borrow().outcome;
    assert!(matches!(outcome, Some(Outcome::Failed(ErrorCode::NotLeaderOrFollower))), "{outcome:?}");
    Ok(())
}

#[test]
fn no_early_step_takes_a_needed_replica() -> Checked<()> {
    let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
    let [controller, first] = [true, false].map(|is_controller| ward.victim(is_controller));
    administer(&mut ward.world, "a topic with one replica", vec![creation("single", 1, Some(first))])?;
    ward.hit(Fault::MachinePaused, first, 6 * SECOND)?;
    expect_goal(&mut ward, "MachinePaused with a single replica", first, SECOND, Some(Illness::Silent))?;
    // The stall ends before the store's deadline, which would stop the data plane.
    ward.hit(Fault::DriveHangs, controller, 5 * SECOND)?;
    ward.run_with_load(4 * SECOND)?;
    assert_eq!(ward.state("single", 0).leader, Some(first));
    (0..6).for_each(|index| assert_eq!(ward.state(TOPIC, index).isr.len(), 2));
    ward.world.run_until("the return of both nodes", World::is_healthy)
}

#[test]
fn an_isr_that_is_too_small_takes_an_ill_broker_back() -> Checked<()> {
    let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
    let [controller, slow] = [true, false].map(|is_controller| ward.victim(is_controller));
    ward.hit(Fault::DriveSlows, slow, 3 * LONG)?;
    ward.run_with_load(5 * SECOND)?;
    assert!(!ward.state(TOPIC, 0).isr.contains(&slow));
    ward.hit(Fault::NodeKilled, controller, 3 * LONG)?;
    ward.run_with_load(5 * SECOND)?;
    assert!((0..6).all(|index| ward.state(TOPIC, index).isr.contains(&slow)));
    Ok(())
}

#[test]
fn a_leader_drops_a_silent_follower_unless_the_minimum_needs_it() -> Checked<()> {
    for minimum in [2, 3] {
        let mut ward = Ward::start(
            ClusterScenario { settings: vec![format!("min.insync.replicas={minimum}")], ..ClusterScenario::plain() },
            6,
        )?;
        let leader = ward.victim(true);
        let [from, to] = [leader, ward.victim(false)].map(|node| Some(Host::Node(node)));
        let port = Some(BROKER_PORT);
        ward.world.fabric.cut(Cut { from, to, port, until: ward.world.time() + LONG });
        ward.run_with_load(3 * SECOND)?;
        let shrinks = ward.world.machines[index_of(leader)].data_plane().unwrap().total(Counter::EarlyIsrShrinks);
        assert_eq!(shrinks, if minimum == 2 { 2 } else { 0 });
    }
    Ok(())
}

#[test]
fn a_restarted_node_has_caught_up_only_when_it_is_in_sync() -> Checked<()> {
    let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
    let node = ward.victim(false);
    ward.hit(Fault::FetchesBlocked, node, LONG)?;
    ward.run_with_load(4 * SECOND)?;
    assert!(ward.status(node).has_caught_up, "a later lag does not count");
    ward.hit(Fault::NodeKilled, node, SECOND)?;
    ward.run_with_load(10 * SECOND)?;
    assert!(ward.status(node).ready && !ward.status(node).has_caught_up);
    ward.world.run_until("the return of the node", World::is_healthy)?;
    ward.world.run_for(SECOND)?;
    assert!(ward.status(node).has_caught_up);
    Ok(())
}

#[test]
fn a_replaced_coordinator_names_no_old_offset() -> Checked<()> {
    for fault in [Fault::MachinePaused, Fault::Isolated, Fault::AllDisksHang] {
        for is_controller in [true, false] {
            let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
            let node = ward.victim(is_controller);
            let is_led = |group: &String| {
                ward.state(GROUP_TOPIC, coordinator_partition(group, COORDINATORS).0).leader == Some(node)
            };
            let group_id = (0..100).map(|number| number.to_string()).find(is_led).unwrap().into();
            let request = VersionedRequest::new(7, OffsetFetchRequest { group_id, ..Default::default() });
            ward.hit(fault, node, 5 * SECOND)?;
            ward.outage()?;
            let waiter = ward.world.add_probe(Waiter { call: Some(Call::new(node, None, request)), outcome: None });
            ward.world.run_for(7 * SECOND)?;
            let outcome = &waiter.borrow().outcome;
            let is_refused = matches!(outcome, Some(Outcome::Lost | Outcome::Failed(ErrorCode::NotCoordinator)));
            assert!(is_refused, "{fault:?} of node {node}: {outcome:?}");
        }
    }
    Ok(())
}

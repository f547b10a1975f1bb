//! Trouble that must not cost a failover.

use super::{SECOND, Ward};
use crate::seeds::number;
use base::{NodeId, Random};
use pollux_sim::cluster_parts::{ClusterScenario, Fault};
use std::time::Duration;
use workloads::Checked;

const BLINK: Duration = Duration::from_millis(200);

#[test]
fn harmless_seeds_show_no_early_step() -> Checked<()> {
    let mut alarms = Vec::new();
    for seed in 0..number("POLLUX_SIM_HARMLESS_SEEDS", 4) {
        alarms.extend(false_alarm(seed)?);
    }
    assert!(alarms.is_empty(), "{alarms:#?}");
    Ok(())
}

#[test]
fn a_stall_of_all_drives_is_no_illness_in_an_idle_or_a_busy_cluster() -> Checked<()> {
    for (fault, millis) in [(Fault::AllDisksHang, 4700), (Fault::DriveSlows, 3500), (Fault::DriveSlows, 1100)] {
        for idle_millis in [0, 1700] {
            let mut ward = Ward::start(patient_stores(6), 6)?;
            let lasts = Duration::from_millis(millis);
            ward.world.run_for(Duration::from_millis(idle_millis))?;
            ward.world.scenario.nodes().into_iter().try_for_each(|node| ward.hit(fault, node, lasts))?;
            ward.run_with_load(lasts + SECOND)?;
            assert_eq!(ward.early_steps(), 0, "{fault:?} for {lasts:?} after {idle_millis} ms");
        }
    }
    Ok(())
}

/// No stall here reaches the deadlines that a real store has.
fn patient_stores(seed: u64) -> ClusterScenario {
    let mut scenario = ClusterScenario { seed, cores_max: 2, ..ClusterScenario::plain() };
    scenario.store.write_deadline = 10 * SECOND;
    scenario.store.read_deadline = 10 * SECOND;
    scenario
}

/// Plays a harmless seed, and describes its first early step.
fn false_alarm(seed: u64) -> Checked<Option<String>> {
    let mut random = Random::from_seed(seed);
    let mut scenario = patient_stores(seed);
    scenario.weather.loss = seed.is_multiple_of(2).then_some(100);
    let mut ward = Ward::start(scenario, 6)?;
    let changes = ward.changes();
    for _ in 0..10 {
        // Without writes, the nodes begin to rest.
        ward.world.run_for(Duration::from_millis(if seed % 3 == 1 { 1500 + random.below(500) } else { 0 }))?;
        let node = NodeId(1 + random.below(3) as i32);
        let long = Duration::from_millis(random.below(5000));
        let short = [
            Fault::MachinePaused,
            Fault::DataPlanePaused,
            Fault::CoreHangs,
            Fault::DriveHangs,
            Fault::MetadataDiskHangs,
        ];
        let (fault, nodes, lasts) = match random.below(10) as usize {
            choice @ 0..5 => (short[choice], vec![node], BLINK),
            5 | 6 => (Fault::ControlPlanePaused, vec![node], long),
            // The nodes share a host or a disk.
            choice => (
                [Fault::MachinePaused, Fault::AllDisksHang, Fault::DriveSlows][choice - 7],
                ward.world.scenario.nodes(),
                long,
            ),
        };
        nodes.iter().try_for_each(|node| ward.hit(fault, *node, lasts))?;
        ward.run_with_load(lasts + SECOND + Duration::from_millis(random.below(500)))?;
        let (steps, changed) = (ward.early_steps(), ward.changes() - changes);
        if steps > 0 || changed > 0 {
            let trouble = format!("{fault:?} of {nodes:?} for {lasts:?}");
            return Ok(Some(format!("seed {seed}: {steps} steps and {changed} changes after {trouble}")));
        }
    }
    Ok(None)
}

#[test]
fn the_limits_widen_for_a_throttled_node() -> Checked<()> {
    let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
    let node = ward.victim(false);
    for millis in [250, 700, 300, 1500, 900, 2000, 700] {
        ward.hit(Fault::MachinePaused, node, Duration::from_millis(millis))?;
        ward.run_with_load(Duration::from_millis(millis + 600))?;
    }
    assert_eq!(ward.early_steps(), 0);
    Ok(())
}

#[test]
fn slow_first_connections_are_no_illness() -> Checked<()> {
    let mut ward = Ward::start(ClusterScenario::plain(), 6)?;
    let node = ward.victim(false);
    ward.hit(Fault::NodeKilled, node, SECOND)?;
    ward.run_with_load(SECOND / 2)?;
    ward.hit(Fault::FetchesBlocked, node, 6 * SECOND)?;
    ward.run_with_load(6 * SECOND)?;
    assert!(ward.status(node).ready && ward.illness(node).is_none());
    Ok(())
}

#[test]
fn a_pause_of_the_controller_ends_no_short_session() -> Checked<()> {
    let settings = vec!["broker.heartbeat.interval.ms=100".to_owned(), "fast_failover=false".to_owned()];
    let mut ward =
        Ward::start(ClusterScenario { session_timeout: 3 * BLINK, settings, ..ClusterScenario::plain() }, 6)?;
    let changes = ward.changes();
    for _ in 0..5 {
        ward.hit(Fault::ControlPlanePaused, ward.victim(true), 4 * BLINK)?;
        ward.run_with_load(2 * SECOND)?;
    }
    assert_eq!(ward.changes(), changes);
    Ok(())
}

#[test]
fn without_a_quorum_only_a_broker_that_is_cut_off_is_unready() -> Checked<()> {
    let controller = NodeId(4);
    let mut ward = Ward::start(ClusterScenario { voters: vec![controller], ..ClusterScenario::plain() }, 6)?;
    // After its return, this broker leads nothing, so nobody fetches from it.
    let [follower, cut_off] = [NodeId(1), NodeId(2)];
    ward.hit(Fault::NodeKilled, follower, SECOND)?;
    ward.run_with_load(8 * SECOND)?;
    assert!(ward.world.observer.metadata().newest_states().all(|(_, state)| state.leader != Some(follower)));
    ward.hit(Fault::MachinePaused, controller, 40 * SECOND)?;
    ward.hit(Fault::Isolated, cut_off, 40 * SECOND)?;
    ward.world.run_for(14 * SECOND)?;
    assert!(ward.status(follower).ready && !ward.status(cut_off).ready);
    Ok(())
}

#[test]
fn one_setting_or_a_longer_timeout_switches_the_early_steps_off() -> Checked<()> {
    for setting in ["fast_failover=false", "replica.lag.time.max.ms=60000"] {
        let mut ward =
            Ward::start(ClusterScenario { settings: vec![setting.to_owned()], ..ClusterScenario::plain() }, 6)?;
        ward.hit(Fault::NodeKilled, ward.victim(true), 30 * SECOND)?;
        assert!(ward.outage()?.records > 9 * SECOND && ward.early_steps() == 0, "{setting}");
    }
    Ok(())
}

//! Chooses faults, and the moments at which they hurt most. Faults overlap, and each ends by itself.

use super::checks::Moment;
use super::cuts::{Cut, Scope};
use super::fabric::{BROKER_PORT, CONTROLLER_PORT, Host};
use super::scenario::ClusterScenario;
use super::world::{World, index_of};
use crate::node::drive_name;
use crate::scenario::{pick, stream};
use base::{Monotonic, NodeId, Random};
use nvme_device::sim::{FaultPlan, PerMillion};
use nvme_log::Durability;
use std::rc::Rc;
use std::time::Duration;
use workloads::{Checked, some_time};

/// A fault waits so long for its moment. Then it hits any node.
const AIMING_TIME_MAX: Duration = Duration::from_millis(1500);
const SLOW_REQUEST: Duration = Duration::from_millis(500);
const CLOCK_STEP_MAX_MS: u64 = 10_000;
const DEVICE_STALL_MAX: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    DataPlaneKilled,
    ControlPlaneKilled,
    NodeKilled,
    AllKilled,
    PowerCut,
    AllLosePower,
    CleanStop,
    DataPlanePaused,
    ControlPlanePaused,
    MachinePaused,
    LinkBroken,
    Isolated,
    OneWayCut,
    ReplicationCut,
    ControllersCut,
    ConnectionsReset,
    DeviceFails,
    DeviceStalls,
    ClockSet,
    CoreHangs,
    DriveHangs,
    DriveSlows,
    MetadataDiskHangs,
    AllDisksHang,
    FollowersBlocked,
    FetchesBlocked,
    AllDialsBlocked,
    PortLinkDown,
}

impl Fault {
    pub fn name(self) -> &'static str {
        FAULTS.iter().find(|(fault, ..)| *fault == self).expect("the table has each fault").1
    }

    /// Returns whether the cluster must keep all its data through this fault.
    pub fn is_survivable(self, world: &World, node: NodeId) -> bool {
        match self {
            Fault::AllLosePower => world.scenario.store.durability == Durability::Flush,
            Fault::PowerCut => world.survives_power_cut(node),
            _ => true,
        }
    }

    /// A lone node has no cuts, and nobody to hand its partitions over to.
    fn needs_peers(self) -> bool {
        (Fault::Isolated..=Fault::ControllersCut).contains(&self) || self >= Fault::CoreHangs
    }
}

/// Each fault with its name and its weight.
const FAULTS: [(Fault, &str, usize); 28] = [
    (Fault::DataPlaneKilled, "kills of a data plane", 6),
    (Fault::ControlPlaneKilled, "kills of a control plane", 4),
    (Fault::NodeKilled, "kills of a node", 3),
    (Fault::AllKilled, "kills of all nodes", 1),
    (Fault::PowerCut, "power cuts of a machine", 5),
    (Fault::AllLosePower, "power cuts of all machines", 1),
    (Fault::CleanStop, "stops of a node", 3),
    (Fault::DataPlanePaused, "pauses of a data plane", 2),
    (Fault::ControlPlanePaused, "pauses of a control plane", 2),
    (Fault::MachinePaused, "pauses of a machine", 2),
    (Fault::LinkBroken, "losses of a link between the planes", 3),
    (Fault::Isolated, "cuts around a node", 3),
    (Fault::OneWayCut, "cuts in one direction", 4),
    (Fault::ReplicationCut, "cuts between brokers only", 8),
    (Fault::ControllersCut, "cuts of controller traffic only", 4),
    (Fault::ConnectionsReset, "resets of all connections of a node", 3),
    (Fault::DeviceFails, "failures of a device", 2),
    (Fault::DeviceStalls, "stalls of a device", 2),
    (Fault::ClockSet, "steps of a wall clock", 2),
    (Fault::CoreHangs, "hangs of one core", 2),
    (Fault::DriveHangs, "hangs of a drive", 1),
    (Fault::DriveSlows, "slow drives", 1),
    (Fault::MetadataDiskHangs, "hangs of a metadata disk", 1),
    (Fault::AllDisksHang, "hangs of both disks of a node", 2),
    (Fault::FollowersBlocked, "firewalls before a broker's listener", 1),
    (Fault::FetchesBlocked, "firewalls that stop a node's fetches", 1),
    (Fault::AllDialsBlocked, "firewalls that stop all requests of a node", 1),
    (Fault::PortLinkDown, "ports without a link", 1),
];

pub fn fault_names() -> impl Iterator<Item = &'static str> {
    FAULTS.iter().map(|(_, name, _)| *name)
}

pub struct Faults {
    scenario: Rc<ClusterScenario>,
    random: Random,
    /// The faults of this run, each as often as its weight. A run lacks some kinds, so the others meet more often.
    choices: Vec<Fault>,
    /// No strike begins after this time.
    time_up_at: Monotonic,
    /// When the last fault ends.
    ends_at: Monotonic,
}

impl Faults {
    pub fn begin(world: &mut World) -> Faults {
        let scenario = world.scenario.clone();
        let mut random = stream(scenario.seed, "faults");
        let is_alone = scenario.nodes().len() == 1;
        let certain = if is_alone { Fault::ControlPlaneKilled } else { Fault::OneWayCut };
        let possible = FAULTS.iter().filter(|(fault, ..)| !(is_alone && fault.needs_peers()));
        let kinds = possible.filter(|(fault, ..)| *fault == certain || random.chance(2, 3));
        let choices = kinds.flat_map(|(fault, _, weight)| std::iter::repeat_n(*fault, *weight)).collect();
        for machine in &mut world.machines {
            let sockets = scenario.usual_socket_faults.unwrap_or(scenario.sockets);
            machine.set_usual_faults(scenario.usual_device_faults.clone(), sockets);
        }
        Faults { time_up_at: world.time() + scenario.fault_time, ends_at: world.time(), scenario, random, choices }
    }

    pub fn is_time_up(&self, world: &World) -> bool {
        world.time() >= self.time_up_at
    }

    /// Runs until the last fault has ended.
    pub fn wait_for_end(self, world: &mut World) -> Checked<()> {
        world.run_for(self.ends_at.since(world.time()))?;
        for machine in &mut world.machines {
            machine.set_usual_faults(FaultPlan::none(), self.scenario.sockets);
        }
        Ok(())
    }

    /// Causes some fault on this node, unless the cluster could lose data through it.
    pub fn hit(&mut self, world: &mut World, node: NodeId) -> Checked<()> {
        let fault = pick(&mut self.random, &self.choices);
        let lasts = self.some_duration();
        if fault.is_survivable(world, node) { self.hit_with(world, fault, node, lasts) } else { Ok(()) }
    }

    pub fn hit_with(&mut self, world: &mut World, fault: Fault, node: NodeId, lasts: Duration) -> Checked<()> {
        world.observer.situations().count(fault.name());
        self.cause(world, fault, node, lasts)
    }

    /// Causes one of the four faults of a device.
    pub fn hit_drive(&mut self, world: &mut World, fault: Fault, node: NodeId, drive: usize, lasts: Duration) {
        tracing::info!(node = node.0, drive = drive_name(drive), "FAULT {fault:?} hits this drive");
        let (faults, disturbed_for) = match fault {
            Fault::DeviceFails => (self.some_device_failure(), lasts / 4),
            Fault::DeviceStalls => {
                let stall_for = DEVICE_STALL_MAX.min(lasts / 2);
                (FaultPlan { stall: PerMillion(500_000), stall_for, ..FaultPlan::none() }, lasts / 2)
            }
            Fault::DriveHangs => (all_stall(lasts / 2), lasts / 2),
            Fault::DriveSlows => (all_stall(SLOW_REQUEST), lasts),
            _ => unreachable!("{fault:?} is no fault of a device"),
        };
        let time = world.time();
        self.ends_at = self.ends_at.max(time + lasts);
        let machine = &mut world.machines[index_of(node)];
        machine.disturb_drive(drive, faults, time + disturbed_for);
        machine.wake();
    }

    /// Chooses the end of a fault that the caller causes.
    pub fn some_end(&mut self, world: &World, most: Duration) -> Monotonic {
        let end = world.time() + some_time(&mut self.random, most);
        self.ends_at = self.ends_at.max(end);
        end
    }

    /// For some time, about half of the coordinators' appends fail.
    pub fn refuse_appends(&mut self, world: &mut World, most: Duration) {
        let until = self.some_end(world, most);
        tracing::info!(until = until.millis(), "FAULT refuses appends");
        world.machines.iter_mut().for_each(|machine| machine.refuse_appends(until));
    }

    pub fn pause(&mut self, world: &mut World, most: Duration) -> Checked<()> {
        world.run_for(some_time(&mut self.random, most))
    }

    /// Runs until `sighting` names a node. Returns that node, or any broker if it takes too long.
    pub fn aim_at(&mut self, world: &mut World, sighting: impl Fn(&World) -> Option<NodeId>) -> Checked<NodeId> {
        let any = pick(&mut self.random, &self.scenario.brokers);
        world.step_until(AIMING_TIME_MAX, |world| sighting(world).is_some())?;
        Ok(sighting(world).unwrap_or(any))
    }

    /// Runs until some moment, or a little beyond it. Returns the node to hit.
    pub fn aim(&mut self, world: &mut World) -> Checked<NodeId> {
        let any = pick(&mut self.random, &self.scenario.nodes());
        match self.random.below(8) {
            0 => Ok(world.observer.active_controller().unwrap_or(any)),
            1 | 2 => Ok(any),
            _ => {
                let moment = pick(&mut self.random, &Moment::USUAL);
                Ok(self.wait_for(world, moment)?.unwrap_or(any))
            }
        }
    }

    /// Runs until a step of a repair. Returns the node that repairs, or any other.
    pub fn aim_at_repair(&mut self, world: &mut World) -> Checked<NodeId> {
        let any = pick(&mut self.random, &self.scenario.nodes());
        let moment = pick(&mut self.random, &[Moment::DefectReported, Moment::RepairOrdered, Moment::DropOrdered]);
        Ok(self.wait_for(world, moment)?.filter(|_| self.random.chance(1, 2)).unwrap_or(any))
    }

    /// Returns the node that has had the moment.
    fn wait_for(&mut self, world: &mut World, moment: Moment) -> Checked<Option<NodeId>> {
        world.observer.watch_for(moment);
        world.step_until(AIMING_TIME_MAX, |world| world.observer.sighting().is_some())?;
        if self.random.chance(1, 2) {
            world.run_for(some_time(
                &mut self.random,
                2 * (self.scenario.weather.delay + self.scenario.weather.jitter),
            ))?;
        }
        Ok(world.observer.sighting())
    }

    pub fn some_duration(&mut self) -> Duration {
        let session = self.scenario.session_timeout;
        let most = pick(&mut self.random, &[session / 50, session / 3, session, session * 2, session * 3]);
        some_time(&mut self.random, most)
    }

    fn cause(&mut self, world: &mut World, fault: Fault, node: NodeId, lasts: Duration) -> Checked<()> {
        let time = world.time();
        let until = time + lasts;
        tracing::info!(time = ?time.since(Monotonic::ZERO), node = node.0, ?lasts, "FAULT {fault:?}");
        self.ends_at = self.ends_at.max(until);
        let machine = &mut world.machines[index_of(node)];
        machine.wake();
        match fault {
            Fault::DataPlaneKilled => machine.kill_data_plane(until, &mut world.fabric),
            Fault::ControlPlaneKilled => machine.kill_control_plane(until, &mut world.fabric),
            Fault::NodeKilled => {
                machine.kill_tier_process(until);
                machine.kill_data_plane(until, &mut world.fabric);
                machine.kill_control_plane(until, &mut world.fabric);
            }
            Fault::PowerCut => world.cut_power(node, until),
            Fault::AllKilled | Fault::AllLosePower => {
                let each = if fault == Fault::AllKilled { Fault::NodeKilled } else { Fault::PowerCut };
                for node in self.scenario.nodes() {
                    let lasts = some_time(&mut self.random, lasts);
                    self.cause(world, each, node, lasts)?;
                }
            }
            Fault::CleanStop => machine.stop(time, &mut world.observer)?,
            Fault::DataPlanePaused => machine.pause_data_plane(until),
            Fault::ControlPlanePaused => machine.pause_control_plane(time, until),
            Fault::MachinePaused => {
                machine.pause_tier_process(until);
                machine.pause_data_plane(until);
                machine.pause_control_plane(time, until);
            }
            Fault::LinkBroken => machine.break_link(until),
            Fault::Isolated | Fault::OneWayCut | Fault::ReplicationCut | Fault::ControllersCut => {
                self.cut(world, fault, node, until);
            }
            Fault::ConnectionsReset => world.fabric.abort_all_of(Host::Node(node)),
            Fault::DeviceFails | Fault::DeviceStalls | Fault::DriveHangs | Fault::DriveSlows => {
                let drive = self.scenario.some_drive(node, &mut self.random);
                self.hit_drive(world, fault, node, drive, lasts);
            }
            Fault::CoreHangs => machine.hang_last_core(until),
            Fault::MetadataDiskHangs => machine.hang_metadata_disk(until),
            Fault::AllDisksHang => {
                machine.hang_metadata_disk(until);
                self.cause(world, Fault::DriveHangs, node, lasts)?;
            }
            Fault::FollowersBlocked => {
                for other in self.scenario.nodes() {
                    let cut = Cut {
                        from: Some(Host::Node(other)),
                        to: Some(Host::Node(node)),
                        port: Some(BROKER_PORT),
                        until,
                    };
                    world.fabric.cut_in(Scope::Dialers, cut);
                }
            }
            Fault::FetchesBlocked | Fault::AllDialsBlocked => {
                let port = (fault == Fault::FetchesBlocked).then_some(BROKER_PORT);
                world.fabric.cut_in(Scope::Dialers, Cut { from: Some(Host::Node(node)), to: None, port, until });
            }
            Fault::PortLinkDown => machine.lose_link(until, &mut world.fabric),
            Fault::ClockSet => {
                world.step_wall_clock(node, self.random.below(2 * CLOCK_STEP_MAX_MS) as i64 - CLOCK_STEP_MAX_MS as i64);
            }
        }
        Ok(())
    }

    /// Cuts a node from one or all of the others. Clients still reach it.
    fn cut(&mut self, world: &mut World, fault: Fault, node: NodeId, until: Monotonic) {
        let port = match fault {
            Fault::ReplicationCut => Some(BROKER_PORT),
            Fault::ControllersCut => Some(CONTROLLER_PORT),
            _ => None,
        };
        let mut others = if port == Some(BROKER_PORT) { self.scenario.brokers.clone() } else { self.scenario.nodes() };
        others.retain(|other| *other != node);
        if matches!(fault, Fault::OneWayCut | Fault::ReplicationCut) && self.random.chance(1, 2) {
            others = vec![pick(&mut self.random, &others)];
        }
        let outward = fault == Fault::Isolated || self.random.chance(1, 2);
        let inward = fault == Fault::Isolated || !outward;
        tracing::info!(?others, outward, inward, "FAULT cuts these ways");
        let near = Some(Host::Node(node));
        for far in others.into_iter().map(|other| Some(Host::Node(other))) {
            if outward {
                world.fabric.cut(Cut { from: near, to: far, port, until });
            }
            if inward {
                world.fabric.cut(Cut { from: far, to: near, port, until });
            }
        }
    }

    fn some_device_failure(&mut self) -> FaultPlan {
        let often = PerMillion(300_000);
        match self.random.below(3) {
            // With `cache`, a failed flush loses acknowledged records.
            0 if self.scenario.store.durability == Durability::Flush => {
                FaultPlan { flush_error: often, ..FaultPlan::none() }
            }
            1 => FaultPlan { read_error: PerMillion(20_000), ..FaultPlan::none() },
            _ => FaultPlan { write_error: often, ..FaultPlan::none() },
        }
    }
}

fn all_stall(stall_for: Duration) -> FaultPlan {
    FaultPlan { stall: PerMillion::ALWAYS, stall_for, ..FaultPlan::none() }
}

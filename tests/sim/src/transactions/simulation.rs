//! One run: the setup, work with faults, work without faults, and an audit before and after a last crash.

use super::ballast::{Ballast, FULL_NAMESPACES};
use super::carrier::Carrier;
use super::link_observer::{LinkObserver, Moment};
use super::scenario::TransactionScenario;
use super::worn_ids::WornIds;
use crate::cluster::{CLUSTER, NODE};
use crate::node::NodeOptions;
use crate::processes::{ControlProcess, DataProcess, LinkWatcher, MetadataDisk};
use crate::scenario::START;
use crate::scenario::pick;
use crate::trace::Trace;
use base::{Monotonic, Now, Random, Uuid};
use net::sim::{SimFaults, SimNetwork};
use node::ControlPlaneOptions;
use nvme_device::sim::{FaultPlan, PerMillion};
use nvme_log::{Durability, OpenOptions};
use std::time::Duration;
use workloads::{Audit, Checked, History, ModelClient, Setup, Situations, Violation, workload_clients};

const CORES_MAX: u16 = 4;
const METADATA_DIRECTORY: Uuid = Uuid(0x5000);
const FAULTS_PER_RUN: usize = 12;
/// A fault waits so long for its moment. Then it occurs at any moment.
const AIMING_TIME_MAX: Duration = Duration::from_secs(3);
/// Without faults, each phase of a run must end within this time.
const PHASE_TIME_MAX: Duration = Duration::from_secs(90);
/// After so many turns without work, time jumps to the next deadline. A core may miss a turn, and a poll an event.
const IDLE_TURNS: u32 = 3;
const JUMP_MAX: Duration = Duration::from_millis(20);
const CLOCK_STEP_MAX_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    ControlPlaneKilled,
    DataPlaneKilled,
    BothKilled,
    PowerCut,
    LinkBroken,
    ControlPlaneSuspended,
    WritesFail,
    DeviceStalls,
    ClockSet,
    ClientsDisconnected,
    CleanStop,
}

/// Each fault with its name and its weight.
const FAULTS: [(Fault, &str, usize); 11] = [
    (Fault::ControlPlaneKilled, "kills of the control plane", 3),
    (Fault::DataPlaneKilled, "kills of the data plane", 3),
    (Fault::BothKilled, "kills of both", 2),
    (Fault::PowerCut, "power cuts", 3),
    (Fault::LinkBroken, "losses of the link", 2),
    (Fault::ControlPlaneSuspended, "pauses of the control plane", 1),
    (Fault::WritesFail, "failed writes", 1),
    (Fault::DeviceStalls, "stalls of the device", 1),
    (Fault::ClockSet, "steps of the wall clock", 1),
    (Fault::ClientsDisconnected, "losses of all client connections", 2),
    (Fault::CleanStop, "stops of the node", 1),
];

#[derive(Debug)]
pub struct TransactionOutcome {
    pub simulated: Duration,
    pub trace: Trace,
    pub situations: Situations,
}

pub struct Simulation {
    scenario: TransactionScenario,
    random: Random,
    now: Now,
    /// The sum of the wall clock's steps forward.
    clock_advance: Duration,
    idle_turns: u32,
    network: SimNetwork,
    data_plane: DataProcess,
    control_plane: ControlProcess,
    observer: LinkObserver,
    clients: Vec<Carrier>,
    history: History,
    trace: Trace,
    situations: Situations,
}

impl Simulation {
    pub fn new(seed: u64) -> Simulation {
        let mut random = Random::from_seed(seed);
        let scenario = TransactionScenario::of(seed, &mut random);
        let (mut now, mut seed) = (START, || Random::from_seed(random.next_u64()));
        let network = SimNetwork::new(seed(), SimFaults::none());
        let options = ControlPlaneOptions { node: NODE, settings: scenario.settings.clone() };
        let open = OpenOptions { cores: CORES_MAX, store: scenario.store.clone(), boot: Uuid(1), accept_loss: false };
        let node = NodeOptions { broker: scenario.settings.clone(), ..NodeOptions::new(open) };
        let data_plane = DataProcess::new(scenario.disk.clone(), node, network.clone(), seed(), &mut now);
        let metadata = MetadataDisk::formatted(&node::format_steps(CLUSTER, NODE, METADATA_DIRECTORY, &[], now));
        Simulation {
            data_plane,
            control_plane: ControlProcess::new(options, metadata, network.clone(), seed(), now),
            observer: LinkObserver::default(),
            clients: Vec::new(),
            history: History::new(&scenario.workload),
            trace: Trace::default(),
            situations: Situations::default(),
            clock_advance: Duration::ZERO,
            idle_turns: 0,
            scenario,
            random,
            now,
            network,
        }
    }

    pub fn run(mut self) -> Checked<TransactionOutcome> {
        self.run_phases()
            .map_err(|Violation(what)| Violation(format!("at {} ms: {what}", self.now.monotonic.millis())))?;
        self.situations.add(self.history.situations());
        self.situations.add(self.observer.situations());
        let simulated = self.now.monotonic.since(START.monotonic);
        Ok(TransactionOutcome { simulated, trace: self.trace, situations: self.situations })
    }

    fn run_phases(&mut self) -> Checked<()> {
        self.set_up()?;
        for client in workload_clients(&self.scenario.workload, &mut self.random) {
            self.add_client(client);
        }
        if self.scenario.fills_namespace {
            self.add_client(Box::new(Ballast::new(self.now.wall)));
            self.run_until("a full namespace", |this| this.history.situations().get(FULL_NAMESPACES) > 0)?;
        }
        self.network.set_faults(self.scenario.network);
        self.data_plane.set_device_faults(self.scenario.device_faults.clone());
        for _ in 0..FAULTS_PER_RUN {
            self.aim()?;
            self.cause_some_fault()?;
        }
        self.network.set_faults(SimFaults::none());
        self.data_plane.set_device_faults(FaultPlan::none());
        let before = self.history.commits().to_vec();
        self.run_until("a new commit of every id", |this| {
            (0..before.len()).all(|id| this.history.has_committed_since(id, &before))
        })?;
        self.history.end_workload();
        self.run_clients("the end of the clients")?;
        self.audit()?;
        self.cause(Fault::PowerCut)?;
        self.audit()
    }

    fn set_up(&mut self) -> Checked<()> {
        self.add_client(Box::new(Setup::new(&self.scenario.workload)));
        self.run_clients("the setup")?;
        if self.scenario.has_worn_ids {
            let partitions = self.scenario.settings.typed().transaction_state_log_num_partitions as u32;
            let worn_ids = WornIds::new(self.scenario.workload.ids.len(), partitions, self.now.wall, &mut self.random);
            self.add_client(Box::new(worn_ids));
            self.run_clients("the records of the worn ids")?;
            // The next control plane loads them.
            self.cause(Fault::ControlPlaneKilled)?;
        }
        Ok(())
    }

    fn add_client(&mut self, client: Box<dyn ModelClient>) {
        self.clients.push(Carrier::new(client, self.network.clone(), Random::from_seed(self.random.next_u64())));
    }

    fn audit(&mut self) -> Checked<()> {
        let partitions = self.scenario.settings.typed().offsets_topic_num_partitions;
        let audit = Audit::new(partitions, Random::from_seed(self.random.next_u64()));
        self.add_client(Box::new(audit));
        self.run_clients("the end of all transactions")
    }

    fn run_clients(&mut self, goal: &str) -> Checked<()> {
        self.run_until(goal, |this| this.clients.is_empty())
    }

    fn run_until(&mut self, goal: &str, is_reached: impl Fn(&Simulation) -> bool) -> Checked<()> {
        let deadline = self.now.monotonic + PHASE_TIME_MAX;
        while !is_reached(self) {
            if self.now.monotonic > deadline {
                let clients: Vec<String> = self.clients.iter().map(|client| format!("{client:?}")).collect();
                return Err(Violation(format!("waited in vain for {goal}:\n{}", clients.join("\n"))));
            }
            self.turn()?;
        }
        Ok(())
    }

    fn run_for(&mut self, time: Duration) -> Checked<()> {
        let end = self.now.monotonic + time;
        self.run_until("a time", |this| this.now.monotonic >= end)
    }

    /// Gives everyone a turn, and lets time pass. Returns the moments that the link has seen.
    fn turn(&mut self) -> Checked<Vec<Moment>> {
        let now = self.now;
        self.history.set_time(Now { monotonic: now.monotonic + self.clock_advance, ..now });
        let mut has_worked = self.data_plane.turn(now, &mut self.situations)?;
        has_worked |= self.control_plane.turn(now, &mut self.observer)?;
        for client in &mut self.clients {
            has_worked |= client.turn(now.monotonic, &mut self.history, &mut self.trace)?;
        }
        self.clients.retain(|client| !client.is_done());
        self.idle_turns = if has_worked { 0 } else { self.idle_turns + 1 };
        let mut step = Duration::from_micros(1 + self.random.below(60));
        if self.idle_turns >= IDLE_TURNS {
            let processes = [self.data_plane.next_deadline(now), self.control_plane.next_deadline()];
            let next = processes.into_iter().chain(self.clients.iter().map(Carrier::next_deadline)).flatten().min();
            step = next.map_or(JUMP_MAX, |at| at.since(now.monotonic)).clamp(step, JUMP_MAX);
        }
        self.now.monotonic = now.monotonic + step;
        self.now.wall.0 += (self.now.monotonic.millis() - now.monotonic.millis()) as i64;
        Ok(self.observer.take_moments())
    }

    /// Runs until some moment of a transaction, and a few turns beyond it.
    fn aim(&mut self) -> Checked<()> {
        let moment = pick(&mut self.random, &Moment::ALL);
        // A load follows a fault at once. Otherwise the clients get some time.
        if moment != Moment::LoadBegun {
            let pause = self.scenario.workload.pause_max.mul_f64(self.random.below(300) as f64 / 100.0);
            self.run_for(pause)?;
        }
        let patience = if moment == Moment::LoadBegun { AIMING_TIME_MAX / 10 } else { AIMING_TIME_MAX };
        let deadline = self.now.monotonic + patience;
        while self.now.monotonic < deadline && !self.turn()?.contains(&moment) {}
        for _ in 0..pick(&mut self.random, &[0, 0, 1, 2, 4, 8]) {
            self.turn()?;
        }
        Ok(())
    }

    fn cause_some_fault(&mut self) -> Checked<()> {
        let by_weight = FAULTS.iter().flat_map(|(fault, name, weight)| std::iter::repeat_n((*fault, *name), *weight));
        let (fault, name) = pick(&mut self.random, &by_weight.collect::<Vec<_>>());
        if fault == Fault::PowerCut && self.scenario.store.durability == Durability::Cache {
            return self.cause_some_fault();
        }
        self.situations.count(name);
        self.observer.work_under_way().for_each(|work| self.situations.count(&format!("{name} {work}")));
        self.cause(fault)
    }

    /// When a process or the link comes back. The data plane lets requests wait for the control plane for 10 s.
    fn some_return(&mut self) -> Monotonic {
        let most = if self.random.chance(1, 40) { 15_000 } else { pick(&mut self.random, &[2, 20, 200, 1000]) };
        self.now.monotonic + Duration::from_millis(self.random.below(most))
    }

    fn cause(&mut self, fault: Fault) -> Checked<()> {
        tracing::info!(at = self.now.monotonic.millis(), ?fault, "the simulation causes a fault");
        let (returns, data_plane_returns) = (self.some_return(), self.some_return());
        let usual = self.scenario.device_faults.clone();
        match fault {
            Fault::ControlPlaneKilled => self.control_plane.kill(returns),
            Fault::DataPlaneKilled => self.data_plane.kill(returns),
            // With the durability `cache`, a power cut may lose acknowledged records.
            Fault::PowerCut if self.scenario.store.durability == Durability::Flush => {
                self.control_plane.kill(returns);
                self.data_plane.lose_power(data_plane_returns);
            }
            Fault::BothKilled | Fault::PowerCut => {
                self.control_plane.kill(returns);
                self.data_plane.kill(data_plane_returns);
            }
            Fault::LinkBroken => self.control_plane.break_link(returns),
            Fault::ControlPlaneSuspended => self.control_plane.suspend(returns),
            Fault::WritesFail => self.disturb_device(FaultPlan { write_error: PerMillion(500_000), ..usual })?,
            Fault::DeviceStalls => {
                let stall_for = Duration::from_millis(pick(&mut self.random, &[10, 100, 1000, 2500]));
                self.disturb_device(FaultPlan { stall: PerMillion(500_000), stall_for, ..usual })?;
            }
            Fault::ClockSet => {
                let step = self.random.below(2 * CLOCK_STEP_MAX_MS) as i64 - CLOCK_STEP_MAX_MS as i64;
                self.now.wall.0 += step;
                self.clock_advance += Duration::from_millis(step.max(0) as u64);
            }
            Fault::ClientsDisconnected => self.clients.iter_mut().for_each(Carrier::break_connection),
            Fault::CleanStop => self.control_plane.stop(self.now, &mut self.observer)?,
        }
        if matches!(fault, Fault::ControlPlaneKilled | Fault::BothKilled | Fault::PowerCut) {
            self.observer.on_link_ended();
        }
        Ok(())
    }

    /// Gives the device these faults for the time of a few writes.
    fn disturb_device(&mut self, faults: FaultPlan) -> Checked<()> {
        self.data_plane.set_device_faults(faults);
        self.run_for(Duration::from_millis(2))?;
        self.data_plane.set_device_faults(self.scenario.device_faults.clone());
        Ok(())
    }
}

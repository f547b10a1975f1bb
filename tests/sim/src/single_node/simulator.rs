//! Everything that takes part in a run: the node, its control plane, its clients, and time. The seed decides
//! everything that happens.

use crate::cluster::{DIRECTORY, NODE};
use crate::node::{Disk, Node, NodeDrive, NodeOptions, TurnResult, format};
use crate::port_network::{PortEvents, PortNetwork};
use crate::scenario::START;
use crate::single_node::clients::abusive_client::AbusiveClient;
use crate::single_node::clients::admin::Admin;
use crate::single_node::clients::client_network::ClientNetwork;
use crate::single_node::clients::consumer::{Consumer, ConsumerOptions};
use crate::single_node::clients::context::Context;
use crate::single_node::clients::producer::{Producer, ProducerOptions};
use crate::single_node::control_plane::SimulatedControlPlane;
use crate::single_node::fault_kinds::{FaultCounts, Pending, SimFault};
use crate::single_node::model::Model;
use crate::single_node::scenario::{Scenario, eager_cleaner};
use crate::single_node::stats::Stats;
use crate::trace::Trace;
use base::{Monotonic, Now, Random};
use net::sim::{SimFaults, SimNetwork};
use nvme_device::sim::{FaultPlan, InjectedFault, SimDisk};
use nvme_log::RecoveryReport;
use std::time::{Duration, Instant};

/// The longest step of time when nothing is due, with busy and with idle clients.
pub(crate) const IDLE_STEP: Duration = Duration::from_millis(3);
const LEISURE_STEP: Duration = Duration::from_millis(20);
/// The longest pause of idle clients.
const LEISURE_MAX: Duration = Duration::from_millis(400);
/// Simulated time of a round before the faults end.
const ROUND_TIME: Duration = Duration::from_secs(30);
/// After the faults have ended, everything must work within this time.
const HEALING_TIME_MAX: Duration = Duration::from_secs(240);
/// Clients have this long to read the last responses of a node that has stopped.
pub(crate) const LAST_WORDS_TIME: Duration = Duration::from_secs(1);
/// The largest batch in a namespace that is meant to fill up.
const FULL_BATCH_BYTES_MAX: usize = 500_000;

/// The result of a run. This type is not generic, unlike `World`. So crates that use a result do not compile the code
/// of the node again.
pub struct SimOutcome {
    pub simulated: Duration,
    pub trace: Trace,
    pub fault_counts: FaultCounts,
    pub stats: Stats,
    pub port_events: PortEvents,
}

pub struct Simulator<D: Disk = SimDisk> {
    pub scenario: Scenario,
    pub now: Now,
    pub model: Model,
    pub trace: Trace,
    pub(crate) random: Random,
    pub(crate) network: SimNetwork,
    pub(crate) port: Option<PortNetwork>,
    pub(crate) node: Node<D>,
    pub(crate) control_plane: SimulatedControlPlane,
    pub(crate) clients: Clients,
    pub(crate) restart_at: Monotonic,
    /// The last time at which the node ran. Nothing is flushed while it is down.
    pub(crate) ran_at: Monotonic,
    calm_since: Monotonic,
    quiet: bool,
    /// A clean stop has begun.
    pub(crate) stopping: bool,
    /// Until this time, clients may read responses that the node sent while it stopped.
    pub(crate) last_words_until: Monotonic,
    /// Crashes inside the current recovery.
    pub(crate) recovery_crashes: u32,
    pub(crate) pending: Option<Pending>,
    pub fault_counts: FaultCounts,
    /// The report of the last opening.
    pub(crate) report: Option<RecoveryReport>,
    /// When the run began, if it uses real time.
    pub(crate) clock: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Clients {
    pub producers: Vec<Producer>,
    pub consumers: Vec<Consumer>,
    pub admins: Vec<Admin>,
    pub abusive_clients: Vec<AbusiveClient>,
}

impl Clients {
    fn some(random: &mut Random, scenario: &Scenario) -> Clients {
        let producers = (0..scenario.producers)
            .map(|n| Producer::new(format!("producer {n}"), some_producer(random, scenario)))
            .collect();
        let consumers = (0..scenario.consumers)
            .map(|n| Consumer::new(format!("consumer {n}"), ConsumerOptions::some(random)))
            .collect();
        let admins =
            (0..2).map(|n| Admin::new(format!("admin {n}"), 1 + random.below(200), scenario.deletes)).collect();
        let abusive_clients =
            (0..scenario.abusive_clients).map(|n| AbusiveClient::new(format!("abusive client {n}"))).collect();
        Clients { producers, consumers, admins, abusive_clients }
    }
}

impl Simulator {
    pub fn new(seed: u64, scenario: impl FnOnce(&mut Random) -> Scenario) -> Simulator {
        let mut random = Random::from_seed(seed);
        let scenario = scenario(&mut random);
        let disk = SimDisk::new(scenario.disk.clone(), Random::from_seed(random.next_u64()));
        let mut now = START;
        format(&disk, NODE, DIRECTORY, 4, scenario.blocks_max, &mut random, &mut now);
        let clients = Clients::some(&mut random, &scenario);
        Simulator::on(disk, scenario, clients, random, now)
    }

    /// One round: work with faults, one of which is forced, then idle clients, then no faults, a check of all
    /// records, and in some rounds a crash and another check.
    pub fn round(&mut self, steps: u64, forced: Option<SimFault>) {
        let ends = self.now.monotonic + ROUND_TIME;
        self.quiet = false;
        self.network.set_faults(self.scenario.network);
        self.port.iter().for_each(|port| port.change_faults(&mut self.random));
        self.node.disk().set_faults(self.scenario.device_faults.clone());
        let at = self.random.below(steps);
        for step in 0..steps {
            if let Some(fault) = forced.filter(|_| step == at) {
                self.force(fault);
            }
            self.disturb();
            self.step();
        }
        while self.pending.is_some() {
            self.disturb();
            self.step();
        }
        while self.now.monotonic < ends {
            self.leisure();
        }
        self.heal();
        self.audit();
        if !self.scenario.peaceful && self.happens(2) {
            self.crash();
            self.heal();
            self.audit();
        }
        let refused = |fault: &&InjectedFault| matches!(fault, InjectedFault::GrowthRefused);
        self.fault_counts.growths_refused = self.node.disk().injected().iter().filter(refused).count() as u32;
        self.fault_counts.blocks_grown = self.node.disk().seen().blocks() - self.scenario.disk.blocks;
    }

    /// Lets every client act once, and then waits.
    fn leisure(&mut self) {
        self.disturb();
        self.step();
        let until = self.now.monotonic + Duration::from_nanos(self.random.below(LEISURE_MAX.as_nanos() as u64));
        while self.now.monotonic < until {
            let work = self.step_servers();
            self.pass_time(work > 1, LEISURE_STEP);
        }
    }

    /// Ends all faults and waits until every client is done and every record is there.
    pub(crate) fn heal(&mut self) {
        self.quiet = true;
        self.node.disk().set_faults(FaultPlan::none());
        self.network.set_faults(SimFaults { window: 64 << 10, ..SimFaults::none() });
        self.port.iter().for_each(PortNetwork::end_faults);
        self.control_plane.retry_at = Monotonic::ZERO;
        if self.node.has_stopped() {
            self.kill("to heal");
        }
        self.calm_since = self.now.monotonic;
        let began = self.now.monotonic;
        let mut led = false;
        loop {
            self.step();
            if self.node.has_stopped() {
                // A device request from before the end of the faults has failed.
                self.kill("to heal");
            }
            if self.control_plane.is_settled() && !led {
                led = true;
                if self.scenario.full {
                    self.make_room();
                }
                self.control_plane.lead_all(&mut self.random);
            }
            let told = self.control_plane.is_settled() && self.control_plane.has_heard_all();
            if led && self.node.is_running() && told && self.everyone_is_done() {
                return;
            }
            if self.now.monotonic.since(began) > HEALING_TIME_MAX {
                self.tell_the_wedge();
            }
        }
    }

    /// Deletes half of the topics, and more until the rest needs at most half of the device. The last extent of a log
    /// is larger than its content, and other partitions cannot use that space.
    fn make_room(&mut self) {
        let enough = self.control_plane.cluster.topics() / 2;
        while self.control_plane.cluster.topics() > enough || self.model.bytes_kept() > self.scenario.device_bytes() / 2
        {
            let Simulator { random, model, control_plane, .. } = self;
            control_plane.delete(random, model, 0);
        }
    }
}

impl<D: Disk> Simulator<D> {
    /// A simulator whose namespace is already formatted.
    pub(crate) fn on(disk: D, scenario: Scenario, clients: Clients, mut random: Random, now: Now) -> Simulator<D> {
        let network = SimNetwork::new(Random::from_seed(random.next_u64()), scenario.network);
        if !scenario.connections_move {
            network.forbid_moves();
        }
        let port = scenario.port.map(|port| PortNetwork::new(now.monotonic, port, &mut random));
        let mut options = NodeOptions::new(scenario.open_options());
        options.receive_bytes = scenario.receive_bytes;
        if scenario.compaction {
            options.broker = eager_cleaner(&mut random);
        }
        let mut model = Model::default();
        model.clock.set(now);
        Simulator {
            now,
            model,
            trace: Trace::default(),
            node: Node::new(
                NodeDrive::lone(disk),
                network.clone(),
                port.clone().map(|port| Box::new(port) as _),
                options,
            ),
            network,
            port,
            control_plane: SimulatedControlPlane::new(),
            clients,
            restart_at: Monotonic::ZERO,
            ran_at: Monotonic::ZERO,
            calm_since: now.monotonic,
            quiet: false,
            stopping: false,
            last_words_until: Monotonic::ZERO,
            recovery_crashes: 0,
            pending: None,
            fault_counts: FaultCounts::default(),
            report: None,
            clock: None,
            scenario,
            random,
        }
    }

    /// Simulated time since the start.
    pub fn simulated(&self) -> Duration {
        self.now.monotonic.since(START.monotonic)
    }

    pub fn finish(self) -> SimOutcome {
        SimOutcome {
            simulated: self.simulated(),
            trace: self.trace,
            fault_counts: self.fault_counts,
            stats: self.model.stats,
            port_events: self.port.as_ref().map(PortNetwork::events).unwrap_or_default(),
        }
    }

    /// Gives everyone a turn, and lets time pass.
    pub(crate) fn step(&mut self) {
        let work = self.step_servers();
        self.turn_clients();
        if let Some(late) = &self.model.late {
            panic!("{late}\n{}", self.node.describe());
        }
        self.pass_time(work > 1, IDLE_STEP);
    }

    /// A turn of the node, of its control plane, and of the clients' TCP.
    pub(crate) fn step_servers(&mut self) -> usize {
        let mut work = self.turn_node();
        let now = self.now;
        work += self.port.as_ref().map_or(0, |port| port.turn(now.monotonic));
        let Simulator { random, network, model, trace, control_plane, .. } = self;
        control_plane.step(now, random, network, model, trace);
        self.act_on_events();
        if self.node.is_running() && self.control_plane.is_settled() {
            work += 1;
        } else {
            self.calm_since = now.monotonic;
        }
        self.trace.number(work as u64);
        work
    }

    fn turn_node(&mut self) -> usize {
        if self.node.is_running() {
            self.ran_at = self.now.monotonic;
        }
        if self.node.is_down() {
            if self.now.monotonic >= self.restart_at {
                let cores = 1 + self.random.below(u64::from(self.scenario.cores_max)) as u16;
                tracing::info!(at = self.now.monotonic.millis(), cores, "the node starts");
                self.node.start(&mut self.random, cores);
            }
            return 1;
        }
        match self.node.turn(self.now, &mut self.random) {
            TurnResult::Went(work) => work,
            TurnResult::Opened(report) => {
                tracing::info!(at = self.now.monotonic.millis(), ?report, "the node is open");
                let honest = report.damages.is_empty()
                    && report.suspects.is_empty()
                    && report.older_checkpoints.is_empty()
                    && report.unreadable_shards.is_empty();
                assert!(honest, "damage without a fault: {report:?}");
                self.report = Some(*report);
                self.fault_counts.opened += 1;
                self.recovery_crashes = 0;
                1
            }
            TurnResult::Refused(error) => {
                assert!(self.scenario.device_fails(), "the namespace does not open: {error}");
                tracing::info!(at = self.now.monotonic.millis(), %error, "the opening fails");
                self.fault_counts.refused_openings += 1;
                self.go_down();
                1
            }
            TurnResult::Ended => {
                assert!(self.stopping, "nobody asked the node to stop");
                tracing::info!(at = self.now.monotonic.millis(), "the node has stopped");
                self.fault_counts.clean_stops += 1;
                self.control_plane.expect_clean = Some(true);
                self.go_down();
                1
            }
        }
    }

    fn act_on_events(&mut self) {
        if std::mem::take(&mut self.control_plane.directory_failed) {
            assert!(self.scenario.device_fails(), "the directory failed");
        }
        if self.node.has_stopped() {
            assert!(self.scenario.device_fails(), "the namespace stopped without a fault");
            // Some nodes end before every core has reported the failure.
            if self.node.has_failed(self.now) || self.happens(1000) {
                self.fault_counts.stopped_namespaces += 1;
                self.kill("the namespace stopped");
            }
        }
    }

    /// The clients, and what they may use in their turn.
    fn clients(&mut self) -> (&mut Clients, Context<'_>) {
        let context = Context {
            now: self.now,
            random: &mut self.random,
            network: self.port.as_ref().map_or(ClientNetwork::Sockets(&self.network), ClientNetwork::Port),
            model: &mut self.model,
            cluster: &self.control_plane.cluster,
            trace: &mut self.trace,
            quiet: self.quiet,
            calm_since: Some(self.calm_since),
            bytes_max: self.scenario.bytes_max(),
            storage_errors: self.scenario.refuses_appends()
                || self.stopping
                || self.now.monotonic < self.last_words_until,
        };
        (&mut self.clients, context)
    }

    pub(crate) fn turn_clients(&mut self) {
        let (clients, mut context) = self.clients();
        clients.producers.iter_mut().for_each(|client| client.step(&mut context));
        clients.consumers.iter_mut().for_each(|client| client.step(&mut context));
        clients.admins.iter_mut().for_each(|client| client.step(&mut context));
        clients.abusive_clients.iter_mut().for_each(|client| client.step(&mut context));
    }

    /// Moves time by a small step, or to the next deadline.
    pub(crate) fn pass_time(&mut self, busy: bool, idle_step: Duration) {
        let before = self.now.monotonic;
        let step = if let Some(began) = self.clock {
            (START.monotonic + began.elapsed()).since(before)
        } else if busy {
            Duration::from_nanos(self.random.below(100_000))
        } else {
            let clients = self.port.as_ref().and_then(PortNetwork::next_deadline);
            let due = self
                .node
                .next_deadline(self.now)
                .into_iter()
                .chain(clients)
                .min()
                .map_or(idle_step, |at| at.since(before));
            due.clamp(Duration::from_micros(20), idle_step)
        };
        self.now.monotonic = before + step;
        self.now.wall.0 += (self.now.monotonic.millis() - before.millis()) as i64;
    }

    fn tell_the_wedge(&mut self) -> ! {
        let (up, running) = (self.control_plane.is_settled(), self.node.describe());
        let (clients, context) = self.clients();
        let waiting = clients.producers.iter().filter(|one| !one.is_idle()).map(Producer::describe);
        let behind = clients.consumers.iter().filter(|one| !one.has_caught_up(&context));
        let all: Vec<String> = waiting.chain(behind.map(|one| one.describe(&context))).collect();
        let stats = &context.model.stats;
        panic!("it does not heal: running {running}, plane settled {up}, {stats:?}\n{}", all.join("\n"));
    }

    fn everyone_is_done(&mut self) -> bool {
        let (clients, context) = self.clients();
        let caught_up = |consumer: &Consumer| consumer.has_caught_up(&context);
        clients.producers.iter().all(Producer::is_idle) && clients.consumers.iter().all(caught_up)
    }

    /// Reads all records and compares them with the model.
    pub(crate) fn audit(&mut self) {
        let mut auditor = Consumer::new("auditor".into(), ConsumerOptions::auditor(&mut self.random));
        let began = self.now.monotonic;
        loop {
            let (_, mut context) = self.clients();
            auditor.step(&mut context);
            if auditor.has_caught_up(&context) {
                break;
            }
            self.step();
            assert!(self.now.monotonic.since(began) < HEALING_TIME_MAX, "the audit does not end: {auditor:?}");
        }
        let read: Vec<_> = auditor.read().collect();
        let live = self.model.live();
        assert!(live.iter().all(|id| read.iter().any(|(read, ..)| read == id)), "the auditor left some out");
        for (partition, start, end) in read {
            self.model.audit(partition, start, end);
        }
        self.fault_counts.audits += 1;
    }
}

fn some_producer(random: &mut Random, scenario: &Scenario) -> ProducerOptions {
    let mut options = ProducerOptions::some(random);
    if scenario.full {
        let largest = FULL_BATCH_BYTES_MAX / options.records_max as usize;
        options.value_max = options.value_max.max(20_000).min(largest);
        options.laziness = 1 + options.laziness / 4;
    }
    options
}

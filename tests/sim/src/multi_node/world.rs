//! The machines, the network and the clients of one run, and the loop that takes them from one event to the next.

use super::checks::Observer;
use super::clock::true_wall;
use super::fabric::{BROKER_PORT, Delivery, Fabric, Host, Packet};
use super::machine::Machine;
use super::probe::{Probe, ProbeHost, Sight, Steered};
use super::rack::Rack;
use super::scenario::{ClusterScenario, directory_of};
use super::transport::FabricTransport;
use crate::dns::{NameServer, host_name};
use crate::feature::Feature;
use crate::node::{Node, drive_name};
use crate::processes::{LinkWatcher, Objects};
use crate::scenario::stream;
use crate::trace::Trace;
use base::{Monotonic, NodeId, Now, PartitionId, Random, SortedMap, SortedSet, Uuid};
use counters::Counter;
use nvme_log::Durability;
use std::fmt::Write;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;
use workloads::records::SharedLedger;
use workloads::{Carrier, CarrierOptions, Checked, History, ModelClient, Participant, Shared, Violation};

/// Without faults, the cluster must reach each goal within this time.
const PATIENCE: Duration = Duration::from_secs(90);
/// How often the loop asks whether a goal is reached.
const GOAL_INTERVAL: Duration = Duration::from_millis(20);
/// How often it looks at the state of the control planes.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// No fault holds a request to a lone node for so long.
const LONE_REQUEST_TIME_MAX: Duration = Duration::from_secs(40);

/// More than the clients of all workloads.
const CLIENTS_MAX: usize = 256;
static CLIENT_IDS: LazyLock<[String; CLIENTS_MAX]> =
    LazyLock::new(|| std::array::from_fn(|index| format!("client-{index}")));

/// The present id of each controller's metadata directory.
pub type Roster = Shared<SortedMap<NodeId, Uuid>>;

pub struct World {
    pub scenario: Rc<ClusterScenario>,
    pub machines: Vec<Machine>,
    pub fabric: Fabric,
    /// Set if the brokers have ports.
    pub rack: Option<Rack>,
    pub observer: Observer,
    pub history: History,
    pub objects: Objects,
    /// The ledger of the workload of records.
    pub records: SharedLedger,
    pub roster: Roster,
    /// The most that any wall clock has been ahead.
    skew_max_ms: Shared<i64>,
    carrier_options: CarrierOptions,
    clients: Vec<Carrier>,
    probes: Vec<ProbeHost>,
    has_random_bytes: bool,
    /// No client has work before this time.
    clients_wake_at: Monotonic,
    time: Monotonic,
    next_look: Monotonic,
    /// How much earlier than in true time a transaction may have timed out, because of the wall clocks.
    clock_advance: Duration,
    /// Requests that are sent after this time must be answered.
    calm_since: Option<Monotonic>,
    /// The node that has lost its page cache since the cluster was last healthy.
    lossy: Option<NodeId>,
    /// The nodes whose devices may have damage. Full ISRs do not prove that it is repaired.
    damaged: SortedSet<NodeId>,
    trace: Trace,
}

/// The index of a node in `World::machines`.
pub fn index_of(node: NodeId) -> usize {
    node.0 as usize - 1
}

fn carrier_options(scenario: &ClusterScenario) -> CarrierOptions {
    let bootstrap = scenario.brokers.iter().map(|id| (*id, (host_name(*id), BROKER_PORT))).collect();
    let mut options = CarrierOptions::new(bootstrap, scenario.coordinator_partitions);
    options.login = scenario.security.workload_login();
    if scenario.answers_every_request {
        // Only a client with this id may write to internal topics.
        options.client_id = Some("__admin_client");
        options.is_direct = true;
        options.request_timeout = LONE_REQUEST_TIME_MAX;
        options.backoff_min = Duration::from_millis(4);
        options.backoff_max = Duration::from_millis(300);
        options.idle_interval = Duration::from_millis(2);
    }
    options
}

impl World {
    pub fn new(scenario: &ClusterScenario, mut random: Random) -> World {
        let mut seed = || Random::from_seed(random.next_u64());
        let objects = Objects::default();
        let names = NameServer::default();
        let mut rack = scenario.rack.map(|rack| Rack::new(rack, names.clone(), stream(scenario.seed, "rack")));
        let machine = |id| Machine::new(id, scenario, &objects, &names, rack.as_mut(), seed());
        let machines = scenario.nodes().into_iter().map(machine).collect();
        let fabric = Fabric::new(scenario.weather, names, seed());
        rack.iter().for_each(|rack| rack.obey(fabric.cuts()));
        World {
            machines,
            objects,
            fabric,
            rack,
            observer: Observer::default(),
            history: History::new(&scenario.workload),
            carrier_options: carrier_options(scenario),
            scenario: Rc::new(scenario.clone()),
            records: SharedLedger::default(),
            roster: Roster::new(scenario.controllers().map(|node| (node, directory_of(node))).collect()),
            skew_max_ms: Shared::default(),
            clients: Vec::new(),
            probes: Vec::new(),
            has_random_bytes: scenario.security.has_random_bytes(),
            clients_wake_at: Monotonic::ZERO,
            time: Monotonic::ZERO,
            next_look: Monotonic::ZERO,
            clock_advance: Duration::ZERO,
            calm_since: scenario.answers_every_request.then_some(Monotonic::ZERO),
            lossy: None,
            damaged: SortedSet::new(),
            trace: Trace::default(),
        }
    }

    pub fn time(&self) -> Monotonic {
        self.time
    }

    pub fn trace(&self) -> Trace {
        self.trace
    }

    /// Adds the totals of these counters, over all data planes, to the situations with these names.
    pub fn count_totals(&mut self, counted: &[(Counter, &str)]) {
        for node in self.machines.iter().filter_map(Machine::data_plane) {
            counted.iter().for_each(|(counter, name)| self.observer.situations().raise(name, node.total(*counter)));
        }
    }

    pub fn add_client(&mut self, client: Box<dyn ModelClient>) {
        self.add_participant(client.into());
    }

    pub fn add_participant(&mut self, participant: Participant) {
        let name = participant.name();
        let namesakes = self.clients.iter().filter(|client| client.name() == name).count();
        let random = stream(self.scenario.seed, &format!("{name} {namesakes}"));
        // As in Kafka, a throttled Fetch gets no records. So busy clients would starve a consumer that shares their quota.
        if self.scenario.has(Feature::Quotas) {
            self.carrier_options.client_id = Some(&CLIENT_IDS[self.clients.len() % CLIENT_IDS.len()]);
        }
        let mut carrier = Carrier::new(participant, &self.carrier_options, random);
        if let Some(since) = self.calm_since {
            carrier.expect_answers(since);
        }
        self.clients.push(carrier);
        self.clients_wake_at = self.time;
    }

    /// Runs clients one after the other, each until it is done.
    pub fn run_in_turn(&mut self, goal: &str, participants: Vec<Participant>) -> Checked<()> {
        for participant in participants {
            self.add_participant(participant);
            self.run_until(goal, World::is_last_client_done)?;
        }
        Ok(())
    }

    /// Somebody has changed a client from outside.
    pub fn wake_clients(&mut self) {
        self.clients_wake_at = self.time;
    }

    pub(crate) fn watch_links<W: LinkWatcher + 'static>(&mut self, watcher_of: impl Fn(NodeId) -> W) {
        self.scenario.brokers.iter().for_each(|node| self.observer.add_watcher(*node, Box::new(watcher_of(*node))));
    }

    pub fn replicas_of(&self, id: PartitionId) -> &[NodeId] {
        self.observer.metadata().newest_state(id).map_or(&[], |state| &state.replicas)
    }

    pub fn broker(&self, node: NodeId) -> &Node {
        self.machines[index_of(node)].data_plane().expect("the node is a broker")
    }

    /// Reads all logs from the devices of a broker.
    pub fn export(&self, node: NodeId) -> Checked<SortedMap<PartitionId, Vec<u8>>> {
        self.broker(node).export()
    }

    pub fn add_probe<P: Probe + 'static>(&mut self, probe: P) -> Steered<P> {
        let probe = Steered::<P>::new(probe.into());
        self.add_steered(probe.clone());
        probe
    }

    pub(crate) fn add_steered(&mut self, probe: Steered<dyn Probe>) {
        self.probes.push(ProbeHost::new(Host::Probe(self.probes.len()), probe));
    }

    /// For the clients that start from now on, a request that times out is a violation.
    pub fn expect_answers(&mut self) {
        self.calm_since = Some(self.time);
    }

    pub fn is_last_client_done(&self) -> bool {
        self.clients.last().is_none_or(Carrier::is_done)
    }

    /// With `cache`, a power cut loses data.
    pub fn survives_power_cut(&self, node: NodeId) -> bool {
        !self.uses_page_cache(node) || self.survives_loss(node)
    }

    /// The cluster survives a loss of data on fewer nodes than `min.insync.replicas`.
    pub fn survives_loss(&self, node: NodeId) -> bool {
        self.scenario.brokers.len() > 1
            && self.damaged().all(|damaged| damaged == node)
            && (self.lossy.is_none_or(|lossy| lossy == node) || self.is_healthy())
    }

    pub fn damaged(&self) -> impl Iterator<Item = NodeId> {
        self.damaged.iter().copied()
    }

    pub fn on_damaged(&mut self, node: NodeId) {
        self.damaged.insert(node);
    }

    pub fn on_repaired(&mut self) {
        self.damaged.clear();
    }

    pub fn kill_data_plane(&mut self, node: NodeId, absence: Duration) {
        let machine = &mut self.machines[index_of(node)];
        machine.kill_data_plane(self.time + absence, &mut self.fabric);
        machine.wake();
    }

    /// The drive fails at once. The data plane starts again with it at `until`, unless that is `NEVER`.
    pub fn remove_drive(&mut self, node: NodeId, drive: usize, until: Monotonic) {
        let (time, lasts) = (self.time.since(Monotonic::ZERO), until.since(self.time));
        tracing::info!(?time, node = node.0, drive = drive_name(drive), ?lasts, "FAULT removes a drive");
        let machine = &mut self.machines[index_of(node)];
        machine.remove_drive(drive, until);
        machine.wake();
    }

    pub fn cut_power(&mut self, node: NodeId, until: Monotonic) {
        if self.scenario.answers_every_request {
            self.fabric.abort_all_of(Host::Node(node));
        }
        let machine = &mut self.machines[index_of(node)];
        machine.lose_power(until, &mut self.fabric);
        machine.wake();
        if self.uses_page_cache(node) {
            self.lossy = Some(node);
            self.observer.on_data_lost(node);
        }
    }

    /// The nodes start again at once.
    pub fn kill_all_nodes(&mut self) {
        for machine in &mut self.machines {
            machine.kill_data_plane(self.time, &mut self.fabric);
            machine.kill_control_plane(self.time, &mut self.fabric);
            machine.wake();
        }
    }

    /// The machines start again at once.
    pub fn cut_power_of_all_nodes(&mut self) {
        self.scenario.nodes().into_iter().for_each(|node| self.cut_power(node, self.time));
    }

    fn uses_page_cache(&self, node: NodeId) -> bool {
        self.machines[index_of(node)]
            .data_plane()
            .is_some_and(|node| node.options.open.store.durability == Durability::Cache)
    }

    pub fn step_wall_clock(&mut self, node: NodeId, millis: i64) {
        self.machines[index_of(node)].step_wall_clock(millis);
        // In a cluster, a transaction may begin on the clock that was set back, and end on another.
        if millis > 0 || self.machines.len() > 1 {
            self.clock_advance += Duration::from_millis(millis.unsigned_abs());
        }
        self.note_skews();
    }

    pub fn report_skews_to(&mut self, most_ms: Shared<i64>) {
        self.skew_max_ms = most_ms;
        self.note_skews();
    }

    fn note_skews(&self) {
        let mut most = self.skew_max_ms.lock();
        *most = self.machines.iter().map(Machine::skew_ms).fold(*most, i64::max);
    }

    /// Returns whether all nodes are ready, and all replicas are in sync.
    pub fn is_healthy(&self) -> bool {
        self.machines.iter().all(Machine::is_ready) && self.observer.is_fully_replicated()
    }

    pub fn run_clients(&mut self, goal: &str) -> Checked<()> {
        self.run_until_clients(goal, Carrier::is_at_rest)
    }

    pub fn run_until_clients(&mut self, goal: &str, has_reached: impl Fn(&Carrier) -> bool) -> Checked<()> {
        self.run_until(goal, |world| world.clients.iter().all(&has_reached)).map_err(|Violation(what)| {
            let late = self.clients.iter().filter(|client| !has_reached(client)).map(Carrier::name);
            Violation(format!("{what}\n  clients without {goal}: {:?}", Vec::from_iter(late)))
        })
    }

    /// Runs until each replica has all records of its partition, and knows that they are committed.
    pub fn run_until_level(&mut self) -> Checked<()> {
        self.run_until("equal replicas", |world| world.is_healthy() && world.observer.is_settled())
    }

    pub fn run_until(&mut self, goal: &str, mut is_reached: impl FnMut(&World) -> bool) -> Checked<()> {
        tracing::info!(time = ?self.time.since(Monotonic::ZERO), "the simulation waits for {goal}");
        let deadline = self.time + PATIENCE;
        while !is_reached(self) {
            if self.time > deadline {
                let waiting = self.clients.iter().filter(|client| !client.is_done());
                waiting.for_each(|client| tracing::info!(?client, "this client has not ended"));
                return Err(Violation(format!("waited in vain for {goal}\n{}", self.describe())));
            }
            self.run_for(GOAL_INTERVAL)?;
        }
        Ok(())
    }

    pub fn run_for(&mut self, time: Duration) -> Checked<()> {
        self.step_until(time, |_| false).map(drop)
    }

    /// Runs until the very event that reaches a goal, but at most for this time. Returns whether it is reached.
    pub fn step_until(&mut self, time: Duration, is_reached: impl Fn(&World) -> bool) -> Checked<bool> {
        let end = self.time + time;
        while self.time < end && !is_reached(self) {
            self.step(end)?;
        }
        Ok(is_reached(self))
    }

    /// Goes to the next event, but not beyond `limit`, and gives a turn to all that have work then.
    pub(crate) fn step(&mut self, limit: Monotonic) -> Checked<()> {
        let limit = self.machines.iter_mut().filter_map(Machine::expect_frames).fold(limit, Monotonic::min);
        let deadlines = self.machines.iter().map(Machine::wakes_at).chain(self.fabric.next_deadline());
        let deadlines = deadlines.chain(self.probes.iter().map(ProbeHost::wakes_at));
        self.time = deadlines.fold(limit.min(self.clients_wake_at), Monotonic::min).max(self.time);
        while let Some(delivery) = self.fabric.poll(self.time) {
            self.deliver(delivery);
        }
        self.machines.iter_mut().for_each(|machine| machine.turn_router(self.time, &mut self.fabric));
        for machine in self.machines.iter_mut().filter(|machine| machine.wakes_at() <= self.time) {
            let result = machine.turn(self.time, &mut self.fabric, &mut self.observer);
            result.map_err(|Violation(what)| Violation(format!("in a turn of node {}: {what}", machine.id().0)))?;
        }
        if self.clients_wake_at <= self.time {
            self.turn_clients()?;
        }
        for probe in self.probes.iter_mut().filter(|probe| probe.wakes_at() <= self.time) {
            let mut sight = Sight { time: self.time, machines: &self.machines, observer: &mut self.observer };
            probe.turn(&mut sight, &mut self.fabric)?;
        }
        if self.next_look <= self.time {
            self.next_look = self.time + LOOK_INTERVAL;
            self.lossy = self.lossy.filter(|_| !self.is_healthy());
            for machine in &self.machines {
                self.observer.on_status(machine.id(), machine.status(self.time))?;
                machine.data_plane().map_or(Ok(()), |node| self.observer.check_truncations(machine.id(), node))?;
            }
        }
        Ok(())
    }

    fn deliver(&mut self, Delivery { host, end, packet }: Delivery) {
        self.trace.number(self.time.0);
        match &packet {
            Packet::Data(bytes) if self.has_random_bytes => self.trace.number(bytes.len() as u64),
            Packet::Data(bytes) => self.trace.bytes(bytes),
            _ => {}
        }
        match host {
            Host::Node(node) => self.machines[index_of(node)].receive(self.time, end, &packet, &mut self.fabric),
            Host::Probe(index) => self.probes[index].receive(end, &packet),
            Host::Client(index) => {
                match &packet {
                    Packet::Data(bytes) => self.clients[index].receive(end.0, bytes),
                    _ => self.clients[index].on_closed(end.0),
                }
                self.clients_wake_at = self.time;
            }
        }
    }

    fn turn_clients(&mut self) -> Checked<()> {
        if self.observer.take_coordinator_change() {
            // The new coordinator measures the open transactions with another wall clock.
            let skews = || self.machines.iter().map(Machine::skew_ms);
            let spread = skews().max().unwrap_or_default() - skews().min().unwrap_or_default();
            self.clock_advance += Duration::from_millis(spread as u64);
        }
        self.history.set_time(Now { monotonic: self.time + self.clock_advance, wall: true_wall(self.time) });
        for (index, client) in self.clients.iter_mut().enumerate() {
            if client.wakes_at().is_some_and(|at| at <= self.time) {
                let metadata = self.observer.metadata();
                let mut transport = FabricTransport { host: Host::Client(index), fabric: &mut self.fabric, metadata };
                client.turn(self.time, &mut self.history, &mut transport)?;
            }
        }
        self.clients_wake_at = self.clients.iter().filter_map(Carrier::wakes_at).min().unwrap_or(Monotonic(u64::MAX));
        Ok(())
    }

    /// The state of the nodes, and of the partitions that are not at rest.
    fn describe(&self) -> String {
        let mut text = String::new();
        for machine in &self.machines {
            let state = machine.status(self.time).map_or("the control plane is down".to_owned(), |status| {
                format!(
                    "{:?} in quorum epoch {}, metadata offset {}, broker {:?}, ready: {}",
                    status.quorum_state, status.quorum_epoch, status.published_offset, status.broker, status.ready
                )
            });
            let _ = writeln!(text, "  node {}: {state}", machine.id().0);
        }
        text + &self.observer.describe_unsettled()
    }
}

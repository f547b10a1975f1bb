//! A node on a simulated device. It is down, opens its namespace, or runs its cores, like the process `pollux
//! dataplane`.

use crate::cluster::{CLUSTER, DIRECTORY, NODE};
use crate::dns::{NameServer, ResolvingOffload, SimResolver};
use crate::node_card::NodeCard;
use crate::polling::{CountedWork, LateQueue, Polling, PollingCores};
use crate::turn_meter::TurnMeter;
use arena::{Arena, ArenaSize};
use base::{BLOCK_SIZE, CoreId, ListenerId, Monotonic, NodeId, Now, Random, Sleeper, Uuid};
use counters::{CoreCounters, CoreReadings, Counter, HistogramSnapshot, heap_words, readings};
use data_core::{
    Core, CoreParts, DriveLayout, LINK_LISTENER, MovePolicy, NodeServices, NodeServicesOptions, OpenedDrive, Recovered,
    WatchdogClocks, meshes, share_out_drives,
};
use net::Streams;
use net::sim::{SimNetwork, SimStreams};
use nvme_device::sim::SimDisk;
use nvme_log::{Durability, FormatOptions, Formatting, OpenOptions, Opened, Opening, RecoveryReport, Store};
use nvme_plan::{Namespace, Plan};
use offload::InlineOffload;
use session::{NodeFacts, Sessions};
use settings::{BrokerSettings, NodeConfig};
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub const LINK: &str = "/run/link";
pub const TIER_SOCKET: &str = "/run/remote";
const MIB: usize = 1 << 20;
/// A real device needs more turns than the simulated one, because a turn does not wait.
const OPENING_TURNS_MAX: u64 = 1 << 32;
/// A real opening never sleeps. It may need another turn although it waits for no request.
const OPENING_TURN_TIME: Duration = Duration::from_micros(100);
const LISTENER: &str = "PLAINTEXT";
/// What a turn with work costs in the quota of request time.
pub const TURN_COST: Duration = Duration::from_micros(50);
const TURN_CLOCKS: WatchdogClocks = WatchdogClocks { now: || TURN_END.get().0, on_cpu: || TURN_END.get().0 };

thread_local! {
    static TURN_END: Cell<Monotonic> = const { Cell::new(Monotonic::ZERO) };
}

pub fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 9092))
}

/// Memory for the buffers that go to the device.
fn log_arena(queue: &impl Namespace, core: CoreId, bytes: usize) -> Arena {
    let size = ArenaSize { bytes, oversized_max: nvme_log::OVERSIZED_MAX };
    Arena::for_device(core, size, queue.dma()).expect("the system has memory")
}

type NodeCore<D> = Core<SimStreams, <D as Disk>::Queue, ResolvingOffload>;

/// The device of a node.
pub trait Disk {
    type Queue: Namespace;

    /// Opens a queue for one core.
    fn queue(&self) -> Self::Queue;

    /// The queue of a core whose turns take time. It adds the requests that it takes to `submitted`.
    fn late_queue(&self, _submitted: Rc<Cell<u64>>) -> Self::Queue {
        unreachable!("only the turns on a simulated device take time")
    }

    /// When the next request completes, in simulated time.
    fn next_event(&self) -> Option<Monotonic>;
}

impl Disk for SimDisk {
    type Queue = LateQueue;

    fn queue(&self) -> LateQueue {
        LateQueue::new(self.open(), None)
    }

    fn late_queue(&self, submitted: Rc<Cell<u64>>) -> LateQueue {
        LateQueue::new(self.open(), Some(submitted))
    }

    fn next_event(&self) -> Option<Monotonic> {
        SimDisk::next_event(self)
    }
}

pub const MOVE_POLICIES: [MovePolicy; 4] = [
    MovePolicy::ByLoad,
    MovePolicy::Restless(Duration::from_millis(30)),
    MovePolicy::Restless(Duration::from_millis(300)),
    MovePolicy::Restless(Duration::from_secs(2)),
];

/// What tells a node from the others of its cluster.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub id: NodeId,
    pub directory: Uuid,
    pub advertised_host: String,
    pub has_peers: bool,
}

impl NodeIdentity {
    pub fn lone() -> NodeIdentity {
        NodeIdentity { id: NODE, directory: DIRECTORY, advertised_host: "localhost".into(), has_peers: false }
    }
}

/// Options that are the same in every run of the node.
#[derive(Clone)]
pub struct NodeOptions {
    pub identity: NodeIdentity,
    pub open: OpenOptions,
    pub receive_bytes: usize,
    pub store_bytes: usize,
    pub broker: BrokerSettings,
    pub name_server: NameServer,
    /// Without this, a turn costs nothing.
    pub has_timed_turns: bool,
    /// With this, the cores poll their card, and each turn takes the time of its counted work.
    pub polls: Option<Polling>,
    /// A supervised start has from so many cores to `open.cores`.
    pub cores_min: u16,
    /// Each start takes one of these.
    pub moves: &'static [MovePolicy],
}

impl NodeOptions {
    pub fn new(open: OpenOptions) -> NodeOptions {
        let broker = NodeConfig::laptop(&[]).expect("the built-in configuration is valid").broker;
        NodeOptions {
            identity: NodeIdentity::lone(),
            open,
            receive_bytes: 8 * MIB,
            store_bytes: 64 * MIB,
            broker,
            name_server: NameServer::default(),
            has_timed_turns: false,
            polls: None,
            cores_min: 1,
            moves: &MOVE_POLICIES,
        }
    }
}

enum State<D: Disk> {
    Down,
    Opening { opening: Box<Opening>, queue: D::Queue, plan: Plan, turns: u64 },
    Running { cores: Vec<NodeCore<D>>, readings: Vec<CoreReadings>, counters: Vec<CoreCounters> },
}

pub struct Node<D: Disk = SimDisk> {
    pub disk: D,
    pub network: SimNetwork,
    /// If clients reach the node over a port. The link to the control plane never does.
    port: Option<Box<dyn NodeCard>>,
    /// Set while the cores of `NodeOptions::polls` run.
    polling: Option<PollingCores>,
    pub options: NodeOptions,
    state: State<D>,
    /// The counters of the processes that have ended.
    past_readings: Vec<CoreReadings>,
    /// The last core gets no turn before this time.
    core_hangs_until: Option<Monotonic>,
    pub meter: TurnMeter,
}

/// The result of a turn.
#[derive(Debug, PartialEq, Eq)]
pub enum TurnResult {
    /// The amount of work that was done.
    Went(usize),
    Opened(Box<RecoveryReport>),
    /// The namespace could not be opened, and the process has ended.
    Refused(nvme_log::OpenError),
    /// The node was stopped, and the process has ended.
    Ended,
}

impl<D: Disk> Node<D> {
    pub fn new(disk: D, network: SimNetwork, port: Option<Box<dyn NodeCard>>, options: NodeOptions) -> Node<D> {
        Node {
            disk,
            network,
            port,
            polling: None,
            options,
            state: State::Down,
            past_readings: Vec::new(),
            core_hangs_until: None,
            meter: TurnMeter::default(),
        }
    }

    pub fn is_down(&self) -> bool {
        matches!(self.state, State::Down)
    }

    pub fn is_running(&self) -> bool {
        matches!(self.state, State::Running { .. })
    }

    pub fn is_opening(&self) -> bool {
        matches!(self.state, State::Opening { .. })
    }

    /// The counters of the node. They are printed if a run gets stuck.
    pub fn describe(&self) -> String {
        let State::Running { readings, .. } = &self.state else { return "the node does not run".to_owned() };
        let of = |core: &CoreReadings| {
            let told = Counter::ALL.iter().map(|counter| (counter.name(), core.get(*counter)));
            let told: Vec<String> = told.filter(|(_, n)| *n > 0).map(|(name, n)| format!("{name} {n}")).collect();
            format!("core {}: {}", core.core().0, told.join(", "))
        };
        readings.iter().map(of).collect::<Vec<_>>().join("\n")
    }

    /// Starts the process.
    pub fn start(&mut self, now: Now, random: &mut Random, cores: u16) {
        assert!(self.is_down());
        let queue = self.disk.queue();
        self.options.open.cores = cores;
        let arena = log_arena(&queue, CoreId(0), 128 * MIB);
        let random = Random::from_seed(random.next_u64());
        let opening = Opening::new(self.options.open.clone(), queue.geometry(), arena, random);
        let opening = if self.options.identity.has_peers { opening.for_member() } else { opening };
        let _ = now;
        self.state = State::Opening { opening: Box::new(opening), queue, plan: Plan::new(), turns: 0 };
    }

    /// Kills the process.
    pub fn kill(&mut self) {
        if let State::Running { readings, .. } = std::mem::replace(&mut self.state, State::Down) {
            self.past_readings.extend(readings);
        }
        self.core_hangs_until = None;
        self.polling = None;
        self.network.kill_nodes();
    }

    pub fn hang_last_core(&mut self, until: Monotonic) {
        self.core_hangs_until = self.core_hangs_until.max(Some(until));
    }

    /// The number of cores that get turns.
    fn live_cores(&self, now: Now) -> usize {
        usize::from(self.options.open.cores) - usize::from(self.core_hangs_until > Some(now.monotonic))
    }

    /// Stands in for the monitor of a network port.
    pub fn report_link(&self, is_down: bool) {
        if let State::Running { counters, .. } = &self.state {
            counters[0].set(Counter::PortLinksDown, is_down.into());
        }
    }

    /// The sum of a counter over all cores and all runs.
    pub fn total(&self, counter: Counter) -> u64 {
        self.past_readings.iter().map(|core| core.get(counter)).sum::<u64>() + self.present(counter)
    }

    /// The sum of a counter over the cores that run now.
    pub fn present(&self, counter: Counter) -> u64 {
        let State::Running { readings, .. } = &self.state else { return 0 };
        readings.iter().map(|core| core.get(counter)).sum()
    }

    /// The sum of a distribution over the cores that run now.
    pub fn distribution(&self, of_core: impl Fn(&CoreReadings) -> HistogramSnapshot) -> HistogramSnapshot {
        let mut sum = HistogramSnapshot::empty();
        if let State::Running { readings, .. } = &self.state {
            readings.iter().for_each(|core| sum.merge(&of_core(core)));
        }
        sum
    }

    /// What the turns of polling cores have done.
    pub fn counted_work(&self) -> CountedWork {
        self.polling.as_ref().map(PollingCores::total).unwrap_or_default()
    }

    /// The store of each core, while the node runs.
    pub fn stores(&self) -> impl Iterator<Item = &Store> {
        let cores = if let State::Running { cores, .. } = &self.state { &cores[..] } else { &[] };
        cores.iter().map(Core::store)
    }

    /// The partition that is on its way between two cores.
    pub fn partition_in_transit(&self) -> Option<base::PartitionId> {
        let State::Running { cores, .. } = &self.state else { return None };
        cores.iter().find_map(Core::partition_in_transit)
    }

    /// Returns whether some core has work now.
    pub fn has_arrivals(&mut self, now: Now) -> bool {
        let live = self.live_cores(now);
        let State::Running { cores, .. } = &mut self.state else { return false };
        self.polling.is_none() && cores.iter_mut().take(live).any(|core| core.has_arrivals(now))
    }

    /// Returns whether the namespace has stopped on some core.
    pub fn has_stopped(&self) -> bool {
        let State::Running { readings, .. } = &self.state else { return false };
        readings.iter().any(|core| core.get(Counter::NamespaceStopped) == 1)
    }

    /// Returns whether the process would end now, because its namespace has stopped on every core and all requests
    /// were answered.
    pub fn has_failed(&self, now: Now) -> bool {
        let State::Running { cores, readings, .. } = &self.state else { return false };
        let failed = cores.iter().any(|core| core.failure(now).is_some());
        let stopped = readings.iter().all(|core| core.get(Counter::NamespaceStopped) == 1);
        assert!(
            !failed || stopped || self.core_hangs_until.is_some(),
            "a core goes on though its namespace has stopped elsewhere"
        );
        failed
    }

    /// The next time at which the node must get a turn.
    pub fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        match &self.state {
            State::Down => None,
            State::Opening { .. } => self.disk.next_event().or(Some(now.monotonic + OPENING_TURN_TIME)),
            State::Running { cores, .. } if let Some(polling) = &self.polling => polling.next_deadline(now, cores),
            State::Running { cores, .. } => {
                let deadlines = cores.iter().take(self.live_cores(now)).filter_map(|core| core.next_deadline(now));
                deadlines.chain(self.core_hangs_until.filter(|until| *until > now.monotonic)).min()
            }
        }
    }

    /// Gives some of the cores a turn, in any order.
    pub fn turn(&mut self, now: Now, random: &mut Random) -> TurnResult {
        let count = self.live_cores(now);
        match &mut self.state {
            State::Down => TurnResult::Went(0),
            State::Opening { .. } => self.turn_opening(now, random),
            State::Running { cores, readings, .. } if let Some(polling) = &mut self.polling => {
                TurnResult::Went(polling.turn(now, cores, readings))
            }
            State::Running { cores, .. } => {
                TURN_END.set(now.monotonic + TURN_COST);
                let mut work = 0;
                let first = random.below(cores.len() as u64) as usize;
                for index in 0..count {
                    let core = &mut cores[(first + index) % count];
                    // A core sleeps until it has work, and may miss its turn.
                    if (count == 1 || random.chance(7, 8)) && core.has_arrivals(now) {
                        work += self.meter.run(|| core.turn(now));
                    }
                }
                if cores.iter_mut().all(|core| core.is_done(false)) {
                    self.kill();
                    return TurnResult::Ended;
                }
                TurnResult::Went(work)
            }
        }
    }

    /// Gives the last core a turn, as a loop does that polls. Returns the work done.
    pub fn turn_last_core(&mut self, now: Now) -> usize {
        let State::Running { cores, .. } = &mut self.state else { panic!("the node runs") };
        let core = cores.last_mut().expect("a node has a core");
        core.turn(now) + usize::from(core.next_deadline(now) == Some(now.monotonic))
    }

    fn turn_opening(&mut self, now: Now, random: &mut Random) -> TurnResult {
        let State::Opening { opening, queue, plan, turns } = &mut self.state else { unreachable!("it opens") };
        *turns += 1;
        assert!(*turns < OPENING_TURNS_MAX, "the opening does not end");
        match opening.poll(now, plan) {
            Some(Ok(opened)) => {
                let report = opened.report.clone();
                self.state = self.build(now, random, opened);
                return TurnResult::Opened(Box::new(report));
            }
            Some(Err(error)) => {
                self.state = State::Down;
                return TurnResult::Refused(error);
            }
            None => {}
        }
        let mut work = queue.submit_plan(now, plan);
        let mut completions = Vec::new();
        work += queue.poll(now, usize::MAX, &mut completions);
        for completion in completions {
            opening.on_completion(now, completion);
        }
        TurnResult::Went(work)
    }

    fn build(&mut self, now: Now, random: &mut Random, opened: Opened) -> State<D> {
        let count = self.options.open.cores;
        let sleepers: Vec<Arc<Sleeper>> = (0..count).map(|_| Arc::new(Sleeper::new(|| {}))).collect();
        let words = heap_words(usize::from(count));
        let counters: Vec<_> = (0..count).map(|id| CoreCounters::new(Arc::clone(&words), CoreId(id))).collect();
        let facts = Arc::new(NodeFacts {
            node: self.options.identity.id,
            cluster_id: CLUSTER.into(),
            listeners: vec![LISTENER.into()],
            drives: vec!["/data".into()],
            sasl: sasl::NodeSasl::new(&self.options.broker, &[LISTENER.into()]).expect("the settings are valid"),
        });
        let (id, name) = (self.options.identity.directory, "/data".to_owned());
        let drive = OpenedDrive { id, name, opened, is_absent: false, calibration: None };
        let (stores, recovered) = share_out_drives(&DriveLayout::even(count, 1), vec![drive], &self.options.open);
        let mut recovered = Some(recovered);
        let resolver = SimResolver::new(self.options.name_server.clone());
        let mut cores = Vec::new();
        let mut queues =
            Vec::from_iter(self.port.iter().flat_map(|card| card.attach(count.into(), random))).into_iter();
        let mut meshes = meshes(&sleepers);
        self.polling = self.options.polls.clone().map(|polling| PollingCores::new(now, polling, &mut meshes));
        let throttles = partition::ReplicationThrottles::new(&self.options.broker);
        for (id, ((seed, drive), mesh)) in (0..).map(CoreId).zip(stores.into_iter().zip(meshes)) {
            let mut random = Random::from_seed(random.next_u64());
            let arena = Arena::heap(id, self.options.receive_bytes);
            let mut net = SimStreams::new(self.network.clone(), arena.clone(), now);
            let submitted = self.polling.as_ref().map(|polling| polling.submitted(id));
            let namespace = submitted.map_or_else(|| self.disk.queue(), |submitted| self.disk.late_queue(submitted));
            let store_arena = log_arena(&namespace, id, self.options.store_bytes);
            let store_random = Random::from_seed(random.next_u64());
            let store = Store::from_seed(seed, self.options.open.store.clone(), store_arena.clone(), store_random);
            let broker = self.options.broker.clone();
            let partition_options = partition::PartitionOptions {
                node: self.options.identity.id,
                core: id,
                link_core: CoreId(0),
                inflate_max: 64 * MIB,
                share_budget: 64 * MIB,
                throttles: throttles.clone(),
            };
            let share = self.options.receive_bytes / 2;
            let sessions = Sessions::new(now, id, count, Arc::clone(&facts), broker.clone(), share);
            let services = recovered.take().map(|recovered| self.start_services(&mut net, &mut random, recovered));
            if let Some(queue) = queues.next() {
                queue.join(now, id, &mut net, self.options.receive_bytes / 4);
            } else if services.is_some() {
                net.listen(ListenerId(0), address()).expect("the address is free");
            } else {
                net.join_listener(ListenerId(0), address()).expect("core 0 listens");
            }
            let helpers = InlineOffload::disordered(64, Random::from_seed(random.next_u64()));
            cores.push(Core::new(CoreParts {
                id,
                net,
                namespace,
                offload: ResolvingOffload { helpers, resolver: resolver.clone() },
                arena,
                store_arena,
                drive,
                partitions: partition::Partitions::new(now, partition_options, broker),
                random,
                store,
                sessions,
                mesh,
                services,
                tier_socket: self.options.broker.typed().remote_log_storage_system_enable.then(|| TIER_SOCKET.into()),
                counters: counters[usize::from(id.0)].clone(),
                clocks: self.options.has_timed_turns.then_some(TURN_CLOCKS),
            }));
        }
        State::Running { cores, readings: readings(&words), counters }
    }

    fn start_services(&self, net: &mut SimStreams, random: &mut Random, recovered: Recovered) -> NodeServices {
        net.listen_local(LINK_LISTENER, Path::new(LINK)).expect("the path is free");
        let saved =
            recovered.view.map(|saved| view::decode_view(&saved.bytes).expect("a view that was saved reads back"));
        let hello = link::DataplaneHello {
            protocol_version: link::PROTOCOL_VERSION,
            software_version: env!("CARGO_PKG_VERSION").into(),
            cluster_id: CLUSTER.into(),
            node_id: self.options.identity.id,
            drives: recovered.drives,
            run_id: Uuid::random(random),
            boot_id: self.options.open.boot.to_string(),
            clean_stop: recovered.clean_stop,
            damaged: recovered.damaged,
            durability_cache: self.options.open.store.durability == Durability::Cache,
            assignments_offset: None,
            view_offset: recovered.newest_creation,
            producer_ids_in_hand: 0,
            listeners: vec![link::BoundListener {
                id: ListenerId(0),
                name: LISTENER.into(),
                advertised_host: self.options.identity.advertised_host.clone(),
                advertised_port: address().port(),
                security_protocol: self.options.broker.security_protocol(LISTENER).id(),
            }],
            cores: self.options.open.cores,
        };
        NodeServices::new(NodeServicesOptions {
            hello,
            settings: self.options.broker.clone(),
            view: saved.unwrap_or_default(),
            partitions: recovered.partitions,
            moves: workloads::pick(random, self.options.moves),
        })
    }
}

/// Formats an empty disk. Nothing fails at this time.
pub fn format<D: Disk>(disk: &D, node: &NodeIdentity, cpus: u16, blocks_max: u64, random: &mut Random, now: &mut Now) {
    let mut queue = disk.queue();
    let mut options = FormatOptions::new(CLUSTER, node.id, node.directory, cpus);
    options.bytes_max = blocks_max * BLOCK_SIZE as u64;
    let arena = log_arena(&queue, CoreId(0), 16 * MIB);
    let mut formatting = Formatting::new(options, queue.geometry(), arena, random).expect("the disk is large enough");
    let mut plan = Plan::new();
    let mut completions = Vec::new();
    loop {
        if let Some(result) = formatting.poll(&mut plan) {
            result.expect("an empty disk is formatted");
            return;
        }
        queue.submit_plan(*now, &mut plan);
        now.monotonic = disk.next_event().unwrap_or(now.monotonic).max(now.monotonic + Duration::from_micros(1));
        queue.poll(*now, usize::MAX, &mut completions);
        completions.drain(..).for_each(|completion| formatting.on_completion(completion));
    }
}

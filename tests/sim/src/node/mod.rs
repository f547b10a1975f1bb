//! A node on simulated drives. It is down, opens its namespaces, or runs its cores, like the process `pollux dataplane`.

mod drives;
mod logs;
mod openings;
mod options;

pub use drives::{Disk, NodeDrive, drive_name, format};
pub use logs::{LogRole, NodeLog};
pub use openings::TurnResult;
pub use options::{MOVE_POLICIES, NodeIdentity, NodeOptions};

use crate::dns::{ResolvingOffload, SimResolver};
use crate::node_card::NodeCard;
use crate::polling::{CountedWork, PollingCores};
use crate::turn_meter::TurnMeter;
use arena::Arena;
use base::{CoreId, ListenerId, Monotonic, Now, PartitionId, Random, Sleeper, SortedMap, Uuid};
use counters::{CoreCounters, CoreReadings, Counter, HistogramSnapshot, heap_words, readings};
use data_core::{
    Core, CoreParts, LINK_LISTENER, NodeServices, NodeServicesOptions, Recovered, SwitchStep, WatchdogClocks, meshes,
    share_out_drives,
};
use drives::log_arena;
use net::Streams;
use net::sim::{SimNetwork, SimStreams};
use nvme_device::sim::SimDisk;
use nvme_log::{Durability, Store};
use offload::InlineOffload;
use openings::Openings;
use options::MIB;
use session::{NodeFacts, Sessions};
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use workloads::{Checked, Violation};

pub const LINK: &str = "/run/link";
pub const TIER_SOCKET: &str = "/run/remote";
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

type NodeCore<D> = Core<SimStreams, <D as Disk>::Queue, ResolvingOffload>;

enum State<D: Disk> {
    Down,
    Opening(Openings<D>),
    Running { cores: Vec<NodeCore<D>>, readings: Vec<CoreReadings>, counters: Vec<CoreCounters> },
}

pub struct Node<D: Disk = SimDisk> {
    pub drives: Vec<NodeDrive<D>>,
    /// By core, as indexes into `drives`.
    drives_of_cores: Vec<usize>,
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

impl<D: Disk> Node<D> {
    pub fn new(
        drives: Vec<NodeDrive<D>>,
        network: SimNetwork,
        port: Option<Box<dyn NodeCard>>,
        options: NodeOptions,
    ) -> Node<D> {
        Node {
            drives,
            drives_of_cores: Vec::new(),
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

    /// That of a node with one drive.
    pub fn disk(&self) -> &D {
        let [only] = &self.drives[..] else { panic!("the node has several drives") };
        &only.disk
    }

    pub fn is_down(&self) -> bool {
        matches!(self.state, State::Down)
    }

    pub fn is_running(&self) -> bool {
        matches!(self.state, State::Running { .. })
    }

    pub fn is_opening(&self) -> bool {
        matches!(self.state, State::Opening(_))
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

    /// Starts the process. It has at least one core for each drive, and meets the drives in any order.
    pub fn start(&mut self, random: &mut Random, cores: u16) {
        assert!(self.is_down());
        self.options.open.cores = cores;
        self.state = State::Opening(Openings::begin(random, &self.drives, &self.options));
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
            State::Opening(openings) => openings.next_event(&self.drives).or(Some(now.monotonic + OPENING_TURN_TIME)),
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
            State::Opening(_) => self.turn_opening(now, random),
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
        let State::Opening(openings) = &mut self.state else { unreachable!("it opens") };
        let result = openings.turn(now, random, &self.options);
        if matches!(result, TurnResult::Refused(_)) {
            self.state = State::Down;
        } else if openings.have_ended() {
            let State::Opening(openings) = std::mem::replace(&mut self.state, State::Down) else { unreachable!() };
            self.state = self.build(now, random, openings);
        }
        result
    }

    fn build(&mut self, now: Now, random: &mut Random, openings: Openings<D>) -> State<D> {
        let (layout, opened, started) = openings.finish();
        let count = self.options.open.cores;
        let sleepers: Vec<Arc<Sleeper>> = (0..count).map(|_| Arc::new(Sleeper::new(|| {}))).collect();
        let words = heap_words(usize::from(count));
        let counters: Vec<_> = (0..count).map(|id| CoreCounters::new(Arc::clone(&words), CoreId(id))).collect();
        let facts = Arc::new(NodeFacts {
            node: self.options.identity.id,
            cluster_id: self.options.identity.cluster_id.as_str().into(),
            listeners: vec![LISTENER.into()],
            drives: opened.iter().map(|drive| drive.name.as_str().into()).collect(),
            sasl: sasl::NodeSasl::new(&self.options.broker, &[LISTENER.into()]).expect("the settings are valid"),
        });
        let (stores, recovered) = share_out_drives(&layout, opened, &self.options.open);
        let drive_of = |core| &started[usize::from(layout.drive_of(core).0)];
        self.drives_of_cores = (0..count).map(|core| drive_of(CoreId(core)).index).collect();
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
            let disk = drive_of(id).stand_in.as_ref().unwrap_or(&self.drives[drive_of(id).index].disk);
            let namespace = submitted.map_or_else(|| disk.queue(), |submitted| disk.late_queue(submitted));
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
            cluster_id: self.options.identity.cluster_id.clone(),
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

/// The logs of the node, on all its drives.
impl<D: Disk> Node<D> {
    /// Each with its drive, while the node runs.
    fn cores(&self) -> impl Iterator<Item = (&NodeCore<D>, usize)> {
        let cores = if let State::Running { cores, .. } = &self.state { &cores[..] } else { &[] };
        cores.iter().zip(self.drives_of_cores.iter().copied())
    }

    pub fn stores(&self) -> impl Iterator<Item = &Store> {
        self.cores().map(|(core, _)| core.store())
    }

    pub fn logs(&self) -> impl Iterator<Item = NodeLog<'_>> {
        let is_sole = self.drives.len() == 1;
        self.cores().flat_map(move |(core, drive)| {
            let store = core.store();
            let served = if is_sole || store.stop_reason().is_none() { LogRole::Current } else { LogRole::Offline };
            store.slots().map(move |(slot, id)| {
                let role = if is_sole || core.serves(id) { served } else { LogRole::Spare };
                NodeLog { log: store.partition(slot), role, drive }
            })
        })
    }

    /// The drive of the log that has this role.
    pub fn drive_of(&self, id: PartitionId, role: LogRole) -> Option<usize> {
        self.logs().find(|it| it.log.id() == id && it.role == role).map(|it| it.drive)
    }

    /// Whether this is one of several drives, and the node runs without it.
    pub fn lacks(&self, drive: usize) -> bool {
        self.drives.len() > 1 && self.cores().any(|(core, own)| own == drive && core.store().stop_reason().is_some())
    }

    pub fn lacks_directory(&self, id: Uuid) -> bool {
        self.drives.iter().position(|drive| drive.id == id).is_some_and(|drive| self.lacks(drive))
    }

    pub fn lacks_a_drive(&self) -> bool {
        (0..self.drives.len()).any(|drive| self.lacks(drive))
    }

    /// The partition that is on its way between two cores.
    pub fn partition_in_transit(&self) -> Option<PartitionId> {
        self.cores().map(|(core, _)| core).find_map(Core::partition_in_transit)
    }

    /// The partition whose move to another drive is ending, and the drive that it leaves.
    pub fn switch(&self) -> Option<(PartitionId, SwitchStep, usize)> {
        self.cores().find_map(|(core, drive)| core.switch().map(|(id, step)| (id, step, drive)))
    }
}

impl Node {
    /// Reads the current logs from the devices.
    pub fn export(&self) -> Checked<SortedMap<PartitionId, Vec<u8>>> {
        let node = self.options.identity.id;
        let unreadable = |error| Violation(format!("a device of node {node} cannot be read: {error}"));
        let mut all = SortedMap::new();
        for (index, drive) in self.drives.iter().enumerate().filter(|(index, _)| !self.lacks(*index)) {
            let mut logs = nvme_tools::export_all(drive.disk.seen()).map_err(unreadable)?;
            logs.retain(|id, _| self.drive_of(*id, LogRole::Current).is_none_or(|current| current == index));
            all.extend(logs);
        }
        Ok(all)
    }
}

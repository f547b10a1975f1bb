//! What a seed decides before it runs: the roles of the nodes, their settings and devices, the network and the load.

use super::fabric::{BROKER_PORT, CONTROLLER_PORT, Weather};
use super::rack::RackScenario;
use super::security::Security;
use crate::cluster::{CLUSTER, DIRECTORY};
use crate::dns::{first_address, host_name};
use crate::feature::{Feature, FeatureSet};
use crate::node::{MOVE_POLICIES, NodeIdentity, NodeOptions};
use crate::scenario::{pick, small_store};
use base::{BLOCK_SIZE, NodeId, Now, Random, SortedMap, Uuid};
use net::sim::SimFaults;
use node::InitialVoter;
use nvme_device::sim::{FaultPlan, Latency, SimOptions};
use nvme_log::{Durability, OpenOptions, StoreOptions};
use settings::{BrokerSettings, NodeConfig};
use std::time::Duration;
use workloads::{TransactionProtocol, TransactionalIdOptions, WorkloadOptions, WorkloadSite};

pub const CONTROLLER_LISTENER: &str = "CONTROLLER";
pub const REPLICAS: usize = 3;
const DISK_BYTES: u64 = 128 << 20;
/// Longer than a run.
const LONG_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(900);
const NO_EARLY_STEPS: &str = "fast_failover=false";

struct Layout {
    voters: &'static [i32],
    brokers: &'static [i32],
}

/// The nodes are numbered from 1 without a gap.
const LAYOUTS: [Layout; 7] = [
    Layout { voters: &[1, 2, 3], brokers: &[1, 2, 3] },
    Layout { voters: &[1, 2, 3], brokers: &[1, 2, 3] },
    Layout { voters: &[1, 2, 3], brokers: &[1, 2, 3, 4] },
    Layout { voters: &[4], brokers: &[1, 2, 3] },
    Layout { voters: &[4, 5, 6], brokers: &[1, 2, 3] },
    Layout { voters: &[3, 4, 5], brokers: &[1, 2, 3, 4] },
    Layout { voters: &[1, 2, 3, 4, 5], brokers: &[1, 2, 3] },
];

/// A small scenario has three nodes if its seed is a multiple of this number.
const CLUSTER_INTERVAL: u64 = 4;

/// How all nodes end between the two audits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    Kill,
    PowerCut,
}

#[derive(Clone, Debug)]
pub struct ClusterScenario {
    pub seed: u64,
    pub features: FeatureSet,
    /// The faults last at least so long, and have at least `strikes_min` strikes.
    pub fault_time: Duration,
    pub strikes_min: usize,
    pub has_late_verifications: bool,
    pub last_restart: Option<Restart>,
    /// The clients of a lone node retry quickly, and no fault may cost them an answer on an open connection.
    pub answers_every_request: bool,
    /// The partitions of each coordinator's topic.
    pub coordinator_partitions: u32,
    pub voters: Vec<NodeId>,
    /// Controllers that are no voters at first.
    pub spare_controllers: Vec<NodeId>,
    /// These stay voters. A removal may take effect late, and the quorum must still outvote a wiped node then.
    pub steady_voters: Vec<NodeId>,
    /// This node may lose its metadata together with its device.
    pub wipeable: Option<NodeId>,
    /// The controllers have `controller.quorum.auto.join.enable`.
    pub joins_automatically: bool,
    pub brokers: Vec<NodeId>,
    /// The voters are in `controller.quorum.voters`. Otherwise they are in the log, with their directory ids.
    pub has_static_voters: bool,
    pub cores_min: u16,
    pub cores_max: u16,
    /// If this is set, all other nodes have one core.
    pub only_large: Option<NodeId>,
    /// Otherwise partitions move between cores only for their load.
    pub has_restless_partitions: bool,
    pub disk: SimOptions,
    /// The size of each drive, in percent of `disk`. A broker without an entry has one drive.
    pub drives: SortedMap<NodeId, Vec<u64>>,
    pub store: StoreOptions,
    pub sockets: SimFaults,
    /// These two last as long as the other faults.
    pub usual_device_faults: FaultPlan,
    pub usual_socket_faults: Option<SimFaults>,
    pub weather: Weather,
    /// Set if the brokers have ports.
    pub rack: Option<RackScenario>,
    /// Otherwise the nodes know each other by their addresses.
    pub has_host_names: bool,
    /// Turns count towards the quota of request time.
    pub has_timed_turns: bool,
    pub security: Security,
    /// Settings that all nodes have. Of two with the same key, the later one wins.
    pub settings: Vec<String>,
    pub session_timeout: Duration,
    pub workload: WorkloadOptions,
    /// Set if the brokers have a tier process.
    pub tier: Option<tier_service::ServiceOptions>,
}

impl ClusterScenario {
    /// Three nodes with both roles, one core each and Kafka's timeouts, on a steady network.
    pub fn plain() -> ClusterScenario {
        ClusterScenario {
            seed: 0,
            features: FeatureSet::new(),
            fault_time: Duration::ZERO,
            strikes_min: 0,
            has_late_verifications: false,
            last_restart: None,
            answers_every_request: false,
            coordinator_partitions: 2,
            steady_voters: Vec::new(),
            wipeable: None,
            usual_device_faults: FaultPlan::none(),
            usual_socket_faults: None,
            tier: None,
            voters: node_ids(LAYOUTS[0].voters),
            spare_controllers: Vec::new(),
            joins_automatically: false,
            brokers: node_ids(LAYOUTS[0].brokers),
            has_static_voters: false,
            cores_min: 1,
            cores_max: 1,
            only_large: None,
            has_restless_partitions: true,
            disk: SimOptions { latency: Latency::SSD, ..SimOptions::new(DISK_BYTES / BLOCK_SIZE as u64) },
            drives: SortedMap::new(),
            store: StoreOptions { zero_ahead: false, ..small_store() },
            sockets: SimFaults::none(),
            weather: Weather { delay: Duration::from_micros(100), jitter: Duration::ZERO, loss: None },
            rack: None,
            has_host_names: false,
            has_timed_turns: false,
            security: Security::default(),
            settings: Vec::new(),
            session_timeout: Duration::from_secs(9),
            workload: WorkloadOptions {
                ids: Vec::new(),
                level: 2,
                pause_max: Duration::from_secs(1),
                takeover_max: Duration::from_secs(20),
                id_expiration: None,
                stores_last_epoch: true,
                internal_topic_settings: Vec::new(),
            },
        }
    }

    pub fn of(seed: u64, random: &mut Random) -> ClusterScenario {
        let mut scenario = ClusterScenario { seed, ..ClusterScenario::plain() };
        let layout = &LAYOUTS[seed as usize % LAYOUTS.len()];
        scenario.voters = node_ids(layout.voters);
        scenario.brokers = node_ids(layout.brokers);
        scenario.has_static_voters = seed.is_multiple_of(2);
        scenario.cores_max = pick(random, &[1, 1, 2, 3]);
        scenario.disk.latency.flush = Duration::from_micros(pick(random, &[400, 400, 8000]));
        scenario.store.durability = if seed.is_multiple_of(3) { Durability::Cache } else { Durability::Flush };
        scenario.disk.volatile_write_cache = scenario.store.durability == Durability::Cache || random.chance(3, 4);
        scenario.store.durable_writes = random.chance(1, 2);
        scenario.store.tail_cache = pick(random, &[64 << 10, 8 << 20]);
        scenario.store.high_watermark_interval = Duration::from_millis(pick(random, &[500, 5000]));
        scenario.sockets.partial = pick(random, &[None, Some(8)]);
        scenario.sockets.window = pick(random, &[4 << 10, 64 << 10]);
        scenario.weather = Weather {
            delay: Duration::from_micros(pick(random, &[20, 200, 3000])),
            jitter: Duration::from_micros(pick(random, &[50, 1000, 10_000])),
            loss: pick(random, &[None, Some(2000), Some(200)]),
        };
        scenario.vary_settings(random);
        // With short timeouts, a run has many more elections and ISR changes.
        if random.chance(7, 8) {
            scenario.shorten_timeouts(random);
        }
        scenario.vary_workload(random);
        if random.chance(1, 8) {
            scenario.settings.push(NO_EARLY_STEPS.to_owned());
        }
        scenario
    }

    pub fn has_early_steps(&self) -> bool {
        !self.settings.iter().any(|setting| setting == NO_EARLY_STEPS)
    }

    /// One node or three. One node costs much less time.
    pub fn small(seed: u64, random: &mut Random) -> ClusterScenario {
        let mut scenario = ClusterScenario { seed, last_restart: Some(Restart::Kill), ..ClusterScenario::plain() };
        if seed.is_multiple_of(CLUSTER_INTERVAL) {
            scenario.store.durability = pick(random, &[Durability::Flush, Durability::Cache]);
        } else {
            scenario.brokers = vec![NodeId(1)];
            scenario.voters = vec![NodeId(1)];
            scenario.cores_max = pick(random, &[1, 1, 2]);
            scenario.store.durability = Durability::Flush;
        }
        scenario.disk.volatile_write_cache = true;
        // With slow flushes, many requests meet records that are not yet committed.
        scenario.disk.latency.flush = Duration::from_micros(pick(random, &[400, 8000, 30_000]));
        scenario.weather.jitter = Duration::from_micros(pick(random, &[50, 10_000]));
        scenario.shorten_timeouts(random);
        scenario
    }

    /// Each start has from `cores_min` to `cores_max` cores, and the devices have room for them.
    pub fn with_cores(mut self, cores_min: u16, cores_max: u16) -> ClusterScenario {
        self.disk.blocks = self.disk.blocks.max(u64::from(cores_max) * DISK_BYTES / 4 / BLOCK_SIZE as u64);
        ClusterScenario { cores_min, cores_max, ..self }
    }

    pub fn with_some_layout(self, has_separate_controllers: bool, random: &mut Random) -> ClusterScenario {
        let is_separate = |layout: &Layout| layout.voters.iter().any(|voter| !layout.brokers.contains(voter));
        let fitting = LAYOUTS.iter().filter(|layout| is_separate(layout) == has_separate_controllers);
        let Layout { voters, brokers } = pick(random, &Vec::from_iter(fitting));
        let wipeable = brokers.iter().find(|broker| !voters.contains(broker)).copied().map(NodeId);
        ClusterScenario { voters: node_ids(voters), brokers: node_ids(brokers), wipeable, ..self }
    }

    fn vary_settings(&mut self, random: &mut Random) {
        let load_buffer = pick(random, &[2000, 1 << 20]);
        self.settings.extend([
            format!("offsets.load.buffer.size={load_buffer}"),
            format!("transaction.state.log.load.buffer.size={load_buffer}"),
            format!("replica.fetch.max.bytes={}", pick(random, &[600, 1 << 20, 1 << 20])),
            format!("replica.fetch.response.max.bytes={}", pick(random, &[3000, 10 << 20, 10 << 20])),
            format!("leader.imbalance.check.interval.seconds={}", pick(random, &[3, 300])),
            "log.cleaner.backoff.ms=2000".to_owned(),
        ]);
        if random.chance(1, 2) {
            self.settings.extend([
                "metadata.log.max.record.bytes.between.snapshots=3000".to_owned(),
                "metadata.log.segment.ms=1000".to_owned(),
                "metadata.max.retention.bytes=1".to_owned(),
            ]);
        }
    }

    fn shorten_timeouts(&mut self, random: &mut Random) {
        self.session_timeout = Duration::from_millis(pick(random, &[1500, 3000]));
        self.settings.extend([
            format!("broker.heartbeat.interval.ms={}", self.session_timeout.as_millis() / 4),
            format!("replica.lag.time.max.ms={}", pick(random, &[1000, 2000, 5000])),
            "replica.socket.timeout.ms=3000".to_owned(),
            "controller.quorum.fetch.timeout.ms=1200".to_owned(),
            "controller.quorum.election.timeout.ms=400".to_owned(),
        ]);
    }

    fn vary_workload(&mut self, random: &mut Random) {
        let workload = &mut self.workload;
        workload.pause_max = Duration::from_millis(pick(random, &[1000, 2000, 3000, 4000]));
        for protocol in [TransactionProtocol::New, TransactionProtocol::Old] {
            let lets_time_out = random.chance(1, 3);
            let timeout = if lets_time_out { Duration::from_secs(2) } else { LONG_TRANSACTION_TIMEOUT };
            workload.ids.push(TransactionalIdOptions { protocol, timeout, lets_time_out });
        }
        if random.chance(1, 2) {
            workload.internal_topic_settings.push(("segment.ms", "3000".to_owned()));
        }
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn has_transactions(&self) -> bool {
        self.has(Feature::TransactionsV1) || self.has(Feature::TransactionsV2)
    }

    pub fn site(&self) -> WorkloadSite {
        WorkloadSite {
            brokers: self.brokers.clone(),
            coordinator_partitions: self.coordinator_partitions,
            time_with_faults: self.fault_time,
            pause_max: self.workload.pause_max,
            moves_replicas: true,
        }
    }

    pub fn controllers(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.spare_controllers).copied()
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        let last = self.controllers().chain(self.brokers.iter().copied()).map(|node| node.0).max().unwrap_or_default();
        (1..=last).map(NodeId).collect()
    }

    pub fn host_of(&self, node: NodeId) -> String {
        let address = self.rack.and_then(|rack| rack.outside_address(node)).unwrap_or(first_address(node));
        if self.has_host_names { host_name(node) } else { address.to_string() }
    }

    pub fn settings_of(&self, node: NodeId) -> BrokerSettings {
        let host = self.host_of(node);
        let mut roles = Vec::new();
        let mut listeners = Vec::new();
        if self.brokers.contains(&node) {
            roles.push("broker");
            listeners.push(format!("PLAINTEXT://{host}:{BROKER_PORT}"));
        }
        let is_controller = self.controllers().any(|controller| controller == node);
        if is_controller {
            roles.push("controller");
            listeners.push(format!("{CONTROLLER_LISTENER}://{host}:{CONTROLLER_PORT}"));
        }
        let mut settings = vec![
            format!("node.id={}", node.0),
            format!("process.roles={}", roles.join(",")),
            format!("listeners={}", listeners.join(",")),
            format!("controller.listener.names={CONTROLLER_LISTENER}"),
            self.quorum_setting(),
            format!("controller.quorum.auto.join.enable={}", is_controller && self.joins_automatically),
            format!("broker.session.timeout.ms={}", self.session_timeout.as_millis()),
        ];
        settings.extend(self.site().broker_settings());
        let by_key: SortedMap<_, _> =
            settings.iter().chain(&self.settings).map(|line| (line.split('=').next(), line)).collect();
        let settings: Vec<String> = by_key.into_values().cloned().collect();
        NodeConfig::laptop(&settings).unwrap_or_else(|error| panic!("the settings are invalid: {error}")).broker
    }

    fn quorum_setting(&self) -> String {
        let entry = |voter: NodeId| {
            let address = format!("{}:{CONTROLLER_PORT}", self.host_of(voter));
            if self.has_static_voters { format!("{}@{address}", voter.0) } else { address }
        };
        let name = if self.has_static_voters { "voters" } else { "bootstrap.servers" };
        format!("controller.quorum.{name}={}", self.controllers().map(entry).collect::<Vec<_>>().join(","))
    }

    pub fn drive_count(&self, node: NodeId) -> usize {
        self.drives.get(&node).map_or(1, Vec::len)
    }

    /// Draws no number for a node with one drive.
    pub fn some_drive(&self, node: NodeId, random: &mut Random) -> usize {
        self.drives.get(&node).map_or(0, |drives| random.below(drives.len() as u64) as usize)
    }

    /// Each with the id with which it is formatted at first.
    pub fn disks_of(&self, node: NodeId) -> Vec<(Uuid, SimOptions)> {
        let disk = |(index, percent): (u128, &u64)| {
            let disk = SimOptions { blocks: self.disk.blocks * percent / 100, ..self.disk.clone() };
            (Uuid(directory_of(node).0 + (index << u32::BITS)), disk)
        };
        (0..).zip(self.drives.get(&node).map_or(&[100][..], Vec::as_slice)).map(disk).collect()
    }

    pub fn node_options(&self, id: NodeId, broker: BrokerSettings) -> NodeOptions {
        let cores = if self.only_large.is_none_or(|large| large == id) { self.cores_max } else { 1 };
        let drives = self.drive_count(id) as u16;
        let (cores, cores_min) = (cores.max(drives), self.cores_min.max(drives));
        let open = OpenOptions { cores, store: self.store.clone(), boot: Uuid(1), accept_loss: false };
        let advertised_host = self.host_of(id);
        let identity = NodeIdentity { id, advertised_host, has_peers: self.nodes().len() > 1, ..NodeIdentity::lone() };
        let has_timed_turns = self.has_timed_turns;
        let moves = if self.has_restless_partitions { &MOVE_POLICIES[..] } else { &[data_core::MovePolicy::ByLoad] };
        NodeOptions { identity, broker, has_timed_turns, cores_min, moves, ..NodeOptions::new(open) }
    }

    /// The steps that format the metadata directory of a node.
    pub fn format_steps(&self, node: NodeId, now: Now) -> Vec<quorum::Step> {
        let voter = |voter: &NodeId| InitialVoter {
            node: *voter,
            directory_id: directory_of(*voter),
            listener: CONTROLLER_LISTENER.into(),
            host: self.host_of(*voter),
            port: CONTROLLER_PORT,
        };
        let stores_voters = !self.has_static_voters && self.voters.contains(&node);
        let voters: Vec<InitialVoter> = self.voters.iter().filter(|_| stores_voters).map(voter).collect();
        let initial = node::InitialMetadata::with_users(self.security.initial_users());
        node::format_member_steps(CLUSTER, node, directory_of(node), &voters, &initial, now)
    }
}

pub fn node_ids(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

/// The directory id with which a node is formatted at first.
pub fn directory_of(node: NodeId) -> Uuid {
    Uuid(DIRECTORY.0 + node.0 as u128)
}

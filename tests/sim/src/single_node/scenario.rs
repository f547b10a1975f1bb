//! What a seed decides before it runs: the device and its faults, the settings and the clients. Some decisions depend
//! on the number of the seed, so that a few seeds in a row have every kind of fault and feature.

use crate::port_network::PortScenario;
use crate::scenario::{small_store, some_faults, some_network};
use crate::single_node::fault_kinds::SimFault;
use base::{BLOCK_SIZE, Random, Uuid};
use net::sim::SimFaults;
use nvme_device::sim::{FaultPlan, Latency, PerMillion, SimOptions, Tear};
use nvme_log::{Durability, OpenOptions, StoreOptions};
use settings::{BrokerSettings, NodeConfig};

const MIB: u64 = 1 << 20;
/// From this seed on, clients reach the node through TCP and a simulated port.
pub const PORT_SEEDS: u64 = 12_000_000_000;
/// From this seed on, most topics are compacted, and clients use sockets again.
pub const COMPACTION_SEEDS: u64 = 24_000_000_000;

#[derive(Clone, Debug)]
pub struct Scenario {
    pub disk: SimOptions,
    /// The size to which the file may grow, or 0.
    pub blocks_max: u64,
    pub store: StoreOptions,
    /// The fault that is forced in each round.
    pub forced: Vec<SimFault>,
    /// How often requests to the device fail.
    pub device_faults: FaultPlan,
    /// The power may fail. Otherwise, only processes are killed.
    pub power: bool,
    pub clean_stops: bool,
    /// The clients fill the namespace.
    pub full: bool,
    pub deletes: bool,
    pub retention: bool,
    pub compaction: bool,
    /// The first topic has LogAppendTime.
    pub append_time: bool,
    pub producers: usize,
    pub consumers: usize,
    pub abusive_clients: usize,
    pub topics_max: usize,
    pub cores_max: u16,
    pub receive_bytes: usize,
    pub network: SimFaults,
    /// A connection can leave the core on which it has arrived, as with kernel sockets and unlike with a network card.
    pub connections_move: bool,
    /// The clients use TCP over a simulated port instead of simulated sockets.
    pub port: Option<PortScenario>,
    /// There are no faults.
    pub peaceful: bool,
}

impl Scenario {
    /// One core, two clients of each kind, and no faults.
    pub fn plain() -> Scenario {
        Scenario {
            disk: SimOptions::new(256 * MIB / BLOCK_SIZE as u64),
            blocks_max: 0,
            forced: Vec::new(),
            store: StoreOptions { zero_ahead: false, ..small_store() },
            device_faults: FaultPlan::none(),
            power: false,
            clean_stops: false,
            full: false,
            deletes: false,
            retention: false,
            compaction: false,
            append_time: false,
            producers: 2,
            consumers: 2,
            abusive_clients: 0,
            topics_max: 2,
            cores_max: 1,
            receive_bytes: 8 << 20,
            network: SimFaults::none(),
            connections_move: true,
            port: None,
            peaceful: true,
        }
    }

    /// A node without faults on a namespace of this size, with topics that change.
    pub fn recorded(bytes: u64) -> Scenario {
        Scenario {
            disk: SimOptions::new(bytes / BLOCK_SIZE as u64),
            deletes: true,
            retention: true,
            append_time: true,
            topics_max: 4,
            cores_max: 4,
            ..Scenario::plain()
        }
    }

    pub fn of(seed: u64, random: &mut Random) -> Scenario {
        let pick = |random: &mut Random, of: &[u64]| of[random.below(of.len() as u64) as usize];
        let forced = SimFault::of_seed(seed);
        let (full, grows) = (seed.is_multiple_of(6), seed % 3 == 1);
        let most = if full { 40 } else { 192 + random.below(256) };
        let megabytes = if grows { most / 2 + 16 } else { most };
        let mut disk = SimOptions::new(megabytes * MIB / BLOCK_SIZE as u64);
        disk.volatile_write_cache = random.chance(3, 4);
        disk.latency = if random.chance(3, 4) { Latency::SSD } else { Latency::NONE };
        disk.tear = if random.chance(1, 2) { Tear::Sectors } else { Tear::Blocks };
        disk.transfer_max = pick(random, &[32, 256, 1024]) as u32;
        disk.grows = grows;
        (disk.trims, disk.registered_memory) = (!seed.is_multiple_of(5), !grows);
        let mut store = small_store();
        store.durability = if random.chance(1, 4) { Durability::Cache } else { Durability::Flush };
        store.durable_writes = random.chance(1, 2);
        store.copy_out_window = pick(random, &[256 << 10, 4 << 20]) as usize;
        store.tail_cache = pick(random, &[64 << 10, 8 << 20]) as usize;
        store.read_cache = pick(random, &[256 << 10, 8 << 20]) as usize;
        store.index_cache = pick(random, &[4 << 10, 1 << 20]) as usize;
        store.zero_ahead = random.chance(1, 4);
        let mut device_faults = some_faults(random, store.durability);
        // Neither a failed trim nor one that takes longer than any write may stop the namespace.
        (device_faults.trim_error, device_faults.late_trim) = (PerMillion(100_000), PerMillion(50_000));
        device_faults.trim_late_by = 2 * store.write_deadline;
        if grows {
            // Refused growth is tried again. Appends and openings wait for it.
            device_faults.growth_refused = PerMillion(500_000);
        }
        Scenario {
            disk,
            blocks_max: if grows { most * MIB / BLOCK_SIZE as u64 } else { 0 },
            device_faults,
            store,
            power: random.chance(3, 4) || forced.contains(&SimFault::PowerLoss),
            forced,
            clean_stops: random.chance(1, 2),
            full,
            deletes: !seed.is_multiple_of(2),
            retention: seed % 3 == 2,
            compaction: seed >= COMPACTION_SEEDS,
            append_time: seed.is_multiple_of(2),
            producers: 1 + random.below(6) as usize,
            consumers: 1 + random.below(8) as usize,
            abusive_clients: random.below(4) as usize,
            topics_max: 1 + random.below(8) as usize,
            cores_max: 1 + random.below(4) as u16,
            receive_bytes: pick(random, &[4 << 20, 8 << 20, 32 << 20]) as usize,
            network: some_network(random),
            connections_move: seed % 4 < 2,
            port: (PORT_SEEDS..COMPACTION_SEEDS).contains(&seed).then(|| PortScenario::some(random)),
            peaceful: false,
        }
    }

    pub fn open_options(&self) -> OpenOptions {
        OpenOptions { cores: 1, store: self.store.clone(), boot: Uuid(1), accept_loss: false }
    }

    /// The space that the clients may use. Deleted records use space for a while longer.
    pub fn bytes_max(&self) -> usize {
        if self.full { self.device_bytes() * 4 } else { self.device_bytes() / 10 * 7 }
    }

    /// The size of the device, or the size to which it may grow.
    pub fn device_bytes(&self) -> usize {
        self.disk.blocks.max(self.blocks_max) as usize * BLOCK_SIZE
    }

    /// Returns whether requests to the device may fail, so that the namespace may stop or not open.
    pub fn device_fails(&self) -> bool {
        let FaultPlan { growth_refused, trim_error, late_trim, trim_late_by, .. } = self.device_faults;
        let harmless = FaultPlan { growth_refused, trim_error, late_trim, trim_late_by, ..FaultPlan::none() };
        let forced = [SimFault::DeviceFails, SimFault::OpeningFails].iter().any(|fault| self.forced.contains(fault));
        forced || self.device_faults != harmless
    }

    /// Returns whether appends may be refused, because the device fails or has no space.
    pub fn refuses_appends(&self) -> bool {
        self.device_fails() || self.full || self.blocks_max > 0
    }
}

/// The settings of a node whose cleaner looks for work often, and is sometimes throttled.
pub fn eager_cleaner(random: &mut Random) -> BrokerSettings {
    let mut settings = vec![format!("log.cleaner.backoff.ms={}", 10 + random.below(300))];
    settings.push(format!("log.cleaner.threads={}", 1 + random.below(3)));
    if random.chance(1, 3) {
        settings.push(format!("log.cleaner.io.max.bytes.per.second={}", 20 * MIB));
    }
    NodeConfig::laptop(&settings).expect("the settings are valid").broker
}

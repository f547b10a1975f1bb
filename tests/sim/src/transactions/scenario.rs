//! What a seed decides before it runs: the device, the settings and the producers.

use crate::scenario::{pick, small_store, some_faults, some_network};
use base::{BLOCK_SIZE, Random};
use net::sim::SimFaults;
use nvme_device::sim::{FaultPlan, Latency, SimOptions, Tear};
use nvme_log::{Durability, StoreOptions};
use settings::{BrokerSettings, NodeConfig};
use std::time::Duration;
use workloads::{TransactionProtocol, TransactionalIdOptions, WorkloadOptions};

const MIB: u64 = 1 << 20;
const ID_EXPIRATION: Duration = Duration::from_secs(2);
/// Longer than any load, as the coordinators require (controlplane/README.md rule 19).
const DELETE_RETENTION: Duration = Duration::from_secs(8);
/// Longer than a run, so that a producer with this timeout has no cause for an error but a second producer.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);

pub struct TransactionScenario {
    pub disk: SimOptions,
    pub store: StoreOptions,
    pub device_faults: FaultPlan,
    pub network: SimFaults,
    pub settings: BrokerSettings,
    pub workload: WorkloadOptions,
    /// A client fills the namespace.
    pub fills_namespace: bool,
    /// The producers use up their epochs during the run.
    pub has_worn_ids: bool,
}

impl TransactionScenario {
    pub fn of(seed: u64, random: &mut Random) -> TransactionScenario {
        let fills_namespace = seed.is_multiple_of(8);
        let mut disk = SimOptions::new(if fills_namespace { 40 } else { 128 } * MIB / BLOCK_SIZE as u64);
        disk.volatile_write_cache = random.chance(3, 4);
        disk.latency = if random.chance(7, 8) { Latency::SSD } else { Latency::NONE };
        disk.tear = if random.chance(1, 2) { Tear::Sectors } else { Tear::Blocks };
        let store = StoreOptions {
            durability: if random.chance(1, 6) { Durability::Cache } else { Durability::Flush },
            durable_writes: random.chance(1, 2),
            tail_cache: pick(random, &[64 << 10, 8 << 20]),
            zero_ahead: false,
            ..small_store()
        };
        let workload = some_workload(seed, random);
        // With a small window, the ballast would need very many turns.
        let network = if fills_namespace { SimFaults::none() } else { some_network(random) };
        TransactionScenario {
            disk,
            device_faults: some_faults(random, store.durability),
            store,
            network,
            settings: some_settings(seed, &workload, random),
            workload,
            fills_namespace,
            has_worn_ids: seed % 4 == 1,
        }
    }
}

fn some_workload(seed: u64, random: &mut Random) -> WorkloadOptions {
    let level = [2, 2, 2, 1, 2, 2, 0][seed as usize % 7];
    let some_id = |_| {
        let lets_time_out = random.chance(1, 2);
        TransactionalIdOptions {
            // Clients use the new protocol only at level 2.
            protocol: match level == 2 && random.chance(3, 5) {
                true => TransactionProtocol::New,
                false => TransactionProtocol::Old,
            },
            timeout: if lets_time_out { Duration::from_millis(200 + random.below(800)) } else { LONG_TIMEOUT },
            lets_time_out,
        }
    };
    let ids = (0..2 + seed % 3).map(some_id).collect();
    let compaction = vec![
        ("segment.ms", (100 + random.below(900)).to_string()),
        ("min.cleanable.dirty.ratio", "0.2".to_owned()),
        ("delete.retention.ms", DELETE_RETENTION.as_millis().to_string()),
    ];
    WorkloadOptions {
        ids,
        level,
        pause_max: Duration::from_millis(pick(random, &[20, 100, 200])),
        takeover_max: Duration::from_secs(pick(random, &[2, 10])),
        id_expiration: random.chance(1, 4).then_some(ID_EXPIRATION),
        stores_last_epoch: level > 0,
        internal_topic_settings: if random.chance(2, 3) { compaction } else { Vec::new() },
    }
}

fn some_settings(seed: u64, workload: &WorkloadOptions, random: &mut Random) -> BrokerSettings {
    // With small buffers, a load takes several reads.
    let load_buffer = pick(random, &[2000, 1 << 20]);
    // With a long interval, many commits arrive between their timeout and the check that would abort them.
    let timeout_check_ms = [1, 20, 100, 300, 1000][seed as usize % 5];
    let mut settings = vec![
        format!("transaction.abort.timed.out.transaction.cleanup.interval.ms={timeout_check_ms}"),
        format!("offsets.topic.num.partitions={}", 1 + random.below(2)),
        format!("transaction.state.log.num.partitions={}", 1 + random.below(3)),
        format!("offsets.load.buffer.size={load_buffer}"),
        format!("transaction.state.log.load.buffer.size={load_buffer}"),
        format!("log.cleaner.backoff.ms={}", 100 + random.below(400)),
    ];
    if let Some(time) = workload.id_expiration {
        settings.push(format!("transactional.id.expiration.ms={}", time.as_millis()));
        settings.push(format!("transaction.remove.expired.transaction.cleanup.interval.ms={}", time.as_millis() / 8));
    }
    NodeConfig::laptop(&settings).expect("the settings are valid").broker
}

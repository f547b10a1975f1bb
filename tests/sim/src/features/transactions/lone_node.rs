//! The preset of transactions: one node, quick clients, short faults, and the situations that they must reach.

use crate::multi_node::{ClusterScenario, Fault, Restart};
use crate::scenario::{some_faults, some_network};
use base::{NodeId, Random};
use nvme_device::sim::{Latency, Tear};
use nvme_log::Durability;
use std::time::Duration;
use workloads::{TransactionProtocol, TransactionalIdOptions, WorkloadOptions, pick};

const CORES_MAX: u16 = 4;
const FAULTS_PER_RUN: usize = 12;
const ID_EXPIRATION: Duration = Duration::from_secs(2);
/// Longer than any load, as the coordinators require (controlplane/README.md rule 19).
const DELETE_RETENTION: Duration = Duration::from_secs(8);
/// Longer than a run, so that a producer with this timeout has no cause for an error but a second producer.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);

/// Each of these faults must interrupt each kind of work.
const FAULTS: [Fault; 5] =
    [Fault::ControlPlaneKilled, Fault::DataPlaneKilled, Fault::NodeKilled, Fault::PowerCut, Fault::LinkBroken];
const WORK: [&str; 2] = ["while PREPARE is written", "between PREPARE and COMPLETE"];
const RARE_WORK: [&str; 3] = ["during a verification", "between two markers", "during a load"];
const SITUATIONS: [&str; 34] = [
    "aborted batches removed by the cleaner",
    "aborted batches skipped by a consumer",
    "aborts with the new protocol",
    "aborts with the old protocol",
    "appends of coordinators with an unknown end",
    "batches refused while the coordinator was away",
    "clean stops",
    "commits that were late and succeeded",
    "commits with the new protocol",
    "commits with the old protocol",
    "delayed EndTxn requests accepted",
    "delayed EndTxn requests refused",
    "delayed Produce requests accepted",
    "delayed Produce requests refused",
    "delayed TxnOffsetCommit requests accepted",
    "delayed TxnOffsetCommit requests refused",
    "EndTxn requests that succeeded when they were repeated",
    "errors because another producer took the id",
    "errors because the transaction timed out",
    "full namespaces",
    "last stable offsets held by an open transaction",
    "markers refused with KAFKA_STORAGE_ERROR",
    "markers written again",
    "namespaces stopped by the device",
    "new producer ids from EndTxn after the last epoch",
    "offsets that were not stable",
    "reads of a cleaned __consumer_offsets",
    "reads of a cleaned __transaction_state",
    "stalls of a device between PREPARE and COMPLETE",
    "starts with one core",
    "starts with several cores",
    "steps of a wall clock between PREPARE and COMPLETE",
    "transactional ids expired",
    "transactions abandoned",
];
const RARE_SITUATIONS: [&str; 8] = [
    "connections of Librdkafka: TransactionCoordinator",
    "Produce requests split by partition",
    "epochs kept after an abort",
    "InitProducerId requests that name the last epoch",
    "appends of coordinators refused with KAFKA_STORAGE_ERROR",
    "errors because the id expired",
    "new producer ids from InitProducerId after the last epoch",
    "openings that failed",
];

pub fn required_of_lone_node(with_rare: bool) -> Vec<String> {
    let work = || WORK.iter().chain(RARE_WORK.iter().filter(|_| with_rare));
    let interruptions = FAULTS.iter().flat_map(|fault| work().map(move |work| format!("{} {work}", fault.name())));
    let others = SITUATIONS.into_iter().chain(RARE_SITUATIONS.into_iter().filter(|_| with_rare));
    interruptions.chain(others.map(str::to_owned)).collect()
}

pub fn lone_node(seed: u64, random: &mut Random) -> ClusterScenario {
    let mut scenario = ClusterScenario {
        seed,
        voters: vec![NodeId(1)],
        brokers: vec![NodeId(1)],
        cores_max: CORES_MAX,
        coordinator_partitions: pick(random, &[1, 2, 3]),
        workload: some_workload(seed, random),
        strikes_min: FAULTS_PER_RUN,
        answers_every_request: true,
        last_restart: Some(Restart::PowerCut),
        ..ClusterScenario::plain()
    };
    scenario.weather.delay = Duration::from_micros(10);
    scenario.disk.volatile_write_cache = random.chance(3, 4);
    scenario.disk.latency = if random.chance(7, 8) { Latency::SSD } else { Latency::NONE };
    scenario.disk.tear = pick(random, &[Tear::Sectors, Tear::Blocks]);
    scenario.store.durability = if random.chance(1, 6) { Durability::Cache } else { Durability::Flush };
    scenario.store.durable_writes = random.chance(1, 2);
    scenario.store.tail_cache = pick(random, &[64 << 10, 8 << 20]);
    scenario.usual_device_faults = some_faults(random, scenario.store.durability);
    scenario.usual_socket_faults = Some(some_network(random));
    scenario.settings = some_settings(seed, &scenario.workload, random);
    scenario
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

fn some_settings(seed: u64, workload: &WorkloadOptions, random: &mut Random) -> Vec<String> {
    // With small buffers, a load takes several reads.
    let load_buffer = pick(random, &[2000, 1 << 20]);
    // With a long interval, many commits arrive between their timeout and the check that would abort them.
    let timeout_check_ms = [1, 20, 100, 300, 1000][seed as usize % 5];
    let mut settings = vec![
        format!("transaction.abort.timed.out.transaction.cleanup.interval.ms={timeout_check_ms}"),
        format!("offsets.load.buffer.size={load_buffer}"),
        format!("transaction.state.log.load.buffer.size={load_buffer}"),
        format!("log.cleaner.backoff.ms={}", 100 + random.below(400)),
    ];
    if let Some(time) = workload.id_expiration {
        settings.push(format!("transactional.id.expiration.ms={}", time.as_millis()));
        settings.push(format!("transaction.remove.expired.transaction.cleanup.interval.ms={}", time.as_millis() / 8));
    }
    settings
}

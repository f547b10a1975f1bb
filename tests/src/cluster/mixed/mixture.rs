//! The workloads that a seed draws, and the settings that they need.

use crate::Result;
use crate::cluster::as_broker::QUICK_FOLLOWERS;
use base::{NodeId, Random};
use harness::cluster::{ClusterOptions, Product, VOTERS};
use harness::secured_run::SecuredRun;
use harness::tier_directory::TierDirectory;
use std::time::Duration;
use workloads::{
    CompactionWorkload, GroupWorkload, PLAIN_TOPIC, RecordWorkload, ShareWorkload, TierWorkload, TransactionProtocol,
    TransactionWorkload, TransactionalIdOptions, Workload, WorkloadOptions, WorkloadSite, tier,
};

/// As in the other campaigns, which may share the cluster.
pub(super) const COORDINATOR_PARTITIONS: u32 = 8;
/// A fault with its recovery takes at least this long.
const FAULT_TIME: Duration = Duration::from_secs(3);
/// A group cannot commit before its topics exist, so they appear early in a run.
const LATE_TOPICS_TIME: Duration = Duration::from_secs(8);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The protocol of each transactional id.
const PROTOCOLS: [TransactionProtocol; 2] = [TransactionProtocol::Old, TransactionProtocol::New];

/// In the order of their setups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum WorkloadKind {
    Records,
    Compaction,
    Transactions,
    /// Classic, consumer and streams groups
    Groups,
    Share,
    Tier,
}

impl WorkloadKind {
    /// The heartbeats of a member succeed also while it gets no work. So these must recur after each fault.
    pub fn signs_of_progress(self) -> &'static [&'static str] {
        match self {
            WorkloadKind::Groups => {
                &["commits in the group consumers", "commits in the group migrating", "commits in the group streams"]
            }
            WorkloadKind::Share => &["confirmed in ShareFetch: Accept"],
            _ => &[],
        }
    }

    /// A run without these situations proves nothing about the workload.
    pub fn required_situations(self) -> &'static [&'static str] {
        match self {
            WorkloadKind::Records => &["batches acknowledged with acks=all", "logs of records audited"],
            WorkloadKind::Compaction => &["keys audited after compaction"],
            WorkloadKind::Transactions => &["commits with the old protocol", "commits with the new protocol"],
            WorkloadKind::Groups => &["offsets read back"],
            WorkloadKind::Share => &["records accepted"],
            WorkloadKind::Tier => &["tiered logs read to their end"],
        }
    }
}

pub(super) struct Mixture {
    pub kinds: Vec<WorkloadKind>,
    pub workloads: Vec<Box<dyn Workload>>,
    pub store: Option<TierDirectory>,
    pub random: Random,
}

impl Mixture {
    /// Adds the settings of the workloads to `options`.
    pub fn draw(options: &mut ClusterOptions, without: &[WorkloadKind], faults: u32, seed: u64) -> Result<Mixture> {
        let mut kinds: Vec<WorkloadKind> = clap::ValueEnum::value_variants().to_vec();
        kinds.retain(|kind| !without.contains(kind));
        let site = WorkloadSite {
            brokers: (1..=VOTERS + i32::from(options.kafka_broker)).map(NodeId).collect(),
            coordinator_partitions: COORDINATOR_PARTITIONS,
            time_with_faults: FAULT_TIME * faults,
            pause_max: PAUSE_MAX,
            // The campaign moves the leaders. After each fault, it waits until all of them are where they belong.
            moves_replicas: false,
        };
        let has_kafka = options.kafka_broker || options.product == Product::Kafka;
        let mut random = Random::from_seed(seed);
        let workloads = Vec::from_iter(kinds.iter().map(|kind| -> Box<dyn Workload> {
            let random = Random::from_seed(random.next_u64());
            match kind {
                WorkloadKind::Records => Box::new(RecordWorkload::new(&site, random).with_rereaders()),
                WorkloadKind::Compaction => Box::new(CompactionWorkload::new(&site, random)),
                WorkloadKind::Transactions => {
                    Box::new(TransactionWorkload::new(&site, transactions(has_kafka), random))
                }
                WorkloadKind::Groups => {
                    let site = WorkloadSite { time_with_faults: LATE_TOPICS_TIME, ..site.clone() };
                    let groups = GroupWorkload::new(&site, random).for_kafka(has_kafka);
                    Box::new(groups.for_older_coordinators(options.program.is_some()))
                }
                WorkloadKind::Share => {
                    let is_kafka = |node: &NodeId| options.product == Product::Kafka || node.0 > VOTERS;
                    let kafka_brokers = site.brokers.iter().copied().filter(is_kafka).collect();
                    Box::new(ShareWorkload::new(&site, seed, random).with_kafka(kafka_brokers))
                }
                WorkloadKind::Tier => Box::new(TierWorkload::new(&site, tiered_topics(&kinds), random)),
            }
        }));
        let store = kinds.contains(&WorkloadKind::Tier).then(TierDirectory::new).transpose()?;
        store.iter().for_each(|store| configure_store(options, store));
        options.settings.extend(QUICK_FOLLOWERS.map(str::to_owned));
        options.settings.extend(site.broker_settings());
        options.settings.extend(workloads.iter().flat_map(|workload| workload.broker_settings()));
        Ok(Mixture { kinds, workloads, store, random })
    }

    pub fn transactional_ids(&self) -> Vec<usize> {
        (0..PROTOCOLS.len()).filter(|_| self.kinds.contains(&WorkloadKind::Transactions)).collect()
    }
}

fn transactions(has_kafka: bool) -> WorkloadOptions {
    let id = |protocol| TransactionalIdOptions { protocol, timeout: Duration::from_secs(900), lets_time_out: false };
    WorkloadOptions {
        ids: PROTOCOLS.map(id).into(),
        level: 2,
        pause_max: PAUSE_MAX / 4,
        takeover_max: Duration::from_secs(20),
        id_expiration: None,
        stores_last_epoch: !has_kafka,
        internal_topic_settings: Vec::new(),
    }
}

fn tiered_topics(kinds: &[WorkloadKind]) -> Vec<&'static str> {
    let of_records = tier::RECORD_TOPICS.into_iter().filter(|_| kinds.contains(&WorkloadKind::Records));
    of_records.chain(kinds.contains(&WorkloadKind::Transactions).then_some(PLAIN_TOPIC)).collect()
}

fn configure_store(options: &mut ClusterOptions, store: &TierDirectory) {
    // The workload has its own settings of the metadata topic.
    let settings = store.broker_settings().into_iter().filter(|(name, _)| !name.starts_with("rlmm."));
    options.settings.extend(settings.map(|(name, value)| format!("{name}={value}")));
    // Kafka reads and writes that topic with ordinary clients.
    let of_clients = SecuredRun::of_program().into_iter().flat_map(SecuredRun::client_properties);
    options.kafka_settings.extend(
        of_clients.map(|(name, value)| format!("rlmm.config.remote.log.metadata.common.client.{name}={value}")),
    );
}

//! What a seed decides before it runs: the nodes, the coordinators' settings, and the habits of the members.

use super::topics::{ORDERS, RETURNS};
use super::topology::Application;
use crate::multi_node::ClusterScenario;
use crate::scenario::pick;
use base::{NodeId, Random};
use nvme_log::Durability;
use std::time::Duration;

/// A seed that is a multiple of this number has three nodes. The others have one, which costs much less time.
const CLUSTER_INTERVAL: u64 = 4;
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// What all members of a run have in common.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub life_max: Duration,
    /// One answer in so many is lost.
    pub loss_interval: u64,
    /// Consumers choose their subscriptions and change them. Otherwise all have the same.
    pub varies_subscriptions: bool,
    /// Classic members keep their partitions while they rejoin (KIP-429).
    pub is_cooperative: bool,
    pub application: Application,
}

impl Habits {
    pub fn some(random: &mut Random) -> Habits {
        Habits {
            session_timeout: Duration::from_secs(pick(random, &[2, 4, 8])),
            rebalance_timeout: Duration::from_secs(pick(random, &[3, 6])),
            life_max: Duration::from_secs(pick(random, &[6, 12, 24])),
            loss_interval: pick(random, &[6, 20, 100]),
            varies_subscriptions: random.chance(3, 4),
            is_cooperative: random.chance(1, 2),
            application: Application { source: pick(random, &[ORDERS, ORDERS, RETURNS]) },
        }
    }
}

/// One node or three, with their devices and their network.
pub fn some_nodes(seed: u64, random: &mut Random) -> ClusterScenario {
    let mut cluster = ClusterScenario::plain();
    if seed.is_multiple_of(CLUSTER_INTERVAL) {
        cluster.store.durability = pick(random, &[Durability::Flush, Durability::Cache]);
    } else {
        cluster.brokers = vec![NodeId(1)];
        cluster.voters = vec![NodeId(1)];
        cluster.cores_max = pick(random, &[1, 1, 2]);
        cluster.store.durability = Durability::Flush;
    }
    cluster.disk.volatile_write_cache = true;
    // With slow flushes, many requests meet records that are not yet committed.
    cluster.disk.latency.flush = Duration::from_micros(pick(random, &[400, 8000, 30_000]));
    cluster.weather.jitter = Duration::from_micros(pick(random, &[50, 10_000]));
    cluster.shorten_timeouts(random);
    cluster
}

pub fn some_cluster(seed: u64, habits: &Habits, random: &mut Random) -> ClusterScenario {
    let mut cluster = some_nodes(seed, random);
    cluster.settings.extend([
        format!("offsets.topic.replication.factor={}", cluster.brokers.len()),
        format!("offsets.load.buffer.size={}", pick(random, &[2000, 1 << 20])),
        "offsets.retention.check.interval.ms=2000".to_owned(),
        "log.cleaner.backoff.ms=1000".to_owned(),
        "group.min.session.timeout.ms=1000".to_owned(),
        format!("group.initial.rebalance.delay.ms={}", pick(random, &[0, 300])),
        format!("group.streams.initial.rebalance.delay.ms={}", pick(random, &[0, 1000])),
    ]);
    for protocol in ["consumer", "streams"] {
        cluster.settings.extend([
            format!("group.{protocol}.min.heartbeat.interval.ms=100"),
            format!("group.{protocol}.heartbeat.interval.ms={}", HEARTBEAT_INTERVAL.as_millis()),
            format!("group.{protocol}.min.session.timeout.ms=1000"),
            format!("group.{protocol}.session.timeout.ms={}", habits.session_timeout.as_millis()),
            format!("group.{protocol}.assignment.interval.ms={}", pick(random, &[0, 0, 1000])),
            format!("group.{protocol}.assignor.offload.enable={}", random.chance(7, 8)),
        ]);
    }
    cluster
}

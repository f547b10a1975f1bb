//! What a seed decides before it runs: the settings of tiering, and the operator's requests.

use crate::groups::{TOPIC_RESOURCE, configure, create_topic, delete_topic, move_leaders};
use crate::multi_node::{ClusterScenario, DOOMED, REPLICAS, Topic};
use crate::processes::REQUEST_TIMEOUT;
use crate::scenario::pick;
use base::Random;
use tier_format::Layout;
use tier_manager::TIER_TOPIC;
use tier_service::ServiceOptions;
use workloads::{PLAIN_TOPIC, VersionedRequest};

/// Has `RETENTION_BYTES`.
pub const SIZED: &str = "sized";
/// Has `RETENTION_MS`.
pub const AGED: &str = "aged";
/// The operator switches its tiering off and on.
pub const SWITCHED: &str = "switched";
/// Each has one partition.
pub const OWN_TOPICS: [&str; 4] = [SIZED, AGED, SWITCHED, DOOMED];
pub const RETENTION_BYTES: i64 = 4000;
pub const RETENTION_MS: i64 = 6000;
const METADATA_PARTITIONS: u32 = 2;

pub fn tiered_cluster(seed: u64, random: &mut Random) -> ClusterScenario {
    let mut scenario = ClusterScenario::of(seed, random);
    scenario.settings.extend([
        "remote.log.storage.system.enable=true".to_owned(),
        "tier.store=/store".to_owned(),
        format!("rlmm.config.remote.log.metadata.topic.num.partitions={METADATA_PARTITIONS}"),
        format!("remote.log.manager.task.interval.ms={}", pick(random, &[300, 1000])),
        "remote.log.manager.task.retry.backoff.max.ms=3000".to_owned(),
        format!("remote.log.manager.copier.thread.pool.size={}", pick(random, &[1, 10, 10])),
        format!("remote.log.manager.expiration.thread.pool.size={}", pick(random, &[1, 10, 10])),
        format!("remote.log.reader.threads={}", pick(random, &[1, 10, 10])),
        format!("follower.fetch.last.tiered.offset.enable={}", random.chance(1, 2)),
    ]);
    let layout = pick(random, &[Layout::Aiven, Layout::Local]);
    let cache_bytes = pick(random, &[16 << 10, 64 << 20]);
    scenario.tier = Some(ServiceOptions::for_network(layout, cache_bytes, REQUEST_TIMEOUT));
    scenario
}

pub fn tiered_topics() -> impl Iterator<Item = &'static str> {
    [Topic::Kept, Topic::Trimmed, Topic::Unclean].map(Topic::name).into_iter().chain([PLAIN_TOPIC]).chain(OWN_TOPICS)
}

/// The requests that create and configure the topics. Send them after `set_up_cluster`.
pub fn setup(random: &mut Random) -> Vec<VersionedRequest> {
    let mut requests = Vec::from(OWN_TOPICS.map(|topic| create_topic(topic, 1)));
    for topic in tiered_topics() {
        let settings = [
            ("remote.storage.enable", "true"),
            ("segment.ms", pick(random, &["700", "2500"])),
            // The replicas of a partition roll their segments at different offsets.
            ("segment.jitter.ms", pick(random, &["0", "600"])),
            pick(
                random,
                &[("local.retention.bytes", "1"), ("local.retention.ms", "1"), ("local.retention.ms", "3000")],
            ),
        ];
        requests.push(configure(TOPIC_RESOURCE, topic, &settings));
    }
    requests.push(configure(TOPIC_RESOURCE, SIZED, &[("retention.bytes", &RETENTION_BYTES.to_string())]));
    requests.push(configure(TOPIC_RESOURCE, AGED, &[("retention.ms", &RETENTION_MS.to_string())]));
    requests
}

/// What the operator does during the faults, in any order.
pub fn changes(scenario: &ClusterScenario, random: &mut Random) -> Vec<Vec<VersionedRequest>> {
    let switch = |on| {
        let settings = [("remote.storage.enable", on), ("remote.log.delete.on.disable", "true")];
        vec![configure(TOPIC_RESOURCE, SWITCHED, &settings)]
    };
    let mut changes = Vec::from(["false", "true", "true"].map(switch));
    changes.push(vec![delete_topic(DOOMED)]);
    for topic in [SIZED, SIZED, AGED, SWITCHED, PLAIN_TOPIC, PLAIN_TOPIC, TIER_TOPIC] {
        let partitions = if OWN_TOPICS.contains(&topic) { 1 } else { METADATA_PARTITIONS };
        let first = random.below((scenario.brokers.len() - REPLICAS + 1) as u64) as usize;
        changes.push(move_leaders(topic, partitions, &scenario.brokers[first..first + REPLICAS], random));
    }
    changes
}

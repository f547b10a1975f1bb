//! What a seed decides before it runs: the nodes, the topic, and the settings of the groups and their coordinators.

use super::terms::{DEAD_LETTER_TOPIC, GROUPS, PARTITIONS, TOPIC};
use crate::groups::{GROUP_RESOURCE, TOPIC_RESOURCE, configure, create_topic, some_nodes};
use crate::multi_node::{COORDINATOR_PARTITIONS, ClusterScenario};
use crate::scenario::pick;
use base::Random;
use std::time::Duration;
use workloads::VersionedRequest;

pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// What removes records from the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    Nothing,
    Compaction,
    DeleteRecords,
}

#[derive(Clone, Copy, Debug)]
pub struct GroupRules {
    pub name: &'static str,
    pub lock_duration: Duration,
    pub delivery_limit: i16,
    pub reads_committed: bool,
    pub has_dead_letters: bool,
    /// A dead letter has the key and the value of its record.
    pub copies_records: bool,
}

impl GroupRules {
    fn some(name: &'static str, random: &mut Random) -> GroupRules {
        GroupRules {
            name,
            lock_duration: Duration::from_secs(pick(random, &[1, 1, 3])),
            delivery_limit: pick(random, &[2, 3, 5, 10]),
            reads_committed: random.chance(2, 3),
            has_dead_letters: random.chance(1, 2),
            copies_records: random.chance(2, 3),
        }
    }

    fn setup(&self) -> VersionedRequest {
        let settings = [
            ("share.auto.offset.reset", "earliest"),
            ("share.record.lock.duration.ms", &self.lock_duration.as_millis().to_string()),
            ("share.delivery.count.limit", &self.delivery_limit.to_string()),
            ("share.isolation.level", if self.reads_committed { "read_committed" } else { "read_uncommitted" }),
            ("errors.deadletterqueue.topic.name", if self.has_dead_letters { DEAD_LETTER_TOPIC } else { "" }),
            ("errors.deadletterqueue.copy.record.enable", &self.copies_records.to_string()),
        ];
        configure(GROUP_RESOURCE, self.name, &settings)
    }
}

#[derive(Debug)]
pub struct ShareScenario {
    pub cluster: ClusterScenario,
    pub groups: [GroupRules; 2],
    pub removal: Removal,
    pub has_transactions: bool,
    /// Each consumer has two connections to each broker.
    pub has_second_connections: bool,
    /// The setup creates the dead-letter topic. Otherwise the first dead letter creates it.
    prepares_dead_letters: bool,
}

impl ShareScenario {
    pub fn of(seed: u64, random: &mut Random) -> ShareScenario {
        let removal = [Removal::DeleteRecords, Removal::Nothing, Removal::Compaction][seed as usize % 3];
        ShareScenario {
            cluster: some_cluster(seed, random),
            groups: GROUPS.map(|name| GroupRules::some(name, random)),
            removal,
            // A transaction repeats its batches. A replica that never had a deleted batch would store it twice.
            has_transactions: removal != Removal::DeleteRecords && random.chance(2, 3),
            has_second_connections: !matches!(seed % 5, 0 | 3),
            prepares_dead_letters: random.chance(1, 2),
        }
    }

    /// The requests that prepare the cluster.
    pub fn setup(&self) -> Vec<VersionedRequest> {
        let mut requests = vec![create_topic(TOPIC, PARTITIONS)];
        if self.removal != Removal::Nothing {
            let policy = if self.removal == Removal::Compaction { "compact" } else { "delete" };
            let settings = [("cleanup.policy", policy), ("segment.ms", "1500"), ("min.cleanable.dirty.ratio", "0.1")];
            requests.push(configure(TOPIC_RESOURCE, TOPIC, &settings));
        }
        if self.prepares_dead_letters {
            requests.push(create_topic(DEAD_LETTER_TOPIC, PARTITIONS - 1));
            requests.push(configure(
                TOPIC_RESOURCE,
                DEAD_LETTER_TOPIC,
                &[("errors.deadletterqueue.group.enable", "true")],
            ));
        }
        requests.extend(self.groups.iter().map(GroupRules::setup));
        requests
    }
}

fn some_cluster(seed: u64, random: &mut Random) -> ClusterScenario {
    let mut cluster = some_nodes(seed, random);
    let nodes = cluster.brokers.len();
    cluster.cores_max = pick(random, if nodes == 1 { &[1, 2, 3] } else { &[1, 1, 2] });
    cluster.store.tail_cache = pick(random, &[64 << 10, 8 << 20]);
    cluster.sockets.window = pick(random, &[4 << 10, 64 << 10]);
    cluster.settings.extend([
        format!("offsets.topic.replication.factor={nodes}"),
        format!("transaction.state.log.replication.factor={nodes}"),
        format!("transaction.state.log.min.isr={}", nodes / 2 + 1),
        "log.cleaner.backoff.ms=1000".to_owned(),
        "errors.deadletterqueue.auto.create.topics.enable=true".to_owned(),
        "group.share.min.heartbeat.interval.ms=100".to_owned(),
        format!("group.share.heartbeat.interval.ms={}", HEARTBEAT_INTERVAL.as_millis()),
        "group.share.min.session.timeout.ms=1000".to_owned(),
        format!("group.share.session.timeout.ms={}", pick(random, &[2000, 4000])),
        format!("group.share.assignment.interval.ms={}", pick(random, &[0, 0, 1000])),
        "group.share.initialize.retry.interval.ms=5000".to_owned(),
        "group.share.min.record.lock.duration.ms=1000".to_owned(),
        format!("group.share.partition.max.record.locks={}", pick(random, &[100, 2000])),
        format!("share.coordinator.state.topic.num.partitions={COORDINATOR_PARTITIONS}"),
        format!("share.coordinator.state.topic.replication.factor={nodes}"),
        format!("share.coordinator.state.topic.min.isr={}", nodes / 2 + 1),
        format!("share.coordinator.state.topic.prune.interval.ms={}", pick(random, &[400, 1500])),
        format!("share.coordinator.cold.partition.snapshot.interval.ms={}", pick(random, &[700, 2000, 300_000])),
        format!("share.coordinator.snapshot.update.records.per.snapshot={}", pick(random, &[0, 3, 10, 500])),
        format!("share.coordinator.load.buffer.size={}", pick(random, &[2000, 1 << 20])),
    ]);
    cluster
}

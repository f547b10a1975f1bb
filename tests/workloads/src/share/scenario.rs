//! What a seed decides before it runs: the topic, and the settings of the groups and their coordinators.

use super::terms::{DEAD_LETTER_TOPIC, GROUPS, PARTITIONS, TOPIC};
use crate::requests::{configure_group, topic_creation_with};
use crate::{VersionedRequest, pick};
use base::Random;
use std::time::Duration;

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
    /// The consumers behave as `exact.rs` describes.
    pub is_exact: bool,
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
            is_exact: false,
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
        configure_group(self.name, &settings)
    }
}

#[derive(Debug)]
pub struct ShareScenario {
    pub settings: Vec<String>,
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
            settings: some_settings(random),
            groups: GROUPS.map(|name| GroupRules::some(name, random)),
            removal,
            // A transaction repeats its batches. A replica that never had a deleted batch would store it twice.
            has_transactions: removal != Removal::DeleteRecords && random.chance(2, 3),
            has_second_connections: !matches!(seed % 5, 0 | 3),
            prepares_dead_letters: random.chance(1, 2),
        }
    }

    pub fn exact() -> ShareScenario {
        let rules = |name| GroupRules {
            name,
            lock_duration: Duration::from_secs(2),
            delivery_limit: 5,
            reads_committed: false,
            has_dead_letters: true,
            copies_records: true,
            is_exact: true,
        };
        ShareScenario {
            settings: vec!["group.share.min.record.lock.duration.ms=1000".to_owned()],
            groups: GROUPS.map(rules),
            removal: Removal::Nothing,
            has_transactions: false,
            has_second_connections: false,
            prepares_dead_letters: true,
        }
    }

    /// The requests that prepare the cluster.
    pub fn setup(&self) -> Vec<VersionedRequest> {
        let mut requests: Vec<_> = self.groups.iter().map(GroupRules::setup).collect();
        if self.prepares_dead_letters {
            let settings = [("errors.deadletterqueue.group.enable", "true")];
            requests.insert(0, topic_creation_with(DEAD_LETTER_TOPIC, PARTITIONS - 1, &settings));
        }
        let policy = if self.removal == Removal::Compaction { "compact" } else { "delete" };
        let settings = [("cleanup.policy", policy), ("segment.ms", "1500"), ("min.cleanable.dirty.ratio", "0.1")];
        // The topic comes last. So a broker that knows it also knows the settings of the groups.
        requests.push(topic_creation_with(
            TOPIC,
            PARTITIONS,
            if self.removal == Removal::Nothing { &[] } else { &settings },
        ));
        requests
    }
}

fn some_settings(random: &mut Random) -> Vec<String> {
    vec![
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
        format!("share.coordinator.state.topic.prune.interval.ms={}", pick(random, &[400, 1500])),
        format!("share.coordinator.cold.partition.snapshot.interval.ms={}", pick(random, &[700, 2000, 300_000])),
        format!("share.coordinator.snapshot.update.records.per.snapshot={}", pick(random, &[0, 3, 10, 500])),
        format!("share.coordinator.load.buffer.size={}", pick(random, &[2000, 1 << 20])),
    ]
}

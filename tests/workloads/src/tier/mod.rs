//! Tiered reads. The workload tiers its own topics and those of other workloads, whose clients and audits then read
//! from the store. The driver provides the store, and waits for `__remote_log_metadata` after the setup.

mod feeder;

pub use feeder::AGED;

use crate::dialect::Dialect;
use crate::records::RecordTopic;
use crate::requests::{configure_topic, topic_creation, topic_deletion};
use crate::tools::{LogAudit, ReadLog};
use crate::vocabulary::fork;
use crate::{
    Checked, History, Operator, PLAIN_TOPIC, Participant, Shared, VersionedRequest, Violation, Workload, WorkloadSite,
    pick,
};
use base::Random;
use feeder::{Feeder, RETENTION_BYTES, RETENTION_MS, SIZED};

/// The operator switches its tiering off and on.
pub const SWITCHED: &str = "switched";
/// The operator deletes it.
pub const DOOMED: &str = "doomed";
/// The topics of `RecordWorkload` that can be tiered.
pub const RECORD_TOPICS: [&str; 3] =
    [RecordTopic::Kept.name(), RecordTopic::Trimmed.name(), RecordTopic::Unclean.name()];
/// Each has one partition.
const OWN_TOPICS: [&str; 4] = [SIZED, AGED, SWITCHED, DOOMED];
const METADATA_TOPIC: &str = "__remote_log_metadata";
const METADATA_PARTITIONS: u32 = 2;

pub struct TierWorkload {
    site: WorkloadSite,
    topics: Vec<&'static str>,
    settings: Vec<String>,
    skew_ms: Shared<i64>,
    random: Random,
}

impl TierWorkload {
    /// The setups that create `other_topics` must run before the setup of this workload.
    pub fn new(site: &WorkloadSite, other_topics: Vec<&'static str>, mut random: Random) -> TierWorkload {
        let topics = other_topics.into_iter().chain(OWN_TOPICS).collect();
        let settings = some_settings(site, &mut random);
        TierWorkload { site: site.clone(), topics, settings, skew_ms: Shared::default(), random }
    }

    /// All tiered topics.
    pub fn topics(&self) -> Vec<&'static str> {
        self.topics.clone()
    }

    /// The most that any broker's wall clock has been ahead. A driver that sets clocks must raise it.
    pub fn skew_ms(&self) -> Shared<i64> {
        self.skew_ms.clone()
    }

    /// What the operator does during the faults, in any order.
    fn changes(&mut self) -> Vec<Vec<VersionedRequest>> {
        let switch = |on| {
            let settings = [("remote.storage.enable", on), ("remote.log.delete.on.disable", "true")];
            vec![configure_topic(SWITCHED, &settings)]
        };
        let mut changes = Vec::from(["false", "true", "true"].map(switch));
        changes.push(vec![topic_deletion(DOOMED)]);
        for topic in [SIZED, SIZED, AGED, SWITCHED, PLAIN_TOPIC, PLAIN_TOPIC, METADATA_TOPIC] {
            let partitions = if OWN_TOPICS.contains(&topic) { 1 } else { METADATA_PARTITIONS };
            if topic != PLAIN_TOPIC || self.topics.contains(&topic) {
                changes.extend(self.site.some_move(topic, partitions, &mut self.random));
            }
        }
        changes
    }
}

fn some_settings(site: &WorkloadSite, random: &mut Random) -> Vec<String> {
    vec![
        "remote.log.storage.system.enable=true".to_owned(),
        format!("rlmm.config.remote.log.metadata.topic.replication.factor={}", site.replicas()),
        format!("rlmm.config.remote.log.metadata.topic.num.partitions={METADATA_PARTITIONS}"),
        format!("remote.log.manager.task.interval.ms={}", pick(random, &[300, 1000])),
        "remote.log.manager.task.retry.backoff.max.ms=3000".to_owned(),
        format!("remote.log.manager.copier.thread.pool.size={}", pick(random, &[1, 10, 10])),
        format!("remote.log.manager.expiration.thread.pool.size={}", pick(random, &[1, 10, 10])),
        format!("remote.log.reader.threads={}", pick(random, &[1, 10, 10])),
        format!("follower.fetch.last.tiered.offset.enable={}", random.chance(1, 2)),
    ]
}

impl Workload for TierWorkload {
    fn name(&self) -> &'static str {
        "tiered reads"
    }

    fn broker_settings(&self) -> Vec<String> {
        self.settings.clone()
    }

    fn setup(&mut self) -> Vec<Participant> {
        let random = &mut self.random;
        let mut requests = Vec::from(OWN_TOPICS.map(|topic| topic_creation(topic, 1)));
        for topic in &self.topics {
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
            requests.push(configure_topic(topic, &settings));
        }
        requests.push(configure_topic(SIZED, &[("retention.bytes", &RETENTION_BYTES.to_string())]));
        requests.push(configure_topic(AGED, &[("retention.ms", &RETENTION_MS.to_string())]));
        vec![Participant::new("the setup of tiering", Operator::without_pauses(requests))]
    }

    fn clients(&mut self) -> Vec<Participant> {
        let mut clients = Vec::new();
        for topic in OWN_TOPICS {
            let feeder = Feeder::new(topic, self.skew_ms(), fork(&mut self.random));
            let feeder =
                Participant::new(format!("the producer of {topic}"), feeder).speaking(Dialect::some(&mut self.random));
            clients.push(if topic == DOOMED { feeder.occasional() } else { feeder });
        }
        let operator = Operator::spreading(self.changes(), self.site.time_with_faults, &mut self.random);
        clients.push(Participant::new("the operator of tiering", operator).speaking(Dialect::some(&mut self.random)));
        clients
    }

    fn audit(&mut self) -> Vec<Participant> {
        let topics = self.topics.iter().copied().filter(|topic| *topic != DOOMED).collect();
        vec![Participant::new(
            "the audit of tiered reads",
            LogAudit::new(topics, have_each_offset).with_small_fetches(),
        )]
    }
}

fn have_each_offset(logs: &[ReadLog], history: &mut History) -> Checked<()> {
    for log in logs {
        if let Some(offset) = log.first_gap {
            return Err(Violation(format!("{}-{} lacks the offset {offset}", log.topic, log.index)));
        }
        history.count("tiered logs read to their end");
    }
    Ok(())
}

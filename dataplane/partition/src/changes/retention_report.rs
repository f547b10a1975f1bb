//! Logs what retention deletes. A core writes a bounded number of lines in each period, and then sums up the rest.

use crate::effects::{Effects, Timer};
use crate::replica::Replica;
use base::{Now, PartitionId, SortedSet};
use nvme_log::ExpiredRecords;
use std::sync::Arc;
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(60);
const LINES_MAX: usize = 10;
/// The summary names so many topics.
const TOPICS_MAX: usize = 20;

/// Each kind of deletion has its own limit, so that harmless ones cannot hide those that lose records.
#[derive(Default)]
pub(crate) struct RetentionReport {
    lost: Tally,
    still_remote: Tally,
}

/// The deletions of the present period.
#[derive(Default)]
struct Tally {
    /// The partitions that have had their line.
    named: Vec<PartitionId>,
    further_deletions: u64,
    further_bytes: u64,
    further_topics: SortedSet<Arc<str>>,
}

impl RetentionReport {
    pub(crate) fn on_expired(&mut self, now: Now, effects: &mut Effects, replica: &Replica, records: &ExpiredRecords) {
        if self.lost.named.is_empty() && self.still_remote.named.is_empty() {
            effects.set_timer(now.monotonic + PERIOD, Timer::ReportRetention);
        }
        let tally = if records.stay_remote { &mut self.still_remote } else { &mut self.lost };
        if !tally.add(replica.id(), replica.topic_name(), records.bytes) {
            return;
        }
        let topic = &**replica.topic_name();
        let partition = replica.id().index.0;
        let offsets = records.offsets.start.0..records.offsets.end.0;
        let local_bytes = records.bytes;
        if records.stay_remote {
            tracing::info!(topic, partition, ?offsets, local_bytes, "retention has deleted local copies");
        } else {
            let retention_ms = replica.config().retention_ms();
            let retention_bytes = replica.config().retention_bytes();
            tracing::info!(
                topic,
                partition,
                ?offsets,
                local_bytes,
                retention_ms,
                retention_bytes,
                "retention has deleted records"
            );
        }
    }

    pub(crate) fn end_period(&mut self) {
        self.lost.sum_up("records");
        self.still_remote.sum_up("local copies");
    }
}

impl Tally {
    /// Returns true if the deletion gets a line of its own.
    fn add(&mut self, partition: PartitionId, topic: &Arc<str>, bytes: u64) -> bool {
        if self.named.len() < LINES_MAX && !self.named.contains(&partition) {
            self.named.push(partition);
            return true;
        }
        self.further_deletions += 1;
        self.further_bytes += bytes;
        if self.further_topics.len() < TOPICS_MAX {
            self.further_topics.insert(topic.clone());
        }
        false
    }

    fn sum_up(&mut self, what: &str) {
        let ended = std::mem::take(self);
        if ended.further_deletions > 0 {
            tracing::info!(
                deletions = ended.further_deletions,
                local_bytes = ended.further_bytes,
                first_topics = ?ended.further_topics,
                "retention has deleted further {what} in the last minute"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{PartitionIndex, TopicId, Uuid};

    #[test]
    fn each_period_has_few_lines_and_counts_the_other_deletions() {
        let mut tally = Tally::default();
        for _ in 0..2 {
            let has_line = |number: &u128| {
                let partition = PartitionId { topic: TopicId(Uuid(*number)), index: PartitionIndex(0) };
                tally.add(partition, &number.to_string().into(), 5)
            };
            let twice = (0..500).flat_map(|number| [number; 2]);
            assert!(twice.filter(has_line).eq(0..LINES_MAX as u128));
            assert_eq!(tally.further_deletions, 1000 - LINES_MAX as u64);
            assert_eq!(tally.further_bytes, 5 * tally.further_deletions);
            assert_eq!(tally.further_topics.len(), TOPICS_MAX);
            tally.sum_up("records");
        }
    }
}

//! All partitions of `__remote_log_metadata`. Every broker reads all of them, so a new replica has its list at once.

use super::catalog::PartitionCatalog;
use super::partitioner::metadata_partition;
use super::records::TierRecord;
use super::topic_reader::TopicReader;
use super::topic_writer::TopicWriter;
use super::waiter::{TopicNews, TopicWaiter, WaitPurpose};
use crate::outputs::{Outbox, TopicAppend, TopicRead, TopicReadResult};
use base::{LeaderEpoch, Monotonic, Now, PartitionId, PartitionIndex, RepeatedEvents, SortedMap, TopicId};
use std::time::Duration;

/// The log names failures that have lasted this long. Shorter ones are normal while leaders change.
const FAILING_TO_REPORT: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
struct MetadataPartition {
    reader: TopicReader,
    writer: TopicWriter,
    is_led: bool,
    reads_fail_since: Option<Monotonic>,
    writes_fail_since: Option<Monotonic>,
}

#[derive(Debug, Default)]
pub(crate) struct MetadataTopic {
    /// `None` while the topic does not exist.
    id: Option<TopicId>,
    count: usize,
    partitions: SortedMap<PartitionIndex, MetadataPartition>,
    /// The catalog of each partition that no record has named.
    empty: PartitionCatalog,
    failures: RepeatedEvents,
    garbage: RepeatedEvents,
    write_errors: u64,
    ignored_records: u64,
}

impl MetadataTopic {
    pub fn new(count: usize) -> MetadataTopic {
        MetadataTopic { count, ..Default::default() }
    }

    /// Returns true if the catalogs were emptied, because their topic is gone.
    pub fn follow(&mut self, id: Option<TopicId>, is_led: &dyn Fn(PartitionIndex) -> bool) -> bool {
        let is_gone = self.id.is_some() && self.id != id;
        if is_gone {
            self.partitions.values_mut().for_each(|partition| partition.reader.forget_records());
        }
        self.id = id;
        for index in (0..id.map_or(0, |_| self.count as i32)).map(PartitionIndex) {
            let partition = self.partitions.entry(index).or_default();
            partition.is_led = is_led(index);
            partition.reader.hurry();
        }
        is_gone
    }

    /// `None` while its records are not loaded.
    pub fn catalog(&self, partition: PartitionId) -> Option<&PartitionCatalog> {
        Some(self.home(partition)?.reader.catalog()?.partition(partition).unwrap_or(&self.empty))
    }

    /// The partitions of a topic that loaded records name.
    pub fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = PartitionId> {
        self.partitions.values().filter_map(|it| it.reader.catalog()).flat_map(move |it| it.partitions_of(topic))
    }

    /// The highest leader epoch of `__remote_log_metadata` under which a record about this topic was written.
    pub fn last_epoch(&self, topic: TopicId) -> Option<LeaderEpoch> {
        self.partitions.values().filter_map(|it| it.reader.last_epoch(topic)).max()
    }

    /// This node leads the partition that has the records about `partition`.
    pub fn leads_records_of(&self, partition: PartitionId) -> bool {
        self.home(partition).is_some_and(|home| home.is_led)
    }

    pub fn catch_up(&mut self, partition: PartitionId, term: u64) {
        self.home_mut(partition).reader.catch_up(TopicWaiter { partition, purpose: WaitPurpose::CatchUp { term } });
    }

    /// Appends the records and reads them back. `TopicNews::Settled` follows once.
    pub fn write(&mut self, partition: PartitionId, purpose: WaitPurpose, records: Vec<TierRecord>) {
        self.home_mut(partition).writer.push(TopicWaiter { partition, purpose }, records);
    }

    pub fn advance(&mut self, out: &mut Outbox, now: Now) {
        let is_due = |deadline: Option<Monotonic>| deadline.is_some_and(|at| at <= now.monotonic);
        for (&index, partition) in self.partitions.iter_mut().filter(|_| self.id.is_some()) {
            if is_due(partition.writer.next_deadline()) {
                let id = out.next_id();
                out.outputs.appends.push(TopicAppend { id, index, batch: partition.writer.begin(id, now.wall) });
            }
            if is_due(partition.reader.next_deadline()) {
                let id = out.next_id();
                out.outputs.reads.push(TopicRead { id, index, offset: partition.reader.begin(id) });
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        let of = |it: &MetadataPartition| Monotonic::earliest([it.reader.next_deadline(), it.writer.next_deadline()]);
        self.id.and_then(|_| self.partitions.values().filter_map(of).min())
    }

    pub fn on_appended(&mut self, id: u64, result: Result<(), String>, now: Monotonic) -> Vec<TopicNews> {
        let Some((&index, partition)) = self.partitions.iter_mut().find(|(_, it)| it.writer.awaits(id)) else {
            return Vec::new();
        };
        let Err(error) = result else {
            partition.writes_fail_since = None;
            partition.writer.on_success().into_iter().for_each(|waiter| partition.reader.catch_up(waiter));
            return Vec::new();
        };
        let mut given_up = partition.writer.on_failure(now);
        given_up.extract_if(.., |waiter| !waiter.ends_at_failure()).for_each(|it| partition.reader.catch_up(it));
        let since = *partition.writes_fail_since.get_or_insert(now);
        self.write_errors += 1;
        self.report_failure(index, &error, since, now);
        given_up.into_iter().map(TopicNews::Settled).collect()
    }

    pub fn on_read(&mut self, id: u64, result: TopicReadResult, interval: Duration, now: Monotonic) -> Vec<TopicNews> {
        let mut news = Vec::new();
        let Some((&index, partition)) = self.partitions.iter_mut().find(|(_, it)| it.reader.awaits(id)) else {
            return news;
        };
        partition.reader.on_read(result, interval, now, &mut news);
        let since = partition.reads_fail_since.unwrap_or(now);
        partition.reads_fail_since = news.iter().any(|it| matches!(it, TopicNews::ReadFailed(_))).then_some(since);
        for item in &news {
            match item {
                TopicNews::ReadFailed(error) => self.report_failure(index, error, since, now),
                TopicNews::Ignored { reason } => self.report_ignored(index, reason.as_deref(), now),
                TopicNews::Changed(..) | TopicNews::Settled(_) | TopicNews::Emptied => {}
            }
        }
        news
    }

    pub fn write_errors(&self) -> u64 {
        self.write_errors
    }

    pub fn ignored_records(&self) -> u64 {
        self.ignored_records
    }

    fn home(&self, partition: PartitionId) -> Option<&MetadataPartition> {
        self.partitions.get(&metadata_partition(partition, self.count))
    }

    fn home_mut(&mut self, partition: PartitionId) -> &mut MetadataPartition {
        self.partitions.entry(metadata_partition(partition, self.count)).or_default()
    }

    fn report_failure(&mut self, index: PartitionIndex, error: &str, since: Monotonic, now: Monotonic) {
        if now.since(since) >= FAILING_TO_REPORT && self.failures.begins(now, ()) {
            tracing::warn!(
                partition = index.0,
                error,
                "__remote_log_metadata cannot be read or written, so copies and deletions wait; check that it has a \
                 leader and enough replicas in sync, and that this node may read and write it"
            );
        }
    }

    fn report_ignored(&mut self, index: PartitionIndex, reason: Option<&str>, now: Monotonic) {
        self.ignored_records += 1;
        if let Some(reason) = reason
            && self.garbage.begins(now, ())
        {
            tracing::warn!(
                partition = index.0,
                reason,
                "skipped a malformed record of __remote_log_metadata; only brokers should write to that topic"
            );
        }
    }
}

//! Reads `__remote_log_metadata`. No request of Kafka's protocol tells which segments are remote, or how large they are.

use super::topics::TopicDescription;
use base::{PartitionId, PartitionIndex, SortedMap, SortedSet, TopicId, Uuid};
use client::records::{Reader, ReaderOptions};
use client::{
    ClientResult as Result, Cluster, ErrorKind, OffsetSpec, TopicMetadata, TopicPartition, available_offsets,
    partition_offsets,
};
use std::time::{Duration, Instant};
use tier_manager::{TIER_TOPIC, TierCatalog, TierRecord, metadata_partition};

const FETCH_WAIT: Duration = Duration::from_millis(100);
/// `RemoteSizes` remembers so many topics.
const TOPICS_MAX: usize = 4;

type Offsets = SortedMap<TopicPartition, i64>;

/// How much of its records `__remote_log_metadata` still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierHistory {
    /// The topic does not exist.
    Missing,
    /// Old records were deleted, so the store may hold live segments that no record names.
    Trimmed,
    Whole,
}

/// Visits the values up to the high watermarks, those of each partition in order. With `only`, it reads just the
/// partitions that have the records about these.
pub fn read_tier_metadata(
    cluster: &mut Cluster,
    only: Option<&[PartitionId]>,
    visit: &mut dyn FnMut(&[u8]),
) -> Result<TierHistory> {
    let topic = match cluster.topic(TIER_TOPIC) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(TierHistory::Missing),
        topic => topic?,
    };
    let partitions = only.map_or_else(|| topic.topic_partitions(), |only| homes(&topic, only));
    let ends = partition_offsets(cluster, &partitions, OffsetSpec::End)?;
    read_values(cluster, &mut Offsets::new(), &ends, None, visit)?;
    // The starts come last, so that they also show a deletion during the read.
    let starts = partition_offsets(cluster, &partitions, OffsetSpec::Start)?;
    Ok(if starts.values().all(|start| *start == 0) { TierHistory::Whole } else { TierHistory::Trimmed })
}

/// The partition of the metadata topic that has the records about a partition.
fn home(metadata: &TopicMetadata, partition: PartitionId) -> TopicPartition {
    TopicPartition::new(TIER_TOPIC, metadata_partition(partition, metadata.partitions.len().max(1)).0)
}

fn homes(metadata: &TopicMetadata, partitions: &[PartitionId]) -> Vec<TopicPartition> {
    Vec::from_iter(partitions.iter().map(|partition| home(metadata, *partition)).collect::<SortedSet<_>>())
}

/// Moves `positions` towards `ends`, also if it fails or reaches the deadline.
fn read_values(
    cluster: &mut Cluster,
    positions: &mut Offsets,
    ends: &Offsets,
    deadline: Option<Instant>,
    visit: &mut dyn FnMut(&[u8]),
) -> Result<()> {
    let mut reader = Reader::new(ReaderOptions::default());
    for (key, end) in ends {
        reader.assign(TIER_TOPIC, key.partition, positions.get(key).copied().unwrap_or(0), Some(*end));
    }
    let mut read = || {
        while !reader.is_done() && deadline.is_none_or(|deadline| Instant::now() < deadline) {
            reader.fetch(cluster, FETCH_WAIT)?;
            while let Some(record) = reader.take()? {
                record.value.iter().for_each(|value| visit(value));
            }
        }
        Ok(())
    };
    let result = read();
    positions.extend(ends.keys().cloned().zip(reader.cursors().map(|cursor| cursor.next)));
    result
}

/// Finds the remote sizes of topics. A further call for the same topic reads only the new records.
#[derive(Default)]
pub struct RemoteSizes {
    /// The id of the metadata topic that was read.
    source: Uuid,
    /// The one that was used last comes first.
    topics: Vec<KnownTopic>,
}

#[derive(Default)]
struct KnownTopic {
    id: TopicId,
    positions: Offsets,
    catalog: TierCatalog,
}

impl RemoteSizes {
    /// A size stays unknown if its records are forbidden, offline or deleted, or if reading them takes too long.
    pub fn add_to(&mut self, cluster: &mut Cluster, topic: &mut TopicDescription) {
        let id = topic.summary.id.as_ref().and_then(|id| id.parse().ok()).map(TopicId);
        let (Some(true), Some(id)) = (topic.tiered, id) else { return };
        let indexes = topic.partitions.iter().map(|found| PartitionIndex(found.metadata.partition));
        let partitions: Vec<PartitionId> = indexes.map(|index| PartitionId { topic: id, index }).collect();
        let Ok(sizes) = cluster.within(cluster.detail_time(), |cluster| self.sizes(cluster, id, &partitions)) else {
            return;
        };
        topic.remote_size_bytes = sizes.iter().copied().sum();
        topic.partitions.iter_mut().zip(sizes).for_each(|(partition, size)| partition.remote_size_bytes = size);
    }

    fn sizes(&mut self, cluster: &mut Cluster, id: TopicId, partitions: &[PartitionId]) -> Result<Vec<Option<u64>>> {
        let deadline = Instant::now() + cluster.detail_time();
        let metadata = cluster.topic(TIER_TOPIC)?;
        let starts = available_offsets(cluster, &homes(&metadata, partitions), OffsetSpec::Start)?;
        let whole: Vec<TopicPartition> =
            starts.into_iter().filter(|(_, start)| *start == 0).map(|(key, _)| key).collect();
        let ends = available_offsets(cluster, &whole, OffsetSpec::End)?;
        let KnownTopic { positions, catalog, .. } = self.known(metadata.id, id);
        read_values(cluster, positions, &ends, Some(deadline), &mut |value| {
            if let Ok(record) = TierRecord::decode(value)
                && record.partition().is_some_and(|it| it.topic == id)
            {
                catalog.apply_record(record);
            }
        })?;
        let size = |partition: &PartitionId| {
            let home = home(&metadata, *partition);
            let bytes = catalog.partition(*partition).map_or(0, |found| found.finished_bytes());
            (positions.get(&home)? >= ends.get(&home)?).then_some(bytes)
        };
        Ok(partitions.iter().map(size).collect())
    }

    fn known(&mut self, source: Uuid, id: TopicId) -> &mut KnownTopic {
        if std::mem::replace(&mut self.source, source) != source {
            self.topics.clear();
        }
        let kept = self.topics.extract_if(.., |topic| topic.id == id).next();
        self.topics.insert(0, kept.unwrap_or_else(|| KnownTopic { id, ..KnownTopic::default() }));
        self.topics.truncate(TOPICS_MAX);
        &mut self.topics[0]
    }
}

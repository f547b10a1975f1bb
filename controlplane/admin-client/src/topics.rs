//! Lists and describes topics. The number of requests does not depend on the number of partitions.

use super::settings::{SettingEntry, SettingsOwner};
use super::storage::partition_sizes;
use crate::settings::describe_settings;
use crate::storage::describe_storage;
use base::{SortedMap, Uuid};
use client::{
    ClientResult as Result, Cluster, ErrorKind, OffsetSpec, PartitionMetadata, TopicMetadata, available_offsets,
};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct TopicSummary {
    pub name: String,
    pub id: Option<String>,
    pub internal: bool,
    pub partition_count: usize,
    pub replication_factor: usize,
    pub offline_partitions: usize,
    pub under_replicated_partitions: usize,
    /// Counts one replica of each partition. `None` without the right to describe the cluster, or if one is offline.
    pub size_bytes: Option<u64>,
}

#[derive(Clone, Debug, Serialize)]
pub struct TopicDescription {
    #[serde(flatten)]
    pub summary: TopicSummary,
    /// `None` without the right to read the settings.
    pub tiered: Option<bool>,
    /// The finished copies in the object store. For a tiered topic it is `None` until `RemoteSizes` has found it.
    pub remote_size_bytes: Option<u64>,
    pub partitions: Vec<PartitionDescription>,
    /// `None` without the right to read them.
    pub settings: Option<Vec<SettingEntry>>,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionDescription {
    #[serde(flatten)]
    pub metadata: PartitionMetadata,
    /// `None` if no leader answers.
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    pub size_bytes: Option<u64>,
    pub remote_size_bytes: Option<u64>,
}

impl TopicSummary {
    fn new(topic: &TopicMetadata, sizes: &SortedMap<(&str, i32), u64>) -> TopicSummary {
        let partitions = || topic.partitions.iter();
        TopicSummary {
            name: topic.name.clone(),
            id: (topic.id != Uuid::default()).then(|| topic.id.to_string()),
            internal: topic.is_internal,
            partition_count: topic.partitions.len(),
            // A partition has more replicas while it moves.
            replication_factor: partitions().map(|found| found.replicas.len()).min().unwrap_or(0),
            offline_partitions: partitions().filter(|found| found.leader.is_none()).count(),
            under_replicated_partitions: partitions().filter(|found| found.is_under_replicated()).count(),
            size_bytes: partitions().map(|found| sizes.get(&(topic.name.as_str(), found.partition))).sum(),
        }
    }
}

/// All topics that the user may describe, also internal ones, sorted by name.
pub fn list_topics(cluster: &mut Cluster) -> Result<Vec<TopicSummary>> {
    let metadata = cluster.metadata(None)?;
    let storage = describe_storage(cluster, &metadata.brokers, None);
    let sizes = partition_sizes(&storage);
    Ok(metadata.topics.values().flatten().map(|topic| TopicSummary::new(topic, &sizes)).collect())
}

fn enables_tiering(setting: &SettingEntry) -> bool {
    setting.name == "remote.storage.enable" && setting.value.as_ref().is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

pub fn topic_details(cluster: &mut Cluster, name: &str) -> Result<TopicDescription> {
    let metadata = cluster.metadata(Some(&[name]))?;
    let topic = metadata.topic(name).map_err(|error| cluster.suggest(error))?;
    let settings = match describe_settings(cluster, SettingsOwner::Topic(name)) {
        Err(error) if error.kind() == ErrorKind::Denied => None,
        settings => Some(settings?),
    };
    let tiered = settings.as_ref().map(|settings| settings.iter().any(enables_tiering));
    let remote_size_bytes = (tiered == Some(false)).then_some(0);
    let keys = topic.topic_partitions();
    let starts = available_offsets(cluster, &keys, OffsetSpec::Start)?;
    // A leader that has just failed to answer is not awaited again.
    let ends = available_offsets(cluster, &starts.keys().cloned().collect::<Vec<_>>(), OffsetSpec::End)?;
    let storage = describe_storage(cluster, &metadata.brokers, Some(topic));
    let sizes = partition_sizes(&storage);
    let partitions = topic.partitions.iter().zip(&keys).map(|(found, key)| PartitionDescription {
        metadata: found.clone(),
        start_offset: starts.get(key).copied(),
        end_offset: ends.get(key).copied(),
        size_bytes: sizes.get(&(name, found.partition)).copied(),
        remote_size_bytes,
    });
    let summary = TopicSummary::new(topic, &sizes);
    Ok(TopicDescription { summary, tiered, remote_size_bytes, partitions: partitions.collect(), settings })
}

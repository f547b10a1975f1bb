//! Topics and their partitions.

use super::call::{Answer, Call, exact, parse_json};
use super::list::{Item, ListQuery, SortKey};
use admin_client::{NewTopic, PartitionDescription, TopicSummary};
use base::SortedMap;
use client::Cluster;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Scope {
    #[serde(default)]
    internal: bool,
}

#[derive(Deserialize)]
struct Creation {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    settings: Option<SortedMap<String, String>>,
}

pub(super) fn list(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let scope: Scope = call.query()?;
    let mut topics = admin_client::list_topics(cluster)?;
    topics.retain(|topic| scope.internal || !topic.internal);
    Ok(call.query::<ListQuery>()?.page(&topics))
}

pub(super) fn describe(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let mut topic = admin_client::topic_details(cluster, &call.name()?)?;
    if topic.tiered == Some(true) {
        call.session.remote_sizes().add_to(cluster, &mut topic);
    }
    let mut shown = topic.summary.to_json();
    let add = |sum: i64, partition| sum.checked_add(records(partition)?);
    shown["records"] = topic.partitions.iter().try_fold(0, add).into();
    shown["schemas"] = call.sources.schemas.describe(&topic.summary.name);
    shown["tiered"] = topic.tiered.into();
    shown["remote_size_bytes"] = topic.remote_size_bytes.into();
    Ok(json!({ "topic": shown, "partitions": call.query::<ListQuery>()?.page(&topic.partitions) }))
}

pub(super) fn create(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Creation { name, partitions, replication_factor, settings } = parse_json(call.body)?;
    let settings = settings.iter().flatten().map(|(key, value)| (key.clone(), commands::without_unit(key, value)));
    let settings = settings.collect();
    admin_client::create_topic(cluster, &NewTopic { name, partitions, replication_factor, settings })?;
    Ok(json!({}))
}

impl Item for TopicSummary {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn key(&self, field: &str) -> SortKey {
        match field {
            "partitions" => SortKey::number(Some(self.partition_count)),
            "replication_factor" => SortKey::number(Some(self.replication_factor)),
            "offline_partitions" => SortKey::number(Some(self.offline_partitions)),
            "under_replicated_partitions" => SortKey::number(Some(self.under_replicated_partitions)),
            "size_bytes" => SortKey::number(self.size_bytes),
            _ => SortKey::None,
        }
    }

    fn to_json(&self) -> Value {
        let mut shown = json!(self);
        shown["partitions"] = self.partition_count.into();
        shown
    }
}

/// It also counts the offsets of transaction markers and of compacted records.
fn records(partition: &PartitionDescription) -> Option<i64> {
    partition.end_offset?.checked_sub(partition.start_offset?)
}

impl Item for PartitionDescription {
    fn name(&self) -> String {
        self.metadata.partition.to_string()
    }

    fn key(&self, field: &str) -> SortKey {
        match field {
            "leader" => SortKey::number(self.metadata.leader),
            "size_bytes" => SortKey::number(self.size_bytes),
            "remote_size_bytes" => SortKey::number(self.remote_size_bytes),
            "records" => SortKey::number(records(self)),
            _ => SortKey::None,
        }
    }

    fn to_json(&self) -> Value {
        json!({
            "partition": self.metadata.partition,
            "leader": self.metadata.leader,
            "replicas": self.metadata.replicas,
            "in_sync": self.metadata.in_sync_replicas,
            "start": exact(self.start_offset),
            "end": exact(self.end_offset),
            "records": records(self),
            "size_bytes": self.size_bytes,
            "remote_size_bytes": self.remote_size_bytes,
        })
    }
}

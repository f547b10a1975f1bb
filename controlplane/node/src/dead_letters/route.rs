//! Decides from the metadata and the settings where the dead letters of a share partition go.

use super::problem::{Misconfiguration, Problem};
use crate::network::partition_leader::PartitionLeader;
use base::{LeaderEpoch, PartitionId, PartitionIndex};
use image::{MetadataImage, Resource, resource_type};
use settings::{BrokerSettings, CompressionType, TopicSettings};
use wire::{ErrorCode, KafkaString};

/// A share partition under one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LetterSource {
    pub group: String,
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Debug)]
pub(super) struct LetterRoute {
    pub source_topic: KafkaString,
    pub copies_records: bool,
    /// Of the dead-letter partition. The following fields describe its topic.
    pub leader: PartitionLeader,
    pub batch_bytes_max: usize,
    pub needs_keys: bool,
}

pub(super) enum Routing {
    Ready(LetterRoute),
    CreateTopic(KafkaString),
}

pub(super) fn find_route(
    source: &LetterSource,
    image: &MetadataImage,
    broker: &BrokerSettings,
) -> Result<Routing, Problem> {
    let source_topic = source_topic(source, image)?;
    let name = topic_name(&source.group, image);
    if name.is_empty() || name.starts_with("__") {
        return Err(Misconfiguration::NoName.into());
    }
    let prefix = broker.text("errors.deadletterqueue.topic.name.prefix").unwrap_or_default();
    if !name.starts_with(prefix) {
        return Err(Misconfiguration::WrongPrefix(prefix.to_owned()).into());
    }
    let Some(topic) = image.topics.named(name) else {
        return match broker.value("errors.deadletterqueue.auto.create.topics.enable").and_then(|it| it.as_boolean()) {
            Some(true) => Ok(Routing::CreateTopic(KafkaString::truncated(name))),
            _ => Err(Misconfiguration::NoTopic.into()),
        };
    };
    let settings = image.overrides(&Resource::topic(name)).map(|own| TopicSettings::resolve(own, broker));
    let settings = settings.filter(|it| it.errors_deadletterqueue_group_enable).ok_or(Misconfiguration::NotEnabled)?;
    let no_leader = || Problem::temporary(ErrorCode::LeaderNotAvailable, "the dead-letter partition has no leader");
    let index = source.partition.index.0.checked_rem(topic.partitions.len() as i32);
    let index = index.map(PartitionIndex).ok_or_else(no_leader)?;
    let copies = group_setting(&source.group, "errors.deadletterqueue.copy.record.enable", image);
    Ok(Routing::Ready(LetterRoute {
        source_topic,
        copies_records: copies.eq_ignore_ascii_case("true"),
        leader: PartitionLeader::of(topic, index).ok_or_else(no_leader)?,
        batch_bytes_max: batch_bytes_max(&settings) as usize,
        needs_keys: settings.cleanup_policy.compact,
    }))
}

/// The dead-letter topic of a group. The name is empty if the group has none.
pub(super) fn topic_name<'a>(group: &str, image: &'a MetadataImage) -> &'a str {
    group_setting(group, "errors.deadletterqueue.topic.name", image)
}

fn group_setting<'a>(group: &str, name: &str, image: &'a MetadataImage) -> &'a str {
    let overrides = image.overrides(&Resource { resource_type: resource_type::GROUP, name: group.into() });
    overrides.and_then(|overrides| overrides.get(name)).map_or("", |value| value.trim())
}

/// Fails for a former leader, because the next leader writes the same letters.
fn source_topic(source: &LetterSource, image: &MetadataImage) -> Result<KafkaString, Problem> {
    let epoch = image.topics.partition(source.partition).map(|partition| partition.leader_epoch);
    match image.topics.get(source.partition.topic) {
        Some(topic) if epoch == Some(source.leader_epoch) => Ok(topic.name.clone()),
        _ => Err(former_leader()),
    }
}

pub(super) fn former_leader() -> Problem {
    Problem::temporary(ErrorCode::NotLeaderOrFollower, "the source partition has another leader epoch, or is deleted")
}

fn batch_bytes_max(topic: &TopicSettings) -> u32 {
    let stored = topic.max_message_bytes.min(topic.segment_bytes);
    match topic.compression_type {
        CompressionType::Producer | CompressionType::Uncompressed => stored,
        _ => stored.min(topic.max_decompressed_message_bytes),
    }
}

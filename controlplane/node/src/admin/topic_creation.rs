//! Topics that are created on use: those that a client has named in a Metadata request, and the node's own.

use base::{GROUP_TOPIC, SHARE_TOPIC, SortedSet, TRANSACTION_TOPIC};
use image::MetadataImage;
use settings::{BrokerSettings, TierSettings};
use std::fmt::Display;
use wire::ErrorCode;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::{CreateTopicsRequest, CreateTopicsResponse};

/// In CreateTopics, this leaves the number of partitions or replicas to the controller.
const CONTROLLERS_DEFAULT: i32 = -1;

#[derive(Debug, Default)]
pub(crate) struct TopicCreation {
    /// Topics whose creation is under way. Clients repeat their requests until the topic exists.
    pending: SortedSet<String>,
}

impl TopicCreation {
    /// The request for those topics that do not exist and are not being created. The data plane has checked that topics
    /// may be created on use.
    pub fn create(
        &mut self,
        names: &[String],
        image: &MetadataImage,
        settings: &BrokerSettings,
    ) -> Option<CreateTopicsRequest> {
        let is_new = |name: &&String| image.topics.id(name).is_none() && !self.pending.contains(name.as_str());
        let new: Vec<&String> = names.iter().filter(is_new).collect();
        if new.is_empty() {
            return None;
        }
        let settings = settings.for_brokers(image.cluster.brokers.len());
        let topics: Vec<CreatableTopic> = new.iter().map(|name| topic_to_create(name, &settings)).collect();
        self.pending.extend(topics.iter().map(|topic| topic.name.to_string()));
        Some(CreateTopicsRequest { topics, timeout_ms: settings.typed().request_timeout_ms, ..Default::default() })
    }

    pub fn on_response(&mut self, names: &[String], response: &CreateTopicsResponse) {
        self.on_lost(names);
        for topic in response.topics.iter().filter(|topic| topic.error_code == ErrorCode::None.code()) {
            tracing::info!(name = topic.name.as_str(), "created a topic on use");
        }
    }

    /// The request was lost. Clients will ask for these topics again.
    pub fn on_lost(&mut self, names: &[String]) {
        for name in names {
            self.pending.remove(name);
        }
    }
}

/// The topics of the coordinators and of tiered storage get the settings that Kafka gives them.
fn topic_to_create(name: &str, settings: &BrokerSettings) -> CreatableTopic {
    let values = settings.typed();
    let config = |name: &'static str, value: &dyn Display| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.to_string().into()),
        ..Default::default()
    };
    let (num_partitions, replicas, configs) = match name {
        GROUP_TOPIC => {
            let configs = vec![
                config("cleanup.policy", &"compact"),
                config("compression.type", &"producer"),
                config("segment.bytes", &values.offsets_topic_segment_bytes),
            ];
            (values.offsets_topic_num_partitions, values.offsets_topic_replication_factor, configs)
        }
        TRANSACTION_TOPIC => {
            let configs = vec![
                config("cleanup.policy", &"compact"),
                config("compression.type", &"uncompressed"),
                config("min.insync.replicas", &values.transaction_state_log_min_isr),
                config("segment.bytes", &values.transaction_state_log_segment_bytes),
                config("unclean.leader.election.enable", &false),
            ];
            (values.transaction_state_log_num_partitions, values.transaction_state_log_replication_factor, configs)
        }
        // Its records are changes to earlier ones with the same key, so it must not be compacted.
        SHARE_TOPIC => {
            let configs = vec![
                config("cleanup.policy", &"delete"),
                config("compression.type", &"producer"),
                config("min.insync.replicas", &values.share_state_topic_min_isr),
                config("retention.ms", &-1),
                config("segment.bytes", &values.share_state_topic_segment_bytes),
            ];
            (values.share_state_topic_num_partitions, values.share_state_topic_replication_factor, configs)
        }
        tier_link::TIER_TOPIC if values.remote_log_storage_system_enable => {
            let topic = TierSettings::of(settings).metadata_topic;
            let configs = vec![
                config("cleanup.policy", &"delete"),
                config("min.insync.replicas", &topic.min_isr),
                config("remote.storage.enable", &false),
                config("retention.ms", &topic.retention_ms),
                // Kafka lets the topic inherit these two, but each lost record makes a segment unreadable.
                config("retention.bytes", &-1),
                config("unclean.leader.election.enable", &false),
            ];
            (topic.partitions, topic.replication_factor.into(), configs)
        }
        _ => {
            let if_set = |name: &str, own| if settings.file().contains_key(name) { own } else { CONTROLLERS_DEFAULT };
            let partitions = if_set("num.partitions", values.num_partitions);
            let replicas = if_set("default.replication.factor", values.default_replication_factor);
            (partitions, replicas, Vec::new())
        }
    };
    let replication_factor = i16::try_from(replicas).unwrap_or(i16::MAX);
    CreatableTopic { name: name.into(), num_partitions, replication_factor, configs, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_requested_once_until_its_creation_ends() {
        let settings = settings::NodeConfig::laptop(&[]).unwrap().broker;
        let mut creation = TopicCreation::default();
        let names = [GROUP_TOPIC.to_owned(), TRANSACTION_TOPIC.to_owned(), "t".to_owned()];
        let create = |creation: &mut TopicCreation| creation.create(&names, &MetadataImage::default(), &settings);
        assert_eq!(create(&mut creation).unwrap().topics.len(), 3);
        assert_eq!(create(&mut creation), None);
        creation.on_lost(&names);
        assert!(create(&mut creation).is_some());
    }
}

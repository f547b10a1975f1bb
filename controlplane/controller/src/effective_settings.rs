//! The settings that are in force after the dynamic settings in the metadata log are applied.

use base::{NodeId, PartitionIndex, TopicId};
use image::{MetadataImage, Resource};
use settings::{BrokerSettings, IgnoredSetting, SettingTexts, Value};

/// A broker's settings: those of its file, overridden by the cluster's defaults and then by the broker's own dynamic
/// settings. Also returns the stored settings that are invalid and therefore ignored.
pub fn effective_broker_settings(
    file: &BrokerSettings,
    image: &MetadataImage,
    node: NodeId,
) -> (BrokerSettings, Vec<IgnoredSetting>) {
    let none = SettingTexts::new();
    let cluster = image.overrides(&Resource::broker_default()).unwrap_or(&none);
    let own = image.overrides(&Resource::broker(node)).unwrap_or(&none);
    file.with_dynamic(cluster, own)
}

/// min.insync.replicas of a topic, but at most the number of its replicas.
pub fn min_isr(image: &MetadataImage, broker: &BrokerSettings, topic: TopicId) -> usize {
    let Some(topic) = image.topics.get(topic) else { return 1 };
    let value = topic_setting(image, broker, &topic.name, "min.insync.replicas").and_then(|value| value.as_integer());
    let configured = value.and_then(|value| usize::try_from(value).ok()).unwrap_or(1);
    let replicas = topic.partition(PartitionIndex(0)).map_or(configured, |partition| partition.replicas.len());
    configured.min(replicas)
}

pub fn allows_unclean_election(image: &MetadataImage, broker: &BrokerSettings, topic: TopicId) -> bool {
    let Some(topic) = image.topics.get(topic) else { return false };
    let value = topic_setting(image, broker, &topic.name, "unclean.leader.election.enable");
    value.and_then(|value| value.as_boolean()).unwrap_or(false)
}

/// One setting of a topic, without parsing its other settings. If the topic has no valid value, the broker's applies.
/// Both have the same name.
fn topic_setting(image: &MetadataImage, broker: &BrokerSettings, topic: &str, name: &str) -> Option<Value> {
    let overrides = image.overrides(&Resource::topic(topic));
    let own = overrides.and_then(|overrides| settings::topic_override(overrides, name));
    own.or_else(|| broker.value(name).cloned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::config;
    use base::Uuid;
    use image::{MetadataDelta, MetadataRecord, resource_type};
    use wire::messages::{PartitionRecord, TopicRecord};

    #[test]
    fn the_brokers_value_replaces_an_invalid_one_of_the_topic() {
        let set = ["min.insync.replicas=2", "unclean.leader.election.enable=true"].map(str::to_owned);
        let broker = settings::NodeConfig::laptop(&set).expect("good settings").broker;
        let mut image = MetadataImage::default();
        let replay = |image: &mut MetadataImage, record: MetadataRecord| {
            image::replay(image, &mut MetadataDelta::default(), &record.kind, 1).expect("the record fits the image")
        };
        let id = Uuid(7);
        replay(&mut image, MetadataRecord::v0(TopicRecord { name: "t".into(), topic_id: id, ..Default::default() }));
        let partition = PartitionRecord {
            topic_id: id,
            replicas: vec![1, 2, 3],
            isr: vec![1, 2, 3],
            leader: 1,
            ..Default::default()
        };
        replay(&mut image, MetadataRecord::v0(partition));
        let id = TopicId(id);
        let in_force = |image: &_| (min_isr(image, &broker, id), allows_unclean_election(image, &broker, id));
        assert_eq!(in_force(&image), (2, true));
        for (replicas, unclean, expected) in [("3", "false", (3, false)), ("three", "no", (2, true))] {
            let topic = |name, value| config(resource_type::TOPIC, "t", name, Some(value));
            replay(&mut image, topic("min.insync.replicas", replicas));
            replay(&mut image, topic("unclean.leader.election.enable", unclean));
            assert_eq!(in_force(&image), expected);
        }
    }
}

//! The settings of a topic for its replicas on one node.
//!
//! While partitions move, the lists of throttled replicas are long and change often. So a replica gets only its own entry,
//! and hears nothing of the others.

use crate::image::{MetadataImage, Resource};
use crate::parts::config_entries;
use crate::topics::TopicImage;
use base::{NodeId, PartitionIndex, SortedSet};

const LISTS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

pub(crate) struct ReplicaSettings {
    node: NodeId,
    common: Vec<(String, String)>,
    /// The partitions that a list names together with this node.
    listed: SortedSet<(PartitionIndex, &'static str)>,
}

impl ReplicaSettings {
    pub(crate) fn of(image: &MetadataImage, topic: &TopicImage, node: NodeId) -> ReplicaSettings {
        let mut settings = ReplicaSettings { node, common: Vec::new(), listed: SortedSet::new() };
        for (name, value) in config_entries(image, &Resource::topic(topic.name.clone())) {
            let list = LISTS.into_iter().find(|list| *list == name);
            match list.and_then(|list| Some((list, listed_partitions(&value, node)?))) {
                Some((list, indexes)) => settings.listed.extend(indexes.into_iter().map(|index| (index, list))),
                None => settings.common.push((name, value)),
            }
        }
        settings
    }

    pub(crate) fn of_partition(&self, index: PartitionIndex) -> Vec<(String, String)> {
        let lists = LISTS.into_iter().filter(|list| self.listed.contains(&(index, list)));
        let own = lists.map(|list| (list.to_owned(), format!("{}:{}", index.0, self.node.0)));
        self.common.iter().cloned().chain(own).collect()
    }

    /// The partitions whose settings differ. A list of throttled replicas may name partitions that do not exist.
    pub(crate) fn changed_since(&self, before: &ReplicaSettings, topic: &TopicImage) -> Vec<PartitionIndex> {
        if self.common != before.common {
            return topic.partitions.keys().copied().collect();
        }
        let changed = self.listed.difference(&before.listed).chain(before.listed.difference(&self.listed));
        SortedSet::from_iter(changed).iter().map(|(index, _)| *index).collect()
    }
}

/// `None` unless each entry is `PARTITION:BROKER`.
fn listed_partitions(list: &str, node: NodeId) -> Option<Vec<PartitionIndex>> {
    let mut indexes = Vec::new();
    for entry in list.split(',') {
        let (index, broker) = entry.trim().split_once(':')?;
        if broker.parse::<i32>().ok()? == node.0 {
            indexes.push(PartitionIndex(index.parse().ok()?));
        }
    }
    Some(indexes)
}

//! Follows the topic of one kind of coordinator in the metadata, and tells the coordinators which of its partitions this
//! node leads.

use base::{LeaderEpoch, NodeId, PartitionIndex, SortedMap, TopicId};
use coordinators::{CoordinatorEvent, CoordinatorKind, TopicEvent};
use image::{MetadataImage, Publication, Resource};
use settings::BrokerSettings;
use std::collections::VecDeque;

pub(crate) struct CoordinatorTopic {
    kind: CoordinatorKind,
    node: NodeId,
    /// Id and number of partitions.
    topic: Option<(TopicId, u32)>,
    /// The limit for one batch that the coordinators know.
    batch_bytes_max: Option<u32>,
    /// The partitions that this node coordinates, with the epoch under which they were loaded.
    leading: SortedMap<PartitionIndex, LeaderEpoch>,
    /// `leading` may be out of date.
    is_stale: bool,
}

type Events = VecDeque<CoordinatorEvent>;

impl CoordinatorTopic {
    pub fn new(kind: CoordinatorKind, node: NodeId) -> CoordinatorTopic {
        let leading = SortedMap::new();
        CoordinatorTopic { kind, node, topic: None, batch_bytes_max: None, leading, is_stale: false }
    }

    pub fn on_publication(&mut self, publication: &Publication, settings: &BrokerSettings, events: &mut Events) {
        let image = &publication.image;
        self.follow_batch_limit(image, settings, events);
        let topic = image.topics.named(self.kind.topic()).map(|topic| (topic.id, topic.partitions.len() as u32));
        if topic != self.topic {
            // With another number of partitions, keys belong to other partitions. As in Kafka, all are loaded again.
            self.resign_all(events);
            let removed = self.topic.map(|(id, _)| (id, 0));
            let (id, partitions) = topic.or(removed).expect("at least one of two different options is set");
            self.tell(events, TopicEvent::Exists { topic: id, partitions });
            self.topic = topic;
        }
        self.is_stale |= topic.is_some_and(|(id, _)| publication.delta.partitions.contains_key(&id));
    }

    pub fn on_assignments_applied(&mut self) {
        self.is_stale = true;
    }

    /// Gives up partitions that this node no longer leads, or leads under another epoch. Takes new ones when the data
    /// plane leads them too (`in_force`). Returns true if the coordinators are up to date after the events.
    pub fn follow_leadership(&mut self, image: &MetadataImage, in_force: bool, events: &mut Events) -> bool {
        if !self.is_stale {
            return true;
        }
        let topic = self.topic.and_then(|(id, _)| image.topics.get(id));
        let partitions = topic.into_iter().flat_map(|topic| topic.partitions.iter());
        let led = partitions.filter(|(_, partition)| partition.leader == Some(self.node));
        let led: SortedMap<PartitionIndex, LeaderEpoch> =
            led.map(|(index, partition)| (*index, partition.leader_epoch)).collect();
        let lost = self.leading.iter().filter(|(at, epoch)| led.get(at) != Some(epoch)).map(|(at, _)| *at);
        for partition in lost.collect::<Vec<_>>() {
            self.leading.remove(&partition);
            self.tell(events, TopicEvent::Resigned { partition, epoch: led.get(&partition).copied() });
        }
        let has_new = led.keys().any(|partition| !self.leading.contains_key(partition));
        if has_new && !in_force {
            return false;
        }
        for (partition, epoch) in led {
            if self.leading.insert(partition, epoch).is_none() {
                self.tell(events, TopicEvent::Leading { partition, epoch });
            }
        }
        self.is_stale = false;
        true
    }

    pub fn resign_all(&mut self, events: &mut Events) {
        for partition in std::mem::take(&mut self.leading).into_keys() {
            self.tell(events, TopicEvent::Resigned { partition, epoch: None });
        }
        self.is_stale = true;
    }

    /// Tells the coordinators the `max.message.bytes` of the topic. If it has no valid value, the broker's is in force.
    fn follow_batch_limit(&mut self, image: &MetadataImage, settings: &BrokerSettings, events: &mut Events) {
        let topic = image.overrides(&Resource::topic(self.kind.topic()));
        let own = topic.and_then(|topic| settings::topic_override(topic, "max.message.bytes")?.as_integer());
        let bytes = own.unwrap_or(settings.typed().message_max_bytes.into());
        let bytes = u32::try_from(bytes).unwrap_or(0);
        if self.batch_bytes_max.replace(bytes) != Some(bytes) {
            self.tell(events, TopicEvent::BatchBytesMax(bytes));
        }
    }

    fn tell(&self, events: &mut Events, event: TopicEvent) {
        events.push_back(CoordinatorEvent::Topic(self.kind, event));
    }
}

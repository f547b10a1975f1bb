//! The hashes by which groups notice a change of their topics (KIP-1101). A hash is computed when a group first asks for
//! it, and kept until the topic's partitions, their replicas, or the rack of a broker change.

use base::{NodeId, PartitionId, SortedMap, TopicId};
use image::{MetadataImage, PartitionRegistration, Publication, TopicImage};
use std::cell::RefCell;

#[derive(Default)]
pub(super) struct TopicHashes {
    /// The offset of the last image in which a hash may have changed. `None` before the first image.
    revision: Option<i64>,
    /// The coordinators look up hashes through a shared reference.
    known: RefCell<SortedMap<TopicId, i64>>,
}

impl TopicHashes {
    /// New leaders and ISRs change no hash, so an election makes no work for the groups.
    pub fn on_publication(&mut self, publication: &Publication) {
        let Publication { before, image, delta } = publication;
        let known = self.known.get_mut();
        let mut is_changed = self.revision.is_none() || !delta.created_topics.is_empty();
        if delta.brokers.iter().any(|broker| rack(before, *broker) != rack(image, *broker)) {
            known.clear();
            is_changed = true;
        }
        let reassigned = delta.partitions.iter().filter_map(|(&topic, partitions)| {
            let mut ids = partitions.keys().map(|&index| PartitionId { topic, index });
            ids.any(|id| replicas(before, id) != replicas(image, id)).then_some(topic)
        });
        for topic in reassigned.chain(delta.removed_topics.iter().map(|removed| removed.topic.id)) {
            known.remove(&topic);
            is_changed = true;
        }
        if is_changed {
            self.revision = Some(image.provenance.offset);
        }
    }

    pub fn revision(&self) -> i64 {
        self.revision.unwrap_or(-1)
    }

    /// `image` is the one that was published last.
    pub fn hash(&self, image: &MetadataImage, name: &str) -> Option<i64> {
        let topic = image.topics.named(name)?;
        Some(*self.known.borrow_mut().entry(topic.id).or_insert_with(|| compute(image, topic)))
    }
}

fn compute(image: &MetadataImage, topic: &TopicImage) -> i64 {
    let racks = |partition: &PartitionRegistration| {
        partition.replicas.iter().filter_map(|replica| rack(image, *replica)).collect()
    };
    let partitions: Vec<_> = topic.partitions.values().map(|partition| &**partition).collect();
    assignors::topic_hash(topic.id, &topic.name, partitions.into_iter().map(racks))
}

fn rack(image: &MetadataImage, broker: NodeId) -> Option<&str> {
    image.cluster.broker(broker)?.rack.as_deref()
}

fn replicas(image: &MetadataImage, partition: PartitionId) -> Option<&[NodeId]> {
    Some(&image.topics.partition(partition)?.replicas)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Uuid;
    use image::{MetadataDelta, MetadataRecord};
    use wire::messages::*;

    const TOPIC: Uuid = Uuid(700);

    fn broker(broker_id: i32, rack: Option<&str>) -> MetadataRecord {
        MetadataRecord::v0(RegisterBrokerRecord { broker_id, rack: rack.map(Into::into), ..Default::default() })
    }

    fn partition(partition_id: i32) -> MetadataRecord {
        MetadataRecord::v0(PartitionRecord {
            topic_id: TOPIC,
            partition_id,
            replicas: vec![1, 2],
            ..Default::default()
        })
    }

    #[test]
    fn the_revision_and_the_hash_follow_partitions_replicas_and_racks() {
        let mut hashes = TopicHashes::default();
        let mut image = MetadataImage::default();
        // Returns whether the revision is new, and the hash.
        let mut publish = |record: MetadataRecord| {
            let before = image.clone();
            let offset = before.provenance.offset + 1;
            let mut delta = MetadataDelta::default();
            image::replay(&mut image, &mut delta, &record.kind, offset).unwrap();
            image.provenance.offset = offset;
            hashes.on_publication(&Publication { before, image: image.clone(), delta });
            (hashes.revision() == offset, hashes.hash(&image, "t"))
        };
        let hash =
            |racks: &[&[&str]]| Some(assignors::topic_hash(TopicId(TOPIC), "t", racks.iter().map(|it| it.to_vec())));
        assert_eq!(publish(broker(2, None)), (true, None), "the first image");
        publish(broker(1, Some("a")));
        let created = TopicRecord { name: "t".into(), topic_id: TOPIC, ..Default::default() };
        assert_eq!(publish(MetadataRecord::v0(created)), (true, hash(&[])));
        assert_eq!(publish(partition(0)), (true, hash(&[&["a"]])));

        let change = PartitionChangeRecord { topic_id: TOPIC, partition_id: 0, ..Default::default() };
        let election = PartitionChangeRecord { leader: 2, isr: Some(vec![2]), ..change.clone() };
        assert_eq!(publish(MetadataRecord::v0(election)), (false, hash(&[&["a"]])));
        assert_eq!(publish(broker(1, Some("a"))), (false, hash(&[&["a"]])), "a restart in the same rack");
        assert_eq!(publish(broker(2, Some("b"))), (true, hash(&[&["a", "b"]])));
        let reassignment = PartitionChangeRecord { replicas: Some(vec![2]), ..change };
        assert_eq!(publish(MetadataRecord::v0(reassignment)), (true, hash(&[&["b"]])));
        assert_eq!(publish(partition(1)), (true, hash(&[&["b"], &["a", "b"]])));

        let removal = RemoveTopicRecord { topic_id: TOPIC, ..Default::default() };
        assert_eq!(publish(MetadataRecord::v0(removal)), (true, None));
        assert!(hashes.known.borrow().is_empty());
    }
}

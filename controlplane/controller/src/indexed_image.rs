//! A metadata image with indexes over it, and with the settings that it puts in force on this node.

use crate::effective_settings::{effective_broker_settings, min_isr};
use crate::index::MetadataIndex;
use crate::operator_rules::OperatorRules;
use base::health::in_sync_to_keep;
use base::{NodeId, PartitionId, PartitionIndex, SortedMap, SortedSet, TopicId, Uuid};
use image::{MetadataDelta, MetadataImage, ReplayError, replay};
use settings::BrokerSettings;
use std::sync::Arc;
use wire::MetadataRecordKind;

/// What the controller knows from the metadata log. Cloning costs a few reference counts, because image and indexes are
/// shared trees. The next write after a clone copies the tree nodes that it changes, at about 100 ns each.
#[derive(Clone, Debug)]
pub struct IndexedImage {
    image: MetadataImage,
    index: MetadataIndex,
    settings: BrokerSettings,
    rules: Arc<OperatorRules>,
    node: NodeId,
    file_settings: BrokerSettings,
}

impl IndexedImage {
    /// An empty image. `file_settings` are those of this node's configuration file.
    pub fn new(node: NodeId, file_settings: BrokerSettings) -> IndexedImage {
        IndexedImage {
            image: MetadataImage::default(),
            index: MetadataIndex::default(),
            settings: file_settings.clone(),
            rules: Arc::new(OperatorRules::of(&MetadataImage::default(), &file_settings)),
            node,
            file_settings,
        }
    }

    /// Another image for the same node, such as one from a snapshot.
    pub fn with_image(&self, image: MetadataImage) -> IndexedImage {
        let mut next = IndexedImage { index: MetadataIndex::of(&image), image, ..self.clone() };
        next.refresh_settings();
        next
    }

    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    pub(crate) fn index(&self) -> &MetadataIndex {
        &self.index
    }

    /// This node's settings with the dynamic settings applied.
    pub fn settings(&self) -> &BrokerSettings {
        &self.settings
    }

    pub(crate) fn rules(&self) -> &OperatorRules {
        &self.rules
    }

    pub fn nodes_in_maintenance(&self) -> &SortedSet<NodeId> {
        self.rules.in_maintenance()
    }

    pub fn leads_any_partition(&self, node: NodeId) -> bool {
        self.index.leads_any_partition(node)
    }

    /// Whether the broker is in the ISR of any partition.
    pub fn is_in_any_isr(&self, node: NodeId) -> bool {
        self.index.in_isr(node).is_some()
    }

    /// Whether an early step may take the broker out of all its ISRs. This may visit each of them.
    pub fn can_spare(&self, node: NodeId) -> bool {
        let mut partitions = self.index.in_isr(node).into_iter().flat_map(|partitions| partitions.keys());
        let mut keeps = SortedMap::new();
        self.index.in_elr(node).is_none()
            && partitions.all(|id| {
                let keep = *keeps.entry(id.topic).or_insert_with(|| in_sync_to_keep(self.min_isr(id.topic)));
                self.image.topics.partition(*id).is_some_and(|partition| partition.isr.len() > keep)
            })
    }

    /// Whether any partition is being reassigned.
    pub fn is_reassigning(&self) -> bool {
        !self.index.reassigning().is_empty()
    }

    /// min.insync.replicas of a topic, but at most the number of its replicas.
    pub fn min_isr(&self, topic: TopicId) -> usize {
        min_isr(&self.image, &self.settings, topic)
    }

    /// Applies the record at `offset`.
    pub fn replay(&mut self, record: &MetadataRecordKind, offset: i64) -> Result<(), ReplayError> {
        use MetadataRecordKind as Kind;
        match record {
            Kind::Partition(r) => self.replay_partition(record, partition_id(r.topic_id, r.partition_id), offset),
            Kind::PartitionChange(r) => self.replay_partition(record, partition_id(r.topic_id, r.partition_id), offset),
            _ => self.replay_other(record, offset),
        }
    }

    /// Marks records up to `offset` as applied that change no metadata.
    pub(crate) fn skip_to(&mut self, offset: i64) {
        self.image.provenance.offset = offset;
    }

    /// Whether the indexes say the same as the image. For tests.
    pub fn is_consistent(&self) -> bool {
        self.index.matches(&self.image)
    }

    /// Nearly all records change one partition. This path keeps only the old partition: keeping the old image would
    /// make each record copy tree nodes.
    fn replay_partition(
        &mut self,
        record: &MetadataRecordKind,
        id: PartitionId,
        offset: i64,
    ) -> Result<(), ReplayError> {
        let before = self.image.topics.shared_partition(id);
        replay(&mut self.image, &mut MetadataDelta::default(), record, offset)?;
        self.index.update_partition(id, before.as_deref(), self.image.topics.partition(id));
        Ok(())
    }

    fn replay_other(&mut self, record: &MetadataRecordKind, offset: i64) -> Result<(), ReplayError> {
        let before = self.image.clone();
        let mut delta = MetadataDelta::default();
        replay(&mut self.image, &mut delta, record, offset)?;
        self.index.update(record, &before, &self.image, &delta);
        if delta.changes_settings_of(self.node) {
            self.refresh_settings();
        }
        Ok(())
    }

    fn refresh_settings(&mut self) {
        // `node` logs the invalid settings, once per image.
        (self.settings, _) = effective_broker_settings(&self.file_settings, &self.image, self.node);
        self.rules = Arc::new(OperatorRules::of(&self.image, &self.settings));
    }
}

fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic), index: PartitionIndex(index) }
}

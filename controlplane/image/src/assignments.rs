//! The partitions that a node is assigned, as messages to its data plane.

use crate::delta::RemovedTopic;
use crate::image::{MetadataImage, Resource, resource_type};
use crate::loader::Publication;
use crate::parts::{ImageOrigin, Parts, entries_bytes};
use crate::replica_settings::ReplicaSettings;
use crate::topics::{PartitionRegistration, TopicImage};
use base::{NodeId, PartitionId, PartitionIndex, SortedSet, TopicId};
use link::{AssignmentsPart, PartitionAssignment, PartitionRemoval, Provenance};

/// All assignments of a node. A node without any still gets one message, which is empty.
pub fn all_assignments<'a>(
    image: &'a MetadataImage,
    node: NodeId,
    origin: &ImageOrigin,
) -> impl Iterator<Item = AssignmentsPart> + use<'a> {
    let assigned = image.topics.iter().flat_map(move |topic| {
        let settings = ReplicaSettings::of(image, topic, node);
        let partitions = topic.partitions.iter().filter(move |(_, partition)| partition.replicas.contains(&node));
        partitions
            .map(move |(index, partition)| Item::Assignment(Box::new(assignment(&settings, topic, *index, partition))))
    });
    assignments_parts(assigned, origin.provenance(image), true)
}

/// The assignments that a publication changes. No message if it changes none.
pub fn changed_assignments<'a>(
    publication: &'a Publication,
    node: NodeId,
    origin: &ImageOrigin,
) -> impl Iterator<Item = AssignmentsPart> + use<'a> {
    let Publication { before, image, delta } = publication;
    let removed = delta.removed_topics.iter().flat_map(move |RemovedTopic { topic, removed_at }| {
        // A replica may have moved away before its topic was removed, within the same delta. So the old topic counts,
        // too. A topic that the same delta created needs no removal.
        let old = before.topics.get(topic.id);
        let replicas = old.into_iter().flat_map(|old| [old, topic]).flat_map(|topic| replicas_on(topic, node));
        let unique: SortedSet<PartitionId> = replicas.collect();
        unique.into_iter().map(|partition| Item::Removal(PartitionRemoval { partition, removed_at: *removed_at }))
    });
    let named = delta.configs.iter().filter(|resource| resource.resource_type == resource_type::TOPIC);
    let configured = named.filter_map(|resource| image.topics.id(&resource.name));
    let topics: SortedSet<TopicId> = configured.chain(delta.partitions.keys().copied()).collect();
    let changed = topics.into_iter().filter_map(|id| image.topics.get(id));
    let changed = changed.flat_map(move |topic| changes_of_topic(publication, topic, node));
    let parts = assignments_parts(removed.chain(changed), origin.provenance(image), false);
    parts.filter(|part| !part.assignments.is_empty() || !part.removals.is_empty())
}

/// The assignment of one partition, if the node has a replica of it.
pub fn assignment_of(image: &MetadataImage, node: NodeId, id: PartitionId) -> Option<PartitionAssignment> {
    let topic = image.topics.get(id.topic)?;
    let partition = topic.partition(id.index).filter(|partition| partition.replicas.contains(&node))?;
    Some(assignment(&ReplicaSettings::of(image, topic, node), topic, id.index, partition))
}

/// The replicas that a node has to delete because their topic was removed.
pub fn removed_replicas(removed: &RemovedTopic, node: NodeId) -> impl Iterator<Item = PartitionRemoval> + '_ {
    replicas_on(&removed.topic, node).map(|partition| PartitionRemoval { partition, removed_at: removed.removed_at })
}

/// The partitions of a topic that have a replica on this node.
pub(crate) fn replicas_on(topic: &TopicImage, node: NodeId) -> impl Iterator<Item = PartitionId> + '_ {
    let held = topic.partitions.iter().filter(move |(_, partition)| partition.replicas.contains(&node));
    held.map(|(index, _)| PartitionId { topic: topic.id, index: *index })
}

/// The replicas of a topic on this node whose state or settings a publication changes.
fn changes_of_topic<'a>(
    publication: &'a Publication,
    topic: &'a TopicImage,
    node: NodeId,
) -> impl Iterator<Item = Item> + 'a {
    let Publication { before, image, delta } = publication;
    let settings = ReplicaSettings::of(image, topic, node);
    let mut changed = delta.partitions.get(&topic.id).cloned().unwrap_or_default();
    if delta.configs.contains(&Resource::topic(topic.name.clone())) {
        let reconfigured = settings.changed_since(&ReplicaSettings::of(before, topic, node), topic);
        changed.extend(reconfigured.into_iter().map(|index| (index, image.provenance.offset)));
    }
    changed.into_iter().filter_map(move |(index, changed_at)| {
        let partition = topic.partition(index)?;
        let id = PartitionId { topic: topic.id, index };
        if partition.replicas.contains(&node) {
            return Some(Item::Assignment(Box::new(assignment(&settings, topic, index, partition))));
        }
        let had = before.topics.partition(id).is_some_and(|old| old.replicas.contains(&node));
        had.then_some(Item::Removal(PartitionRemoval { partition: id, removed_at: changed_at }))
    })
}

/// An element of an `AssignmentsPart`.
enum Item {
    Assignment(Box<PartitionAssignment>),
    Removal(PartitionRemoval),
}

fn assignment(
    settings: &ReplicaSettings,
    topic: &TopicImage,
    index: PartitionIndex,
    partition: &PartitionRegistration,
) -> PartitionAssignment {
    PartitionAssignment {
        partition: PartitionId { topic: topic.id, index },
        topic_name: topic.name.to_string(),
        created_at: partition.created_at.0,
        directory: None,
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.to_vec(),
        isr: partition.isr.to_vec(),
        recovering: partition.recovering,
        config: settings.of_partition(index),
    }
}

fn assignments_parts<I: Iterator<Item = Item>>(
    items: I,
    provenance: Provenance,
    is_whole: bool,
) -> impl Iterator<Item = AssignmentsPart> + use<I> {
    let size = |item: &Item| match item {
        Item::Assignment(assignment) => (1, 128 + assignment.topic_name.len() + entries_bytes(&assignment.config)),
        Item::Removal(_) => (1, 40),
    };
    Parts::new(items, size).map(move |(items, last)| {
        let mut part = AssignmentsPart {
            provenance: provenance.clone(),
            is_whole,
            last,
            assignments: Vec::new(),
            removals: Vec::new(),
        };
        for item in items {
            match item {
                Item::Assignment(assignment) => part.assignments.push(*assignment),
                Item::Removal(removal) => part.removals.push(removal),
            }
        }
        part
    })
}

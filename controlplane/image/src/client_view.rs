//! What clients may see of the cluster, as messages to the data plane, which answers Metadata requests from it.

use crate::assignments::replicas_on;
use crate::cluster::{BrokerRegistration, RegisteredEndpoint};
use crate::image::{FEATURE_KRAFT, MetadataImage, Resource, resource_type};
use crate::loader::Publication;
use crate::parts::{ImageOrigin, Parts, config_entries, entries_bytes};
use crate::record::MetadataVersion;
use crate::security::{changed_security, security_bytes, whole_security};
use crate::topics::{PartitionRegistration, TopicImage};
use base::{NodeId, PartitionId, PartitionIndex, SortedSet, Uuid};
use link::{ConfigResource, IMAGE_ITEMS_MAX, Provenance, ViewBroker, ViewChange, ViewPart, ViewPartition, ViewTopic};

/// The whole view.
pub fn whole_view<'a>(image: &'a MetadataImage, origin: &ImageOrigin) -> impl Iterator<Item = ViewPart> + use<'a> {
    let brokers = image.cluster.brokers.values().map(|broker| ViewChange::Broker(view_broker(broker)));
    let topics = image.topics.iter().flat_map(move |topic| view_topic(image, topic));
    let configs = image.configs.keys().filter_map(move |resource| view_config(image, resource));
    let whole = [features(image, origin), ViewChange::Controller(origin.controller)];
    let changes = whole.into_iter().chain(brokers).chain(topics).chain(configs);
    view_parts(changes.chain(whole_security(image).map(ViewChange::Security)), origin.provenance(image), true)
}

/// What a publication changes in the view. No message if it changes nothing.
pub fn changed_view<'a>(
    publication: &'a Publication,
    origin: &ImageOrigin,
) -> impl Iterator<Item = ViewPart> + use<'a> {
    let Publication { before, image, delta } = publication;
    let features = delta.features.then(|| features(image, origin));
    let brokers = delta.brokers.iter().map(move |id| match image.cluster.broker(*id) {
        Some(broker) => ViewChange::Broker(view_broker(broker)),
        None => ViewChange::BrokerRemoved(*id),
    });
    let known = delta.removed_topics.iter().filter(|removed| before.topics.get(removed.topic.id).is_some());
    let removed = known.map(|removed| ViewChange::TopicRemoved(removed.topic.id));
    let created = delta.created_topics.keys().filter_map(|id| image.topics.get(*id));
    let created = created.flat_map(move |topic| view_topic(image, topic));
    let changed = changed_partitions(publication).into_iter();
    let configs = delta.configs.iter().filter_map(move |resource| view_config(image, resource));
    let changes = features.into_iter().chain(brokers).chain(removed).chain(created).chain(changed).chain(configs);
    let changes = changes.chain(changed_security(image, delta).map(ViewChange::Security));
    view_parts(changes, origin.provenance(image), false).filter(|part| !part.changes.is_empty())
}

/// The changed partitions of topics that existed before, in groups of at most `IMAGE_ITEMS_MAX`.
fn changed_partitions(publication: &Publication) -> Vec<ViewChange> {
    let Publication { before, image, delta } = publication;
    let mut changed: SortedSet<PartitionId> = SortedSet::new();
    for (topic, partitions) in &delta.partitions {
        changed.extend(partitions.keys().map(|index| PartitionId { topic: *topic, index: *index }));
    }
    // If a broker's directories changed, its replicas may have come online or gone offline.
    let moved = delta.brokers.iter().filter(|id| {
        let directories = |image: &MetadataImage| image.cluster.broker(**id).map(|broker| broker.directories.clone());
        directories(before) != directories(image)
    });
    for id in moved {
        let replicas = image.topics.iter().flat_map(|topic| replicas_on(topic, *id));
        changed.extend(
            replicas.filter(|partition| image.topics.partition(*partition) == before.topics.partition(*partition)),
        );
    }
    let mut groups: Vec<ViewChange> = Vec::new();
    for id in changed.into_iter().filter(|id| !delta.created_topics.contains_key(&id.topic)) {
        let Some(partition) = image.topics.partition(id) else { continue };
        let next = view_partition(image, id.index, partition);
        match groups.last_mut() {
            Some(ViewChange::Partitions { topic, partitions })
                if *topic == id.topic && partitions.len() < IMAGE_ITEMS_MAX =>
            {
                partitions.push(next);
            }
            _ => groups.push(ViewChange::Partitions { topic: id.topic, partitions: vec![next] }),
        }
    }
    groups
}

/// A topic with its first partitions, then the other partitions in groups.
fn view_topic<'a>(image: &'a MetadataImage, topic: &'a TopicImage) -> impl Iterator<Item = ViewChange> + 'a {
    let mut partitions = topic.partitions.iter().map(|(index, partition)| view_partition(image, *index, partition));
    let first = ViewChange::Topic(ViewTopic {
        id: topic.id,
        name: topic.name.to_string(),
        partitions: partitions.by_ref().take(IMAGE_ITEMS_MAX).collect(),
    });
    let others = std::iter::from_fn(move || {
        let partitions: Vec<ViewPartition> = partitions.by_ref().take(IMAGE_ITEMS_MAX).collect();
        (!partitions.is_empty()).then_some(ViewChange::Partitions { topic: topic.id, partitions })
    });
    std::iter::once(first).chain(others)
}

fn view_partition(image: &MetadataImage, index: PartitionIndex, partition: &PartitionRegistration) -> ViewPartition {
    let offline = |(node, directory): (&NodeId, &Uuid)| {
        let online = image.cluster.broker(*node).is_some_and(|broker| broker.has_online_directory(*directory));
        (!online).then_some(*node)
    };
    ViewPartition {
        index,
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.to_vec(),
        isr: partition.isr.to_vec(),
        eligible_leader_replicas: partition.eligible_leader_replicas.to_vec(),
        last_known_elr: partition.last_known_elr.to_vec(),
        offline: partition.replicas.iter().zip(&partition.directories).filter_map(offline).collect(),
    }
}

fn view_broker(broker: &BrokerRegistration) -> ViewBroker {
    let endpoint = |e: &RegisteredEndpoint| (e.name.to_string(), e.host.to_string(), e.port, e.security_protocol);
    ViewBroker {
        id: broker.id,
        epoch: broker.epoch,
        incarnation: broker.incarnation,
        rack: broker.rack.as_ref().map(|rack| rack.to_string()),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        listeners: broker.endpoints.iter().map(endpoint).collect(),
    }
}

fn features(image: &MetadataImage, origin: &ImageOrigin) -> ViewChange {
    let version = image.features.metadata_version.map(|level| (MetadataVersion::FEATURE.to_owned(), level.0));
    let kraft = (origin.kraft_version > 0).then(|| (FEATURE_KRAFT.to_owned(), origin.kraft_version));
    let others = image.features.levels.iter().map(|(name, level)| (name.to_string(), *level));
    let levels = version.into_iter().chain(kraft).chain(others).collect();
    ViewChange::Features { epoch: image.provenance.offset, levels }
}

/// `None` for types of resources that the view does not contain.
fn view_config(image: &MetadataImage, resource: &Resource) -> Option<ViewChange> {
    let name = resource.name.to_string();
    let named = match resource.resource_type {
        resource_type::TOPIC => ConfigResource::Topic(name),
        resource_type::BROKER if name.is_empty() => ConfigResource::BrokerDefault,
        resource_type::BROKER => ConfigResource::Broker(NodeId(name.parse().ok()?)),
        resource_type::GROUP => ConfigResource::Group(name),
        resource_type::CLIENT_METRICS => ConfigResource::ClientMetrics(name),
        _ => return None,
    };
    Some(ViewChange::Config { resource: named, entries: config_entries(image, resource) })
}

fn view_parts<I: Iterator<Item = ViewChange>>(
    changes: I,
    provenance: Provenance,
    is_whole: bool,
) -> impl Iterator<Item = ViewPart> + use<I> {
    let size = |change: &ViewChange| match change {
        ViewChange::Topic(topic) => (1 + topic.partitions.len(), 64 + topic.name.len()),
        ViewChange::Partitions { partitions, .. } => (partitions.len(), 64),
        ViewChange::Config { entries, .. } => (1, 64 + entries_bytes(entries)),
        ViewChange::Security(change) => (1, 256 + security_bytes(change)),
        _ => (1, 256),
    };
    Parts::new(changes, size).map(move |(changes, last)| ViewPart {
        provenance: provenance.clone(),
        is_whole,
        last,
        changes,
    })
}

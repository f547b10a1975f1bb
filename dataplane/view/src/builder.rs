//! Makes the next view from the changes that the control plane sends.

use crate::snapshot::{Topic, View};
use base::{CoreId, PartitionId, TopicId};
use link::{Provenance, ViewChange, ViewPart, ViewPartition, ViewTopic};
use std::sync::Arc;

/// Why metadata from the control plane is refused. Core 0 then closes the link, and the control plane sends whole
/// images on the next one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    #[error("the control plane belongs to cluster {theirs}, but this node belongs to cluster {ours}")]
    OtherCluster { ours: String, theirs: String },
    /// The control plane is behind, or was restored from an old copy.
    #[error("the metadata of offset {offered} is older than that of offset {applied}, which is applied")]
    Older { applied: i64, offered: i64 },
    #[error("the control plane sent assignments before it had caught up with its quorum")]
    NotCaughtUp,
    /// A delta came before the first image, or in the middle of an image.
    #[error("changes of the metadata came before the first image, or within one")]
    OutOfOrder,
    #[error("the metadata has partitions of an unknown topic {0}")]
    UnknownTopic(TopicId),
}

impl MetadataError {
    /// Refuses metadata of another cluster, and metadata that is older than what was applied.
    pub fn check(provenance: &Provenance, cluster_id: &str, applied: Option<i64>) -> Result<(), MetadataError> {
        if provenance.cluster_id != cluster_id {
            let (ours, theirs) = (cluster_id.to_owned(), provenance.cluster_id.clone());
            return Err(MetadataError::OtherCluster { ours, theirs });
        }
        let offered = provenance.metadata_offset;
        match applied.filter(|applied| offered < *applied) {
            Some(applied) => Err(MetadataError::Older { applied, offered }),
            None => Ok(()),
        }
    }
}

/// Collects the parts of an image or delta, and publishes the next view with the last part.
#[derive(Debug)]
pub struct ViewBuilder {
    cluster_id: String,
    published: Arc<View>,
    /// The next view while its parts come in, and whether they belong to an image.
    pending: Option<(View, bool)>,
}

impl ViewBuilder {
    /// Starts with the view that an earlier run has stored, or with an empty one.
    pub fn new(cluster_id: String, saved: View) -> ViewBuilder {
        ViewBuilder { cluster_id, published: Arc::new(saved), pending: None }
    }

    pub fn published(&self) -> &Arc<View> {
        &self.published
    }

    /// Drops an incomplete image or delta.
    pub fn on_disconnected(&mut self) {
        self.pending = None;
    }

    /// Takes a part. Returns the next view if this was the last part.
    pub fn apply(&mut self, part: ViewPart) -> Result<Option<Arc<View>>, MetadataError> {
        MetadataError::check(&part.provenance, &self.cluster_id, self.published.metadata_offset())?;
        let mut next = match self.pending.take() {
            Some((next, image)) if image == part.is_whole => next,
            Some(_) => return Err(MetadataError::OutOfOrder),
            None if part.is_whole => View {
                placements: self.published.placements.clone(),
                deleted: Arc::clone(&self.published.deleted),
                ..View::default()
            },
            None if self.published.confirmed => View::clone(&self.published),
            None => return Err(MetadataError::OutOfOrder),
        };
        for change in part.changes {
            apply_change(&mut next, change)?;
        }
        if !part.last {
            self.pending = Some((next, part.is_whole));
            return Ok(None);
        }
        if part.is_whole {
            for (id, name) in self.published.names.iter().filter(|(id, _)| next.names.get(*id).is_none()) {
                Arc::make_mut(&mut next.deleted).add(*id, Arc::clone(name));
            }
        }
        next.knows_security = self.published.knows_security || part.provenance.caught_up;
        next.provenance = Some(part.provenance);
        next.confirmed = true;
        self.published = Arc::new(next);
        Ok(Some(Arc::clone(&self.published)))
    }

    /// Sets the cores of partitions of this node. Returns the next view at once, because only this node decides about
    /// its cores.
    pub fn place(&mut self, changes: impl IntoIterator<Item = (PartitionId, Option<CoreId>)>) -> Arc<View> {
        let mut next = View::clone(&self.published);
        for (partition, core) in changes {
            let in_pending = self.pending.as_mut().map(|(pending, _)| &mut pending.placements);
            // Each assignment names the core again. A write would copy a 256th of all placements.
            let maps = [Some(&mut next.placements), in_pending].into_iter().flatten();
            for placements in maps.filter(|placements| placements.get(&partition) != core.as_ref()) {
                match core {
                    Some(core) => placements.insert(partition, core),
                    None => placements.remove(&partition),
                };
            }
        }
        self.published = Arc::new(next);
        Arc::clone(&self.published)
    }
}

fn apply_change(view: &mut View, change: ViewChange) -> Result<(), MetadataError> {
    match change {
        ViewChange::Broker(broker) => {
            Arc::make_mut(&mut view.brokers).insert(broker.id, Arc::new(broker));
        }
        ViewChange::BrokerRemoved(id) => {
            Arc::make_mut(&mut view.brokers).remove(&id);
        }
        ViewChange::Topic(topic) => put_topic(view, topic),
        ViewChange::TopicRemoved(id) => {
            if let Some(name) = view.names.remove(&id) {
                view.topics.remove(&name);
                Arc::make_mut(&mut view.deleted).add(id, name);
            }
        }
        ViewChange::Partitions { topic, partitions } => put_partitions(view, topic, partitions)?,
        ViewChange::Config { resource, entries } => {
            if entries.is_empty() {
                view.configs.remove(&resource);
            } else {
                view.configs.insert(resource, Arc::new(entries));
            }
        }
        ViewChange::Features { epoch, levels } => view.features = Arc::new((epoch, levels)),
        ViewChange::Controller(controller) => view.controller = controller,
        ViewChange::Security(change) => view.security.apply(change),
    }
    Ok(())
}

fn put_topic(view: &mut View, topic: ViewTopic) {
    let name: Arc<str> = Arc::from(topic.name);

    // If a topic was deleted and created again, the old id must not find the new topic.
    if let Some(old) = view.topics.get(&*name)
        && old.id != topic.id
    {
        let old = old.id;
        view.names.remove(&old);
        Arc::make_mut(&mut view.deleted).add(old, Arc::clone(&name));
    }
    view.names.insert(topic.id, Arc::clone(&name));
    let topic = Topic { id: topic.id, name: Arc::clone(&name), partitions: topic.partitions.into() };
    view.topics.insert(name, Arc::new(topic));
}

fn put_partitions(view: &mut View, id: TopicId, changed: Vec<ViewPartition>) -> Result<(), MetadataError> {
    let topic = view.names.get(&id).and_then(|name| view.topics.get_mut(name));
    let topic = Arc::make_mut(topic.ok_or(MetadataError::UnknownTopic(id))?);
    changed.into_iter().for_each(|partition| topic.partitions.put(partition));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, Uuid};

    fn part(offset: i64, image: bool, last: bool, changes: Vec<ViewChange>) -> ViewPart {
        let provenance =
            Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: offset, caught_up: true };
        ViewPart { provenance, is_whole: image, last, changes }
    }

    fn partition(index: i32, epoch: i32) -> ViewPartition {
        ViewPartition {
            index: PartitionIndex(index),
            leader: Some(NodeId(1)),
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(0),
            replicas: vec![NodeId(1)],
            isr: vec![NodeId(1)],
            eligible_leader_replicas: vec![],
            last_known_elr: vec![],
            offline: vec![],
        }
    }

    #[test]
    fn an_unchanged_placement_copies_nothing() {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let id = PartitionId { topic: TopicId(Uuid(1)), index: PartitionIndex(0) };
        let [first, same, moved] = [1, 1, 2].map(|core| builder.place([(id, Some(CoreId(core)))]));
        assert!(std::ptr::eq(first.placements.get(&id).unwrap(), same.placements.get(&id).unwrap()));
        assert_eq!([same.core_of(id), moved.core_of(id)], [Some(CoreId(1)), Some(CoreId(2))]);
    }

    fn topic(id: u128, name: &str, partitions: i32) -> ViewChange {
        ViewChange::Topic(ViewTopic {
            id: TopicId(Uuid(id)),
            name: name.into(),
            partitions: (0..partitions).rev().map(|i| partition(i, 0)).collect(),
        })
    }

    #[test]
    fn a_view_is_published_with_the_last_part() {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        assert_eq!(builder.apply(part(5, false, true, vec![])).unwrap_err(), MetadataError::OutOfOrder);
        assert!(builder.apply(part(5, true, false, vec![topic(1, "a", 3)])).unwrap().is_none());
        assert!(builder.published().topic("a").is_none());
        let view = builder.apply(part(5, true, true, vec![topic(2, "b", 1)])).unwrap().unwrap();
        assert_eq!(view.topic("a").unwrap().partition(PartitionIndex(2)).unwrap().index, PartitionIndex(2));
        assert_eq!(view.topic_by_id(TopicId(Uuid(2))).unwrap().name.as_ref(), "b");
        assert_eq!(view.metadata_offset(), Some(5));
    }

    #[test]
    fn a_delta_makes_a_new_view_and_leaves_the_old_one() {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let first = builder.apply(part(1, true, true, vec![topic(1, "a", 2)])).unwrap().unwrap();
        let change = ViewChange::Partitions { topic: TopicId(Uuid(1)), partitions: vec![partition(1, 7)] };
        let second = builder.apply(part(2, false, true, vec![change])).unwrap().unwrap();
        let epoch = |view: &View| view.topic("a").unwrap().partitions[1].leader_epoch;
        assert_eq!((epoch(&first), epoch(&second)), (LeaderEpoch(0), LeaderEpoch(7)));
        let older = part(1, true, true, vec![]);
        assert_eq!(builder.apply(older).unwrap_err(), MetadataError::Older { applied: 2, offered: 1 });
    }

    #[test]
    fn a_delta_copies_only_the_neighbours_of_its_partitions() {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let first = builder.apply(part(1, true, true, vec![topic(1, "a", 256)])).unwrap().unwrap();
        let partitions = [200, 900, 300].map(|index| partition(index, 7)).to_vec();
        let change = ViewChange::Partitions { topic: TopicId(Uuid(1)), partitions };
        let second = builder.apply(part(2, false, true, vec![change])).unwrap().unwrap();
        let [before, after] = [&first, &second].map(|view| view.topic("a").unwrap());
        assert!(std::ptr::eq(&before.partitions[0], &after.partitions[0]));
        assert!(after.partitions.iter().map(|found| found.index.0).eq((0..256).chain([300, 900])));
        let epochs = [-1, 199, 200, 256, 300, 900]
            .map(|index| after.partition(PartitionIndex(index)).map(|found| found.leader_epoch.0));
        assert_eq!(epochs, [None, Some(0), Some(7), None, Some(7), Some(7)]);
    }

    #[test]
    fn a_topic_created_again_has_another_id() {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        builder.apply(part(1, true, true, vec![topic(1, "a", 2)])).unwrap();
        let again = vec![ViewChange::TopicRemoved(TopicId(Uuid(1))), topic(9, "a", 1)];
        let view = builder.apply(part(2, false, true, again)).unwrap().unwrap();
        assert!(view.topic_by_id(TopicId(Uuid(1))).is_none());
        assert_eq!(view.topic("a").unwrap().id, TopicId(Uuid(9)));
        assert_eq!(view.topic_count(), 1);
    }

    #[test]
    fn images_do_not_change_the_cores_of_partitions() {
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let id = PartitionId { topic: TopicId(Uuid(1)), index: PartitionIndex(0) };
        builder.place([(id, Some(CoreId(1)))]);
        let view = builder.apply(part(1, true, true, vec![topic(1, "a", 1)])).unwrap().unwrap();
        assert_eq!(view.core_of(id), Some(CoreId(1)));
        assert_eq!(builder.place([(id, None)]).core_of(id), None);
    }

    #[test]
    fn metadata_of_another_cluster_is_refused() {
        let mut builder = ViewBuilder::new("ours".into(), View::default());
        assert!(matches!(builder.apply(part(1, true, true, vec![])), Err(MetadataError::OtherCluster { .. })));
    }
}

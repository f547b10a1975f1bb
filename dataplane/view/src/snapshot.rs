//! A view of the cluster.

use crate::deleted_topics::DeletedTopics;
use crate::partition_list::PartitionList;
use crate::security::Security;
use access::{Acls, Quotas, SharedMap};
use base::{CoreId, IdHasher, NodeId, PartitionId, PartitionIndex, SortedMap, TopicId};
use link::{ConfigResource, Provenance, ScramCredential, ViewBroker, ViewChange, ViewPartition, ViewToken, ViewTopic};
use std::sync::Arc;

/// A topic with all its partitions, in the order of their indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub partitions: PartitionList,
}

impl Topic {
    pub fn partition(&self, index: PartitionIndex) -> Option<&ViewPartition> {
        self.partitions.find(index)
    }

    /// Whether this is one of Kafka's own topics.
    #[inline]
    pub fn is_internal(&self) -> bool {
        base::is_internal_topic(&self.name)
    }
}

/// Settings of a resource that differ from the defaults, by their Kafka names.
pub(crate) type Overrides = Vec<(String, String)>;

/// The cluster's metadata at one metadata offset.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The state of the metadata log that the view shows. `None` before the first image.
    pub(crate) provenance: Option<Provenance>,
    /// The control plane has sent an image during this run. A view that was stored by an earlier run may be out of
    /// date.
    pub(crate) confirmed: bool,
    pub(crate) brokers: Arc<SortedMap<NodeId, Arc<ViewBroker>>>,
    pub(crate) topics: SharedMap<Arc<str>, Arc<Topic>>,
    pub(crate) names: SharedMap<TopicId, Arc<str>, IdHasher>,
    /// Not stored, so it has only topics that were deleted during this run.
    pub(crate) deleted: Arc<DeletedTopics>,
    pub(crate) configs: SharedMap<ConfigResource, Arc<Overrides>>,
    pub(crate) features: Arc<(i64, Vec<(String, i16)>)>,
    pub(crate) controller: Option<NodeId>,
    pub(crate) placements: SharedMap<PartitionId, CoreId, IdHasher>,
    pub(crate) security: Security,
    pub(crate) knows_security: bool,
}

impl View {
    pub fn provenance(&self) -> Option<&Provenance> {
        self.provenance.as_ref()
    }

    /// Whether the control plane has sent the view during this run. Otherwise it is a stored one, which may be out of
    /// date.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed
    }

    pub fn metadata_offset(&self) -> Option<i64> {
        self.provenance.as_ref().map(|p| p.metadata_offset)
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Arc<ViewBroker>> {
        self.brokers.values()
    }

    pub fn broker(&self, id: NodeId) -> Option<&Arc<ViewBroker>> {
        self.brokers.get(&id)
    }

    pub fn controller(&self) -> Option<NodeId> {
        self.controller
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(self.names.get(&id)?)
    }

    /// The name of a topic that exists, or that is among those deleted last.
    pub fn present_or_former_name(&self, id: TopicId) -> Option<&Arc<str>> {
        self.names.get(&id).or_else(|| self.deleted.name(id))
    }

    /// All topics, in no order.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.iter().map(|(_, topic)| topic)
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// The settings of a resource that differ from the defaults.
    pub fn overrides(&self, resource: &ConfigResource) -> &[(String, String)] {
        self.configs.get(resource).map_or(&[], |entries| entries.as_slice())
    }

    /// The epoch and levels of the finalized features. The epoch is -1 before the first image.
    pub fn features(&self) -> (i64, &[(String, i16)]) {
        if self.provenance.is_none() { (-1, &[]) } else { (self.features.0, &self.features.1) }
    }

    /// The core of this node that owns a partition. None if this node does not store the partition.
    pub fn core_of(&self, partition: PartitionId) -> Option<CoreId> {
        self.placements.get(&partition).copied()
    }

    /// Whether a control plane that had caught up with its quorum has sent a view during this run. Older metadata could
    /// have a revoked right, so until then the view shows no ACLs and no credentials.
    pub fn knows_security(&self) -> bool {
        self.knows_security
    }

    pub fn acls(&self) -> Option<&Acls> {
        self.knows_security.then_some(&self.security.acls)
    }

    pub fn quotas(&self) -> &Quotas {
        &self.security.quotas
    }

    /// `mechanism` is Kafka's number.
    pub fn scram_credential(&self, name: &str, mechanism: i8) -> Option<&ScramCredential> {
        let credential = self.security.credentials.get(&(name.to_owned(), mechanism))?;
        self.knows_security.then_some(&**credential)
    }

    /// A delegation token. It may have expired.
    pub fn token(&self, id: &str) -> Option<&ViewToken> {
        let token = self.security.tokens.get(id)?;
        self.knows_security.then_some(&**token)
    }

    /// The view as changes to an empty view, without its ACLs, credentials and quotas.
    pub fn changes(&self) -> impl Iterator<Item = ViewChange> {
        let brokers = self.brokers.values().map(|broker| ViewChange::Broker((**broker).clone()));
        let topics = self.topics().map(|topic| {
            let partitions = topic.partitions.iter().cloned().collect();
            ViewChange::Topic(ViewTopic { id: topic.id, name: topic.name.to_string(), partitions })
        });
        let configs = self
            .configs
            .iter()
            .map(|(resource, entries)| ViewChange::Config { resource: resource.clone(), entries: Vec::clone(entries) });
        let features = ViewChange::Features { epoch: self.features.0, levels: self.features.1.clone() };
        brokers.chain(topics).chain(configs).chain([features, ViewChange::Controller(self.controller)])
    }
}

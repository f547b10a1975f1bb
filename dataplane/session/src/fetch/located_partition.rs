//! A partition of a consumer's fetch: its core, or the error for the client, and what the fetch knows of its records.

use crate::cluster::client_view::ClientView;
use crate::fetch::fetch_session::{PartitionKey, RequestedPartition, SentOffsets, TopicKey, TopicName};
use crate::fetch::read_rights::ReadRights;
use base::{CoreId, LeaderEpoch, PartitionId, PartitionIndex};
use handoff::{FetchedRecords, Isolation, LeaderOffsets, ReadFrom, ReaderKind, ServedOffsets};
use std::sync::Arc;
use view::Topic;
use wire::ErrorCode;

#[derive(Debug)]
pub struct LocatedPartition {
    pub requested: RequestedPartition,
    pub location: Result<(PartitionId, CoreId), ErrorCode>,
    /// The leader epoch in the view.
    epoch: Option<LeaderEpoch>,
    /// What the session had sent last when the request began.
    pub sent: Option<SentOffsets>,
    /// Bytes that the partition has for the client, as far as is known.
    pub readable: u32,
    pub source: Source,
}

/// Where the answer for a partition comes from.
#[derive(Debug)]
pub enum Source {
    /// From its core, unless a look at its watch finds it quiet.
    Core,
    /// The client has all records.
    Quiet(LeaderOffsets),
    /// News has brought the records.
    News(Box<FetchedRecords>),
}

impl LocatedPartition {
    /// Whether the error says that the partition is unknown, or that the client may not know it. As in Kafka, a fetch of
    /// other partitions too still waits for records.
    pub fn is_unknown_or_denied(&self) -> bool {
        use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition};
        matches!(self.location, Err(UnknownTopicOrPartition | UnknownTopicId | TopicAuthorizationFailed))
    }

    /// Whether the core would answer with these offsets and nothing else.
    #[inline]
    pub fn is_quiet(&self, served: ServedOffsets, reader: ReaderKind, read_from: &ReadFrom) -> bool {
        let end = match reader {
            ReaderKind::Consumer(Isolation::ReadUncommitted) => served.offsets.high_watermark,
            ReaderKind::Consumer(Isolation::ReadCommitted) => served.offsets.last_stable_offset,
            ReaderKind::Follower(_) | ReaderKind::Debugging => return false,
        };
        let is_its_replica = match read_from {
            ReadFrom::Leader => served.is_leader,
            ReadFrom::AnyReplica => true,
            ReadFrom::Nearest(_) => !served.is_leader,
        };
        let fetch = &self.requested.fetch;
        fetch.offset == end
            && is_its_replica
            && self.epoch == Some(served.epoch)
            && fetch.current_epoch.is_none_or(|epoch| epoch == served.epoch)
            && fetch.last_fetched_epoch.is_none()
    }
}

/// Finds the cores of a request's partitions. Those of one topic mostly follow one another, and share a look-up.
pub struct Locator<'a> {
    cluster: ClientView<'a>,
    rights: ReadRights<'a>,
    /// The last topic that the view has, and whether the client may read it.
    last: Option<(TopicKey, &'a Topic, bool)>,
}

impl<'a> Locator<'a> {
    pub fn new(cluster: ClientView<'a>, rights: ReadRights<'a>) -> Locator<'a> {
        Locator { cluster, rights, last: None }
    }

    pub fn into_rights(self) -> ReadRights<'a> {
        self.rights
    }

    /// Sets the name of a topic that the client names by id, once the view has the topic.
    pub fn remember_name(&self, key: &PartitionKey, name: &mut TopicName) {
        if let (TopicKey::Id(id), None) = (&key.topic, &name) {
            *name = self.cluster.view.topic_by_id(*id).map(|topic| Arc::clone(&topic.name));
        }
    }

    /// `name` is the name that the session remembers of a topic that the client names by id.
    #[inline]
    pub fn locate(&mut self, requested: RequestedPartition, name: Option<&str>) -> LocatedPartition {
        let key = &requested.key;
        if self.last.as_ref().is_none_or(|(last, ..)| *last != key.topic) {
            let topic = key.topic.find(self.cluster.view);
            self.last =
                topic.map(|topic| (key.topic.clone(), &**topic, self.rights.allow(Some(&topic.name), Some(topic.id))));
        }
        let (location, epoch) = match self.last {
            Some((_, topic, true)) => (
                // The core decides whether its replica serves this reader.
                self.cluster.locate_replica(Some(topic), key.index.0, false),
                topic.partition(key.index).map(|partition| partition.leader_epoch),
            ),
            Some((.., false)) => (Err(ErrorCode::TopicAuthorizationFailed), None),
            None => (self.locate_unknown(key, name), None),
        };
        LocatedPartition { requested, location, epoch, sent: None, readable: 0, source: Source::Core }
    }

    /// The view does not have the topic.
    #[cold]
    fn locate_unknown(&mut self, key: &PartitionKey, name: Option<&str>) -> Result<(PartitionId, CoreId), ErrorCode> {
        let known_name = if let TopicKey::Name(name) = &key.topic { Some(&**name) } else { name };
        if !self.rights.allow(known_name, None) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        match self.cluster.locate_replica(None, key.index.0, matches!(key.topic, TopicKey::Id(_))) {
            Err(ErrorCode::UnknownTopicId) => Err(unknown_id(self.cluster, name, key.index)),
            location => location,
        }
    }
}

/// The error for a topic id that the view does not have. Like Kafka, this looks up the name that the session remembers:
/// another topic may have that name now.
fn unknown_id(cluster: ClientView<'_>, name: Option<&str>, index: PartitionIndex) -> ErrorCode {
    let Some(name) = name else { return ErrorCode::UnknownTopicId };
    match cluster.view.topic(name).and_then(|topic| topic.partition(index)) {
        Some(partition) if partition.replicas.contains(&cluster.node) => ErrorCode::InconsistentTopicId,
        Some(_) => ErrorCode::NotLeaderOrFollower,
        None => ErrorCode::UnknownTopicOrPartition,
    }
}

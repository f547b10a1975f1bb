//! The directories that the broker wants for its replicas. One AssignReplicasToDirs request is open at a time.

use base::{Monotonic, PartitionEpoch, PartitionId, PartitionIndex, SortedMap, SortedSet, TopicId, Uuid};
use image::{BrokerRegistration, TopicsImage};
use std::time::Duration;
use wire::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use wire::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

/// Partitions in one request. The controller decides them in one event.
const PARTITIONS_MAX: usize = 1_000;
/// The pause after a request that has changed nothing.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub(super) struct Placement {
    pub directory: Uuid,
    /// Of the state that the decision was based on.
    pub partition_epoch: PartitionEpoch,
    /// The round in which the replica had paused before the decision.
    pub paused_round: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Placements {
    unsent: SortedMap<PartitionId, Placement>,
    sent: SortedMap<PartitionId, Placement>,
    paused_until: Option<Monotonic>,
}

impl Placements {
    pub fn add(&mut self, id: PartitionId, placement: Placement) {
        self.unsent.insert(id, placement);
    }

    /// Returns false if the open request has the partition.
    pub fn take_back(&mut self, id: PartitionId) -> bool {
        self.unsent.remove(&id);
        !self.sent.contains_key(&id)
    }

    pub fn is_empty(&self) -> bool {
        self.unsent.is_empty() && self.sent.is_empty()
    }

    pub fn advance(&mut self, now: Monotonic) {
        self.paused_until = self.paused_until.filter(|until| *until > now);
    }

    pub fn next_request(&mut self, own: &BrokerRegistration) -> Option<AssignReplicasToDirsRequest> {
        if self.unsent.is_empty() || !self.sent.is_empty() || self.paused_until.is_some() {
            return None;
        }
        self.sent.extend(std::iter::from_fn(|| self.unsent.pop_first()).take(PARTITIONS_MAX));
        let mut grouped: SortedMap<Uuid, SortedMap<Uuid, Vec<PartitionData>>> = SortedMap::new();
        for (id, placement) in &self.sent {
            let partitions = grouped.entry(placement.directory).or_default().entry(id.topic.0).or_default();
            partitions.push(PartitionData { partition_index: id.index.0, ..Default::default() });
        }
        let topic = |(topic_id, partitions)| TopicData { topic_id, partitions, ..Default::default() };
        let directories = grouped.into_iter().map(|(id, topics)| DirectoryData {
            id,
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        });
        Some(AssignReplicasToDirsRequest {
            broker_id: own.id.0,
            broker_epoch: own.epoch.0,
            directories: directories.collect(),
            ..Default::default()
        })
    }

    /// Ends the open request. Returns its partitions, each with its placement if the controller has accepted that.
    pub fn on_response(
        &mut self,
        response: Option<&AssignReplicasToDirsResponse>,
        topics: &TopicsImage,
        now: Monotonic,
    ) -> Vec<(PartitionId, Option<Placement>)> {
        if let Some(error_code) = response.map(|response| response.error_code).filter(|code| *code != 0) {
            tracing::warn!(error_code, "the controller refused to assign replicas to directories; trying again");
        }
        let mut accepted = SortedSet::new();
        for topic in response.iter().flat_map(|response| &response.directories).flat_map(|it| &it.topics) {
            let indexes = topic.partitions.iter().filter(|it| it.error_code == 0).map(|it| it.partition_index);
            accepted
                .extend(indexes.map(|at| PartitionId { topic: TopicId(topic.topic_id), index: PartitionIndex(at) }));
        }
        let sent = std::mem::take(&mut self.sent);
        let epoch = |id: &PartitionId| topics.partition(*id).map(|partition| partition.partition_epoch);
        if sent.iter().all(|(id, placement)| epoch(id) == Some(placement.partition_epoch)) {
            self.paused_until = Some(now + RETRY_PAUSE);
        }
        sent.into_iter().map(|(id, placement)| (id, accepted.contains(&id).then_some(placement))).collect()
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.paused_until
    }
}

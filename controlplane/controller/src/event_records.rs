//! Collects the records of an event: new leaders and ISRs after brokers come, go or lose a directory, and on the
//! controller's own schedule.

use crate::cluster_state::ClusterState;
use crate::error::ApiError;
use crate::options::SWEEP_MAX;
use crate::partition_change::Election;
use crate::records::registration_change;
use base::{NodeId, PartitionId, PartitionIndex};
use image::{BrokerRegistration, CowSet, MetadataRecord, PartitionRegistration};
use wire::ErrorCode;
use wire::messages::BrokerRegistrationChangeRecord;

/// A change of a broker that the log does not contain yet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BrokerChange {
    /// The broker stops serving: it leaves all ISRs and leads nothing.
    Removed(NodeId),
    /// The broker starts serving, so it may become leader.
    Added(NodeId),
    /// The broker restarted after an unclean shutdown and may have lost records: it also leaves all ELRs.
    UncleanShutdown(NodeId),
}

pub(crate) struct EventRecords<'a> {
    /// The state before the event.
    state: ClusterState<'a>,
    records: Vec<MetadataRecord>,
}

impl<'a> EventRecords<'a> {
    pub fn new(state: ClusterState<'a>) -> EventRecords<'a> {
        EventRecords { state, records: Vec::new() }
    }

    pub fn push(&mut self, record: impl Into<Option<MetadataRecord>>) {
        self.records.extend(record.into());
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub fn into_vec(self) -> Vec<MetadataRecord> {
        self.records
    }

    /// The end of the log once it has these records.
    pub fn next_offset(&self) -> i64 {
        self.state.next_offset + self.records.len() as i64
    }

    /// Writes new leaders and ISRs for these partitions. Partitions that need none are left alone.
    pub fn update_partitions(&mut self, change: Option<BrokerChange>, partitions: impl Iterator<Item = PartitionId>) {
        let state = self.state;
        let (gone, added, unclean_shutdown) = match change {
            None => (None, None, None),
            Some(BrokerChange::Removed(node)) => (Some(node), None, None),
            Some(BrokerChange::Added(node)) => (None, Some(node), None),
            Some(BrokerChange::UncleanShutdown(node)) => (Some(node), None, Some(node)),
        };
        let stays = |node: NodeId| gone != Some(node) && !state.leaving.contains(&node);
        let is_active = |node: NodeId| stays(node) && (added == Some(node) || state.is_active_broker(node));
        for id in partitions {
            self.push(state.change_partition_among(id, indexed(&state, id), &is_active, |target| {
                target.election = state.automatic_election(id.topic);
                target.unclean_shutdown = unclean_shutdown;
                target.isr.retain(|node| gone != Some(*node));
            }));
        }
    }

    /// Updates partitions that have this broker in their ISR, up to the limit of one event. Returns true if some are
    /// left. The index no longer contains the updated ones, so the next event continues with the rest.
    pub fn leave_isrs(&mut self, broker: NodeId, change: BrokerChange) -> bool {
        // Without ELR the last member stays in the ISR. Such a partition is done when it has no leader.
        let index = self.state.index;
        let stranded = index.stranded(broker).filter(|_| self.state.elr_enabled());
        self.update_some(index.in_isr(broker).into_iter().chain(stranded).flat_map(CowSet::keys), change)
    }

    /// As `leave_isrs`, for partitions that have this broker among their eligible leader replicas.
    pub fn leave_elrs(&mut self, broker: NodeId, change: BrokerChange) -> bool {
        self.update_some(self.state.index.in_elr(broker).into_iter().flat_map(CowSet::keys), change)
    }

    fn update_some<'i>(&mut self, mut partitions: impl Iterator<Item = &'i PartitionId>, change: BrokerChange) -> bool {
        let before = self.records.len();
        self.update_partitions(Some(change), partitions.by_ref().take(SWEEP_MAX).copied());
        // Without a record, the next event would do the same, and the request would never end.
        self.records.len() > before && partitions.next().is_some()
    }

    /// Fences a broker. Its leaderships move first, so that no record names a fenced leader. Returns true if some are
    /// left: then the broker is not fenced yet.
    pub fn fence(&mut self, broker: &BrokerRegistration) -> bool {
        let unfinished = self.leave_isrs(broker.id, BrokerChange::Removed(broker.id));
        if !unfinished {
            let fence = BrokerRegistrationChangeRecord { fenced: 1, ..registration_change(broker) };
            self.push(MetadataRecord::v0(fence));
        }
        unfinished
    }

    /// Elects leaders for partitions without one, beginning with `from`. Returns where the next event continues.
    pub fn elect_leaderless(&mut self, added: Option<NodeId>, from: PartitionId) -> Option<PartitionId> {
        let (now, next) = next_chunk(self.state.index.leaderless(), from);
        self.update_partitions(added.map(BrokerChange::Added), now.into_iter());
        next
    }

    /// Elects preferred replicas, beginning with `from`. Returns where the next event continues.
    pub fn elect_preferred(&mut self, from: PartitionId) -> Option<PartitionId> {
        let (now, next) = next_chunk(self.state.index.imbalanced(), from);
        for id in now {
            self.push(
                self.state
                    .change_partition(id, indexed(&self.state, id), |target| target.election = Election::Preferred),
            );
        }
        next
    }

    /// Elects the leader of one partition on request. The result is an error if there is nothing to do, or nobody to
    /// elect.
    pub fn elect(&mut self, topic: &str, index: i32, election: Election) -> ApiError {
        let unknown = |message: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
        let Some(found) = self.state.image.topics.named(topic) else {
            return unknown(format!("No such topic as {topic}"));
        };
        let Some(partition) = found.partition(PartitionIndex(index)) else {
            return unknown(format!("No such partition as {topic}-{index}"));
        };
        let is_done = match election {
            Election::Unclean => partition.leader.is_some(),
            _ => partition.has_preferred_leader(),
        };
        if is_done {
            return ApiError::with_default_message(ErrorCode::ElectionNotNeeded);
        }
        let id = PartitionId { topic: found.id, index: PartitionIndex(index) };
        let Some(record) = self.state.change_partition(id, partition, |target| target.election = election) else {
            return ApiError::with_default_message(match election {
                Election::Preferred => ErrorCode::PreferredLeaderNotAvailable,
                _ => ErrorCode::EligibleLeadersNotAvailable,
            });
        };
        self.push(record);
        ApiError::NONE
    }
}

fn indexed<'a>(state: &ClusterState<'a>, id: PartitionId) -> &'a PartitionRegistration {
    state.image.topics.partition(id).expect("the index follows the image record by record")
}

/// The partitions that one event visits, beginning with `from`, and where the next event continues.
pub(crate) fn next_chunk(
    partitions: &CowSet<PartitionId>,
    from: PartitionId,
) -> (Vec<PartitionId>, Option<PartitionId>) {
    let mut rest = partitions.range_from(&from).map(|(id, ())| *id);
    (rest.by_ref().take(SWEEP_MAX).collect(), rest.next())
}

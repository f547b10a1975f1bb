//! What the metadata says about this node's replica of a partition, and about the other replicas.

use crate::drives::{Drives, Home};
use base::{NodeId, PartitionId, Uuid};
use image::cluster::{DIRECTORY_MIGRATING, DIRECTORY_REFILLING, DIRECTORY_UNASSIGNED, DIRECTORY_WITHDRAWN};
use image::{BrokerRegistration, ClusterImage, MetadataImage, PartitionRegistration};

/// The directory that the metadata names for the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Own,
    /// The controller takes the replica for online, whatever device the broker has. Or the metadata names another drive
    /// of this node, from which the replica has moved.
    Unassigned,
    /// That of a replaced device, or of an earlier broker with this node id. It is offline.
    Foreign,
    Withdrawn,
    Refilling,
    /// The cluster's metadata.version has no directories.
    Unsupported,
}

#[derive(Clone, Copy)]
pub(super) struct Standing<'a> {
    pub own: &'a BrokerRegistration,
    pub cluster: &'a ClusterImage,
    pub partition: &'a PartitionRegistration,
    /// `None` on a node with one drive.
    pub home: Option<Home>,
}

impl<'a> Standing<'a> {
    /// `None` if the broker has no replica of the partition.
    pub fn of(
        own: &'a BrokerRegistration,
        cluster: &'a ClusterImage,
        partition: &'a PartitionRegistration,
        home: Option<Home>,
    ) -> Option<Standing<'a>> {
        partition.replicas.contains(&own.id).then_some(Standing { own, cluster, partition, home })
    }

    pub fn place(&self) -> Place {
        match self.partition.directory(self.own.id) {
            _ if self.own.directories.is_empty() => Place::Unsupported,
            Some(DIRECTORY_UNASSIGNED | DIRECTORY_MIGRATING) => Place::Unassigned,
            Some(DIRECTORY_WITHDRAWN) => Place::Withdrawn,
            Some(DIRECTORY_REFILLING) => Place::Refilling,
            _ if self.is_beside_old_copy() => Place::Refilling,
            named if named == self.directory() => Place::Own,
            _ if self.home.is_some_and(|home| home.is_named_here) => Place::Unassigned,
            _ => Place::Foreign,
        }
    }

    /// The drive that has the replica.
    pub fn directory(&self) -> Option<Uuid> {
        self.home.map(|home| home.id).or(self.own.directories.first().copied())
    }

    pub fn has_failed_drive(&self) -> bool {
        self.home.is_some_and(|home| home.has_failed)
    }

    /// Whether the replica fills again on a working drive, while the metadata still assigns it to the failed one.
    pub fn is_beside_old_copy(&self) -> bool {
        self.home.is_some_and(|home| home.is_beside_old_copy)
    }

    pub fn is_offline(&self) -> bool {
        !self.is_online(self.own.id)
    }

    /// The controller would take the leadership or the place in the ISR away, if it looked at the partition.
    pub fn is_overlooked(&self) -> bool {
        self.is_offline() && (self.leads() || (self.is_in_isr() && self.partition.isr.len() > 1))
    }

    pub fn is_misplaced(&self) -> bool {
        !matches!(self.place(), Place::Own | Place::Unsupported)
    }

    pub fn is_only_replica(&self) -> bool {
        self.partition.replicas.len() == 1
    }

    pub fn leads(&self) -> bool {
        self.partition.leader == Some(self.own.id)
    }

    pub fn follows(&self) -> bool {
        self.partition.leader.is_some() && !self.leads()
    }

    pub fn is_in_isr(&self) -> bool {
        self.partition.isr.contains(&self.own.id)
    }

    pub fn is_in_elr(&self) -> bool {
        self.partition.eligible_leader_replicas.contains(&self.own.id)
    }

    fn is_last_leader(&self) -> bool {
        self.partition.leader.is_none() && self.partition.last_known_elr.contains(&self.own.id)
    }

    /// The controller may elect the replica, although the topic allows no unclean election.
    pub fn is_trusted(&self) -> bool {
        self.is_in_isr() || self.is_in_elr() || self.is_last_leader()
    }

    /// From now on, the ISR says whether the replica has all records.
    pub fn is_judged_by_isr(&self) -> bool {
        match self.place() {
            // After a recovery of the quorum, a fenced broker may be trusted by a leader that has never heard from it.
            Place::Own => !self.is_trusted() || (self.partition.leader.is_some() && !self.own.fenced),
            Place::Unsupported => self.leads(),
            _ => false,
        }
    }

    /// The partition has no leader, but an election would choose this replica.
    pub fn awaits_election(&self) -> bool {
        let is_candidate = match (&*self.partition.isr, &*self.partition.eligible_leader_replicas) {
            ([], []) => *self.partition.last_known_elr == [self.own.id],
            ([], _) => self.is_in_elr(),
            _ => self.is_in_isr(),
        };
        self.partition.leader.is_none() && is_candidate && self.can_lead(self.own.id)
    }

    /// Only offline replicas are eligible, so the controller elects neither them nor the last leader.
    pub fn blocks_last_leader(&self) -> bool {
        let mut eligible = self.partition.eligible_leader_replicas.iter();
        self.is_in_elr() && !self.is_last_leader() && !eligible.any(|node| self.is_online(*node))
    }

    /// The other in-sync replicas that can lead.
    pub fn successors(&self) -> usize {
        self.partition.isr.iter().filter(|node| **node != self.own.id && self.can_lead(**node)).count()
    }

    /// An unclean election could choose another replica.
    pub fn has_alternative(&self) -> bool {
        self.partition.replicas.iter().any(|node| *node != self.own.id && self.can_lead(*node))
    }

    /// The metadata says of each other replica that it may lack records.
    pub fn are_others_refilling(&self) -> bool {
        let mut others = self.partition.replicas.iter().filter(|node| **node != self.own.id);
        others.all(|node| self.partition.directory(*node) == Some(DIRECTORY_REFILLING))
    }

    pub fn is_other_under_repair(&self) -> bool {
        self.repairs().any(|(node, _)| node != self.own.id)
    }

    /// Of several replicas that are offline for a repair, one that refills goes first, and then the lowest node id.
    pub fn has_turn(&self) -> bool {
        let first = self.repairs().min_by_key(|(node, directory)| (*directory != DIRECTORY_REFILLING, *node));
        first.is_none_or(|(node, _)| node == self.own.id)
    }

    /// The repair of a fenced broker does not count, because that broker may never return.
    fn repairs(&self) -> impl Iterator<Item = (NodeId, Uuid)> {
        let replicas = self.partition.replicas.iter().copied().zip(self.partition.directories.iter().copied());
        let running = replicas.filter(|(node, _)| *node == self.own.id || self.cluster.is_active(*node));
        running.filter(|(_, directory)| image::cluster::directory_is_for_repair(*directory))
    }

    fn is_online(&self, node: NodeId) -> bool {
        let known = self.cluster.broker(node).zip(self.partition.directory(node));
        known.is_some_and(|(broker, directory)| broker.has_online_directory(directory))
    }

    fn can_lead(&self, node: NodeId) -> bool {
        self.cluster.is_active(node) && self.is_online(node)
    }
}

pub(super) fn standing<'a>(
    own: &'a BrokerRegistration,
    image: &'a MetadataImage,
    drives: &Drives,
    id: PartitionId,
) -> Option<Standing<'a>> {
    Standing::of(own, &image.cluster, image.topics.partition(id)?, drives.home(id, image))
}

pub(super) fn replicas<'a>(
    own: &'a BrokerRegistration,
    image: &'a MetadataImage,
    drives: &'a Drives,
) -> impl Iterator<Item = (PartitionId, Standing<'a>)> {
    image.topics.iter().flat_map(move |topic| {
        topic.partitions.iter().filter_map(move |(index, partition)| {
            let id = PartitionId { topic: topic.id, index: *index };
            Some((id, Standing::of(own, &image.cluster, partition, drives.home(id, image))?))
        })
    })
}

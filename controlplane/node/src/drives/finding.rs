//! Finds the drive of a replica after the data plane has connected (dataplane/DRIVES.md#which-copy-counts).

use super::state::KnownDrive;
use base::{NodeId, Uuid};
use image::PartitionRegistration;
use image::cluster::{DIRECTORY_MIGRATING, DIRECTORY_REFILLING, DIRECTORY_UNASSIGNED, DIRECTORY_WITHDRAWN};
use link::{DriveState, StoredPartition};
use mistakes::Mistake;
use std::cmp::Reverse;

pub(super) struct Evidence<'a> {
    pub node: NodeId,
    pub drives: &'a [KnownDrive],
    pub partition: &'a PartitionRegistration,
    /// Those that the data plane has reported.
    pub copies: &'a [StoredPartition],
    /// No drive can have the replica.
    pub is_new: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Finding {
    /// `None` if the replica may be created on any drive.
    pub drive: Option<usize>,
    /// The copy may not be the whole replica.
    pub is_doubtful: bool,
    /// The drive of a move that was interrupted.
    pub future: Option<usize>,
}

impl Evidence<'_> {
    pub fn find(&self) -> Finding {
        let named = self.named().and_then(|id| self.index_of(id));
        let served = self.copies.iter().filter(|copy| copy.is_served).max_by_key(|copy| self.works(copy));
        let on_named = self.copies.iter().find(|copy| Some(copy.directory) == self.named());
        let oldest =
            self.copies.iter().min_by_key(|copy| copy.created_at).filter(|_| Mistake::ReturnedCopyWins.is_made());
        if let Some(current) = served.or(oldest).or(on_named) {
            return self.with_copy(current, false);
        }
        let absent = self.drives.iter().position(|known| known.drive.state == DriveState::Absent);
        let absent = absent.filter(|_| !self.is_new && !Mistake::EmptyReplicaForAbsentDrive.is_made());
        let best = self
            .copies
            .iter()
            .max_by_key(|copy| (self.works(copy), copy.leader_epoch, copy.end, Reverse(copy.created_at)));
        let on = |drive| Finding { drive, ..Finding::default() };
        match (self.named(), named, best) {
            (_, Some(_), None) if self.is_new => on(None),
            // An empty replica is harmless if no controller would elect it.
            (_, Some(named), None) if self.drives[named].works() && !self.is_trusted() => on(Some(named)),
            // A move may have ended on the absent drive, and a copy elsewhere may be a part of an earlier move.
            (_, Some(named), _) if absent.is_some() => {
                on(Some(named).filter(|it| !self.drives[*it].works()).or(absent))
            }
            (_, Some(named), None) if Mistake::EmptyReplicaForAbsentDrive.is_made() && !self.drives[named].works() => {
                on(None)
            }
            (_, Some(named), None) => on(Some(named)),
            (_, Some(named), Some(moved)) => self.with_copy(moved, self.drives[named].drive.is_damaged),
            (_, None, Some(best)) => self.with_copy(best, absent.is_some() || self.copies.len() > 1),
            (Some(DIRECTORY_UNASSIGNED | DIRECTORY_MIGRATING) | None, None, None) if self.is_trusted() => on(absent),
            (Some(DIRECTORY_WITHDRAWN | DIRECTORY_REFILLING), None, None) => on(absent),
            (_, None, None) => on(None),
        }
    }

    /// Whether the previous connection of the link has left a refill unfinished. Either the metadata says so, or it
    /// names a failed drive while another drive serves the replica. The second also holds if a replica has moved, and
    /// its old drive has failed before the metadata named the new one. The node treats that as a refill too.
    pub fn is_refilling(&self) -> bool {
        let named = self.named().and_then(|id| self.index_of(id));
        let is_served_elsewhere = self.copies.iter().any(|it| it.is_served && Some(it.directory) != self.named());
        self.named() == Some(DIRECTORY_REFILLING)
            || (is_served_elsewhere && named.is_some_and(|named| !self.drives[named].works()))
    }

    /// A future replica is newer than the current one. An older copy is left from before a failure.
    fn with_copy(&self, current: &StoredPartition, is_doubtful: bool) -> Finding {
        let is_future = |copy: &&StoredPartition| {
            copy.directory != current.directory && copy.created_at >= current.created_at && self.works(copy)
        };
        let future = self.copies.iter().filter(is_future).max_by_key(|copy| copy.created_at);
        let future = future.and_then(|copy| self.index_of(copy.directory));
        Finding { drive: self.index_of(current.directory), is_doubtful, future }
    }

    fn named(&self) -> Option<Uuid> {
        self.partition.directory(self.node)
    }

    fn index_of(&self, id: Uuid) -> Option<usize> {
        self.drives.iter().position(|known| known.drive.id == id)
    }

    fn works(&self, copy: &StoredPartition) -> bool {
        self.index_of(copy.directory).is_some_and(|drive| self.drives[drive].works())
    }

    fn is_trusted(&self) -> bool {
        let PartitionRegistration { isr, eligible_leader_replicas, leader, .. } = self.partition;
        leader.is_none() || isr.contains(&self.node) || eligible_leader_replicas.contains(&self.node)
    }
}

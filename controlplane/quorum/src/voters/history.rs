//! The voters and the kraft.version at every offset of the log. A control record takes effect when it is appended, not
//! when it is committed (KIP-853). If the log is cut, the values before the record are valid again.

use crate::ids::{SnapshotId, VoterSet};
use crate::records::ControlRecord;
use base::{Offset, SortedMap};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(crate) kraft_version: i16,
    pub(crate) voters: VoterSet,
}

#[derive(Clone, Debug)]
pub(crate) struct VoterHistory {
    /// Valid for a log that names no voters.
    configured: Membership,
    /// Each control record that changed the membership, by its offset, with the membership after it.
    changes: SortedMap<Offset, Membership>,
}

impl VoterHistory {
    pub(crate) fn new(configured: VoterSet) -> VoterHistory {
        let configured = Membership { kraft_version: 0, voters: configured };
        VoterHistory { configured, changes: SortedMap::new() }
    }

    /// Takes over the value of a control record of the log.
    pub(crate) fn apply(&mut self, offset: Offset, control: &ControlRecord) {
        let mut next = self.latest().clone();
        match control {
            ControlRecord::KRaftVersion(level) => next.kraft_version = *level,
            ControlRecord::Voters(set) => next.voters = set.clone(),
            ControlRecord::LeaderChange { .. }
            | ControlRecord::SnapshotHeader { .. }
            | ControlRecord::SnapshotFooter => return,
        }
        self.changes.insert(offset, next);
    }

    /// The membership at the end of the log.
    pub(crate) fn latest(&self) -> &Membership {
        self.before(Offset(i64::MAX))
    }

    pub(crate) fn before(&self, end: Offset) -> &Membership {
        self.changes.range(..end).next_back().map_or(&self.configured, |(_, membership)| membership)
    }

    /// The voters before the last change in the log, unless that change is known to be committed.
    pub(crate) fn before_uncommitted_change(&self, high_watermark: Option<Offset>) -> Option<&VoterSet> {
        let mut changes = self.changes.iter().rev();
        changes.next().filter(|(offset, _)| high_watermark <= Some(**offset))?;
        changes.next().map(|(_, membership)| &membership.voters)
    }

    /// Whether the membership comes from the snapshot that formatting wrote, and from no record of the log.
    pub(crate) fn is_formatted(&self) -> bool {
        self.changes.last_key_value().is_some_and(|(offset, _)| *offset < Offset::ZERO)
    }

    pub(crate) fn truncate_to(&mut self, end: Offset) {
        self.changes.split_off(&end);
    }

    /// Replaces everything by the control records of a snapshot. They count from the last offset that the snapshot
    /// covers.
    pub(crate) fn restart_at(&mut self, id: SnapshotId, controls: &[ControlRecord]) {
        self.changes.clear();
        for control in controls {
            self.apply(Offset(id.offset.0 - 1), control);
        }
    }

    /// Removes the values that were replaced before `start`.
    pub(crate) fn drop_before(&mut self, start: Offset) {
        if let Some(kept) = self.changes.range(..start).next_back().map(|(offset, _)| *offset) {
            self.changes = self.changes.split_off(&kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{KRaftVersionRange, ReplicaKey, Voter};
    use base::{LeaderEpoch, NodeId};

    fn voters(ids: &[i32]) -> VoterSet {
        VoterSet::new(ids.iter().map(|id| Voter {
            key: ReplicaKey { id: NodeId(*id), directory: None },
            endpoints: Vec::new(),
            versions: KRaftVersionRange::OURS,
        }))
    }

    fn membership(kraft_version: i16, ids: &[i32]) -> Membership {
        Membership { kraft_version, voters: voters(ids) }
    }

    #[test]
    fn a_cut_brings_the_earlier_voters_back() {
        let mut history = VoterHistory::new(voters(&[9]));
        assert_eq!(*history.latest(), membership(0, &[9]));
        let controls = [ControlRecord::KRaftVersion(1), ControlRecord::Voters(voters(&[1]))];
        history.restart_at(SnapshotId::BOOTSTRAP, &controls);
        assert!(history.is_formatted());
        history.apply(Offset(5), &ControlRecord::Voters(voters(&[1, 2])));
        history.apply(Offset(8), &ControlRecord::Voters(voters(&[1, 2, 3])));
        assert_eq!((history.latest().voters.len(), history.before(Offset(8)).voters.len()), (3, 2));
        history.truncate_to(Offset(8));
        assert_eq!(*history.latest(), membership(1, &[1, 2]));
        history.drop_before(Offset(6));
        assert_eq!(*history.before(Offset(6)), membership(1, &[1, 2]));
        assert_eq!(*history.before(Offset(5)), membership(0, &[9]), "the values before the start are gone");
        let later = SnapshotId { offset: Offset(20), epoch: LeaderEpoch(2) };
        history.restart_at(later, &[ControlRecord::Voters(voters(&[4]))]);
        assert_eq!((history.latest(), history.is_formatted()), (&membership(0, &[4]), false));
    }
}

//! What the quorum's messages and files name: log positions, replicas, their endpoints, and voter sets.

use base::{LeaderEpoch, NodeId, Offset, SortedMap, Uuid};
use std::fmt;
use wire::KafkaString;

/// The end of a log: the offset after the last record, and the epoch of that record. Raft compares logs by epoch first,
/// then by offset, and so does `Ord` here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct OffsetAndEpoch {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
}

impl PartialOrd for OffsetAndEpoch {
    fn partial_cmp(&self, other: &OffsetAndEpoch) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for OffsetAndEpoch {
    fn cmp(&self, other: &OffsetAndEpoch) -> std::cmp::Ordering {
        (self.epoch, self.offset).cmp(&(other.epoch, other.offset))
    }
}

/// The id of a snapshot: the end of the log up to which the snapshot holds the state.
pub type SnapshotId = OffsetAndEpoch;

impl OffsetAndEpoch {
    /// The snapshot that formatting writes.
    pub const BOOTSTRAP: SnapshotId = OffsetAndEpoch { offset: Offset(0), epoch: LeaderEpoch(0) };
}

/// In Kafka's file names, a snapshot id has twenty digits of offset, a hyphen, and ten digits of epoch.
impl fmt::Display for OffsetAndEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:010}", self.offset.0, self.epoch.0)
    }
}

/// A replica: a node with its data directory. With kraft.version 0 only the node's id is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    pub id: NodeId,
    pub directory: Option<Uuid>,
}

impl ReplicaKey {
    /// Whether both may be the same replica: the ids are equal, and the directories do not differ.
    pub fn matches(&self, other: &ReplicaKey) -> bool {
        self.id == other.id
            && match (self.directory, other.directory) {
                (Some(a), Some(b)) => a == b,
                _ => true,
            }
    }
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.directory {
            Some(directory) => write!(f, "{}@{directory}", self.id),
            None => self.id.fmt(f),
        }
    }
}

/// A listener of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterEndpoint {
    pub listener: KafkaString,
    pub host: KafkaString,
    pub port: u16,
}

/// The kraft.version levels that a voter supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KRaftVersionRange {
    pub min: i16,
    pub max: i16,
}

impl KRaftVersionRange {
    /// Level 0 has static voter sets, level 1 has voter sets in the log (KIP-853).
    pub const OURS: KRaftVersionRange = KRaftVersionRange { min: 0, max: 1 };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub key: ReplicaKey,
    pub endpoints: Vec<VoterEndpoint>,
    pub versions: KRaftVersionRange,
}

impl Voter {
    pub fn endpoint(&self, listener: &str) -> Option<&VoterEndpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }
}

/// The replicas that elect the leader and whose copies count for a commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet {
    voters: SortedMap<NodeId, Voter>,
}

impl VoterSet {
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> VoterSet {
        VoterSet { voters: voters.into_iter().map(|v| (v.key.id, v)).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    pub fn len(&self) -> usize {
        self.voters.len()
    }

    /// The smallest number of voters that is more than half of them.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.voters.values()
    }

    pub fn get(&self, id: NodeId) -> Option<&Voter> {
        self.voters.get(&id)
    }

    /// Where a voter listens, if the set says so.
    pub(crate) fn endpoints(&self, id: NodeId) -> Option<Vec<VoterEndpoint>> {
        self.voters.get(&id).map(|voter| voter.endpoints.clone()).filter(|endpoints| !endpoints.is_empty())
    }

    pub fn contains(&self, key: &ReplicaKey) -> bool {
        self.voters.get(&key.id).is_some_and(|v| v.key.matches(key))
    }

    /// Whether the set has this voter with these levels and listeners. Kafka keeps listeners in no fixed order.
    pub fn is_current(&self, voter: &Voter) -> bool {
        self.voters.get(&voter.key.id).is_some_and(|known| {
            known.key == voter.key
                && known.versions == voter.versions
                && known.endpoints.iter().all(|endpoint| voter.endpoints.contains(endpoint))
                && voter.endpoints.iter().all(|endpoint| known.endpoints.contains(endpoint))
        })
    }

    /// The set in which `voter` is added, or replaces the one with its id.
    pub(crate) fn with(&self, voter: &Voter) -> VoterSet {
        let mut changed = self.clone();
        changed.voters.insert(voter.key.id, voter.clone());
        changed
    }

    pub fn is_only(&self, key: &ReplicaKey) -> bool {
        self.voters.len() == 1 && self.contains(key)
    }
}

/// The highest epoch that this replica accepts. Its own elections cannot overflow from there.
pub(crate) const EPOCH_MAX: LeaderEpoch = LeaderEpoch(i32::MAX - (1 << 24));
/// How far a request may raise the epoch, so that one bad request cannot use up all epochs. A replica that lags by more
/// learns the epoch from the responses to its own requests.
pub(crate) const EPOCH_STEP_MAX: i32 = 1 << 20;

pub(crate) fn next_epoch(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.0.checked_add(1).expect("fewer than 2^31 elections"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(id: i32, directory: u128) -> Voter {
        Voter {
            key: ReplicaKey { id: NodeId(id), directory: Some(Uuid(directory)) },
            endpoints: Vec::new(),
            versions: KRaftVersionRange::OURS,
        }
    }

    #[test]
    fn logs_are_compared_by_epoch_first() {
        let end = |epoch, offset| OffsetAndEpoch { offset: Offset(offset), epoch: LeaderEpoch(epoch) };
        assert!(end(2, 5) > end(1, 100));
        assert!(end(2, 6) > end(2, 5));
    }

    #[test]
    fn a_voter_is_a_node_with_its_directory() {
        let set = VoterSet::new([voter(1, 7), voter(2, 8), voter(3, 9)]);
        let key = |id, directory: Option<u128>| ReplicaKey { id: NodeId(id), directory: directory.map(Uuid) };
        assert!(set.contains(&key(1, Some(7))));
        assert!(set.contains(&key(1, None)));
        assert!(!set.contains(&key(1, Some(8))), "a node with a new disk is another replica");
        assert!(!set.contains(&key(4, None)));
        assert_eq!(set.majority(), 2);
        assert_eq!(VoterSet::new([voter(1, 1), voter(2, 2), voter(3, 3), voter(4, 4)]).majority(), 3);
    }
}

//! What the planner knows about a cluster.

use crate::rules::RecordRules;
use base::{SortedMap, Uuid};
use std::fmt;
use wire::KafkaString;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionName {
    pub topic: KafkaString,
    pub index: i32,
}

impl fmt::Display for PartitionName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.topic, self.index)
    }
}

/// A partition in the cluster's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaState {
    pub topic_id: Uuid,
    /// The first is the preferred leader. During a reassignment, these are the old and the new replicas.
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    pub leader: Option<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl ReplicaState {
    pub fn is_moving(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas after the running reassignment.
    pub fn target(&self) -> Vec<i32> {
        without(&self.replicas, &self.removing).collect()
    }

    /// Whether a reassignment adds replicas, and all of them on these brokers.
    pub fn adds_only(&self, brokers: &[i32]) -> bool {
        !self.adding.is_empty() && without(&self.adding, brokers).next().is_none()
    }

    /// Whether a replica on this broker can lead when a move has ended.
    pub(crate) fn is_in_sync_or_new(&self, broker: i32) -> bool {
        self.in_sync.contains(&broker) || !self.replicas.contains(&broker)
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.leader.is_some() && !self.is_moving() && without(&self.replicas, &self.in_sync).next().is_none()
    }
}

pub(crate) fn without<'a>(nodes: &'a [i32], others: &'a [i32]) -> impl Iterator<Item = i32> + 'a {
    nodes.iter().copied().filter(|node| !others.contains(node))
}

#[derive(Clone, Debug)]
pub struct PartitionFacts {
    pub name: PartitionName,
    pub state: ReplicaState,
    /// The size of one replica.
    pub bytes: u64,
    /// The part of `bytes` that the object store has too.
    pub evictable_bytes: u64,
    /// `None` keeps the number of replicas.
    pub wanted_replicas: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrokerRole {
    /// It may gain and lose replicas.
    Open,
    /// It keeps its replicas and gains none, for example because it is down.
    #[default]
    Kept,
    /// As `Kept`. But a controller refuses every assignment that names it, so a partition that has to change leaves it.
    Cordoned,
    /// It has to lose all replicas.
    Emptied,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// With the bytes that the broker can evict.
    pub free: u64,
    pub total: u64,
}

#[derive(Clone, Debug, Default)]
pub struct BrokerFacts {
    pub id: i32,
    /// All brokers without a rack count as one rack.
    pub rack: Option<String>,
    pub role: BrokerRole,
    /// For an emptied broker: a controller may refuse each assignment that names it, as for `BrokerRole::Cordoned`.
    pub is_barred: bool,
    /// `None` sets no limit.
    pub space: Option<DiskSpace>,
    /// The part of `space` on the drive that has the most free bytes.
    pub roomiest_drive: Option<DiskSpace>,
    /// It deletes segments that the object store has, when it needs room.
    pub evicts: bool,
    /// `None` if it has not told them.
    pub defaults: Option<RecordRules>,
}

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// A broker that has replicas and is missing here counts as `BrokerRole::Kept`.
    pub brokers: Vec<BrokerFacts>,
    /// Sorted by name.
    pub partitions: Vec<PartitionFacts>,
    /// What topics set themselves. It does not matter while all brokers have the same defaults.
    pub topic_rules: SortedMap<KafkaString, RecordRules>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceGoal {
    /// Without this, the plan only empties brokers and changes numbers of replicas.
    pub evens_out: bool,
    /// Whether new replicas may use the space that balancing leaves free.
    pub uses_reserve: bool,
    /// Whether a partition may move to a broker that would delete or refuse more of its records.
    pub takes_risks: bool,
}

/// Gives a partition the replicas `to`, and lets the first of them lead. It may change only the order, or the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub name: PartitionName,
    pub topic_id: Uuid,
    /// The size of one replica.
    pub bytes: u64,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

impl Move {
    /// The reassignment that is running.
    pub fn running(name: PartitionName, state: &ReplicaState, bytes: u64) -> Move {
        let from = without(&state.replicas, &state.adding).collect();
        Move { name, topic_id: state.topic_id, bytes, from, to: state.target() }
    }

    pub fn added(&self) -> impl Iterator<Item = i32> + '_ {
        without(&self.to, &self.from)
    }

    /// The new replicas that are not in sync yet.
    pub fn filling(&self, state: &ReplicaState) -> impl Iterator<Item = i32> {
        self.added().filter(|node| !state.in_sync.contains(node))
    }

    /// Whether metadata shows the old and the new replicas, although the controller has no reassignment of them.
    pub(crate) fn seems_half_done(&self, state: &ReplicaState) -> bool {
        let both = || self.from.iter().copied().chain(self.added());
        let has_both = state.replicas.len() == both().count() && both().all(|id| state.replicas.contains(&id));
        let is_complete = state.replicas == self.to && self.filling(state).next().is_none();
        !state.is_moving() && has_both && !is_complete && self.added().next().is_some()
    }

    pub fn copied_bytes(&self) -> u64 {
        self.bytes * self.added().count() as u64
    }
}

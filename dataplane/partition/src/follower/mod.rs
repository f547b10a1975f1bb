//! The partitions that this core copies from other brokers (dataplane/REPLICATION.md#the-follower). `Partitions` says
//! which they are. `dataplane/replication` fetches them, and changes their logs through `FollowedLog`.

mod follow_error;
mod followed_log;
mod remote_state;
pub(crate) mod standing;

pub use follow_error::FollowError;
pub use followed_log::{Cut, FetchPosition, FollowedLog};
pub use remote_state::RemoteState;
pub use standing::FollowerStanding;

use crate::changes::assignments::ReplicaAssignment;
use crate::replica::Replica;
use base::{IdMap, LeaderEpoch, NodeId, PartitionId};
use nvme_log::Store;

/// A change of what this core follows. A new leader epoch or a withdrawal is a `Stop` and then a `Start`.
#[derive(Debug)]
pub enum FollowChange {
    Start {
        leader: NodeId,
        log: FollowedLog,
    },
    /// The `FollowedLog` of this partition must not be used any more.
    Stop {
        leader: NodeId,
        partition: PartitionId,
        is_withdrawn: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Leader {
    node: NodeId,
    epoch: LeaderEpoch,
    is_withdrawn: bool,
}

/// The leader of each followed partition.
#[derive(Debug, Default)]
pub(crate) struct FollowedLeaders {
    leaders: IdMap<PartitionId, Leader>,
    changes: Vec<FollowChange>,
}

impl FollowedLeaders {
    /// The replica has taken the role of this assignment.
    pub(crate) fn on_assigned(
        &mut self,
        store: &mut Store,
        replica: &Replica,
        assignment: &ReplicaAssignment,
        is_in_sync: bool,
    ) {
        let catches_up = replica.source().is_some() && !is_in_sync;
        if assignment.replicas.len() > 1 || !catches_up && store.partition(replica.log()).catches_up() {
            store.mark_replicated(replica.log(), catches_up);
        }
        self.update(store, replica);
    }

    /// The role or the condition of the replica may have changed.
    pub(crate) fn update(&mut self, store: &mut Store, replica: &Replica) {
        let epoch = replica.leadership().epoch();
        let leader = replica.source().map(|node| Leader { node, epoch, is_withdrawn: replica.is_withdrawn() });
        if self.leaders.get(&replica.id()) == leader.as_ref() {
            return;
        }
        self.stop(replica.id());
        let Some(leader) = leader else { return };
        replica.allow_reserve(store);
        self.leaders.insert(replica.id(), leader);
        self.changes.push(FollowChange::Start { leader: leader.node, log: FollowedLog::new(replica) });
    }

    pub(crate) fn stop(&mut self, partition: PartitionId) {
        if let Some(leader) = self.leaders.remove(&partition) {
            self.changes.push(FollowChange::Stop { leader: leader.node, partition, is_withdrawn: leader.is_withdrawn });
        }
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    pub(crate) fn take_changes(&mut self) -> Vec<FollowChange> {
        std::mem::take(&mut self.changes)
    }
}

//! Takes a partition off this core, or serves one that has come from another core
//! (dataplane/DRIVES.md#moves-between-cores). Its role, its followers and their watches go on as they were.

use super::Partitions;
use crate::changes::settings_updates::SettingsUpdates;
use crate::copying::futures::FutureReplicas;
use crate::effects::{Context, Effects};
use crate::fetch::publishing::abandon;
use crate::fetch::waiting_fetches::{Change, WaitingFetches};
use crate::follower::FollowedLeaders;
use crate::follower::standing::FollowingState;
use crate::leader::Leader;
use crate::leader::throttling::end_catch_ups;
use crate::partition_table::{Partition, PartitionTable, ProducedCount};
use crate::produce::append::Appender;
use crate::read::read_requests::ReadRequests;
use crate::repair::replica_repair::ReplicaRepair;
use crate::replica::{MovingReplica, Replica};
use crate::sharing::shares::Shares;
use crate::tiering::steps::TierSteps;
use base::{Now, Offset, PartitionId, SlotToken, SortedMap, is_internal_topic};
use handoff::PartitionError;
use nvme_log::{LogCopies, LogSlot, Store};

/// Partitions whose load one turn takes.
const SURVEYED_A_TURN: usize = 1024;

/// A partition between two cores, without its log.
#[derive(Debug)]
pub struct MovingPartition {
    replica: MovingReplica,
    following: FollowingState,
    produced: ProducedCount,
    /// What a copy of the log does not learn from its batches.
    cuts: u64,
    tiered_end: Option<Offset>,
}

/// The reads that had begun at some moment.
#[derive(Debug)]
pub struct EarlierReads(Vec<SlotToken>);

pub struct PartitionMoves<'a> {
    table: &'a mut PartitionTable,
    appender: &'a mut Appender,
    reads: &'a ReadRequests,
    waiting_fetches: &'a mut WaitingFetches,
    followed: &'a mut FollowedLeaders,
    leader: &'a mut Leader,
    shares: &'a mut Shares,
    futures: &'a mut FutureReplicas,
    repairs: &'a SortedMap<PartitionId, ReplicaRepair>,
    tier_steps: &'a mut TierSteps,
    settings: &'a SettingsUpdates,
    effects: &'a mut Effects,
    leaders: &'a mut usize,
    image: u64,
    is_deleting: bool,
    has_stopped: bool,
}

impl PartitionMoves<'_> {
    pub fn of(all: &mut Partitions) -> PartitionMoves<'_> {
        let is_deleting = all.deletions.len() > 0;
        let Partitions { table, appender, reads, waiting_fetches, followed, leader, shares, effects, .. } = all;
        let (tier_steps, settings, leaders, image) = (&mut all.tier_steps, &all.settings, &mut all.leaders, all.image);
        PartitionMoves {
            table,
            appender,
            reads,
            waiting_fetches,
            followed,
            leader,
            shares,
            tier_steps,
            settings,
            effects,
            leaders,
            image,
            futures: &mut all.futures,
            repairs: &all.repairs,
            is_deleting,
            has_stopped: all.stopped,
        }
    }

    /// Takes the load of some partitions from this slot on, and calls `note` for each that had some. Its last argument
    /// says whether the partition may move. Returns the slot at which to continue.
    pub fn take_loads(&self, slot: usize, mut note: impl FnMut(PartitionId, u64, bool)) -> Option<usize> {
        let mut partitions = self.table.iter_from(slot);
        for (_, partition) in partitions.by_ref().take(SURVEYED_A_TURN) {
            let load = partition.load.take();
            if load > 0 {
                note(partition.replica.id(), load, self.may_move(partition));
            }
        }
        partitions.next().map(|(token, _)| token.0.index())
    }

    fn may_leave(&self, replica: &Replica) -> bool {
        !self.is_deleting
            && !self.has_stopped
            && !self.repairs.contains_key(&replica.id())
            && replica.is_whole()
            && !replica.has_failed()
            && !replica.leadership().is_cut_off()
    }

    /// The load of a core is no reason to disturb a coordinator, a share group or a repair.
    fn may_move(&self, partition: &Partition) -> bool {
        let replica = &partition.replica;
        self.may_leave(replica)
            && self.repairs.is_empty()
            && !is_internal_topic(replica.topic_name())
            && !self.shares.partitions().has_log(replica.id())
    }

    /// The log of a partition that may move to another core of its drive.
    pub fn movable_log(&self, id: PartitionId) -> Option<LogSlot> {
        let partition = self.table.get(self.table.token(id)?)?;
        self.may_move(partition).then(|| partition.replica.log())
    }

    /// The log of a partition whose future replica may take its place.
    pub fn replaceable_log(&self, id: PartitionId) -> Option<LogSlot> {
        self.table.replica(id).filter(|replica| self.may_leave(replica)).map(Replica::log)
    }

    /// Fetches no further records for the partition, if it is a follower.
    pub fn pause(&mut self, id: PartitionId) {
        self.followed.stop(id);
    }

    /// The partition stays after all.
    pub fn resume(&mut self, store: &mut Store, id: PartitionId) {
        self.table.replica(id).into_iter().for_each(|replica| self.followed.update(store, replica));
    }

    /// Whether all batches are answered, and the controller owes no answer.
    pub fn is_drained(&self, id: PartitionId) -> bool {
        let Some(partition) = self.table.token(id).and_then(|token| self.table.get(token)) else { return false };
        partition.append_queue.is_empty()
            && partition.acknowledgements.is_empty()
            && !self.appender.parked.has_partition(id)
            && partition.replica.leadership().followers().is_none_or(|followers| !followers.has_open_proposal())
    }

    pub fn present_reads(&self) -> EarlierReads {
        EarlierReads(self.reads.tokens())
    }

    pub fn have_ended(&self, reads: &EarlierReads) -> bool {
        !reads.0.iter().any(|token| self.reads.has(*token))
    }

    /// Takes a drained partition out. The fetches that wait for it ask again.
    pub fn leave(&mut self, now: Now, store: &mut Store, id: PartitionId) -> MovingPartition {
        let (token, partition) = self.table.find_mut(id).expect("the partition is drained");
        let context = &mut Context { now, store, effects: self.effects };
        self.appender.refuse_queue(context, partition, PartitionError::NotLeader);
        end_catch_ups(self.effects, id, &|_| false);
        self.tier_steps.refuse_waiting(self.effects, id);
        // Its members go on as after a change of the leader.
        self.shares.on_epoch_ended(self.effects, id, PartitionError::NotLeader);
        self.waiting_fetches.notify(store, token, partition, Change::Role);
        abandon(self.effects, partition);
        self.waiting_fetches.on_partition_removed(&mut partition.fetch_waiters);
        self.leader.forget(token);
        self.followed.stop(id);
        let Partition { mut replica, following, produced, .. } = *self.table.remove(token).expect("it was just found");
        *self.leaders -= usize::from(replica.leadership().is_leader());
        replica.leadership_mut().followers_mut().into_iter().for_each(|followers| _ = followers.set_unannounced(false));
        let log = store.partition(replica.log());
        let (cuts, tiered_end) = (log.cuts(), log.tiered_end());
        MovingPartition { replica: replica.into_moving(), following, produced, cuts, tiered_end }
    }

    /// Serves a partition from its future replica.
    pub fn promote(&mut self, now: Now, store: &mut Store, id: PartitionId, moving: MovingPartition) {
        self.futures.end(self.effects, id);
        let log = store.find(id).expect("a future replica stays while the current one leaves");
        let tiered_end = moving.tiered_end;
        LogCopies::of(store).succeed(log, moving.cuts);
        store.mark_replicated(log, false);
        self.arrive(now, store, log, moving);
        tiered_end.into_iter().for_each(|end| store.set_tiered_end(log, end));
    }

    /// Serves a partition whose log is in this core's store.
    pub fn arrive(&mut self, now: Now, store: &mut Store, log: LogSlot, moving: MovingPartition) {
        let config = |name: &str, overrides| self.settings.topic_config(name, overrides);
        let token = self.table.insert(Replica::from_moving(moving.replica, log, self.image, config));
        let Partition { replica, following, produced, .. } = self.table.get_mut(token).expect("it was just added");
        (*following, *produced) = (moving.following, moving.produced);
        *self.leaders += usize::from(replica.leadership().is_leader());
        store.configure(log, replica.config().log_config()).expect("the log has arrived");
        if self.has_stopped {
            replica.fail();
            return;
        }
        replica.allow_reserve_to_producers(store);
        if replica.source().is_some() || replica.leadership().has_followers() {
            store.mark_replicated(log, replica.source().is_some() && !following.is_in_sync());
        }
        self.followed.update(store, replica);
        if store.partition(log).producers().first_open().is_some() {
            self.appender.transaction_watch.watch(now.monotonic, self.effects, replica.id());
        }
        self.leader.on_assigned(&mut Context { now, store, effects: self.effects }, token, replica);
    }
}

//! The inputs of a core that concern defects and their repair (dataplane/REPAIR.md).

use crate::effects::Effects;
use crate::fetch::publishing::publish;
use crate::follower::{FetchPosition, FollowError, FollowedLeaders, FollowedLog};
use crate::partition_table::PartitionTable;
use crate::repair::replica_repair::{ReplicaRepair, SourceAnswer};
use crate::replica::Condition;
use base::{NodeId, Now, PartitionId, SortedMap};
use counters::CoreCounters;
use link::{RepairOrder, RepairStep};
use mistakes::Mistake;
use nvme_log::{LogSlot, Store};

/// The repairs of one core, with the parts of `Partitions` that they change.
pub struct Repairs<'a> {
    node: NodeId,
    all: &'a mut SortedMap<PartitionId, ReplicaRepair>,
    table: &'a mut PartitionTable,
    followed: &'a mut FollowedLeaders,
    effects: &'a mut Effects,
}

impl<'a> Repairs<'a> {
    pub(crate) fn new(
        node: NodeId,
        all: &'a mut SortedMap<PartitionId, ReplicaRepair>,
        table: &'a mut PartitionTable,
        followed: &'a mut FollowedLeaders,
        effects: &'a mut Effects,
    ) -> Repairs<'a> {
        Repairs { node, all, table, followed, effects }
    }

    /// A control plane has connected. Reports all defects, also those of partitions without an assignment.
    pub fn report_defects(&mut self, store: &mut Store) {
        self.effects.outputs().reports.clear();
        for (id, _) in store.suspects() {
            self.repair_of(store, id);
        }
        self.forget_orders(store);
    }

    pub(crate) fn forget_orders(&mut self, store: &mut Store) {
        self.all.values_mut().for_each(ReplicaRepair::on_new_link);
        for id in Vec::from_iter(self.all.keys().copied()) {
            self.publish_repair(store, id);
        }
    }

    pub fn on_repair_order(&mut self, now: Now, store: &mut Store, order: RepairOrder) {
        let id = order.partition;
        let Some(repair) = self.repair_of(store, id) else { return };
        repair.on_order(order);
        if order.step == RepairStep::FillToEnd && repair.has_to_turn_back(store) {
            self.followed.stop(id);
        }
        if matches!(order.step, RepairStep::Drop { .. }) {
            // The replica follows anew, which ends its pause.
            self.followed.stop(id);
            if let Some(log) = store.find(id).filter(|_| Mistake::LastCopyEmptied.is_made()) {
                _ = store.repairs().empty(now, log);
            }
        }
        self.publish_repair(store, id);
    }

    /// After a start that may have lost whole logs, each new log is suspect. This ends that state, once all assigned
    /// partitions have their logs. Returns false if the caller has to try again.
    pub fn end_unknown_loss(&mut self, store: &mut Store) -> bool {
        self.effects.retries.any_waits_for_space()
            || store.repairs().end_unknown_loss() != Err(nvme_log::ChangeError::Pressure)
    }

    /// `FollowedLog::append` has returned `FollowError::Stale`.
    pub fn on_stale(&mut self, store: &mut Store, id: PartitionId) {
        self.repair_of(store, id).expect("a followed log exists").set_stale(true);
        self.publish_repair(store, id);
    }

    /// Takes the place of `FollowedLog::settle` for a withdrawn replica.
    pub fn settle_withdrawn(
        &mut self,
        now: Now,
        store: &mut Store,
        counters: &CoreCounters,
        log: &mut FollowedLog,
    ) -> Result<Option<FetchPosition>, FollowError> {
        let leadership = self.table.replica(log.id()).expect("a followed replica is assigned").leadership();
        assert!(!leadership.is_leader() && leadership.epoch() == log.leader_epoch(), "another replica leads");
        let repair = self.all.get_mut(&log.id()).expect("a withdrawn replica has an order");
        let position = repair.settle(now, store, counters, log, leadership.isr().contains(&self.node));
        self.publish_repair(store, log.id());
        position
    }

    /// Takes the answer for a withdrawn replica. Returns false if the caller has to treat it as that of any follower.
    pub fn on_source_answer(
        &mut self,
        now: Now,
        store: &mut Store,
        counters: &CoreCounters,
        id: PartitionId,
        answer: SourceAnswer<'_>,
    ) -> Result<bool, FollowError> {
        let repair = self.all.get_mut(&id).expect("a withdrawn replica has an order");
        let is_taken = repair.on_answer(now, store, counters, answer);
        self.publish_repair(store, id);
        is_taken
    }

    /// The store may have found or removed a defect of this log.
    pub(crate) fn on_log_changed(&mut self, store: &mut Store, log: LogSlot) {
        if store.is_open(log) {
            let id = store.partition(log).id();
            if self.repair_of(store, id).is_some_and(|repair| repair.has_to_turn_back(store)) {
                self.followed.stop(id);
            }
            self.publish_repair(store, id);
        }
    }

    /// The replica has taken an assignment.
    pub(crate) fn review_defects(&mut self, store: &mut Store, id: PartitionId) {
        let Some(replica) = self.table.replica(id) else { return };
        let log = store.partition(replica.log());
        // What a leader has is the truth, also after an unclean election.
        if let Some(repair) = self.all.get_mut(&id).filter(|_| replica.leadership().is_leader()) {
            repair.set_stale(false);
        }
        if log.suspect_from().is_some() {
            self.repair_of(store, id);
        }
        self.publish_repair(store, id);
    }

    /// The log is deleted, and its defect with it.
    pub(crate) fn forget_repair(&mut self, id: PartitionId) {
        let last_report = self.all.remove(&id).and_then(ReplicaRepair::into_last_report);
        self.effects.outputs().reports.extend(last_report);
    }

    fn repair_of(&mut self, store: &Store, id: PartitionId) -> Option<&mut ReplicaRepair> {
        let log = store.find(id)?;
        Some(self.all.entry(id).or_insert_with(|| ReplicaRepair::new(log)))
    }

    /// Tells the control plane, the replica and its fetcher what has changed.
    fn publish_repair(&mut self, store: &mut Store, id: PartitionId) {
        let Some(repair) = self.all.get_mut(&id) else { return };
        self.effects.outputs().reports.extend(repair.take_report(store));
        if let Some((_, partition)) = self.table.find_mut(id) {
            let replica = &mut partition.replica;
            replica.set_condition(Condition {
                is_suspect: store.partition(replica.log()).suspect_from().is_some(),
                is_stale: repair.is_stale(),
                is_withdrawn: repair.is_withdrawn(),
            });
            self.followed.update(store, replica);
            publish(store, self.effects, partition);
        }
        if repair.is_over() {
            self.all.remove(&id);
        }
    }
}

//! The inputs of `Partitions` that move the start of a log, and who learns of that.

use super::Partitions;
use crate::effects::Context;
use crate::fetch::waiting_fetches::Change;
use crate::leader::tell_offsets;
use base::{Now, Offset, PartitionId};
use link::TierCall;
use nvme_log::{LogSlot, Store};

impl Partitions {
    /// The answer comes now or later, in `PartitionOutputs::surveys`.
    pub fn on_tier_call(&mut self, now: Now, store: &mut Store, call: TierCall) {
        let id = call.partition;
        let context = &mut Context { now, store, effects: &mut self.effects };
        let Some(adopted_end) = self.tier_steps.on_call(context, self.table.replica(id), call) else { return };
        let (token, partition) = self.table.find_mut(id).expect("it has adopted records");
        // Every replica can read restored records, so they are committed without the followers.
        partition.replica.leadership_mut().raise_high_watermark(adopted_end);
        self.leader.wake_all(&mut self.effects, &mut partition.replica);
        self.leader.on_assigned(&mut Context { now, store, effects: &mut self.effects }, token, &mut partition.replica);
        self.notify_fetches(store, token, Change::Role);
    }

    pub(super) fn on_log_start_moved(&mut self, now: Now, store: &mut Store, log: LogSlot, to: Offset) {
        let Some(token) = self.table.token_of_log(log) else { return };
        let Some(partition) = self.table.get_mut(token) else { return };
        let id = partition.replica.id();
        partition.replica.on_log_start_moved(to.min(store.partition(log).log_start()));
        tell_offsets(store, &mut self.effects, &partition.replica);
        self.deletions.on_log_start_moved(&mut self.effects, partition, self.leader.peers(), to);
        self.tier_steps.on_log_start_moved(store, &mut self.effects, &partition.replica, to);
        self.notify_fetches(store, token, Change::LogStart(to));
        self.notify_shares(now, store, id);
    }

    /// The share partitions of this log may have more records to hand out.
    #[inline]
    pub(super) fn notify_shares(&mut self, now: Now, store: &mut Store, id: PartitionId) {
        if !self.shares.partitions().is_empty() {
            let context = &mut Context { now, store, effects: &mut self.effects };
            self.shares.tell(context, &self.table, |shares, now, logs| shares.on_more_records(now, logs, id));
        }
    }
}

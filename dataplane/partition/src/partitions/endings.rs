//! Ends the requests of a partition that is dropped, has failed, or has lost its role.

use super::Partitions;
use crate::effects::Context;
use crate::fetch::publishing::abandon;
use crate::fetch::waiting_fetches::Change;
use crate::leader::throttling::end_catch_ups;
use crate::tokens::PartitionToken;
use base::Now;
use handoff::PartitionError;
use nvme_log::Store;

impl Partitions {
    /// Stops serving a partition. Its requests learn that this node does not have it.
    pub(super) fn drop_partition(&mut self, now: Now, store: &mut Store, token: PartitionToken) {
        self.refuse_all(now, store, token, PartitionError::Unknown);
        if let Some(mut partition) = self.table.remove(token) {
            abandon(&mut self.effects, &mut partition);
            self.usage.collect(&mut partition);
            self.leader.forget(token);
            self.leaders -= usize::from(partition.replica.leadership().is_leader());
            self.followed.stop(partition.replica.id());
            self.waiting_fetches.on_partition_removed(&mut partition.fetch_waiters);
        }
    }

    /// The storage of a partition has failed. Nothing that waits for it is acknowledged.
    pub(super) fn fail(&mut self, now: Now, store: &mut Store, token: PartitionToken) {
        let Some(partition) = self.table.get_mut(token) else { return };
        if partition.replica.fail() {
            self.leader.forget(token);
            self.refuse_all(now, store, token, PartitionError::Storage);
        }
    }

    /// Reads that are under way still come back, with an error of their own.
    pub(super) fn on_namespace_stopped(&mut self, now: Now, store: &mut Store) {
        if std::mem::replace(&mut self.stopped, true) {
            return;
        }
        for token in self.table.tokens() {
            self.fail(now, store, token);
        }
        self.throttles.on_drive_failed(now.monotonic, self.settings.broker());
    }

    /// Refuses the batches that wait for room in a store whose drive hangs. They hold the memory for requests, which the
    /// clients of other drives need too.
    pub fn refuse_blocked(&mut self, now: Now, store: &mut Store) {
        for token in self.effects.retries.take_appends() {
            let Some(partition) = self.table.get_mut(token) else { continue };
            partition.append_queue.unblock();
            let context = &mut Context { now, store, effects: &mut self.effects };
            self.appender.refuse_queue(context, partition, PartitionError::Storage);
        }
    }

    /// Ends all requests that wait for a partition.
    pub(super) fn refuse_all(&mut self, now: Now, store: &mut Store, token: PartitionToken, error: PartitionError) {
        let Some(partition) = self.table.get_mut(token) else { return };
        self.appender.refuse_acks(&mut Context { now, store, effects: &mut self.effects }, partition, error);
        self.deletions.refuse_waiting(&mut self.effects, partition, error);
        self.refuse_new_requests(now, store, token, error);
    }

    /// Ends the requests that wait for a partition, apart from those whose changes are in the log already.
    pub(super) fn refuse_new_requests(
        &mut self,
        now: Now,
        store: &mut Store,
        token: PartitionToken,
        error: PartitionError,
    ) {
        let Some(partition) = self.table.get_mut(token) else { return };
        self.leader.wake_all(&mut self.effects, &mut partition.replica);
        end_catch_ups(&mut self.effects, partition.replica.id(), &|_| false);
        self.appender.refuse_queue(&mut Context { now, store, effects: &mut self.effects }, partition, error);
        self.shares.on_epoch_ended(&mut self.effects, partition.replica.id(), error);
        self.tier_steps.refuse_waiting(&mut self.effects, partition.replica.id());
        self.notify_fetches(store, token, Change::Role);
    }
}

//! The inputs of `Partitions` that concern share partitions. They go to `SharePartitions`.

use super::Partitions;
use crate::effects::Timer;
use crate::read::read_requests::ReadRequest;
use crate::sharing::led_logs::LedLogs;
use crate::sharing::start_lookup::StartLookup;
use crate::tokens::PartitionToken;
use base::{Monotonic, Now, PartitionId};
use handoff::PartitionError;
use link::{ShareAnswer, ShareCall};
use nvme_log::Store;
use share::{ShareCounts, SharePartitions, SharedLogs};

impl Partitions {
    #[inline]
    pub fn has_share_calls(&self) -> bool {
        self.shares.has_calls()
    }

    /// Calls for one message to the control plane. The caller takes them once in a turn, after its commands.
    pub fn take_share_calls(&mut self, now: Now, store: &mut Store) -> Vec<ShareCall> {
        self.tell_shares(now, store, SharePartitions::begin_calls);
        std::mem::take(&mut self.shares.outputs().calls)
    }

    pub fn on_share_answer(&mut self, now: Now, store: &mut Store, answer: ShareAnswer) {
        self.tell_shares(now, store, |shares, now, logs| shares.on_answer(now, logs, answer));
        while let Some(search) = self.shares.outputs().searches.pop() {
            let lookup = StartLookup::new(now, store, &self.table, search);
            self.read(now, store, ReadRequest::ShareStart(lookup));
        }
    }

    pub fn share_counts(&self) -> ShareCounts {
        self.shares.counts()
    }

    #[inline(never)]
    pub(super) fn wake_shares(&mut self, now: Now, store: &mut Store, partition: PartitionId) {
        self.tell_shares(now, store, |shares, now, logs| shares.on_more_records(now, logs, partition));
    }

    pub(super) fn end_shares(&mut self, token: PartitionToken, error: PartitionError) {
        if let Some(partition) = self.table.get(token) {
            self.shares.on_epoch_ended(partition.replica.id(), error);
            self.collect_share_outputs();
        }
    }

    pub(super) fn on_share_timer(&mut self, now: Now, store: &mut Store) {
        self.effects.cancel_timer(self.share_timer.take().map(|(_, timer)| timer));
        self.tell_shares(now, store, SharePartitions::on_time);
    }

    pub(super) fn tell_shares(
        &mut self,
        now: Now,
        store: &mut Store,
        input: impl FnOnce(&mut SharePartitions, Monotonic, &mut dyn SharedLogs),
    ) {
        input(&mut self.shares, now.monotonic, &mut LedLogs::new(now, store, &self.table));
        self.collect_share_outputs();
    }

    /// Takes the outcomes of the share partitions, and arms the timer for their next deadline.
    pub(super) fn collect_share_outputs(&mut self) {
        self.effects.outputs().outcomes.append(&mut self.shares.outputs().outcomes);
        let Some(deadline) = self.shares.next_deadline() else { return };
        if self.share_timer.is_none_or(|(armed, _)| deadline < armed) {
            let later = self.share_timer.replace((deadline, self.effects.set_timer(deadline, Timer::Shares)));
            self.effects.cancel_timer(later.map(|(_, timer)| timer));
        }
    }
}

//! The inputs of `Partitions` that concern copies of replicas on other drives of the node.

use super::Partitions;
use crate::changes::assignments::ReplicaRemoval;
use crate::copying::{CopyId, CopyMessage};
use crate::effects::Context;
use crate::read::read_requests::ReadRequest;
use base::{Now, PartitionId};
use nvme_log::Store;

impl Partitions {
    /// The messages and news that follow are in `PartitionOutputs::copies`.
    pub fn on_copy_message(&mut self, now: Now, store: &mut Store, message: CopyMessage) {
        match message {
            CopyMessage::Begin { copy, source, created_at } => {
                assert!(self.table.token(copy.partition).is_none(), "a future replica is on another core");
                self.effects.retries.forget_removal(copy.partition);
                self.futures.begin(&mut self.effects, copy, source, created_at);
                self.fill_futures(now, store);
            }
            CopyMessage::Discard(partition) => self.discard(now, store, partition),
            CopyMessage::Abandon(partition) => self.futures.end(&mut self.effects, partition),
            CopyMessage::Answer(copy, answer) => {
                self.futures.on_answer(&mut Context { now, store, effects: &mut self.effects }, copy, answer);
                self.fill_futures(now, store);
            }
            CopyMessage::Question { copy, from, future } => {
                self.sources.on_question(copy, from, future, self.throttles.moves());
                self.feed_copies(now, store);
            }
            CopyMessage::Forget(copy) => {
                self.sources.forget(store, copy);
                self.feed_copies(now, store);
            }
        }
    }

    pub fn has_replica(&self, partition: PartitionId) -> bool {
        self.table.token(partition).is_some()
    }

    /// Deletes a log that this core does not serve. A store that has stopped keeps it.
    pub fn discard(&mut self, now: Now, store: &mut Store, partition: PartitionId) {
        assert!(self.table.token(partition).is_none() || self.stopped, "the current copy is never discarded");
        drop(self.remove(now, store, ReplicaRemoval { partition, removed_at: i64::MAX }));
    }

    /// The caller holds the appends of the partition. Returns whether its future replica may take its place.
    pub fn finish_copy(&mut self, now: Now, store: &mut Store, copy: CopyId) -> bool {
        self.sources.set_held(copy, true);
        self.feed_copies(now, store);
        store.find(copy.partition).is_some_and(|log| self.sources.is_complete(copy, store.partition(log)))
    }

    /// The appends go on, and so does the copy.
    pub fn continue_copy(&mut self, now: Now, store: &mut Store, copy: CopyId) {
        self.sources.set_held(copy, false);
        self.feed_copies(now, store);
    }

    pub(super) fn fill_futures(&mut self, now: Now, store: &mut Store) {
        self.futures.advance(&mut Context { now, store, effects: &mut self.effects }, self.core);
    }

    pub(super) fn feed_copies(&mut self, now: Now, store: &mut Store) {
        let context = &mut Context { now, store, effects: &mut self.effects };
        for read in self.sources.advance(context, &self.table, self.throttles.moves()) {
            self.read(now, store, ReadRequest::Copy(Box::new(read)));
        }
    }
}

//! The inputs of `Partitions` that concern copies of replicas on other drives of the node.

use super::Partitions;
use crate::changes::assignments::ReplicaRemoval;
use crate::copying::{CopyId, CopyMessage};
use crate::effects::Context;
use base::{Now, PartitionId};
use nvme_log::Store;

pub struct PartitionCopies<'a>(&'a mut Partitions);

impl PartitionCopies<'_> {
    pub fn of(partitions: &mut Partitions) -> PartitionCopies<'_> {
        PartitionCopies(partitions)
    }

    /// The messages and news that follow are in `PartitionOutputs::copies`.
    pub fn on_message(&mut self, now: Now, store: &mut Store, message: CopyMessage) {
        match message {
            CopyMessage::Begin { copy, source, created_at } => {
                assert!(self.0.table.token(copy.partition).is_none(), "a future replica is on another core");
                self.0.effects.retries.forget_removal(copy.partition);
                self.0.futures.begin(&mut self.0.effects, copy, source, created_at);
                self.0.fill_futures(now, store);
            }
            CopyMessage::Discard(partition) => self.discard(now, store, partition),
            CopyMessage::Abandon(partition) => self.0.futures.end(&mut self.0.effects, partition),
            CopyMessage::Answer(copy, answer) => {
                self.0.futures.on_answer(&mut Context { now, store, effects: &mut self.0.effects }, copy, *answer);
                self.0.fill_futures(now, store);
            }
            CopyMessage::Question { copy, from, future } => {
                self.0.sources.on_question(copy, from, future, self.0.throttles.moves());
                self.0.feed_copies(now, store);
            }
            CopyMessage::Forget(copy) => {
                self.0.sources.forget(store, copy);
                self.0.feed_copies(now, store);
            }
        }
    }

    /// Deletes a log that this core does not serve. A store that has stopped keeps it.
    pub fn discard(&mut self, now: Now, store: &mut Store, partition: PartitionId) {
        assert!(self.0.table.token(partition).is_none() || self.0.stopped, "the current copy is never discarded");
        drop(self.0.remove(now, store, ReplicaRemoval { partition, removed_at: i64::MAX }));
    }

    /// The caller holds the appends of the partition. Returns whether its future replica may take its place.
    pub fn finish_copy(&mut self, now: Now, store: &mut Store, copy: CopyId) -> bool {
        self.0.sources.set_held(copy, true);
        self.0.feed_copies(now, store);
        store.find(copy.partition).is_some_and(|log| self.0.sources.is_complete(copy, store.partition(log)))
    }

    /// The appends go on, and so does the copy.
    pub fn continue_copy(&mut self, now: Now, store: &mut Store, copy: CopyId) {
        self.0.sources.set_held(copy, false);
        self.0.feed_copies(now, store);
    }
}

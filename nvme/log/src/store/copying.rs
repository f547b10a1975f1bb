//! What the copy of a log to another drive needs of the two stores (dataplane/DRIVES.md#moves-between-drives).

use super::Store;
use crate::api::LogSlot;
use crate::resources::Resources;
use crate::write::acknowledge::Acknowledgements;

/// A journal commit whose flush somebody waits for.
#[derive(Clone, Copy, Debug)]
pub struct AwaitedFlush(u64);

pub struct LogCopies<'a> {
    resources: &'a mut Resources,
    acknowledgements: &'a mut Acknowledgements,
    /// The log that the cleaner works on.
    cleaned: Option<LogSlot>,
}

impl LogCopies<'_> {
    pub fn of(store: &mut Store) -> LogCopies<'_> {
        let Store { resources, acknowledgements, cleaner, .. } = store;
        LogCopies { resources, acknowledgements, cleaned: cleaner.slot() }
    }

    /// Begins no further pass over the log. Returns whether none is under way.
    pub fn pause_cleaning(&mut self, slot: LogSlot) -> bool {
        self.resources.partitions.get_mut(slot).into_iter().for_each(|log| log.set_copied(true));
        self.cleaned != Some(slot)
    }

    pub fn resume_cleaning(&mut self, slot: LogSlot) {
        self.resources.partitions.get_mut(slot).into_iter().for_each(|log| log.set_copied(false));
    }

    /// The copy takes the place of a log that had so many cuts.
    pub fn succeed(&mut self, slot: LogSlot, cuts: u64) {
        self.resources.partitions.get_mut(slot).into_iter().for_each(|log| log.succeed(cuts));
    }

    /// The flush that covers all records which are staged now.
    pub fn next_flush(&self) -> AwaitedFlush {
        let journal = &self.resources.journal;
        AwaitedFlush((journal.mark().next_sequence + u64::from(journal.has_staged())).saturating_sub(1))
    }

    /// Returns whether those records survive a power cut. If not, a store with `Durability::Cache` flushes soon.
    pub fn poll_flush(&mut self, flush: AwaitedFlush) -> bool {
        let is_flushed = self.resources.journal.commits().flushed() >= flush.0;
        if !is_flushed {
            self.acknowledgements.want_flush();
        }
        is_flushed
    }
}

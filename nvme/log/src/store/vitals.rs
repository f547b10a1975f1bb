//! Shows from outside whether a store gets its writes done. The way of an append pays nothing for that.

use super::Store;
use crate::device::device_requests::Purpose;
use nvme_plan::Token;

#[derive(Clone, Copy, Debug)]
pub enum WatchedWrites {
    /// Those that an acknowledgement waits for.
    Commits,
    /// Also those that free the journal. Producers wait for them under pressure.
    Journal,
    /// The flushes of `durability = "cache"`.
    PeriodicFlushes,
}

impl WatchedWrites {
    fn include(self, purpose: &Purpose) -> bool {
        match purpose {
            Purpose::Commit { .. } | Purpose::CommitFlush { .. } | Purpose::DirectWrite(..) => {
                !matches!(self, WatchedWrites::PeriodicFlushes)
            }
            Purpose::PeriodicFlush { .. } => !matches!(self, WatchedWrites::Commits),
            Purpose::CopyOut(..) | Purpose::Checkpoint => matches!(self, WatchedWrites::Journal),
            _ => false,
        }
    }
}

/// Follows one request to the device until it is complete, and then another one.
#[derive(Debug, Default)]
pub struct WriteWatch {
    request: Option<Token>,
    looks: u32,
}

impl WriteWatch {
    /// Returns how many earlier looks have seen the same request.
    pub fn look(&mut self, store: &Store, writes: WatchedWrites) -> u32 {
        let open =
            || store.resources.requests.open().filter(|(_, purpose)| writes.include(purpose)).map(|(token, _)| token);
        if open().any(|token| Some(token) == self.request) {
            self.looks = self.looks.saturating_add(1);
        } else {
            *self = WriteWatch { request: open().next(), looks: 0 };
        }
        self.looks
    }
}

/// Whether the store has refused an append for lack of space since the last call.
pub fn take_was_full(store: &mut Store) -> bool {
    std::mem::take(&mut store.was_full)
}

/// Takes the bytes that this core writes in a day. Its commits are paced while all cores of the drive together exceed
/// `StoreOptions::wear_budget`.
pub fn report_wear(store: &mut Store, daily_bytes: u64) {
    let is_over_budget = store.resources.requests.share().is_some_and(|share| share.report_wear(daily_bytes));
    store.resources.journal.set_paced(is_over_budget);
}

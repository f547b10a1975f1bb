//! Makes writes harmless that another broker has not answered, and may store at any later time.
//!
//! The higher delivery count wins. If a share partition read its state without such a write, it could accept a record
//! with a lower count, and the late write would make that record available again. So the counts of the write are
//! stored before the next read. A copy that arrives afterwards loses against every accept and reject.

use crate::runtime::Timers;
use crate::share::batches::combine;
use crate::share::terms::{NO_COUNT, NO_START, Progress, ShareKey};
use base::{Monotonic, SortedMap};
use std::time::Duration;

/// How long a request may still be carried out after its connection was closed.
const LATENESS_MAX: Duration = Duration::from_secs(600);
/// Kafka's number for the state of a record that may be delivered.
const AVAILABLE: i8 = 0;

#[derive(Default)]
pub(super) struct LateWrites {
    counts: SortedMap<ShareKey, Progress>,
    expiry: Timers<ShareKey>,
}

impl LateWrites {
    pub fn note(&mut self, now: Monotonic, key: &ShareKey, write: &Progress) {
        self.expire(now);
        let available: Vec<_> = write.batches.iter().copied().filter(|it| it.delivery_state == AVAILABLE).collect();
        if available.is_empty() {
            return;
        }
        let has_same_epochs =
            |it: &Progress| it.state_epoch == write.state_epoch && it.leader_epoch == write.leader_epoch;
        let earlier = self.counts.remove(key).filter(has_same_epochs).unwrap_or_default();
        let batches = combine(&earlier.batches, &available, NO_START);
        self.counts.insert(key.clone(), Progress { start: NO_START, complete_count: NO_COUNT, batches, ..*write });
        self.expiry.set(key.clone(), now + LATENESS_MAX);
    }

    /// Takes the write that has to precede a read. A read under another leader epoch needs none: it fences the old one.
    pub fn take(&mut self, now: Monotonic, key: &ShareKey, leader_epoch: i32) -> Option<Progress> {
        self.expire(now);
        self.expiry.cancel(key);
        self.counts.remove(key).filter(|write| write.leader_epoch == leader_epoch)
    }

    fn expire(&mut self, now: Monotonic) {
        while let Some(key) = self.expiry.pop_due(now) {
            self.counts.remove(&key);
        }
    }
}

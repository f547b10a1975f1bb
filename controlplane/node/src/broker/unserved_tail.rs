//! The end of the metadata log that no data plane has got. A log that lacks records grows past the data plane's offset by
//! itself, so this part does not count when the two are compared (controlplane/README.md rule 2).

use base::{Offset, WallMillis};
use quorum::LoadReport;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnservedTail {
    /// The first offset of the tail.
    pub start: Offset,
    /// When the control plane loaded a log that ended at `start`.
    pub since: WallMillis,
}

impl UnservedTail {
    /// The tail of a log that was just loaded. `stored` is that of an earlier process which served no data plane.
    pub fn at_load(stored: Option<UnservedTail>, log_end: Offset, log: &LoadReport, now: WallMillis) -> UnservedTail {
        stored.filter(|stored| stored.is_in(log)).unwrap_or(UnservedTail { start: log_end, since: now })
    }

    /// Each process begins an epoch. A log that an operator has restored since has older records at this offset.
    fn is_in(&self, log: &LoadReport) -> bool {
        log.epoch_starts.get(&self.start).is_some_and(|appended_at| *appended_at >= self.since)
    }
}

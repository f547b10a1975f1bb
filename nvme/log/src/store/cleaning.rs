//! The functions of `Store` with which its owner drives the cleaner.

use super::Store;
use crate::api::LogSlot;
use crate::cleaning::PassOptions;
use base::{Now, Work};

impl Store {
    /// Looks for the log that the cleaner should clean next, at some logs in each turn. `LogEvent::Surveyed` follows.
    pub fn survey_logs(&mut self) {
        self.cleaner.survey(&mut self.resources);
    }

    /// Begins a pass over what `Partition::cleanable` allows now. `LogEvent::Cleaned` follows. Returns false if a pass
    /// is under way, the store stops, or the log has nothing to clean or is being truncated.
    pub fn clean(&mut self, now: Now, slot: LogSlot, options: PassOptions) -> bool {
        !self.truncations.is_running(slot) && self.cleaner.begin(now, slot, options, &self.resources)
    }

    /// Changes `PassOptions::bytes_per_second` of the pass under way.
    pub fn limit_cleaning(&mut self, bytes_per_second: Option<u64>) {
        self.cleaner.limit(bytes_per_second);
    }

    /// The next job of a pass, for a helper thread. The owner asks after each `poll_background`.
    pub fn take_cleaner_job(&mut self) -> Option<Box<dyn Work>> {
        self.cleaner.take_job()
    }

    /// The job has run.
    pub fn on_cleaner_job(&mut self, work: Box<dyn Work>) {
        self.cleaner.on_job(work);
    }
}

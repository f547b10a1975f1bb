//! Counts what a run has compared and what its clients received.

use base::SortedMap;

/// Counts what a run did. A run that did nothing must fail.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    pub acknowledged: u64,
    pub served: u64,
    pub served_bytes: u64,
    pub retries: u64,
    pub duplicates: u64,
    pub reconnects: u64,
    pub refused: SortedMap<i16, u64>,
    pub fetches: u64,
    pub fetch_errors: SortedMap<i16, u64>,
    pub deleted_records: u64,
    pub forwarded: u64,
    /// Answers to offset requests by time that were checked.
    pub times_checked: u64,
    pub largest_times_checked: u64,
    pub append_times_checked: u64,
    pub audited_batches: u64,
    pub sequences_checked: u64,
    pub epochs_checked: u64,
    pub retention_checked: u64,
    /// Records of compacted topics that an audit has found to be missing, and superseded.
    pub removals_checked: u64,
    pub empty_batches_served: u64,
}

impl Stats {
    /// The counts that only compacted topics raise, by name.
    pub fn list_of_compaction(&self) -> [(&'static str, u64); 2] {
        [("removed records audited", self.removals_checked), ("empty batches served", self.empty_batches_served)]
    }

    /// The other counts by name.
    pub fn list(&self) -> Vec<(&'static str, u64)> {
        let refused = |code: i16| self.refused.get(&code).copied().unwrap_or_default();
        vec![
            ("batches acknowledged", self.acknowledged),
            ("batches served", self.served),
            ("batches sent again", self.retries),
            ("duplicates answered", self.duplicates),
            ("refusals for want of a leader", refused(6)),
            ("refusals for the storage", refused(56)),
            ("DeleteRecords answered", self.deleted_records),
            ("requests forwarded", self.forwarded),
            ("answers by time compared", self.times_checked),
            ("answers of the largest time compared", self.largest_times_checked),
            ("append times compared", self.append_times_checked),
            ("batches audited", self.audited_batches),
            ("sequences audited", self.sequences_checked),
            ("epochs audited", self.epochs_checked),
            ("retention audited", self.retention_checked),
        ]
    }
}

//! What a pass has to know about a log before it reads any batch.

use base::{IdMap, Offset, ProducerEpoch, ProducerId, WallMillis};
use std::ops::Range;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct CompactionPlan {
    /// The offsets whose keys remove older records. Earlier passes have cleaned the offsets below them.
    pub dirty: Range<Offset>,
    /// The batch that ends here remains even if it is empty, so that a consumer's position reaches the high watermark.
    pub high_watermark: Offset,
    /// The time of the pass. New delete horizons count from it.
    pub now: WallMillis,
    /// Delete horizons up to this time have passed. It is `now`, unless the wall clock was set forward.
    pub deletion_time: WallMillis,
    /// `delete.retention.ms`.
    pub delete_retention: Duration,
    /// The producers that the partition still knows.
    pub producers: IdMap<ProducerId, LastOfProducer>,
    pub aborted: Vec<AbortedTransaction>,
    /// The most bytes that one compressed batch may inflate to.
    pub inflate_max: usize,
    pub keys: KeyBudget,
}

/// The memory for finding duplicates, and how many records it has to serve.
#[derive(Clone, Copy, Debug)]
pub struct KeyBudget {
    /// This pass's part of `log.cleaner.dedupe.buffer.size`.
    pub bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`: the share of the map's slots that may be in use.
    pub load_factor: f64,
    /// Upper bounds for the number of records below the dirty offsets, and within them.
    pub clean_records: u64,
    pub dirty_records: u64,
    /// The key of the hash function. It is random, so that a client cannot choose two keys with the same hash.
    pub secret: (u64, u64),
}

/// What a producer wrote last. That batch remains even if it is empty, so that the log keeps the producer's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastOfProducer {
    /// The batch with this last offset. It has the producer's last sequence.
    Batch(Offset),
    /// The producer has written no records in its present epoch. Its transaction markers have the epoch.
    Markers(ProducerEpoch),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer: ProducerId,
    pub first: Offset,
    pub marker: Offset,
}

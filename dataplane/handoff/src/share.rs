//! What the core of a share consumer's connection asks the cores of its share partitions
//! (dataplane/FETCH.md#share-partitions).

use crate::entry::{EntryIndex, PendingRequestId};
use crate::error::FetchError;
use base::{Monotonic, PartitionId};
use settings::DeliverySettings;
use std::ops::Range;
use std::sync::Arc;

/// The sender of one ShareFetch or ShareAcknowledge request. Each request has an `Arc` of its own, which its outcomes
/// bring back.
#[derive(Debug)]
pub struct ShareConsumer {
    /// The same for all requests of a connection, which has one of them under way at most.
    pub connection: PendingRequestId,
    pub group: Arc<str>,
    pub member: Arc<str>,
    pub session: ShareSessionNumber,
    pub settings: DeliverySettings,
    /// The request adds partitions to its session. The group may have been empty before, and may have new offsets.
    pub adds_partitions: bool,
}

#[derive(Debug)]
pub enum ShareCommand {
    /// The outcome comes when the share coordinator has stored the new states. The ranges ascend.
    Acknowledge { consumer: Arc<ShareConsumer>, partition: PartitionId, ranges: Vec<AcknowledgedRange> },
    /// Asks what the share partitions could deliver, and loads them if necessary. Changes are reported until `Unwatch`.
    Watch { consumer: Arc<ShareConsumer>, bytes_min: u32, entries: Vec<(EntryIndex, PartitionId)> },
    /// This command has no outcome.
    Unwatch { consumer: Arc<ShareConsumer>, entries: Vec<(EntryIndex, PartitionId)> },
    /// Releases acquired records in all share partitions of the group. This command has no outcome.
    Release { group: Arc<str>, holder: LockHolder },
    /// The group has no session on this node. Its share partitions leave the memory. This command has no outcome.
    Retire { group: Arc<str> },
}

/// Rises with each share session that the node opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareSessionNumber(pub u64);

/// A member whose session has ended.
#[derive(Clone, Debug)]
pub struct LockHolder {
    pub member: Arc<str>,
    /// The member keeps the records of later sessions, whose commands may overtake the release from another core.
    pub session: ShareSessionNumber,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcknowledgedRange {
    pub offsets: Range<i64>,
    pub kind: AcknowledgeKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeKind {
    /// The consumer has found no record at these offsets.
    Gap,
    Accept,
    Release,
    Reject,
    /// The acquisition lock begins anew (KIP-1222).
    Renew,
}

/// Reads the next records of one watched share partition, and acquires them.
#[derive(Debug)]
pub struct ShareAcquire {
    pub consumer: Arc<ShareConsumer>,
    pub index: EntryIndex,
    pub partition: PartitionId,
    pub limits: AcquireLimits,
    /// When the request began to acquire. All its partitions share one wait for remote records.
    pub began: Monotonic,
}

/// What is left of the limits of a ShareFetch.
#[derive(Clone, Copy, Debug)]
pub struct AcquireLimits {
    pub records_max: u32,
    /// The mode `record_limit` (KIP-1206). In the other mode, the last batch is acquired whole.
    pub is_exact: bool,
    /// New records form in-flight batches of at least this many.
    pub batch_size: u32,
    pub bytes_max: u32,
    /// The response has no records yet, so its first batch may exceed `bytes_max`.
    pub is_first: bool,
    /// Bytes that the outcome may have in memory.
    pub ready_max: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: Range<i64>,
    pub delivery_count: i16,
}

impl AcquiredRange {
    /// The records of one acquisition.
    pub fn count(ranges: &[AcquiredRange]) -> u32 {
        ranges.iter().map(|range| (range.offsets.end - range.offsets.start) as u32).sum()
    }
}

/// What a share partition could deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareSupply {
    /// It is being loaded, or has reached its limit of record locks.
    Blocked,
    /// Counted up to `bytes_min` of the request.
    Bytes(u32),
    /// This ends the watch.
    Failed(ShareError),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareError {
    Log(FetchError),
    /// An acknowledgement names a share partition that is not in memory.
    NotLoaded,
    /// An acknowledgement names a record that nobody holds.
    NotAcquired,
    AcquiredByAnother,
    /// An acknowledgement names an offset after all that were delivered.
    NeverDelivered,
    RenewDisabled,
    /// `network.share_budget` is used up.
    NoMemory,
    /// The share coordinator cannot be reached, or is loading.
    CoordinatorAway,
    /// The share coordinator knows a newer leader epoch or state epoch.
    Fenced,
    /// The share coordinator has answered with another of Kafka's error codes.
    Refused(i16),
}

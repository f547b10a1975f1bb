//! One partition of a Fetch: what is asked, and what is found. Commands and outcomes both carry these.

use crate::entry::EntryIndex;
use crate::error::FetchError;
use crate::leading::LeaderOffsets;
use crate::published_offsets::PublishedOffsets;
use arena::{BufferRef, Parcel};
use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionId, ProducerId};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct FetchEntry {
    pub index: EntryIndex,
    pub partition: PartitionId,
    /// The leader epoch that the client knows. `None` skips the check.
    pub current_epoch: Option<LeaderEpoch>,
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub offset: Offset,
    /// The log start of a follower. Negative for a consumer.
    pub log_start: Offset,
    /// `None` if the client sent a negative limit. That is an error if there are records.
    pub bytes_max: Option<u32>,
}

/// A range of stored records. Only the core that owns the partition understands `location`. For up to 60 s, the range
/// keeps a deleted extent from being reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredRange {
    pub owner: CoreId,
    pub partition: PartitionId,
    /// Bytes of the range.
    pub length: u32,
    /// An extent with its tenancy, position and checksum, or a position in the log or in a remote segment. The last
    /// number counts the bytes that the reader already has.
    pub location: [u64; 6],
}

impl StoredRange {
    /// The range without its first `bytes`.
    pub fn after(&self, bytes: u32) -> StoredRange {
        let mut rest = *self;
        rest.length -= bytes;
        rest.location[5] += u64::from(bytes);
        rest
    }

    /// The first `bytes` of the range.
    #[inline]
    pub fn first(&self, bytes: u32) -> StoredRange {
        assert!(bytes <= self.length, "{bytes} of {} bytes", self.length);
        StoredRange { length: bytes, ..*self }
    }

    /// Extends this range by `next` if `next` begins where this range ends. Returns whether it did.
    pub fn join(&mut self, next: &StoredRange) -> bool {
        let same =
            self.owner == next.owner && self.partition == next.partition && self.location[..5] == next.location[..5];
        let follows = same && self.location[5] + u64::from(self.length) == next.location[5];
        if follows {
            self.length += next.length;
        }
        follows
    }
}

#[derive(Debug)]
pub struct FetchedPartition {
    pub index: EntryIndex,
    pub result: Result<FetchedRecords, FetchError>,
}

/// The answer for one partition. Its offsets were read before its records (dataplane/README.md rule 13).
#[derive(Debug, Default)]
pub struct FetchedRecords {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    /// Aborted transactions in the records that were read: their producers and first offsets. Only with
    /// `read_committed`.
    pub aborted: Vec<(ProducerId, Offset)>,
    /// Where the follower's log diverges from the leader's: the epoch, and its end offset (KIP-595).
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// The first bytes of the answer, in memory and with verified checksums.
    pub ready: Vec<Parcel>,
    /// Describes `ready`, and may name further bytes, also if `ready` is empty. If the client does not read now, the
    /// session drops the bytes and asks for them again later.
    pub again: Option<StoredRange>,
    /// The stored ranges after `again`. The session reads them with `ReadWindow` while the client takes the bytes.
    pub rest: Vec<StoredRange>,
    /// Bytes of `again` and `rest` together. The last batches may end above the limits.
    pub bytes: u32,
    /// Length of the first batch, which a response has whole or not at all. If none of it was read, this may also count
    /// the batches that share its checksum, up to the limits.
    pub first_batch: u32,
    /// The fetch must not wait for more bytes, because these begin in an older segment than the last visible record.
    pub ends_wait: bool,
    /// The follower's session gets `Outcome::FollowerNews` when the partition changes.
    pub is_watched: bool,
    /// A follower has asked for records that only tiered storage has. It gets an error, but with the offsets.
    pub is_moved_to_tier: bool,
    /// The consumer gets no records, and should read from this broker.
    pub preferred_replica: Option<NodeId>,
    /// For a consumer: where the core shows the offsets of the partition from now on.
    pub published: Option<Arc<PublishedOffsets>>,
}

impl FetchedRecords {
    /// An answer without records.
    pub fn of_offsets(offsets: LeaderOffsets) -> FetchedRecords {
        let LeaderOffsets { high_watermark, last_stable_offset, log_start } = offsets;
        FetchedRecords { high_watermark, last_stable_offset, log_start, ..FetchedRecords::default() }
    }

    pub fn offsets(&self) -> LeaderOffsets {
        let FetchedRecords { high_watermark, last_stable_offset, log_start, .. } = *self;
        LeaderOffsets { high_watermark, last_stable_offset, log_start }
    }

    /// The same answer for a further consumer. `ready` are the opened bytes of this one, which has no others.
    pub fn shared(&self, ready: &[BufferRef]) -> FetchedRecords {
        assert!(self.rest.is_empty(), "only records in memory are shared");
        FetchedRecords {
            aborted: self.aborted.clone(),
            ready: ready.iter().map(|bytes| bytes.clone().into_parcel()).collect(),
            rest: Vec::new(),
            published: None,
            ..*self
        }
    }

    /// Gives the memory of `ready` back. The bytes are read again when the response is sent.
    pub fn release_memory(&mut self) {
        if let Some(again) = self.again.take() {
            self.ready = Vec::new();
            self.rest.insert(0, again);
        }
    }
}

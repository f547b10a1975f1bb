//! One partition's log. Its state is the result of all its journal records in order (nvme/README.md rule 2): `append`
//! and `apply` run when a record is staged, and again when a recovery replays the record.

pub mod cleanable;
pub mod cleaned;
pub mod epochs;
pub mod extent;
pub mod log_bytes;
pub mod parts;
pub mod pending_records;
pub mod producers;
pub mod segments;
pub mod tail;

mod durable_end;
mod producer_snapshots;

use crate::config::LogConfig;
use crate::journal::commit_effects::FreedExtent;
use crate::write::sum::Sum;
use arena::BufferRef;
use base::{Offset, PartitionId, Position, Random, ShardId, WallMillis};
use batch::BatchHeader;
use cleanable::CleanableRange;
use cleaned::CleanedPart;
use durable_end::DurableEnd;
use epochs::EpochTable;
use extent::{DirectWrite, Extent};
use log_bytes::LogBytes;
use nvme_format::Malformed;
use nvme_format::blob::{PartitionBlob, ProducerSnapshot, Segment};
use nvme_format::decisions::Continuity;
use nvme_format::directory::BlobPlace;
use nvme_format::record::{AppendDirect, AppendFacts, Cleaned, JournalChange, Link, Truncated, Version};
use parts::LogParts;
use pending_records::PendingRecords;
use producer_snapshots::ProducerSnapshots;
use producers::{ProducerTable, Transactions};
use segments::Segments;
use tail::TailBytes;

#[derive(Default)]
pub struct Partition {
    id: PartitionId,
    shard: ShardId,
    /// Version after the last change.
    version: Version,
    created_at: i64,
    log_start: Offset,
    end: Offset,
    durable: DurableEnd,
    high_watermark: Offset,
    epochs: EpochTable,
    parts: LogParts,
    producers: ProducerTable,
    snapshots: ProducerSnapshots,
    transactions: Transactions,
    dirty_offset: Option<Offset>,
    largest_batch: u32,
    /// Records from this offset on may be lost.
    suspect: Option<Offset>,

    // What follows is not part of checkpoints.
    config: LogConfig,
    pending: PendingRecords,
    /// The newest append in the commit that is being built, and the offset behind it.
    staged: Option<(Version, Offset)>,
    /// The partition has changed since its newest blob. A blob is the partition's state in a checkpoint.
    changed: bool,
    /// Where the newest blob is.
    blob: Option<BlobPlace>,
    /// The newest high watermark in the journal, and whether another is about to be written.
    journaled_high_watermark: Offset,
    high_watermark_queued: bool,
    /// Records that were appended since the last flush for `flush.messages`.
    unflushed_records: u64,
}

impl Partition {
    pub(crate) fn new(id: PartitionId, shard: ShardId, version: Version, created_at: i64) -> Partition {
        Partition { id, shard, version, created_at, parts: LogParts::new(id), changed: true, ..Partition::default() }
    }

    pub fn id(&self) -> PartitionId {
        self.id
    }

    pub fn shard(&self) -> ShardId {
        self.shard
    }

    pub(crate) fn version(&self) -> Version {
        self.version
    }

    /// The offset of the partition's creation in the metadata log.
    pub fn created_at(&self) -> i64 {
        self.created_at
    }

    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn durable_end(&self) -> Offset {
        self.durable.offset()
    }

    /// The last high watermark that was recorded or recovered. The true one may be higher.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub fn epochs(&self) -> &EpochTable {
        &self.epochs
    }

    pub fn producers(&self) -> &ProducerTable {
        &self.producers
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    pub(crate) fn snapshots(&self) -> impl DoubleEndedIterator<Item = &ProducerSnapshot> {
        self.snapshots.iter()
    }

    /// The first offset that consumers of committed records may not read: that of an open transaction, or of one whose
    /// end is not below the high watermark. It is never below the log start.
    pub fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        self.transactions.first_unstable(&self.producers, high_watermark).map(|first| first.max(self.log_start))
    }

    /// The size of the log as Kafka counts it.
    pub fn size(&self) -> u64 {
        self.parts.size()
    }

    /// Whether `offset` lies in the cleaned part, or in an older segment than `other`.
    pub fn is_in_older_segment(&self, offset: Offset, other: Offset) -> bool {
        offset < self.parts.appended_segments().base_of(other)
    }

    /// The segments, oldest first, each with its size as clients see it.
    pub fn segments(&self) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        self.parts.segments()
    }

    /// The extents of both parts of the log.
    pub fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.parts.extents()
    }

    /// The first offset whose keys no pass of the cleaner has read.
    pub fn dirty_offset(&self) -> Offset {
        self.dirty_offset.unwrap_or(self.log_start)
    }

    /// What a pass of the cleaner may clean now. `None` if the log is not compacted.
    pub fn cleanable(&self, now: WallMillis) -> Option<CleanableRange> {
        let config = self.config.compaction.filter(|_| self.suspect.is_none())?;
        let stable = self.first_unstable(self.high_watermark).unwrap_or(self.high_watermark).min(self.high_watermark);
        Some(CleanableRange::new(self.segments(), self.dirty_offset()..stable, (&config, &self.transactions), now))
    }

    /// Offset from which on records may be lost. The partition refuses appends until the loss is repaired or accepted.
    pub fn suspect_from(&self) -> Option<Offset> {
        self.suspect
    }

    /// The bytes of the appended part.
    pub fn bytes(&self) -> &LogBytes {
        self.parts.bytes()
    }

    pub(crate) fn bytes_mut(&mut self) -> &mut LogBytes {
        self.parts.bytes_mut()
    }

    pub(crate) fn parts(&self) -> &LogParts {
        &self.parts
    }

    pub(crate) fn parts_mut(&mut self) -> &mut LogParts {
        &mut self.parts
    }

    /// Records that wait for a direct write.
    pub(crate) fn pending(&self) -> &PendingRecords {
        &self.pending
    }

    pub(crate) fn pending_mut(&mut self) -> &mut PendingRecords {
        &mut self.pending
    }

    pub(crate) fn config(&self) -> &LogConfig {
        &self.config
    }

    pub(crate) fn configure(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Moves the partition on to a new version, and returns the link for the record of the change.
    fn link(&mut self, version: Version) -> Link {
        let link = Link { partition: self.id, previous: self.version, version };
        self.version = version;
        self.changed = true;
        link
    }

    /// The size of the largest batch so far.
    pub(crate) fn largest_batch(&self) -> u64 {
        self.largest_batch.into()
    }

    /// Decides about the segment of the next batch, and returns what its record says. `append` or `append_direct`
    /// follows.
    pub(crate) fn begin_append(
        &mut self,
        version: Version,
        header: &BatchHeader,
        appended_at: WallMillis,
        random: &mut Random,
    ) -> (Link, AppendFacts) {
        let position = self.bytes().end();
        let rolls = self.parts.appended_segments().rolls(header, position, &self.config, &self.transactions);
        if rolls {
            let most = self.config.segment_jitter.as_millis().min(i64::MAX as u128 / 2) as u64;
            self.parts.appended_segments_mut().set_jitter(random.below(most + 1) as i64);
        }
        let tenancy = self.bytes().extents().back().expect("an extent was taken").state().tenancy;
        let facts = AppendFacts { rolls, previous_end: self.end, appended_at, position: Position(position), tenancy };
        (self.link(version), facts)
    }

    /// Appends a batch with this sum at the end of the log. `bytes` and `place` are the same bytes.
    pub(crate) fn append(&mut self, header: &BatchHeader, summed: (&[u8], Sum), place: TailBytes, facts: &AppendFacts) {
        self.note_batch(header, facts.rolls, facts.appended_at);
        self.bytes_mut().append(header, summed, place);
    }

    /// As `append`, for a batch whose whole blocks the caller writes now.
    pub(crate) fn append_direct(
        &mut self,
        header: &BatchHeader,
        (bytes, sum): (BufferRef, Sum),
        facts: &AppendFacts,
    ) -> DirectWrite {
        self.note_batch(header, facts.rolls, facts.appended_at);
        self.bytes_mut().append_direct(header, bytes, sum)
    }

    /// The record of an append is in the commit that is being built. Returns whether it is the first of this partition.
    pub(crate) fn on_append_staged(&mut self, version: Version, up_to: Offset) -> bool {
        self.staged.replace((version, up_to)).is_none()
    }

    /// The commit that was being built is closed, and its bytes are in this buffer. Returns the version of the newest
    /// append in it, and the offset behind that append.
    pub(crate) fn on_commit_closed(&mut self, buffer: &BufferRef) -> Option<(Version, Offset)> {
        self.bytes_mut().on_commit_closed(buffer);
        self.staged.take()
    }

    /// Notes everything about a batch except its bytes, which follow. `rolls`: it starts a segment.
    fn note_batch(&mut self, header: &BatchHeader, rolls: bool, appended_at: WallMillis) {
        let position = self.bytes().end();
        if rolls {
            self.parts.appended_segments_mut().roll(header.base_offset, position);
        }
        if self.snapshots.is_due(position, rolls) {
            self.take_snapshot(header.base_offset);
        }
        self.parts.appended_segments_mut().note_batch(header, appended_at);
        self.epochs.start(header.partition_leader_epoch, header.base_offset);
        if self.producers.note(header) {
            self.transactions.begin(header.base_offset, appended_at);
        }
        self.largest_batch = self.largest_batch.max(header.size);
        self.unflushed_records += header.records_count.max(0) as u64;
        self.end = header.next_offset();
    }

    fn take_snapshot(&mut self, offset: Offset) {
        let segment = self.parts.appended_segments().active();
        let snapshot = ProducerSnapshot {
            offset,
            position: Position(self.bytes().end()),
            largest_timestamp: segment.largest_timestamp,
            offset_of_largest: segment.offset_of_largest,
            producers: self.producers.states(),
        };
        self.snapshots.add(snapshot, self.parts.appended_segments());
    }

    /// Makes a change that is not an append. Returns the link for its record, and the extents that it freed.
    pub(crate) fn change(&mut self, version: Version, change: &JournalChange<'_>) -> (Link, Vec<FreedExtent>) {
        (self.link(version), self.apply(change))
    }

    fn apply(&mut self, change: &JournalChange<'_>) -> Vec<FreedExtent> {
        match change {
            JournalChange::AppendInline { .. } | JournalChange::AppendDirect { .. } => {
                unreachable!("appends have functions of their own")
            }
            JournalChange::Created { created_at } => self.created_at = *created_at,
            JournalChange::Deleted => return self.restart(self.end),
            JournalChange::ExtentTaken(taken) => self.bytes_mut().take_extent(taken),
            JournalChange::ExtentFreed { tenancy, .. } => return self.bytes_mut().delete_extent(*tenancy),
            JournalChange::Truncated(truncated) => return self.truncate(truncated),
            JournalChange::LogStartMoved { to } => return self.move_log_start(*to),
            JournalChange::Restarted { at } => return self.restart(*at),
            JournalChange::EpochStarted { epoch, offset } => self.epochs.start(*epoch, *offset),
            JournalChange::HighWatermark { offset } => {
                self.advance_high_watermark(*offset);
                self.journaled_high_watermark = *offset;
            }
            JournalChange::TransactionEnded(ended) => {
                if let Some(first) = self.producers.end_transaction(ended) {
                    self.transactions.end(ended, first, self.producers.first_open());
                }
            }
            JournalChange::DirtyOffset { offset } => self.dirty_offset = Some(*offset),
            JournalChange::Moved { .. } => {}
            JournalChange::LossAccepted { end } => {
                self.suspect = None;
                self.high_watermark = self.high_watermark.min(*end);
            }
            JournalChange::GivenUp { tenancy, ranges } => self.parts.give_up(*tenancy, ranges),
            JournalChange::Cleaned(cleaned) => return self.swap(cleaned),
            JournalChange::Rejoined => {
                self.snapshots = ProducerSnapshots::default();
                return self.parts.rejoin();
            }
        }
        Vec::new()
    }

    /// Replaces the records below the end of the new cleaned part.
    fn swap(&mut self, cleaned: &Cleaned) -> Vec<FreedExtent> {
        self.dirty_offset = Some(cleaned.dirty_offset.max(self.log_start));
        self.advance_high_watermark(cleaned.log.end);
        self.transactions.on_cleaned(cleaned);
        self.snapshots.delete_before(cleaned.log.end);
        self.parts.swap(self.id, &cleaned.log)
    }

    /// Removes all records, also those that wait for a direct write. The log goes on at an offset.
    fn restart(&mut self, at: Offset) -> Vec<FreedExtent> {
        let mut freed = self.pending.cancel();
        self.snapshots = ProducerSnapshots::default();
        self.epochs = EpochTable::default();
        self.producers = ProducerTable::default();
        self.transactions = Transactions::default();
        (self.log_start, self.end, self.high_watermark) = (at, at, at);
        self.durable.reset(at);
        self.staged = None;
        self.dirty_offset = None;
        freed.append(&mut self.parts.restart(at));
        freed
    }

    fn move_log_start(&mut self, to: Offset) -> Vec<FreedExtent> {
        if to <= self.log_start {
            return Vec::new();
        }
        self.log_start = to;
        let freed = self.parts.delete_before(to, self.end);
        if to >= self.end {
            self.snapshots = ProducerSnapshots::default();
            self.take_snapshot(to);
        }
        self.epochs.delete_before(to);
        self.transactions.delete_before(to);
        self.snapshots.delete_before(to);
        self.high_watermark = self.high_watermark.max(to);
        self.dirty_offset = self.dirty_offset.map(|dirty| dirty.max(to));
        freed
    }

    /// Removes everything from an offset on (nvme/README.md rule 11).
    fn truncate(&mut self, truncated: &Truncated) -> Vec<FreedExtent> {
        let to = truncated.to;
        self.end = to;
        self.durable.truncate(self.version, to);
        self.staged = self.staged.map(|(version, up_to)| (version, up_to.min(to)));
        self.epochs.truncate(to);
        self.producers.truncate(to, &truncated.producers);
        self.transactions.truncate(to);
        self.snapshots.truncate(to);
        self.high_watermark = self.high_watermark.min(to);
        self.dirty_offset = self.dirty_offset.map(|dirty| dirty.min(to));
        self.parts.truncate(truncated)
    }

    /// The append with this version is durable. Returns the new durable end if it rose.
    pub(crate) fn on_append_durable(&mut self, version: Version, up_to: Offset) -> Option<Offset> {
        self.durable.advance(version, up_to, self.end)
    }

    pub(crate) fn on_truncation_durable(&mut self, version: Version) {
        self.durable.on_truncation_durable(version);
    }

    /// Returns whether so many records were appended that `flush.messages` asks for a flush, and begins to count again.
    pub(crate) fn takes_flush(&mut self) -> bool {
        let due = self.config.flush_messages.is_some_and(|messages| self.unflushed_records >= messages);
        if due {
            self.unflushed_records = 0;
        }
        due
    }

    /// Raises the high watermark, but never above the end of the log.
    fn advance_high_watermark(&mut self, offset: Offset) {
        let offset = offset.min(self.end);
        if offset > self.high_watermark {
            self.high_watermark = offset;
            self.transactions.on_high_watermark(offset);
        }
    }

    /// Raises the high watermark. Returns whether the caller has to queue the partition, so that its high watermark
    /// gets into the journal.
    pub(crate) fn note_high_watermark(&mut self, offset: Offset) -> bool {
        self.advance_high_watermark(offset);
        let queue = !self.high_watermark_queued && self.high_watermark > self.journaled_high_watermark;
        self.high_watermark_queued |= queue;
        queue
    }

    /// The partition was queued, and its turn has come. Returns the high watermark if the journal does not have it yet.
    pub(crate) fn take_queued_high_watermark(&mut self) -> Option<Offset> {
        self.high_watermark_queued = false;
        (self.high_watermark > self.journaled_high_watermark).then_some(self.high_watermark)
    }

    /// Forgets producers that wrote nothing since `before`. Returns their number.
    pub(crate) fn expire_producers(&mut self, before: WallMillis) -> usize {
        let expired = self.producers.expire(before);
        self.changed |= expired > 0;
        expired
    }

    /// Returns whether the partition changed since its last blob.
    pub(crate) fn is_changed(&self) -> bool {
        self.changed
    }

    /// Makes the next checkpoint contain a new blob, even if nothing changes.
    pub(crate) fn mark_changed(&mut self) {
        self.changed = true;
    }

    /// The place of the last blob.
    pub(crate) fn blob(&self) -> Option<BlobPlace> {
        self.blob
    }

    pub(crate) fn set_blob(&mut self, place: BlobPlace) {
        self.blob = Some(place);
    }

    /// Returns the present state for a checkpoint. `staged` is the buffer of the commit that is being built.
    pub(crate) fn take_blob(&mut self, staged: &[u8]) -> PartitionBlob {
        self.changed = false;
        self.to_blob(staged)
    }

    /// Drops older producer snapshots, which take most of the space in a checkpoint. Returns whether there were any.
    pub(crate) fn drop_older_snapshots(&mut self) -> bool {
        let dropped = self.snapshots.drop_older();
        self.changed |= dropped;
        dropped
    }

    pub(crate) fn to_blob(&self, staged: &[u8]) -> PartitionBlob {
        let (tail, tail_bytes) = self.bytes().checkpoint_tail(staged);
        PartitionBlob {
            id: self.id,
            version: self.version,
            created_at: self.created_at,
            log_start: self.log_start,
            end: self.end,
            end_position: Position(self.bytes().end()),
            high_watermark: self.high_watermark,
            epochs: self.epochs.starts().to_vec(),
            segments: self.parts.appended_segments().iter().copied().collect(),
            extents: self.bytes().extents().iter().map(Extent::to_state).collect(),
            producers: self.producers.states(),
            snapshots: self.snapshots.iter().cloned().collect(),
            aborted: self.transactions.all_aborted().to_vec(),
            begun: self.transactions.begun(),
            ended: self.transactions.ended().to_vec(),
            dirty_offset: self.dirty_offset,
            cleaned: self.parts.cleaned().map(|cleaned| cleaned.to_log(self.parts.appended_from())),
            largest_batch: self.largest_batch,
            suspect: self.suspect,
            tail,
            tail_bytes,
        }
    }

    /// Returns the partition that a blob describes. `place` is where a checkpoint has the blob, if any.
    pub(crate) fn from_blob(
        blob: PartitionBlob,
        shard: ShardId,
        place: Option<BlobPlace>,
    ) -> Result<Partition, Malformed> {
        let cleaned = blob.cleaned.map(|log| CleanedPart::new(blob.id, &log));
        let bytes = LogBytes::from_checkpoint(blob.id, blob.end_position.0, blob.extents, &blob.tail, blob.tail_bytes)?;
        let mut partition = Partition {
            log_start: blob.log_start,
            end: blob.end,
            high_watermark: blob.high_watermark,
            journaled_high_watermark: blob.high_watermark,
            epochs: EpochTable::from_starts(blob.epochs),
            parts: LogParts::from_checkpoint(cleaned, Segments::from_list(blob.segments).ok_or(Malformed)?, bytes),
            producers: ProducerTable::from_states(blob.producers),
            snapshots: ProducerSnapshots::from_list(blob.snapshots),
            transactions: Transactions::new(blob.aborted, blob.ended, &blob.begun),
            dirty_offset: blob.dirty_offset,
            largest_batch: blob.largest_batch,
            suspect: blob.suspect,
            changed: place.is_none(),
            blob: place,
            ..Partition::new(blob.id, shard, blob.version, blob.created_at)
        };
        partition.durable.reset(blob.end);
        Ok(partition)
    }

    /// Gives the recovered partition to a shard. Its next checkpoint is written there.
    pub(crate) fn move_to(&mut self, shard: ShardId) {
        if self.shard != shard {
            (self.shard, self.blob, self.changed) = (shard, None, true);
        }
    }

    /// Returns whether a replayed append continues the log.
    pub(crate) fn is_continued_by(&self, facts: &AppendFacts) -> bool {
        let active = self.bytes().active_extent().filter(|extent| extent.state().tenancy == facts.tenancy);
        active.is_some_and(|extent| extent.end() == facts.position.0)
            && facts.position.0 == self.bytes().end()
            && facts.previous_end == self.end
    }

    /// Appends the batches of a replayed direct write. `remainder` holds the bytes that are not on the device. Returns
    /// false if the write does not fit the extent.
    pub(crate) fn append_replayed(
        &mut self,
        headers: &[BatchHeader],
        facts: &AppendFacts,
        done: &AppendDirect<'_>,
        remainder: &BufferRef,
    ) -> bool {
        if !self.bytes_mut().replay_direct(headers, done) {
            return false;
        }
        for (number, header) in headers.iter().enumerate() {
            self.note_batch(header, facts.rolls && number == 0, facts.appended_at);
            self.bytes_mut().replay_batch(header, done.direct_from.0 + done.direct_len, remainder);
        }
        true
    }

    /// The change with this version was replayed from the journal, so it is durable.
    pub(crate) fn on_replayed(&mut self, version: Version) {
        (self.version, self.changed) = (version, true);
        self.durable.reset(self.end);
    }

    /// Notes which records may be lost, as the recovery decided.
    pub(crate) fn note_continuity(&mut self, continuity: Continuity) {
        let suspect = match continuity {
            Continuity::Proven | Continuity::SuspectAsBefore => return,
            Continuity::SuspectFromEnd => self.end,
            Continuity::SuspectFromStart => Offset::ZERO,
        };
        (self.suspect, self.changed) = (Some(suspect), true);
    }

    /// Gives up all records, because none of them can be trusted.
    pub(crate) fn lose_everything(&mut self) {
        let log_start = self.log_start;
        self.restart(self.end);
        (self.suspect, self.changed) = (Some(log_start), true);
    }
}

//! One partition's log. Its state is the result of all its journal records in order (nvme/README.md rule 2): `append`
//! and `changes::make` run when a record is staged, and again when a recovery replays the record.

pub mod changes;
pub mod cleanable;
pub mod epochs;
pub mod extent;
pub(crate) mod layout;
pub mod parcel;
pub mod pending_records;
pub(crate) mod producer_state;
pub mod recovery;
pub mod restart_state;
pub mod state_size;
pub mod stored;
pub mod tiered;

mod durable_end;

use crate::config::{LogConfig, ReserveUse};
use crate::journal::commit_effects::FreedExtent;
use crate::space::growth::ExtentGrowth;
use crate::space::reserves::CompactedBytes;
use crate::write::sum::Sum;
use arena::BufferRef;
use base::{Offset, PartitionId, Position, ProducerId, Random, ShardId, WallMillis};
use batch::BatchHeader;
use cleanable::CleanableRange;
use durable_end::DurableEnd;
use epochs::EpochTable;
use extent::{DirectWrite, Extent};
use layout::log_bytes::LogBytes;
use layout::parts::LogParts;
use layout::segments::empty_segment;
use layout::tail::TailBytes;
use nvme_format::blob::Segment;
use nvme_format::record::{AppendFacts, Link, Version};
use pending_records::PendingRecords;
use producer_state::history::History;
use producer_state::producers::ProducerTable;
use producer_state::rollback::{Remains, Rollback};
use producer_state::transactions::Transactions;
use state_size::{BlobSize, EPOCH_BYTES, SEGMENT_BYTES, StateSize};
use std::ops::Range;
use tiered::{PlacedSegment, RolledSegment, Untiered, rolled_from, untiered_from};

#[derive(Default)]
pub struct Partition {
    id: PartitionId,
    shard: ShardId,
    /// Version after the last change.
    version: Version,
    created_at: i64,
    log_start: Offset,
    local_start: Offset,
    end: Offset,
    durable: DurableEnd,
    high_watermark: Offset,
    epochs: EpochTable,
    parts: LogParts,
    producers: ProducerTable,
    history: History,
    transactions: Transactions,
    dirty_offset: Option<Offset>,
    /// Records from this offset on may be lost.
    suspect: Option<Offset>,

    // What follows is not part of checkpoints.
    config: LogConfig,
    pending: PendingRecords,
    /// The newest append in the commit that is being built, and the offset behind it.
    staged: Option<(Version, Offset)>,
    /// The partition has changed since its newest blob. A blob is the partition's state in a checkpoint.
    changed: bool,
    blob_size: BlobSize,
    /// Changes of the log start whose records are not durable yet.
    staged_log_starts: u32,
    durable_log_start: Offset,
    tiered_end: Option<Offset>,
    reserve_use: ReserveUse,
    /// The log is that of a replica outside the ISR, so its writes give way to commits.
    catches_up: bool,
    growth: ExtentGrowth,
    /// No extent has more bytes of blocks.
    largest_extent: u64,
    /// The newest high watermark in the journal, and whether another is about to be written.
    journaled_high_watermark: Offset,
    high_watermark_queued: bool,
    cuts: u64,
    /// Records that were appended since the last flush for `flush.messages`.
    unflushed_records: u64,
    /// The log is being copied to another drive. The copy would miss the tombstones that a pass removes.
    is_copied: bool,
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

    /// The first offset that the namespace has. The records from the log start up to it are only in an object store.
    pub fn local_start(&self) -> Offset {
        self.local_start
    }

    pub(crate) fn has_remote_records(&self) -> bool {
        self.log_start < self.local_start
    }

    /// No crash brings back the records before this offset.
    pub fn durable_log_start(&self) -> Offset {
        self.durable_log_start.min(self.log_start)
    }

    /// An object store has all local records before this offset. It is not stored.
    pub fn tiered_end(&self) -> Option<Offset> {
        self.tiered_end
    }

    pub(crate) fn set_tiered_end(&mut self, end: Offset) {
        if self.config.tiering.is_on() && end <= self.end {
            self.tiered_end = (end > self.log_start).then_some(end);
        }
    }

    /// The segments that end at or before this offset may leave the namespace.
    pub(crate) fn deletable_end(&self) -> Option<Offset> {
        let copied = self.tiered_end.filter(|_| self.suspect.is_none())?;
        Some(copied.min(self.high_watermark).min(self.durable_end()).min(self.parts.appended_segments().active().base))
    }

    /// The bytes of the copied segments, which go when space is short.
    pub fn evictable_bytes(&self) -> u64 {
        self.deletable_end().map_or(0, |end| self.parts.size_below(self.parts.segment_at(end).base))
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    /// The end of the records that can be located: all before those of the commit that is being built.
    pub fn readable_end(&self) -> Offset {
        self.bytes().tail().first_staged().unwrap_or(self.end)
    }

    pub fn durable_end(&self) -> Offset {
        self.durable.offset()
    }

    /// Whether all records and the log start are durable.
    pub fn is_durable(&self) -> bool {
        self.durable_end() == self.end && self.staged_log_starts == 0
    }

    pub(crate) fn on_log_start_staged(&mut self) {
        self.staged_log_starts += 1;
    }

    pub(crate) fn on_log_start_durable(&mut self, to: Offset) {
        self.durable_log_start = to;
        self.staged_log_starts -= 1;
    }

    /// False while an append beyond `at` may be on its way. It would pass for the new records at its offsets.
    pub(crate) fn may_restart_at(&self, at: Offset) -> bool {
        self.pending.is_empty() && !self.durable.has_truncations() && (at >= self.end || self.durable_end() == self.end)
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

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    /// The first offset that consumers of committed records may not read: that of an open transaction, or of one whose
    /// end is not below the high watermark. It is never below the log start.
    #[inline]
    pub fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        self.transactions.first_unstable(&self.producers, high_watermark).map(|first| first.max(self.log_start))
    }

    /// How often this run has truncated or emptied the log. After that, a `LogPosition` may name other bytes.
    pub fn cuts(&self) -> u64 {
        self.cuts
    }

    pub(crate) fn set_copied(&mut self, is_copied: bool) {
        self.is_copied = is_copied;
    }

    /// This copy replaces a log that had so many cuts. Positions in that log mean nothing here.
    pub(crate) fn succeed(&mut self, cuts: u64) {
        self.cuts = self.cuts.max(cuts) + 1;
    }

    /// The size of the log as Kafka counts it.
    pub fn size(&self) -> u64 {
        self.parts.size()
    }

    /// Whether `offset` lies in a cleaned part, or in an older segment than `other`.
    pub fn is_in_older_segment(&self, offset: Offset, other: Offset) -> bool {
        offset < self.parts.appended_segments().containing(other).base
    }

    /// The segments, oldest first, each with its size as clients see it.
    pub fn segments(&self) -> impl Iterator<Item = (&Segment, u64)> + Clone {
        self.parts.segments_from(Offset(i64::MIN))
    }

    pub fn untiered(&self) -> Untiered {
        untiered_from(&self.parts, self.tiered_end.unwrap_or(self.local_start))
    }

    /// The rolled segments that end after the tiered end, oldest first.
    pub fn untiered_segments(&self) -> impl Iterator<Item = RolledSegment> {
        rolled_from(&self.parts, self.tiered_end.unwrap_or(self.local_start))
            .map(|placed| placed.describe(&self.transactions))
    }

    /// The rolled segment with exactly these offsets, if its records are durable.
    pub fn rolled_segment(&self, offsets: Range<Offset>) -> Option<RolledSegment> {
        self.placed_segment(offsets).map(|placed| placed.describe(&self.transactions))
    }

    pub(crate) fn placed_segment(&self, offsets: Range<Offset>) -> Option<PlacedSegment<'_>> {
        let placed = rolled_from(&self.parts, offsets.start).next()?;
        (offsets == placed.offsets() && offsets.end <= self.durable_end()).then_some(placed)
    }

    /// The extents of all parts of the log.
    pub fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.parts.extents()
    }

    /// The first offset whose keys no pass of the cleaner has read.
    pub fn dirty_offset(&self) -> Offset {
        self.dirty_offset.unwrap_or(self.local_start)
    }

    /// What a pass of the cleaner may clean now. `None` if the log is not compacted.
    pub fn cleanable(&self, now: WallMillis) -> Option<CleanableRange> {
        let config = self.config.compaction.filter(|_| self.suspect.is_none() && !self.is_copied)?;
        let stable = self.first_unstable(self.high_watermark).unwrap_or(self.high_watermark).min(self.high_watermark);
        Some(CleanableRange::new(&self.parts, self.dirty_offset()..stable, &config, now))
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

    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    pub(crate) fn configure(&mut self, config: LogConfig) {
        self.tiered_end = self.tiered_end.filter(|_| config.tiering.is_on());
        self.config = config;
    }

    /// Moves the partition on to a new version, and returns the link for the record of the change.
    fn link(&mut self, version: Version) -> Link {
        debug_assert!(version >= self.version, "the versions of a partition rise");
        let link = Link { partition: self.id, previous: self.version, version };
        self.version = version;
        self.changed = true;
        link
    }

    pub(crate) fn reserve_use(&self) -> ReserveUse {
        self.reserve_use
    }

    pub(crate) fn allow_reserve(&mut self, reserve_use: ReserveUse) {
        self.reserve_use = reserve_use;
    }

    pub fn catches_up(&self) -> bool {
        self.catches_up
    }

    pub(crate) fn mark_replicated(&mut self, catches_up: bool) {
        self.catches_up = catches_up;
        self.history.keep_recent();
    }

    pub(crate) fn growth(&self) -> &ExtentGrowth {
        &self.growth
    }

    pub(crate) fn growth_mut(&mut self) -> &mut ExtentGrowth {
        &mut self.growth
    }

    /// An upper bound for the bytes of the largest extent.
    pub(crate) fn largest_extent(&self) -> u64 {
        self.largest_extent
    }

    pub(crate) fn compacted_bytes(&self) -> CompactedBytes {
        CompactedBytes { largest_log: self.size(), largest_extent: self.largest_extent }
    }

    /// Returns whether the batch begins a new segment.
    pub(crate) fn rolls(&self, header: &BatchHeader) -> bool {
        self.parts.appended_segments().rolls(header, self.bytes().end(), &self.config)
    }

    /// Returns what the record of the next batch says. `append` or `append_direct` follows.
    pub(crate) fn begin_append(
        &mut self,
        version: Version,
        rolls: bool,
        appended_at: WallMillis,
        random: &mut Random,
    ) -> (Link, AppendFacts) {
        let position = self.bytes().end();
        if rolls {
            let most = self.config.segment_jitter.as_millis().min(i64::MAX as u128 / 2) as u64;
            self.parts.appended_segments_mut().set_jitter(random.below(most + 1) as i64);
        }
        let tenancy = self.bytes().extents().back().expect("an extent was taken").state().tenancy;
        let facts = AppendFacts { rolls, previous_end: self.end, appended_at, position: Position(position), tenancy };
        (self.link(version), facts)
    }

    /// Appends a batch whose end has this sum to the log, and returns its extent. `bytes` and `place` are the same bytes.
    #[inline]
    pub(crate) fn append(
        &mut self,
        header: &BatchHeader,
        summed: (&[u8], Sum),
        place: TailBytes,
        facts: &AppendFacts,
    ) -> &Extent {
        self.note_batch(header, facts.rolls, facts.appended_at);
        let extent = self.parts.bytes_mut().append(header, summed, place);
        self.blob_size.note_extent(extent.state().entries.len(), extent.tail_len());
        debug_assert!(
            self.largest_extent >= extent.state().blocks.bytes(),
            "the change that gave the blocks noted them"
        );
        extent
    }

    /// As `append`, for a batch whose whole blocks the caller writes now.
    pub(crate) fn append_direct(
        &mut self,
        header: &BatchHeader,
        (bytes, sum): (BufferRef, Sum),
        facts: &AppendFacts,
    ) -> DirectWrite {
        self.note_batch(header, facts.rolls, facts.appended_at);
        let write = self.bytes_mut().append_direct(header, bytes, sum);
        self.note_active_extent();
        write
    }

    /// The record of an append is in the commit that is being built. Returns whether it is the first of this partition.
    pub(crate) fn on_append_staged(&mut self, version: Version, up_to: Offset) -> bool {
        self.staged.replace((version, up_to)).is_none()
    }

    /// The commit that was being built is closed. `bytes_at` returns the bytes of a range of it. Returns the version of the
    /// newest append in it, and the offset behind that append.
    pub(crate) fn on_commit_closed(
        &mut self,
        bytes_at: impl FnMut(Range<usize>) -> BufferRef,
    ) -> Option<(Version, Offset)> {
        self.bytes_mut().on_commit_closed(bytes_at);
        self.staged.take()
    }

    /// Notes everything about a batch except its bytes, which follow. `rolls`: it starts a segment.
    fn note_batch(&mut self, header: &BatchHeader, rolls: bool, appended_at: WallMillis) {
        debug_assert!(header.base_offset >= self.end, "offsets rise: {} follows {}", header.base_offset, self.end);
        let Partition { parts, history, producers, blob_size, .. } = self;
        let position = parts.bytes().end();
        if rolls {
            parts.appended_segments_mut().push(empty_segment(header.base_offset, position));
            history.find_boundary(parts.appended_segments());
            blob_size.add(SEGMENT_BYTES);
        }
        blob_size.add(history.before_batch(
            header.base_offset,
            position,
            parts.appended_segments(),
            self.high_watermark,
        ));
        parts.appended_segments_mut().note_batch(header, appended_at);
        if self.epochs.start(header.partition_leader_epoch, header.base_offset) {
            blob_size.add(EPOCH_BYTES);
        }
        if producers.note(header, |state| blob_size.add(history.on_replaced(state, header.base_offset))) {
            self.transactions.begin(header.base_offset, appended_at);
        }
        blob_size.add(producers.pages_mut().take_blob_growth());
        self.unflushed_records += header.records_count.max(0) as u64;
        self.end = header.next_offset();
    }

    /// The active extent may have further index entries, a longer tail or more blocks.
    fn note_active_extent(&mut self) {
        let Some(extent) = self.parts.bytes().active_extent() else { return self.blob_size.note_extent(0, 0) };
        self.blob_size.note_extent(extent.state().entries.len(), extent.tail_len());
        self.largest_extent = self.largest_extent.max(extent.state().blocks.bytes());
    }

    /// What holds after every change.
    fn check_invariants(&self) {
        debug_assert!(self.log_start <= self.local_start && self.tiered_end <= Some(self.end), "{}: tiers", self.id);
        debug_assert!(self.local_start <= self.end && self.high_watermark <= self.end, "{}: offsets", self.id);
        debug_assert!(self.durable_end() <= self.end, "{}: only appended records are durable", self.id);
        debug_assert!(self.parts.appended_segments().active().base <= self.end, "{}: the active segment", self.id);
        debug_assert!(self.epochs.latest().is_none_or(|latest| latest.offset <= self.end), "{}: epochs", self.id);
        debug_assert!(self.producers.first_open().is_none_or(|first| first < self.end), "{}: transactions", self.id);
        let has_bytes = |log: &LogBytes| log.extents().back().is_none_or(|last| last.end() == log.end());
        debug_assert!(self.parts.iter().all(|placed| has_bytes(placed.part.bytes())), "{}: extents", self.id);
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

    /// Forgets some producers that wrote nothing since `before`, from the id `from` on. Returns the id at which to go on.
    pub(crate) fn expire_producers(&mut self, before: WallMillis, from: ProducerId) -> Option<ProducerId> {
        let expiry = self.producers.expire(before, from);
        self.changed |= expiry.has_removed;
        self.blob_size.add(self.producers.pages_mut().take_blob_growth());
        expiry.next
    }

    /// Takes the producers of a complete rollback. Its truncation follows at once.
    pub(crate) fn roll_back_producers(&mut self, rollback: Rollback) -> Remains {
        let begun = self.transactions.take_begun_from(rollback.to());
        let remains = self.producers.roll_back(rollback).with_begun(begun);
        self.blob_size.add(self.producers.pages_mut().take_blob_growth());
        remains
    }

    /// Gives the recovered partition to a shard.
    pub(crate) fn move_to(&mut self, shard: ShardId) {
        self.shard = shard;
    }

    /// The change with this version was replayed from the journal, so it is durable.
    pub(crate) fn on_replayed(&mut self, version: Version) {
        (self.version, self.changed) = (version, true);
        self.durable.reset(self.end);
    }

    /// Removes all records, also those that wait for a direct write. The log goes on at an offset.
    fn restart(&mut self, at: Offset) -> Vec<FreedExtent> {
        let mut freed = self.pending.cancel();
        freed.append(&mut self.clear(at));
        freed
    }

    /// As `restart`, but the pending records stay.
    fn clear(&mut self, at: Offset) -> Vec<FreedExtent> {
        self.cuts += 1;
        self.epochs = EpochTable::default();
        self.producers = ProducerTable::default();
        self.transactions.truncate(Offset(i64::MIN));
        self.log_start = at;
        self.local_start = at;
        self.tiered_end = None;
        self.end = at;
        self.high_watermark = at;
        self.journaled_high_watermark = at;
        self.durable.reset(at);
        self.staged = None;
        self.dirty_offset = None;
        let freed = self.parts.restart(at);
        self.history.clear(self.parts.appended_segments());
        freed
    }

    /// The most bytes that the next checkpoint needs for this partition.
    pub(crate) fn state_size(&self) -> StateSize {
        StateSize { blob: self.blob_size.bytes(), pages: self.producers.pages().unstored_bytes() }
    }

    /// Returns whether the partition changed since its last blob.
    pub(crate) fn is_changed(&self) -> bool {
        self.changed
    }

    fn tail_len(&self) -> u64 {
        self.bytes().active_extent().map_or(0, Extent::tail_len)
    }
}

//! The metadata log as it is stored: segments with their indexes, the start of each epoch, and snapshots.
//!
//! The newest batches are also in memory. No method does I/O. A method that changes the log adds the steps that change
//! the files, in an order that leaves a loadable log after a crash at any step.

mod epochs;
mod segment;
mod tail;

use crate::config::LogLimits;
use crate::ids::{OffsetAndEpoch, SnapshotId};
use crate::records::BatchInfo;
use crate::storage::batch_reader::BatchReader;
use crate::storage::disk::{FileName, Folder, StateFile, Step, replace};
use crate::storage::state_files::encode_epochs;
use base::{LeaderEpoch, Offset, SortedMap, WallMillis};
use bytes::Bytes;
use epochs::EpochStarts;
use segment::Segment;
use tail::{Tail, TailBatch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotInfo {
    pub(crate) size: u64,
    /// When the last record that the snapshot covers was appended. The age of the snapshot counts from then.
    pub(crate) last_time: WallMillis,
}

/// How the position of a fetching replica relates to this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchPosition {
    /// The replica's log is a prefix of this one.
    Valid,
    /// The replica has to cut its log to this end: the end of the highest epoch here that is not above the replica's.
    Diverging(OffsetAndEpoch),
    /// The next records were deleted here. The replica has to load this snapshot.
    Snapshot(SnapshotId),
}

/// Where the batches from an offset on can be read.
#[derive(Debug)]
pub(crate) enum BatchLocation {
    /// The offset is the end of the log, or outside the log.
    Nowhere,
    Memory(Vec<Bytes>),
    File(BatchReader),
}

#[derive(Debug)]
pub(crate) struct StoredLog {
    segments: Vec<Segment>,
    epochs: EpochStarts,
    tail: Tail,
    snapshots: SortedMap<SnapshotId, SnapshotInfo>,
    start: Offset,
    end: Offset,
    limits: LogLimits,
    /// Counts the removals and truncations of segments. They invalidate positions in files, so a read that began under
    /// another generation is thrown away.
    generation: u64,
}

impl StoredLog {
    /// An empty log that begins at `start`. It needs `create_segment` or `open_segment` before the first append.
    pub(crate) fn new(start: Offset, snapshots: SortedMap<SnapshotId, SnapshotInfo>, limits: LogLimits) -> StoredLog {
        StoredLog {
            segments: Vec::new(),
            epochs: EpochStarts::default(),
            tail: Tail::default(),
            snapshots,
            start,
            end: start,
            limits,
            generation: 0,
        }
    }

    pub(crate) fn start(&self) -> Offset {
        self.start
    }

    /// The end offset, and the epoch of the last record. An empty log has the epoch of the snapshot that it begins
    /// after.
    pub(crate) fn end(&self) -> OffsetAndEpoch {
        let epoch = self.epochs.latest().or(self.latest_snapshot().map(|id| id.epoch)).unwrap_or(LeaderEpoch(0));
        OffsetAndEpoch { offset: self.end, epoch }
    }

    pub(crate) fn epochs(&self) -> &EpochStarts {
        &self.epochs
    }

    pub(crate) fn snapshot(&self, id: SnapshotId) -> Option<SnapshotInfo> {
        self.snapshots.get(&id).copied()
    }

    pub(crate) fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.last_key_value().map(|(id, _)| *id)
    }

    /// The latest snapshot that holds state. The one that formatting writes holds only records that the first
    /// controller appends to the log.
    pub(crate) fn latest_state(&self) -> Option<SnapshotId> {
        self.latest_snapshot().filter(|id| *id != SnapshotId::BOOTSTRAP)
    }

    fn earliest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots.first_key_value().map(|(id, _)| *id)
    }

    /// The two oldest snapshots. A single snapshot is never removed.
    pub(crate) fn two_oldest_snapshots(&self) -> Option<(SnapshotId, SnapshotId)> {
        let mut ids = self.snapshots.keys();
        Some((*ids.next()?, *ids.next()?))
    }

    /// Bytes of all segments and snapshots.
    pub(crate) fn size(&self) -> u64 {
        let segments: u64 = self.segments.iter().map(Segment::size).sum();
        segments + self.snapshots.values().map(|s| s.size).sum::<u64>()
    }

    /// Whether a batch may end right before `offset`. False only if the batches in memory show that none does.
    pub(crate) fn may_end_batch(&self, offset: Offset) -> bool {
        self.tail.get(offset).is_none_or(|batch| batch.info.base == offset)
    }

    /// The end of the highest epoch that is not above `epoch`, as Kafka answers for the metadata log.
    pub(crate) fn end_of_epoch(&self, epoch: LeaderEpoch) -> OffsetAndEpoch {
        let end = self.epochs.end_of(epoch, self.end());
        match self.earliest_snapshot() {
            Some(earliest) if end.offset == earliest.offset && end.epoch == epoch => earliest,
            _ => end,
        }
    }

    /// Compares the log of a replica, which ends at `offset` with a record of `epoch`, with this one.
    pub(crate) fn validate(&self, offset: Offset, epoch: LeaderEpoch) -> FetchPosition {
        if self.start == Offset::ZERO && offset == Offset::ZERO && epoch == LeaderEpoch(0) {
            return FetchPosition::Valid;
        }
        if let (Some(earliest), Some(latest)) = (self.earliest_snapshot(), self.latest_snapshot()) {
            let before = offset < self.start
                || (offset == self.start && self.start == earliest.offset && epoch != earliest.epoch)
                || epoch < earliest.epoch;
            if before {
                return FetchPosition::Snapshot(latest);
            }
        }
        let end = self.end_of_epoch(epoch);
        if end.epoch != epoch || end.offset < offset { FetchPosition::Diverging(end) } else { FetchPosition::Valid }
    }

    /// Finds whole batches, beginning with the one that holds `offset`: about `max_bytes`, but at least one batch.
    pub(crate) fn locate(&self, offset: Offset, max_bytes: u32) -> BatchLocation {
        if offset >= self.end || offset < self.start {
            return BatchLocation::Nowhere;
        }
        if let Some(batches) = self.tail.read(offset, max_bytes as usize) {
            return BatchLocation::Memory(batches);
        }
        let at = self.segments.partition_point(|s| s.base() <= offset);
        let segment = &self.segments[at.checked_sub(1).expect("the log begins at its first segment or later")];
        let position = match self.tail.get(offset) {
            Some(batch) if batch.segment == segment.base() => batch.position,
            _ => segment.position_before(offset),
        };
        let length = (segment.size() - position).min(u64::from(max_bytes)) as u32;
        let file = FileName::Log(segment.base());
        BatchLocation::File(BatchReader::of_log(file, position, length, offset, self.generation))
    }

    /// Whether the positions of a reader still mean the same batches.
    pub(crate) fn is_valid(&self, reader: &BatchReader) -> bool {
        reader.log_generation().is_none_or(|generation| generation == self.generation)
    }

    /// Frees the memory of batches that end before `below`, except for a budget that serves nearly caught-up replicas.
    pub(crate) fn shed_tail(&mut self, below: Offset) {
        self.tail.shed(below, self.limits.tail_bytes);
    }
}

/// Changes, each with the steps that change the files.
impl StoredLog {
    fn active(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log has a segment")
    }

    /// Creates the three empty files of a segment, and makes them durable before anything is written to them.
    pub(crate) fn create_segment(&mut self, base: Offset, steps: &mut Vec<Step>) {
        self.segments.push(Segment::new(base));
        for file in [FileName::Log(base), FileName::Index(base), FileName::TimeIndex(base)] {
            steps.push(Step::Create(file));
        }
        steps.push(Step::SyncFolder(Folder::Partition));
    }

    /// Ends the active segment and begins the next. The old one is synced first, so that only the last segment of a log
    /// can end in a torn write.
    fn roll(&mut self, steps: &mut Vec<Step>) {
        let end = self.end;
        steps.extend(self.active().index_time());
        self.sync_active(steps);
        self.create_segment(end, steps);
    }

    /// Appends one whole batch that has its offsets and its epoch. The caller syncs with `sync_active`.
    pub(crate) fn append(&mut self, info: BatchInfo, bytes: Bytes, steps: &mut Vec<Step>) {
        assert_eq!(info.base, self.end, "a log has no gap");
        assert_eq!(info.size as usize, bytes.len());
        let limits = self.limits;
        if self.active().is_full_for(&info, limits.segment_bytes, limits.segment_age_ms) {
            self.roll(steps);
        }
        self.start_epoch(info.epoch, info.base, steps);
        let active = self.active();
        let (base, position) = (active.base(), active.size());
        steps.push(Step::Write { file: FileName::Log(base), position, bytes: bytes.clone() });
        steps.extend(active.push(&info));
        self.end = info.last.plus(1);
        self.tail.push(TailBatch { info, segment: base, position, bytes: Some(bytes) });
    }

    pub(crate) fn sync_active(&mut self, steps: &mut Vec<Step>) {
        steps.push(Step::Sync(FileName::Log(self.active().base())));
    }

    /// Stores where an epoch starts. A leader does so when it takes over, a follower at the first batch of the epoch.
    pub(crate) fn start_epoch(&mut self, epoch: LeaderEpoch, start: Offset, steps: &mut Vec<Step>) {
        if self.epochs.start(epoch, start) {
            self.store_epochs(steps);
        }
    }

    fn store_epochs(&self, steps: &mut Vec<Step>) {
        replace(StateFile::LeaderEpochs, encode_epochs(self.epochs.entries()), steps);
    }

    /// Cuts the log to end at `end`. Returns false, and changes nothing, if no batch in memory begins there. All
    /// batches that are not committed are in memory.
    pub(crate) fn truncate_to(&mut self, end: Offset, steps: &mut Vec<Step>) -> bool {
        let Some(first_cut) = self.tail.get(end).filter(|batch| batch.info.base == end) else { return false };
        let (base, position) = (first_cut.segment, first_cut.position);
        // The newest segment goes first, and each removal is synced before the next. So a crash leaves no gap, which
        // loading would report as damage.
        while let Some(segment) = self.segments.pop_if(|segment| segment.base() > base) {
            remove_segment(segment.base(), steps);
            steps.push(Step::SyncFolder(Folder::Partition));
        }
        let active = self.active();
        assert_eq!(active.base(), base, "the cut is in a segment of this log");
        active.truncate(position, end);
        let (index, times) = (active.encode_index().len() as u64, active.encode_times().len() as u64);
        steps.push(Step::Truncate { file: FileName::Index(base), length: index });
        steps.push(Step::Truncate { file: FileName::TimeIndex(base), length: times });
        steps.push(Step::Truncate { file: FileName::Log(base), length: position });
        steps.push(Step::Sync(FileName::Log(base)));
        self.end = end;
        self.tail.truncate_to(end);
        self.generation += 1;
        if self.epochs.truncate_to(end) {
            self.store_epochs(steps);
        }
        true
    }

    /// Replaces the whole log by a snapshot beyond its end. The log begins anew after the snapshot. If a crash
    /// interrupts the steps, the files that are left end below the snapshot, and the next start repeats the
    /// replacement.
    pub(crate) fn restart_at(&mut self, id: SnapshotId, steps: &mut Vec<Step>) {
        assert!(self.snapshots.contains_key(&id), "the snapshot is in place before the log is removed");
        while let Some(segment) = self.segments.pop() {
            remove_segment(segment.base(), steps);
        }
        steps.push(Step::SyncFolder(Folder::Partition));
        self.empty_at(id.offset);
        self.generation += 1;
        self.store_epochs(steps);
        self.create_segment(id.offset, steps);
        self.drop_snapshots(|other| other < id, steps);
    }

    fn empty_at(&mut self, start: Offset) {
        self.epochs.clear();
        self.tail.truncate_to(Offset(i64::MIN));
        self.start = start;
        self.end = start;
    }

    /// Adds a snapshot that is durable under its name.
    pub(crate) fn add_snapshot(&mut self, id: SnapshotId, info: SnapshotInfo) {
        self.snapshots.insert(id, info);
    }

    /// Ends the active segment if it is large, so that the log before a new snapshot can be removed.
    pub(crate) fn roll_at_snapshot(&mut self, steps: &mut Vec<Step>) {
        if self.active().size() >= self.limits.segment_bytes_at_snapshot {
            self.roll(steps);
        }
    }

    /// Moves the start of the log to a durable snapshot. Removes the segments and snapshots that end before it.
    pub(crate) fn drop_before(&mut self, id: SnapshotId, steps: &mut Vec<Step>) {
        assert!(self.snapshots.contains_key(&id), "the log starts after a snapshot");
        assert!(id.offset <= self.end, "the log's start is not beyond its end");
        self.start = self.start.max(id.offset);
        let removable = self.segments.iter().skip(1).take_while(|next| next.base() <= self.start).count();
        for segment in self.segments.drain(..removable) {
            remove_segment(segment.base(), steps);
        }
        self.generation += u64::from(removable > 0);
        self.drop_snapshots(|other| other < id, steps);
        if self.epochs.drop_before(self.start) {
            self.store_epochs(steps);
        }
    }

    fn drop_snapshots(&mut self, is_old: impl Fn(SnapshotId) -> bool, steps: &mut Vec<Step>) {
        let old = self.snapshots.extract_if(.., |id, _| is_old(*id));
        steps.extend(old.map(|(id, _)| Step::Remove(FileName::Snapshot(id))));
    }
}

/// Removes the log file before its indexes: loading deletes indexes without a log file.
fn remove_segment(base: Offset, steps: &mut Vec<Step>) {
    for file in [FileName::Log(base), FileName::Index(base), FileName::TimeIndex(base)] {
        steps.push(Step::Remove(file));
    }
}

/// Loading: takes over what the files already hold.
impl StoredLog {
    /// Drops the segments and snapshots loaded so far that lie before `base`. A later snapshot covers them.
    pub(crate) fn begin_again_at(&mut self, base: Offset, steps: &mut Vec<Step>) {
        for segment in std::mem::take(&mut self.segments) {
            remove_segment(segment.base(), steps);
        }
        self.empty_at(base);
        self.drop_snapshots(|other| other.offset < base, steps);
    }

    pub(crate) fn open_segment(&mut self, base: Offset) {
        assert_eq!(base, self.end, "segments follow each other");
        if let Some(previous) = self.segments.last_mut() {
            previous.index_time();
        }
        self.segments.push(Segment::new(base));
    }

    pub(crate) fn active_base(&self) -> Offset {
        self.segments.last().expect("a segment was opened").base()
    }

    /// Takes over a batch from the active segment's file. `in_tail` says that the batch is after the latest snapshot;
    /// `bytes` is set if the batch also stays in memory.
    pub(crate) fn load_batch(&mut self, info: BatchInfo, in_tail: bool, bytes: Option<Bytes>) {
        self.epochs.start(info.epoch, info.base);
        let active = self.active();
        let (segment, position) = (active.base(), active.size());
        active.push(&info);
        self.end = info.last.plus(1);
        if in_tail {
            self.tail.push(TailBatch { info, segment, position, bytes });
        }
    }

    /// The correct content of every index file.
    pub(crate) fn index_files(&self) -> Vec<(FileName, Bytes)> {
        let both = |s: &Segment| {
            [(FileName::Index(s.base()), s.encode_index()), (FileName::TimeIndex(s.base()), s.encode_times())]
        };
        self.segments.iter().flat_map(both).collect()
    }
}

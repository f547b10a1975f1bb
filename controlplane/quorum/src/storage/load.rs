//! Loads a directory that this program or Apache Kafka has written, also after a crash. Nothing is changed while it is
//! read: the result has the steps that repair the files.
//!
//! Every batch and every index file of the log is checked. An incomplete batch is cut off the end. All other damage is
//! reported, because records that were acknowledged may be missing.

use crate::config::{BATCH_BYTES_MAX, BATCHES_WAITING_MAX, Config};
use crate::ids::{ReplicaKey, SnapshotId};
use crate::log::{SnapshotInfo, StoredLog};
use crate::records::{self, BatchInfo};
use crate::storage::batch_reader::{BatchReader, PIECE};
use crate::storage::disk::{DirectoryReader, FileName, Folder, StateFile, Step, replace};
use crate::storage::snapshot_file::SnapshotHeader;
use crate::storage::state_files::{
    ElectionState, MetaProperties, StoredFileError, decode_static_voters, encode_epochs, encode_partition_metadata,
};
use crate::voters::history::VoterHistory;
use base::{FileError, LeaderEpoch, Offset, SortedMap, WallMillis};
use batch::{BATCH_HEADER_SIZE, BatchError, BatchView};
use bytes::Bytes;
use std::fmt::Display;

/// How much of the log after the latest snapshot stays in memory until it is delivered. The rest is read again then.
const KEPT_BYTES_MAX: usize = 32 << 20;
/// The most bytes that are ever written without a sync. A longer invalid end of the log is no interrupted write.
const UNSYNCED_MAX: u64 = (BATCH_BYTES_MAX * BATCHES_WAITING_MAX) as u64;
/// A batch that was appended this much later than the last valid one was appended after the sync of that one.
const SYNC_TIME_MAX_MS: i64 = 60_000;

/// Why a directory cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum QuorumLoadError {
    #[error("the directory is not formatted: it has no meta.properties")]
    NotFormatted,
    #[error(
        "this node has run with the voters {found:?}, but its settings give the voters {configured:?}; other voters could \
         elect a second leader, so set controller.quorum.voters as before"
    )]
    VotersChanged { found: Vec<i32>, configured: Vec<i32> },
    #[error("{file}: {error}")]
    Format { file: FileName, error: StoredFileError },
    #[error(
        "the directory belongs to {what} {found}, but the configuration says {expected}: correct the configuration, or use \
         another data directory"
    )]
    Foreign { what: &'static str, found: String, expected: String },
    /// Acknowledged records may be missing. If the replica voted or led in this state, the cluster could lose them.
    #[error("{file} is damaged at position {position}: {reason}")]
    Damaged { file: FileName, position: u64, reason: String },
    #[error("the log begins at offset {log_start}, and there is no snapshot of the state before")]
    NoSnapshot { log_start: Offset },
    #[error("{0}")]
    File(#[from] FileError),
}

fn damaged(file: FileName, position: u64, reason: impl Display) -> QuorumLoadError {
    QuorumLoadError::Damaged { file, position, reason: reason.to_string() }
}

/// What loading has found and repaired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadReport {
    pub batches: u64,
    /// Bytes cut from the end of the log, because the node stopped while it wrote them.
    pub torn_bytes: u64,
    /// Index files that were missing or wrong.
    pub indexes_rebuilt: u32,
    pub snapshots: u32,
    /// Maps the first offset of each epoch to the time at which its batch was appended.
    pub epoch_starts: SortedMap<Offset, WallMillis>,
}

/// A directory that was loaded.
pub(crate) struct Loaded {
    pub(crate) log: StoredLog,
    pub(crate) voters: VoterHistory,
    pub(crate) election: ElectionState,
    /// The records that formatting has left for the first controller.
    pub(crate) bootstrap: Vec<Bytes>,
    pub(crate) report: LoadReport,
    /// The steps that repair what a crash has left incomplete.
    pub(crate) repairs: Vec<Step>,
}

pub(crate) fn load_directory(config: &Config, source: &dyn DirectoryReader) -> Result<Loaded, QuorumLoadError> {
    let meta = read_meta(source)?.ok_or(QuorumLoadError::NotFormatted)?;
    check_identity(config, &meta)?;
    let files = Files::list(source)?;
    let mut repairs = Vec::new();
    let mut voters = VoterHistory::new(config.static_voters.clone());
    let (snapshots, bootstrap) = load_snapshots(&files, &mut voters, &mut repairs)?;
    let (log, report) = load_log(&files, snapshots, config, &mut voters, &mut repairs)?;
    // Without the file, the replica has never voted, and has never known a leader.
    let election = files.decoded(StateFile::QuorumState, ElectionState::decode)?.unwrap_or_default();
    check_static_voters(config, &files, &voters)?;
    if !files.sizes.contains_key(&FileName::State(StateFile::PartitionMetadata)) {
        replace(StateFile::PartitionMetadata, encode_partition_metadata(), &mut repairs);
    }
    let unfinished = files.sizes.keys().filter(|file| matches!(file, FileName::NewState(_)));
    repairs.extend(unfinished.map(|file| Step::Remove(*file)));
    Ok(Loaded { log, voters, election, bootstrap, report, repairs })
}

/// With kraft.version 0, only the settings name the voters. A voter must keep those with which it has run.
fn check_static_voters(config: &Config, files: &Files, voters: &VoterHistory) -> Result<(), QuorumLoadError> {
    // The file may be of kraft.version 1, if the uncommitted record that raised the level was cut off later.
    let Some(found) = files.decoded(StateFile::QuorumState, decode_static_voters)?.flatten() else { return Ok(()) };
    let found: Vec<i32> = found.iter().map(|id| id.0).collect();
    let configured: Vec<i32> = config.static_voters.iter().map(|voter| voter.key.id.0).collect();
    let is_static_voter = voters.latest().kraft_version == 0 && config.static_voters.contains(&config.local);
    if is_static_voter && found != configured {
        return Err(QuorumLoadError::VotersChanged { found, configured });
    }
    Ok(())
}

/// Reads `meta.properties`, if the directory is formatted.
pub fn read_meta(source: &dyn DirectoryReader) -> Result<Option<MetaProperties>, QuorumLoadError> {
    Files::list(source)?.decoded(StateFile::MetaProperties, MetaProperties::decode)
}

fn check_identity(config: &Config, meta: &MetaProperties) -> Result<(), QuorumLoadError> {
    let foreign = |what, found: String, expected: String| Err(QuorumLoadError::Foreign { what, found, expected });
    if meta.cluster_id != config.cluster_id {
        return foreign("cluster.id", meta.cluster_id.clone(), config.cluster_id.clone());
    }
    if meta.node_id != config.local.id {
        return foreign("node.id", meta.node_id.to_string(), config.local.id.to_string());
    }
    match config.local.directory {
        Some(directory) if directory != meta.directory_id => {
            foreign("directory.id", meta.directory_id.to_string(), directory.to_string())
        }
        _ => Ok(()),
    }
}

/// The files of the directory, with their sizes.
struct Files<'a> {
    source: &'a dyn DirectoryReader,
    sizes: SortedMap<FileName, u64>,
}

impl<'a> Files<'a> {
    fn list(source: &'a dyn DirectoryReader) -> Result<Files<'a>, QuorumLoadError> {
        Ok(Files { source, sizes: source.list()?.into_iter().collect() })
    }

    /// The content of a file, if the file exists.
    fn content(&self, file: FileName) -> Result<Option<Vec<u8>>, QuorumLoadError> {
        let size = self.sizes.get(&file);
        Ok(size.map(|size| self.source.read(file, 0, *size as usize)).transpose()?)
    }

    /// The decoded content of a text file, if the file exists.
    fn decoded<T>(
        &self,
        file: StateFile,
        decode: impl Fn(&[u8]) -> Result<T, StoredFileError>,
    ) -> Result<Option<T>, QuorumLoadError> {
        let file = FileName::State(file);
        let decoded = self.content(file)?.map(|bytes| decode(&bytes)).transpose();
        decoded.map_err(|error| QuorumLoadError::Format { file, error })
    }
}

type Snapshots = SortedMap<SnapshotId, SnapshotInfo>;

/// Lists the snapshots. Takes the voters from the latest one, and the bootstrap records from the one that formatting
/// wrote. Removes incomplete snapshots.
fn load_snapshots(
    files: &Files<'_>,
    voters: &mut VoterHistory,
    repairs: &mut Vec<Step>,
) -> Result<(Snapshots, Vec<Bytes>), QuorumLoadError> {
    let mut snapshots = Snapshots::new();
    let mut bootstrap = Vec::new();
    for (file, size) in &files.sizes {
        match *file {
            FileName::PartialSnapshot(_) => repairs.push(Step::Remove(*file)),
            FileName::Snapshot(id) => {
                // Files are listed in the order of their ids, so the latest snapshot comes last.
                let header = read_snapshot_header(files.source, *file)?;
                snapshots.insert(id, SnapshotInfo { size: *size, last_time: header.last_time });
                voters.restart_at(id, &header.controls);
                if id == SnapshotId::BOOTSTRAP {
                    bootstrap = bootstrap_records(files, *file)?;
                }
            }
            // Formatting writes this file instead of a snapshot if the voters are configured (kraft.version 0).
            FileName::BootstrapCheckpoint => bootstrap = bootstrap_records(files, *file)?,
            _ => (),
        }
    }
    Ok((snapshots, bootstrap))
}

fn read_snapshot_header(source: &dyn DirectoryReader, file: FileName) -> Result<SnapshotHeader, QuorumLoadError> {
    let mut bytes = source.read(file, 0, 64 << 10)?;
    if let Err(BatchError::Incomplete { need, .. }) = BatchView::parse(&bytes) {
        bytes = source.read(file, 0, need)?;
    }
    SnapshotHeader::decode(&bytes).map_err(|error| damaged(file, 0, error))
}

fn bootstrap_records(files: &Files<'_>, file: FileName) -> Result<Vec<Bytes>, QuorumLoadError> {
    if files.sizes[&file] > 8 * BATCH_BYTES_MAX as u64 {
        return Err(damaged(file, 0, "the file is too large to hold only bootstrap records"));
    }
    let mut rest = Bytes::from(files.content(file)?.unwrap_or_default());
    let mut position = 0;
    let mut records = Vec::new();
    while !rest.is_empty() {
        let size = BatchView::parse(&rest).map_err(|error| damaged(file, position, error))?.0.size();
        let batch = records::decode(&rest.split_to(size)).map_err(|error| damaged(file, position, error))?;
        records.extend(batch.records);
        position += size as u64;
    }
    Ok(records)
}

struct Scanner<'a> {
    source: &'a dyn DirectoryReader,
    log: StoredLog,
    local: ReplicaKey,
    report: LoadReport,
    voters: &'a mut VoterHistory,
    repairs: &'a mut Vec<Step>,
    /// Bytes of the log that stay in memory.
    kept: usize,
    /// The end of the latest snapshot. Earlier batches are not delivered.
    replay_from: Offset,
    /// Epoch and time of the last batch.
    last: Option<(LeaderEpoch, WallMillis)>,
}

fn load_log(
    files: &Files<'_>,
    snapshots: Snapshots,
    config: &Config,
    voters: &mut VoterHistory,
    repairs: &mut Vec<Step>,
) -> Result<(StoredLog, LoadReport), QuorumLoadError> {
    let mut segments = Vec::new();
    for (file, size) in &files.sizes {
        match file {
            FileName::Log(base) => segments.push((*base, *size)),
            // A crash has interrupted the removal of the segment.
            FileName::Index(base) | FileName::TimeIndex(base) if !files.sizes.contains_key(&FileName::Log(*base)) => {
                repairs.push(Step::Remove(*file));
            }
            _ => (),
        }
    }
    let snapshot_end = snapshots.last_key_value().map_or(Offset::ZERO, |(id, _)| id.offset);
    if let Some((base, _)) = segments.first()
        && *base > snapshot_end
    {
        return Err(QuorumLoadError::NoSnapshot { log_start: *base });
    }
    let start = if segments.is_empty() { snapshot_end } else { Offset::ZERO };
    let mut scanner = Scanner {
        source: files.source,
        report: LoadReport { snapshots: snapshots.len() as u32, ..LoadReport::default() },
        log: StoredLog::new(start, snapshots, config.log),
        local: config.local,
        voters,
        repairs,
        kept: 0,
        replay_from: snapshot_end,
        last: None,
    };
    for (i, (base, size)) in segments.iter().enumerate() {
        scanner.segment(*base, *size, i + 1 == segments.len())?;
    }
    if segments.is_empty() {
        scanner.log.create_segment(start, scanner.repairs);
    }
    scanner.finish(files)?;
    Ok((scanner.log, scanner.report))
}

impl Scanner<'_> {
    fn segment(&mut self, base: Offset, size: u64, is_last: bool) -> Result<(), QuorumLoadError> {
        let file = FileName::Log(base);
        let end = self.log.end().offset;
        // The log may begin after a snapshot. If the power fails while segments are removed for a snapshot, any of them
        // may be left. Any other gap is damage.
        if base > end && self.log.latest_snapshot().is_some_and(|id| id.offset >= base) {
            self.log.begin_again_at(base, self.repairs);
            self.last = None;
        } else if base != end {
            let reason = format!("it begins at offset {base}, but the segment before ends at {end}");
            return Err(damaged(file, 0, reason));
        }
        self.log.open_segment(base);
        let (good, reason) = self.batches(file, size)?;
        let Some(reason) = reason else { return Ok(()) };
        if !is_last {
            return Err(damaged(file, good, reason));
        }
        self.check_torn(file, good, size, &reason)?;
        self.report.torn_bytes = size - good;
        self.repairs.push(Step::Truncate { file, length: good });
        Ok(())
    }

    /// Loads the batches of a file. Returns the position after the last valid one. If the file has more bytes, also
    /// returns what is wrong with them.
    fn batches(&mut self, file: FileName, size: u64) -> Result<(u64, Option<String>), QuorumLoadError> {
        let mut reader = BatchReader::of_log(file, 0, PIECE, Offset(i64::MIN), 0);
        let mut good = 0;
        while good < size {
            let (_, position, length) = reader.next_piece();
            let piece = Bytes::from(self.source.read(file, position, length as usize)?);
            let loaded = reader.absorb(&piece).and_then(|batches| {
                batches.iter().try_for_each(|batch| {
                    self.batch(batch)?;
                    good += batch.len() as u64;
                    Ok(())
                })
            });
            if let Err(reason) = loaded {
                return Ok((good, Some(reason)));
            }
        }
        Ok((good, None))
    }

    fn batch(&mut self, bytes: &Bytes) -> Result<(), String> {
        let info = records::info(bytes)?;
        let end = self.log.end().offset;
        if info.base != end {
            return Err(format!("the batch begins at offset {}, but {end} is next", info.base));
        }
        if info.last.0 - self.log.active_base().0 > i64::from(i32::MAX) {
            return Err(format!("offset {} is too high for this segment", info.last));
        }
        if self.last.is_some_and(|(epoch, _)| info.epoch < epoch) {
            return Err(format!("epoch {} follows a higher one", info.epoch));
        }
        for (offset, control) in records::controls(bytes)? {
            // The latest snapshot has the voters up to its end.
            if offset >= self.replay_from {
                self.voters.apply(offset, &control);
            }
        }
        let is_delivered = info.last >= self.replay_from;
        // A copy, because `bytes` is a part of a larger piece.
        let kept = (is_delivered && self.kept < KEPT_BYTES_MAX).then(|| Bytes::copy_from_slice(bytes));
        self.kept += kept.as_ref().map_or(0, Bytes::len);
        self.log.load_batch(info, is_delivered, kept);
        if self.last.is_none_or(|(epoch, _)| epoch < info.epoch) {
            self.report.epoch_starts.insert(info.base, info.max_time);
        }
        self.last = Some((info.epoch, info.max_time));
        self.report.batches += 1;
        Ok(())
    }

    /// Checks whether the invalid end of the log may be cut: only if it was never synced. If a valid batch follows that
    /// was appended much later, or in a later epoch, then the invalid part had been synced before, and its records may
    /// have been acknowledged.
    fn check_torn(&self, file: FileName, good: u64, size: u64, reason: &str) -> Result<(), QuorumLoadError> {
        if size - good > UNSYNCED_MAX {
            return Err(damaged(file, good, reason));
        }
        let rest = self.source.read(file, good, (size - good) as usize)?;
        let end = self.log.end().offset;
        let mut following =
            (1..rest.len().saturating_sub(BATCH_HEADER_SIZE)).filter_map(|at| batch_at(&rest[at..], end));
        let Some(next) = following.next() else { return Ok(()) };
        let is_much_later = |batch: &BatchInfo, (epoch, time): (LeaderEpoch, WallMillis)| {
            batch.epoch > epoch || batch.max_time.0.saturating_sub(time.0) > SYNC_TIME_MAX_MS
        };
        // A follower may write old and new batches at once. The only voter writes each batch when it makes it.
        let is_only_voter = self.voters.latest().voters.is_only(&self.local);
        let was_synced = self.last.is_some_and(|last| is_much_later(&next, last))
            || (is_only_voter && following.any(|batch| is_much_later(&batch, (next.epoch, next.max_time))));
        if was_synced {
            return Err(damaged(file, good, format!("{reason}, and valid batches follow from offset {}", next.base)));
        }
        Ok(())
    }

    fn finish(&mut self, files: &Files<'_>) -> Result<(), QuorumLoadError> {
        let (end, epoch) = (self.log.end().offset, self.log.epochs().latest());
        if let Some(id) = self.log.latest_snapshot()
            && (id.offset > end || epoch.is_some_and(|epoch| id.epoch > epoch))
        {
            // The process stopped after it had fetched a snapshot, and before it replaced the log.
            self.log.restart_at(id, self.repairs);
            return Ok(());
        }
        for (file, expected) in self.log.index_files() {
            if files.content(file)?.is_none_or(|content| content != expected) {
                self.report.indexes_rebuilt += 1;
                self.repairs.push(Step::Create(file));
                if !expected.is_empty() {
                    self.repairs.push(Step::Write { file, position: 0, bytes: expected });
                }
            }
        }
        let epochs = encode_epochs(self.log.epochs().entries());
        if files.content(FileName::State(StateFile::LeaderEpochs))?.is_none_or(|content| content != epochs) {
            replace(StateFile::LeaderEpochs, epochs, self.repairs);
        }
        self.repairs.push(Step::SyncFolder(Folder::Partition));
        Ok(())
    }
}

/// The valid batch at the start of `bytes`, if there is one that can belong to this log after `end`.
fn batch_at(bytes: &[u8], end: Offset) -> Option<BatchInfo> {
    // The cheap checks come first: this function is called for each byte.
    if bytes.get(16) != Some(&2) {
        return None;
    }
    let (view, _) = BatchView::parse(bytes).ok()?;
    if view.base_offset() < end || view.check().is_err() {
        return None;
    }
    records::info(bytes).ok()
}

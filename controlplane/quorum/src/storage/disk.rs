//! The files of the quorum, and the jobs that change them. `MetadataDirectory` does the jobs.
//!
//! A job is a list of steps that are done in order. Its end is reported as `QuorumEvent::DiskDone`. If a job fails, the
//! node stops. A failed sync is never repeated, because nobody knows which data has reached the disk. A step that
//! failed because the file system was full may be repeated.

use crate::ids::SnapshotId;
use base::{FileError, LeaderEpoch, Offset};
use bytes::Bytes;
use std::fmt;

/// The folder of the metadata log, inside the control plane's directory.
pub const PARTITION_FOLDER: &str = "__cluster_metadata-0";

/// Small files that are replaced atomically. The new content is written to a second file, which then gets the name of
/// the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StateFile {
    MetaProperties,
    QuorumState,
    LeaderEpochs,
    PartitionMetadata,
}

/// A file of the control plane's directory. The names are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FileName {
    State(StateFile),
    /// The new content of a `StateFile`, before it replaces the old one.
    NewState(StateFile),
    /// The bootstrap records, as Kafka's formatting tool writes them if the voters are configured (kraft.version 0).
    BootstrapCheckpoint,
    Log(Offset),
    Index(Offset),
    TimeIndex(Offset),
    Snapshot(SnapshotId),
    /// A snapshot that is still being written or fetched.
    PartialSnapshot(SnapshotId),
}

/// A folder of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Folder {
    Root,
    Partition,
}

impl StateFile {
    const ALL: [StateFile; 4] =
        [StateFile::MetaProperties, StateFile::QuorumState, StateFile::LeaderEpochs, StateFile::PartitionMetadata];

    fn name(self) -> &'static str {
        match self {
            StateFile::MetaProperties => "meta.properties",
            StateFile::QuorumState => "quorum-state",
            StateFile::LeaderEpochs => "leader-epoch-checkpoint",
            StateFile::PartitionMetadata => "partition.metadata",
        }
    }
}

impl FileName {
    pub fn folder(self) -> Folder {
        match self {
            FileName::State(StateFile::MetaProperties)
            | FileName::NewState(StateFile::MetaProperties)
            | FileName::BootstrapCheckpoint => Folder::Root,
            _ => Folder::Partition,
        }
    }

    /// Parses the name of a file in a folder; `None` if the quorum has no such file.
    pub fn parse(folder: Folder, name: &str) -> Option<FileName> {
        let state_files = StateFile::ALL.into_iter().flat_map(|file| [FileName::State(file), FileName::NewState(file)]);
        let mut files = state_files.chain([FileName::BootstrapCheckpoint]).chain(parse_numbered(name));
        files.find(|file| file.to_string() == name && file.folder() == folder)
    }
}

/// Parses a name that has an offset or a snapshot id. The caller checks the number of digits.
fn parse_numbered(name: &str) -> Option<FileName> {
    let (stem, suffix) = name.split_once('.')?;
    let (offset, epoch) = stem.split_once('-').unwrap_or((stem, "0"));
    let id = SnapshotId { offset: Offset(offset.parse().ok()?), epoch: LeaderEpoch(epoch.parse().ok()?) };
    Some(match suffix {
        "log" => FileName::Log(id.offset),
        "index" => FileName::Index(id.offset),
        "timeindex" => FileName::TimeIndex(id.offset),
        "checkpoint" => FileName::Snapshot(id),
        "checkpoint.part" => FileName::PartialSnapshot(id),
        _ => return None,
    })
}

/// The file's name without its folder.
impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileName::State(file) => f.write_str(file.name()),
            FileName::NewState(file) => write!(f, "{}.tmp", file.name()),
            FileName::BootstrapCheckpoint => f.write_str("bootstrap.checkpoint"),
            FileName::Log(base) => write!(f, "{:020}.log", base.0),
            FileName::Index(base) => write!(f, "{:020}.index", base.0),
            FileName::TimeIndex(base) => write!(f, "{:020}.timeindex", base.0),
            FileName::Snapshot(id) => write!(f, "{id}.checkpoint"),
            FileName::PartialSnapshot(id) => write!(f, "{id}.checkpoint.part"),
        }
    }
}

/// One step of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Creates `Folder::Partition`, unless it exists.
    CreateFolder,
    /// Creates the file, or empties it if it exists.
    Create(FileName),
    /// Writes into an existing file. `position` is not beyond the end of the file.
    Write { file: FileName, position: u64, bytes: Bytes },
    /// Cuts the file to `length` bytes.
    Truncate { file: FileName, length: u64 },
    /// Makes the file's content and length durable.
    Sync(FileName),
    /// Renames a file, and replaces the one that has the new name.
    Rename { from: FileName, to: FileName },
    /// Deletes a file. It is no error if the file does not exist: the step may have been done before a crash.
    Remove(FileName),
    /// Makes created, renamed and deleted names in the folder durable.
    SyncFolder(Folder),
}

/// Identifies a job or a read until it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Jobs of one lane are done in order. The lanes do not wait for each other, so that the sync of a large snapshot does
/// not delay appends to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DiskLane {
    /// The log, the election state, and the removal of old files.
    Log,
    /// Snapshots, until they are complete.
    Snapshots,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskJob {
    pub ticket: Ticket,
    pub lane: DiskLane,
    pub steps: Vec<Step>,
}

/// A read of `length` bytes, or fewer at the end of the file. Reads do not wait for jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskRead {
    pub ticket: Ticket,
    pub file: FileName,
    pub position: u64,
    pub length: u32,
}

/// Adds the steps that replace a file atomically: after a crash, it has either the old or the new content.
pub fn replace(file: StateFile, content: Bytes, steps: &mut Vec<Step>) {
    let (next, file) = (FileName::NewState(file), FileName::State(file));
    steps.push(Step::Create(next));
    steps.push(Step::Write { file: next, position: 0, bytes: content });
    steps.push(Step::Sync(next));
    steps.push(Step::Rename { from: next, to: file });
    steps.push(Step::SyncFolder(file.folder()));
}

/// Reads the files while the quorum is loaded. The methods may block, because the node does not run yet.
pub trait DirectoryReader {
    /// Lists the quorum's files with their sizes. Leaves out all other files.
    fn list(&self) -> Result<Vec<(FileName, u64)>, FileError>;
    /// Reads `length` bytes from `position` on, or fewer at the end of the file.
    fn read(&self, file: FileName, position: u64, length: usize) -> Result<Vec<u8>, FileError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_kafkas_and_can_be_parsed() {
        let id = SnapshotId { offset: Offset(68), epoch: LeaderEpoch(1) };
        for (file, name) in [
            (FileName::State(StateFile::MetaProperties), "meta.properties"),
            (FileName::NewState(StateFile::QuorumState), "quorum-state.tmp"),
            (FileName::Log(Offset(0)), "00000000000000000000.log"),
            (FileName::Index(Offset(17)), "00000000000000000017.index"),
            (FileName::TimeIndex(Offset(17)), "00000000000000000017.timeindex"),
            (FileName::Snapshot(id), "00000000000000000068-0000000001.checkpoint"),
            (FileName::PartialSnapshot(id), "00000000000000000068-0000000001.checkpoint.part"),
        ] {
            assert_eq!(file.to_string(), name);
            assert_eq!(FileName::parse(file.folder(), name), Some(file));
        }
        for foreign in ["", "x.log", "0.log", "0000000000000000000a.log", "00000000000000000068.snapshot", ".lock"] {
            assert_eq!(FileName::parse(Folder::Partition, foreign), None, "{foreign}");
        }
        assert_eq!(FileName::parse(Folder::Root, "quorum-state"), None, "the file belongs into the other folder");
    }
}

//! Reads and changes the metadata directory of a stopped node for `pollux recover-quorum`.

pub(crate) mod exchange;

use crate::clock::Clock;
use crate::directory::{open, read_image, read_meta};
use crate::disk_thread::{read_run, store_run};
use crate::error::DaemonError;
use base::{FileError, PartitionId, SortedMap, SortedSet, TopicId};
use exchange::{Exchange, FORMER_IDS_FILE, REPORT_FILE};
use node::{RUN_FILE, RecoveryPlan, RecoveryRequest, SurvivingLog};
use quorum::{MetadataDirectory, Step};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Changes no file, and takes no lock.
pub fn read_surviving_log(directory: &Path) -> Result<SurvivingLog, DaemonError> {
    SurvivingLog::read(&MetadataDirectory::reader(directory))
        .map_err(|error| DaemonError::Load { path: directory.to_owned(), error })
}

/// The ids that the node's cluster had before recoveries of its quorum, the oldest first.
pub fn former_cluster_ids(directory: &Path) -> Result<Vec<String>, DaemonError> {
    Ok(read_text(&directory.join(FORMER_IDS_FILE))?.unwrap_or_default().lines().map(str::to_owned).collect())
}

/// Whether the node has joined a recovered quorum, and has none of its metadata yet.
pub fn awaits_recovered_metadata(directory: &Path) -> Result<bool, DaemonError> {
    if former_cluster_ids(directory)?.is_empty() {
        return Ok(false);
    }
    Ok(read_image(directory)?.features.metadata_version.is_none())
}

fn read_text(path: &Path) -> Result<Option<String>, FileError> {
    match std::fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some).map_err(FileError::on("reading", path)),
    }
}

/// The files with which a node begins in a recovered quorum.
pub struct NewQuorumFiles(Vec<Step>);

impl NewQuorumFiles {
    /// For the first voter. `node::recover_quorum` explains the arguments.
    pub fn of_founder(
        source: &SurvivingLog,
        replaced: Option<&SurvivingLog>,
        request: &RecoveryRequest,
    ) -> Result<(RecoveryPlan, NewQuorumFiles), DaemonError> {
        let recovered = node::recover_quorum(source, replaced, request, Clock::start().now());
        let (plan, steps) = recovered.map_err(|refusal| DaemonError::Refused(refusal.to_string()))?;
        Ok((plan, NewQuorumFiles(steps)))
    }

    /// For a node that fetches the metadata as an observer. It keeps its ids, which its drives have too.
    pub fn of_observer(directory: &Path, cluster_id: &str) -> Result<NewQuorumFiles, DaemonError> {
        let meta = read_meta(directory)?.ok_or_else(|| DaemonError::Missing(directory.to_owned()))?;
        let now = Clock::start().now();
        Ok(NewQuorumFiles(node::format_member_steps(
            cluster_id,
            meta.node_id,
            meta.directory_id,
            &[],
            &Default::default(),
            now,
        )))
    }
}

/// A metadata directory on which no control plane can start while this exists.
pub struct StoppedMetadata {
    path: PathBuf,
    _lock: MetadataDirectory,
}

impl StoppedMetadata {
    pub fn lock(path: &Path) -> Result<StoppedMetadata, DaemonError> {
        Ok(StoppedMetadata { _lock: open(path)?, path: path.to_owned() })
    }

    /// Moves the node to the new quorum. Returns the folder that has its old files, and `report`.
    pub fn install(&self, files: &NewQuorumFiles, report: &str) -> Result<PathBuf, DaemonError> {
        let mut former = former_cluster_ids(&self.path)?;
        former.extend(read_meta(&self.path)?.map(|meta| meta.cluster_id));
        let former: String = former.iter().map(|id| format!("{id}\n")).collect();
        let run = read_run(&self.path)?.map(|content| node::run_file_for_new_quorum(&content));
        let mut texts = vec![(FORMER_IDS_FILE, former.as_bytes())];
        texts.extend(run.as_deref().map(|content| (RUN_FILE, content)));
        let exchange = Exchange::of(&self.path);
        exchange.prepare(&files.0, &texts, report)?;
        Ok(exchange.finish()?)
    }

    /// Finishes an `install` that was interrupted, and returns the same folder.
    pub fn finish_install(&self) -> Result<PathBuf, DaemonError> {
        Ok(Exchange::of(&self.path).finish()?)
    }

    /// The folder of the last `install`, and its report.
    pub fn last_report(&self) -> Result<Option<(PathBuf, String)>, DaemonError> {
        let Some(folder) = Exchange::of(&self.path).kept_folders()?.pop() else { return Ok(None) };
        Ok(read_text(&folder.join(REPORT_FILE))?.map(|report| (folder, report)))
    }

    /// The partitions that the broker kept at its last start, although the metadata does not assign them to it. Each has
    /// the name of its topic, if a log in this directory knows it. `None` if no start has looked for them yet.
    pub fn kept_strays(&self) -> Result<Option<SortedMap<PartitionId, Option<String>>>, DaemonError> {
        let Some(strays) = read_run(&self.path)?.and_then(|run| node::kept_strays(&run)) else { return Ok(None) };
        let folders = Exchange::of(&self.path).kept_folders()?.into_iter().chain([self.path.clone()]);
        // A damaged log only costs names.
        let logs: Vec<SurvivingLog> = folders.filter_map(|folder| read_surviving_log(&folder).ok()).collect();
        let name = |topic: TopicId| logs.iter().find_map(|log| log.topic_name(topic)).map(str::to_owned);
        Ok(Some(strays.into_iter().map(|id| (id, name(id.topic))).collect()))
    }

    /// Lets the next start delete these stray partitions.
    pub fn release_strays(&self, partitions: &SortedSet<PartitionId>) -> Result<(), DaemonError> {
        let Some(run) = read_run(&self.path)? else { return Ok(()) };
        Ok(store_run(&self.path, &node::run_file_without_strays(&run, partitions))?)
    }
}

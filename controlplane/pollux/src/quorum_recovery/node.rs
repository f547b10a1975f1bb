//! The stopped node on which a step of the recovery works.

use super::args::NodeChoice;
use crate::cli::NodeArgs;
use crate::cluster::marks::stored_count;
use crate::directories::{controlplane_path, lock_data};
use crate::processes::survive_file_size_limit;
use base::{DirectoryLock, Uuid};
use daemon::{NewQuorumFiles, RecoveryTicket, StoppedMetadata, SurvivingLog};
use serde::Serialize;
use settings::NodeConfig;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use terminal::{CommandError, CommandResult, note};

pub(super) fn failed(error: impl Display) -> CommandError {
    CommandError::Failed(error.to_string())
}

pub(super) fn refused(reason: impl Display) -> CommandError {
    failed(format!("nothing was changed: {reason}"))
}

/// Reads the log of a data directory, or of a folder with metadata.
pub(super) fn log_in(directory: &Path) -> CommandResult<SurvivingLog> {
    let inner = controlplane_path(directory);
    let folder = if inner.is_dir() { &inner } else { directory };
    if daemon::has_unfinished_recovery(folder) {
        return Err(failed(format!("a recovery was interrupted on {}; run that command again", directory.display())));
    }
    if daemon::formatted_ids(folder).map_err(failed)?.is_none() {
        return Err(failed(format!("{} has no metadata; name the data directory of a node", directory.display())));
    }
    daemon::read_surviving_log(folder).map_err(failed)
}

/// No process of the node can start while this exists.
pub(super) struct Survivor {
    config: NodeConfig,
    metadata: StoppedMetadata,
    /// The present cluster id, after those that earlier recoveries have replaced.
    cluster_ids: Vec<String>,
    directory_id: Uuid,
    was_interrupted: bool,
    _no_supervisor: Option<DirectoryLock>,
}

impl Survivor {
    /// With `may_change`, this finishes a recovery that was interrupted.
    pub fn lock(choice: &NodeChoice, may_change: bool) -> CommandResult<Survivor> {
        survive_file_size_limit().map_err(failed)?;
        let config = node_config(choice)?;
        let path = controlplane_path(&config.data.directory);
        ensure_own_metadata(&config, &path)?;
        let _no_supervisor = lock_data(&config.data.directory).map_err(failed)?;
        let metadata = StoppedMetadata::lock(&path).map_err(failed)?;
        let was_interrupted = daemon::has_unfinished_recovery(&path);
        if was_interrupted && !may_change {
            return Err(refused("a recovery was interrupted on this node; run that command again"));
        }
        if was_interrupted {
            metadata.finish_install().map_err(failed)?;
            note("Finished the recovery that was interrupted on this node.");
        }
        let ids = daemon::formatted_ids(&path).map_err(failed)?;
        let (cluster_id, directory_id) = ids.ok_or_else(|| refused("meta.properties has vanished; put it back"))?;
        let mut cluster_ids = daemon::former_cluster_ids(&path).map_err(failed)?;
        cluster_ids.push(cluster_id);
        Ok(Survivor { config, metadata, cluster_ids, directory_id, was_interrupted, _no_supervisor })
    }

    pub fn config(&self) -> &NodeConfig {
        &self.config
    }

    pub fn metadata(&self) -> &StoppedMetadata {
        &self.metadata
    }

    pub fn cluster_id(&self) -> &str {
        self.cluster_ids.last().expect("a formatted node has a cluster id")
    }

    pub fn has_belonged_to(&self, cluster_id: &str) -> bool {
        self.cluster_ids.iter().any(|id| id == cluster_id)
    }

    pub fn directory_id(&self) -> Uuid {
        self.directory_id
    }

    pub fn was_interrupted(&self) -> bool {
        self.was_interrupted
    }

    pub fn has_run_as_broker(&self) -> bool {
        daemon::has_run(&controlplane_path(&self.config.data.directory))
    }

    pub fn log(&self) -> CommandResult<SurvivingLog> {
        log_in(&self.config.data.directory)
    }

    /// The ticket of the last `create` or `join` on this node.
    pub fn last_ticket(&self) -> CommandResult<Option<RecoveryTicket>> {
        let Some((_, report)) = self.metadata.last_report().map_err(failed)? else { return Ok(None) };
        let report = serde_json::from_str::<serde_json::Value>(&report).unwrap_or_default();
        Ok(report["ticket"].as_str().and_then(|ticket| ticket.parse().ok()))
    }

    /// The log that another one is about to replace. Refuses if that loses metadata, unless the operator accepts it.
    pub fn replaced_log(
        &self,
        is_better: impl FnOnce(&SurvivingLog) -> bool,
        accepts_loss: bool,
        way_to_keep_it: &str,
    ) -> CommandResult<Option<SurvivingLog>> {
        match self.log() {
            log if accepts_loss => Ok(log.ok()),
            Err(error) => Err(refused(format!("{error}. To go on without this log, add --accept-loss"))),
            Ok(log) if is_better(&log) => Err(refused(format!(
                "this node's metadata log is newer than that of the recovery: it ends in epoch {} at offset {}. \
                 {way_to_keep_it}, or give up its last changes with --accept-loss",
                log.end().epoch,
                log.end().offset
            ))),
            Ok(log) => Ok(Some(log)),
        }
    }

    /// Returns the folder with the old files.
    pub fn install(&self, files: &NewQuorumFiles, report: &impl Serialize) -> CommandResult<PathBuf> {
        let report = serde_json::to_string(report).map_err(failed)?;
        self.metadata.install(files, &report).map_err(|error| {
            match daemon::has_unfinished_recovery(&controlplane_path(&self.config.data.directory)) {
                true => failed(format!("{error}. The recovery is half done; run the same command again")),
                false => failed(error),
            }
        })
    }
}

/// The checks of a start do not apply, because the settings may already be those for the new quorum.
fn node_config(choice: &NodeChoice) -> CommandResult<NodeConfig> {
    let NodeChoice { data, config, env, set } = choice;
    let args =
        NodeArgs { data: data.clone(), config: config.clone(), env: *env, set: set.clone(), ..NodeArgs::default() };
    let config = args.written_config().map_err(failed)?;
    match args.as_joining(&config) {
        Some(joining) if crate::cluster::marks::expects_peers(&config) => joining.written_config().map_err(failed),
        _ => Ok(config),
    }
}

fn ensure_own_metadata(config: &NodeConfig, path: &Path) -> CommandResult {
    let data = config.data.directory.display();
    if stored_count(&config.data.directory)?.is_some() {
        return Err(refused(format!("{data} holds several nodes; name the folder of one with --data")));
    }
    match daemon::formatted_node(path).map_err(failed)? {
        None => Err(refused(format!(
            "{data} has no metadata; name the node with --config or --data. For a new voter, first run `pollux format \
             --standalone` with the id of the lost cluster"
        ))),
        Some(node) if node.0 != config.node.id => Err(refused(format!(
            "{data} belongs to node {node}, but node.id is {}; give the options with which the node starts",
            config.node.id
        ))),
        Some(_) => Ok(()),
    }
}

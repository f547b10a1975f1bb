//! The file with the id of a variable that does not count for this directory.
//!
//! Older releases ignored some variables with a cluster id. A new node of their clusters has the same variables, and gets
//! the real id from a flag or from the controllers. An empty file says that the first start will show the variable.

use crate::directories::{controlplane_path, create, write_durably};
use crate::start_error::StartError;
use base::FileError;
use settings::{ConfigReading, GivenClusterId, NodeConfig};
use std::path::{Path, PathBuf};

/// Call this for a directory that gets the id `stored`. A node that `joins` is no founder of its cluster.
pub fn note(config: &NodeConfig, stored: &str, joins: bool) -> Result<(), StartError> {
    let ignored = match variable(config) {
        Some(id) if id != stored => id,
        None if joins => "",
        _ => return Ok(()),
    };
    create(&controlplane_path(&config.data.directory))?;
    Ok(write_durably(&path(&config.data.directory), ignored)?)
}

/// Fills or removes an empty file. Each start calls this.
pub fn settle(config: &NodeConfig) -> Result<(), FileError> {
    let path = path(&config.data.directory);
    if read(&path)?.as_deref() != Some("") {
        return Ok(());
    }
    match variable(config) {
        Some(id) => write_durably(&path, id),
        None => unless_missing(std::fs::remove_file(&path)).map(drop).map_err(FileError::on("removing", &path)),
    }
}

/// Whether this formatted directory may have another id than the variable.
pub fn covers(data: &Path, variable: &GivenClusterId) -> Result<bool, FileError> {
    Ok(match read(&path(data))? {
        Some(ignored) => ignored.is_empty() || ignored == variable.text(),
        None => daemon::formatted_reading(&controlplane_path(data)) == ConfigReading::Legacy,
    })
}

fn variable(config: &NodeConfig) -> Option<&str> {
    config.node.cluster_id.as_ref()?.ignorable_variable()
}

fn path(data: &Path) -> PathBuf {
    controlplane_path(data).join("ignored-cluster-id")
}

fn read(path: &Path) -> Result<Option<String>, FileError> {
    unless_missing(std::fs::read_to_string(path)).map_err(FileError::on("reading", path))
}

fn unless_missing<T>(result: std::io::Result<T>) -> std::io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

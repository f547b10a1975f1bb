//! Why the control plane's process ends, or cannot start.

use base::{FileError, LockError};
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    #[error("{0}")]
    File(#[from] FileError),
    #[error("{0}")]
    Lock(#[from] LockError),
    #[error(
        "{} cannot be read: {reason}; put the file or a copy back (`pollux dump DIR superblock` shows the ids that belong in \
         it)", path.display()
    )]
    Unreadable { path: PathBuf, reason: String },
    #[error("{} has no metadata, but the namespace has been used; put the directory back", .0.display())]
    Missing(PathBuf),
    #[error("{} is already formatted", .0.display())]
    Formatted(PathBuf),
    #[error("{} belongs to cluster {found}, but the node was started for cluster {expected}", path.display())]
    OtherCluster { path: PathBuf, found: String, expected: String },
    #[error("the metadata cannot be formatted: {0}")]
    Format(String),
    #[error("the metadata in {} cannot be loaded: {error}", path.display())]
    Load { path: PathBuf, error: node::ControlPlaneStartError },
    #[error(
        "metrics on {address}: {error}; choose another port (--set 'metrics=\"HOST:PORT\"'), or none (--set \
         'metrics=\"off\"')"
    )]
    Metrics { address: SocketAddr, error: std::io::Error },
    #[error(
        "the controller listener on {address:?}: {error}; free that port, or choose another in `listeners` or \
         controller.quorum.voters"
    )]
    ControllerListener { address: String, error: std::io::Error },
    #[error("the system refused {what}: {error}")]
    System { what: &'static str, error: std::io::Error },
    #[error("{0}")]
    Fault(String),
    #[error("{0}")]
    Refused(String),
}

/// For `map_err`, if the error is not about a file.
pub(crate) fn system(what: &'static str) -> impl FnOnce(std::io::Error) -> DaemonError {
    move |error| DaemonError::System { what, error }
}

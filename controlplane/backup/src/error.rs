//! Why a backup or a restore fails.

use client::ClientError;
use std::fmt::Display;
use terminal::CommandError;

pub(crate) type Result<T, E = BackupError> = std::result::Result<T, E>;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("{0}")]
    Cluster(#[from] ClientError),
    /// The store does not answer, or refuses a request.
    #[error("{0}")]
    Store(String),
    #[error("the object {key} of the backup is damaged: {reason}")]
    Damaged { key: String, reason: String },
    /// Another attempt would fail in the same way.
    #[error("{0}")]
    Refused(String),
    /// Nothing is left to copy. A point without topics would hide the earlier ones.
    #[error("all topics of the cluster are deleted, so no restore point was made, and the earlier ones stay")]
    AllTopicsDeleted,
}

impl BackupError {
    pub fn damaged(key: &str, reason: impl Display) -> BackupError {
        BackupError::Damaged { key: key.to_owned(), reason: reason.to_string() }
    }
}

impl From<BackupError> for CommandError {
    fn from(error: BackupError) -> CommandError {
        match error {
            BackupError::Cluster(error) => CommandError::Client(error),
            BackupError::Damaged { .. } => CommandError::Failed(format!(
                "{error}; `pollux backup list` shows other restore points, and `pollux backup verify` checks one"
            )),
            error => CommandError::Failed(error.to_string()),
        }
    }
}

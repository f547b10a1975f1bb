//! Errors of the tools.

use base::PartitionId;
use nvme_format::superblock::NewerFormat;
use nvme_log::OpenError;
use nvme_plan::DeviceError;

#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    #[error("{0}")]
    Open(nvme_device::DeviceOpenError),
    #[error("the namespace is empty: it was never formatted")]
    NotFormatted,
    #[error("the namespace contains data, but no intact superblock: nothing was changed")]
    Unreadable,
    #[error(transparent)]
    Newer(NewerFormat),
    #[error("{0}")]
    Memory(#[from] nvme_device::ArenaError),
    #[error("{0}")]
    Read(#[from] BlockReadError),
    #[error("the namespace cannot be opened: {0}")]
    Refused(OpenError),
    /// An assertion failed, or opening the namespace made no progress.
    #[error("the tool cannot process this namespace, which is a bug: {0}")]
    Bug(String),
    #[error("the tool stopped: {0}")]
    Stopped(nvme_log::StopReason),
    #[error("the namespace has no partition {0}")]
    NoPartition(PartitionId),
    #[error("partition {0} has records already: import needs a new partition, or one of a topic that was just created")]
    Exists(PartitionId),
    #[error("the namespace is full: delete topics, or raise data.size and start the node once")]
    Full,
    /// All batches were durable, but the device may lack the record that ends the import.
    #[error(
        "the import failed in its last step: {0}; the partition has all records or none, and `pollux dump` shows which"
    )]
    ImportUnconfirmed(Box<ToolError>),
    #[error("{0}")]
    Damaged(String),
    #[error("{0}")]
    Invalid(String),
    /// Reading or writing the caller's file failed. The caller knows its name.
    #[error("{0}")]
    Stream(#[from] std::io::Error),
    #[error("cannot get {what} from the system: {error}")]
    System { what: &'static str, error: std::io::Error },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockReadError {
    #[error("blocks {from}..{to} are outside the namespace")]
    Outside { from: u64, to: u64 },
    #[error("blocks {from}..{to} cannot be read: {error}")]
    Device { from: u64, to: u64, error: DeviceError },
}

pub(crate) fn system(what: &'static str) -> impl FnOnce(std::io::Error) -> ToolError {
    move |error| ToolError::System { what, error }
}

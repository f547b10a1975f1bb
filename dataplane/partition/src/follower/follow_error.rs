//! Why a follower cannot do what its leader's answer asks for. The texts go to the node's log.

use base::{LeaderEpoch, Offset};
use batch::BatchError;
use nvme_log::{AppendError, ChangeError};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowError {
    /// `LogEvent::Room` tells when to try again.
    #[error("the log cannot take more for the moment")]
    Pressure,
    #[error("the log is being truncated")]
    Truncating,
    #[error("the namespace is full; delete topics, lower retention, or enlarge data.size or the file system")]
    Full,
    #[error("the log is offline; earlier messages say why")]
    Offline,
    #[error(
        "the leader has a batch of more than {limit} bytes, which is the most that this namespace can store; move the \
         replica to a node with a larger namespace, and lower the topic's max.message.bytes"
    )]
    TooLarge { limit: u64 },
    /// The leader was elected again while it answered, and may have cut its log in between.
    #[error("the leader sent a batch of leader epoch {0}, which this node has not learned of yet")]
    NewerEpoch(LeaderEpoch),
    #[error("the leader sent a damaged batch ({0}); check the leader's storage, or elect another leader")]
    Damaged(BatchError),
    #[error("the leader's answer does not fit this log; check the leader's storage, or elect another leader")]
    Unfitting,
    #[error(
        "the log could not be truncated to offset {0}; free some space if the namespace is full, or else stop the node \
         and run `pollux repair --extents`"
    )]
    NotTruncated(Offset),
    #[error("the leader has remote records, but this node's metadata lacks remote.storage.enable=true for the topic")]
    NotTiered,
    #[error("it was away for longer than delete.retention.ms, and may have missed tombstones; it will be filled anew")]
    Stale,
    #[error("it waits for the next step of its repair")]
    Repairing,
    #[error("its repair would drop offset {0}, which the leader does not have; elect another leader")]
    LeaderLacks(Offset),
}

impl From<AppendError> for FollowError {
    fn from(error: AppendError) -> FollowError {
        match error {
            AppendError::Pressure => FollowError::Pressure,
            AppendError::Full => FollowError::Full,
            AppendError::TooLarge { limit } => FollowError::TooLarge { limit },
            AppendError::Malformed => FollowError::Unfitting,
            AppendError::Unknown | AppendError::Stopped | AppendError::Suspect => FollowError::Offline,
        }
    }
}

impl From<ChangeError> for FollowError {
    fn from(error: ChangeError) -> FollowError {
        match error {
            ChangeError::Pressure => FollowError::Pressure,
            ChangeError::Full => FollowError::Full,
            ChangeError::OutOfRange | ChangeError::StaleEpoch | ChangeError::Exists => FollowError::Unfitting,
            ChangeError::Unknown | ChangeError::Stopped => FollowError::Offline,
        }
    }
}

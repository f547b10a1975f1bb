//! What keeps a partition from being fetched, and when it is tried again.

use base::Monotonic;
use partition::FollowError;
use std::time::Duration;
use tier_link::RemoteError;
use wire::ErrorCode;

const PAUSE_MIN: Duration = Duration::from_millis(1);
/// A pause is this part of the time that the trouble has lasted. So retries prolong an outage by a quarter at most.
const PAUSE_PART: u32 = 4;
/// Trouble that is normal while leaders change is logged only after this time.
const QUIET_FOR: Duration = Duration::from_secs(3);
/// The pause after a batch that is too large. Only retention on the leader can help, and each try transfers the batch.
const TOO_LARGE_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Setback {
    #[error("the leader answers {}; look at its log, and at its connection to the controller", ErrorCode::name_of(*.0))]
    Leader(i16),
    #[error(transparent)]
    Log(#[from] FollowError),
    #[error("its state cannot be loaded from tiered storage: {}", tier_reason(*.0))]
    Tier(RemoteError),
}

fn tier_reason(error: RemoteError) -> &'static str {
    match error {
        RemoteError::NotReady => "this node does not know the segment yet; check the topic __remote_log_metadata",
        RemoteError::NoSegment => "no remote segment fits the leader's log; run `pollux tier check`",
        RemoteError::Throttled => "too many remote reads wait; raise remote.log.reader.max.pending.tasks",
        RemoteError::Unavailable => {
            "the store does not answer; check remote.log.storage.system.enable and tier.store on this node"
        }
        RemoteError::Damaged => "an object is missing or damaged; run `pollux tier check`",
    }
}

impl Setback {
    /// Whether it normally ends within milliseconds, for example when both nodes have the same metadata.
    fn is_brief(&self) -> bool {
        match self {
            Setback::Leader(code) => matches!(
                ErrorCode::from_code(*code),
                Some(
                    ErrorCode::NotLeaderOrFollower
                        | ErrorCode::UnknownLeaderEpoch
                        | ErrorCode::FencedLeaderEpoch
                        | ErrorCode::UnknownTopicId
                        | ErrorCode::UnknownTopicOrPartition
                        | ErrorCode::InconsistentTopicId
                        | ErrorCode::LeaderNotAvailable
                        | ErrorCode::ReplicaNotAvailable
                        | ErrorCode::OffsetOutOfRange
                )
            ),
            Setback::Log(error) => {
                matches!(
                    error,
                    FollowError::Pressure
                        | FollowError::Truncating
                        | FollowError::Repairing
                        | FollowError::NewerEpoch(_)
                        | FollowError::NotTiered
                )
            }
            Setback::Tier(error) => matches!(error, RemoteError::NotReady | RemoteError::Throttled),
        }
    }

    /// Whether this node cannot store the partition until somebody acts.
    pub(crate) fn is_failure(&self) -> bool {
        matches!(self, Setback::Log(_) | Setback::Tier(RemoteError::Damaged)) && !self.is_brief()
    }

    /// `backoff` is `replica.fetch.backoff.ms`.
    pub(crate) fn pause(&self, now: Monotonic, trouble: &Trouble, backoff: Duration) -> Duration {
        match self {
            Setback::Log(FollowError::TooLarge { .. }) => backoff.max(TOO_LARGE_PAUSE),
            _ if self.is_brief() => trouble.growing_pause(now, backoff),
            _ => backoff.max(PAUSE_MIN),
        }
    }
}

/// A series of failed tries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trouble {
    since: Monotonic,
    is_logged: bool,
}

impl Trouble {
    pub(crate) fn new(now: Monotonic) -> Trouble {
        Trouble { since: now, is_logged: false }
    }

    pub(crate) fn growing_pause(&self, now: Monotonic, backoff: Duration) -> Duration {
        (now.since(self.since) / PAUSE_PART).min(backoff).max(PAUSE_MIN)
    }

    pub(crate) fn duration(&self, now: Monotonic) -> Duration {
        now.since(self.since)
    }

    /// True once, when the trouble has lasted long enough for a warning.
    pub(crate) fn takes_warning(&mut self, now: Monotonic) -> bool {
        now.since(self.since) >= QUIET_FOR && !std::mem::replace(&mut self.is_logged, true)
    }

    pub(crate) fn is_logged(&self) -> bool {
        self.is_logged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_for_a_leader_that_is_not_ready_grows_from_a_millisecond_to_the_backoff() {
        let trouble = Trouble::new(Monotonic::ZERO);
        let pause = |error: ErrorCode, after_ms| {
            let now = Monotonic::ZERO + Duration::from_millis(after_ms);
            Setback::Leader(error.code()).pause(now, &trouble, Duration::from_secs(1)).as_millis()
        };
        assert_eq!([0, 40, 60_000].map(|after| pause(ErrorCode::UnknownLeaderEpoch, after)), [1, 10, 1000]);
        assert_eq!(pause(ErrorCode::KafkaStorageError, 0), 1000);
    }
}

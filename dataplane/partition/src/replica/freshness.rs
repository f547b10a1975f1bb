//! Decides whether a follower of a compacted log may have missed a tombstone or a transaction marker
//! (dataplane/REPAIR.md#stale-replicas).
//!
//! A leader cleans only below its high watermark, and keeps a tombstone for `delete.retention.ms` after its first pass.
//! So a gap in the leader's offsets is harmless for that long after the follower had all committed records.

use base::WallMillis;
use batch::BatchHeader;
use nvme_log::Partition;
use std::time::Duration;

/// A fill may always pause this long. The time doubles with each refill, so that a slow one ends.
const FILL_PAUSE_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Freshness {
    state: State,
    /// How often the log has begun to fill since it was last caught up.
    fills: u32,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Unknown,
    /// The leader had cleaned nothing after the end of this log at that time.
    CurrentAt(WallMillis),
    /// The log was empty at `began`, and has not paused since. To begin again would gain nothing.
    Filling { began: WallMillis, last_batch: WallMillis },
}

impl Freshness {
    /// Whether the log may take this batch next. If not, the replica is stale.
    /// `answered_after` is the earliest time at which the leader can have sent the batch.
    pub(crate) fn admits(
        &mut self,
        now: WallMillis,
        answered_after: WallMillis,
        log: &Partition,
        header: &BatchHeader,
    ) -> bool {
        let retention = retention_of(log);
        let pause_max = retention.max(FILL_PAUSE_MIN * 2u32.saturating_pow(self.fills.saturating_sub(1)));
        self.state = match self.state {
            former if log.size() == 0 => {
                self.fills += u32::from(!matches!(former, State::Filling { .. }));
                State::Filling { began: answered_after, last_batch: answered_after }
            }
            State::Unknown => State::CurrentAt(last_written(log)),
            State::Filling { began, last_batch } if age(last_batch, now) > pause_max => State::CurrentAt(began),
            State::Filling { began, .. } => State::Filling { began, last_batch: now },
            current @ State::CurrentAt(_) => current,
        };
        let has_gap = header.base_offset > log.end() || header.records_count <= header.last_offset_delta;
        !has_gap || !matches!(self.state, State::CurrentAt(at) if age(at, now) >= retention)
    }

    /// Each replica cleans by itself. So the new leader may long have removed the tombstone of a key that the former one
    /// has just supplied.
    pub(crate) fn under_new_leader(self) -> Freshness {
        match self.state {
            State::Filling { .. } => Freshness { state: State::Unknown, ..self },
            _ => self,
        }
    }

    /// The log has all records that were committed at this time. Returns whether that ends a fill which took so long that
    /// a tombstone may have come and gone meanwhile.
    pub(crate) fn on_caught_up(&mut self, at: WallMillis, log: &Partition) -> bool {
        let former = std::mem::replace(self, Freshness { state: State::CurrentAt(at), fills: 0 });
        matches!(former.state, State::Filling { began, .. } if age(began, at) > retention_of(log))
    }
}

fn retention_of(log: &Partition) -> Duration {
    log.config().compaction.map_or(Duration::MAX, |config| config.delete_retention)
}

fn age(at: WallMillis, now: WallMillis) -> Duration {
    Duration::from_millis(now.0.saturating_sub(at.0).try_into().unwrap_or(0))
}

/// When the leader wrote the newest record of this log. A follower that lags appends later than that, and a producer's
/// clock may be ahead. So the earlier of the two times counts.
fn last_written(log: &Partition) -> WallMillis {
    let times = log.segments().map(|(segment, _)| segment.largest_timestamp.min(segment.modified));
    // If this node's clock was set back, older segments have later times than the last append.
    let last_append = log.segments().map(|(segment, _)| segment.modified).filter(|at| at.0 > 0).last();
    times.max().min(last_append).unwrap_or(WallMillis(0))
}

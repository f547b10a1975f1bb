//! Takes the ends of all logs several times. `cut` needs them to find whole transactions (README.md, "Transactions").

use super::sources::{Source, offsets_of};
use admin_client::transactional_producers;
use base::SortedSet;
use client::{ClientResult, Cluster, ErrorKind, OffsetSpec};
use std::time::{Duration, Instant};

/// A producer that commits ten times in a second is busy in about one window of four.
const WINDOWS: usize = 10;
/// In a slow cluster, no window begins after this time. The point would be old, and long windows are seldom calm.
const WINDOWS_TIME_MAX: Duration = Duration::from_secs(3);
/// No multiple of it is a usual interval between commits.
const BETWEEN_WINDOWS: Duration = Duration::from_millis(13);
/// In these states, some partitions of a transaction may have its marker and others not.
const ENDING_STATES: [&str; 3] = ["PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

/// The ends of the logs before and after a look at the coordinators.
pub(super) struct Window {
    pub before: Vec<i64>,
    /// The producers whose transactions were just ending.
    pub ending: SortedSet<i64>,
    pub after: Vec<i64>,
}

pub(super) struct Snapshots {
    /// At least one, in the order of time.
    pub windows: Vec<Window>,
    /// The producers that the coordinators show to this user.
    pub visible: SortedSet<i64>,
}

impl Snapshots {
    pub fn take(cluster: &mut Cluster, sources: &[Source]) -> ClientResult<Snapshots> {
        let visible = match transactional_producers(cluster, &[]) {
            Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Denied) => SortedSet::new(),
            visible => visible?,
        };
        let mut windows = Vec::new();
        let began = Instant::now();
        loop {
            let before = offsets_of(cluster, sources, OffsetSpec::End)?;
            let ending =
                if visible.is_empty() { SortedSet::new() } else { transactional_producers(cluster, &ENDING_STATES)? };
            let after = offsets_of(cluster, sources, OffsetSpec::End)?;
            let is_quiet = ending.is_empty() && before == after;
            windows.push(Window { before, ending, after });
            if is_quiet || visible.is_empty() || windows.len() == WINDOWS || began.elapsed() > WINDOWS_TIME_MAX {
                return Ok(Snapshots { windows, visible });
            }
            std::thread::sleep(BETWEEN_WINDOWS);
        }
    }

    /// Each transaction with a marker before these offsets belongs to the point.
    pub fn horizon(&self) -> &[i64] {
        &self.windows[0].before
    }

    /// No transaction belongs to the point unless it has a marker before these offsets.
    pub fn last(&self) -> &[i64] {
        &self.windows[self.windows.len() - 1].after
    }
}

/// How far the logs are read. The offsets of groups come first, so that none of them lies beyond its log.
pub(super) fn final_ends(cluster: &mut Cluster, sources: &[Source]) -> ClientResult<Vec<i64>> {
    let (of_groups, of_topics) = sources.split_at(sources.partition_point(Source::has_group_offsets));
    let mut ends = offsets_of(cluster, of_groups, OffsetSpec::End)?;
    ends.extend(offsets_of(cluster, of_topics, OffsetSpec::End)?);
    Ok(ends)
}

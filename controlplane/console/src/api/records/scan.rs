//! Feeds a selection with records, for a bounded time.

use super::selection::{Direction, Selection};
use crate::failure::Failure;
use client::Cluster;
use client::records::{Reader, ReaderOptions};
use std::ops::Range;
use std::time::{Duration, Instant};

/// A scan that has made progress ends after this time.
const FORWARD_TIME: Duration = Duration::from_secs(2);
/// No further request goes on backwards, so this scan gets more time.
const BACKWARD_TIME: Duration = Duration::from_secs(10);
pub(super) const ANSWER_WAIT: Duration = Duration::from_millis(200);
const WINDOW_GROWTH: i64 = 4;
/// After decompression.
const BATCH_BYTES_MAX: usize = 128 << 20;
/// A response has room for at least so much of a partition. A producer's batch has 16 KiB by default.
const PARTITION_BYTES_MIN: i32 = 32 << 10;

pub(super) fn reader_of(topic: &str, ranges: &[(i32, Range<i64>)], read_committed: bool) -> Reader {
    let defaults = ReaderOptions::default();
    let share = defaults.response_bytes_max / ranges.len().max(1) as i32;
    let mut reader = Reader::new(ReaderOptions {
        read_committed,
        partition_bytes_max: share.clamp(PARTITION_BYTES_MIN, defaults.partition_bytes_max),
        batch_bytes_max: BATCH_BYTES_MAX,
        ..defaults
    });
    for (partition, range) in ranges {
        reader.assign(topic, *partition, range.start, Some(range.end));
    }
    reader
}

pub(super) fn silent_leaders() -> Failure {
    Failure::Cluster("The leaders send no records. Check the health of the cluster.".into())
}

pub(super) struct Scan<'a> {
    topic: &'a str,
    read_committed: bool,
    deadline: Instant,
    records: u64,
    has_progress: bool,
}

impl Scan<'_> {
    pub fn new(topic: &str, read_committed: bool, direction: Direction) -> Scan<'_> {
        let time = if direction == Direction::Forward { FORWARD_TIME } else { BACKWARD_TIME };
        Scan { topic, read_committed, deadline: Instant::now() + time, records: 0, has_progress: false }
    }

    pub fn records(&self) -> u64 {
        self.records
    }

    /// The first pass reads about `offsets` offsets in all. Returns false if the time has run out.
    pub fn run(&mut self, cluster: &mut Cluster, selection: &mut Selection, offsets: usize) -> Result<bool, Failure> {
        let mut width = (offsets / selection.windows(1).len().max(1)) as i64 + 1;
        loop {
            let windows = selection.windows(width);
            if windows.is_empty() {
                return Ok(true);
            }
            if !self.pass(cluster, selection, &windows)? {
                return Ok(false);
            }
            width = width.saturating_mul(WINDOW_GROWTH);
        }
    }

    fn is_over(&self) -> bool {
        self.has_progress && Instant::now() >= self.deadline
    }

    fn pass(
        &mut self,
        cluster: &mut Cluster,
        selection: &mut Selection,
        windows: &[(i32, Range<i64>)],
    ) -> Result<bool, Failure> {
        let mut reader = reader_of(self.topic, windows, self.read_committed);
        while !reader.is_done() && !self.is_over() {
            if Instant::now() > self.deadline + cluster.config().timeout() {
                return Err(silent_leaders());
            }
            reader.fetch(cluster, ANSWER_WAIT)?;
            while let Some(record) = reader.take()? {
                self.records += 1;
                selection.offer(&record);
                if Instant::now() >= self.deadline {
                    break;
                }
            }
            self.has_progress |= reader.cursors().zip(windows).any(|(cursor, (_, window))| cursor.next != window.start);
        }
        for (cursor, (partition, window)) in reader.cursors().zip(windows) {
            selection.on_read(*partition, window.start..cursor.next);
        }
        Ok(reader.is_done())
    }
}

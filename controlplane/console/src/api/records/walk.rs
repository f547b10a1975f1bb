//! Reads ranges of offsets to their ends. It holds one response of each leader, and one decompressed batch.

use super::scan::{ANSWER_WAIT, reader_of, silent_leaders};
use crate::failure::Failure;
use client::Cluster;
use client::records::{Reader, Record};
use std::ops::Range;
use std::time::{Duration, Instant};

pub(super) struct Walk {
    reader: Reader,
    /// The position at the last fetch, and how long fetches have waited there.
    last_position: i128,
    waited: Duration,
}

impl Walk {
    pub fn new(topic: &str, ranges: &[(i32, Range<i64>)], read_committed: bool) -> Walk {
        Walk { reader: reader_of(topic, ranges, read_committed), last_position: 0, waited: Duration::ZERO }
    }

    pub fn is_done(&self) -> bool {
        self.reader.is_done()
    }

    /// It changes with each offset that the walk passes.
    pub fn position(&self) -> i128 {
        self.reader.cursors().map(|cursor| i128::from(cursor.next)).sum()
    }

    /// The next record. Without one, it waits briefly for the leaders. It skips records that were deleted meanwhile.
    pub fn step(&mut self, cluster: &mut Cluster) -> Result<Option<Record>, Failure> {
        let record = self.reader.take()?;
        if record.is_some() || self.is_done() {
            return Ok(record);
        }
        let position = self.position();
        if position != self.last_position {
            self.last_position = position;
            self.waited = Duration::ZERO;
        }
        if self.waited > cluster.config().timeout() {
            return Err(silent_leaders());
        }
        let began = Instant::now();
        self.reader.fetch(cluster, ANSWER_WAIT)?;
        self.reader.take_jumps();
        self.waited += began.elapsed();
        Ok(None)
    }
}

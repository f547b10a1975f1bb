//! The workload `catch-up`: a consumer that was away catches up beside producers, while retention deletes.

use super::catalog::{KEYS, Workload};
use super::figures::{ClientResult, Figure};
use crate::client::Connection;
use crate::perf_report::{PerfReport, Progress};
use harness::topics::{prepare_topic, summed_offsets};
use harness::{NODE_PATIENCE, Result, succeeded};
use std::net::SocketAddr;
use wire::messages::OffsetFetchRequest;

const GROUP: &str = "catch-up";
/// The last version that asks for one group.
const OFFSET_FETCH_VERSION: i16 = 7;
/// The records that are written while the consumer is away.
const BACKLOG_RECORDS: u64 = 500_000;
/// The records that the producers send beside the consumer, and their rate.
const WINDOW_RECORDS: u64 = 200_000;
const RECORDS_PER_SECOND: u64 = 20_000;
/// In a window, each of the 12 partitions grows by more than a segment.
const SEGMENT_BYTES: u64 = 10 << 20;
/// A partition keeps more than its share of the backlog and the window, so the consumer loses no record.
const RETENTION_BYTES: u64 = 80 << 20;
/// The consumer has caught up when it lacks only the records of so many seconds.
const CAUGHT_UP_SECONDS: f64 = 0.25;

pub(super) struct CatchUp<'a> {
    broker: SocketAddr,
    workload: &'a Workload,
    /// All sizes are divided by this.
    divisor: u64,
}

impl CatchUp<'_> {
    pub fn new(broker: SocketAddr, workload: &Workload, divisor: u64) -> CatchUp<'_> {
        CatchUp { broker, workload, divisor }
    }

    /// Creates the topic and fills it, so that retention deletes from the first window on. Then the group's committed
    /// offsets are at the end of the topic.
    pub fn prepare(&self) -> Result<()> {
        let segment_bytes = (SEGMENT_BYTES / self.divisor).to_string();
        let retention_bytes = (RETENTION_BYTES / self.divisor).to_string();
        // Kafka would remove the files a minute later, outside the window.
        let configs =
            [("segment.bytes", &*segment_bytes), ("retention.bytes", &retention_bytes), ("file.delete.delay.ms", "0")];
        prepare_topic(self.broker, self.workload.name, self.workload.partitions, &configs)?;
        self.fall_behind()?;
        self.perf(&format!("consume --group {GROUP}")).map(drop)
    }

    /// Writes the backlog. The keys spread it evenly.
    pub fn fall_behind(&self) -> Result<()> {
        self.perf(&format!("produce --num-records {} {KEYS} batch.size=131072", BACKLOG_RECORDS / self.divisor))
            .map(drop)
    }

    /// The rate and the latencies are those of the producers. The records are those that the consumer reads.
    pub fn window(&self) -> Result<ClientResult> {
        let backlog = BACKLOG_RECORDS / self.divisor;
        let new_records = WINDOW_RECORDS / self.divisor;
        let start_before = self.start_if_behind_by(backlog)?;
        let produce = format!("produce --num-records {new_records} --throughput {RECORDS_PER_SECOND} {KEYS}");
        let consume = format!(
            "consume --group {GROUP} --num-records {} --show-detailed-stats --reporting-interval 10",
            backlog + new_records
        );
        let (produced, consumed) = std::thread::scope(|scope| {
            let producers = scope.spawn(|| self.perf(&produce));
            let consumed = self.perf(&consume);
            (producers.join(), consumed)
        });
        let mut result = ClientResult::of_producer(&produced.map_err(|_| "the thread of the producers panicked")??)?;
        let consumed = consumed?;
        if self.start_if_behind_by(0)? == start_before {
            return Err("retention has deleted nothing in this window".into());
        }
        let seconds = seconds_to_catch_up(&consumed.progress()?, backlog, new_records);
        result.figures.insert(Figure::CatchUp, seconds.ok_or("the consumer has not caught up")?);
        result.records = consumed.records()?;
        Ok(result)
    }

    /// Returns the sum of the start offsets. Fails unless the group is exactly so many records behind the end.
    fn start_if_behind_by(&self, records: u64) -> Result<i64> {
        let offsets = summed_offsets(self.broker, self.workload.name, self.workload.partitions)?;
        let request = OffsetFetchRequest { group_id: GROUP.into(), topics: None, ..Default::default() };
        let response = Connection::open(self.broker, NODE_PATIENCE)?.call(OFFSET_FETCH_VERSION, &request)?;
        succeeded("OffsetFetch", Some(response.error_code))?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let lag = offsets.end - partitions.map(|partition| partition.committed_offset).sum::<i64>();
        if lag != records as i64 {
            return Err(format!("the consumer is {lag} records behind, and should be {records}").into());
        }
        Ok(offsets.start)
    }

    fn perf(&self, words: &str) -> Result<PerfReport> {
        PerfReport::of_run(self.broker, self.workload.name, &words.split(' ').collect::<Vec<_>>())
    }
}

/// The first time at which the consumer had the backlog, and the new records that were due `CAUGHT_UP_SECONDS` earlier.
fn seconds_to_catch_up(progress: &[Progress], backlog: u64, new_records: u64) -> Option<f64> {
    let has_caught_up = |at: &&Progress| {
        let due = ((at.seconds - CAUGHT_UP_SECONDS) * RECORDS_PER_SECOND as f64).clamp(0.0, new_records as f64);
        at.records.round() >= backlog as f64 + due
    };
    progress.iter().find(has_caught_up).map(|at| at.seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consumer_has_caught_up_when_it_also_has_the_new_records() {
        let seconds = |progress: &[(f64, f64)]| {
            let progress = progress.iter().map(|&(seconds, records)| Progress { seconds, records });
            seconds_to_catch_up(&progress.collect::<Vec<_>>(), 100_000, 60_000)
        };
        assert_eq!(seconds(&[(0.1, 99_000.0), (0.2, 100_000.0)]), Some(0.2));
        assert_eq!(seconds(&[(1.0, 110_000.0), (2.0, 136_000.0), (3.0, 160_000.0)]), Some(2.0));
        assert_eq!(seconds(&[(3.0, 150_000.0), (9.0, 159_999.999)]), Some(9.0), "the producers have ended");
        assert_eq!(seconds(&[(9.0, 150_000.0)]), None);
    }
}

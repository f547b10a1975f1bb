//! What was read, and the lines that `kafka-consumer-perf-test` prints about it.

use crate::fetcher::RecordSink;
use crate::results::date_format::DateFormat;
use base::{Monotonic, WallMillis};
use batch::RecordView;

const MIB: f64 = 1_048_576.0;
/// This client joins no group, so these columns hold what they hold in Kafka's tool after the join.
const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, \
                       fetch.MB.sec, fetch.nMsg.sec";

/// The records that were read up to some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Consumed {
    pub at: Monotonic,
    pub records: u64,
    /// Of keys and values.
    pub bytes: u64,
}

impl Consumed {
    fn mib(&self) -> f64 {
        self.bytes as f64 / MIB
    }

    /// MiB and records per second since an earlier time.
    pub fn rates(&self, earlier: &Consumed) -> (f64, f64) {
        let seconds = self.at.since(earlier.at).as_secs_f64();
        let rate = |amount: f64| if seconds > 0.0 { amount / seconds } else { 0.0 };
        (rate(self.mib() - earlier.mib()), rate((self.records - earlier.records) as f64))
    }

    /// The columns after the times.
    fn columns(&self, earlier: &Consumed) -> String {
        let (mib, records) = self.rates(earlier);
        let fetching = self.at.since(earlier.at).as_millis();
        format!("{:.4}, {mib:.4}, {}, {records:.4}, 0, {fetching}, {mib:.4}, {records:.4}", self.mib(), self.records)
    }
}

/// Counts records up to a limit.
pub(crate) struct ConsumeStats {
    limit: u64,
    total: Consumed,
    /// At the last progress line.
    reported: Consumed,
    pub intervals: Vec<(Consumed, Consumed)>,
}

impl ConsumeStats {
    pub fn new(limit: u64) -> ConsumeStats {
        ConsumeStats { limit, total: Consumed::default(), reported: Consumed::default(), intervals: Vec::new() }
    }

    pub fn is_done(&self) -> bool {
        self.total.records >= self.limit
    }

    /// All records, and the time of the last one.
    pub fn total(&self) -> &Consumed {
        &self.total
    }

    pub fn header(is_detailed: bool) -> String {
        let times = if is_detailed { "time, threadId" } else { "start.time, end.time" };
        format!("{times}, {COLUMNS}")
    }

    /// Ends an interval, and returns it.
    pub fn interval(&mut self, now: Monotonic) -> (Consumed, Consumed) {
        let interval = (self.reported, Consumed { at: now, ..self.total });
        self.reported = interval.1;
        self.intervals.push(interval);
        interval
    }

    /// A line of `--show-detailed-stats`. `start` is when the run began.
    pub fn detailed_line(interval: (Consumed, Consumed), start: WallMillis, format: &DateFormat) -> String {
        let (earlier, now) = interval;
        let time = WallMillis(start.0 + now.at.millis() as i64);
        format!("{}, 0, {}", format.format(time), now.columns(&earlier))
    }

    pub fn total_line(&self, start: WallMillis, format: &DateFormat) -> String {
        let end = WallMillis(start.0 + self.total.at.millis() as i64);
        format!("{}, {}, {}", format.format(start), format.format(end), self.total.columns(&Consumed::default()))
    }
}

impl RecordSink for ConsumeStats {
    fn fetched(&mut self, _: i32, record: &RecordView<'_>, now: Monotonic) {
        if self.is_done() {
            return;
        }
        let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len) as u64;
        self.total.at = now;
        self.total.records += 1;
        self.total.bytes += size(record.key) + size(record.value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const START: WallMillis = WallMillis(1_797_869_661_163);

    #[test]
    fn lines_are_those_of_kafka() {
        let format: DateFormat = "yyyy-MM-dd HH:mm:ss:SSS".parse().expect("a format");
        let second = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let mut stats = ConsumeStats::new(10);
        stats.total = Consumed { at: second(2), records: 8, bytes: 6 << 20 };
        // Printed by Kafka 4.4.
        let header = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, \
                      rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
        let line = "2026-12-21 16:14:21:163, 2026-12-21 16:14:25:368, 5.7762, 1.3737, 30284, 7201.9025, 3853, 352, \
                    16.4097, 86034.0909";
        assert_eq!(ConsumeStats::header(false), header);
        let found = stats.total_line(START, &format);
        assert_eq!(
            found,
            "2026-12-21 16:14:21:163, 2026-12-21 16:14:23:163, 6.0000, 3.0000, 8, 4.0000, 0, 2000, 3.0000, 4.0000"
        );
        let decimals = |line: &str| {
            line.split(", ").map(|part| part.split_once('.').map_or(0, |(_, d)| d.len())).collect::<Vec<_>>()
        };
        assert_eq!(decimals(&found), decimals(line));
    }

    #[test]
    fn an_interval_counts_from_the_one_before() {
        let format: DateFormat = "HH:mm:ss".parse().expect("a format");
        let second = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let mut stats = ConsumeStats::new(10);
        stats.total = Consumed { at: second(1), records: 4, bytes: 4 << 20 };
        stats.interval(second(1));
        stats.total = Consumed { at: second(2), records: 8, bytes: 6 << 20 };
        let line = ConsumeStats::detailed_line(stats.interval(second(3)), START, &format);
        assert_eq!(line, "16:14:24, 0, 6.0000, 1.0000, 8, 2.0000, 0, 2000, 1.0000, 2.0000");
    }
}

//! What a window of a workload measures, and what is required of it.

use crate::perf_report::PerfReport;
use base::SortedMap;
use harness::Result;
use std::fmt;
use std::time::Duration;

/// The brokers of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Kafka,
    Cache,
    Flush,
    /// The minimal broker with the durability `cache`.
    MinimalCache,
    /// The minimal broker with the durability `flush`.
    MinimalFlush,
    /// The executable of `--against` with the durability `cache`.
    OldCache,
    /// The executable of `--against` with the durability `flush`.
    OldFlush,
}

impl Side {
    pub fn name(self) -> &'static str {
        match self {
            Side::Kafka => "kafka",
            Side::Cache => "cache",
            Side::Flush => "flush",
            Side::MinimalCache => "minimal cache",
            Side::MinimalFlush => "minimal flush",
            Side::OldCache => "old cache",
            Side::OldFlush => "old flush",
        }
    }

    /// Whether this side acknowledges only flushed records.
    pub fn flushes(self) -> bool {
        matches!(self, Side::Flush | Side::MinimalFlush | Side::OldFlush)
    }

    /// The minimal broker that promises what this side promises.
    pub fn minimal(self) -> Side {
        if self.flushes() { Side::MinimalFlush } else { Side::MinimalCache }
    }
}

/// The tables have the figures in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Figure {
    Cpu,
    Rate,
    P50,
    P99,
    CatchUp,
    /// Only Pollux has this figure and the next.
    SlowTurns,
    WrittenBytes,
}

impl Figure {
    pub fn name(self) -> &'static str {
        match self {
            Figure::Cpu => "CPU time of a record in us",
            Figure::Rate => "records/s",
            Figure::P50 => "p50 in ms",
            Figure::P99 => "p99 in ms",
            Figure::CatchUp => "time to catch up in s",
            Figure::SlowTurns => "turns above 1 ms per second",
            Figure::WrittenBytes => "bytes written per byte of records",
        }
    }
}

/// The values of one window.
pub(super) type Figures = SortedMap<Figure, f64>;

/// A limit for the median of the ratios to Kafka.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Limit {
    AtMost(f64),
    AtLeast(f64),
}

impl Limit {
    pub fn allows(self, ratio: f64) -> bool {
        match self {
            Limit::AtMost(limit) => ratio <= limit,
            Limit::AtLeast(limit) => ratio >= limit,
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Limit::AtMost(limit) => write!(f, "at most {limit:?}"),
            Limit::AtLeast(limit) => write!(f, "at least {limit:?}"),
        }
    }
}

/// What a client says about its window.
pub(super) struct ClientResult {
    /// The records by which the broker's CPU time is divided.
    pub records: f64,
    pub figures: Figures,
}

impl ClientResult {
    pub fn of_consumer(records: f64, rate: f64) -> ClientResult {
        ClientResult { records, figures: Figures::from([(Figure::Rate, rate)]) }
    }

    /// Returns the client's figures and the broker's CPU time for each record.
    pub fn with_cpu_time(mut self, spent: Duration) -> Figures {
        self.figures.insert(Figure::Cpu, spent.as_secs_f64() * 1e6 / self.records);
        self.figures
    }

    pub fn of_producer(report: &PerfReport) -> Result<ClientResult> {
        ClientResult::with_latencies(report, report.records()? / report.seconds()?)
    }

    pub fn with_latencies(report: &PerfReport, rate: f64) -> Result<ClientResult> {
        let figures = Figures::from([
            (Figure::Rate, rate),
            (Figure::P50, report.percentile_millis(50)?),
            (Figure::P99, report.percentile_millis(99)?),
        ]);
        Ok(ClientResult { records: report.records()?, figures })
    }
}

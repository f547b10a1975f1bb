//! Compares Apache Kafka and Pollux in alternating windows of one run. The results are ratios with their spread.

use crate::awake_cores::AwakeCores;
use crate::producer_test::ProduceSummary;
use base::SortedSet;
use harness::usage::{self, PausedProcesses, Usage};
use harness::{BrokerProcess, Result};
use std::fmt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// A window is disturbed if other processes or the hypervisor took more than this share of one core.
const OTHERS_MAX: f64 = 0.01;

/// The result of one window against one broker.
#[derive(Clone, Debug)]
pub struct MeasuredWindow {
    pub sent: ProduceSummary,
    pub spent: Usage,
    /// Time in which the broker's core was busy, without the processes that keep it awake.
    pub core_busy: Duration,
    /// Time of other processes and of the hypervisor, as a share of one core.
    pub others: f64,
}

impl MeasuredWindow {
    pub fn is_disturbed(&self) -> bool {
        self.others > OTHERS_MAX
    }

    /// The values that are compared, with their names.
    pub fn figures(&self) -> Vec<(&'static str, f64)> {
        let each = |time: Duration| time.as_secs_f64() * 1e6 / self.sent.records.max(1) as f64;
        let [p50, _, p99, p999] = self.sent.percentiles;
        vec![
            ("records/s", self.sent.records_per_second),
            ("MiB/s", self.sent.mib_per_second),
            ("p50 ms", p50),
            ("p99 ms", p99),
            ("p99.9 ms", p999),
            ("max ms", self.sent.max),
            ("cpu us/record", each(self.spent.cpu)),
            ("core us/record", each(self.core_busy)),
            ("resident MiB", self.spent.resident_bytes as f64 / f64::from(1 << 20)),
        ]
    }
}

/// Values from /proc at one moment.
struct UsageSample {
    at: Instant,
    broker: Usage,
    core_busy: Duration,
    stolen: Duration,
    others: Duration,
}

fn read(broker: &[u32], ours: &SortedSet<u32>, core: usize, idlers: &[u32]) -> std::io::Result<UsageSample> {
    let time = usage::core_time(core)?;
    Ok(UsageSample {
        at: Instant::now(),
        broker: usage::usage(broker)?,
        core_busy: time.busy.saturating_sub(usage::usage(idlers)?.cpu),
        stolen: time.stolen,
        others: usage::cpu_of_others(ours)?,
    })
}

/// Measures one window of a broker whose processes are bound to `core`, while `client` sends records to it. The
/// processes in `brokers` belong to this run and do not count as others. Those of the other broker are stopped in the
/// meantime.
pub fn window(
    broker: &dyn BrokerProcess,
    brokers: &[u32],
    core: usize,
    steady: &AwakeCores,
    client: impl FnOnce(SocketAddr) -> Result<ProduceSummary>,
) -> Result<MeasuredWindow> {
    let (pids, idlers) = (broker.pids()?, steady.on(core));
    let ours: SortedSet<u32> = brokers.iter().copied().chain(steady.pids()).chain([std::process::id()]).collect();
    let _others = PausedProcesses::begin(brokers.iter().copied().filter(|pid| !pids.contains(pid)).collect())?;
    // Writes the page cache to the device first, so that the data of earlier windows does not disturb this one.
    rustix::fs::sync();
    let before = read(&pids, &ours, core, &idlers)?;
    let sent = client(broker.address())?;
    let after = read(&pids, &ours, core, &idlers)?;
    let span = after.at.duration_since(before.at).as_secs_f64();
    let taken = after.others.saturating_sub(before.others) + after.stolen.saturating_sub(before.stolen);
    Ok(MeasuredWindow {
        sent,
        spent: after.broker.since(before.broker),
        core_busy: after.core_busy.saturating_sub(before.core_busy),
        others: taken.as_secs_f64() / span,
    })
}

/// Median, minimum and maximum. `None` if there are no values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Spread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

/// Prints "median (min to max)". The width applies to the median, and the precision to all three.
impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Spread { median, min, max }, width, digits) = (self, f.width().unwrap_or(0), f.precision().unwrap_or(0));
        write!(f, "{median:width$.digits$} ({min:.digits$} to {max:.digits$})")
    }
}

pub fn spread(numbers: &[f64]) -> Option<Spread> {
    let mut sorted = numbers.to_vec();
    sorted.sort_by(f64::total_cmp);
    let (min, max) = (*sorted.first()?, *sorted.last()?);
    let middle = sorted.len() / 2;
    let odd = sorted.len() % 2 == 1;
    let median = if odd { sorted[middle] } else { (sorted[middle - 1] + sorted[middle]) / 2.0 };
    Some(Spread { median, min, max })
}

/// Prints whether a figure is within its limit, and returns that.
pub fn judge(what: &str, figure: f64, limit: f64) -> bool {
    let holds = figure <= limit;
    println!("{}: {what} is {figure:.3}, required: at most {limit}", if holds { "held" } else { "MISSED" });
    holds
}

/// Compares pairs of windows, the reference first. Returns the values and the ratio Pollux / reference for each figure.
pub fn table(pairs: &[(MeasuredWindow, MeasuredWindow)]) -> Vec<Comparison> {
    let Some((first, _)) = pairs.first() else { return Vec::new() };
    let names: Vec<&'static str> = first.figures().iter().map(|(name, _)| *name).collect();
    let row = |(index, name): (usize, &&'static str)| {
        let of = |window: &MeasuredWindow| window.figures()[index].1;
        let reference: Vec<f64> = pairs.iter().map(|(reference, _)| of(reference)).collect();
        let subject: Vec<f64> = pairs.iter().map(|(_, subject)| of(subject)).collect();
        Comparison::of_pairs(name, &reference, &subject)
    };
    names.iter().enumerate().filter_map(row).collect()
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Comparison {
    pub name: &'static str,
    pub reference: Spread,
    pub subject: Spread,
    pub ratio: Spread,
}

impl Comparison {
    /// Values with the same index are a pair. `None` if there are no pairs.
    pub fn of_pairs(name: &'static str, reference: &[f64], subject: &[f64]) -> Option<Comparison> {
        let ratios: Vec<f64> = reference.iter().zip(subject).map(|(r, s)| s / r).collect();
        Some(Comparison { name, reference: spread(reference)?, subject: spread(subject)?, ratio: spread(&ratios)? })
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Comparison { name, reference, subject, ratio } = self;
        write!(f, "{name:14} reference {reference:9.3}  pollux {subject:9.3}  ratio {ratio:.3}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spread_of_numbers_in_any_order() {
        assert_eq!(spread(&[3.0, 1.0, 2.0]), Some(Spread { median: 2.0, min: 1.0, max: 3.0 }));
        assert_eq!(spread(&[4.0, 1.0]), Some(Spread { median: 2.5, min: 1.0, max: 4.0 }));
        assert_eq!(format!("{:4.1}", spread(&[4.0, 1.0]).unwrap()), " 2.5 (1.0 to 4.0)");
        assert_eq!(spread(&[]), None);
        assert!(table(&[]).is_empty());
    }
}

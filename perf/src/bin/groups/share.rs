//! The scenario `share`: the consumers of a share group drain a backlog, follow a fixed rate, and wait for nothing.

use crate::figures::Required;
use crate::setup::Setup;
use crate::side::{Side, report};
use base::SortedMap;
use clap::value_parser;
use harness::Result;
use perf::cpu_time::CpuSample;
use perf::loads::share_consumers::{ShareConsumers, ShareTraffic};
use std::num::{NonZeroU32, NonZeroUsize};
use std::time::{Duration, Instant};

/// The most records in a fetch from a backlog. The first is the Java client's default. With the second, 50 consumers
/// can hold records together, within the 2,000 record locks of a share partition.
const FETCH_RECORDS: [i32; 2] = [500, 10];
/// The first backlog lasts for so many fetches, and no later one is shorter.
const BACKLOG_FETCHES_MIN: i64 = 50;
/// This bounds the data that a run writes.
const BACKLOG_RECORDS_MAX: i64 = 1_000_000;
/// Before its window, the fixed rate runs unmeasured for this share of its time. The broker has just been stopped.
const LEAD_IN_SHARE: f64 = 0.1;
/// In a round of the warm-up, the fixed rate runs for this share of its window.
const WARM_UP_WINDOW_SHARE: f64 = 0.5;
/// The backlogs of the first round are too short to show the rates.
const WARM_UP_ROUNDS_MIN: u32 = 2;
/// The idle group gets this share of the warm-up.
const IDLE_WARM_UP_SHARE: f64 = 0.15;

#[derive(clap::Args)]
#[command(next_help_heading = "Options of share")]
pub struct ShareOptions {
    /// The consumers of the larger busy group. The other one has one consumer
    #[arg(long, default_value = "50", default_value_if("quick", "true", "5"))]
    consumers: NonZeroUsize,
    /// The consumers of the idle group
    #[arg(long, default_value = "100", default_value_if("quick", "true", "5"))]
    idle_consumers: NonZeroUsize,
    /// Milliseconds for which a backlog lasts at the broker's last rate
    #[arg(long, default_value = "1000", default_value_if("quick", "true", "10"))]
    backlog_ms: NonZeroU32,
    /// The fixed rate, in records per second
    #[arg(long, default_value = "1000")]
    rate: NonZeroU32,
    /// Milliseconds of each window at the fixed rate
    #[arg(long, default_value = "2500", default_value_if("quick", "true", "50"))]
    rate_ms: NonZeroU32,
    /// fetch.max.wait.ms of the consumers
    #[arg(long, default_value_t = 500, default_value_if("quick", "true", "10"))]
    #[arg(value_parser = value_parser!(u64).range(1..=15_000))]
    fetch_wait_ms: u64,
}

/// A share group of one broker.
struct Group {
    consumers: ShareConsumers,
    /// The records per second of the last backlog, by the records in a fetch.
    last_rates: SortedMap<i32, f64>,
}

impl ShareOptions {
    /// Returns what misses its requirement.
    pub fn run(&self, setup: &Setup) -> Result<Vec<String>> {
        println!("share: 1 and {} busy consumers, and {} idle ones", self.consumers, self.idle_consumers);
        let sizes = [NonZeroUsize::MIN, self.consumers, self.idle_consumers];
        let idle = sizes.len() - 1;
        let mut sides = setup.start_sides()?;
        let mut groups = Vec::new();
        for side in &mut sides {
            groups.push(side.turn(|side| {
                let mut own = self.form_groups(setup, side, &sizes)?;
                self.warm_up(setup, side, &mut own[..idle])?;
                warm_up_idle(setup, side, &mut own[idle])?;
                Ok(own)
            })?);
        }
        let mut missed = Vec::new();
        let mut compare =
            |group: usize, load: &str, measure: &dyn Fn(&mut Side, &mut Group) -> Result<()>| -> Result<()> {
                for index in setup.order(sides.len()) {
                    sides[index].turn(|side| measure(side, &mut groups[index][group]))?;
                }
                missed.extend(report(&format!("share, group of {}, {load}", sizes[group]), &mut sides));
                Ok(())
            };
        for busy in 0..idle {
            for records in FETCH_RECORDS {
                let load = format!("backlog with {records} records in a fetch");
                compare(busy, &load, &|side, group| self.measure_backlog(side, group, records))?;
            }
            compare(busy, &format!("{} records/s", self.rate), &|side, group| self.measure_fixed_rate(side, group))?;
        }
        compare(idle, "idle", &|side, group| measure_idle(side, group, setup.heartbeat_interval()))?;
        println!("each record was delivered once and acknowledged once");
        Ok(missed)
    }

    fn form_groups(&self, setup: &Setup, side: &Side, sizes: &[NonZeroUsize]) -> Result<Vec<Group>> {
        let fetch_wait = Duration::from_millis(self.fetch_wait_ms);
        let mut groups = Vec::new();
        for size in sizes {
            let name = format!("queue-{}", groups.len());
            let consumers = ShareConsumers::join(side.address(), &name, *size, setup.heartbeat_interval(), fetch_wait)?;
            groups.push(Group { consumers, last_rates: SortedMap::new() });
        }
        Ok(groups)
    }

    /// Runs all loads of the busy groups in rounds.
    fn warm_up(&self, setup: &Setup, side: &Side, groups: &mut [Group]) -> Result<()> {
        let end = Instant::now() + setup.warm_up_of(side).mul_f64(1.0 - IDLE_WARM_UP_SHARE);
        let mut rounds = 0;
        while rounds < WARM_UP_ROUNDS_MIN || Instant::now() < end {
            let mut rates = Vec::new();
            for group in &mut *groups {
                for fetch_records in FETCH_RECORDS {
                    group.consumers.stop()?;
                    group.fill(fetch_records, millis(self.backlog_ms))?;
                    rates.push(group.drain(fetch_records)?.records_per_second());
                }
                group.consumers.deliver(self.rate, millis(self.rate_ms).mul_f64(WARM_UP_WINDOW_SHARE))?;
                group.consumers.stop()?;
            }
            side.print(&format!("records/s in a round of the warm-up: {rates:.0?}"));
            rounds += 1;
        }
        Ok(())
    }

    fn measure_backlog(&self, side: &mut Side, group: &mut Group, fetch_records: i32) -> Result<()> {
        group.fill(fetch_records, millis(self.backlog_ms))?;
        side.sync();
        let own_cpu = CpuSample::take(&[std::process::id()])?;
        let began = Instant::now();
        let (traffic, cpu) = side.phase("backlog", || group.drain(fetch_records))?;
        let own_percent = percent_of_cpu(own_cpu.spent_since()?, began.elapsed());
        side.record("acknowledged records/s", Required::Higher, traffic.records_per_second());
        record_acknowledgements(side, &traffic, cpu);
        side.record("consumers' thread in % of a CPU", Required::Nothing, own_percent);
        group.consumers.stop()
    }

    fn measure_fixed_rate(&self, side: &mut Side, group: &mut Group) -> Result<()> {
        let window = millis(self.rate_ms);
        group.consumers.start()?;
        group.consumers.deliver(self.rate, window.mul_f64(LEAD_IN_SHARE))?;
        let (traffic, cpu) = side.phase("fixed rate", || group.consumers.deliver(self.rate, window))?;
        side.record_ms("produce to delivery: p50 in ms", Required::Nothing, traffic.delivery_latency(50.0));
        side.record_ms("produce to delivery: p99 in ms", Required::Lower, traffic.delivery_latency(99.0));
        record_acknowledgements(side, &traffic, cpu);
        group.consumers.stop()
    }
}

impl Group {
    /// Writes a backlog that lasts for `time` at the last rate.
    fn fill(&mut self, fetch_records: i32, time: Duration) -> Result<()> {
        let records = self.last_rates.get(&fetch_records).map_or(0, |rate| (rate * time.as_secs_f64()) as i64);
        let records_min = BACKLOG_FETCHES_MIN * i64::from(fetch_records);
        self.consumers.fill(records.clamp(records_min, BACKLOG_RECORDS_MAX), fetch_records)
    }

    fn drain(&mut self, fetch_records: i32) -> Result<ShareTraffic> {
        let traffic = self.consumers.drain(fetch_records)?;
        self.last_rates.insert(fetch_records, traffic.records_per_second());
        Ok(traffic)
    }
}

fn record_acknowledgements(side: &mut Side, traffic: &ShareTraffic, cpu: Duration) {
    side.record_ms("acknowledgement: p50 in ms", Required::Nothing, traffic.acknowledgement_latency(50.0));
    side.record_ms("acknowledgement: p99 in ms", Required::Lower, traffic.acknowledgement_latency(99.0));
    side.record("records in an acknowledgement", Required::Nothing, traffic.records_per_acknowledgement());
    side.record("CPU time of a record in us", Required::Nothing, cpu.as_micros() as f64 / traffic.records() as f64);
}

/// An idle group sends too few requests for the JVM to compile their code, so it runs faster for a while.
fn warm_up_idle(setup: &Setup, side: &Side, group: &mut Group) -> Result<()> {
    const SPEED: u32 = 50;
    group.consumers.idle_faster(SPEED, setup.warm_up_of(side).mul_f64(IDLE_WARM_UP_SHARE))
}

fn measure_idle(side: &mut Side, group: &mut Group, window: Duration) -> Result<()> {
    group.consumers.start()?;
    let (traffic, cpu) = side.phase("idle", || group.consumers.idle(window))?;
    side.record("broker in % of a CPU", Required::Lower, percent_of_cpu(cpu, window));
    side.record("empty fetches/s", Required::Nothing, traffic.fetches() as f64 / window.as_secs_f64());
    group.consumers.stop()
}

fn percent_of_cpu(cpu: Duration, time: Duration) -> f64 {
    100.0 * cpu.div_duration_f64(time)
}

fn millis(count: NonZeroU32) -> Duration {
    Duration::from_millis(count.get().into())
}

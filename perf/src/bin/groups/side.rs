//! One of the compared brokers, with all that was measured of it.

use crate::figures::{Figures, Required};
use crate::slow_events::{EventCounts, SlowEvents};
use harness::usage::PausedProcesses;
use harness::{BrokerProcess, Result};
use perf::cpu_time::CpuSample;
use perf::loads::group_members::wait_for_coordinators;
use perf::restarts;
use std::mem::take;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Kafka or Pollux. It is stopped with SIGSTOP outside its turn.
pub struct Side {
    paused: Option<PausedProcesses>,
    node: Box<dyn BrokerProcess>,
    /// Whether each turn begins with `sync`, so that the writes of earlier turns do not disturb it.
    syncs: bool,
    figures: Figures,
    slow_events: SlowEvents,
}

impl Side {
    pub fn new(node: Box<dyn BrokerProcess>, syncs: bool) -> Result<Side> {
        let figures = Figures::default();
        let mut side = Side { paused: None, node, syncs, figures, slow_events: SlowEvents::default() };
        side.turn(|side| wait_for_coordinators(side.address()))?;
        Ok(side)
    }

    pub fn is_kafka(&self) -> bool {
        self.node.name() == "kafka"
    }

    pub fn address(&self) -> SocketAddr {
        self.node.address()
    }

    pub fn pids(&self) -> Result<Vec<u32>> {
        self.node.pids()
    }

    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// Writes the page cache to the devices, so that this does not disturb the next window.
    pub fn sync(&self) {
        if self.syncs {
            rustix::fs::sync();
        }
    }

    /// Lets the broker run during `work`.
    pub fn turn<T>(&mut self, work: impl FnOnce(&mut Side) -> Result<T>) -> Result<T> {
        self.sync();
        self.paused = None;
        let result = work(self).map_err(|fault| format!("{}: {fault}\n{}", self.node.name(), self.node.log_tail()))?;
        self.paused = Some(PausedProcesses::begin(self.pids()?)?);
        Ok(result)
    }

    /// Counts the slow events during `work` under `name`. Returns the result of `work` and the broker's CPU time.
    pub fn phase<T>(&mut self, name: &'static str, work: impl FnOnce() -> Result<T>) -> Result<(T, Duration)> {
        debug_assert!(self.paused.is_none());
        // Serving the metrics takes CPU time, so they are read outside the span of the CPU time.
        let before = self.event_counts()?;
        let cpu = CpuSample::take(&self.pids()?)?;
        let result = work().map_err(|fault| format!("{name}: {fault}"))?;
        let spent = cpu.spent_since()?;
        if let Some((before, after)) = before.zip(self.event_counts()?) {
            self.slow_events.add(name, &before, &after)?;
        }
        Ok((result, spent))
    }

    fn event_counts(&self) -> Result<Option<EventCounts>> {
        if self.is_kafka() { Ok(None) } else { EventCounts::parse(&self.node.metrics_page()?).map(Some) }
    }

    /// Stops the broker cleanly, starts it, and records the time until it has loaded all groups.
    pub fn measure_restart(&mut self) -> Result<()> {
        self.node.stop()?;
        let began = Instant::now();
        self.node.start()?;
        let ready = began.elapsed();
        wait_for_coordinators(self.address())?;
        let loaded = began.elapsed();
        self.record("load time in s", Required::Lower, (loaded - ready).as_secs_f64());
        self.record("start and load in s", Required::Lower, loaded.as_secs_f64());
        if let Some(counts) = self.event_counts()? {
            self.slow_events.add("start and load", &EventCounts::default(), &counts)?;
        }
        Ok(())
    }

    pub fn print(&self, text: &str) {
        println!("    {:6} {text}", self.node.name());
    }

    pub fn record(&mut self, name: &'static str, required: Required, value: f64) {
        self.print(&format!("{name}: {value:.3}"));
        self.figures.add(name, required, value);
    }

    pub fn record_ms(&mut self, name: &'static str, required: Required, time: Duration) {
        self.record(name, required, time.as_secs_f64() * 1e3);
    }

    pub fn discard_figures(&mut self) {
        self.figures = Figures::default();
    }
}

/// Kills the broker. In a clean stop, Kafka would flush each of its partitions.
impl Drop for Side {
    fn drop(&mut self) {
        self.paused = None;
        // An error means that the broker has ended already.
        let _ = restarts::kill(self.node.as_mut());
    }
}

/// Prints what was measured since the last report, and returns what misses. Of two sides, Kafka is the first.
pub fn report(title: &str, sides: &mut [Side]) -> Vec<String> {
    let Some((last, others)) = sides.split_last_mut() else { return Vec::new() };
    debug_assert!(others.iter().all(Side::is_kafka));
    println!("results of {title}");
    let kafka = others.first_mut().map(|kafka| take(&mut kafka.figures)).unwrap_or_default();
    let mut missed = take(&mut last.figures).report(&kafka);
    missed.extend(take(&mut last.slow_events).report());
    missed.iter().map(|finding| format!("{title}: {finding}")).collect()
}

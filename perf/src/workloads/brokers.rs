//! A broker of a run. It is stopped (SIGSTOP) except in its own turn, and measured from outside.

use super::figures::{ClientResult, Figure, Figures, Side};
use crate::cpu_time::CpuSample;
use crate::nodes::reference::Kafka;
use crate::nodes::subject::Pollux;
use crate::nodes::{BrokerOptions, BrokerProcess, Result};
use crate::process::PausedProcesses;
use crate::restarts;
use std::net::SocketAddr;
use std::time::Instant;

pub(super) struct Contender {
    side: Side,
    /// This field is dropped first, so that the processes of the node can end.
    paused: Option<PausedProcesses>,
    node: Box<dyn BrokerProcess>,
}

impl Contender {
    pub fn start(side: Side, options: &BrokerOptions) -> Result<Contender> {
        let node: Box<dyn BrokerProcess> = if side == Side::Kafka {
            Box::new(Kafka::start_new(options)?)
        } else {
            let mut options = options.clone();
            options.own.push(format!("durability=\"{}\"", side.name()));
            Box::new(Pollux::start_new(&options)?)
        };
        Ok(Contender { side, paused: Some(PausedProcesses::begin(node.pids()?)?), node })
    }

    pub fn side(&self) -> Side {
        self.side
    }

    pub fn address(&self) -> SocketAddr {
        self.node.address()
    }

    /// Lets the broker run during `work`.
    pub fn turn<T>(&mut self, work: impl FnOnce(&Contender) -> Result<T>) -> Result<T> {
        self.paused = None;
        let result = work(self).map_err(|fault| format!("{}: {fault}\n{}", self.side.name(), self.node.log_tail()))?;
        self.paused = Some(PausedProcesses::begin(self.node.pids()?)?);
        Ok(result)
    }

    /// Returns the figures of the client, and those of what the broker has spent meanwhile.
    pub fn measure(&self, client: impl FnOnce() -> Result<ClientResult>) -> Result<Figures> {
        // Serving the metrics takes CPU time, so they are read outside the span of the CPU time.
        let counters_before = self.counters()?;
        let cpu = CpuSample::take(&self.node.pids()?)?;
        let began = Instant::now();
        let ClientResult { records, mut figures } = client()?;
        let seconds = began.elapsed().as_secs_f64();
        figures.insert(Figure::Cpu, cpu.spent_since()?.as_secs_f64() * 1e6 / records);
        if let Some((before, after)) = counters_before.zip(self.counters()?) {
            figures.insert(Figure::SlowTurns, (after.slow_turns - before.slow_turns) / seconds);
            let produced_bytes = after.produced_bytes - before.produced_bytes;
            if produced_bytes > 0.0 {
                figures.insert(Figure::WrittenBytes, (after.written_bytes - before.written_bytes) / produced_bytes);
            }
        }
        Ok(figures)
    }

    fn counters(&self) -> Result<Option<Counters>> {
        if self.side == Side::Kafka {
            return Ok(None);
        }
        Ok(Some(Counters {
            slow_turns: self.node.metric("pollux_loop_slow_turn_on_cpu_seconds_count")?,
            written_bytes: self.node.metric("pollux_device_write_bytes_total")?,
            produced_bytes: self.node.metric("pollux_produce_bytes_total")?,
        }))
    }

    /// Kills the broker. In a clean stop, Kafka would flush each of its partitions.
    pub fn end(mut self) -> Result<()> {
        self.paused = None;
        restarts::kill(self.node.as_mut())
    }
}

/// Metrics of Pollux at one moment.
struct Counters {
    slow_turns: f64,
    written_bytes: f64,
    produced_bytes: f64,
}

//! Starts and measures the brokers that a run compares. Only one of them works at a time.

use super::catalog::{Load, Workload};
use super::figures::{ClientResult, Figure, Figures, Side};
use crate::cpu_time::CpuSample;
use crate::minimal_broker::{MinimalBroker, MinimalOptions};
use crate::restarts;
use base::Durability;
use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::usage::PausedProcesses;
use harness::{BrokerOptions, BrokerProcess, Result};
use std::net::SocketAddr;
use std::time::Instant;

pub(super) trait Contender {
    fn side(&self) -> Side;

    fn address(&self) -> SocketAddr;

    /// Lets the broker run during `work`.
    fn turn(&mut self, work: &mut dyn FnMut(&dyn Contender) -> Result<()>) -> Result<()>;

    /// Returns the figures of the client, and those of what the broker has spent meanwhile.
    fn measure(&self, client: &dyn Fn() -> Result<ClientResult>) -> Result<Figures>;
}

/// Kafka or Pollux. It is stopped (SIGSTOP) outside its turn.
pub(super) struct NodeContender {
    side: Side,
    /// This field is dropped first, so that the processes of the node can end.
    paused: Option<PausedProcesses>,
    node: Box<dyn BrokerProcess>,
}

impl NodeContender {
    pub fn start(side: Side, options: &BrokerOptions) -> Result<NodeContender> {
        let node: Box<dyn BrokerProcess> = if side == Side::Kafka {
            Box::new(Kafka::start_new(options)?)
        } else {
            let mut options = options.clone();
            let durability = if side.flushes() { "flush" } else { "cache" };
            options.own.push(format!("durability=\"{durability}\""));
            Box::new(Pollux::start_new(&options)?)
        };
        Ok(NodeContender { side, paused: Some(PausedProcesses::begin(node.pids()?)?), node })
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

impl Contender for NodeContender {
    fn side(&self) -> Side {
        self.side
    }

    fn address(&self) -> SocketAddr {
        self.node.address()
    }

    fn turn(&mut self, work: &mut dyn FnMut(&dyn Contender) -> Result<()>) -> Result<()> {
        self.paused = None;
        work(self).map_err(|fault| format!("{}: {fault}\n{}", self.side.name(), self.node.log_tail()))?;
        self.paused = Some(PausedProcesses::begin(self.node.pids()?)?);
        Ok(())
    }

    fn measure(&self, client: &dyn Fn() -> Result<ClientResult>) -> Result<Figures> {
        // Serving the metrics takes CPU time, so they are read outside the span of the CPU time.
        let counters_before = self.counters()?;
        let cpu = CpuSample::take(&self.node.pids()?)?;
        let began = Instant::now();
        let result = client()?;
        let seconds = began.elapsed().as_secs_f64();
        let mut figures = result.with_cpu_time(cpu.spent_since()?);
        if let Some((before, after)) = counters_before.zip(self.counters()?) {
            figures.insert(Figure::SlowTurns, (after.slow_turns - before.slow_turns) / seconds);
            let produced_bytes = after.produced_bytes - before.produced_bytes;
            // The page cache takes repeated writes of a block, which the metric counts.
            if produced_bytes > 0.0 && self.side.flushes() {
                figures.insert(Figure::WrittenBytes, (after.written_bytes - before.written_bytes) / produced_bytes);
            }
        }
        Ok(figures)
    }
}

/// The minimal broker for one workload. It sleeps outside its turn.
pub(super) struct MinimalContender {
    side: Side,
    broker: MinimalBroker,
}

impl MinimalContender {
    pub fn start(side: Side, workload: &Workload, core: usize) -> Result<MinimalContender> {
        let options = MinimalOptions {
            durability: if side.flushes() { Durability::Flush } else { Durability::Cache },
            core,
            partitions: workload.partitions.try_into()?,
            kept_batches: match workload.load {
                Load::Produce { .. } | Load::JavaProduce { .. } | Load::Connect { .. } => 0,
                Load::EndToEnd { .. } => 1,
                Load::Consume { .. } | Load::JavaConsume { .. } | Load::CatchUp => usize::MAX,
            },
        };
        Ok(MinimalContender { side, broker: MinimalBroker::start(&options)? })
    }

    pub fn end(self) -> Result<()> {
        self.broker.stop()
    }
}

impl Contender for MinimalContender {
    fn side(&self) -> Side {
        self.side
    }

    fn address(&self) -> SocketAddr {
        self.broker.address()
    }

    fn turn(&mut self, work: &mut dyn FnMut(&dyn Contender) -> Result<()>) -> Result<()> {
        work(self)
    }

    fn measure(&self, client: &dyn Fn() -> Result<ClientResult>) -> Result<Figures> {
        let before = self.broker.cpu_time()?;
        Ok(client()?.with_cpu_time(self.broker.cpu_time()? - before))
    }
}

/// Metrics of Pollux at one moment.
struct Counters {
    slow_turns: f64,
    written_bytes: f64,
    produced_bytes: f64,
}

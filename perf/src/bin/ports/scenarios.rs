//! What is compared with what, and which ratio is required.

use crate::bench_node::{Arrived, BenchNode, CLIENT_CORE, Setup};
use crate::clients::{self, IdleConnections};
use crate::frame_loss::FrameLoss;
use crate::syn_flood::SynFlood;
use crate::testpmd::Testpmd;
use Required::{AtLeast, AtMost, Stated};
use harness::Result;
use harness::wiring::LinkDriver;
use perf::compare::Comparison;
use perf::unreading::Consumers;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Instant;

const IDLE_CONNECTIONS: usize = 10_000;
const UNREADING_CONSUMERS: usize = 500;

const THROUGHPUT: &str = "Gbit/s";
const P50: &str = "p50 ms";
const P99: &str = "p99 ms";

/// What the median of the ratios has to be.
#[derive(Clone, Copy)]
enum Required {
    AtLeast(f64),
    AtMost(f64),
    Stated,
}

/// The figures of the reference's window and of the subject's window.
type Pair = [Vec<f64>; 2];

pub struct Scenario {
    pub name: &'static str,
    what: &'static str,
    /// In the order in which a window returns them.
    figures: &'static [(&'static str, Required)],
    measure: fn(&Setup) -> Result<Vec<Pair>>,
}

pub const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "testpmd",
        what: "consuming large batches, against the full frames that dpdk-testpmd sends",
        figures: &[(THROUGHPUT, AtLeast(0.8))],
        measure: |setup| against_testpmd(setup, Some(CLIENT_CORE)),
    },
    Scenario {
        name: "testpmd-inline",
        what: "the same, while the data core also runs the receiving side of the clients' TCP",
        figures: &[(THROUGHPUT, Stated)],
        measure: |setup| against_testpmd(setup, None),
    },
    Scenario {
        name: "tap",
        what: "consuming large batches over a TAP device, against the kernel's TCP, with all offloads on",
        figures: &[(THROUGHPUT, AtLeast(1.0))],
        measure: over_tap,
    },
    Scenario {
        name: "kernel",
        what: "consuming large batches, against the kernel's TCP, which passes 64 KiB at once through the veth pair",
        figures: &[(THROUGHPUT, Stated)],
        measure: |setup| alternate_nodes(setup, &mut kernel_and_port(setup)?, consume),
    },
    Scenario {
        name: "kernel-frames",
        what: "consuming large batches, against the kernel's TCP without offloads, which sends single frames too",
        figures: &[(THROUGHPUT, Stated)],
        measure: |setup| {
            let mut nodes = kernel_and_port(setup)?;
            nodes[0].wiring().node().set_offloads(false)?;
            alternate_nodes(setup, &mut nodes, consume)
        },
    },
    Scenario {
        name: "loss-0.1",
        what: "consuming large batches while 0.1 % of the frames are lost, against the kernel's TCP",
        figures: &[(THROUGHPUT, AtLeast(0.67))],
        measure: |setup| with_loss(setup, FrameLoss::PerMille(1), consume),
    },
    Scenario {
        name: "loss-1",
        what: "consuming large batches while 1 % of the frames are lost, against the kernel's TCP",
        figures: &[(THROUGHPUT, AtLeast(0.67))],
        measure: |setup| with_loss(setup, FrameLoss::PerMille(10), consume),
    },
    Scenario {
        name: "lost-answers",
        what: "a produce request of 1 KiB while every 50th answer is lost, against the kernel's TCP",
        figures: &[(P50, Stated), (P99, AtMost(0.5))],
        measure: |setup| with_loss(setup, FrameLoss::EveryDataFrame(50), produce_in_turn),
    },
    Scenario {
        name: "latency",
        what: "a produce request of 1 KiB, against the kernel's TCP",
        figures: &[(P50, Stated), (P99, AtMost(1.0))],
        measure: |setup| alternate_nodes(setup, &mut kernel_and_port(setup)?, produce_in_turn),
    },
    Scenario {
        name: "idle",
        what: "a node with 10,000 idle connections, against one without",
        figures: &[(THROUGHPUT, AtLeast(0.9)), (P50, Stated), (P99, AtMost(1.1))],
        measure: with_idle_connections,
    },
    Scenario {
        name: "syn-flood",
        what: "a producer during a SYN flood, against the same flood to an unused address",
        figures: &[(P50, Stated), (P99, AtMost(2.0))],
        measure: during_syn_flood,
    },
    Scenario {
        name: "unreading",
        what: "a producer beside 500 consumers that never read, against the producer alone",
        figures: &[(P50, Stated), (P99, AtMost(2.0))],
        measure: beside_unreading_consumers,
    },
];

impl Scenario {
    /// Measures and prints the figures. Returns whether all requirements hold.
    pub fn run(&self, setup: &Setup) -> Result<bool> {
        let driver = if self.name == "tap" { LinkDriver::Tap } else { setup.driver };
        println!("{}: {} (driver {driver}, MTU {}, {} pairs)", self.name, self.what, setup.mtu, setup.pairs);
        let pairs = (self.measure)(setup)?;
        let mut all_hold = true;
        for (at, (name, required)) in self.figures.iter().enumerate() {
            let [reference, subject] = [0, 1].map(|side| pairs.iter().map(|pair| pair[side][at]).collect::<Vec<_>>());
            let row = Comparison::of_pairs(name, &reference, &subject).expect("there is at least one pair");
            let (holds, bound) = match *required {
                AtLeast(least) => (row.ratio.median >= least, format!("at least {least}")),
                AtMost(most) => (row.ratio.median <= most, format!("at most {most}")),
                Stated => {
                    println!("  {row}");
                    continue;
                }
            };
            println!("  {row}  {}, required: {bound}", if holds { "held" } else { "MISSED" });
            all_hold &= holds;
        }
        Ok(all_hold)
    }
}

/// Measures pairs of windows. `window` gets 0 for the reference and 1 for the subject, which take turns in going first.
/// One more pair warms both up, and does not count.
fn alternate(setup: &Setup, mut window: impl FnMut(usize) -> Result<Vec<f64>>) -> Result<Vec<Pair>> {
    let mut pairs = Vec::new();
    for number in 0..=usize::from(setup.pairs) {
        let mut pair = Pair::default();
        for side in [number % 2, 1 - number % 2] {
            pair[side] = window(side)?;
        }
        pairs.push(pair);
    }
    Ok(pairs.split_off(1))
}

type Client = fn(&Setup, SocketAddr) -> Result<Vec<f64>>;

fn alternate_nodes(setup: &Setup, nodes: &mut [BenchNode; 2], client: Client) -> Result<Vec<Pair>> {
    alternate(setup, |side| nodes[side].awake(|address| client(setup, address)))
}

fn consume(setup: &Setup, node: SocketAddr) -> Result<Vec<f64>> {
    Ok(vec![clients::consume(node, setup.consumers, setup.window())?])
}

fn produce_in_turn(setup: &Setup, node: SocketAddr) -> Result<Vec<f64>> {
    Ok(clients::produce_in_turn(node, setup.window())?.into())
}

fn produce_steadily(setup: &Setup, node: SocketAddr) -> Result<Vec<f64>> {
    Ok(clients::produce_steadily(node, setup.window())?.into())
}

fn kernel_and_port(setup: &Setup) -> Result<[BenchNode; 2]> {
    Ok([BenchNode::start(setup, LinkDriver::Kernel)?, BenchNode::start(setup, setup.driver)?])
}

/// The kernel drops the frames of testpmd at once, but runs TCP for those of the node. With `receiving_cpu`, it does
/// both on that CPU, so that only the senders are compared.
fn against_testpmd(setup: &Setup, receiving_cpu: Option<usize>) -> Result<Vec<Pair>> {
    let (mut testpmd, mut node) = (Testpmd::start(setup)?, BenchNode::start(setup, setup.driver)?);
    if let Some(cpu) = receiving_cpu {
        [testpmd.wiring(), node.wiring()].into_iter().try_for_each(|wiring| wiring.clients().receive_on_cpu(cpu))?;
    }
    alternate(setup, |side| match side {
        0 => Ok(vec![testpmd.send(setup.window())?]),
        _ => node.awake(|address| consume(setup, address)),
    })
}

/// The kernel's TCP cannot send into a TAP device without a program that copies each frame twice more. So it gets a
/// veth pair. Then both sides pass on 64 KiB at once without checksums, and copy each byte into the kernel and out.
fn over_tap(setup: &Setup) -> Result<Vec<Pair>> {
    let mut nodes = [BenchNode::start(setup, LinkDriver::Kernel)?, BenchNode::start(setup, LinkDriver::Tap)?];
    nodes[0].wiring().clients().set_offloads(true)?;
    alternate_nodes(setup, &mut nodes, consume)
}

fn with_loss(setup: &Setup, loss: FrameLoss, client: Client) -> Result<Vec<Pair>> {
    let mut nodes = kernel_and_port(setup)?;
    for node in &nodes {
        node.wiring().node().set_offloads(false)?;
        loss.begin(node.wiring(), setup.mtu)?;
    }
    let pairs = alternate_nodes(setup, &mut nodes, client)?;
    let [kernel, port] = nodes.each_ref().map(|node| FrameLoss::verify(node.wiring()));
    println!("  dropped: {} of the reference, {} of the port", kernel?, port?);
    Ok(pairs)
}

/// The reference is a second node, because the tables of a node stay large after its connections have ended.
fn with_idle_connections(setup: &Setup) -> Result<Vec<Pair>> {
    let mut nodes = [BenchNode::start(setup, setup.driver)?, BenchNode::start(setup, setup.driver)?];
    let mut idle = nodes[1].awake(|address| IdleConnections::open(address, IDLE_CONNECTIONS))?;
    let both: Client = |setup, node| Ok([consume(setup, node)?, produce_steadily(setup, node)?].concat());
    let pairs = alternate_nodes(setup, &mut nodes, both)?;
    nodes[1].awake(|_| idle.ensure_served())?;
    Ok(pairs)
}

/// A flood below this share of its rate does not show the requirement.
const FLOOD_SHARE_MIN: f64 = 0.95;

/// The reference is a second node, because a flooded node repeats its SYN-ACKs long after the flood.
fn during_syn_flood(setup: &Setup) -> Result<Vec<Pair>> {
    let mut nodes = [BenchNode::start(setup, setup.driver)?, BenchNode::start(setup, setup.driver)?];
    let mut targets = [nodes[0].awake(Ok)?, nodes[1].awake(Ok)?];
    targets[0].set_ip(Ipv4Addr::from_bits(nodes[0].wiring().node().address.to_bits() + 1).into());
    let floods = targets.map(|target| SynFlood::new(target, setup.flood_rate));
    // Segments of the flood, frames from the node, and seconds.
    let mut totals = [[0.0; 3]; 2];
    let pairs = alternate(setup, |side| {
        let (before, began) = (Arrived::at(nodes[side].wiring().clients())?, Instant::now());
        let (figures, sent) = nodes[side].awake(|node| floods[side].beside(node, || produce_steadily(setup, node)))?;
        let answers = Arrived::at(nodes[side].wiring().clients())?.frames - before.frames;
        let amounts = [sent as f64, answers as f64, began.elapsed().as_secs_f64()];
        totals[side].iter_mut().zip(amounts).for_each(|(total, amount)| *total += amount);
        Ok(figures)
    })?;
    for (target, [sent, answers, seconds]) in ["an unused address", "the listener"].into_iter().zip(totals) {
        println!("  {:.0} SYN/s to {target}; the node sent {:.0} frames/s", sent / seconds, answers / seconds);
        if sent / seconds < FLOOD_SHARE_MIN * f64::from(setup.flood_rate) {
            return Err("this machine cannot send the flood at its rate; give a lower --flood-rate".into());
        }
    }
    Ok(pairs)
}

fn beside_unreading_consumers(setup: &Setup) -> Result<Vec<Pair>> {
    let mut nodes = [BenchNode::start(setup, setup.driver)?, BenchNode::start(setup, setup.driver)?];
    alternate(setup, |side| {
        nodes[side].awake(|node| {
            let start = || Consumers::start(node, UNREADING_CONSUMERS, &[clients::LARGE], 1);
            let consumers = (side == 1).then(start).transpose()?;
            let figures = produce_steadily(setup, node)?;
            consumers.map(Consumers::finish).transpose()?;
            Ok(figures)
        })
    })
}

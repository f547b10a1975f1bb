//! The faults of one node: their goals, what they need, and how they begin and end.

use super::nodes::{Equipment, Nodes};
use crate::Result;
use client::connection::Connection;
use harness::cluster::{Network, Product, VOTERS};
use harness::delayed_calls::DelayedCalls;
use harness::{EXIT_DEVICE_LOST, NODE_PATIENCE, produce, topics};
use std::any::Any;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const SLOW_FLUSH: Duration = Duration::from_millis(500);
const FOREVER: Duration = Duration::from_secs(3600);
/// The threads of Apache Kafka that append as a leader and as a follower. Linux cuts their names.
const KAFKA_WRITERS: [&str; 2] = ["data-plane-kafk", "ReplicaFetcher"];
const BALLAST_RECORD_BYTES: usize = 900_000;
const BALLAST_RECORDS_MAX: usize = 3000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Failure {
    /// SIGTERM
    CleanStop,
    /// SIGKILL for the data plane. Kafka has only one process, so its whole node dies
    DataplaneDeath,
    /// SIGKILL for all processes
    NodeDeath,
    ControllerDeath,
    /// SIGSTOP for all processes
    NodePause,
    ControllerPause,
    /// The node loses all packets, also those of clients
    NodeCut,
    ControllerCut,
    /// All writes of the active controller hang, of metadata and of records
    ControllerDisk,
    /// Core 1 of 2 hangs in a system call. Only for Pollux
    HungCore,
    /// The writes of records hang
    HungDrive,
    /// Each flush of records takes 0.5 s
    SlowDrive,
    /// The other nodes cannot reach the node's broker listener
    NoFollowers,
    /// The node cannot reach the broker listeners of the others
    NoPeers,
    /// The network port of the node's clients has no link. Only for Pollux
    NoLink,
    /// The node has no room for records
    Full,
}

use Failure::*;

pub(super) struct BegunFailure {
    pub began: Instant,
    /// A pause, a freeze or a delay lasts until this is dropped.
    _guard: Box<dyn Any>,
}

impl Failure {
    /// The seconds in which Pollux has to serve all partitions again.
    pub fn goal(self) -> Option<f64> {
        match self {
            CleanStop | SlowDrive => None,
            NodeDeath | ControllerDeath => Some(0.5),
            DataplaneDeath | NodePause | ControllerPause | NodeCut | ControllerCut => Some(1.0),
            HungCore | HungDrive | Full => Some(1.0),
            ControllerDisk => Some(2.0),
            NoFollowers | NoPeers | NoLink => Some(3.0),
        }
    }

    pub fn hits_controller(self) -> bool {
        matches!(self, ControllerDeath | ControllerPause | ControllerCut | ControllerDisk)
    }

    /// The node may still take a small record, so only the answers of other nodes show the failover.
    pub fn needs_other_leaders(self) -> bool {
        matches!(self, CleanStop | DataplaneDeath | Full)
    }

    /// Apache Kafka has neither data cores nor network ports.
    pub fn is_possible(self, product: Product) -> bool {
        product == Product::Pollux || !matches!(self, HungCore | NoLink)
    }

    pub fn equipment(self, product: Product) -> Equipment {
        match (self, product) {
            (ControllerDisk | HungDrive, _) | (Full, Product::Kafka) => Equipment::Disks,
            (NoLink, _) => Equipment::Port,
            _ => Equipment::Plain,
        }
    }

    pub fn pollux_settings(self) -> &'static [&'static str] {
        match self {
            HungCore => &["cores=2"],
            SlowDrive => &["io=threads", "sync=fdatasync"],
            Full => &["size=256MiB"],
            _ => &[],
        }
    }

    /// Returns when the fault is in effect. Its time counts from before the command that causes it.
    pub fn begin(self, nodes: &mut Nodes, id: i32) -> Result<BegunFailure> {
        let victim = nodes.cluster().member(id);
        let is_pollux = victim.product == Product::Pollux;
        let writer = if is_pollux { victim.dataplane()? } else { victim.running()?.id() };
        if matches!(self, ControllerDisk | HungCore | HungDrive) {
            victim.running()?.allow_hang("dataplane");
            victim.running()?.allow_restarts("dataplane", &[EXIT_DEVICE_LOST]);
        }
        let mut began = Instant::now();
        let mut guard: Box<dyn Any> = Box::new(());
        match self {
            CleanStop => victim.begin_stop()?,
            DataplaneDeath if is_pollux => victim.kill_child("dataplane")?,
            DataplaneDeath | NodeDeath | ControllerDeath => victim.kill()?,
            NodePause | ControllerPause => guard = Box::new(victim.pause()?),
            NodeCut | ControllerCut | NoFollowers | NoPeers => {
                let port = victim.address.port();
                self.cut(nodes.network()?, id, port)?;
            }
            NoLink => nodes.network()?.set_port_link(id, false)?,
            ControllerDisk => {
                victim.running()?.allow_hang("controlplane");
                guard = Box::new([nodes.disks(id).metadata.freeze()?, nodes.disks(id).records.freeze()?]);
            }
            HungDrive => guard = Box::new(nodes.disks(id).records.freeze()?),
            HungCore => guard = Box::new(DelayedCalls::begin(writer, &["core-1"], "all", FOREVER)?),
            SlowDrive => {
                let threads: &[&str] = if is_pollux { &["pollux-io"] } else { &KAFKA_WRITERS };
                guard = Box::new(DelayedCalls::begin(writer, threads, "fsync,fdatasync", SLOW_FLUSH)?);
            }
            Full => began = fill(nodes, id)?,
        }
        Ok(BegunFailure { began, _guard: guard })
    }

    fn cut(self, network: &Network, id: i32, port: u16) -> Result<()> {
        let victim = network.address(id);
        let peers = (1..=VOTERS).filter(|peer| *peer != id).map(|peer| network.address(peer));
        let requests = |from, to| format!("ip saddr {from} ip daddr {to} tcp dport {port}");
        network.drop_packets(&match self {
            NoFollowers => peers.map(|peer| requests(peer, victim)).collect(),
            NoPeers => peers.map(|peer| requests(victim, peer)).collect(),
            _ => vec![format!("ip saddr {victim}"), format!("ip daddr {victim}")],
        })
    }

    /// Removes what outlasts the `BegunFailure`. A namespace of Pollux stays full.
    pub fn end(self, nodes: &mut Nodes, id: i32) -> Result<()> {
        let victim = nodes.cluster().member(id);
        match self {
            CleanStop => victim.wait_for_end(),
            NodeCut | ControllerCut | NoFollowers | NoPeers => nodes.network()?.pass_packets(),
            NoLink => nodes.network()?.set_port_link(id, true),
            Full if victim.product == Product::Kafka => {
                victim.kill()?;
                nodes.disks(id).records.make_room()
            }
            _ => Ok(()),
        }
    }
}

/// Fills a node through a topic with a single replica. Returns when the node got full.
fn fill(nodes: &mut Nodes, id: i32) -> Result<Instant> {
    let victim = nodes.cluster().member(id);
    let address = victim.address;
    let topic = format!("ballast-{id}");
    topics::prepare_replicated_topic(address, &topic, 1, &[id])?;
    if victim.product == Product::Kafka {
        // Kafka has no limit of its own, and ends when its only log directory fails.
        victim.running()?.expect_failure();
        nodes.disks(id).records.fill()?;
    }
    write_until_refused(address, &topic)
}

/// Returns when the refused request was sent.
fn write_until_refused(address: SocketAddr, topic: &str) -> Result<Instant> {
    let batch = produce::one_record(&vec![0; BALLAST_RECORD_BYTES]);
    let mut request = produce::request(topic, [(0, batch.into())], NODE_PATIENCE);
    request.acks = 1;
    let mut connection = Connection::open(address, NODE_PATIENCE);
    for _ in 0..BALLAST_RECORDS_MAX {
        let sent = Instant::now();
        let response = connection.as_mut().ok().and_then(|connection| connection.call(12, &request).ok());
        if response.is_none_or(|response| produce::check_produced(&response).is_err()) {
            return Ok(sent);
        }
    }
    Err("the node does not get full".into())
}

//! Three nodes with metrics, and optionally with disks or a network port that can fail.

use crate::{Result, metric};
use harness::cluster::{Cluster, ClusterOptions, Listeners, Network, NodePlan, Product, Quorum, Roles, VOTERS};
use harness::free_ports;
use harness::loop_disk::LoopDisk;
use std::net::{SocketAddr, TcpStream};

const DISK_BYTES: u64 = 3 << 30;
/// A core with a port takes a whole CPU, so only this node gets one.
const NODE_WITH_PORT: i32 = 1;
/// The TCP port for replication, if clients use a network port.
const REPLICATION_PORT: u16 = 9094;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Equipment {
    Plain,
    /// Each node has its metadata and its records on two loop devices.
    Disks,
    /// One node serves its clients through a TAP port.
    Port,
}

pub(super) struct NodeDisks {
    pub metadata: LoopDisk,
    pub records: LoopDisk,
}

impl NodeDisks {
    fn settings(&self, product: Product) -> [String; 2] {
        let [metadata, records] = [&self.metadata, &self.records].map(|disk| disk.data().display().to_string());
        match product {
            Product::Pollux => [format!("log.dirs={metadata}"), format!("device={records}/namespace")],
            Product::Kafka => [format!("metadata.log.dir={metadata}"), format!("log.dirs={records}")],
        }
    }
}

pub(super) struct Nodes {
    /// The first field, so that the nodes end before their disks do.
    cluster: Cluster,
    equipment: Equipment,
    disks: Vec<NodeDisks>,
    metrics: Vec<SocketAddr>,
}

impl Nodes {
    /// `Cluster::recover` starts the nodes.
    pub fn format(options: &ClusterOptions, equipment: Equipment) -> Result<Nodes> {
        if options.kafka_broker {
            return Err("--kafka-broker does not work with this campaign".into());
        }
        let mut nodes = Nodes { cluster: Cluster::empty(options)?, equipment, disks: Vec::new(), metrics: Vec::new() };
        let quorum = if options.static_voters { Quorum::Static } else { Quorum::Initial };
        for id in 1..=VOTERS {
            let mut plan = NodePlan::new(id, options.product, Roles::Both, quorum);
            if options.product == Product::Pollux {
                let address = SocketAddr::new(nodes.cluster.listeners(id)?.broker.ip(), free_ports(1)?[0]);
                plan.settings.push(format!("metrics={address}"));
                nodes.metrics.push(address);
            }
            if equipment == Equipment::Disks {
                let disks = NodeDisks { metadata: LoopDisk::mount(DISK_BYTES)?, records: LoopDisk::mount(DISK_BYTES)? };
                plan.settings.extend(disks.settings(options.product));
                nodes.disks.push(disks);
            }
            if equipment == Equipment::Port {
                nodes.add_beside_port(plan)?;
            } else {
                nodes.cluster.add(&plan)?;
            }
        }
        Ok(nodes)
    }

    /// Replication stays on the kernel, so that only the clients lose the link. It gets a listener of its own on each node.
    fn add_beside_port(&mut self, mut plan: NodePlan) -> Result<()> {
        let Listeners { broker: mut clients, controller } = self.cluster.listeners(plan.id)?;
        let peers = SocketAddr::new(controller.ip(), REPLICATION_PORT);
        if plan.id == NODE_WITH_PORT {
            let (address, settings) = self.network()?.add_port(plan.id, "PLAINTEXT")?;
            clients.set_ip(address);
            plan.settings.extend(settings);
        }
        plan.settings.extend([
            format!("listeners=PLAINTEXT://{clients},PEERS://{peers},CONTROLLER://{controller}"),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
            "inter.broker.listener.name=PEERS".to_owned(),
        ]);
        self.cluster.add(&plan)?;
        self.cluster.member(plan.id).address = clients;
        Ok(())
    }

    pub fn network(&self) -> Result<&Network> {
        Ok(self.cluster.network.as_ref().ok_or("the nodes have no network namespaces")?)
    }

    pub fn cluster(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    pub fn disks(&self, id: i32) -> &NodeDisks {
        &self.disks[id as usize - 1]
    }

    pub fn sync_disks(&self) -> Result<()> {
        self.disks.iter().flat_map(|disks| [&disks.metadata, &disks.records]).try_for_each(LoopDisk::sync)
    }

    /// The node with the port if there is one. Otherwise the active controller, or another node.
    pub fn victim(&self, is_controller: bool) -> Result<i32> {
        if self.equipment == Equipment::Port {
            return Ok(NODE_WITH_PORT);
        }
        let active = self.cluster.active_controller()?;
        Ok(if is_controller { active } else { active % VOTERS + 1 })
    }

    /// The metrics of these nodes. Apache Kafka has none.
    pub fn scrape(&self, ids: impl IntoIterator<Item = i32>) -> Result<Scrape> {
        let addresses = ids.into_iter().filter_map(|id| self.metrics.get(id as usize - 1));
        Ok(Scrape(addresses.map(|address| metric::page(TcpStream::connect(address)?)).collect::<Result<_>>()?))
    }
}

/// The metrics pages of several nodes. A release may lack a metric, which gives `None`.
pub(super) struct Scrape(String);

impl Scrape {
    /// The labels and the value of each sample.
    pub fn samples(&self, name: &str) -> impl Iterator<Item = (&str, f64)> {
        let rests = self.0.lines().filter_map(move |line| line.strip_prefix(name));
        rests.filter(|rest| rest.starts_with(['{', ' '])).filter_map(|rest| {
            let (labels, value) = rest.rsplit_once(' ')?;
            Some((labels, value.parse().ok()?))
        })
    }

    pub fn sum(&self, name: &str) -> Option<f64> {
        self.samples(name).map(|(_, value)| value).reduce(|sum, value| sum + value)
    }

    pub fn highest(&self, name: &str) -> Option<f64> {
        self.samples(name).map(|(_, value)| value).reduce(f64::max)
    }

    /// The most seconds that a node or a drive may stall before an early step.
    pub fn widest_limit(&self) -> Option<f64> {
        self.highest("pollux_failover_limit_seconds")
    }
}

//! Three nodes with metrics, and optionally with disks that can fail.

use crate::{Result, metric};
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, Roles, VOTERS};
use harness::free_ports;
use harness::loop_disk::LoopDisk;
use std::net::{SocketAddr, TcpStream};

const DISK_BYTES: u64 = 3 << 30;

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
    disks: Vec<NodeDisks>,
    metrics: Vec<SocketAddr>,
}

impl Nodes {
    /// `Cluster::recover` starts the nodes.
    pub fn format(options: &ClusterOptions, has_disks: bool) -> Result<Nodes> {
        if options.kafka_broker {
            return Err("--kafka-broker does not work with this campaign".into());
        }
        let mut nodes = Nodes { cluster: Cluster::empty(options)?, disks: Vec::new(), metrics: Vec::new() };
        let quorum = if options.static_voters { Quorum::Static } else { Quorum::Initial };
        for id in 1..=VOTERS {
            let mut plan = NodePlan::new(id, options.product, Roles::Both, quorum);
            if options.product == Product::Pollux {
                let address = SocketAddr::new(nodes.cluster.listeners(id)?.broker.ip(), free_ports(1)?[0]);
                plan.settings.push(format!("metrics={address}"));
                nodes.metrics.push(address);
            }
            if has_disks {
                let disks = NodeDisks { metadata: LoopDisk::mount(DISK_BYTES)?, records: LoopDisk::mount(DISK_BYTES)? };
                plan.settings.extend(disks.settings(options.product));
                nodes.disks.push(disks);
            }
            nodes.cluster.add(&plan)?;
        }
        Ok(nodes)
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

    /// The active controller, or another node.
    pub fn victim(&self, is_controller: bool) -> Result<i32> {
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

//! Lets the conformance cases use a cluster. They talk to node 1, which leads their partitions and is their
//! coordinator. The other nodes follow.

use super::member::{Member, Product};
use super::nodes::{Cluster, ClusterOptions};
use crate::cases::Skip;
use crate::node::{BrokerOptions, BrokerProcess, ProcessesToKill};
use crate::raw::RawConnection;
use crate::{Result, topics};
use std::net::SocketAddr;

const INTERNAL_PARTITIONS: i32 = 8;
/// With Kafka's defaults, the first record of each new topic waits up to 1.5 s for its followers.
const QUICK_FOLLOWERS: [&str; 2] = ["replica.fetch.backoff.ms=20", "replica.fetch.wait.max.ms=100"];

impl Cluster {
    pub fn for_conformance(product: Product, broker: &BrokerOptions) -> Result<Cluster> {
        let kafkas = broker.settings.iter().map(|(name, value)| format!("{name}={value}"));
        let own = broker.own.iter().filter(|_| product == Product::Pollux).cloned();
        let settings = kafkas.chain(QUICK_FOLLOWERS.map(str::to_owned)).chain(own).collect();
        let cluster = Cluster::start_new(&ClusterOptions { settings, ..ClusterOptions::of(product) })?;
        let mut raw = RawConnection::new(cluster.address());
        for topic in ["__consumer_offsets", "__transaction_state"] {
            topics::create(&mut raw, topic, INTERNAL_PARTITIONS, &[("cleanup.policy", "compact")])?;
        }
        Ok(cluster)
    }
}

impl BrokerProcess for Cluster {
    fn name(&self) -> &'static str {
        match self.members[0].product {
            Product::Pollux => "pollux",
            Product::Kafka => "kafka",
        }
    }

    fn address(&self) -> SocketAddr {
        self.members[0].address
    }

    fn launch(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::launch)
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        self.recover()
    }

    /// The last node of Apache Kafka would wait minutes for a quorum, so this kills the nodes.
    fn stop(&mut self) -> Result<()> {
        self.kill_all()
    }

    fn kill(&mut self, victim: ProcessesToKill) -> Result<()> {
        match victim {
            ProcessesToKill::Everything => self.kill_all(),
            _ => Err(format!("a cluster has no single {victim:?}").into()),
        }
    }

    fn pids(&self) -> Result<Vec<u32>> {
        Ok(self.members.iter().map(Member::pids).collect::<Result<Vec<_>>>()?.concat())
    }

    fn log_tail(&self) -> String {
        self.members.iter().map(Member::log_tail).collect()
    }

    fn another(&self, _: &BrokerOptions) -> Result<Box<dyn BrokerProcess>> {
        Err(Skip("the case starts a lone node of its own".to_owned()).into())
    }
}

//! Lets the conformance cases use a cluster. They talk to node 1, which leads their partitions and is their
//! coordinator. The other nodes follow.

use crate::node::{BrokerOptions, BrokerProcess};
use crate::raw::RawConnection;
use crate::{Result, topics};
use harness::cluster::{Cluster, ClusterOptions, Product};

const INTERNAL_PARTITIONS: i32 = 8;
/// With Kafka's defaults, the first record of each new topic waits up to 1.5 s for its followers.
pub(super) const QUICK_FOLLOWERS: [&str; 2] = ["replica.fetch.backoff.ms=20", "replica.fetch.wait.max.ms=100"];

pub fn for_conformance(product: Product, broker: &BrokerOptions) -> Result<Cluster> {
    let kafkas = broker.settings.iter().map(|(name, value)| format!("{name}={value}"));
    let own = broker.own.iter().filter(|_| product == Product::Pollux).cloned();
    let settings = kafkas.chain(QUICK_FOLLOWERS.map(str::to_owned)).chain(own).collect();
    let cluster = Cluster::start_new(&ClusterOptions { settings, ..ClusterOptions::of(product) })?;
    let mut raw = RawConnection::new(cluster.address());
    for topic in ["__consumer_offsets", "__transaction_state"] {
        topics::create(&mut raw, topic, INTERNAL_PARTITIONS, &[("cleanup.policy", "compact")])?;
    }
    topics::create(&mut raw, "__share_group_state", INTERNAL_PARTITIONS, &[("cleanup.policy", "delete")])?;
    Ok(cluster)
}

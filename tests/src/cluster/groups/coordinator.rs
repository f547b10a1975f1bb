//! Moves the coordinator from node to node. `__consumer_offsets` has one partition, with a replica on each node.

use crate::cluster::nodes::{Cluster, eventually};
use crate::node::{BrokerProcess, succeeded};
use crate::raw::RawConnection;
use crate::{Result, topics};
use wire::messages::AlterPartitionReassignmentsRequest;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};

const TOPIC: &str = "__consumer_offsets";

pub(super) fn create(cluster: &Cluster) -> Result<()> {
    topics::create(&mut RawConnection::new(cluster.address()), TOPIC, 1, &[("cleanup.policy", "compact")]).map(drop)
}

pub(super) fn current(cluster: &Cluster) -> Result<i32> {
    eventually(|| Ok(cluster.partitions(TOPIC)?[0].leader_id))
}

/// The node after this one, in a ring.
pub(super) fn successor(cluster: &Cluster, id: i32) -> i32 {
    id % cluster.members.len() as i32 + 1
}

/// Starts the nodes that are down, and elects one. If that node fails, its successor takes over.
pub(super) fn move_to(cluster: &mut Cluster, id: i32) -> Result<()> {
    let replicas: Vec<i32> = (id..=cluster.members.len() as i32).chain(1..id).collect();
    let partitions = vec![ReassignablePartition { replicas: Some(replicas), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: TOPIC.into(), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 5000, ..Default::default() };
    eventually(|| {
        let response = cluster.connect()?.call(0, &request)?;
        let result = response.responses.first().and_then(|topic| topic.partitions.first());
        succeeded("AlterPartitionReassignments", result.map(|result| result.error_code))
    })?;
    eventually(|| {
        cluster.recover()?;
        match current(cluster)? {
            leader if leader == id => Ok(()),
            leader => Err(format!("node {leader} leads {TOPIC} instead of node {id}").into()),
        }
    })
}

//! Moves the leader of a topic from node to node. Each node has a replica. The leader is that of partition 0, and the
//! following nodes lead any further partitions.

use crate::node::{BrokerProcess, succeeded};
use crate::raw::RawConnection;
use crate::{Result, topics};
use harness::cluster::{Cluster, eventually};
use wire::messages::AlterPartitionReassignmentsRequest;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};

/// Its leader is the group coordinator.
pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// An earlier campaign on the same cluster may have created the topic.
pub(super) fn create(cluster: &Cluster, topic: &str, policy: &str) -> Result<()> {
    if cluster.partitions(topic).is_ok() {
        return Ok(());
    }
    topics::create(&mut RawConnection::new(cluster.address()), topic, 1, &[("cleanup.policy", policy)]).map(drop)
}

pub(super) fn current(cluster: &Cluster, topic: &str) -> Result<i32> {
    eventually(|| Ok(cluster.partitions(topic)?[0].leader_id))
}

/// The node after this one, in a ring.
pub(super) fn successor(cluster: &Cluster, id: i32) -> i32 {
    id % cluster.members.len() as i32 + 1
}

pub(super) fn move_on(cluster: &mut Cluster, topic: &str) -> Result<()> {
    move_to(cluster, topic, successor(cluster, current(cluster, topic)?))
}

/// Starts the nodes that are down, and elects one. If that node fails, its successor takes over.
pub(super) fn move_to(cluster: &mut Cluster, topic: &str, id: i32) -> Result<()> {
    reassign(cluster, topic, |partition| id + partition)
}

/// The same, but this node leads all partitions.
pub(super) fn move_all_to(cluster: &mut Cluster, topic: &str, id: i32) -> Result<()> {
    reassign(cluster, topic, |_| id)
}

/// `leader_of` gives the node for each partition. After the last node, it counts on in a ring.
fn reassign(cluster: &mut Cluster, topic: &str, leader_of: impl Fn(i32) -> i32) -> Result<()> {
    let nodes = cluster.members.len() as i32;
    let in_ring = |id: i32| 1 + (id - 1) % nodes;
    let partition = |partition_index| {
        let replicas = (0..nodes).map(|step| in_ring(leader_of(partition_index) + step));
        ReassignablePartition { partition_index, replicas: Some(replicas.collect()), ..Default::default() }
    };
    let partitions = (0..eventually(|| cluster.partitions(topic))?.len() as i32).map(partition).collect();
    let topics = vec![ReassignableTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 5000, ..Default::default() };
    eventually(|| {
        let response = cluster.connect()?.call(0, &request)?;
        let result = response.responses.first().and_then(|topic| topic.partitions.first());
        succeeded("AlterPartitionReassignments", result.map(|result| result.error_code))
    })?;
    eventually(|| {
        cluster.recover()?;
        match cluster.partitions(topic)?.iter().find(|it| it.leader_id != in_ring(leader_of(it.partition_index))) {
            None => Ok(()),
            Some(partition) => Err(format!("another node should lead this partition of {topic}: {partition:?}").into()),
        }
    })
}

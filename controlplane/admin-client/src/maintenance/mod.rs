//! Takes a node out of service for a while, and says whether it may stop.
//!
//! The cluster stores a mark for each node in maintenance. A controller of Pollux then moves the leaderships itself.
//! Under another controller, this client changes the order of the replicas instead.

pub(crate) mod marks;
mod reordering;
mod stopping;

pub use marks::{forget_maintenance, nodes_in_maintenance};
pub use stopping::{StopCheck, StopObstacle, check_stop};

use super::elections::{LeaderElection, elect_leaders};
use super::nodes::{Node, NodeState, Survey, outline, unknown_node};
use super::quorum::{ControllerQuorum, describe_quorum};
use base::NodeId;
use client::{
    ClientError, ClientResult as Result, Cluster, ErrorKind, Metadata, PartitionMetadata, Target, TopicPartition,
};
use marks::{has_mark, set_mark, successor};
use serde::Serialize;
use settings::{maintenance_mark, reordering_mark};

#[derive(Clone, Debug, Serialize)]
pub struct MaintenanceStart {
    pub node: i32,
    /// The leaderships that it has given up.
    pub moved: usize,
    /// It still leads these, because no other replica can.
    pub kept: Vec<TopicPartition>,
    /// The controller ignores the mark, so the node was put last among the replicas of its partitions.
    pub reordered: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct MaintenanceEnd {
    pub node: i32,
    /// The leaderships that it has got back.
    pub moved: usize,
    /// The start had changed the order, so the node was put first among the replicas of its share of the partitions.
    pub reordered: bool,
}

/// Returns when the node leads only what no other replica can lead. It may be repeated.
pub fn start_maintenance(cluster: &mut Cluster, node: i32) -> Result<MaintenanceStart> {
    let (survey, quorum) = outline_with_quorum(cluster)?;
    let before = find_node(&survey, node).ok_or_else(|| unknown_node(node))?;
    let reordered = quorum.in_maintenance.is_none();
    set_mark(cluster, maintenance_mark(NodeId(node)), true)?;
    let mut marked = nodes_in_maintenance(cluster)?;
    marked.insert(node);
    if reordered {
        set_mark(cluster, reordering_mark(NodeId(node)), true)?;
        reordering::put_last(cluster, node, &marked)?;
    }
    // The node's own view counts, because it serves its clients until it has heard of the new leaders.
    let viewer = if before.broker && before.state == NodeState::Up { Target::Node(node) } else { Target::Any };
    let kept = cluster.retry(|cluster| {
        let metadata = cluster.metadata_from(viewer, None).or_else(|_| cluster.metadata(None))?;
        // The controller prefers a node in maintenance to an ill one.
        let ill = describe_quorum(cluster)?.ill_nodes.into_iter().map(|case| case.node.0);
        let unfit = marked.iter().copied().chain(ill).collect();
        let has_successor = |partition: &PartitionMetadata| successor(partition, &metadata, &unfit).is_some();
        match partitions_where(&metadata, |partition| partition.leader == Some(node) && has_successor(partition)).len()
        {
            0 => Ok(partitions_where(&metadata, |partition| partition.leader == Some(node))),
            left => {
                Err(unfinished(format!("node {node} is in maintenance, but has yet to give up {left} leaderships")))
            }
        }
    })?;
    Ok(MaintenanceStart { node, moved: before.leader_count.saturating_sub(kept.len()), kept, reordered })
}

/// Removes the mark at once. Then it waits until the node is in sync, and gives it its leaderships. It may be repeated.
pub fn end_maintenance(cluster: &mut Cluster, node: i32) -> Result<MaintenanceEnd> {
    let found = find_node(&outline_with_quorum(cluster)?.0, node);
    if found.is_none() && !nodes_in_maintenance(cluster)?.contains(&node) {
        return Err(unknown_node(node));
    }
    // The controller that was active at the start may have been of the other kind.
    let reordered = has_mark(cluster, &reordering_mark(NodeId(node)))?;
    set_mark(cluster, maintenance_mark(NodeId(node)), false)?;
    if !found.is_some_and(|found| found.broker) {
        set_mark(cluster, reordering_mark(NodeId(node)), false)?;
        return Ok(MaintenanceEnd { node, moved: 0, reordered: false });
    }
    let count_led = |metadata: &Metadata| partitions_where(metadata, |partition| partition.leader == Some(node)).len();
    let before = count_led(&await_in_sync(cluster, node)?);
    if reordered {
        reordering::give_share(cluster, node)?;
        set_mark(cluster, reordering_mark(NodeId(node)), false)?;
    }
    let after = cluster.retry(|cluster| {
        let metadata = cluster.metadata(None)?;
        let is_due = |partition: &PartitionMetadata| {
            partition.replicas.first() == Some(&node)
                && partition.in_sync_replicas.contains(&node)
                && partition.leader != Some(node)
        };
        let due = partitions_where(&metadata, is_due);
        if due.is_empty() {
            return Ok(count_led(&metadata));
        }
        let failure = elect_leaders(cluster, LeaderElection::Preferred, &due)?.into_values().find_map(Result::err);
        let lacks = || unfinished(format!("node {node} has yet to get {} leaderships back", due.len()));
        // A node that has just returned may still count as ill, and a topic may have been deleted.
        Err(failure.map_or_else(lacks, |error| error.retriable(true)))
    })?;
    Ok(MaintenanceEnd { node, moved: after.saturating_sub(before), reordered })
}

/// The new replicas of a reassignment may take hours, and the restart has not put them behind.
fn await_in_sync(cluster: &mut Cluster, node: i32) -> Result<Metadata> {
    cluster.retry(|cluster| {
        let moving = reordering::moving_partitions(cluster)?;
        let metadata = cluster.metadata(None)?;
        let is_behind = |it: &PartitionMetadata| it.replicas.contains(&node) && !it.in_sync_replicas.contains(&node);
        let behind = partitions_where(&metadata, is_behind).iter().filter(|it| !moving.contains(it)).count();
        let lack = match behind {
            _ if metadata.brokers.iter().all(|broker| broker.id != node) => "it does not run".to_owned(),
            0 => return Ok(metadata),
            _ => format!("{behind} of its replicas are not in sync"),
        };
        Err(unfinished(format!("node {node} has left its maintenance, but {lack}")))
    })
}

fn find_node(survey: &Survey, id: i32) -> Option<Node> {
    survey.nodes().into_iter().find(|node| node.id == id)
}

/// Waits for an active controller.
fn outline_with_quorum(cluster: &mut Cluster) -> Result<(Survey, ControllerQuorum)> {
    cluster.retry(|cluster| {
        let survey = outline(cluster)?;
        let quorum = survey.quorum.clone()?;
        Ok((survey, quorum))
    })
}

fn partitions_where(metadata: &Metadata, is_wanted: impl Fn(&PartitionMetadata) -> bool) -> Vec<TopicPartition> {
    let mut found = Vec::new();
    for topic in metadata.topics.values().flatten() {
        let wanted = topic.partitions.iter().filter(|partition| is_wanted(partition));
        found.extend(wanted.map(|partition| TopicPartition::new(&topic.name, partition.partition)));
    }
    found
}

fn unfinished(state: String) -> ClientError {
    let advice = "see `pollux cluster health`, and run this command again with a longer --timeout";
    ClientError::new(ErrorKind::Refused, state).with_advice(advice).retriable(true)
}

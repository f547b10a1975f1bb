//! The marks of the nodes in maintenance, which are stored settings of the cluster.

use crate::quorum::describe_quorum;
use crate::settings::{SettingChange, SettingsOwner, change_settings, describe_settings};
use base::{NodeId, SortedSet};
use client::{ClientResult as Result, Cluster, ErrorKind, Metadata, PartitionMetadata};
use settings::{maintenance_mark, node_in_maintenance, reordering_mark};

pub fn nodes_in_maintenance(cluster: &mut Cluster) -> Result<SortedSet<i32>> {
    let defaults = describe_settings(cluster, SettingsOwner::Cluster)?;
    let nodes = defaults.iter().filter_map(|setting| node_in_maintenance(&setting.name, setting.value.as_deref()));
    Ok(nodes.map(|node| node.0).collect())
}

/// Removes the marks of a node that was unregistered. A controller of Pollux has done that already, but Kafka's has not.
/// A user without the rights for the cluster's settings leaves them.
pub fn forget_maintenance(cluster: &mut Cluster, node: i32) -> Result<()> {
    if describe_quorum(cluster).is_ok_and(|quorum| quorum.in_maintenance.is_some()) {
        return Ok(());
    }
    let remove = |name: String| if has_mark(cluster, &name)? { set_mark(cluster, name, false) } else { Ok(()) };
    match [maintenance_mark(NodeId(node)), reordering_mark(NodeId(node))].into_iter().try_for_each(remove) {
        Err(error) if error.kind() == ErrorKind::Denied => Ok(()),
        outcome => outcome,
    }
}

pub(super) fn has_mark(cluster: &mut Cluster, name: &str) -> Result<bool> {
    Ok(describe_settings(cluster, SettingsOwner::Cluster)?.iter().any(|setting| setting.name == name))
}

pub(super) fn set_mark(cluster: &mut Cluster, name: String, is_set: bool) -> Result<()> {
    let change = SettingChange { name, value: is_set.then(|| "true".to_owned()) };
    change_settings(cluster, SettingsOwner::Cluster, &[change])
}

/// The first replica that could lead, and is none of the `unfit` nodes.
pub(super) fn successor(partition: &PartitionMetadata, metadata: &Metadata, unfit: &SortedSet<i32>) -> Option<i32> {
    let runs = |id: i32| metadata.brokers.iter().any(|broker| broker.id == id);
    let may_lead = |id: &i32| partition.in_sync_replicas.contains(id) && !unfit.contains(id) && runs(*id);
    partition.replicas.iter().copied().find(may_lead)
}

//! The marks of nodes in maintenance. Each is a dynamic default of the cluster, and only its name counts.
//!
//! So any broker can set or remove a mark while its node is down, and two operators never overwrite each other. Apache
//! Kafka stores such a setting too, and lists its name.

use base::NodeId;

const PREFIX: &str = "maintenance.node.";

/// With this tagged field, a DescribeQuorum request asks whether the active controller obeys the marks. The response of
/// such a controller has it too, with the ids of the marked nodes between commas.
pub const MAINTENANCE_TAG: u32 = 20_004;

/// The name of the setting that puts a node into maintenance.
pub fn maintenance_mark(node: NodeId) -> String {
    format!("{PREFIX}{node}")
}

/// The name of the setting that says that a client has put the node last among the replicas of its partitions.
pub fn reordering_mark(node: NodeId) -> String {
    format!("{PREFIX}{node}.reordered")
}

pub fn is_maintenance_setting(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// The node that a setting with this name puts into maintenance.
pub fn node_in_maintenance(name: &str) -> Option<NodeId> {
    let node = NodeId(name.strip_prefix(PREFIX)?.parse().ok()?);
    // Another spelling of the id would be a mark that no command removes.
    (node.0 >= 0 && maintenance_mark(node) == name).then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_exactly_one_mark() {
        assert_eq!(node_in_maintenance(&maintenance_mark(NodeId(12))), Some(NodeId(12)));
        assert_eq!(node_in_maintenance(&reordering_mark(NodeId(12))), None);
        for name in ["maintenance.node.012", "maintenance.node.+1", "maintenance.node.-1", "maintenance.node.", "12"] {
            assert_eq!(node_in_maintenance(name), None, "{name}");
        }
    }
}

//! The marks of nodes in maintenance, and the pause of all deletion. Each is a dynamic default of the cluster.
//!
//! Each node has a mark of its own. So any broker can set or remove it while the node is down, and two operators never
//! overwrite each other. Apache Kafka stores such a setting too, and lists its name without the value.

use crate::value::InvalidSetting;
use base::NodeId;

const PREFIX: &str = "maintenance.node.";

/// While this setting is true, neither retention nor compaction removes a record.
pub const DELETION_PAUSED: &str = "maintenance.deletion.paused";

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

/// Whether the setting describes a passing state of this very cluster.
pub fn is_maintenance_setting(name: &str) -> bool {
    name.starts_with(PREFIX) || name == DELETION_PAUSED
}

/// Checks a new value of such a setting. Other names pass.
pub(crate) fn ensure_valid_maintenance(name: &str, text: &str) -> Result<(), InvalidSetting> {
    match !is_maintenance_setting(name) || is_true(text) || is_false(text) {
        true => Ok(()),
        false => Err(InvalidSetting::value(name, text, "Expected value to be either true or false")),
    }
}

/// Reads a boolean as Kafka does.
pub(crate) fn is_true(text: &str) -> bool {
    crate::java::trim(text).eq_ignore_ascii_case("true")
}

fn is_false(text: &str) -> bool {
    crate::java::trim(text).eq_ignore_ascii_case("false")
}

/// The node that this setting puts into maintenance. `value` is `None` if a broker hides it.
pub fn node_in_maintenance(name: &str, value: Option<&str>) -> Option<NodeId> {
    let node = NodeId(name.strip_prefix(PREFIX)?.parse().ok()?);
    // Another spelling of the id would be a mark that no command removes.
    (node.0 >= 0 && maintenance_mark(node) == name && !value.is_some_and(is_false)).then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_exactly_one_mark() {
        assert_eq!(node_in_maintenance(&maintenance_mark(NodeId(12)), None), Some(NodeId(12)));
        assert_eq!(node_in_maintenance(&reordering_mark(NodeId(12)), None), None);
        for name in ["maintenance.node.012", "maintenance.node.+1", "maintenance.node.-1", "maintenance.node.", "12"] {
            assert_eq!(node_in_maintenance(name, None), None, "{name}");
        }
    }
}

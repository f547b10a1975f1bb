//! The logs of a node, as the checks see them.

use nvme_log::Partition;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogRole {
    /// On a node with one drive, each log is.
    Current,
    /// It was the current one when its drive failed.
    Offline,
    /// A future replica, a copy that is left over, or a log that waits for its first assignment.
    Spare,
}

pub struct NodeLog<'a> {
    pub log: &'a Partition,
    pub role: LogRole,
    /// The index in `Node::drives`.
    pub drive: usize,
}

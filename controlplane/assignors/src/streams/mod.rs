//! The topologies and the task assignor of streams groups.

mod configure;
mod loads;
mod partition_counts;
mod problems;
mod standbys;
mod sticky;
mod tasks;
mod topology;

pub use configure::configure_topology;
pub use problems::{MISSING_INTERNAL_TOPICS, TopologyError};
pub use sticky::assign_tasks;
pub use tasks::{AssignedTasks, StreamsWorker, SubtopologyTasks, TaskId};
pub use topology::{ConfiguredSubtopology, ConfiguredTopology, describe_topology, required_topics};

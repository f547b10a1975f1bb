//! The assignors of consumer groups.

mod balance;
mod flow;
mod range;
mod subscriptions;
mod uniform;

use base::{PartitionId, SortedMap, TopicId};
pub use subscriptions::Subscriber;

/// An assignor that a consumer can name in `group.remote.assignor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionAssignor {
    /// Gives the members numbers of partitions that are as equal as their subscriptions allow. Among all such
    /// assignments, it picks one that moves the fewest partitions.
    Uniform,
    /// Divides each topic into one range for each subscriber. It ignores the previous assignment.
    Range,
}

impl PartitionAssignor {
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The sorted partitions of each member, in the order of `members`.
    pub fn assign(self, partition_counts: &SortedMap<TopicId, u32>, members: &[Subscriber]) -> Vec<Vec<PartitionId>> {
        let pools = subscriptions::pools(partition_counts, members);
        let mut assignment = match self {
            Self::Uniform => uniform::assign(&pools, members),
            Self::Range => range::assign(pools, members),
        };
        assignment.iter_mut().for_each(|partitions| partitions.sort_unstable());
        assignment
    }
}

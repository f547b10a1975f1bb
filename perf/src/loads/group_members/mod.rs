//! Light members of consumer groups (KIP-848). They send heartbeats and commit offsets, but fetch no records.

mod group;
mod members;
mod queries;
mod subscription;

pub use members::{GroupMembers, MemberTraffic};
pub use queries::{GROUP_LOG, GROUP_LOG_PARTITIONS, wait_for_coordinators};
pub use subscription::SubscribedTopics;

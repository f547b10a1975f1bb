//! Clients that put a load on a broker, and check what it answers.

pub mod committing_groups;
mod connections;
pub mod group_members;
pub mod numbered_topics;
pub mod paced_producer;
pub mod produce;
pub mod rewritten_topic;
pub mod share_consumers;

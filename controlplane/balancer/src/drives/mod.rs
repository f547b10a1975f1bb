//! Moves replicas between the drives of one broker, which Kafka calls its log directories.

pub(crate) mod facts;
pub(crate) mod mover;
pub(crate) mod plan;

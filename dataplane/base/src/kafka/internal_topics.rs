//! The topics in which Kafka's coordinators store their state. Clients may read them, but not write to them.

/// Groups and their committed offsets.
pub const GROUP_TOPIC: &str = "__consumer_offsets";
/// Transactional ids and their transactions.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// The state of share groups (KIP-932).
pub const SHARE_TOPIC: &str = "__share_group_state";

pub fn is_internal_topic(name: &str) -> bool {
    matches!(name, GROUP_TOPIC | TRANSACTION_TOPIC | SHARE_TOPIC)
}

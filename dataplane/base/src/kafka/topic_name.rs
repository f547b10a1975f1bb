//! Which names a topic may have.

/// Kafka's rule for topic names (`Topic.validate`).
pub fn is_valid_topic_name(name: &str) -> bool {
    const NAME_LENGTH_MAX: usize = 249;
    !name.is_empty()
        && name != "."
        && name != ".."
        && name.len() <= NAME_LENGTH_MAX
        && name.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-'))
}

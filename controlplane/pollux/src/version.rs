//! What `pollux version` prints.

use nvme_format::superblock::MEDIA_FORMAT;

/// `build.rs` finds the commit.
pub fn line() -> String {
    format!(
        "pollux {} (Apache Kafka 4.4 protocol, metadata.version 4.4-IV2), commit {}, media format {MEDIA_FORMAT}",
        env!("CARGO_PKG_VERSION"),
        env!("POLLUX_COMMIT")
    )
}

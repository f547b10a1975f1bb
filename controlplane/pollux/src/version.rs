//! What `pollux version` prints.

pub fn line() -> String {
    format!("pollux {} (Apache Kafka 4.4 protocol, metadata.version 4.4-IV2)", env!("CARGO_PKG_VERSION"))
}

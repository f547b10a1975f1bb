//! Campaigns in which Pollux joins a cluster of Apache Kafka.

mod drives;
mod migration;
mod older_kafka;
mod operator;
mod rights;
mod takeover;

pub use migration::Migration;
pub use older_kafka::OlderKafka;
pub use takeover::Takeover;

/// The settings of a cluster that has one broker at times.
const UNREPLICATED: [&str; 4] = [
    "min.insync.replicas=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "share.coordinator.state.topic.replication.factor=1",
];

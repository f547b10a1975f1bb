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

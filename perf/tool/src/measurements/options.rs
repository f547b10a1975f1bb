//! Options that all measurements have.

use crate::brokers::admin::{Admin, NewTopic};
use crate::brokers::links::SocketBuffers;
use crate::error::PerfError;
use clap::Args;
use client::{Address, Properties};
use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_SERVER: &str = "127.0.0.1:9092";

#[derive(Args, Debug, Clone)]
pub struct ClusterArgs {
    /// The brokers to connect to first, as HOST1:PORT1,HOST2:PORT2 [default: 127.0.0.1:9092].
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: Option<String>,
    /// Properties of Kafka's clients, such as linger.ms=10 batch.size=32768. They override those of the file.
    #[arg(long, value_name = "NAME=VALUE", num_args = 1.., alias = "producer-props")]
    command_property: Vec<String>,
    /// A file with properties of Kafka's clients.
    #[arg(long, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<PathBuf>,
}

impl ClusterArgs {
    /// The properties, and the bootstrap servers.
    pub(crate) fn properties(&self) -> Result<(Properties, String), PerfError> {
        let mut properties = Properties::read(self.command_config.as_deref(), &self.command_property)?;
        let servers = properties.take("bootstrap.servers");
        let servers = self.bootstrap_server.clone().or(servers).unwrap_or_else(|| DEFAULT_SERVER.to_owned());
        let servers: Vec<String> = Address::parse_list(&servers)?.iter().map(Address::to_string).collect();
        Ok((properties, servers.join(",")))
    }
}

/// Takes the sizes of the sockets' buffers. -1 leaves them to the system, as in Kafka.
pub(crate) fn socket_buffers(properties: &mut Properties) -> Result<SocketBuffers, PerfError> {
    let send = properties.take_parsed::<i64>("send.buffer.bytes")?;
    let receive = properties.take_parsed::<i64>("receive.buffer.bytes")?;
    let size = |size: i64| usize::try_from(size).ok();
    Ok(SocketBuffers { send: send.and_then(size), receive: receive.and_then(size) })
}

#[derive(Args, Debug, Clone)]
pub struct TopicArgs {
    /// The topic. It has to exist, unless --create-topic is given.
    #[arg(long)]
    pub(crate) topic: String,
    /// Create the topic if it does not exist.
    #[arg(long)]
    create_topic: bool,
    /// Partitions of a created topic [default: that of the cluster].
    #[arg(long, value_name = "COUNT", requires = "create_topic", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replicas of each partition of a created topic [default: that of the cluster].
    #[arg(long, value_name = "COUNT", requires = "create_topic", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
}

impl TopicArgs {
    /// Creates the topic if that was asked for.
    pub(crate) fn prepare(&self, admin: &mut Admin) -> Result<(), PerfError> {
        if self.create_topic {
            let replication_factor = self.replication_factor.unwrap_or(-1);
            let topic = NewTopic { partitions: self.partitions.unwrap_or(-1), replication_factor, configs: &[] };
            if admin.create_topic(&self.topic, topic)? {
                tracing::info!("the topic {} was created", self.topic);
            }
        }
        Ok(())
    }
}

/// How long the measurement runs, and what it prints.
#[derive(Args, Debug, Clone)]
pub struct RunArgs {
    /// Milliseconds between two progress lines.
    #[arg(long, value_name = "MS", default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..))]
    reporting_interval: u64,
    /// Connections to each broker. Each sends or reads as a client of its own.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    connections: u16,
    /// Never sleep. This client then needs a CPU of its own, and its wake-ups are not part of the latencies.
    #[arg(long)]
    pub(crate) spin: bool,
    /// Print what this client has counted, like the metrics of Kafka's clients.
    #[arg(long)]
    pub(crate) print_metrics: bool,
}

impl RunArgs {
    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis(self.reporting_interval)
    }

    pub(crate) fn connections(&self) -> usize {
        usize::from(self.connections)
    }
}

//! The options that all scenarios share, and the brokers that follow from them.

use crate::side::Side;
use clap::value_parser;
use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::{BrokerOptions, Result, java};
use perf::loads::group_members::GROUP_LOG_PARTITIONS;
use std::num::NonZeroUsize;
use std::time::Duration;

/// A broker and its members are stopped while the other broker is measured. No session may end for that.
const SESSION_TIMEOUT_MS: u64 = 3_600_000;
/// Pollux compiles nothing at run time. Its warm-up only fills the caches.
const POLLUX_WARM_UP_MAX: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Setup {
    /// Use small sizes and short times where no option names one. That checks the results, and judges no figure
    #[arg(long)]
    quick: bool,
    /// How often each broker is measured
    #[arg(long, default_value = "3", default_value_if("quick", "true", "1"))]
    pairs: NonZeroUsize,
    /// Leave out Apache Kafka
    #[arg(long)]
    pollux_only: bool,
    /// Leave out Pollux
    #[arg(long, conflicts_with = "pollux_only")]
    kafka_only: bool,
    /// group.consumer.heartbeat.interval.ms and group.share.heartbeat.interval.ms of both brokers
    #[arg(long, default_value_t = 5000, default_value_if("quick", "true", "50"))]
    #[arg(value_parser = value_parser!(u64).range(1..=15_000))]
    heartbeat_ms: u64,
    /// group.consumer.assignment.interval.ms and group.share.assignment.interval.ms of both brokers
    #[arg(long, default_value_t = 1000, default_value_if("quick", "true", "10"))]
    #[arg(value_parser = value_parser!(u64).range(..=15_000))]
    assignment_ms: u64,
    /// Seconds of Kafka's warm-up in commit and share. That of many is half as long. With 0, large has no warm-up either
    #[arg(long, default_value_t = 60, default_value_if("quick", "true", "0"))]
    warm_up: u32,
    /// The most connections to a broker. Further members share them
    #[arg(long, default_value = "1024", default_value_if("quick", "true", "16"))]
    connections: NonZeroUsize,
    /// The members of each group in many and in commit
    #[arg(long, default_value = "5")]
    group_size: NonZeroUsize,
    /// The CPUs of the brokers, as for taskset [default: those of this program]
    #[arg(long)]
    broker_cores: Option<String>,
    /// The largest heap of Kafka, as for -Xmx
    #[arg(long, default_value = "1G")]
    kafka_heap: String,
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
}

impl Setup {
    pub fn is_quick(&self) -> bool {
        self.quick
    }

    pub fn heartbeat_interval(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    pub fn group_size(&self) -> usize {
        self.group_size.get()
    }

    /// The partitions that a small group subscribes to.
    pub fn group_partitions(&self) -> usize {
        const PARTITIONS_PER_MEMBER: usize = 2;
        self.group_size() * PARTITIONS_PER_MEMBER
    }

    pub fn connections_for(&self, members: usize) -> usize {
        members.min(self.connections.get())
    }

    pub fn warm_up_of(&self, side: &Side) -> Duration {
        let time = Duration::from_secs(self.warm_up.into());
        if side.is_kafka() { time } else { time.min(POLLUX_WARM_UP_MAX) }
    }

    /// The indexes of so many sides in the order of their measurements. The sides take turns in going first.
    pub fn order(&self, sides: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.pairs.get()).flat_map(move |pair| (0..sides).map(move |place| (pair + place) % sides))
    }

    /// Starts Kafka, and a Pollux that makes the same promise.
    pub fn start_sides(&self) -> Result<Vec<Side>> {
        Ok(self.start_kafka()?.into_iter().chain(self.start_pollux("cache")?).collect())
    }

    pub fn start_kafka(&self) -> Result<Option<Side>> {
        if self.pollux_only {
            return Ok(None);
        }
        let mut jvm_options = if self.quick { java::quick_options() } else { java::kafka_options() };
        jvm_options.push(format!("-Xmx{}", self.kafka_heap));
        let kafka = Kafka::start_new(&BrokerOptions { jvm_options: Some(jvm_options), ..self.broker_options() })?;
        Side::new(Box::new(kafka), !self.quick).map(Some)
    }

    pub fn start_pollux(&self, durability: &str) -> Result<Option<Side>> {
        if self.kafka_only {
            return Ok(None);
        }
        let mut own: Vec<String> = Vec::new();
        if self.quick {
            own.extend(["data.size=\"256MiB\"", "cores=1"].map(str::to_owned));
        }
        own.extend(self.settings.iter().cloned());
        own.push(format!("durability=\"{durability}\""));
        let pollux = Pollux::start_new(&BrokerOptions { own, ..self.broker_options() })?;
        Side::new(Box::new(pollux), !self.quick).map(Some)
    }

    fn broker_options(&self) -> BrokerOptions {
        let settings = [
            ("group.consumer.heartbeat.interval.ms", self.heartbeat_ms),
            ("group.consumer.min.heartbeat.interval.ms", self.heartbeat_ms),
            ("group.consumer.assignment.interval.ms", self.assignment_ms),
            ("group.consumer.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.consumer.max.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.share.heartbeat.interval.ms", self.heartbeat_ms),
            ("group.share.min.heartbeat.interval.ms", self.heartbeat_ms),
            ("group.share.assignment.interval.ms", self.assignment_ms),
            ("group.share.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("group.share.max.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("broker.session.timeout.ms", SESSION_TIMEOUT_MS),
            ("connections.max.idle.ms", SESSION_TIMEOUT_MS),
            // Kafka's defaults, in place of the values for tests.
            ("offsets.topic.num.partitions", GROUP_LOG_PARTITIONS.into()),
            ("share.coordinator.state.topic.num.partitions", 50),
            ("transaction.abort.timed.out.transaction.cleanup.interval.ms", 10_000),
            ("log.retention.check.interval.ms", 300_000),
        ];
        BrokerOptions {
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_string())).into(),
            prefix: self.broker_cores.iter().flat_map(|cores| ["taskset", "-c", cores]).map(str::to_owned).collect(),
            ..BrokerOptions::default()
        }
    }
}

//! What all scenarios share: the options of the nodes.

use harness::{BrokerOptions, java};
use std::time::Duration;

pub const MIB: f64 = 1_048_576.0;

#[derive(clap::Args)]
pub struct Setup {
    /// How often each side is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    pairs: u16,
    /// The CPUs of the brokers, with commas between
    #[arg(long, value_delimiter = ',', default_value = "0,1")]
    broker_cores: Vec<usize>,
    /// log.cleaner.backoff.ms of both brokers
    #[arg(long, default_value_t = 20)]
    backoff_ms: u64,
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
}

impl Setup {
    pub fn pairs(&self) -> u16 {
        self.pairs
    }

    pub fn broker_cores(&self) -> &[usize] {
        &self.broker_cores
    }

    pub fn backoff(&self) -> Duration {
        Duration::from_millis(self.backoff_ms)
    }

    /// Returns the options with which to start Kafka or Pollux. `more` adds broker settings, by their names in Kafka.
    pub fn broker_options(&self, more: &[(&str, u64)]) -> BrokerOptions {
        let common = [
            ("log.cleaner.backoff.ms", self.backoff_ms),
            // A broker is stopped while the other one is measured.
            ("broker.session.timeout.ms", 3_600_000),
            // Kafka would otherwise delete the replaced segments during a later measurement.
            ("log.segment.delete.delay.ms", 100),
            ("log.retention.check.interval.ms", 300_000),
        ];
        let cores: Vec<String> = self.broker_cores.iter().map(usize::to_string).collect();
        BrokerOptions {
            settings: common.iter().chain(more).map(|(name, value)| ((*name).to_owned(), value.to_string())).collect(),
            prefix: vec!["taskset".to_owned(), "-c".to_owned(), cores.join(",")],
            jvm_options: Some(java::kafka_options()),
            own: self.settings.clone(),
            ..BrokerOptions::default()
        }
    }
}

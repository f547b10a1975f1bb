//! The options of the nodes, which all scenarios share.

use harness::{BrokerOptions, java};

/// Kafka's default of `transaction.state.log.num.partitions`.
pub const STATE_PARTITIONS: i32 = 50;

#[derive(clap::Args)]
pub struct Setup {
    /// How often each side is measured
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    pairs: u16,
    /// The CPUs of the brokers, as for taskset
    #[arg(long, default_value = "0,1")]
    broker_cores: String,
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
}

impl Setup {
    pub fn pairs(&self) -> u16 {
        self.pairs
    }

    /// Returns the options with which to start Kafka or Pollux. `more` adds broker settings, by their names in Kafka.
    pub fn broker_options(&self, more: &[(&str, u64)]) -> BrokerOptions {
        let common = [
            // A broker is stopped while another one is measured.
            ("broker.session.timeout.ms", 3_600_000),
            // Kafka's defaults, in place of the values for tests.
            ("transaction.state.log.num.partitions", STATE_PARTITIONS as u64),
            ("transaction.abort.timed.out.transaction.cleanup.interval.ms", 10_000),
            ("log.retention.check.interval.ms", 300_000),
        ];
        BrokerOptions {
            settings: common.iter().chain(more).map(|(name, value)| ((*name).to_owned(), value.to_string())).collect(),
            prefix: on_cores(&self.broker_cores),
            jvm_options: Some(java::kafka_options()),
            own: self.settings.clone(),
            ..BrokerOptions::default()
        }
    }
}

/// Returns the words to put before a command so that it runs only on these CPUs.
pub fn on_cores(cores: &str) -> Vec<String> {
    ["taskset", "-c", cores].map(str::to_owned).into()
}

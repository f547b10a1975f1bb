//! What all cases share: their nodes, and how they print a verdict.

use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, Result, java, process, wait};
use perf::loads::numbered_topics::NumberedTopics;
use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

/// The least bytes that the device must read for each consumed byte. Below that, a cache has served the consumers.
pub const READ_RATIO_MIN: f64 = 0.9;
/// Kafka may need minutes to recover thousands of partitions.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(600);
/// Kafka's defaults of the settings that the nodes of tests change, as far as a store depends on them.
const KAFKA_DEFAULTS: [(&str, &str); 3] = [
    ("log.retention.ms", "604800000"),
    ("log.retention.check.interval.ms", "300000"),
    ("offsets.topic.num.partitions", "50"),
];

#[derive(clap::Args)]
pub struct Setup {
    /// Use small sizes where no option names one. That tries the case in seconds, and shows no requirement
    #[arg(long)]
    quick: bool,
    /// The data cores of Pollux [default: all CPUs but one]
    #[arg(long)]
    cores: Option<u16>,
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
}

impl Setup {
    /// Starts a new Pollux with a namespace of so many MiB. `more` adds broker settings, by their names in Kafka.
    pub fn pollux(&self, mib: u64, more: &[(&str, &str)]) -> Result<Pollux> {
        self.pollux_with(vec![format!("data.size=\"{mib}MiB\"")], more)
    }

    /// Starts a new Pollux with these settings of its own. Those of the command line override them.
    pub fn pollux_with(&self, mut own: Vec<String>, more: &[(&str, &str)]) -> Result<Pollux> {
        own.extend(self.cores.map(|cores| format!("cores={cores}")));
        own.extend(self.settings.iter().cloned());
        Pollux::start_new(&BrokerOptions { own, ..broker_options(more) })
    }

    /// Starts a new Apache Kafka. `more_jvm_options` override those of its start script.
    pub fn kafka(&self, more: &[(&str, &str)], more_jvm_options: &[&str]) -> Result<Kafka> {
        let mut jvm_options = if self.quick { java::quick_options() } else { java::kafka_options() };
        jvm_options.extend(more_jvm_options.iter().map(|option| (*option).to_owned()));
        Kafka::start_new(&BrokerOptions { jvm_options: Some(jvm_options), ..broker_options(more) })
    }
}

fn broker_options(more: &[(&str, &str)]) -> BrokerOptions {
    let settings = KAFKA_DEFAULTS.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    BrokerOptions { settings: settings.collect(), ..BrokerOptions::default() }
}

/// Starts a node that was killed. Returns the time until all partitions answer with all their records.
pub fn time_until_served(node: &mut dyn BrokerProcess, topics: &NumberedTopics) -> Result<Duration> {
    let began = Instant::now();
    node.launch()?;
    let pid = *node.pids()?.first().ok_or("the node has no process")?;
    wait::until("all partitions to answer with all their records", RECOVERY_TIME_MAX, || {
        if !process::is_alive(pid) {
            return Err(format!("the node has ended:\n{}", node.log_tail()).into());
        }
        if topics.are_served() {
            return Ok(Some(began.elapsed()));
        }
        // The requests must not slow a long recovery down. This pause adds at most 1 % to its time.
        std::thread::sleep(began.elapsed() / 100);
        Ok(None)
    })
}

pub fn in_mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Prints whether a requirement holds, and returns that.
pub fn verdict(holds: bool, finding: &str) -> bool {
    println!("{}: {finding}", if holds { "held" } else { "MISSED" });
    holds
}

/// Drops the clean pages of all files below the folder. A machine with much memory would otherwise hold the backlog.
pub fn drop_from_page_cache(folder: &Path) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            drop_from_page_cache(&entry.path())?;
        } else if kind.is_file() {
            match File::open(entry.path()) {
                Ok(file) => fadvise(file, 0, None, Advice::DontNeed)?,
                // The broker has renamed a temporary file in the meantime.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

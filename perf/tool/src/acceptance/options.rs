//! The options of an acceptance run, and the settings of its clients that follow from them.

use super::report::Settings;
use super::search::Plan;
use super::stages::metrics_url;
use super::topics::REPLICAS;
use super::values::VALUE_SIZE_MIN;
use crate::brokers::admin::Admin;
use crate::brokers::links::SocketBuffers;
use crate::error::PerfError;
use crate::fetchers::FetchSettings;
use crate::measurements::options::{ClusterArgs, socket_buffers};
use crate::producer::{ProducerSettings, record_size_max};
use base::{ColdSort, SortedMap};
use clap::{Args, value_parser};
use client::connection::ClientSecurity;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

const RATE_MAX: u64 = 1_000_000_000;
const RECORD_SIZE_MAX: u64 = 1 << 30;
const SECONDS_MAX: f64 = 86_400.0;
/// By default, the consumers keep up if their p99 is at most so far above the goal.
const CONSUMER_ALLOWANCE_MS: f64 = 100.0;
/// The defaults of a cluster must neither weaken acks=all nor remove records that were not read yet.
const TOPIC_CONFIGS: [(&str, &str); 3] =
    [("min.insync.replicas", "2"), ("cleanup.policy", "delete"), ("retention.bytes", "-1")];

#[derive(Args, Debug, Clone)]
pub struct AcceptanceArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The goal: milliseconds from the scheduled send to the acknowledgement, for 99 % of the records.
    #[arg(long, value_name = "MS", value_parser = goal)]
    p99: f64,
    /// The same from the scheduled send to the consumers [default: 100 ms more than --p99].
    #[arg(long, value_name = "MS", value_parser = goal)]
    end_to_end_p99: Option<f64>,
    /// Records per second in the first step. The rate doubles until a step misses the goal.
    #[arg(long, value_name = "RATE", default_value_t = 1000, value_parser = value_parser!(u64).range(1..=RATE_MAX))]
    start_rate: u64,
    /// No step has a higher rate.
    #[arg(long, value_name = "RATE", default_value_t = RATE_MAX, value_parser = value_parser!(u64).range(1..=RATE_MAX))]
    max_rate: u64,
    /// Steps that halve the gap between the highest rate that kept the goal and the lowest that missed it.
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    refinements: u32,
    /// Run one step at each of these rates, instead of the search.
    #[arg(long, value_name = "RATE,...", value_delimiter = ',', value_parser = value_parser!(u64).range(1..=RATE_MAX),
        conflicts_with_all = ["start_rate", "max_rate", "refinements"])]
    rates: Vec<u64>,
    /// A rate counts as missed after so many steps have missed the goal. The results show all of them.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    attempts: u32,
    /// Seconds of each step.
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0, value_parser = length)]
    step_duration: f64,
    /// Seconds of load at the first rate, before the first step. Its records are verified, but not timed.
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0, value_parser = length_or_zero)]
    warm_up: f64,
    /// The run fails if it waits so many seconds for the cluster without any progress.
    #[arg(long, value_name = "SECONDS", default_value_t = 60.0, value_parser = length)]
    timeout: f64,
    /// Bytes of a value.
    #[arg(long, value_name = "BYTES", default_value_t = 1024,
        value_parser = value_parser!(u64).range(VALUE_SIZE_MIN..=RECORD_SIZE_MAX))]
    record_size: u64,
    /// Threads that share the load. Each has a topic, a producer and consumers of its own, and needs an idle CPU.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u16).range(1..=256))]
    threads: u16,
    /// Partitions of each thread's topic.
    #[arg(long, value_name = "COUNT", default_value_t = 6, value_parser = value_parser!(u16).range(1..))]
    partitions: u16,
    /// Consumers of each topic. Each of them reads and verifies every record.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u16).range(1..=16))]
    consumers: u16,
    /// Never sleep. The wake-ups of this client are then not part of the latencies.
    #[arg(long)]
    spin: bool,
    /// How the names of the topics begin. 16 random characters follow.
    #[arg(long, value_name = "TEXT", default_value = "pollux-acceptance-")]
    topic_prefix: String,
    /// A setting of the topics, such as flush.messages=1. The option can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    topic_config: Vec<(String, String)>,
    /// The metrics of the nodes of Pollux, as HOST:PORT or URL. The results then show where the time goes.
    #[arg(long, value_name = "URL,...", value_delimiter = ',', value_parser = metrics_url)]
    metrics: Vec<String>,
    /// The name of the run on the page [default: the bootstrap servers].
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// The file for the results as JSON [default: acceptance-TIME.json].
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// The file for the page [default: that of --json, with the ending .html].
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

fn number_in(text: &str, range: RangeInclusive<f64>) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("write a number from {} to {}", range.start(), range.end()))
}

fn goal(text: &str) -> Result<f64, String> {
    number_in(text, 0.001..=3_600_000.0)
}

fn length(text: &str) -> Result<f64, String> {
    number_in(text, 0.1..=SECONDS_MAX)
}

fn length_or_zero(text: &str) -> Result<f64, String> {
    number_in(text, 0.0..=SECONDS_MAX)
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write it as NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// What each thread needs for its producer and its consumers.
pub(super) struct Clients {
    pub servers: String,
    pub security: ClientSecurity,
    pub buffers: SocketBuffers,
    pub producer: ProducerSettings,
    pub fetch: FetchSettings,
    pub consumers: u16,
    pub record_size: usize,
    pub spins: bool,
    pub timeout: Duration,
}

impl Clients {
    pub fn admin(&self) -> Result<Admin, PerfError> {
        Admin::connect(&self.servers, &self.security)
    }
}

/// The options after their checks.
pub(super) struct Setup {
    pub clients: Clients,
    pub settings: Settings,
    pub plan: Plan,
    pub label: String,
    pub topic_prefix: String,
    pub metrics: Vec<String>,
    pub json: PathBuf,
    pub html: PathBuf,
}

impl AcceptanceArgs {
    /// `time` goes into the default names of the files.
    pub(super) fn setup(&self, time: &str) -> Result<Setup, PerfError> {
        let clients = self.clients()?;
        let json = self.json.clone().unwrap_or_else(|| format!("acceptance-{time}.json").into());
        let html = self.html.clone().unwrap_or_else(|| json.with_extension("html"));
        if json == html {
            let name = json.display();
            let text = format!("the JSON and the page would both be {name}: give --json or --html another name");
            return Err(PerfError::Usage(text));
        }
        let plan = if self.rates.is_empty() {
            Plan::Search {
                start: self.start_rate.min(self.max_rate),
                most: self.max_rate,
                refinements: self.refinements,
            }
        } else {
            Plan::Listed(self.rates.clone())
        };
        let mut metrics = self.metrics.clone();
        metrics.cold_sort();
        metrics.dedup();
        Ok(Setup {
            settings: self.settings(&clients),
            plan,
            label: self.label.clone().unwrap_or_else(|| clients.servers.clone()),
            topic_prefix: self.topic_prefix.clone(),
            metrics,
            json,
            html,
            clients,
        })
    }

    fn clients(&self) -> Result<Clients, PerfError> {
        let (mut properties, servers) = self.cluster.properties()?;
        properties.set_default("linger.ms", "0");
        properties.set_default("check.crcs", "true");
        // Producer and consumers share properties such as client.id, and each takes away those that it reads.
        let fetch = FetchSettings::from_properties(&mut properties.clone())?;
        let producer = ProducerSettings::from_properties(&mut properties)?;
        FetchSettings::from_properties(&mut properties)?;
        if !producer.idempotent {
            let text = "the acceptance run needs acks=all and the idempotent producer: remove the properties acks, \
                        enable.idempotence, retries and max.in.flight.requests.per.connection";
            return Err(PerfError::Usage(text.to_owned()));
        }
        let record_size = self.record_size as usize;
        if record_size_max(0, record_size) > producer.request_size_max {
            let most = producer.request_size_max;
            let text =
                format!("a record does not fit into {most} bytes: lower --record-size, or raise max.request.size");
            return Err(PerfError::Usage(text));
        }
        Ok(Clients {
            servers,
            buffers: socket_buffers(&mut properties)?,
            security: properties.finish()?,
            producer,
            fetch,
            consumers: self.consumers,
            record_size,
            spins: self.spin,
            timeout: Duration::from_secs_f64(self.timeout),
        })
    }

    fn settings(&self, clients: &Clients) -> Settings {
        let Clients { producer, fetch, .. } = clients;
        let client_properties = [
            ("acks", "all".to_owned()),
            ("batch.size", producer.batch_size.to_string()),
            ("compression.type", producer.compression.codec.name().to_owned()),
            ("fetch.min.bytes", fetch.options.bytes_min.to_string()),
            ("linger.ms", producer.linger.as_millis().to_string()),
            ("max.in.flight.requests.per.connection", producer.in_flight_max.to_string()),
        ];
        let defaults = TOPIC_CONFIGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut topic_configs = SortedMap::from(defaults);
        topic_configs.extend(self.topic_config.iter().cloned());
        Settings {
            p99_ms: self.p99,
            end_to_end_p99_ms: self.end_to_end_p99.unwrap_or(self.p99 + CONSUMER_ALLOWANCE_MS),
            step_seconds: self.step_duration,
            warm_up_seconds: self.warm_up,
            attempts: self.attempts,
            record_bytes: self.record_size,
            threads: self.threads,
            partitions_per_thread: self.partitions,
            consumers: self.consumers,
            replicas: REPLICAS,
            spin: self.spin,
            tls: clients.security.has_tls(),
            sasl: clients.security.has_login(),
            client_properties: client_properties.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            topic_configs,
        }
    }
}

//! The options of a run, and its order: the start of the brokers, the warm-up, and the alternating rounds.

use super::brokers::{Contender, MinimalContender, NodeContender};
use super::catalog::{self, Load, Workload};
use super::clients::Clients;
use super::figures::{Figures, Side};
use super::table::{COUNTERS_HEADER, MINIMAL_HEADER, OLD_HEADER, RATIOS_HEADER, Rounds, number};
use base::SortedSet;
use harness::secured_run::{Protection, SecuredRun};
use harness::{BaseSettings, BrokerOptions, Result, java, usage};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Kafka gets this many uncounted windows, in which the JVM compiles its code. The other brokers get one each.
const KAFKA_WARM_UPS: usize = 4;
/// With TLS, Kafka first works for this time, because the JVM compiles its cryptography late.
const KAFKA_TLS_WARM_UP: Duration = Duration::from_secs(60);
/// After a stop, a broker gets this time for its overdue timers.
const WAKING_TIME: Duration = Duration::from_millis(1500);
/// Kafka goes on working for this time for each partition that it has created.
const CREATION_TIME: Duration = Duration::from_millis(8);
/// `--quick` divides all times and numbers of records by this.
const QUICK_DIVISOR: u32 = 10;
/// Kafka's defaults where the nodes of tests have other values, and a session that outlasts each stop.
const BROKER_SETTINGS: [(&str, &str); 4] = [
    ("log.retention.ms", "604800000"),
    ("offsets.topic.num.partitions", "50"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "10000"),
    ("broker.session.timeout.ms", "3600000"),
];

#[derive(clap::Args)]
pub struct WorkloadsArguments {
    /// Run only the workloads with these names. A wrong name lists them
    names: Vec<String>,
    /// Windows of each broker for each workload
    #[arg(long, default_value = "5", default_value_if("quick", "true", "1"))]
    rounds: NonZeroUsize,
    /// One round with a tenth of the records and no warm-up. That tries a workload, and shows no requirement
    #[arg(long)]
    quick: bool,
    /// Also measure a minimal broker, which estimates what the machine allows
    #[arg(long)]
    minimal: bool,
    /// Give all brokers TLS, and run the workloads for it
    #[arg(long, conflicts_with = "minimal")]
    tls: bool,
    /// Compare with this executable of Pollux instead of Kafka. No requirement is checked
    #[arg(long, value_name = "OLD", conflicts_with = "minimal")]
    against: Option<PathBuf>,
    #[arg(long, default_value_t = 0)]
    broker_core: usize,
    #[arg(long, default_value_t = 1)]
    client_core: usize,
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
}

impl WorkloadsArguments {
    /// Prints the tables to standard output, and each window to standard error. Returns how many requirements were
    /// missed.
    pub fn run(&self) -> Result<usize> {
        let workloads = catalog::choose(&self.names, self.tls)?;
        let _client_file = self.tls.then(|| SecuredRun::begin(Protection::Tls, true)).transpose()?;
        // The clients inherit this core.
        usage::pin_to(self.client_core)?;
        let clients = Clients::new(self.divisor().into())?;
        let mut counters_rows = Vec::new();
        let mut minimal_rows = Vec::new();
        let mut missed = 0;
        println!("{}", if self.against.is_some() { OLD_HEADER } else { RATIOS_HEADER });
        // Workloads with the same settings share their brokers.
        for workloads in workloads.chunk_by(|a, b| retention_check_millis(a) == retention_check_millis(b)) {
            let mut brokers = self.start_nodes(&self.broker_options(workloads[0]))?;
            for workload in workloads {
                let rounds = self.measure(workload, &mut brokers, &clients)?;
                for row in rounds.ratio_rows(workload) {
                    println!("{}", row.text);
                    missed += row.missed;
                }
                rounds.old_rows(workload).iter().for_each(|row| println!("{row}"));
                counters_rows.push(rounds.counters_row(workload));
                minimal_rows.extend(rounds.minimal_rows(workload));
            }
            brokers.into_iter().try_for_each(NodeContender::end)?;
        }
        println!("\n{COUNTERS_HEADER}\n{}\n", counters_rows.join("\n"));
        if self.minimal {
            println!("{MINIMAL_HEADER}\n{}\n", minimal_rows.join("\n"));
        }
        Ok(missed)
    }

    fn divisor(&self) -> u32 {
        if self.quick { QUICK_DIVISOR } else { 1 }
    }

    fn broker_options(&self, workload: &Workload) -> BrokerOptions {
        let retention_check = ("log.retention.check.interval.ms", retention_check_millis(workload));
        let settings = BROKER_SETTINGS.into_iter().chain([retention_check]);
        let mut own = vec![
            format!("cores=[{}]", self.broker_core),
            "data.size=\"24GiB\"".to_owned(),
            "lane_ring=\"256MiB\"".to_owned(),
        ];
        own.extend(self.settings.iter().cloned());
        BrokerOptions {
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            prefix: usage::taskset(self.broker_core),
            jvm_options: Some(if self.quick { java::quick_options() } else { java::kafka_options() }),
            own,
            base_settings: BaseSettings::Server,
            ..BrokerOptions::default()
        }
    }

    fn start_nodes(&self, options: &BrokerOptions) -> Result<Vec<NodeContender>> {
        let old = BrokerOptions { program: self.against.clone(), ..options.clone() };
        let nodes: &[(Side, &BrokerOptions)] = if self.against.is_some() {
            &[(Side::OldCache, &old), (Side::Cache, options), (Side::OldFlush, &old), (Side::Flush, options)]
        } else {
            &[(Side::Kafka, options), (Side::Cache, options), (Side::Flush, options)]
        };
        nodes.iter().map(|(side, options)| NodeContender::start(*side, options)).collect()
    }

    fn measure(&self, workload: &Workload, nodes: &mut [NodeContender], clients: &Clients) -> Result<Rounds> {
        let mut minimal = if self.minimal { self.start_minimal(workload)? } else { Vec::new() };
        let mut brokers: Vec<&mut dyn Contender> = Vec::new();
        nodes.iter_mut().for_each(|node| brokers.push(node));
        minimal.iter_mut().for_each(|broker| brokers.push(broker));
        for broker in &mut brokers {
            broker.turn(&mut |broker| self.warm_up(workload, broker, clients))?;
        }
        let mut rounds = Rounds::default();
        for _ in 0..self.rounds.get() {
            for broker in &mut brokers {
                broker.turn(&mut |broker| {
                    let window = self.window(workload, broker, clients)?;
                    let values: Vec<String> =
                        window.iter().map(|(figure, value)| format!("{} {}", figure.name(), number(*value))).collect();
                    eprintln!("  {} {}: {}", workload.name, broker.side().name(), values.join("; "));
                    rounds.add(broker.side(), window);
                    Ok(())
                })?;
            }
            brokers.rotate_left(1);
        }
        minimal.into_iter().try_for_each(MinimalContender::end)?;
        Ok(rounds)
    }

    /// Starts a minimal broker for each durability that has a main requirement.
    fn start_minimal(&self, workload: &Workload) -> Result<Vec<MinimalContender>> {
        let sides: SortedSet<Side> = workload.limits.iter().map(|(side, ..)| side.minimal()).collect();
        sides.into_iter().map(|side| MinimalContender::start(side, workload, self.broker_core)).collect()
    }

    fn warm_up(&self, workload: &Workload, broker: &dyn Contender, clients: &Clients) -> Result<()> {
        sleep(WAKING_TIME / self.divisor());
        clients.prepare(broker.address(), workload)?;
        sleep(CREATION_TIME * workload.partitions.unsigned_abs() / self.divisor());
        let began = Instant::now();
        while self.tls && !self.quick && broker.side() == Side::Kafka && began.elapsed() < KAFKA_TLS_WARM_UP {
            clients.window(broker.address(), workload)?;
        }
        let windows = match broker.side() {
            _ if self.quick => 0,
            Side::Kafka => KAFKA_WARM_UPS,
            _ => 1,
        };
        (0..windows).try_for_each(|_| self.window(workload, broker, clients).map(drop))
    }

    fn window(&self, workload: &Workload, broker: &dyn Contender, clients: &Clients) -> Result<Figures> {
        clients.before_window(broker.address(), workload)?;
        // Writes the page cache to the device first, so that the data of earlier windows does not disturb this one.
        rustix::fs::sync();
        sleep(WAKING_TIME / self.divisor());
        broker.measure(&|| clients.window(broker.address(), workload))
    }
}

/// With Kafka's default of five minutes, retention would not run in a window.
fn retention_check_millis(workload: &Workload) -> &'static str {
    if workload.load == Load::CatchUp { "500" } else { "300000" }
}

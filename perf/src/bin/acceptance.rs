//! `acceptance` runs `pollux perf acceptance` against three nodes of Pollux and three of Apache Kafka on this host. It
//! also checks the tool itself: against `kafka-producer-perf-test`, and with a node that stands still.
#![forbid(unsafe_code)]

use clap::Parser;
use harness::cluster::{Cluster, ClusterOptions, Product};
use harness::{BrokerProcess, Result, free_ports, java};
use perf::producer_test::{perf_produce, pollux_perf, produce_with_kafkas_tool};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

const STALL: Duration = Duration::from_millis(200);
const TOPIC: &str = "compared";
/// As in the topic of an acceptance run.
const PARTITIONS: i32 = 6;

/// Writes the acceptance pages of Pollux and Apache Kafka, and pages that show both.
///
/// POLLUX_BIN names the executable, and KAFKA_LIBS the folder with Kafka's jars. The nodes store their data in TMPDIR.
#[derive(Parser)]
struct Arguments {
    /// The folder for the reports and the pages
    folder: PathBuf,
    /// Measure only this product
    #[arg(long, value_enum)]
    only: Option<Product>,
    /// The goal in milliseconds
    #[arg(long, default_value_t = 20.0)]
    p99: f64,
    /// The length of a step in seconds
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Records per second for the stall and for Kafka's tool. It has to be below saturation
    #[arg(long, default_value_t = 2000)]
    rate: u64,
    /// Seconds of load in which Kafka's JVMs compile their code
    #[arg(long, default_value_t = 120)]
    warm_up: u64,
    /// Seconds in which Kafka's tool compiles its own code, before its records count
    #[arg(long, default_value_t = 30)]
    tool_warm_up: u64,
    /// A setting of Pollux as KEY=VALUE. The default has durability=cache, which promises what Kafka promises
    #[arg(long = "set")]
    settings: Vec<String>,
    /// Further options of the search, such as --attempts 2
    #[arg(last = true)]
    options: Vec<String>,
}

/// A cluster, and the options with which the tool finds it.
struct Side<'a> {
    arguments: &'a Arguments,
    cluster: Cluster,
    words: Vec<String>,
}

impl Side<'_> {
    fn start(arguments: &Arguments, product: Product) -> Result<Side<'_>> {
        let mut options = ClusterOptions::of(product);
        options.jvm_options = java::kafka_options();
        options.pollux_settings = ["durability=cache", "size=4GiB", "lane_ring=256MiB"].map(str::to_owned).into();
        options.pollux_settings.extend(arguments.settings.iter().cloned());
        // Kafka's default, in place of the value for tests.
        options.settings.push("transaction.abort.timed.out.transaction.cleanup.interval.ms=10000".to_owned());
        let mut cluster = Cluster::start_new(&options)?;
        let mut words = vec![format!("--bootstrap-server={}", cluster.bootstrap()), format!("--label={product:?}")];
        if product == Product::Pollux {
            cluster.kill_all()?;
            for (member, port) in cluster.members.iter().zip(free_ports(cluster.members.len())?) {
                member.add_setting(&format!("metrics=127.0.0.1:{port}"))?;
                words.push(format!("--metrics=127.0.0.1:{port}"));
            }
            cluster.recover()?;
        }
        Ok(Side { arguments, cluster, words })
    }

    /// Returns the report, which it writes to `PRODUCT-NAME.json`.
    fn accept(&self, name: &str, options: &[String]) -> Result<Value> {
        let json = self.arguments.folder.join(format!("{}-{name}.json", self.cluster.name()));
        let own = [format!("--json={}", json.display()), format!("--p99={}", self.arguments.p99)];
        let words = ["acceptance"].into_iter().chain(self.words.iter().chain(&own).chain(options).map(String::as_str));
        if json.exists() {
            std::fs::remove_file(&json)?;
        }
        let printed = pollux_perf(&words.collect::<Vec<_>>()).unwrap_or_else(|fault| fault.to_string());
        println!("\n{}, {name}:\n{printed}", self.cluster.name());
        let report: Value = serde_json::from_str(&std::fs::read_to_string(&json)?)?;
        // A run in which no step has kept the goal is a result too.
        report["problem"].as_str().map_or(Ok(()), Err)?;
        Ok(report)
    }

    /// One step at the fixed rate.
    fn fixed_step(&self, name: &str) -> Result<Value> {
        let Arguments { rate, seconds, .. } = self.arguments;
        let options = [format!("--rates={rate}"), format!("--step-duration={seconds}"), format!("--warm-up={seconds}")];
        Ok(self.accept(name, &options)?["steps"][0].take())
    }

    /// Stops node 2 in the middle of a step.
    fn stall(&self) -> Result<()> {
        let pids = self.cluster.members[1].pids()?;
        let middle = Duration::from_secs(self.arguments.seconds) * 3 / 2;
        let step = std::thread::scope(|scope| {
            scope.spawn(move || {
                std::thread::sleep(middle);
                let _paused = harness::usage::PausedProcesses::begin(pids);
                std::thread::sleep(STALL);
            });
            self.fixed_step("stall")
        })?;
        match step["produce_ms"]["max"].as_f64() >= Some(STALL.as_secs_f64() * 1e3 * 0.95) {
            true => Ok(()),
            false => Err("the stall does not show in the step: raise --seconds".into()),
        }
    }

    fn beside_kafkas_tool(&self) -> Result<()> {
        let ours = &self.fixed_step("steady")?["produce_ms"];
        let Arguments { rate, seconds, tool_warm_up, .. } = self.arguments;
        let words = format!(
            "--topic {TOPIC} --record-size 1024 --throughput {rate} --num-records {} --warmup-records {} \
             --command-property acks=all linger.ms=0",
            rate * (seconds + tool_warm_up),
            rate * tool_warm_up
        );
        let theirs = produce_with_kafkas_tool(self.cluster.address(), &words.split(' ').collect::<Vec<_>>())?;
        let [mean, p50, p99, max] = ["mean", "p50", "p99", "max"].map(|key| ours[key].as_f64().unwrap_or(f64::NAN));
        println!("| {} at {rate} records/s | mean | p50 | p99 | max |", self.cluster.name());
        println!("| `pollux perf acceptance` | {mean:.2} | {p50:.2} | {p99:.2} | {max:.2} |");
        let [p50, _, p99, _] = theirs.percentiles;
        println!("| `kafka-producer-perf-test` | {:.2} | {p50} | {p99} | {} |", theirs.average, theirs.max);
        Ok(())
    }

    fn measure(&mut self) -> Result<()> {
        let Arguments { seconds, warm_up, options, .. } = self.arguments;
        self.cluster.create_topic(TOPIC, PARTITIONS, &[])?;
        let warm_up = if self.cluster.product() == Product::Kafka { warm_up } else { seconds };
        // Small requests at a high rate let the JVMs compile the code that the steps use.
        let words = format!("--topic {TOPIC} --record-size 100 --throughput 10000 --duration {warm_up}");
        let words: Vec<&str> = words.split(' ').chain(["--command-property", "linger.ms=0"]).collect();
        perf_produce(self.cluster.address(), &words)?;
        let search = [format!("--step-duration={seconds}"), format!("--warm-up={seconds}")];
        self.accept("search", &[&search[..], options].concat())?;
        self.beside_kafkas_tool()?;
        self.stall()
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    std::fs::create_dir_all(&arguments.folder)?;
    for product in arguments.only.map_or(vec![Product::Pollux, Product::Kafka], |only| vec![only]) {
        let mut side = Side::start(&arguments, product)?;
        side.measure().map_err(|fault| side.cluster.explain(&fault))?;
        side.cluster.kill_all()?;
    }
    for name in ["search", "steady", "stall"].into_iter().filter(|_| arguments.only.is_none()) {
        let path = |file: String| arguments.folder.join(file).display().to_string();
        let [pollux, kafka] = ["pollux", "kafka"].map(|product| path(format!("{product}-{name}.json")));
        print!("{}", pollux_perf(&["compare", &pollux, &kafka, "--html", &path(format!("both-{name}.html"))])?);
    }
    Ok(())
}

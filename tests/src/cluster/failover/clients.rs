//! Runs producers of three libraries beside a fault, each with its default and with the recommended settings.
//!
//! A program gets the bootstrap servers, the topic, and settings as KEY=VALUE. For each line "NUMBER PARTITION" of its
//! input, it sends a record. It prints "NUMBER" at the acknowledgement, or "NUMBER ERROR" if it gives the record up.

use crate::applications::{JavaProgram, python_program};
use crate::{Result, jvm, wait};
use harness::cluster::{Cluster, RECOVERY};
use harness::java::workspace;
use harness::process::{Process, prefixed};
use std::io::Write;
use std::process::{ChildStdin, Command};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

pub(super) const TOPIC: &str = "clients";
pub(super) const PARTITIONS: usize = 12;
/// The time between two records of a producer. It writes to the partitions in turn.
const INTERVAL: Duration = Duration::from_millis(25);
/// It has a file with the recommended settings of each library.
const SETTINGS_FOLDER: &str = "conformance/applications/failover";

struct SentRecord {
    sent: Instant,
    answered: Option<Instant>,
    error: Option<String>,
}

struct Producer {
    name: String,
    process: Process,
    records: Arc<Mutex<Vec<SentRecord>>>,
}

impl Producer {
    fn start(name: String, command: Command, cluster: &Cluster) -> Result<Producer> {
        let log = cluster.scratch.path().join(name.replace(", ", "-") + ".log");
        let mut process = Process::start(command, &name, &log, true)?;
        let input = process.child().stdin.take().ok_or("the input is piped")?;
        let answers = jvm::lines(process.child().stdout.take().ok_or("the output is piped")?);
        let records = Arc::default();
        let shared = Arc::clone(&records);
        std::thread::spawn(move || feed(input, &answers, &shared));
        Ok(Producer { name, process, records })
    }

    /// Whether each partition has got a record after `moment`, and these and all earlier records have their answers.
    fn has_passed(&mut self, moment: Instant) -> Result<bool> {
        if self.process.ended()?.is_some() {
            return Err(format!("the producer \"{}\" has ended:\n{}", self.name, self.process.tail()).into());
        }
        let records = self.records.lock().expect("no holder panics");
        let due = records.get(..records.partition_point(|record| record.sent < moment) + PARTITIONS);
        Ok(due.is_some_and(|due| due.iter().rev().all(|record| record.answered.is_some())))
    }

    /// The longest wait of a record that had no answer at `began`.
    fn gap(&self, began: Instant) -> Result<Duration> {
        let records = self.records.lock().expect("no holder panics");
        if let Some(error) = records.iter().find_map(|record| record.error.as_ref()) {
            return Err(format!("a record has failed: {error}").into());
        }
        let wait = |record: &SentRecord| {
            let end = record.answered.unwrap_or_else(Instant::now);
            (end >= began).then(|| end - record.sent)
        };
        Ok(records.iter().filter_map(wait).max().unwrap_or_default())
    }
}

/// Runs until the program ends.
fn feed(mut input: ChildStdin, answers: &Receiver<String>, records: &Mutex<Vec<SentRecord>>) -> std::io::Result<()> {
    let records = || records.lock().expect("no holder panics");
    loop {
        let number = records().len();
        let sent = Instant::now();
        records().push(SentRecord { sent, answered: None, error: None });
        input.write_all(format!("{number} {}\n", number % PARTITIONS).as_bytes())?;
        while let Ok(line) = answers.recv_timeout(INTERVAL.saturating_sub(sent.elapsed())) {
            let mut words = line.splitn(2, ' ');
            if let Some(Ok(number)) = words.next().map(str::parse::<usize>) {
                let record = &mut records()[number];
                record.answered = Some(Instant::now());
                record.error = words.next().map(str::to_owned);
            }
        }
    }
}

#[derive(Default)]
pub(super) struct Producers(Vec<Producer>);

impl Producers {
    /// Returns when all producers have worked off the records that waited for their start.
    pub fn start(cluster: &Cluster) -> Result<Producers> {
        let java = JavaProgram::compile("failover", cluster.scratch.path())?;
        let mut producers = Producers::default();
        producers.add("java", cluster, || java.command("CommandedProducer"))?;
        producers.add("librdkafka", cluster, || python_program("failover.py"))?;
        producers.add("franz-go", cluster, franz_go)?;
        for _ in 0..2 {
            let now = Instant::now();
            for producer in &mut producers.0 {
                wait::until(&producer.name.clone(), RECOVERY, || Ok(producer.has_passed(now)?.then_some(())))?;
            }
        }
        Ok(producers)
    }

    fn add(&mut self, library: &str, cluster: &Cluster, program: impl Fn() -> Result<Command>) -> Result<()> {
        let recommended =
            std::fs::read_to_string(jvm::folder().join(format!("{SETTINGS_FOLDER}/{library}.properties")))?;
        for (kind, settings) in [("default", ""), ("recommended", &recommended)] {
            let mut command = program()?;
            command.args([&cluster.bootstrap(), TOPIC]).args(settings.lines().filter(|line| !line.starts_with('#')));
            self.0.push(Producer::start(format!("{library}, {kind}"), command, cluster)?);
        }
        Ok(())
    }

    /// Waits until each producer has recovered, but not beyond the cap. Returns their names and gaps.
    pub fn gaps(mut self, began: Instant, cap: Duration) -> Vec<(String, Result<Duration>)> {
        // If the probes have used up the cap, a producer has recovered unless it is a second behind.
        let moment = Instant::now().min(began + cap - Duration::from_secs(1));
        let gap = |producer: &mut Producer| {
            let left = cap.saturating_sub(began.elapsed());
            wait::until("acknowledgements", left, || Ok(producer.has_passed(moment)?.then_some(())))?;
            producer.gap(began)
        };
        self.0.iter_mut().map(|producer| (producer.name.clone(), gap(producer))).collect()
    }
}

fn franz_go() -> Result<Command> {
    let path = workspace().join("target/applications/franz-go-failover");
    if !path.is_file() {
        return Err(format!("{} is missing: the step `failover` of .ci/checks.toml builds it", path.display()).into());
    }
    Ok(prefixed(&[], path.as_os_str()))
}

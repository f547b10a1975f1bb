//! Runs `OrderedLoad.java`, which writes, reads and checks records with Kafka's Java client. A copier with librdkafka may join it.

use crate::applications::{JavaProgram, python_program};
use crate::node::secured_run;
use crate::process::Process;
use crate::{Result, wait};
use harness::cluster::{Cluster, Network, Product, RECOVERY};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdout, Command};
use std::time::Duration;

pub(super) const TOPIC: &str = "load";
/// The output of the transactional application. Its group and its transactional id have the same name.
pub(super) const COPIES: &str = "copies";
/// The same for the copier with librdkafka.
const IMPATIENT_COPIES: &str = "impatient-copies";
const PARTITIONS: i32 = 12;
/// A partition has made progress after so many acknowledged records. Fewer may have been on their way before a fault.
const PROGRESS: u64 = 20;
/// Each answer takes CPU time from the nodes.
const BETWEEN_QUESTIONS: Duration = Duration::from_millis(40);

pub(super) struct Load {
    java: LoadProgram,
    librdkafka: Option<LoadProgram>,
}

impl Load {
    /// Creates the topics, and returns when records flow. `rate` is in records per second.
    /// An application copies each record into `COPIES` in transactions, and aborts some of them.
    pub(super) fn start_with_transactions(cluster: &mut Cluster, rate: u32) -> Result<Load> {
        Load::start_with_groups(cluster, rate, &[])
    }

    /// The same with a busy and an idle group of each of these kinds, which have to keep their offsets.
    pub(super) fn start_with_groups(cluster: &mut Cluster, rate: u32, kinds: &[&str]) -> Result<Load> {
        Load::start_at(&cluster.bootstrap(), cluster, rate, kinds)
    }

    /// The load ends with new clients, so one of the `bootstrap` addresses has to serve then.
    pub(super) fn start_at(bootstrap: &str, cluster: &mut Cluster, rate: u32, kinds: &[&str]) -> Result<Load> {
        [TOPIC, COPIES].iter().try_for_each(|topic| cluster.create_topic(topic, PARTITIONS, &[]))?;
        let mut command = JavaProgram::compile("load", cluster.scratch.path())?.command("OrderedLoad")?;
        command.args([bootstrap, TOPIC, &PARTITIONS.to_string(), &rate.to_string(), COPIES]).args(kinds);
        let rack = cluster.client_rack.map(|rack| format!("-Dclient.client.rack={rack}"));
        let mut options: Vec<String> =
            rack.into_iter().chain(cluster.network.iter().flat_map(Network::java_options)).collect();
        let of_kafka = cluster.brokers().filter(|broker| broker.product == Product::Kafka);
        let ids: Vec<String> = of_kafka.map(|broker| broker.id.to_string()).collect();
        options.extend((!ids.is_empty()).then(|| format!("-Dkafka.brokers={}", ids.join(","))));
        command.envs((!options.is_empty()).then(|| ("JDK_JAVA_OPTIONS", options.join(" "))));
        Ok(Load { java: LoadProgram::start(command, &cluster.scratch.path().join("load.log"))?, librdkafka: None })
    }

    /// Adds a copier whose transactions use the protocol from before transaction version 2.
    pub(super) fn add_impatient_copier(&mut self, cluster: &mut Cluster) -> Result<()> {
        cluster.create_topic(IMPATIENT_COPIES, PARTITIONS, &[])?;
        let mut command = python_program("impatient_copier.py")?;
        command.args([TOPIC, &PARTITIONS.to_string(), IMPATIENT_COPIES]);
        command.arg(format!("-Xbootstrap.servers={}", cluster.bootstrap())).args(secured_run::kcat_arguments());
        self.librdkafka = Some(LoadProgram::start(command, &cluster.scratch.path().join("copier.log"))?);
        Ok(())
    }

    fn programs(&mut self) -> impl Iterator<Item = &mut LoadProgram> {
        std::iter::once(&mut self.java).chain(&mut self.librdkafka)
    }

    /// Waits until every partition has acknowledged more records, and committed more copies.
    pub(super) fn wait_for_progress(&mut self) -> Result<()> {
        self.programs().try_for_each(LoadProgram::wait_for_progress)
    }

    /// The longest time that a record or a whole transaction of the Java client has taken since the last call.
    pub(super) fn take_longest_wait(&mut self) -> Result<Duration> {
        Ok(Duration::from_millis(self.java.ask(b'w')?.trim().parse()?))
    }

    /// The transactions of the Java client that an error has ended since the last call. Any other error ends the load.
    pub(super) fn take_failed_transactions(&mut self) -> Result<u64> {
        Ok(self.java.ask(b'f')?.trim().parse()?)
    }

    /// Ends the load and the cluster, and checks all records and replicas.
    pub(super) fn verify(mut self, cluster: &mut Cluster) -> Result<()> {
        self.finish()?;
        self.compare_replicas(cluster)
    }

    /// Ends the load, which checks all its records.
    pub(super) fn finish(&mut self) -> Result<()> {
        println!("{}", self.programs().map(LoadProgram::finish).collect::<Result<String>>()?.trim());
        Ok(())
    }

    /// Ends the cluster.
    pub(super) fn compare_replicas(&self, cluster: &mut Cluster) -> Result<()> {
        let mut topics = vec![TOPIC, COPIES];
        topics.extend(self.librdkafka.is_some().then_some(IMPATIENT_COPIES));
        let bytes = super::replicas::ensure_identical(cluster, &topics)?;
        println!("the replicas are equal in all {bytes} bytes");
        Ok(())
    }
}

/// A client that answers each byte of its input with a line, and checks its records when the input ends.
struct LoadProgram {
    process: Process,
    answers: BufReader<ChildStdout>,
}

impl LoadProgram {
    /// Returns when records flow.
    fn start(command: Command, log: &Path) -> Result<LoadProgram> {
        let mut process = Process::start(command, "the load", log, true)?;
        let answers = BufReader::new(process.child().stdout.take().ok_or("the output is piped")?);
        let mut program = LoadProgram { process, answers };
        program.wait_for_progress()?;
        Ok(program)
    }

    fn ask(&mut self, question: u8) -> Result<String> {
        self.process.child().stdin.as_mut().ok_or("the input is piped")?.write_all(&[question])?;
        self.answer()
    }

    fn answer(&mut self) -> Result<String> {
        let mut line = String::new();
        match self.answers.read_line(&mut line)? {
            0 => Err("the load has failed".into()),
            _ => Ok(line),
        }
    }

    /// The acknowledged records of each partition, and then its committed copies and the offsets of the groups.
    fn acknowledged(&mut self) -> Result<Vec<u64>> {
        Ok(serde_json::from_str(&self.ask(b'?')?)?)
    }

    fn explained<T>(&self, result: Result<T>) -> Result<T> {
        result.map_err(|fault| format!("--- the load\n{}\n{fault}", self.process.tail()).into())
    }

    fn wait_for_progress(&mut self) -> Result<()> {
        let result = self.acknowledged().and_then(|before| {
            let mut now = before.clone();
            let waited = wait::until("records in every partition", RECOVERY, || {
                std::thread::sleep(BETWEEN_QUESTIONS);
                now = self.acknowledged()?;
                Ok(now.iter().zip(&before).all(|(now, before)| *now >= before + PROGRESS).then_some(()))
            });
            waited.map_err(|fault| format!("{fault}; acknowledged were {before:?} and then {now:?}").into())
        });
        self.explained(result)
    }

    /// Returns the line with the result.
    fn finish(&mut self) -> Result<String> {
        drop(self.process.child().stdin.take());
        let ended = wait::until("the load to read all records", 3 * RECOVERY, || self.process.ended());
        let records = ended.and_then(|_| self.answer());
        self.explained(records)
    }
}

//! Runs `OrderedLoad.java`, which writes, reads and checks records with Kafka's Java client.

use super::member::Member;
use super::nodes::{Cluster, RECOVERY};
use crate::applications::JavaProgram;
use crate::process::Process;
use crate::{Result, wait};
use std::io::{BufRead, BufReader, Write};
use std::process::ChildStdout;

pub(super) const TOPIC: &str = "load";
/// The output of the transactional application. Its group and its transactional id have the same name.
pub(super) const COPIES: &str = "copies";
const PARTITIONS: i32 = 12;
/// A partition has made progress after so many acknowledged records. Fewer may have been on their way before a fault.
const PROGRESS: u64 = 20;

pub(super) struct Load {
    process: Process,
    answers: BufReader<ChildStdout>,
}

impl Load {
    /// Creates the topics, and returns when records flow. `rate` is in records per second.
    /// An application copies each record into `COPIES` in transactions, and aborts some of them.
    pub(super) fn start_with_transactions(cluster: &mut Cluster, rate: u32) -> Result<Load> {
        Load::start_with_groups(cluster, rate, &[])
    }

    /// The same with a busy and an idle group of each of these kinds, which have to keep their offsets.
    pub(super) fn start_with_groups(cluster: &mut Cluster, rate: u32, kinds: &[&str]) -> Result<Load> {
        [TOPIC, COPIES].iter().try_for_each(|topic| cluster.create_topic(topic, PARTITIONS, &[]))?;
        let mut command = JavaProgram::compile("load", cluster.scratch.path())?.command("OrderedLoad")?;
        command.args([&cluster.bootstrap(), TOPIC, &PARTITIONS.to_string(), &rate.to_string(), COPIES]).args(kinds);
        command.envs(cluster.client_rack.map(|rack| ("JDK_JAVA_OPTIONS", format!("-Dclient.client.rack={rack}"))));
        let mut process = Process::start(command, "the load", &cluster.scratch.path().join("load.log"), true)?;
        let answers = BufReader::new(process.child().stdout.take().ok_or("the output is piped")?);
        let mut load = Load { process, answers };
        load.wait_for_progress()?;
        Ok(load)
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
        self.process.child().stdin.as_mut().ok_or("the input is piped")?.write_all(b"?")?;
        Ok(serde_json::from_str(&self.answer()?)?)
    }

    fn explained<T>(&self, result: Result<T>) -> Result<T> {
        result.map_err(|fault| format!("--- the load\n{}\n{fault}", self.process.tail()).into())
    }

    /// Waits until every partition has acknowledged more records, and committed more copies.
    pub(super) fn wait_for_progress(&mut self) -> Result<()> {
        let result = self.acknowledged().and_then(|before| {
            let mut now = before.clone();
            let waited = wait::until("records in every partition", RECOVERY, || {
                now = self.acknowledged()?;
                Ok(now.iter().zip(&before).all(|(now, before)| *now >= before + PROGRESS).then_some(()))
            });
            waited.map_err(|fault| format!("{fault}; acknowledged were {before:?} and then {now:?}").into())
        });
        self.explained(result)
    }

    /// Ends the load and the cluster, and checks all records and replicas.
    pub(super) fn verify(mut self, cluster: &mut Cluster) -> Result<()> {
        drop(self.process.child().stdin.take());
        let ended = wait::until("the load to read all records", 3 * RECOVERY, || self.process.ended());
        let records = ended.and_then(|_| self.answer());
        let records = self.explained(records)?;
        cluster.members.iter().try_for_each(Member::ensure_no_crash)?;
        let bytes = cluster.compare_replicas(&[TOPIC, COPIES])?;
        println!("{}", records.trim());
        println!("the replicas are equal in all {bytes} bytes");
        Ok(())
    }
}

//! Requests about the drives of one broker, which Kafka calls log directories.

use crate::node::BrokerProcess;
use crate::raw::RawConnection;
use crate::{Result, topics, wait};
use harness::produce::{self, check_produced, one_record};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;
use wire::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

const PATIENCE: Duration = Duration::from_secs(60);
/// A throttled move of Kafka copies one fetch of 1 MiB in each window of its quota, so a held one needs several.
pub(crate) const HELD_RECORDS: i64 = 32;
const RECORD_BYTES: usize = 200 << 10;

/// Each entry is a path, with a topic and its partition.
pub(crate) fn move_request(entries: &[(&str, &str, i32)]) -> AlterReplicaLogDirsRequest {
    let dirs = entries.iter().map(|(path, topic, partition)| {
        let topic =
            AlterReplicaLogDirTopic { name: (*topic).into(), partitions: vec![*partition], ..Default::default() };
        AlterReplicaLogDir { path: (*path).into(), topics: vec![topic], ..Default::default() }
    });
    AlterReplicaLogDirsRequest { dirs: dirs.collect(), ..Default::default() }
}

/// Puts a file in the place of a directory, so that each use of it fails. Returns where the directory is now.
pub(crate) fn take_away(drive: &str) -> Result<PathBuf> {
    let away = PathBuf::from(format!("{drive}.away"));
    std::fs::rename(drive, &away)?;
    std::fs::write(drive, "")?;
    Ok(away)
}

/// Makes the drive with this index fail for good.
pub(crate) fn fail_drive(node: &mut dyn BrokerProcess, drive: usize) -> Result<()> {
    // Kafka notices it at its next checkpoint. Pollux needs the directory of a raw device only at a start.
    let restarts = node.name() != "kafka";
    if restarts {
        node.stop()?;
    }
    take_away(&node.log_dirs()[drive].display().to_string())?;
    // Pollux would find a raw device without its directory.
    node.kill_target_of(drive)?;
    if restarts { node.start() } else { Ok(()) }
}

pub(crate) fn bring_back(drive: &str, away: &Path) -> Result<()> {
    std::fs::remove_file(drive)?;
    Ok(std::fs::rename(away, drive)?)
}

/// Each method is about partition 0 of a topic, and opens a new connection, because the broker may have restarted.
pub(crate) struct BrokerDrives {
    pub address: SocketAddr,
    pub paths: Vec<String>,
}

impl BrokerDrives {
    pub fn new(address: SocketAddr, log_dirs: &[PathBuf]) -> BrokerDrives {
        BrokerDrives { address, paths: log_dirs.iter().map(|path| path.display().to_string()).collect() }
    }

    pub fn raw(&self) -> RawConnection {
        RawConnection::new(self.address)
    }

    pub fn fill(&self, topic: &str, records: i64) -> Result<()> {
        let mut raw = self.raw();
        let request = produce::request(topic, [(0, one_record(&[7; RECORD_BYTES]).into())], PATIENCE);
        (0..records).try_for_each(|_| check_produced(&raw.connection()?.call(9, &request)?))
    }

    /// Creates a topic with one partition on the drive with this index.
    pub fn create_on(&self, drive: usize, topic: &str, records: i64) -> Result<()> {
        topics::create(&mut self.raw(), topic, 1, &[])?;
        self.move_to(drive, topic)?;
        self.fill(topic, records)
    }

    /// The error code of AlterReplicaLogDirs.
    pub fn ask_to_move(&self, path: &str, topic: &str) -> Result<i16> {
        let response = self.raw().connection()?.call(2, &move_request(&[(path, topic, 0)]))?;
        let result = response.results.first().and_then(|topic| topic.partitions.first());
        Ok(result.ok_or("AlterReplicaLogDirs has no result")?.error_code)
    }

    pub fn move_to(&self, drive: usize, topic: &str) -> Result<()> {
        match self.ask_to_move(&self.paths[drive], topic)? {
            0 => self.wait_for(topic, drive, None).map(drop),
            code => Err(format!("the move of {topic} to {} got the error {code}", self.paths[drive]).into()),
        }
    }

    pub fn describe(&self, topic: &str) -> Result<Vec<DescribeLogDirsResult>> {
        let topic = DescribableLogDirTopic { topic: topic.into(), partitions: vec![0], ..Default::default() };
        let request = DescribeLogDirsRequest { topics: Some(vec![topic]), ..Default::default() };
        Ok(self.raw().connection()?.call(5, &request)?.results)
    }

    /// Waits until the replica is on this drive, and its future replica on that one. Returns the `summary`.
    pub fn wait_for(&self, topic: &str, current: usize, future: Option<usize>) -> Result<Value> {
        let found =
            self.wait_until(&format!("{topic} on drive {current}, and its copy on {future:?}"), topic, |all| {
                let places = |is_future: bool| {
                    let has =
                        |drive: &usize| all[*drive].topics.iter().any(|it| it.partitions[0].is_future_key == is_future);
                    (0..all.len()).filter(has).collect::<Vec<_>>()
                };
                places(false) == [current] && places(true) == future.as_slice()
            })?;
        Ok(self.summary(&found))
    }

    pub fn wait_until(
        &self,
        what: &str,
        topic: &str,
        holds: impl Fn(&[DescribeLogDirsResult]) -> bool,
    ) -> Result<Vec<DescribeLogDirsResult>> {
        wait::until(what, PATIENCE, || Ok(Some(self.describe(topic)?).filter(|found| holds(found))))
    }

    /// What two brokers have in common. The drives keep their order.
    pub fn summary(&self, directories: &[DescribeLogDirsResult]) -> Value {
        let replicas = || directories.iter().flat_map(|it| &it.topics).flat_map(|topic| &topic.partitions);
        let whole = replicas().filter(|it| !it.is_future_key).map(|it| it.partition_size).max();
        let drive = |directory: &DescribeLogDirsResult| {
            let replicas = directory.topics.iter().flat_map(|topic| &topic.partitions).map(|replica| {
                json!({
                    "future": replica.is_future_key,
                    "lags": replica.offset_lag > 0,
                    "has all bytes": Some(replica.partition_size) == whole,
                })
            });
            json!({
                "drive": self.without_paths(&directory.log_dir),
                "error": directory.error_code,
                "cordoned": directory.is_cordoned,
                "space": [directory.total_bytes.signum(), directory.usable_bytes.signum()],
                "topics": directory.topics.len(),
                "replicas": replicas.collect::<Value>(),
            })
        };
        directories.iter().map(drive).collect()
    }

    pub fn without_paths(&self, text: &str) -> String {
        let paths = self.paths.iter().enumerate();
        paths.fold(text.to_owned(), |text, (index, path)| text.replace(path, &format!("DRIVE-{index}")))
    }
}

//! Asks a node on which drives its replicas are, and moves them.

use crate::Result;
use base::{SortedMap, SortedSet};
use client::connection::Connection;
use harness::cluster::Member;
use harness::{NODE_PATIENCE, succeeded};
use wire::ErrorCode;
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

/// A topic and the index of a partition.
pub(super) type Partition = (String, i32);
/// For each replica, the index of a drive in `Member::log_dirs`.
pub(super) type Places = SortedMap<Partition, usize>;

#[derive(Debug, Default)]
pub(super) struct Placement {
    pub current: Places,
    pub future: Places,
    pub failed: SortedSet<usize>,
}

impl Placement {
    /// Fails if the node lacks a drive, or has a replica on two of them.
    pub fn of(member: &Member) -> Result<Placement> {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let results = Connection::open(member.address, NODE_PATIENCE)?.call(4, &request)?.results;
        let mut placement = Placement::default();
        for (drive, path) in member.log_dirs.iter().enumerate() {
            let result = results.iter().find(|result| path.as_os_str() == &*result.log_dir);
            let result = result.ok_or_else(|| format!("node {} does not describe {}", member.id, path.display()))?;
            if result.error_code == ErrorCode::KafkaStorageError.code() {
                placement.failed.insert(drive);
                continue;
            }
            succeeded("DescribeLogDirs", Some(result.error_code))?;
            for topic in &result.topics {
                for replica in &topic.partitions {
                    let places = if replica.is_future_key { &mut placement.future } else { &mut placement.current };
                    let partition = (topic.name.to_string(), replica.partition_index);
                    if places.insert(partition.clone(), drive).is_some() {
                        return Err(format!("node {} has {partition:?} on two drives", member.id).into());
                    }
                }
            }
        }
        Ok(placement)
    }

    /// The wishes that are not fulfilled yet. A workload may have deleted a topic meanwhile.
    pub fn open_wishes(&self, wishes: &Places) -> Places {
        let mut open = wishes.clone();
        open.retain(|partition, wished| self.current.get(partition).is_some_and(|drive| drive != wished));
        open
    }
}

/// Asks for the moves, and does not wait for them. The caller finds a refusal by the placement.
pub(super) fn request_moves(member: &Member, wishes: &Places) -> Result<()> {
    let directory = |(drive, path): (usize, &std::path::PathBuf)| {
        let mut by_topic: SortedMap<&str, Vec<i32>> = SortedMap::new();
        for ((topic, index), _) in wishes.iter().filter(|(_, wished)| **wished == drive) {
            by_topic.entry(topic).or_default().push(*index);
        }
        let topic = |(name, partitions): (&str, _)| AlterReplicaLogDirTopic {
            name: name.into(),
            partitions,
            ..Default::default()
        };
        let topics = by_topic.into_iter().map(topic).collect();
        AlterReplicaLogDir { path: path.to_string_lossy().as_ref().into(), topics, ..Default::default() }
    };
    let dirs = member.log_dirs.iter().enumerate().map(directory).collect();
    let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
    Connection::open(member.address, NODE_PATIENCE)?.call(2, &request)?;
    Ok(())
}

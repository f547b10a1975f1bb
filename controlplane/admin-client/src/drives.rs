//! The drives of the brokers, which Kafka calls log directories.

use super::storage::describe_storage;
use balancer::{DriveContents, DriveMove};
use client::{ClientError, ClientResult as Result, Cluster};
use serde::Serialize;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeDriveState {
    Online,
    Failed,
}

/// A failed drive tells only its name.
#[derive(Clone, Debug, Serialize)]
pub struct NodeDrive {
    pub node: i32,
    /// Its absolute path.
    pub name: String,
    pub state: NodeDriveState,
    pub cordoned: Option<bool>,
    pub replica_count: Option<usize>,
    /// The bytes of its replicas, without those that are on their way to it.
    pub size_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    pub incoming: Vec<IncomingReplica>,
}

/// A replica that is being copied from another drive of the node.
#[derive(Clone, Debug, Serialize)]
pub struct IncomingReplica {
    pub topic: String,
    pub partition: i32,
    pub from: String,
    pub size_bytes: u64,
    pub missing_bytes: u64,
}

#[derive(Default)]
pub struct DriveList {
    pub drives: Vec<NodeDrive>,
    /// The running brokers that have not told their drives.
    pub silent: Vec<(i32, ClientError)>,
}

/// Asks one running broker, or all.
pub fn list_drives(cluster: &mut Cluster, node: Option<i32>) -> Result<DriveList> {
    let mut brokers = cluster.metadata(Some(&[]))?.brokers;
    brokers.retain(|broker| node.is_none_or(|node| node == broker.id));
    let mut list = DriveList::default();
    for (node, answer) in describe_storage(cluster, &brokers, None) {
        match answer {
            Ok(directories) => list.drives.extend(drives_of(node, &directories)),
            Err(error) => list.silent.push((node, error)),
        }
    }
    Ok(list)
}

pub(super) fn drives_of(node: i32, directories: &[DescribeLogDirsResult]) -> Vec<NodeDrive> {
    let facts: Vec<DriveContents> = directories.iter().map(DriveContents::of).collect();
    let moves = DriveMove::running(node, &facts);
    let describe = |(drive, directory): (&DriveContents, &DescribeLogDirsResult)| {
        let works = !drive.has_failed;
        let incoming = moves.iter().filter(|change| change.to == drive.name).map(|change| IncomingReplica {
            topic: change.name.topic.to_string(),
            partition: change.name.index,
            from: change.from.clone(),
            size_bytes: change.bytes,
            missing_bytes: change.bytes.saturating_sub(drive.future_replicas.get(&change.name).copied().unwrap_or(0)),
        });
        NodeDrive {
            node,
            name: drive.name.clone(),
            state: if works { NodeDriveState::Online } else { NodeDriveState::Failed },
            cordoned: works.then_some(drive.is_cordoned),
            replica_count: works.then_some(drive.replicas.len()),
            size_bytes: works.then(|| drive.replicas.values().sum()),
            free_bytes: directory.usable_bytes.try_into().ok().filter(|_| works),
            total_bytes: directory.total_bytes.try_into().ok().filter(|_| works),
            incoming: incoming.collect(),
        }
    };
    facts.iter().zip(directories).map(describe).collect()
}

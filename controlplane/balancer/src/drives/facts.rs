//! What DescribeLogDirs tells about the drives of a broker.

use crate::model::{DiskSpace, PartitionName};
use crate::planning::draft::room_of;
use base::SortedMap;
use wire::EvictableBytes;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

#[derive(Clone, Debug, Default)]
pub struct DriveContents {
    /// Its absolute path.
    pub name: String,
    /// A failed drive tells nothing else, not even its cordon.
    pub has_failed: bool,
    pub is_cordoned: bool,
    /// `None` if the broker does not tell it.
    pub space: Option<DiskSpace>,
    /// The bytes of each replica that serves.
    pub replicas: SortedMap<PartitionName, u64>,
    /// The bytes that the moves to this drive have copied.
    pub future_replicas: SortedMap<PartitionName, u64>,
}

/// Takes a replica to another drive of its broker. If `from` equals `to`, it takes a running move back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriveMove {
    pub node: i32,
    pub name: PartitionName,
    pub bytes: u64,
    pub from: String,
    pub to: String,
}

/// With the bytes that the broker can evict.
pub(crate) fn space_of(directory: &DescribeLogDirsResult) -> Option<DiskSpace> {
    let evictable = EvictableBytes::from_tags(&directory.unknown_tags).map_or(0, |it| it.0);
    let free = u64::try_from(directory.usable_bytes).ok()?.saturating_add(evictable);
    let total = u64::try_from(directory.total_bytes).ok().filter(|total| *total > 0)?;
    Some(DiskSpace { free, total })
}

impl DriveContents {
    pub fn of(directory: &DescribeLogDirsResult) -> DriveContents {
        let mut drive = DriveContents {
            name: directory.log_dir.to_string(),
            has_failed: directory.error_code != 0,
            is_cordoned: directory.is_cordoned,
            space: space_of(directory),
            ..DriveContents::default()
        };
        for topic in &directory.topics {
            let name = topic.name.detached();
            for replica in &topic.partitions {
                let sizes = if replica.is_future_key { &mut drive.future_replicas } else { &mut drive.replicas };
                let partition = PartitionName { topic: name.clone(), index: replica.partition_index };
                sizes.insert(partition, replica.partition_size.max(0) as u64);
            }
        }
        drive
    }

    pub fn takes_replicas(&self) -> bool {
        !self.has_failed && !self.is_cordoned
    }

    /// It has less free space than balancing leaves.
    pub fn is_short(&self) -> bool {
        room_of(self.space, false) == 0
    }
}

impl DriveMove {
    /// The moves that a broker with these drives is carrying out.
    pub fn running(node: i32, drives: &[DriveContents]) -> Vec<DriveMove> {
        let mut moves = Vec::new();
        for target in drives {
            for name in target.future_replicas.keys() {
                let Some(source) = drives.iter().find(|drive| drive.replicas.contains_key(name)) else { continue };
                let bytes = source.replicas[name];
                moves.push(DriveMove {
                    node,
                    name: name.clone(),
                    bytes,
                    from: source.name.clone(),
                    to: target.name.clone(),
                });
            }
        }
        moves
    }

    pub fn copied_bytes(&self) -> u64 {
        if self.from == self.to { 0 } else { self.bytes }
    }
}

//! The sizes of replicas and the space of brokers, from DescribeLogDirs.

use crate::drives::facts::space_of;
use crate::model::{DiskSpace, PartitionFacts, PartitionName, ReplicaState};
use base::{SortedMap, SortedSet};
use wire::messages::DescribeLogDirsRequest;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;
use wire::{EvictableBytes, KafkaString};

/// The first version of DescribeLogDirs with tagged fields.
const TAGS_SINCE: i16 = 2;

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    bytes: u64,
    evictable: u64,
}

#[derive(Clone, Debug, Default)]
pub struct ReplicaSizes {
    /// By topic, and then by partition and broker.
    replicas: SortedMap<KafkaString, SortedMap<(i32, i32), Size>>,
    space: SortedMap<i32, Option<DiskSpace>>,
    roomiest_drives: SortedMap<i32, DiskSpace>,
    evicting: SortedSet<i32>,
}

impl ReplicaSizes {
    /// Asks a broker about all its replicas.
    pub fn request(version: i16) -> DescribeLogDirsRequest {
        let unknown_tags = if version >= TAGS_SINCE { EvictableBytes(0).to_tags() } else { Default::default() };
        DescribeLogDirsRequest { topics: None, unknown_tags }
    }

    pub fn add(&mut self, node: i32, directories: &[DescribeLogDirsResult]) {
        let working = directories.iter().filter(|directory| directory.error_code == 0);
        // A plan may end the cordon of a whole broker.
        let is_broker_cordoned = working.clone().all(|directory| directory.is_cordoned);
        for directory in working {
            for topic in &directory.topics {
                let sizes = self.replicas.entry(topic.name.detached()).or_default();
                for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                    let bytes = replica.partition_size.max(0) as u64;
                    let evictable = EvictableBytes::from_tags(&replica.unknown_tags).map_or(0, |it| it.0.min(bytes));
                    sizes.insert((replica.partition_index, node), Size { bytes, evictable });
                }
            }
            let space = self.space.entry(node).or_default();
            if let Some(drive) = space_of(directory).filter(|_| is_broker_cordoned || !directory.is_cordoned) {
                let space = space.get_or_insert(DiskSpace { free: 0, total: 0 });
                space.free = space.free.saturating_add(drive.free);
                space.total = space.total.saturating_add(drive.total);
                if self.roomiest_drives.get(&node).is_none_or(|roomiest| roomiest.free < drive.free) {
                    self.roomiest_drives.insert(node, drive);
                }
                if EvictableBytes::from_tags(&directory.unknown_tags).is_some() {
                    self.evicting.insert(node);
                }
            }
        }
    }

    /// Whether the broker has described a directory that works.
    pub fn knows(&self, node: i32) -> bool {
        self.space.contains_key(&node)
    }

    pub fn space(&self, node: i32) -> Option<DiskSpace> {
        *self.space.get(&node)?
    }

    pub fn roomiest_drive(&self, node: i32) -> Option<DiskSpace> {
        self.roomiest_drives.get(&node).copied()
    }

    pub fn evicts(&self, node: i32) -> bool {
        self.evicting.contains(&node)
    }

    pub fn of_replica(&self, name: &PartitionName, node: i32) -> Option<u64> {
        Some(self.on_node(name, node)?.bytes)
    }

    pub fn of_partition(&self, name: &PartitionName, state: &ReplicaState) -> u64 {
        self.on_source(name, state).bytes
    }

    pub fn facts(&self, name: PartitionName, state: ReplicaState) -> PartitionFacts {
        let size = self.on_source(&name, &state);
        PartitionFacts { name, state, bytes: size.bytes, evictable_bytes: size.evictable, wanted_replicas: None }
    }

    fn on_node(&self, name: &PartitionName, node: i32) -> Option<Size> {
        self.replicas.get(&name.topic)?.get(&(name.index, node)).copied()
    }

    /// The size on the leader, because a new replica copies that one. Otherwise the largest size.
    fn on_source(&self, name: &PartitionName, state: &ReplicaState) -> Size {
        let largest = || state.replicas.iter().filter_map(|node| self.on_node(name, *node)).max_by_key(|it| it.bytes);
        state.leader.and_then(|leader| self.on_node(name, leader)).or_else(largest).unwrap_or_default()
    }
}

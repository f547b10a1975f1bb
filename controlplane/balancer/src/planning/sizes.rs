//! The sizes of replicas and the space of brokers, from DescribeLogDirs.

use crate::model::{DiskSpace, PartitionName, ReplicaState};
use std::collections::BTreeMap;
use wire::KafkaString;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

#[derive(Clone, Debug, Default)]
pub struct ReplicaSizes {
    /// By topic, and then by partition and broker.
    replicas: BTreeMap<KafkaString, BTreeMap<(i32, i32), u64>>,
    space: BTreeMap<i32, Option<DiskSpace>>,
}

impl ReplicaSizes {
    pub fn add(&mut self, node: i32, directories: &[DescribeLogDirsResult]) {
        let working = directories.iter().filter(|directory| directory.error_code == 0);
        // A plan may end the cordon of a whole broker.
        let is_broker_cordoned = working.clone().all(|directory| directory.is_cordoned);
        for directory in working {
            for topic in &directory.topics {
                let sizes = self.replicas.entry(topic.name.detached()).or_default();
                for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                    sizes.insert((replica.partition_index, node), replica.partition_size.max(0) as u64);
                }
            }
            let space = self.space.entry(node).or_default();
            if directory.total_bytes > 0
                && directory.usable_bytes >= 0
                && (is_broker_cordoned || !directory.is_cordoned)
            {
                let space = space.get_or_insert(DiskSpace { free: 0, total: 0 });
                space.free = space.free.saturating_add(directory.usable_bytes as u64);
                space.total = space.total.saturating_add(directory.total_bytes as u64);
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

    pub fn of_replica(&self, name: &PartitionName, node: i32) -> Option<u64> {
        self.replicas.get(&name.topic)?.get(&(name.index, node)).copied()
    }

    /// The size on the leader, because a new replica copies that one. Otherwise the largest size.
    pub fn of_partition(&self, name: &PartitionName, state: &ReplicaState) -> u64 {
        let largest = || state.replicas.iter().filter_map(|node| self.of_replica(name, *node)).max();
        state.leader.and_then(|leader| self.of_replica(name, leader)).or_else(largest).unwrap_or(0)
    }
}

//! Reads all replicas from the devices of stopped nodes, and compares them.

use super::tier::client::{END, LOG_START};
use crate::Result;
use base::{DeviceName, Offset, PartitionId, PartitionIndex, SortedMap, TopicId};
use batch::{BatchView, Batches};
use client::connection::Connection;
use harness::cluster::{Cluster, Member, Product, eventually};
use harness::{NODE_PATIENCE, succeeded};
use nvme_tools::DeviceSource;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::{DescribeConfigsRequest, MetadataRequest};

const TOPIC_RESOURCE: i8 = 2;

/// The replicas of a stopped node. One recovery in memory serves all of them.
struct Device<'a> {
    member: &'a Member,
    exported: SortedMap<PartitionId, Vec<u8>>,
}

impl Device<'_> {
    fn of(member: &Member) -> Result<Device<'_>> {
        let mut exported = SortedMap::new();
        for file in member.namespace_files().into_iter().filter(|_| member.product == Product::Pollux) {
            for (id, batches) in nvme_tools::export_all(DeviceSource::open(&DeviceName::Path(file))?)? {
                if exported.insert(id, batches).is_some() {
                    return Err(format!("node {} has kept {id} on two drives", member.id).into());
                }
            }
        }
        Ok(Device { member, exported })
    }

    fn take(&mut self, topic: &str, id: PartitionId) -> Result<Vec<u8>> {
        self.exported.remove(&id).map_or_else(|| self.member.stored_batches(&format!("{topic}-{}", id.index.0)), Ok)
    }
}

/// Ends all nodes. The replicas of these topics must be equal byte for byte. Returns the bytes of one copy.
pub(super) fn ensure_identical(cluster: &mut Cluster, names: &[&str]) -> Result<usize> {
    cluster.recover()?;
    let topics = cluster.connect()?.call(12, &MetadataRequest { topics: None, ..Default::default() })?.topics;
    cluster.kill_all()?;
    let mut first_copies = SortedMap::new();
    for member in cluster.brokers() {
        let mut device = Device::of(member)?;
        for name in names {
            let topic = topics.iter().find(|topic| topic.name.as_deref() == Some(*name));
            let topic = topic.ok_or_else(|| format!("there is no topic {name}"))?;
            for partition in topic.partitions.iter().filter(|partition| partition.replica_nodes.contains(&member.id)) {
                let id =
                    PartitionId { topic: TopicId(topic.topic_id), index: PartitionIndex(partition.partition_index) };
                let copy = device.take(name, id)?;
                let first = &*first_copies.entry(id).or_insert_with(|| copy.clone());
                if copy != *first || copy.is_empty() {
                    let equal = copy.iter().zip(first).take_while(|(one, other)| one == other).count();
                    let sizes =
                        format!("{} bytes on node {} and {} on its first node", copy.len(), member.id, first.len());
                    return Err(format!("{name}-{} has {sizes}, and the first {equal} are equal", id.index.0).into());
                }
            }
        }
    }
    Ok(first_copies.values().map(Vec::len).sum())
}

/// What removes batches from a replica while no client works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Removal {
    Nothing,
    Cleaner,
    /// The share coordinator deletes the oldest segments, and keeps the newest snapshots.
    OldSegments,
    /// Tiered storage may delete all local segments.
    CopiedSegments,
}

pub(super) struct StoredPartition {
    pub topic: String,
    id: PartitionId,
    removal: Removal,
    log_start: Offset,
    /// Coordinators write until their node ends, so later batches may be on only some replicas.
    high_watermark: Offset,
    /// The batches of each node before the high watermark.
    pub copies: SortedMap<i32, Vec<u8>>,
}

/// All partitions of a running cluster, still without their batches.
pub(super) struct ListedPartitions(Vec<StoredPartition>);

impl ListedPartitions {
    pub fn of(cluster: &mut Cluster) -> Result<ListedPartitions> {
        cluster.recover()?;
        eventually(|| list(cluster)).map(ListedPartitions)
    }

    /// The nodes must not run.
    pub fn read(mut self, cluster: &Cluster) -> Result<Vec<StoredPartition>> {
        for member in cluster.brokers() {
            let mut device = Device::of(member)?;
            for partition in self.0.iter_mut().filter(|partition| partition.copies.contains_key(&member.id)) {
                let mut bytes = device.take(&partition.topic, partition.id)?;
                let committed = batches(&bytes).take_while(|batch| batch.base_offset() < partition.high_watermark);
                bytes.truncate(committed.map(|batch| batch.size()).sum());
                partition.copies.insert(member.id, bytes);
            }
        }
        Ok(self.0)
    }
}

fn list(cluster: &Cluster) -> Result<Vec<StoredPartition>> {
    let mut brokers = SortedMap::new();
    for broker in cluster.brokers() {
        brokers.insert(broker.id, Connection::open(broker.address, NODE_PATIENCE)?);
    }
    let mut any_broker = cluster.connect()?;
    let mut listed = Vec::new();
    for topic in any_broker.call(12, &MetadataRequest { topics: None, ..Default::default() })?.topics {
        let name = topic.name.as_deref().ok_or("a topic has no name")?;
        let removal = removal_of(&mut any_broker, name)?;
        for partition in &topic.partitions {
            let leader = brokers.get_mut(&partition.leader_id).ok_or("a partition has no leader")?;
            let mut offset = |timestamp| -> Result<Offset> {
                let mut request = harness::topics::offsets_request(name, 1, timestamp);
                request.topics[0].partitions[0].partition_index = partition.partition_index;
                let found = leader.call(7, &request)?.topics[0].partitions.remove(0);
                succeeded("ListOffsets", Some(found.error_code)).map(|()| Offset(found.offset))
            };
            listed.push(StoredPartition {
                topic: name.to_owned(),
                id: PartitionId { topic: TopicId(topic.topic_id), index: PartitionIndex(partition.partition_index) },
                removal,
                log_start: offset(LOG_START)?,
                high_watermark: offset(END)?,
                copies: partition.replica_nodes.iter().map(|node| (*node, Vec::new())).collect(),
            });
        }
    }
    Ok(listed)
}

fn removal_of(broker: &mut Connection, topic: &str) -> Result<Removal> {
    let resources = vec![DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.into(),
        configuration_keys: None,
        ..Default::default()
    }];
    let result = broker.call(4, &DescribeConfigsRequest { resources, ..Default::default() })?.results.remove(0);
    succeeded("DescribeConfigs", Some(result.error_code))?;
    let has = |name, value| result.configs.iter().any(|one| &*one.name == name && one.value.as_deref() == Some(value));
    Ok(if has("cleanup.policy", "compact") {
        Removal::Cleaner
    } else if has("remote.storage.enable", "true") {
        Removal::CopiedSegments
    } else if topic == base::SHARE_TOPIC {
        Removal::OldSegments
    } else {
        Removal::Nothing
    })
}

fn batches(bytes: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    Batches::new(bytes).map_while(|batch| batch.ok())
}

impl StoredPartition {
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.id.index.0)
    }

    /// Returns the number of batches that two replicas were compared in.
    fn compare(&self) -> Result<u64> {
        let mut start = self.log_start;
        if matches!(self.removal, Removal::OldSegments | Removal::CopiedSegments) {
            let if_empty = if self.removal == Removal::CopiedSegments { self.high_watermark } else { start };
            let first = |copy: &Vec<u8>| batches(copy).next().map_or(if_empty, |batch| batch.base_offset());
            start = self.copies.values().map(first).fold(start, Offset::max);
        }
        let is_compacted = self.removal == Removal::Cleaner;
        let mut compared = 0;
        for ((node, copy), (other_node, other)) in self.copies.iter().zip(self.copies.iter().cycle().skip(1)) {
            let end = batches(copy).last().map_or(start, |batch| batch.next_offset().max(start));
            // The cleaner may remove the last batch before the high watermark, if a coordinator has written on.
            if end < self.high_watermark && (!is_compacted || copy.is_empty()) {
                return Err(
                    format!("{} ends at {end} on node {node}, before {}", self.name(), self.high_watermark).into()
                );
            }
            compared += workloads::compare_replicas(copy, other, start, is_compacted)
                .map_err(|violation| format!("{} on the nodes {node} and {other_node}: {violation}", self.name()))?;
        }
        Ok(compared)
    }
}

/// Allows for the cleaner, retention and tiered storage, which each node runs at its own pace.
pub(super) fn ensure_equal(partitions: &[StoredPartition]) -> Result<()> {
    let compared = partitions.iter().map(StoredPartition::compare).sum::<Result<u64>>()?;
    println!("the replicas of all {} partitions agree in {compared} batches", partitions.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Uuid, WallMillis};
    use batch::BatchBuilder;

    /// Each letter is the value of a batch, and a space is a missing batch.
    fn agrees_with_abc(removal: Removal, letters: &str) -> bool {
        let log = |letters: &str| {
            let present = (0..).zip(letters.bytes()).filter(|(_, letter)| *letter != b' ');
            Vec::from_iter(present.flat_map(|(offset, letter)| {
                BatchBuilder::new()
                    .base_offset(Offset(offset))
                    .append(WallMillis(1), None, Some(&[letter]), &[])
                    .build()
            }))
        };
        let partition = StoredPartition {
            topic: "letters".to_owned(),
            id: PartitionId { topic: TopicId(Uuid::ZERO), index: PartitionIndex(0) },
            removal,
            log_start: Offset(0),
            high_watermark: Offset(3),
            copies: [(1, log("abc")), (2, log(letters))].into(),
        };
        partition.compare().is_ok()
    }

    #[test]
    fn a_replica_may_lack_only_what_its_topic_removes() {
        let verdicts = |removal| ["abc", " bc", "a c", "", "abx"].map(|letters| agrees_with_abc(removal, letters));
        assert_eq!(verdicts(Removal::Nothing), [true, false, false, false, false]);
        assert_eq!(verdicts(Removal::OldSegments), [true, true, false, false, false]);
        assert_eq!(verdicts(Removal::CopiedSegments), [true, true, false, true, false]);
        assert_eq!(verdicts(Removal::Cleaner), [true, true, true, false, false]);
    }
}

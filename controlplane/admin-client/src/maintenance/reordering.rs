//! Maintenance under a controller that ignores the marks. It elects by the order of the replicas, so that order changes.
//! Nothing is copied.

use super::marks::successor;
use crate::balancing::execution::Execution;
use balancer::{Move, PartitionName};
use base::{SortedMap, SortedSet};
use client::{
    ClientError, ClientResult as Result, Cluster, ErrorKind, Metadata, PartitionMetadata, Subject, Target,
    TopicMetadata, TopicPartition, check,
};
use std::time::Duration;
use wire::messages::ListPartitionReassignmentsRequest;

const BETWEEN_STEPS: Duration = Duration::from_millis(50);

type Partitions = SortedSet<TopicPartition>;

pub(super) fn put_last(cluster: &mut Cluster, node: i32, marked: &SortedSet<i32>) -> Result<()> {
    let moving = moving_partitions(cluster)?;
    let moves = demotions(&cluster.metadata(None)?, &moving, node, marked);
    carry_out(cluster, moves)
}

/// The cluster has no place for the old order. So the node gets an equal share, which need not be the same partitions.
pub(super) fn give_share(cluster: &mut Cluster, node: i32) -> Result<()> {
    let moving = moving_partitions(cluster)?;
    let moves = promotions(&cluster.metadata(None)?, &moving, node);
    carry_out(cluster, moves)
}

/// A new order would replace the reassignment of such a partition.
pub(super) fn moving_partitions(cluster: &mut Cluster) -> Result<Partitions> {
    cluster.retry(|cluster| {
        let timeout_ms = cluster.timeout_ms();
        let request = ListPartitionReassignmentsRequest { timeout_ms, topics: None, ..Default::default() };
        let response = cluster.call(Target::Any, 0, &request)?;
        check(response.error_code, response.error_message.as_deref(), Subject::Cluster)?;
        let mut moving = Partitions::new();
        for topic in &response.topics {
            moving.extend(topic.partitions.iter().map(|it| TopicPartition::new(&topic.name, it.partition_index)));
        }
        Ok(moving)
    })
}

fn carry_out(cluster: &mut Cluster, moves: Vec<Move>) -> Result<()> {
    let mut execution = Execution::of_plan(cluster, moves, u64::MAX);
    while execution.mover().moves_left() > 0 {
        execution.step(cluster)?;
        std::thread::sleep(BETWEEN_STEPS);
    }
    match execution.mover().tally().failures.first() {
        Some((partition, failure)) => {
            let text = format!("the order of the replicas of {partition} was not changed: {failure}");
            Err(ClientError::new(ErrorKind::Refused, text).with_advice("run this command again"))
        }
        None => Ok(()),
    }
}

/// The partitions of the node that have a leader and do not move.
fn settled<'a>(
    topic: &'a TopicMetadata,
    moving: &'a Partitions,
    node: i32,
) -> impl Iterator<Item = &'a PartitionMetadata> {
    let rests =
        |partition: &PartitionMetadata| !moving.contains(&TopicPartition::new(&topic.name, partition.partition));
    topic.partitions.iter().filter(move |it| it.replicas.contains(&node) && it.leader.is_some() && rests(it))
}

fn reorder(topic: &TopicMetadata, partition: &PartitionMetadata, to: Vec<i32>) -> Move {
    let name = PartitionName { topic: topic.name.as_str().into(), index: partition.partition };
    Move { name, topic_id: topic.id, bytes: 0, from: partition.replicas.clone(), to }
}

fn demotions(metadata: &Metadata, moving: &Partitions, node: i32, marked: &SortedSet<i32>) -> Vec<Move> {
    let mut moves = Vec::new();
    for topic in metadata.topics.values().flatten() {
        for partition in settled(topic, moving, node) {
            let first = successor(partition, metadata, marked).filter(|_| partition.leader == Some(node));
            let mut to = partition.replicas.clone();
            to.sort_by_key(|id| (Some(*id) != first, marked.contains(id)));
            if to != partition.replicas || first.is_some() {
                moves.push(reorder(topic, partition, to));
            }
        }
    }
    moves
}

/// Takes partitions from brokers that come first in at least two more: within each topic, and then among all topics.
fn promotions(metadata: &Metadata, moving: &Partitions, node: i32) -> Vec<Move> {
    let topics: Vec<&TopicMetadata> = metadata.topics.values().flatten().collect();
    let mut firsts: SortedMap<(&str, i32), i32> = SortedMap::new();
    for topic in &topics {
        firsts.extend(
            topic.partitions.iter().filter_map(|it| Some(((&*topic.name, it.partition), *it.replicas.first()?))),
        );
    }
    let mut moves = Vec::new();
    for group in topics.chunks(1).chain([&topics[..]]) {
        let mut counts: SortedMap<i32, usize> = SortedMap::new();
        for topic in group {
            let of_topic = firsts.range((&*topic.name, 0)..=(&*topic.name, i32::MAX));
            of_topic.for_each(|(_, first)| *counts.entry(*first).or_default() += 1);
        }
        for (topic, partition) in group.iter().flat_map(|topic| settled(topic, moving, node).map(move |it| (topic, it)))
        {
            let first = firsts.get_mut(&(&*topic.name, partition.partition)).expect("the partition has replicas");
            let own = counts.get(&node).copied().unwrap_or(0);
            if counts[first] > own + 1 {
                counts.entry(*first).and_modify(|count| *count -= 1);
                counts.insert(node, own + 1);
                *first = node;
                let mut to = partition.replicas.clone();
                to.sort_by_key(|id| *id != node);
                moves.push(reorder(topic, partition, to));
            }
        }
    }
    moves
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{Address, Broker};

    /// The brokers 1 to 3. The first replica of each partition leads it, and all are in sync.
    fn cluster(topics: &[(&str, &[&[i32]])]) -> Metadata {
        let partition = |(partition, replicas): (i32, &&[i32])| PartitionMetadata {
            partition,
            leader: Some(replicas[0]),
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            in_sync_replicas: replicas.to_vec(),
            offline_replicas: Vec::new(),
        };
        let topic = |(name, partitions): &(&str, &[&[i32]])| {
            let partitions = (0..).zip(*partitions).map(partition).collect();
            let name = (*name).to_owned();
            (name.clone(), Ok(TopicMetadata { name, id: Default::default(), is_internal: false, partitions }))
        };
        let brokers = [1, 2, 3].map(|id| Broker { id, address: Address::advertised("localhost", 9092), rack: None });
        Metadata { cluster_id: None, brokers: brokers.into(), topics: topics.iter().map(topic).collect() }
    }

    fn shown(moves: &[Move]) -> Vec<String> {
        moves.iter().map(|it| format!("{} {:?}", it.name, it.to)).collect()
    }

    #[test]
    fn the_node_goes_last_and_a_replica_in_sync_first() {
        let mut metadata = cluster(&[("t", &[&[1, 2, 3], &[2, 1, 3], &[2, 3, 1], &[1], &[1, 2, 3], &[1, 3, 2]])]);
        metadata.topics.values_mut().flatten().for_each(|topic| topic.partitions[4].in_sync_replicas = vec![1, 3]);
        let moves = demotions(&metadata, &[TopicPartition::new("t", 5)].into(), 1, &[1].into());
        assert_eq!(shown(&moves), ["t-0 [2, 3, 1]", "t-1 [2, 3, 1]", "t-4 [3, 2, 1]"]);
    }

    #[test]
    fn the_node_gets_its_share_of_each_topic_and_of_all() {
        let (second, third): (&[i32], &[i32]) = (&[2, 3, 1], &[3, 2, 1]);
        let metadata =
            cluster(&[("a", &[second]), ("b", &[second]), ("c", &[third]), ("wide", &[third, second, second])]);
        let moves = promotions(&metadata, &Partitions::new(), 1);
        assert_eq!(shown(&moves), ["wide-1 [1, 2, 3]", "a-0 [1, 2, 3]"]);
        let even = cluster(&[("t", &[&[1, 2], &[2, 1], &[2, 1]])]);
        assert!(promotions(&even, &Partitions::new(), 1).is_empty());
    }
}

//! The assignor `simple` of share groups (KIP-932). Several members may get the same partition.

use crate::consumer::Subscriber;
use crate::java_order::in_hash_order;
use base::PartitionId;
use std::collections::VecDeque;

/// The sorted partitions of each member, in the order of `members`. `partitions` is sorted.
///
/// If all members subscribe to the same topics, they divide all partitions. Otherwise the subscribers of each topic
/// divide that topic.
pub fn assign_shares(partitions: &[PartitionId], members: &[Subscriber]) -> Vec<Vec<PartitionId>> {
    debug_assert!(partitions.is_sorted());
    // This order decides who gets one partition more, as in Kafka.
    let ordered = in_hash_order(members.iter().enumerate(), |(_, member)| &member.id);
    let subscribes =
        |member: &Subscriber, partition: &PartitionId| member.topics.binary_search(&partition.topic).is_ok();
    let is_uniform = members.iter().all(|member| member.topics == members[0].topics);
    let wanted = partitions.iter().filter(|partition| members.iter().any(|member| subscribes(member, partition)));
    let wanted: Vec<PartitionId> = wanted.copied().collect();
    let mut lists = vec![Vec::new(); members.len()];
    for pool in wanted.chunk_by(|a, b| is_uniform || a.topic == b.topic) {
        let subscribers: Vec<_> = ordered.iter().filter(|(_, member)| subscribes(member, &pool[0])).collect();
        let previous: Vec<&[PartitionId]> = subscribers.iter().map(|(_, member)| &member.previous[..]).collect();
        for (partition, readers) in pool.iter().zip(divide(pool, &previous)) {
            readers.into_iter().for_each(|reader| lists[subscribers[reader].0].push(*partition));
        }
    }
    lists
}

/// The readers of each partition, as indexes of `previous`. Each partition gets a reader, and each member a partition.
/// Members keep their previous partitions as far as their quotas allow.
fn divide(pool: &[PartitionId], previous: &[&[PartitionId]]) -> Vec<Vec<usize>> {
    let readers_max = previous.len().div_ceil(pool.len());
    let places_before = |member: usize| (readers_max * pool.len() * member).div_ceil(previous.len());
    let mut readers = vec![Vec::new(); pool.len()];
    let mut unfilled = VecDeque::new();
    for (member, previous) in previous.iter().enumerate() {
        let mut quota = places_before(member + 1) - places_before(member);
        let from_pool = &previous[previous.partition_point(|it| *it < pool[0])..];
        let in_range = from_pool.iter().take_while(|it| Some(*it) <= pool.last());
        for at in in_range.filter_map(|it| pool.binary_search(it).ok()) {
            if quota > 0 && readers[at].len() < readers_max {
                readers[at].push(member);
                quota -= 1;
            }
        }
        unfilled.extend((quota > 0).then_some((member, quota)));
    }
    for readers in &mut readers {
        while readers.len() < readers_max
            && let Some(at) = unfilled.iter().position(|(member, _)| !readers.contains(member))
        {
            let (member, quota) = unfilled.remove(at).expect("the member was just found");
            readers.push(member);
            unfilled.extend((quota > 1).then_some((member, quota - 1)));
        }
        debug_assert!(!readers.is_empty());
    }
    readers
}

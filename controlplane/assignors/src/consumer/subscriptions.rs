//! Groups topics by their subscribers, so that members with equal subscriptions cost little however many topics they read.

use base::{PartitionId, SortedMap, TopicId};
use std::sync::Arc;
use wire::KafkaString;

/// A member of a consumer group, as an assignor sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Subscriber {
    pub id: KafkaString,
    /// The `group.instance.id` of a static member.
    pub instance: Option<KafkaString>,
    /// Sorted. A list that several members share is read only once.
    pub topics: Arc<[TopicId]>,
    /// The sorted previous target. It may name any partition, also one that is gone or that another member names.
    pub previous: Vec<PartitionId>,
}

/// All topics that have the same subscribers.
pub(super) struct Pool {
    /// The number of partitions of each topic.
    pub topics: SortedMap<TopicId, u32>,
    /// Indexes of members, ascending. There is at least one.
    pub subscribers: Vec<usize>,
}

pub(super) fn pools(partition_counts: &SortedMap<TopicId, u32>, members: &[Subscriber]) -> Vec<Pool> {
    let subscriptions = members_by_subscription(members);
    let mut subscriptions_by_topic: SortedMap<TopicId, Vec<usize>> = SortedMap::new();
    for (subscription, subscribers) in subscriptions.iter().enumerate() {
        let topics = &members[subscribers[0]].topics;
        debug_assert!(topics.is_sorted_by(|left, right| left < right));
        for topic in topics.iter() {
            subscriptions_by_topic.entry(*topic).or_default().push(subscription);
        }
    }
    let mut topics_by_subscriptions: SortedMap<Vec<usize>, SortedMap<TopicId, u32>> = SortedMap::new();
    for (topic, subscriptions) in subscriptions_by_topic {
        if let Some(&count) = partition_counts.get(&topic) {
            topics_by_subscriptions.entry(subscriptions).or_default().insert(topic, count);
        }
    }
    let pools = topics_by_subscriptions.into_iter().map(|(indexes, topics)| {
        let mut subscribers: Vec<usize> = indexes.iter().flat_map(|&index| &subscriptions[index]).copied().collect();
        subscribers.sort_unstable();
        Pool { topics, subscribers }
    });
    pools.collect()
}

/// The indexes of the members, in one list for each distinct subscription.
fn members_by_subscription(members: &[Subscriber]) -> Vec<Vec<usize>> {
    let mut lists: Vec<Vec<usize>> = Vec::new();
    let mut by_address = SortedMap::new();
    let mut by_topics = SortedMap::new();
    for (member, Subscriber { topics, .. }) in members.iter().enumerate() {
        let list =
            *by_address.entry(topics.as_ptr()).or_insert_with(|| *by_topics.entry(topics).or_insert(lists.len()));
        match lists.get_mut(list) {
            Some(list) => list.push(member),
            None => lists.push(vec![member]),
        }
    }
    lists
}

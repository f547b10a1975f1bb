//! The assignor `uniform`. `balance` decides how many partitions a member gets from each pool, and this file decides
//! which: a member keeps its lowest partitions, and gets runs of neighbouring ones, which keeps its record short.

use super::balance::balance;
use super::flow::Share;
use super::subscriptions::{Pool, Subscriber};
use base::{PartitionId, PartitionIndex, SortedMap, TopicId};

/// The previous owners of one topic's partitions.
struct TopicOwners {
    pool: usize,
    /// For each partition, the place of its owner among the subscribers of the pool.
    places: Vec<Option<usize>>,
}

pub(super) fn assign(pools: &[Pool], members: &[Subscriber]) -> Vec<Vec<PartitionId>> {
    let owners = previous_owners(pools, members);
    let mut shares = Vec::new();
    for (pool, Pool { topics, subscribers }) in pools.iter().enumerate() {
        let first = shares.len();
        shares.extend(subscribers.iter().map(|&member| Share { pool, member, previous: 0, assigned: 0 }));
        for place in topics.keys().flat_map(|topic| &owners[topic].places).flatten() {
            shares[first + place].previous += 1;
        }
    }
    let sizes: Vec<u32> = pools.iter().map(|pool| pool.topics.values().sum()).collect();
    balance(&sizes, members.len(), &mut shares);

    let mut assignment = vec![Vec::new(); members.len()];
    for (pool, shares) in pools.iter().zip(shares.chunk_by(|left, right| left.pool == right.pool)) {
        let mut missing: Vec<u32> = shares.iter().map(|share| share.assigned).collect();
        let mut free = Vec::new();
        for &topic in pool.topics.keys() {
            for (index, owner) in owners[&topic].places.iter().enumerate() {
                let partition = PartitionId { topic, index: PartitionIndex(index as i32) };
                match *owner {
                    Some(place) if missing[place] > 0 => {
                        missing[place] -= 1;
                        assignment[pool.subscribers[place]].push(partition);
                    }
                    _ => free.push(partition),
                }
            }
        }
        debug_assert_eq!(free.len(), missing.iter().sum::<u32>() as usize);
        let mut free = free.into_iter();
        for (&member, count) in pool.subscribers.iter().zip(missing) {
            assignment[member].extend(free.by_ref().take(count as usize));
        }
    }
    assignment
}

/// A partition belongs to the first subscriber of its topic that names it.
fn previous_owners(pools: &[Pool], members: &[Subscriber]) -> SortedMap<TopicId, TopicOwners> {
    let mut owners = SortedMap::new();
    for (pool, Pool { topics, .. }) in pools.iter().enumerate() {
        for (&topic, &count) in topics {
            owners.insert(topic, TopicOwners { pool, places: vec![None; count as usize] });
        }
    }
    for (member, Subscriber { previous, .. }) in members.iter().enumerate() {
        for partitions in previous.chunk_by(|left, right| left.topic == right.topic) {
            let Some(topic) = owners.get_mut(&partitions[0].topic) else { continue };
            let Ok(place) = pools[topic.pool].subscribers.binary_search(&member) else { continue };
            for index in partitions.iter().filter_map(|partition| usize::try_from(partition.index.0).ok()) {
                if let Some(owner) = topic.places.get_mut(index) {
                    owner.get_or_insert(place);
                }
            }
        }
    }
    owners
}

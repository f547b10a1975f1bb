//! The assignor `range`. Topics with the same subscribers and the same number of partitions are divided alike, so a
//! member can join their records by key.

use super::subscriptions::{Pool, Subscriber};
use crate::java_order;
use base::{ColdSort, PartitionId, PartitionIndex};
use std::cmp::Ordering;

pub(super) fn assign(pools: Vec<Pool>, members: &[Subscriber]) -> Vec<Vec<PartitionId>> {
    let ranks = ranks(members);
    let mut assignment = vec![Vec::new(); members.len()];
    for Pool { topics, mut subscribers } in pools {
        subscribers.sort_unstable_by_key(|&member| ranks[member]);
        for (topic, count) in topics {
            let count = count as usize;
            let mut partitions = (0..count).map(|index| PartitionId { topic, index: PartitionIndex(index as i32) });
            for (place, &member) in subscribers.iter().enumerate().take(count) {
                let length = count / subscribers.len() + usize::from(place < count % subscribers.len());
                assignment[member].extend(partitions.by_ref().take(length));
            }
            debug_assert_eq!(partitions.len(), 0);
        }
    }
    assignment
}

/// The place of each member in the order of the ranges. Static members come first, by instance id, so that they keep
/// their ranges when they restart with new member ids.
fn ranks(members: &[Subscriber]) -> Vec<usize> {
    let mut ordered: Vec<(usize, &Subscriber)> = members.iter().enumerate().collect();
    ordered.cold_sort_by(|(_, left), (_, right)| match (&left.instance, &right.instance) {
        (Some(left), Some(right)) => java_order::compare(left, right),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => java_order::compare(&left.id, &right.id),
    });
    let mut ranks = vec![0; members.len()];
    for (rank, (member, _)) in ordered.into_iter().enumerate() {
        ranks[member] = rank;
    }
    ranks
}

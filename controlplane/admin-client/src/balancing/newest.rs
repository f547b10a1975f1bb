//! Finds the newest state of partitions among the brokers, because the metadata of any one of them may lag.

use balancer::{Observation, PartitionName};
use base::{SortedMap, SortedSet};
use client::{Cluster, Metadata, PartitionMetadata};
use wire::KafkaString;
use wire::messages::MetadataRequest;
use wire::messages::metadata_request::MetadataRequestTopic;

/// Metadata has no version of a partition. But the leader epoch rises whenever a replica is removed, so the list only
/// grows within an epoch. Its order can change without a trace, and then the expected one counts as newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Recency {
    leader_epoch: i32,
    replicas: usize,
    is_expected: bool,
}

impl Recency {
    fn of(partition: &PartitionMetadata, expected: &[i32]) -> Recency {
        let PartitionMetadata { leader_epoch, replicas, .. } = partition;
        Recency { leader_epoch: *leader_epoch, replicas: replicas.len(), is_expected: replicas == expected }
    }
}

/// Updates the partitions of `expected` from all brokers that answer soon. `seen` was made from `first`.
pub(super) fn take_newest(
    cluster: &mut Cluster,
    seen: &mut Observation,
    first: &Metadata,
    expected: &SortedMap<PartitionName, Vec<i32>>,
) {
    if expected.is_empty() {
        return;
    }
    let names: SortedSet<&KafkaString> = expected.keys().map(|name| &name.topic).collect();
    let topics = names.into_iter().map(|name| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() });
    let request =
        MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: false, ..Default::default() };
    let requests: SortedMap<i32, MetadataRequest> = seen.up.iter().map(|node| (*node, request.clone())).collect();
    let responses = cluster.within(cluster.detail_time(), |cluster| cluster.call_each(12, &requests));
    let others: Vec<Metadata> = responses.into_values().flatten().map(Metadata::read).collect();
    merge(seen, &Vec::from_iter(others.iter().chain([first])), expected);
}

/// Among views that seem equally new, the last one wins.
fn merge(seen: &mut Observation, views: &[&Metadata], expected: &SortedMap<PartitionName, Vec<i32>>) {
    for (name, replicas) in expected {
        let Some(state) = seen.partitions.get_mut(name).filter(|state| !state.is_moving()) else { continue };
        let views = views.iter().filter_map(|metadata| {
            let topic = metadata.topic(&name.topic).ok().filter(|topic| topic.id == state.topic_id)?;
            let at = topic.partitions.binary_search_by_key(&name.index, |found| found.partition).ok()?;
            Some(&topic.partitions[at])
        });
        if let Some(newest) = views.max_by_key(|partition| Recency::of(partition, replicas)) {
            state.replicas.clone_from(&newest.replicas);
            state.in_sync.clone_from(&newest.in_sync_replicas);
            state.leader = newest.leader;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::messages::MetadataResponse;
    use wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    fn view(leader_epoch: i32, replicas: &[i32]) -> Metadata {
        let partitions =
            vec![MetadataResponsePartition { leader_epoch, replica_nodes: replicas.to_vec(), ..Default::default() }];
        let topics = vec![MetadataResponseTopic { name: Some("t".into()), partitions, ..Default::default() }];
        Metadata::read(MetadataResponse { topics, ..Default::default() })
    }

    #[test]
    fn a_broker_that_lags_does_not_count() {
        let name = PartitionName { topic: "t".into(), index: 0 };
        for (old, new, expected, wanted) in [
            (view(0, &[2, 1]), view(1, &[2]), vec![2, 1], vec![2]),
            (view(0, &[1]), view(0, &[1, 2]), vec![1], vec![1, 2]),
            (view(0, &[1, 2]), view(0, &[2, 1]), vec![2, 1], vec![2, 1]),
        ] {
            for views in [[&old, &new], [&new, &old]] {
                let mut seen = Observation::default();
                seen.partitions.insert(name.clone(), Default::default());
                merge(&mut seen, &views, &[(name.clone(), expected.clone())].into());
                assert_eq!(seen.partitions[&name].replicas, wanted);
            }
        }
    }
}

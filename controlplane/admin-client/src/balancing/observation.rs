//! The replicas of partitions, with their running reassignments and their sizes.

use balancer::{Move, Observation, PartitionName, ReplicaSizes, ReplicaState};
use base::{SortedMap, SortedSet};
use client::{ClientResult as Result, Cluster, ErrorKind, Metadata, Subject, Target, check};
use wire::KafkaString;
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::list_partition_reassignments_response::OngoingTopicReassignment;
use wire::messages::{DescribeLogDirsRequest, ListPartitionReassignmentsRequest};

/// Looks at the named topics and those that are moving, or at all.
pub(super) fn observe(cluster: &mut Cluster, topics: Option<SortedSet<&str>>) -> Result<(Observation, Metadata)> {
    let moving = list_reassignments(cluster)?;
    let topics = topics.map(|named| Vec::from_iter(&named | &moving.iter().map(|topic| topic.name.as_str()).collect()));
    let metadata = cluster.metadata(topics.as_deref())?;
    let mut seen = Observation {
        up: metadata.brokers.iter().map(|broker| broker.id).collect(),
        may_lag: true,
        ..Default::default()
    };
    for found in metadata.topics.values() {
        let found = match found {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            found => found.as_ref().map_err(Clone::clone)?,
        };
        let topic = KafkaString::from(found.name.as_str());
        for partition in &found.partitions {
            let state = ReplicaState {
                topic_id: found.id,
                replicas: partition.replicas.clone(),
                in_sync: partition.in_sync_replicas.clone(),
                leader: partition.leader,
                ..Default::default()
            };
            seen.partitions.insert(PartitionName { topic: topic.clone(), index: partition.partition }, state);
        }
    }
    for topic in moving {
        for ongoing in topic.partitions {
            let name = PartitionName { topic: topic.name.clone(), index: ongoing.partition_index };
            let Some(state) = seen.partitions.get_mut(&name) else { continue };
            state.replicas = ongoing.replicas;
            state.adding = ongoing.adding_replicas;
            state.removing = ongoing.removing_replicas;
        }
    }
    Ok((seen, metadata))
}

fn list_reassignments(cluster: &mut Cluster) -> Result<Vec<OngoingTopicReassignment>> {
    cluster.retry(|cluster| {
        let request =
            ListPartitionReassignmentsRequest { topics: None, timeout_ms: cluster.timeout_ms(), ..Default::default() };
        // A broker that hangs must leave time to ask another.
        let response = cluster.within(cluster.detail_time(), |cluster| cluster.call(Target::Any, 0, &request))?;
        check(response.error_code, response.error_message.as_deref(), Subject::Cluster).map(|()| response.topics)
    })
}

/// The sizes of the old and new replicas, as far as their brokers tell them soon.
pub(super) fn measure(
    cluster: &mut Cluster,
    moves: &mut dyn Iterator<Item = &Move>,
    up: &SortedSet<i32>,
) -> ReplicaSizes {
    let mut requests: SortedMap<i32, DescribeLogDirsRequest> = SortedMap::new();
    for planned in moves {
        for node in planned.from.iter().copied().chain(planned.added()).filter(|node| up.contains(node)) {
            let topics = requests.entry(node).or_default().topics.get_or_insert_default();
            let topic = planned.name.topic.clone();
            match topics.last_mut().filter(|last| last.topic == topic) {
                Some(last) => last.partitions.push(planned.name.index),
                None => topics.push(DescribableLogDirTopic {
                    topic,
                    partitions: vec![planned.name.index],
                    ..Default::default()
                }),
            }
        }
    }
    let mut sizes = ReplicaSizes::default();
    for (node, response) in cluster.within(cluster.detail_time(), |cluster| cluster.call_each(4, &requests)) {
        sizes.add(node, &response.unwrap_or_default().results);
    }
    sizes
}

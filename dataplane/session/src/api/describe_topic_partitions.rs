//! DescribeTopicPartitions (KIP-966): topics in the order of their names. A response has a limited number of
//! partitions, and a cursor from which the next request goes on.

use super::operations;
use crate::cluster::client_view::ClientView;
use access::{AclOperation, AclResource, Rights};
use base::ColdSort;
use view::Topic;
use wire::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use wire::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use wire::{ErrorCode, KafkaString};

/// `limit` is the setting `max.request.partition.size.limit`.
pub fn answer(
    cluster: ClientView<'_>,
    rights: &Rights,
    request: &DescribeTopicPartitionsRequest,
    limit: i32,
) -> DescribeTopicPartitionsResponse {
    let mut names: Vec<KafkaString> = if request.topics.is_empty() {
        let may_describe = |name: &str| rights.allows_quietly(AclOperation::Describe, AclResource::Topic(name));
        cluster
            .view
            .topics()
            .filter(|topic| may_describe(&topic.name))
            .map(|topic| KafkaString::from(&*topic.name))
            .collect()
    } else {
        request.topics.iter().map(|topic| topic.name.clone()).collect()
    };
    names.cold_sort();
    names.dedup();
    if let Some(cursor) = &request.cursor {
        if cursor.partition_index < 0 {
            return refused(request, ErrorCode::InvalidRequest);
        }
        names.retain(|name| *name >= cursor.topic_name);
    }
    let is_denied = |name: &mut KafkaString| {
        !request.topics.is_empty() && !rights.allows(AclOperation::Describe, AclResource::Topic(name))
    };
    let denied: Vec<KafkaString> = names.extract_if(.., is_denied).collect();
    let resumed = request.cursor.as_ref().filter(|cursor| names.first() == Some(&cursor.topic_name));
    let mut first = resumed.map_or(0, |cursor| cursor.partition_index as usize);
    let mut room = request.response_partition_limit.min(limit).max(0) as usize;
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in &names {
        if room == 0 {
            response.next_cursor = Some(cursor(name, first));
            break;
        }
        let Some(topic) = cluster.view.topic(name) else {
            // A client that lists all topics does not hear of one that was deleted between two of its requests.
            if !request.topics.is_empty() {
                response.topics.push(missing(cluster, rights, name));
            }
            first = 0;
            continue;
        };
        let end = topic.partitions.len().min(first + room);
        response.topics.push(describe(cluster, rights, topic, first..end));
        room -= end.saturating_sub(first);
        if end < topic.partitions.len() {
            response.next_cursor = Some(cursor(name, end));
            break;
        }
        first = 0;
    }
    response.topics.extend(denied.iter().map(|name| refused_topic(name, ErrorCode::TopicAuthorizationFailed)));
    response
}

fn refused(request: &DescribeTopicPartitionsRequest, error: ErrorCode) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| refused_topic(&topic.name, error));
    DescribeTopicPartitionsResponse { topics: topics.collect(), ..Default::default() }
}

fn refused_topic(name: &KafkaString, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(name.clone()),
        topic_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    }
}

fn cursor(name: &KafkaString, partition: usize) -> Cursor {
    Cursor { topic_name: name.clone(), partition_index: partition as i32, ..Default::default() }
}

fn missing(cluster: ClientView<'_>, rights: &Rights, name: &KafkaString) -> DescribeTopicPartitionsResponseTopic {
    let absent = cluster.missing_topic(ErrorCode::UnknownTopicOrPartition);
    let error = if base::is_valid_topic_name(name) { absent } else { ErrorCode::InvalidTopicException };
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(name.clone()),
        topic_authorized_operations: rights.authorized_operations(AclResource::Topic(name)),
        ..Default::default()
    }
}

fn describe(
    cluster: ClientView<'_>,
    rights: &Rights,
    topic: &Topic,
    range: std::ops::Range<usize>,
) -> DescribeTopicPartitionsResponseTopic {
    let ids = |nodes: &[base::NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<i32>>();
    let partitions = range.map(|position| &topic.partitions[position]).map(|partition| {
        let leader = partition.leader.filter(|leader| cluster.is_reachable(*leader));
        DescribeTopicPartitionsResponsePartition {
            partition_index: partition.index.0,
            leader_id: leader.map_or(-1, |leader| leader.0),
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&partition.replicas),
            isr_nodes: ids(&partition.isr),
            eligible_leader_replicas: Some(ids(&partition.eligible_leader_replicas)),
            last_known_elr: Some(ids(&partition.last_known_elr)),
            offline_replicas: cluster.offline_replicas(partition),
            ..Default::default()
        }
    });
    DescribeTopicPartitionsResponseTopic {
        name: Some(KafkaString::from(&*topic.name)),
        topic_id: topic.id.0,
        is_internal: topic.is_internal(),
        partitions: partitions.collect(),
        topic_authorized_operations: rights.authorized_operations(AclResource::Topic(&topic.name)),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::{all_rights, broker, topic, view};
    use base::NodeId;
    use wire::ApiKey;
    use wire::messages::describe_topic_partitions_request as request;

    #[test]
    fn successive_responses_have_each_partition_once() {
        let leaders = [Some(1); 5];
        let changes =
            vec![broker(1, false, &["A"]), topic(1, "a", &leaders), topic(2, "b", &leaders), topic(3, "c", &leaders)];
        let view = view(changes);
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "A" };
        for limit in 1..16 {
            let mut asked =
                request::DescribeTopicPartitionsRequest { response_partition_limit: limit, ..Default::default() };
            let mut seen = Vec::new();
            loop {
                let page = answer(cluster, &all_rights(ApiKey::DescribeTopicPartitions), &asked, 2000);
                for topic in &page.topics {
                    let name = topic.name.clone().unwrap();
                    seen.extend(topic.partitions.iter().map(|p| (name.to_string(), p.partition_index)));
                }
                let Some(next) = page.next_cursor else { break };
                asked.cursor = Some(request::Cursor {
                    topic_name: next.topic_name,
                    partition_index: next.partition_index,
                    ..Default::default()
                });
            }
            let all: Vec<_> = ["a", "b", "c"].iter().flat_map(|t| (0..5).map(|i| (t.to_string(), i))).collect();
            assert_eq!(seen, all, "limit {limit}");
        }
    }
}

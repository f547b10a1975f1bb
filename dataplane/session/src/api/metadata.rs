//! Metadata: brokers, topics and leaders (KIP-4, KIP-516).

use super::operations;
use crate::cluster::client_view::ClientView;
use access::{AclOperation, AclResource, Rights};
use base::ColdSort;
use view::{Topic, View};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::messages::{MetadataRequest, MetadataResponse};
use wire::{ErrorCode, KafkaString};

/// From this version on, a partition whose leader lacks the client's listener has the error LISTENER_NOT_FOUND.
const LISTENER_ERROR_SINCE: i16 = 6;
/// From this version on, the response has an error for the whole request.
const ERROR_SINCE: i16 = 13;
/// From this version on, clients may name topics by id.
const TOPIC_IDS_SINCE: i16 = 12;

/// The response, and the names of the missing topics to create. `creates_on_use` is `auto.create.topics.enable`.
pub fn answer(
    cluster: ClientView<'_>,
    rights: &Rights,
    request: &MetadataRequest,
    version: i16,
    creates_on_use: bool,
) -> (MetadataResponse, Vec<String>) {
    let creates = creates_on_use && request.allow_auto_topic_creation;
    let mut create = Vec::new();
    let mut topics: Vec<(Finding, MetadataResponseTopic)> = match requested_topics(request, version) {
        RequestedTopics::All => {
            let may_describe = |name: &str| rights.allows_quietly(AclOperation::Describe, AclResource::Topic(name));
            let mut topics: Vec<_> = cluster.view.topics().filter(|topic| may_describe(&topic.name)).collect();
            topics.cold_sort_by(|a, b| a.name.cmp(&b.name));
            topics.into_iter().map(|topic| (Finding::Present, describe(cluster, topic, version))).collect()
        }
        RequestedTopics::Invalid(error) => return (invalid(request, version, error), Vec::new()),
        RequestedTopics::Named => {
            let mut seen = std::collections::HashSet::new();
            let asked = request.topics.iter().flatten().filter(|one| seen.insert((one.topic_id, name_of(one))));
            asked.map(|one| look_up(cluster, rights, one, version, creates)).collect()
        }
    };
    topics.cold_sort_by_key(|(finding, _)| *finding);
    for (_, topic) in topics.iter_mut().filter(|(finding, _)| matches!(finding, Finding::Present | Finding::Missing)) {
        let name = topic.name.as_deref().unwrap_or_default();
        if request.include_topic_authorized_operations {
            topic.topic_authorized_operations = rights.authorized_operations(AclResource::Topic(name));
        }
        if creates && topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            create.push(name.to_owned());
        }
    }
    let brokers = cluster
        .endpoints()
        .map(|endpoint| MetadataResponseBroker {
            node_id: endpoint.node.0,
            host: endpoint.host,
            port: endpoint.port,
            rack: endpoint.rack,
            ..Default::default()
        })
        .collect();
    let asked_operations = request.include_cluster_authorized_operations && (8..=10).contains(&version);
    let response = MetadataResponse {
        brokers,
        cluster_id: Some(KafkaString::from(cluster.cluster_id)),
        controller_id: cluster.controller_id(),
        topics: topics.into_iter().map(|(_, topic)| topic).collect(),
        cluster_authorized_operations: operations::of_cluster(rights, asked_operations),
        ..Default::default()
    };
    (response, create)
}

/// What there is to say about a topic. Kafka's responses have this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Finding {
    UnknownId,
    Present,
    Missing,
    MayNotCreate,
    MayNotDescribe,
}

enum RequestedTopics {
    All,
    Named,
    Invalid(ErrorCode),
}

/// Beside an id, the name does not count. Java's client sends an empty one there.
fn name_of(asked: &MetadataRequestTopic) -> Option<&KafkaString> {
    asked.name.as_ref().filter(|_| asked.topic_id.is_zero())
}

/// How many topics and partitions the response will have.
pub fn partition_count(view: &View, request: &MetadataRequest, version: i16) -> usize {
    let named = |topic: &MetadataRequestTopic| match name_of(topic) {
        Some(name) => view.topic(name),
        None => view.topic_by_id(base::TopicId(topic.topic_id)),
    };
    match requested_topics(request, version) {
        // Counting the partitions of so many topics would take too long already.
        RequestedTopics::All if view.topic_count() > crate::limits::TOPICS_ON_THE_LOOP_MAX => usize::MAX,
        RequestedTopics::All => view.topics().map(|topic| 1 + topic.partitions.len()).sum(),
        RequestedTopics::Named => {
            let asked = request.topics.iter().flatten();
            asked.map(|topic| 1 + named(topic).map_or(0, |topic| topic.partitions.len())).sum()
        }
        RequestedTopics::Invalid(_) => 0,
    }
}

fn requested_topics(request: &MetadataRequest, version: i16) -> RequestedTopics {
    let Some(topics) = &request.topics else { return RequestedTopics::All };
    if version == 0 && topics.is_empty() {
        return RequestedTopics::All;
    }
    let odd = |topic: &MetadataRequestTopic| topic.name.is_none() || !topic.topic_id.is_zero();
    let nameless = |topic: &MetadataRequestTopic| topic.name.is_none() && topic.topic_id.is_zero();
    if version < TOPIC_IDS_SINCE && topics.iter().any(odd) {
        RequestedTopics::Invalid(ErrorCode::InvalidRequest)
    } else if topics.iter().any(nameless) {
        RequestedTopics::Invalid(ErrorCode::UnknownServerError)
    } else {
        RequestedTopics::Named
    }
}

/// The response to an invalid request: every topic has the error, and there are no brokers.
fn invalid(request: &MetadataRequest, version: i16, error: ErrorCode) -> MetadataResponse {
    let topics = request.topics.iter().flatten().map(|topic| MetadataResponseTopic {
        error_code: error.code(),
        // Like Kafka, this sends an empty name for a missing one.
        name: Some(topic.name.clone().unwrap_or_default()),
        topic_id: topic.topic_id,
        topic_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    });
    MetadataResponse {
        cluster_id: None,
        controller_id: -1,
        topics: topics.collect(),
        cluster_authorized_operations: operations::NOT_ASKED,
        error_code: if version >= ERROR_SINCE { error.code() } else { 0 },
        ..Default::default()
    }
}

/// A client that may not describe a topic learns neither whether its name exists, nor the name of its id.
fn look_up(
    cluster: ClientView<'_>,
    rights: &Rights,
    asked: &MetadataRequestTopic,
    version: i16,
    creates: bool,
) -> (Finding, MetadataResponseTopic) {
    let asked_name = name_of(asked);
    let refused = |error: ErrorCode| MetadataResponseTopic {
        error_code: error.code(),
        name: asked_name.cloned(),
        topic_id: asked.topic_id,
        topic_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    };
    let topic = match asked_name {
        Some(name) => cluster.view.topic(name),
        None => cluster.view.topic_by_id(base::TopicId(asked.topic_id)),
    };
    let Some(name) = topic.map(|topic| &*topic.name).or(asked_name.map(KafkaString::as_str)) else {
        return (Finding::UnknownId, refused(cluster.missing_topic(ErrorCode::UnknownTopicId)));
    };
    if !rights.allows(AclOperation::Describe, AclResource::Topic(name)) {
        return (Finding::MayNotDescribe, refused(ErrorCode::TopicAuthorizationFailed));
    }
    if let Some(topic) = topic {
        return (Finding::Present, describe(cluster, topic, version));
    }
    let may_create = || {
        rights.allows_quietly(AclOperation::Create, AclResource::Cluster)
            || rights.allows(AclOperation::Create, AclResource::Topic(name))
    };
    let (finding, error) = match base::is_valid_topic_name(name) {
        _ if creates && !may_create() => (Finding::MayNotCreate, ErrorCode::TopicAuthorizationFailed),
        true => (Finding::Missing, cluster.missing_topic(ErrorCode::UnknownTopicOrPartition)),
        false => (Finding::Missing, ErrorCode::InvalidTopicException),
    };
    (finding, MetadataResponseTopic { is_internal: base::is_internal_topic(name), ..refused(error) })
}

fn describe(cluster: ClientView<'_>, topic: &Topic, version: i16) -> MetadataResponseTopic {
    let partitions = topic.partitions.iter().map(|partition| {
        // Version 0 lists only the replicas that the client can reach.
        let is_listed = |node: &&base::NodeId| version > 0 || cluster.is_reachable(**node);
        let leader = partition.leader.filter(|leader| cluster.is_reachable(*leader));
        let error = match leader {
            Some(_) if partition.replicas.iter().all(|node| is_listed(&node)) => ErrorCode::None,
            Some(_) => ErrorCode::ReplicaNotAvailable,
            None if partition.leader.is_some() && version >= LISTENER_ERROR_SINCE => ErrorCode::ListenerNotFound,
            None => ErrorCode::LeaderNotAvailable,
        };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index: partition.index.0,
            leader_id: leader.map_or(-1, |leader| leader.0),
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: partition.replicas.iter().filter(is_listed).map(|node| node.0).collect(),
            isr_nodes: partition.isr.iter().filter(is_listed).map(|node| node.0).collect(),
            offline_replicas: cluster.offline_replicas(partition),
            ..Default::default()
        }
    });
    MetadataResponseTopic {
        name: Some(KafkaString::from(&*topic.name)),
        topic_id: topic.id.0,
        is_internal: topic.is_internal(),
        partitions: partitions.collect(),
        topic_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::{all_rights, broker, topic, view};
    use base::{NodeId, Uuid};
    use wire::ApiKey;

    fn request(names: &[&str]) -> MetadataRequest {
        let topics = names
            .iter()
            .map(|name| MetadataRequestTopic { name: Some(KafkaString::from(*name)), ..Default::default() });
        MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: true, ..Default::default() }
    }

    fn answer(cluster: ClientView<'_>, request: &MetadataRequest, version: i16) -> (MetadataResponse, Vec<String>) {
        super::answer(cluster, &all_rights(ApiKey::Metadata), request, version, true)
    }

    #[test]
    fn each_partition_has_its_own_error() {
        let brokers = [broker(1, false, &["A", "B"]), broker(2, false, &["B"]), broker(3, true, &["A"])];
        let leaders = [Some(1), Some(2), None, Some(3)];
        let view = view(brokers.into_iter().chain([topic(7, "t", &leaders)]).collect());
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "A" };
        let (response, _) = answer(cluster, &request(&["t"]), 12);
        let got: Vec<_> =
            response.topics[0].partitions.iter().map(|p| (p.error_code, p.leader_id, p.leader_epoch)).collect();
        assert_eq!(got, vec![(0, 1, 4), (72, -1, 4), (5, -1, 4), (72, -1, 4)]);
        assert_eq!(response.brokers.len(), 1, "brokers that are fenced or lack the listener are left out");
        let (response, _) = answer(cluster, &request(&["t"]), 5);
        assert_eq!(response.topics[0].partitions[1].error_code, 5, "older clients do not know LISTENER_NOT_FOUND");
    }

    #[test]
    fn a_replica_on_a_fenced_broker_is_offline() {
        let link::ViewChange::Topic(mut replicated) = topic(7, "t", &[Some(1), None]) else { unreachable!() };
        replicated.partitions[0].replicas = vec![NodeId(1), NodeId(2)];
        let view = view(vec![broker(1, false, &["A"]), broker(2, true, &["A"]), link::ViewChange::Topic(replicated)]);
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "A" };
        let first = |version| answer(cluster, &request(&["t"]), version).0.topics.remove(0).partitions.remove(0);
        assert_eq!(first(12).offline_replicas, [2]);
        assert_eq!(first(12).error_code, 0);
        assert_eq!(first(0).replica_nodes, [1]);
        assert_eq!(first(0).error_code, ErrorCode::ReplicaNotAvailable.code());
        let described = crate::api::describe_topic_partitions::answer(
            cluster,
            &all_rights(ApiKey::DescribeTopicPartitions),
            &Default::default(),
            10,
        );
        assert_eq!(described.topics[0].partitions[0].offline_replicas, [2]);
        assert_eq!(described.topics[0].partitions[1].error_code, 0, "here a partition without a leader has no error");
    }

    #[test]
    fn the_controller_is_one_of_the_brokers_in_the_response() {
        let led_by_1 = link::ViewChange::Controller(Some(NodeId(1)));
        for (first, controller) in [
            (broker(1, false, &["A"]), 1),
            (broker(1, true, &["A"]), 2),
            (broker(1, false, &["B"]), 2),
            (link::ViewChange::BrokerRemoved(NodeId(1)), 2),
        ] {
            let view = view(vec![first, broker(2, false, &["A"]), led_by_1.clone()]);
            let cluster = ClientView { view: &view, node: NodeId(2), cluster_id: "c", listener_name: "A" };
            assert_eq!(answer(cluster, &request(&[]), 12).0.controller_id, controller);
            let cluster = crate::api::describe_cluster::answer(
                cluster,
                &all_rights(ApiKey::DescribeCluster),
                &Default::default(),
                0,
            );
            assert_eq!(cluster.controller_id, controller);
        }
    }

    #[test]
    fn missing_topics_are_created_only_if_the_client_allows_it() {
        let view = view(vec![]);
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "A" };
        let (response, create) = answer(cluster, &request(&["new", "bad name", "new"]), 9);
        let errors: Vec<_> = response.topics.iter().map(|t| t.error_code).collect();
        assert_eq!((errors, create), (vec![3, 17], vec!["new".to_string()]));
        let quiet = MetadataRequest { allow_auto_topic_creation: false, ..request(&["new"]) };
        assert!(answer(cluster, &quiet, 9).1.is_empty());
    }

    #[test]
    fn topics_are_found_by_id_from_version_twelve_on() {
        let view = view(vec![topic(7, "t", &[])]);
        let cluster = ClientView { view: &view, node: NodeId(1), cluster_id: "c", listener_name: "A" };
        let by_id = |id| MetadataRequest {
            topics: Some(vec![MetadataRequestTopic { topic_id: Uuid(id), name: None, ..Default::default() }]),
            ..Default::default()
        };
        assert_eq!(answer(cluster, &by_id(7), 11).0.topics[0].error_code, 42);
        assert_eq!(answer(cluster, &by_id(0), 12).0.topics[0].error_code, -1);
        assert_eq!(answer(cluster, &by_id(7), 12).0.topics[0].name.as_deref(), Some("t"));
        assert_eq!(answer(cluster, &by_id(8), 12).0.topics[0].error_code, 100);
        let mut under_two_names = request(&["a", "b"]);
        under_two_names.topics.iter_mut().flatten().for_each(|topic| topic.topic_id = Uuid(7));
        assert_eq!(answer(cluster, &under_two_names, 12).0.topics.len(), 1, "a request cannot multiply a topic");
        let mut as_java_asks = by_id(8);
        as_java_asks.topics.as_mut().unwrap()[0].name = Some(KafkaString::from_static(""));
        let missing = answer(cluster, &as_java_asks, 12).0.topics.remove(0);
        assert_eq!((missing.error_code, missing.topic_id, missing.name), (100, Uuid(8), None));
        let all = MetadataRequest { topics: Some(vec![]), ..Default::default() };
        assert_eq!(answer(cluster, &all, 0).0.topics.len(), 1);
        assert_eq!(answer(cluster, &all, 1).0.topics.len(), 0);
    }
}

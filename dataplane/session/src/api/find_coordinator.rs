//! FindCoordinator for groups and transactional ids (KIP-699), once the topic of their coordinators exists.

use crate::cluster::client_view::ClientView;
use access::{AclOperation, AclResource, Rights};
use base::{GROUP_TOPIC, TRANSACTION_TOPIC, coordinator_partition};
use view::Topic;
use wire::messages::find_coordinator_response::Coordinator;
use wire::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use wire::{ErrorCode, KafkaString};

/// From this version on, a request has a list of keys.
const LISTS_SINCE: i16 = 4;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// `None` if the control plane has to answer: the key is of another type, or the topic has to be created.
pub fn answer(
    cluster: ClientView<'_>,
    rights: &Rights,
    request: &FindCoordinatorRequest,
    version: i16,
) -> Option<FindCoordinatorResponse> {
    let key_type = if version >= 1 { request.key_type } else { GROUP };
    let name = match key_type {
        GROUP => GROUP_TOPIC,
        TRANSACTION => TRANSACTION_TOPIC,
        _ => return None,
    };
    let topic = cluster.view.topic(name).filter(|topic| !topic.partitions.is_empty())?;
    let find = |key: &KafkaString| {
        let (resource, error) = match key_type {
            GROUP => (AclResource::Group(key), ErrorCode::GroupAuthorizationFailed),
            _ => (AclResource::TransactionalId(key), ErrorCode::TransactionalIdAuthorizationFailed),
        };
        if rights.allows(AclOperation::Describe, resource) {
            return find(cluster, topic, key);
        }
        let text =
            if version >= LISTS_SINCE { "" } else { "The client may not describe this group or transactional id." };
        Coordinator { error_message: Some(KafkaString::from_static(text)), ..refused(key, error) }
    };
    if version >= LISTS_SINCE {
        // Kafka sends an empty message with each key of a list.
        let find_one = |key: &KafkaString| {
            let found = find(key);
            let error_message = Some(KafkaString::from_static(""));
            if found.error_code == 0 { Coordinator { error_message, ..found } } else { found }
        };
        let coordinators = request.coordinator_keys.iter().map(find_one).collect();
        return Some(FindCoordinatorResponse { coordinators, ..Default::default() });
    }
    let found = find(&request.key);
    Some(FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: found.error_message,
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..Default::default()
    })
}

fn find(cluster: ClientView<'_>, topic: &Topic, key: &KafkaString) -> Coordinator {
    let partition = &topic.partitions[coordinator_partition(key, topic.partitions.len() as u32).0 as usize];
    match partition.leader.and_then(|leader| cluster.endpoint(leader)) {
        Some(endpoint) => Coordinator {
            key: key.clone(),
            node_id: endpoint.node.0,
            host: endpoint.host,
            port: endpoint.port,
            // Kafka sends this message with error code 0.
            error_message: Some(KafkaString::from_static("NONE")),
            ..Default::default()
        },
        None => refused(key, ErrorCode::CoordinatorNotAvailable),
    }
}

fn refused(key: &KafkaString, error: ErrorCode) -> Coordinator {
    Coordinator { key: key.clone(), node_id: -1, port: -1, error_code: error.code(), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::{all_rights, broker, topic, view};
    use base::NodeId;
    use wire::ApiKey;

    fn answer(
        cluster: ClientView<'_>,
        request: &FindCoordinatorRequest,
        version: i16,
    ) -> Option<FindCoordinatorResponse> {
        super::answer(cluster, &all_rights(ApiKey::FindCoordinator), request, version)
    }

    #[test]
    fn a_coordinator_is_known_once_its_topic_exists() {
        let request = FindCoordinatorRequest { key: KafkaString::from_static("a"), ..Default::default() };
        let empty = view(vec![broker(1, false, &["A"])]);
        let cluster = ClientView { view: &empty, node: NodeId(1), cluster_id: "c", listener_name: "A" };
        assert_eq!(answer(cluster, &request, 3), None);
        let full = view(vec![broker(1, false, &["A"]), topic(1, GROUP_TOPIC, &[Some(1)])]);
        let cluster = ClientView { view: &full, ..cluster };
        assert_eq!(answer(cluster, &request, 3).unwrap().node_id, 1);
        let transaction = FindCoordinatorRequest { key_type: TRANSACTION, ..request.clone() };
        assert_eq!(answer(cluster, &transaction, 3), None);
        let other = view(vec![broker(1, false, &["A"]), topic(2, TRANSACTION_TOPIC, &[Some(1)])]);
        assert_eq!(answer(ClientView { view: &other, ..cluster }, &transaction, 3).unwrap().node_id, 1);
        let share = FindCoordinatorRequest { key_type: 2, ..request.clone() };
        assert_eq!(answer(cluster, &share, 6), None);
        let leaderless = view(vec![broker(1, false, &["A"]), topic(1, GROUP_TOPIC, &[None])]);
        let cluster = ClientView { view: &leaderless, ..cluster };
        assert_eq!(answer(cluster, &request, 3).unwrap().error_code, 15);
    }
}

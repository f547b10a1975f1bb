//! The list of clients, and the metrics of producers and transactions.

use super::{json, pollux};
use crate::common::records::{create_topic, one_record, read};
use crate::common::{PATIENCE, Running, until};
use perf::client::{Connection, api_versions_request, produce_request};
use serde_json::{Value, json};
use wire::messages::{DescribeConfigsRequest, FindCoordinatorRequest, InitProducerIdRequest};
use wire::{ApiKey, Message};

/// More than fit into two pages of a core.
const IDLE_CONNECTIONS: u64 = 150;

fn connect(node: &Running, client_id: &str) -> Connection {
    let mut connection = node.client();
    connection.set_client_id(client_id);
    connection
}

fn client_with<'a>(clients: &'a Value, id: &str) -> &'a Value {
    let found = clients.as_array().unwrap().iter().find(|client| client["client_id"] == id);
    found.unwrap_or_else(|| panic!("no {id} in {clients}"))
}

/// Sends one batch. Returns the bytes of the request and of the response.
fn produce(connection: &mut Connection) -> (usize, usize) {
    let mut frame = Default::default();
    wire::put_request_header(&mut frame, ApiKey::Produce, 9, 1, Some("writer")).unwrap();
    produce_request("t", 0, one_record(&[7; 200_000]).into(), -1, PATIENCE).encode(&mut frame, 9).unwrap();
    connection.send_bytes(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat()).unwrap();
    (4 + frame.len(), 4 + connection.receive_frame().unwrap().len())
}

fn counts_producers_and_transactions(node: &Running) {
    assert_eq!(node.metric("producer_ids"), 0);
    assert!(pollux(node, "produce t").success);
    until("a producer id", || (node.metric("producer_ids") == 1).then_some(()));
    let mut client = node.client();
    let find = FindCoordinatorRequest { key: "a".into(), key_type: 1, ..Default::default() };
    let init = InitProducerIdRequest {
        transactional_id: Some("a".into()),
        transaction_timeout_ms: 9000,
        ..Default::default()
    };
    until("a coordinator", || {
        client.call(3, &find).unwrap();
        (client.call(4, &init).unwrap().error_code == 0).then_some(())
    });
    let expected = [
        ("transactional_ids", 1),
        ("transaction_partition_load_seconds_count", 1),
        ("transaction_partitions_loading", 0),
        ("at_min_isr_partitions", 2),
        ("at_min_isr_under_replicated_partitions", 0),
    ];
    assert_eq!(expected.map(|(name, _)| (name, node.metric(name))), expected);
}

#[test]
fn clients_are_listed_with_their_exact_traffic() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &["transaction.state.log.num.partitions=1"]).ready();
    create_topic(&mut node.client(), "t", 1);
    let mut idle: Vec<Connection> = (0..IDLE_CONNECTIONS).map(|_| connect(&node, "idle\x1b")).collect();
    idle.iter_mut().for_each(|connection| _ = connection.call(3, &api_versions_request()).unwrap());
    // Neither of these greets with ApiVersions.
    let mut writer = node.client();
    let sizes = [(); 2].map(|()| produce(&mut writer));
    let mut reader = connect(&node, &"r".repeat(30_000));
    assert_eq!(read(&mut reader, "t", 0, 1).unwrap().len(), 1);

    let clients = json(&node, "cluster clients");
    let expected = json!({
        "user": "User:ANONYMOUS", "client_id": "writer", "software_name": null, "software_version": null,
        "address": "127.0.0.1", "listener": "PLAINTEXT", "nodes": [1], "connections": 1, "requests": 2,
        "received_bytes": sizes[0].0 + sizes[1].0, "sent_bytes": sizes[0].1 + sizes[1].1,
    });
    assert_eq!(clients[0], expected);
    assert!((200_000..201_000).contains(&client_with(&clients, &"r".repeat(255))["sent_bytes"].as_u64().unwrap()));
    let many = client_with(&clients, "idle\x1b");
    assert_eq!([&many["connections"], &many["requests"]], [IDLE_CONNECTIONS; 2]);
    assert_eq!([&many["software_name"], &many["software_version"]], ["pollux-raw", "1"]);
    assert!(pollux(&node, "cluster clients").out.contains("idle\\"), "a terminal gets no escape character");

    idle.truncate(1);
    let lately = until("the closed connections to go", || {
        Some(json(&node, "cluster clients --during 10ms")).filter(|it| client_with(it, "idle\x1b")["connections"] == 1)
    });
    assert_eq!(client_with(&lately, "writer")["received_bytes"], 0);
    assert_eq!(json(&node, "cluster clients --limit 1").as_array().unwrap().len(), 1);
    assert_eq!(pollux(&node, "cluster clients --during 1h").code, Some(2));
    assert!(writer.call(4, &DescribeConfigsRequest::default()).unwrap().unknown_tags.is_empty());
    counts_producers_and_transactions(&node);
    node.stop();
}

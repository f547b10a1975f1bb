//! What tools and mistaken clients get from a controller listener.

use crate::common::World;
use crate::common::cluster::{Cluster, STATIC_VOTERS, replicated};
use base::Random;
use bytes::{Bytes, BytesMut};
use pollux_node::{ControlPlaneEvent, NetworkEvent, NetworkWork, SocketId};
use wire::messages::*;
use wire::{ApiKey, Decoder, ErrorCode, Message, Request};

/// Sends a frame on a new connection. Returns the response, or `None` if none has come at once.
fn exchange(world: &mut World, number: u64, frame: Bytes) -> Option<Bytes> {
    let socket = SocketId::Accepted(1_000_000 + number);
    let accepted = NetworkEvent::Accepted { socket, listener: "CONTROLLER".to_owned(), peer_host: "::1".to_owned() };
    world.event(ControlPlaneEvent::Network(accepted));
    world.event(ControlPlaneEvent::Network(NetworkEvent::Frame { socket, frame }));
    world.settle();
    world.network.drain(..).find_map(|work| match work {
        NetworkWork::Send { socket: to, frame } if to == socket => Some(frame),
        _ => None,
    })
}

pub fn frame<R: Request>(version: i16, request: &R) -> Bytes {
    let mut out = BytesMut::new();
    wire::encode_request(&mut out, version, 5, Some("tool"), request).unwrap();
    out.freeze().slice(4..)
}

pub fn ask<R: Request>(world: &mut World, version: i16, request: &R) -> R::Response {
    let response = exchange(world, 0, frame(version, request)).expect("a response");
    let mut decoder = Decoder::shared(&response);
    assert_eq!(wire::read_response_header(&mut decoder, R::API, version), Ok(5));
    R::Response::decode(&mut decoder, version).unwrap()
}

fn envelope(request_data: Bytes) -> EnvelopeRequest {
    EnvelopeRequest {
        request_data,
        request_principal: Some(Bytes::from_static(b"\0\0\x05User\x02a\0\0")),
        client_host_address: Bytes::from_static(&[10, 0, 0, 1]),
        ..Default::default()
    }
}

#[test]
fn a_follower_names_the_active_controller_and_decides_nothing() {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    let follower = cluster.node(2);
    let described = ask(follower, 1, &DescribeClusterRequest { endpoint_type: 2, ..Default::default() });
    assert_eq!(described.controller_id, 1);
    assert!(described.brokers.iter().map(|it| it.host.as_str()).eq(["node-1", "node-2", "node-3"]));
    let not_controller = ErrorCode::NotController.code();
    assert_eq!(ask(follower, 7, &replicated("bills")).topics[0].error_code, not_controller);
    assert_eq!(ask(follower, 0, &envelope(frame(7, &replicated("bills")))).error_code, not_controller);
}

#[test]
fn an_envelope_holds_only_requests_of_clients() {
    let world = &mut World::served();
    for inner in [frame(0, &BrokerHeartbeatRequest::default()), frame(0, &envelope(Bytes::new()))] {
        assert_eq!(ask(world, 0, &envelope(inner)).error_code, ErrorCode::UnsupportedVersion.code());
    }
    assert_eq!(ask(world, 0, &envelope(Bytes::from_static(b"?"))).error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn a_client_learns_that_this_is_no_broker() {
    let world = &mut World::served();
    let served = ask(world, 4, &ApiVersionsRequest::default()).api_keys;
    assert!(served.iter().all(|api| api.api_key != ApiKey::Metadata.code()));
    assert_eq!(exchange(world, 0, frame(12, &MetadataRequest::default())), None);
    let too_new = exchange(world, 1, Bytes::from_static(b"\0\x12\0\x63\0\0\0\x05\xff\xff\0")).unwrap();
    assert_eq!(too_new[4..6], ErrorCode::UnsupportedVersion.code().to_be_bytes());
}

#[test]
fn damaged_requests_of_every_served_api_end_nothing() {
    let world = &mut World::served();
    let mut random = Random::from_seed(1);
    let mut number = 0;
    for served in ask(world, 4, &ApiVersionsRequest::default()).api_keys {
        let api = ApiKey::from_code(served.api_key).unwrap();
        let mut responses = 0;
        for version in (served.min_version..=served.max_version).cycle().take(400) {
            let mut out = BytesMut::new();
            wire::put_request_header(&mut out, api, version, 5, None).unwrap();
            out.extend((0..200).map(|_| [0, 0, 0, 1, 1, 1, 1, 2][random.below(8) as usize] as u8));
            number += 1;
            responses += usize::from(exchange(world, number, out.freeze()).is_some());
        }
        assert!(responses > 0, "no request of {api} was valid");
    }
    // A valid request may have fenced the broker until its next heartbeat.
    world.pass(std::time::Duration::from_secs(5));
    assert!(world.end.is_none() && world.node.is_ready_and_current());
}

//! Lets a test play the broker listener of another node.

use super::World;
use bytes::{Bytes, BytesMut};
use pollux_node::{ControlPlaneEvent, NetworkEvent, NetworkWork};
use wire::{Decoder, RequestHeaderView, RequestKind, ResponseKind};

#[derive(Clone, Copy)]
pub struct Head {
    pub version: i16,
    pub correlation_id: i32,
}

pub fn decode_request(frame: &Bytes) -> (Head, RequestKind) {
    let mut decoder = Decoder::shared(frame);
    let RequestHeaderView { api, version, correlation_id, .. } = RequestHeaderView::decode(&mut decoder).unwrap();
    (Head { version, correlation_id }, RequestKind::decode(api, version, &mut decoder).unwrap())
}

pub fn response_frame(head: Head, response: &ResponseKind) -> Bytes {
    let mut out = BytesMut::new();
    wire::put_response_header(&mut out, response.api(), head.version, head.correlation_id).unwrap();
    response.encode(&mut out, head.version).unwrap();
    out.freeze()
}

/// Answers the last request, and returns it.
pub fn respond(world: &mut World, response: ResponseKind) -> RequestKind {
    let Some(NetworkWork::Send { socket, frame }) = world.network.drain(..).next_back() else { panic!("no request") };
    let (head, request) = decode_request(&frame);
    world.event(ControlPlaneEvent::Network(NetworkEvent::Frame { socket, frame: response_frame(head, &response) }));
    request
}

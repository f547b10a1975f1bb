//! Lets a test play the broker listener of another node.

use super::World;
use bytes::BytesMut;
use pollux_node::{ControlPlaneEvent, NetworkEvent, NetworkWork};
use wire::{Decoder, RequestHeaderView, RequestKind, ResponseKind};

/// Answers the last request, and returns it.
pub fn respond(world: &mut World, response: ResponseKind) -> RequestKind {
    let Some(NetworkWork::Send { socket, frame }) = world.network.drain(..).next_back() else { panic!("no request") };
    let mut decoder = Decoder::shared(&frame);
    let RequestHeaderView { api, version, correlation_id, .. } = RequestHeaderView::decode(&mut decoder).unwrap();
    let mut out = BytesMut::new();
    wire::put_response_header(&mut out, api, version, correlation_id).unwrap();
    response.encode(&mut out, version).unwrap();
    world.event(ControlPlaneEvent::Network(NetworkEvent::Frame { socket, frame: out.freeze() }));
    RequestKind::decode(api, version, &mut decoder).unwrap()
}

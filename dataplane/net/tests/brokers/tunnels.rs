//! The connections of the control plane.

use super::{Rack, address};
use crate::common::LISTENER;
use names::tunnel::{TunnelAnswer, encode_question};
use pollux_net::sim::{PeerState, SimPeer};
use pollux_net::{CloseReason, Streams};
use std::net::SocketAddr;
use std::path::Path;

const PATH: &str = "peer.sock";

fn rack() -> Rack {
    let mut rack = Rack::new(&[1, 1], 1500);
    rack.core(0).streams.listen_for_tunnels(Path::new(PATH), LISTENER).unwrap();
    rack
}

fn read(rack: &mut Rack, peer: &mut SimPeer, len: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    rack.until("bytes from the tunnel", |_| {
        bytes.extend(peer.read());
        bytes.len() >= len
    });
    bytes
}

fn open(rack: &mut Rack, to: SocketAddr) -> (SimPeer, TunnelAnswer) {
    let mut peer = rack.core(0).host.connect_local(Path::new(PATH)).unwrap();
    for part in encode_question(to).chunks(10) {
        peer.write(part);
        (0..20).for_each(|_| rack.turn());
    }
    let [answer] = read(rack, &mut peer, 1)[..] else { panic!("more than the answer has come") };
    (peer, TunnelAnswer::decode(answer).unwrap())
}

#[test]
fn a_tunnel_carries_both_directions_and_holds_little_for_a_slow_reader() {
    let mut rack = rack();
    let (mut peer, answer) = open(&mut rack, address(1));
    assert_eq!(answer, TunnelAnswer::Connected);
    let len = 8 << 20;
    peer.write(&[vec![0; 1 << 20], u32::to_be_bytes(len).to_vec()].concat());
    rack.until("the request", |rack| rack.core(0).counts().waiting_bytes > 0);
    (0..1000).for_each(|_| rack.turn());
    let (client, _) = rack.core(1).clients[0];
    assert!(rack.core(1).streams.queued(client) > 6 << 20);
    assert!(read(&mut rack, &mut peer, len as usize) == vec![7; len as usize]);
    assert!(rack.core(0).clients.is_empty() && rack.core(0).closed.is_empty(), "the core sees nothing of a tunnel");

    rack.core(1).streams.close(client, pollux_net::Close::Now);
    rack.until("the end", |_| peer.state() != PeerState::Open);
    peer.finish();
    rack.until("both streams to end", |rack| rack.core(0).streams.stream_count() == 0);
}

#[test]
fn a_request_that_was_given_up_does_not_leave_later() {
    let mut rack = rack();
    let (mut peer, _) = open(&mut rack, address(1));
    rack.segment.set_faults(super::with_loss(1.0));
    peer.write(&[0; 4]);
    rack.until("the request to leave", |rack| rack.core(0).counts().unacknowledged_bytes > 0);
    rack.segment.set_faults(super::with_loss(0.0));
    peer.finish();
    rack.until("the reset", |rack| !rack.core(1).closed.is_empty());
    assert_eq!(rack.core(1).closed.values().next(), Some(&CloseReason::PeerReset));
    assert!(rack.core(1).requests.is_empty() && rack.core(0).streams.stream_count() == 0);
}

#[test]
fn a_tunnel_to_the_own_port_becomes_a_client_that_stays_on_its_core() {
    let mut rack = rack();
    let (mut peer, answer) = open(&mut rack, address(0));
    peer.write(&3u32.to_be_bytes());
    assert_eq!((answer, read(&mut rack, &mut peer, 3)), (TunnelAnswer::Connected, vec![7; 3]));
    let (client, from) = rack.core(0).clients[0];
    assert!(from.ip() == address(0).ip() && !rack.core(0).streams.is_movable(client));
}

#[test]
fn the_answer_says_why_there_is_no_connection() {
    let mut rack = rack();
    for (to, expected) in [
        ("10.0.0.2:1", TunnelAnswer::Refused),
        ("10.0.0.1:1", TunnelAnswer::Refused),
        ("192.0.2.1:9092", TunnelAnswer::NoRoute),
        ("127.0.0.1:9092", TunnelAnswer::NoRoute),
    ] {
        let (mut peer, answer) = open(&mut rack, to.parse().unwrap());
        assert_eq!(answer, expected, "{to}");
        peer.finish();
    }
    let mut hasty = rack.core(0).host.connect_local(Path::new(PATH)).unwrap();
    hasty.write(&[1; 100]);
    rack.until("the end", |rack| hasty.state() != PeerState::Open && rack.core(0).streams.stream_count() == 0);
}

#[test]
fn a_slow_reader_gets_the_whole_response_of_a_broker_that_has_closed() {
    let mut rack = rack();
    let (mut peer, _) = open(&mut rack, address(1));
    let len = 450_000;
    peer.write(&u32::to_be_bytes(len));
    rack.until("the tunnel to pause", |rack| rack.core(0).counts().waiting_bytes > 50_000);
    let (client, _) = rack.core(1).clients[0];
    rack.core(1).streams.close(client, pollux_net::Close::AfterSending);
    (0..1000).for_each(|_| rack.turn());
    assert_eq!(read(&mut rack, &mut peer, len as usize).len(), len as usize);
    rack.until("the end", |_| peer.state() != PeerState::Open);
}

#[test]
fn what_was_given_up_while_the_core_stood_still_has_no_effect() {
    let mut rack = rack();
    let (mut open, _) = open(&mut rack, address(1));
    let mut asking = rack.core(0).host.connect_local(Path::new(PATH)).unwrap();
    rack.until("the second tunnel", |rack| rack.core(0).streams.stream_count() == 3);
    open.write(&[0; 4]);
    asking.write(&encode_question(address(0)));
    [&mut open, &mut asking].into_iter().for_each(SimPeer::finish);
    // A busy core reads the bytes in one poll, and their end in a later one.
    rack.core(0).budget = 1;
    rack.until("all streams to end", |rack| {
        rack.core(0).streams.stream_count() == 0 && !rack.core(1).closed.is_empty()
    });
    assert!(rack.core(0).clients.is_empty() && rack.core(1).requests.is_empty());
}

//! On the simulated network, bytes stay in order though transfers are partial, late or broken. A seed repeats a run.

use crate::common;

use arena::{Arena, BufferRef};
use base::limits::RECEIVE_CHUNK;
use base::{CoreId, ListenerId, Monotonic, Now, Random, WallMillis};
use common::{LISTENER, Node, pattern};
use pollux_net::sim::{PeerState, SimFaults, SimNetwork, SimStreams};
use pollux_net::{Close, CloseReason, StreamId, Streams};
use proptest::prelude::*;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 9092);

fn peer_address(port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], port))
}

fn node(network: &SimNetwork, core: u16) -> Node<SimStreams> {
    let arena = Arena::heap(CoreId(core), 1 << 20);
    Node::new(SimStreams::new(network.clone(), arena.clone(), Now::default()), arena)
}

fn listening(seed: u64, faults: SimFaults) -> (SimNetwork, Node<SimStreams>) {
    let network = SimNetwork::new(Random::from_seed(seed), faults);
    let mut node = node(&network, 0);
    assert_eq!(node.streams.listen(LISTENER, ADDRESS).unwrap(), ADDRESS);
    (network, node)
}

fn at(millis: u64) -> Now {
    Now { monotonic: Monotonic(millis * 1_000_000), wall: WallMillis(millis as i64) }
}

/// Several peers, one of them slow, get their bytes back while streams move between two cores. Returns a trace of the
/// run.
fn echo_run(seed: u64) -> Vec<(usize, usize)> {
    let (network, mut first) = listening(seed, SimFaults::some());
    let mut second = node(&network, 1);
    let mut random = Random::from_seed(seed ^ 1);
    let mut peers: Vec<_> = (0..5)
        .map(|i| {
            (network.connect(ADDRESS, peer_address(i)).unwrap(), pattern(seed + u64::from(i), 40_000), 0, Vec::new())
        })
        .collect();
    let mut trace = Vec::new();
    for turn in 0.. {
        assert!(turn < 20_000, "seed {seed}: no progress");
        for (peer, sent, written, got) in &mut peers {
            let count = (random.below(3000) as usize).min(sent.len() - *written);
            peer.write(&sent[*written..*written + count]);
            *written += count;
            got.extend(peer.read_some(random.below(4000) as usize));
        }
        for node in [&mut first, &mut second] {
            node.turn_at(at(turn), 1 + random.below(6) as usize);
            for (stream, bytes) in std::mem::take(&mut node.received) {
                trace.push((stream.index(), bytes.len()));
                if random.chance(1, 2) {
                    node.streams.send_copied(stream, &bytes);
                } else {
                    node.streams.send(stream, node.arena.copy(&bytes).unwrap());
                }
            }
        }
        if random.chance(1, 5) {
            let (from, to) = if random.chance(1, 2) { (&mut first, &mut second) } else { (&mut second, &mut first) };
            if let Some(id) = moving(from, &mut random) {
                let detached = from.streams.detach(id).expect("it is at a boundary");
                let attached = to.streams.attach(detached).unwrap();
                to.opened.push((attached, ADDRESS));
            }
        }
        if peers.iter().all(|(_, sent, _, got)| got.len() == sent.len()) {
            break;
        }
    }
    for (_, sent, _, got) in &peers {
        assert!(sent == got, "seed {seed}");
    }
    assert_eq!(first.streams.stream_count() + second.streams.stream_count(), 5);
    assert!(first.closed.is_empty() && second.closed.is_empty());
    drop(peers);
    trace
}

fn moving(from: &mut Node<SimStreams>, random: &mut Random) -> Option<StreamId> {
    let count = from.opened.len() as u64;
    (count > 0).then(|| from.opened.swap_remove(random.below(count) as usize).0)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn bytes_stay_in_order_on_a_bad_network(seed in any::<u64>()) {
        echo_run(seed);
    }

    #[test]
    fn copied_and_shared_bytes_leave_in_order(seed in any::<u64>()) {
        queue_run(seed);
    }
}

/// Copied and shared bytes reach a slow peer in order, while the queue is cut short and the stream moves.
fn queue_run(seed: u64) {
    let (network, mut node) = listening(seed, SimFaults { window: 200, ..SimFaults::some() });
    let mut random = Random::from_seed(seed ^ 2);
    let mut peer = network.connect(ADDRESS, peer_address(1)).unwrap();
    node.turn_at(at(0), 9);
    let mut stream = node.opened[0].0;
    let (mut expected, mut got) = (Vec::new(), Vec::new());
    for turn in 1..300 {
        let bytes = pattern(seed + turn, random.below(150) as usize);
        match random.below(8) {
            0..3 => node.streams.send_copied(stream, &bytes),
            3..5 => node.streams.send(stream, BufferRef::from_vec(bytes.clone())),
            5 => {
                let (queued, keep) = (node.streams.queued(stream), random.below(300) as usize);
                let dropped = node.streams.truncate_queue(stream, keep);
                assert_eq!((node.streams.queued(stream), dropped), (queued.min(keep), queued.saturating_sub(keep)));
                expected.truncate(expected.len() - dropped);
                continue;
            }
            6 => {
                let (queued, detached) = (node.streams.queued(stream), node.streams.detach(stream).unwrap());
                stream = node.streams.attach(detached).unwrap();
                assert_eq!(node.streams.queued(stream), queued);
                continue;
            }
            _ => {
                node.turn_at(at(turn), 9);
                got.extend(peer.read_some(random.below(400) as usize));
                continue;
            }
        }
        expected.extend(bytes);
    }
    for turn in 300.. {
        assert!(turn < 20_000, "seed {seed}: no progress");
        node.turn_at(at(turn), 9);
        got.extend(peer.read());
        if node.streams.queued(stream) == 0 {
            break;
        }
    }
    got.extend(peer.read());
    assert!(got == expected, "seed {seed}");
}

#[test]
fn a_seed_repeats_a_run() {
    assert_eq!(echo_run(7), echo_run(7));
    assert_ne!(echo_run(7), echo_run(8));
}

#[test]
fn both_ends_learn_of_finish_reset_and_close() {
    let (network, mut node) = listening(1, SimFaults::none());
    let mut peers: Vec<_> = (0..4).map(|i| network.connect(ADDRESS, peer_address(i)).unwrap()).collect();
    node.turn_at(at(1), 9);
    let ids: Vec<_> = node.opened.iter().map(|(id, _)| *id).collect();
    assert_eq!(ids.len(), 4);
    peers[0].write(b"bye");
    peers[0].finish();
    peers[1].reset();
    node.streams.pause(ids[1]);
    node.streams.send(ids[2], BufferRef::from_static(b"last"));
    node.streams.close(ids[2], Close::AfterSending);
    peers[3].write(b"unread");
    node.streams.close(ids[3], Close::Now);
    node.turn_at(at(2), 9);
    node.turn_at(at(3), 9);
    assert_eq!(node.received(ids[0]), b"bye");
    assert!(node.finished.contains(&ids[0]));
    assert_eq!(node.closed.get(&ids[1]), Some(&CloseReason::PeerReset));
    assert_eq!((peers[2].read(), peers[2].state()), (b"last".to_vec(), PeerState::Finished));
    assert_eq!(node.closed.get(&ids[2]), None, "the stream lingers");
    peers[2].finish();
    assert_eq!((node.closed.get(&ids[3]), peers[3].state()), (Some(&CloseReason::Local), PeerState::Broken));
    node.turn_at(at(4), 9);
    assert_eq!(node.closed.get(&ids[2]), Some(&CloseReason::Local));
    node.streams.close(ids[0], Close::AfterSending);
    node.turn_at(at(5), 9);
    assert_eq!(node.closed.get(&ids[0]), Some(&CloseReason::Local));
    assert_eq!(node.streams.stream_count(), 0);
}

#[test]
fn a_paused_stream_reports_the_end_of_its_peer() {
    let (network, mut node) = listening(1, SimFaults::none());
    let mut peers: Vec<_> = (0..2).map(|i| network.connect(ADDRESS, peer_address(i)).unwrap()).collect();
    node.turn_at(at(1), 9);
    let (early, late) = (node.opened[0].0, node.opened[1].0);
    node.streams.pause(early);
    peers.iter_mut().for_each(|peer| peer.write(b"unread"));
    peers.iter_mut().for_each(|peer| peer.finish());
    // The end of one peer is known before the pause, but not read yet.
    node.turn_at(at(2), 1);
    node.streams.pause(late);
    assert!(node.streams.next_deadline().is_some_and(|next| next <= at(2).monotonic), "the loop may not sleep");
    node.turn_at(at(3), 9);
    assert!(node.finishing.contains(&early) && node.finishing.contains(&late) && node.finished.is_empty());
    assert_eq!((node.received(early), node.received(late)), (&b""[..], &b"unread"[..]));
    node.streams.resume(early);
    node.streams.resume(late);
    node.turn_at(at(4), 9);
    assert_eq!((node.received(early), node.finished.len()), (&b"unread"[..], 2));
}

#[test]
fn lingering_and_sending_have_time_limits() {
    let (network, mut node) = listening(2, SimFaults { window: 10, ..SimFaults::none() });
    let peers: Vec<_> = (0..2).map(|i| network.connect(ADDRESS, peer_address(i)).unwrap()).collect();
    node.turn_at(at(0), 9);
    let (silent, stuck) = (node.opened[0].0, node.opened[1].0);
    node.streams.send(stuck, BufferRef::from_static(b"more than the window takes"));
    node.turn_at(at(1), 9);
    node.streams.close(silent, Close::AfterSending);
    node.streams.close(stuck, Close::AfterSending);
    node.turn_at(at(2), 9);
    let deadline = node.streams.next_deadline().unwrap();
    assert!(deadline > at(2).monotonic && deadline <= at(2).monotonic + Duration::from_secs(1));
    node.turn_at(at(1_100), 9);
    assert_eq!(node.closed.get(&silent), Some(&CloseReason::Local));
    node.turn_at(at(31_000), 9);
    assert_eq!(node.closed.get(&stuck), Some(&CloseReason::TimedOut));
    assert_eq!(node.streams.next_deadline(), None);
    drop(peers);
}

#[test]
fn a_pause_of_the_process_does_not_cut_off_the_last_answer() {
    let (network, mut node) = listening(6, SimFaults { window: 10, ..SimFaults::none() });
    let mut peer = network.connect(ADDRESS, peer_address(1)).unwrap();
    node.turn_at(at(0), 9);
    let stream = node.opened[0].0;
    node.streams.send(stream, BufferRef::from_static(b"two windows of bytes"));
    node.streams.close(stream, Close::AfterSending);
    node.turn_at(at(1), 9);
    let mut got = peer.read();
    assert_eq!(got.len(), 10);
    node.turn_at(at(40_000), 9);
    got.extend(peer.read());
    assert_eq!(got, b"two windows of bytes");
}

#[test]
fn a_target_is_filled_over_many_receives() {
    let (network, mut node) = listening(3, SimFaults::some());
    let mut peer = network.connect(ADDRESS, peer_address(1)).unwrap();
    node.turn_at(at(0), 9);
    let stream = node.opened[0].0;
    let frame = pattern(3, 300_000);
    let target = node.arena.try_allocate(frame.len()).unwrap();
    node.streams.set_target(stream, target, 0);
    peer.write(&frame);
    peer.write(b"next");
    for turn in 1..10_000 {
        node.turn_at(at(turn), 3);
        if node.received(stream) == b"next" {
            break;
        }
    }
    assert!(node.filled[0].1[..] == frame[..]);
    assert_eq!(node.received(stream), b"next");
}

#[test]
fn each_broken_connection_causes_one_closed_event() {
    let (network, mut node) = listening(4, SimFaults { reset: Some(20), ..SimFaults::some() });
    let mut peers: Vec<_> = (0..50).map(|i| network.connect(ADDRESS, peer_address(i)).unwrap()).collect();
    for turn in 0..3000 {
        for peer in &mut peers {
            peer.write(&[1; 10]);
        }
        node.turn_at(at(turn), 20);
        for (stream, bytes) in std::mem::take(&mut node.received) {
            node.streams.send(stream, BufferRef::from_vec(bytes));
        }
    }
    assert_eq!((node.closed.len(), node.streams.stream_count()), (50, 0));
    assert!(node.closed.values().all(|reason| *reason == CloseReason::PeerReset));
    network.set_faults(SimFaults::none());
    assert!(network.connect(ADDRESS, peer_address(99)).is_some());
}

#[test]
fn simulated_listeners_pause_and_end() {
    let (network, mut node) = listening(5, SimFaults::none());
    assert!(node.streams.listen(LISTENER, ADDRESS).is_err());
    assert!(node.streams.listen(ListenerId(8), ADDRESS).is_err());
    assert!(network.connect(peer_address(1), ADDRESS).is_none());
    let chosen = node.streams.listen(ListenerId(8), SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    assert_ne!(chosen.port(), 0);
    node.streams.set_listener_paused(LISTENER, true);
    let waiting = network.connect(ADDRESS, peer_address(1)).unwrap();
    node.turn_at(at(1), 9);
    assert!(node.opened.is_empty());
    node.streams.set_listener_paused(LISTENER, false);
    node.streams.listen_local(ListenerId(2), Path::new("link")).unwrap();
    let mut link = network.connect_local(Path::new("link")).unwrap();
    link.write(b"up");
    node.turn_at(at(2), 9);
    node.turn_at(at(3), 9);
    assert_eq!((node.received(node.local[0]), node.opened.len()), (&b"up"[..], 1));
    assert_eq!(waiting.state(), PeerState::Open);
    network.kill_nodes();
    assert_eq!(waiting.state(), PeerState::Finished);
    assert!(network.connect(ADDRESS, peer_address(2)).is_none(), "the listener has ended");
}

/// The owner can pause a stream only between polls, and has to keep all that has arrived until then.
#[test]
fn a_poll_reads_only_one_chunk_ahead_of_the_owner() {
    let (network, mut node) = listening(1, SimFaults::none());
    let mut peer = network.connect(ADDRESS, peer_address(1)).unwrap();
    node.turn_at(at(0), 64);
    let stream = node.opened[0].0;
    let sent = pattern(1, 100 + 3 * RECEIVE_CHUNK);
    peer.write(&sent[..100]);
    node.turn_at(at(1), 64);
    peer.write(&sent[100..]);
    for polls in 1..=3 {
        node.turn_at(at(2), 64);
        assert_eq!(node.received(stream).len(), 100 + polls * RECEIVE_CHUNK);
        assert_eq!(node.streams.next_deadline(), Some(at(2).monotonic), "the loop does not sleep");
    }
    assert_eq!(node.received(stream), sent);
}

#[test]
fn a_test_holds_the_other_end_of_a_connection_that_a_node_opens() {
    let network = SimNetwork::new(Random::from_seed(1), SimFaults::none());
    let mut streams = node(&network, 0).streams;
    let stream = streams.connect(peer_address(9092), None).unwrap();
    let (address, mut peer) = network.take_dialed().unwrap();
    assert_eq!(address, peer_address(9092));
    peer.write(b"records");
    streams.poll(at(1), 16, &mut Vec::new());
    let mut bytes = [0; 16];
    let count = streams.receive(stream, &mut bytes);
    assert_eq!(&bytes[..count], b"records");
    network.kill_nodes();
    assert_eq!(peer.state(), PeerState::Finished);
}

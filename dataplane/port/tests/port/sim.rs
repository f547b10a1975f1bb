//! The simulated segment, and the rings between the queues of a port.

use crate::frames::{burst, envelope, pattern, segment};
use arena::Arena;
use base::{CoreId, Monotonic};
use packet::{Arp, Flow, Mac, Offloads, OutgoingFrame, PayloadPiece, Seq, TcpFlags, TcpHeader};
use pollux_port::{Port, SegmentFaults, SimCard, SimSegment};
use std::net::SocketAddr;
use std::time::Duration;

const CLIENT: (Mac, &str) = (Mac([2, 0, 0, 0, 0, 1]), "10.0.0.1");
const SERVER: (Mac, &str) = (Mac([2, 0, 0, 0, 0, 2]), "10.0.0.2");
const START: Monotonic = Monotonic::ZERO;
const MILLISECOND: Duration = Duration::from_millis(1);
const LATER: Monotonic = Monotonic(1_000_000_000);

fn pair(seed: u64, faults: SegmentFaults, server: SimCard) -> (SimSegment, Box<dyn Port>, Vec<Box<dyn Port>>) {
    let network = SimSegment::new(seed, faults);
    let (client, server) = (network.attach(SimCard::plain(CLIENT.0)).remove(0), network.attach(server));
    (network, client, server)
}

fn send(client: &mut dyn Port, source_ports: std::ops::Range<u16>) {
    for source_port in source_ports {
        let header = TcpHeader { source_port, destination_port: 9092, ..TcpHeader::default() };
        assert!(client.send(&envelope(CLIENT, SERVER).tcp(&header, &[]).frame(&[])));
        client.flush(START);
    }
}

fn drain(port: &mut dyn Port) -> Vec<(Vec<u8>, bool)> {
    let mut frames = Vec::new();
    while port.next_deadline().is_some() {
        frames.extend(burst(port, LATER));
    }
    frames
}

#[test]
fn each_fault_happens_and_the_seed_repeats_it() {
    let (loss, duplication, corruption, reordering) = (0.1, 0.1, 0.1, 0.1);
    let (delay, reordering_delay) = (MILLISECOND, MILLISECOND);
    let faults = SegmentFaults { loss, duplication, corruption, reordering, reordering_delay, delay, wrong_queue: 0.0 };
    let run = |seed| {
        let (network, mut client, mut server) = pair(seed, faults, SimCard::plain(SERVER.0));
        send(&mut *client, 0..1000);
        assert_eq!((server[0].receive(START, 1), server[0].next_deadline()), (0, Some(START + delay)));
        (drain(&mut *server[0]), network.counts())
    };
    let (frames, counts) = run(1);
    for count in [counts.lost, counts.duplicated, counts.corrupted, counts.reordered] {
        assert!((60..140).contains(&count), "{counts:?}");
    }
    assert_eq!(frames.len() as u64, 1000 - counts.lost + counts.duplicated);
    let valid: Vec<u16> = frames.iter().filter_map(segment).map(|(header, _)| header.source_port).collect();
    assert!(valid.len() as u64 == frames.len() as u64 - counts.corrupted && !valid.is_sorted());
    assert!(run(1).0 == frames && run(2).0 != frames);
}

#[test]
fn a_card_cuts_a_segment_and_releases_its_payload_late() {
    let offloads = Offloads { checksum: true, segmentation: true };
    let card = SimCard { offloads, transmit_ring: 1, release_delay: MILLISECOND, ..SimCard::plain(SERVER.0) };
    let (_, mut client, mut server) = pair(1, SegmentFaults::default(), card);
    let (arena, server) = (Arena::heap(CoreId(0), 1 << 20), &mut server[0]);
    let buffer = arena.copy(&pattern(2500)).unwrap();
    let payload = [PayloadPiece::Shared(&buffer, 0..2500)];
    let header = TcpHeader { seq: Seq(7), flags: TcpFlags::ACK | TcpFlags::FIN, ..TcpHeader::default() };
    let headers = envelope(SERVER, CLIENT).tcp_offloaded(&header, &payload, Some(1000));
    assert!(server.send(&headers.frame(&payload)) && !server.send(&headers.frame(&payload)));
    drop(buffer);
    server.flush(START);
    let frames = drain(&mut *client);
    let segments: Vec<_> = frames.iter().filter_map(segment).collect();
    let places: Vec<_> = segments.iter().map(|(header, _)| (header.seq.0, header.flags.has(TcpFlags::FIN))).collect();
    assert_eq!(places, [(7, false), (1007, false), (2007, true)]);
    assert_eq!(segments.iter().flat_map(|(_, payload)| payload.to_vec()).collect::<Vec<_>>(), pattern(2500));
    assert!(server.held_bytes() == 2500 && arena.used_bytes() > 0);
    server.flush(server.next_deadline().unwrap());
    assert_eq!((server.held_bytes(), arena.used_bytes()), (0, 0));
}

#[test]
fn nothing_arrives_while_the_link_is_down_or_at_a_replaced_card() {
    let (network, mut client, mut server) = pair(1, SegmentFaults::default(), SimCard::plain(SERVER.0));
    network.set_link(SERVER.0, false);
    send(&mut *client, 0..1);
    assert!(!server[0].is_link_up() && drain(&mut *server[0]).is_empty());
    let mut successor = network.attach(SimCard::plain(SERVER.0));
    network.set_link(SERVER.0, true);
    send(&mut *client, 0..1);
    assert_eq!((drain(&mut *server[0]).len(), drain(&mut *successor[0]).len()), (0, 1));
}

#[test]
fn each_segment_reaches_its_owner_and_arp_reaches_every_core() {
    for (has_rss, wrong_queue) in [(true, 0.0), (true, 0.5), (false, 0.0)] {
        let card = SimCard { queues: 3, has_rss, ..SimCard::plain(SERVER.0) };
        let (_, mut client, mut server) = pair(1, SegmentFaults { wrong_queue, ..SegmentFaults::default() }, card);
        send(&mut *client, 0..300);
        let (sender, target) = (CLIENT.1.parse().unwrap(), SERVER.1.parse().unwrap());
        let arp = Arp { is_request: true, sender_mac: CLIENT.0, sender, target_mac: Mac::default(), target };
        assert!(client.send(&OutgoingFrame::whole(&arp.frame(Mac::BROADCAST, None))));
        client.flush(START);
        let mut seen = vec![Vec::new(); 3];
        (0..6).for_each(|turn| seen[turn % 3].extend(drain(&mut *server[turn % 3])));
        for (port, frames) in server.iter().zip(&seen) {
            let flow = |port| Flow { local: (target, 9092).into(), remote: SocketAddr::from((sender, port)) };
            let mut ports: Vec<u16> = frames.iter().filter_map(segment).map(|(header, _)| header.source_port).collect();
            ports.sort_unstable();
            assert_eq!(ports, (0..300).filter(|source| port.owns(&flow(*source))).collect::<Vec<_>>());
            assert_eq!(frames.len(), ports.len() + 1);
        }
        assert_eq!(seen.concat().len(), 303);
        let passed: u64 = server.iter().map(|port| port.counts().passed).sum();
        assert_eq!(passed == 0, has_rss && wrong_queue == 0.0);
    }
}

#[test]
fn a_full_ring_drops_and_counts_and_a_used_ring_allocates_nothing() {
    let card = SimCard { queues: 2, mtu: 9000, ..SimCard::plain(SERVER.0) };
    let (_, mut client, mut server) = pair(1, SegmentFaults::default(), card);
    let mut round = |server: &mut [Box<dyn Port>]| {
        send(&mut *client, 0..6000);
        let mut seen = 0;
        let allocations = allocation_counter::measure(|| {
            for index in [0, 1, 0] {
                while server[index].next_deadline().is_some() {
                    seen += server[index].receive(LATER, 32) as u64;
                    server[index].release();
                }
            }
        });
        (seen, allocations.count_total)
    };
    let (seen, _) = round(&mut server);
    let dropped: u64 = server.iter().map(|port| port.counts().ring_drops).sum();
    assert!(dropped > 0 && seen + dropped == 6000, "{seen} and {dropped}");
    assert_eq!(round(&mut server), (seen, 0));
}

//! Loss, floods and crowds. The clock is virtual, so the times are the same on every machine.

use super::host::{Equipment, MIB, address};
use super::pair::{CLIENT, Pair, SERVER, SERVER_PORT};
use super::stream::Direction;
use base::{CongestionControl, Random};
use packet::{Envelope, Mac, Offloads, Seq, TcpFlags, TcpHeader, TcpOptions};
use port::{SegmentFaults, SimCard};
use std::time::Duration;

const DELAY: Duration = Duration::from_micros(50);
const BYTES_PER_SECOND: u64 = 1_250_000_000;
const PATIENCE: Duration = Duration::from_secs(60);

/// Two hosts with cards of 10 Gbit/s.
fn fast_pair(seed: u64, loss: f64, congestion_control: CongestionControl) -> Pair {
    let [client, server] = [CLIENT, SERVER].map(|host| {
        let mut equipment = Equipment::plain(host);
        equipment.card.bytes_per_second = Some(BYTES_PER_SECOND);
        equipment.card.offloads = Offloads { checksum: true, segmentation: true };
        equipment.options.congestion_control = congestion_control;
        equipment
    });
    Pair::new(seed, SegmentFaults { loss, delay: DELAY, ..SegmentFaults::default() }, client, server)
}

/// How long a new connection takes to fetch so many bytes. Other connections may stay open.
fn fetch(pair: &mut Pair, bytes: usize, others: usize) -> Duration {
    pair.connect(false, Direction::prompt(100), Direction::prompt(bytes));
    pair.run_until_left(others, PATIENCE)
}

#[test]
fn without_loss_a_connection_fills_the_link() {
    let mut pair = fast_pair(1, 0.0, CongestionControl::Cubic);
    let rate = (20 * MIB) as f64 / fetch(&mut pair, 20 * MIB, 0).as_secs_f64();
    assert!(rate > 0.9 * BYTES_PER_SECOND as f64, "{rate:.0} bytes a second");
    assert_eq!(pair.counts().map(|counts| counts.retransmissions), [0, 0]);
    pair.finish();
}

/// Mathis and others give the goodput of Reno as 1.22 MSS / (RTT * sqrt(loss)). One timeout would take longer than the
/// whole transfer.
#[test]
fn with_loss_the_goodput_is_at_least_half_of_what_theory_gives() {
    for congestion_control in [CongestionControl::Cubic, CongestionControl::NewReno] {
        for loss in [0.001, 0.01] {
            let mut pair = fast_pair(2, 0.0, congestion_control);
            // A lost SYN would cost a second.
            pair.connect(false, Direction::prompt(100), Direction::prompt(20 * MIB));
            pair.run_for(10 * DELAY);
            pair.segment().set_faults(SegmentFaults { loss, delay: DELAY, ..SegmentFaults::default() });
            let rate = (20 * MIB) as f64 / pair.run_until_left(0, PATIENCE).as_secs_f64();
            let ratio = rate / (1.22 * 1448.0 / (2.0 * DELAY.as_secs_f64() * loss.sqrt()));
            let (lost, [_, server]) = (pair.segment().counts().lost, pair.counts());
            println!("{congestion_control:?}, loss {loss}: {ratio:.2} of theory, {lost} frames lost, {server:?}");
            assert!(ratio > 0.5 && server.retransmissions <= lost + lost / 10);
            pair.finish();
        }
    }
}

#[test]
fn a_syn_flood_neither_delays_a_client_nor_takes_memory() {
    let mut pair = fast_pair(3, 0.0, CongestionControl::Cubic);
    let alone = fetch(&mut pair, 100_000, 0);
    let (server, mac) = (Equipment::plain(SERVER), Mac([2, 0, 0, 0, 0, 66]));
    // The flood has a million SYNs a second, and goes on for longer than the client needs.
    let card = SimCard { transmit_ring: 30_000, bytes_per_second: Some(BYTES_PER_SECOND / 20), ..SimCard::plain(mac) };
    let (mut attacker, mut random) = (pair.segment().attach(card).remove(0), Random::from_seed(3));
    for _ in 0..card.transmit_ring {
        let [a, b, c, d, e, ..] = random.next_u64().to_le_bytes();
        let (source, destination) = ([10, a | 1, b & 127, c].into(), address(SERVER, false));
        let envelope = Envelope { source_mac: mac, destination_mac: server.card.mac, vlan: None, source, destination };
        let header = TcpHeader {
            source_port: u16::from_le_bytes([d, e]),
            destination_port: SERVER_PORT,
            seq: Seq(random.next_u64() as u32),
            flags: TcpFlags::SYN,
            options: TcpOptions { mss: Some(1460), ..TcpOptions::default() },
            ..TcpHeader::default()
        };
        assert!(attacker.send(&envelope.tcp(&header, &[]).frame(&[])));
    }
    attacker.flush(pair.now());
    pair.run_for(Duration::from_millis(2));
    for _ in 0..10 {
        let flooded = fetch(&mut pair, 100_000, 0);
        assert!(flooded < 2 * alone, "{flooded:?} against {alone:?}");
    }
    let [_, during] = pair.counts();
    pair.run_for(Duration::from_millis(100));
    let [_, after] = pair.counts();
    assert!(during.cookies_sent > 1000 && after.cookies_sent > during.cookies_sent, "the flood covered the transfers");
    assert!(after.connections as usize <= server.options.backlog + 11, "{after:?}");
    pair.finish();
}

#[test]
fn ten_thousand_idle_connections_cost_no_frames_and_no_buffers() {
    const IDLE: usize = 10_000;
    let mut pair = fast_pair(4, 0.0, CongestionControl::Cubic);
    let alone = fetch(&mut pair, MIB, 0);
    let late = Direction { writes_from: pair.now() + Duration::from_secs(3600), ..Direction::prompt(300) };
    for _ in 0..IDLE / 100 {
        (0..100).for_each(|number| pair.connect(number % 2 == 0, late, late));
        pair.run_for(Duration::from_millis(1));
    }
    pair.run_for(Duration::from_secs(100));
    let before = (pair.segment().counts().frames, pair.wakeups());
    pair.run_for(Duration::from_secs(3000));
    assert_eq!((pair.segment().counts().frames, pair.wakeups()), before);
    let held =
        pair.counts().map(|counts| (counts.connections as usize, counts.waiting_bytes, counts.unacknowledged_bytes));
    assert_eq!(held, [(IDLE, 0, 0); 2]);
    let crowded = fetch(&mut pair, MIB, IDLE);
    assert!(crowded <= alone, "{crowded:?} against {alone:?}");
    pair.run_until_left(0, Duration::from_secs(600));
    pair.finish();
}

#[test]
fn five_hundred_readers_that_pause_do_not_stop_another() {
    let mut pair = fast_pair(5, 0.0, CongestionControl::Cubic);
    let paused = Direction { reads_from: pair.now() + Duration::from_secs(20), ..Direction::prompt(40_000) };
    for _ in 0..5 {
        (0..100).for_each(|_| pair.connect(false, paused, Direction::prompt(0)));
        pair.run_for(Duration::from_millis(100));
    }
    assert!(
        pair.counts()[1].waiting_bytes as usize > 2 * MIB,
        "the paused streams have taken their part of the budget"
    );
    pair.connect(false, Direction::prompt(MIB), Direction::prompt(0));
    pair.run_until_left(500, Duration::from_millis(100));
    pair.run_until_left(0, PATIENCE);
    pair.finish();
}

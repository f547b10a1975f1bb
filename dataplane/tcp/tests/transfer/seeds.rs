//! Transfers whose network, cards, stacks and applications a seed chooses. `POLLUX_TCP_SEEDS` sets how many seeds run,
//! and `POLLUX_TCP_FIRST` the first one.

use super::host::{Equipment, MIB};
use super::pair::{CLIENT, Pair, SERVER};
use super::stream::{Direction, Pace};
use base::{CongestionControl, Monotonic, Random, SortedMap};
use packet::Offloads;
use port::{SegmentFaults, SimCard};
use std::panic::catch_unwind;
use std::time::Duration;

const SEEDS: u64 = 150;

pub fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

fn some_faults(random: &mut Random) -> SegmentFaults {
    let mut rate = || pick(random, &[0.0, 0.0, 0.001, 0.01, 0.05]);
    SegmentFaults {
        loss: rate(),
        duplication: 2.0 * rate(),
        corruption: rate() / 2.0,
        reordering: 5.0 * rate(),
        reordering_delay: Duration::from_micros(pick(random, &[20, 2000, 300_000])),
        delay: Duration::from_micros(pick(random, &[0, 50, 1000, 40_000])),
        wrong_queue: 0.0,
    }
}

fn some_equipment(random: &mut Random, host: u8, vlan: Option<u16>) -> Equipment {
    let Equipment { card, mut options } = Equipment::plain(host);
    let (checksum, segmentation) = pick(random, &[(false, false), (true, false), (true, true)]);
    let card = SimCard {
        mtu: pick(random, &[1280, 1500, 1500, 9000]),
        offloads: Offloads { checksum, segmentation },
        transmit_ring: pick(random, &[4, 64, 1024]),
        receive_ring: pick(random, &[64, 4096]),
        release_delay: Duration::from_micros(pick(random, &[0, 0, 30])),
        bytes_per_second: pick(random, &[None, Some(125_000_000), Some(1_250_000_000)]),
        ..card
    };
    (options.vlan, options.secret[0]) = (vlan, random.next_u64() as u8);
    options.congestion_control = pick(random, &[CongestionControl::Cubic, CongestionControl::NewReno]);
    options.receive_buffer = pick(random, &[4096, 65_536, MIB, MIB]);
    options.send_buffer = pick(random, &[4096, 65_536, MIB, MIB]);
    options.receive_budget = pick(random, &[32_768, 262_144, 4 * MIB]);
    options.send_budget = pick(random, &[16_384, 4 * MIB]);
    Equipment { card, options }
}

fn some_direction(random: &mut Random, now: Monotonic, bytes_max: u64) -> Direction {
    let bytes_max = pick(random, &[1, 3000, bytes_max, bytes_max]);
    let bytes = random.below(bytes_max) as usize;
    let mut pace = || {
        let (calls, pause_max) = (pick(random, &[10, 100]), Duration::from_micros(pick(random, &[0, 100, 20_000])));
        pick(random, &[Pace::PROMPT, Pace { bytes_max: 1 + bytes / calls, pause_max }])
    };
    let (writer, reader) = (pace(), pace());
    let mut start = || now + Duration::from_millis(pick(random, &[0, 0, 0, 300, 5000]));
    Direction {
        bytes,
        writer,
        reader,
        writes_from: start(),
        reads_from: start(),
        origin: random.below(1 << 20) as usize,
    }
}

/// Returns how often each kind of event has occurred.
fn run_seed(seed: u64) -> [(&'static str, u64); 10] {
    let random = &mut Random::from_seed(seed);
    let vlan = pick(random, &[None, None, Some(7)]);
    let (client, server) = (some_equipment(random, CLIENT, vlan), some_equipment(random, SERVER, vlan));
    let server_mac = server.card.mac;
    let mut pair = Pair::new(seed, some_faults(random), client, server);
    let connections = pick(random, &[1, 1, 3, 40]);
    for _ in 0..connections {
        let [up, down] = [(); 2].map(|()| some_direction(random, pair.now(), 2_000_000 / connections));
        pair.connect(random.chance(1, 2), up, down);
    }
    if random.chance(1, 4) {
        pair.run_for(Duration::from_micros(pick(random, &[300, 5000, 400_000])));
        pair.segment().set_link(server_mac, false);
        pair.run_for(Duration::from_millis(random.below(1500)));
        pair.segment().set_link(server_mac, true);
    }
    pair.run_until_left(0, Duration::from_secs(900));
    let (frames, [client, server]) = (pair.segment().counts(), pair.counts());
    pair.finish();
    [
        ("frames", frames.frames),
        ("lost", frames.lost),
        ("duplicated", frames.duplicated),
        ("reordered", frames.reordered),
        ("found damaged", client.invalid_frames + server.invalid_frames),
        ("joined", client.joined_segments + server.joined_segments),
        ("retransmissions", client.retransmissions + server.retransmissions),
        ("timeouts", client.timeouts + server.timeouts),
        ("dropped for memory", client.memory_drops + server.memory_drops),
        ("late bytes copied", client.late_bytes_copied + server.late_bytes_copied),
    ]
}

#[test]
fn every_byte_arrives_and_nothing_is_left() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect(name));
    let (first, count) = (number("POLLUX_TCP_FIRST", 1), number("POLLUX_TCP_SEEDS", SEEDS));
    let (mut failed, mut totals) = (Vec::new(), SortedMap::<_, u64>::new());
    for seed in first..first + count {
        match catch_unwind(|| run_seed(seed)) {
            Ok(counts) => counts.into_iter().for_each(|(name, count)| *totals.entry(name).or_default() += count),
            Err(_) => failed.push(seed),
        }
    }
    println!("{count} seeds from {first}: {totals:?}");
    assert!(failed.is_empty(), "POLLUX_TCP_FIRST=N POLLUX_TCP_SEEDS=1 repeats these: {failed:?}");
    assert!(count < SEEDS || totals.values().all(|total| *total > 0), "some faults never occurred");
}

#[test]
fn a_seed_repeats_exactly() {
    assert_eq!(run_seed(3), run_seed(3));
}

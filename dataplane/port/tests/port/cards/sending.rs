//! Chains of buffers, the memory that a card reads in place, and when a queue gets that back.

use super::fake_cards::DRIVERS;
use super::{Bench, MILLISECOND, Setup, on_each};
use crate::conversation::{ADDRESSES, Connection};
use crate::frames::pattern;
use base::DmaAddresses;
use packet::PayloadPiece::{Borrowed, Shared};
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// The most payload that the TCP puts into one frame.
const LONGEST: usize = 65_000;
const HUGEPAGE: usize = 2 << 20;
/// gve gets each frame as one copy.
const READING_IN_PLACE: [&str; 5] = ["bnxt", "mlx5", "ice", "iavf", "ena"];

#[test]
fn each_card_sends_the_longest_chains() {
    on_each(&[DRIVERS.map(Setup::of), DRIVERS.map(Setup::jumbo)].concat(), |mut bench| {
        let cuts = bench.ports[0].facts().offloads.segmentation;
        assert!(cuts || ["ena", "gve"].contains(&bench.setup.driver), "the card cuts no segments");
        let buffer = bench.arena.copy(&pattern(LONGEST)).unwrap();
        let mut connection = Connection::open(&mut bench.ports, ADDRESSES[0], 1000);
        // A fetch response has a short header and a batch for each partition.
        for partitions in 1..=16_usize {
            for len in [2048, 3990] {
                let partition = |index| [Shared(&buffer, index * len..(index + 1) * len), Borrowed(&buffer[..42])];
                connection.deliver(&(0..partitions).flat_map(partition).collect::<Vec<_>>());
            }
        }
        connection.deliver(&[Shared(&buffer, 0..LONGEST)]);
        // These frames begin at each place in a group of 32 descriptors.
        for _ in 0..32 {
            connection.deliver(&[Borrowed(&buffer)]);
        }
        assert_eq!(connection.port().counts().send_errors, 0);
        drop(buffer);
        bench.assert_memory_returns();
    });
}

/// Changes the bytes behind the port's back, after the driver has taken them.
fn assert_reads_in_place(mut bench: Bench) {
    let buffer = bench.arena.copy(&[1; 4095]).unwrap();
    let mut connection = Connection::open(&mut bench.ports, ADDRESSES[0], 1000);
    connection.send(&[Shared(&buffer, 0..2048), Shared(&buffer, 2048..4095)]);
    let memory = std::fs::File::options().write(true).open("/proc/self/mem").unwrap();
    memory.write_all_at(&[2; 4095], buffer.as_ptr().addr() as u64).unwrap();
    drop(buffer);
    assert!(connection.port().held_bytes() == 2048 && bench.arena.used_bytes() > 0);
    connection.expect(&[vec![2; 2048], vec![1; 2047]].concat());
    bench.assert_memory_returns();
}

#[test]
fn a_long_piece_is_read_in_place_and_then_released() {
    on_each(&READING_IN_PLACE.map(Setup::jumbo), assert_reads_in_place);
}

#[test]
fn a_card_reads_in_place_beside_a_drive() {
    on_each(&["mlx5", "ice"].map(|driver| Setup { has_drive: true, ..Setup::of(driver) }), assert_reads_in_place);
}

#[test]
fn a_busy_queue_keeps_sending_in_place() {
    const FRAMES: usize = 300;
    on_each(&READING_IN_PLACE.map(Setup::jumbo), |mut bench| {
        let buffer = bench.arena.copy(&pattern(LONGEST)).unwrap();
        let mut connection = Connection::open(&mut bench.ports, ADDRESSES[0], 1000);
        for _ in 0..FRAMES {
            connection.now = connection.now + Duration::from_micros(20);
            connection.deliver(&[Shared(&buffer, 0..LONGEST)]);
        }
        assert_eq!(connection.port().counts().external_bytes as usize / LONGEST, FRAMES, "frames without a copy");
        drop(buffer);
        bench.assert_memory_returns();
    });
}

/// Intel's cleanup goes wrong if exactly 31 descriptors are in use. Each of these frames takes three.
#[test]
fn a_pause_is_safe_at_each_place_of_the_ring() {
    on_each(&["ice", "iavf"].map(Setup::of), |mut bench| {
        let buffer = bench.arena.copy(&pattern(4096)).unwrap();
        let mut connection = Connection::open(&mut bench.ports, ADDRESSES[0], 1000);
        for _ in 0..500 {
            connection.send(&[Shared(&buffer, 0..4096)]);
            let later = connection.now + 2 * MILLISECOND;
            connection.port().flush(later);
            connection.now = later;
            connection.expect(&buffer);
        }
    });
}

#[test]
fn physical_addresses_follow_the_pages() {
    let physical = |driver| Setup { dma: DmaAddresses::Physical, ..Setup::jumbo(driver) };
    on_each(&["ena", "mlx5", "iavf"].map(physical), |mut bench| {
        let buffer = bench.arena.copy(&pattern(HUGEPAGE + 2 * LONGEST)).unwrap();
        let start = buffer.as_ptr().addr();
        let edge = (start + LONGEST).next_multiple_of(HUGEPAGE) - start;
        let mut connection = Connection::open(&mut bench.ports, ADDRESSES[0], 1000);
        connection.deliver(&[Shared(&buffer, edge - 4000..edge), Shared(&buffer, edge..edge + 4000)]);
        assert_eq!(connection.port().counts().external_bytes, 8000);
        for across in [edge - 4000..edge + 1, edge - 1..edge + 4000, edge - 30_000..edge + 30_000] {
            connection.deliver(&[Shared(&buffer, across)]);
        }
    });
}

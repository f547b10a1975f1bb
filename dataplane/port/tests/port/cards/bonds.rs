//! Bonds of two different cards. Their wires meet in a bridge of the kernel.

use super::fake_cards::{FakeCard, Order};
use super::{plug_in, with_fake_cards};
use crate::bond::{BRIDGE_PROBE, add_bridge, bond_options, place_of, states};
use crate::conversation::{ADDRESSES, Connection, NOW, configure_kernel};
use crate::devices::open;
use crate::frames::{burst, pattern};
use crate::namespace::{can_run, case_number, shell, wait_for};
use arena::Arena;
use base::{DmaAddresses, Monotonic};
use packet::{Mac, PayloadPiece};
use pollux_port::MemberState::{Backup, Carrying, Lost, NoLink};
use pollux_port::{BondMode, LacpRate, MemberState, OpenPorts, Port, PortLoss};
use std::time::Duration;

fn on_each_pair(pairs: &[[&'static str; 2]], test: impl FnOnce([&str; 2], [FakeCard; 2])) {
    if case_number().is_some() || can_run(BRIDGE_PROBE) {
        with_fake_cards(pairs, |drivers| {
            shell("for wire in wire0 wire1; do ip tuntap add $wire mode tap; ip link set $wire mtu 9000; done");
            add_bridge();
            test(*drivers, [plug_in(drivers[0], "wire0"), plug_in(drivers[1], "wire1")]);
        });
    }
}

struct Bench {
    ports: Vec<Box<dyn Port>>,
    arena: Arena,
    now: Monotonic,
}

impl Bench {
    fn active_backup(cards: &[FakeCard; 2], cores: usize) -> Bench {
        let devices = cards.each_ref().map(|card| card.address.as_str());
        let (mut ports, arena) = open(&[bond_options(BondMode::ActiveBackup, &devices, 9000)], cores);
        configure_kernel(&mut ports);
        let mut bench = Bench { ports, arena, now: NOW };
        bench.await_states([Carrying, Backup]);
        bench
    }

    fn turn(&mut self, step: Duration) {
        self.now = self.now + step;
        for port in &mut self.ports {
            burst(&mut **port, self.now);
            port.flush(self.now);
        }
    }

    fn await_states(&mut self, expected: [MemberState; 2]) {
        wait_for("the states of the members", || {
            self.turn(Duration::from_millis(10));
            (states(&*self.ports[0]) == expected).then_some(())
        });
    }

    /// Twelve connections send pieces that a card reads in place, and hear an answer.
    fn converse(&mut self, first_port: u16) {
        let buffer = self.arena.copy(&pattern(30_000)).unwrap();
        for (source_port, addresses) in (first_port..first_port + 12).zip(ADDRESSES.iter().cycle()) {
            let mut connection = Connection::open(&mut self.ports, *addresses, source_port);
            connection.deliver(&[PayloadPiece::Shared(&buffer, 0..buffer.len())]);
            connection.hear(&buffer);
        }
    }
}

/// The cards begin with different keys and MAC addresses. Their tables differ in length, ENA has no offloads for IPv6,
/// and mlx5 reads only memory that was mapped for it.
#[test]
fn the_second_card_takes_over_with_the_address_the_rss_and_the_memory_of_the_first() {
    on_each_pair(&[["bnxt", "ice"], ["ice", "mlx5"], ["ena", "iavf"]], |drivers, cards| {
        let mut bench = Bench::active_backup(&cards, 2);
        assert_eq!(bench.ports[0].facts().offloads.checksum, drivers[0] != "ena");
        bench.converse(1000);
        cards[0].order(Order::Remove);
        shell("ip link set wire0 down");
        bench.await_states([Lost(PortLoss::Removed), Carrying]);
        let sent_in_place = |bench: &Bench| bench.ports.iter().map(|port| port.counts().external_bytes).sum::<u64>();
        let before = sent_in_place(&bench);
        bench.converse(2000);
        assert!(sent_in_place(&bench) > before);
        assert!(bench.ports.iter().all(|port| port.counts().passed == 0), "the RSS of a card disagrees");
        assert!(bench.ports.iter().all(|port| port.loss().is_none()));
        cards[1].order(Order::Remove);
        wait_for("the loss of the port", || bench.ports.iter().all(|port| port.loss().is_some()).then_some(()));
    });
}

/// The first card fails, and later the second loses its link. A start would fail without a card that was removed.
#[test]
fn a_bond_that_carries_nothing_is_lost_if_a_restart_brings_a_member_back() {
    on_each_pair(&[["bnxt", "ice"], ["mlx5", "ice"]], |drivers, cards| {
        let (order, loss, expected) = match drivers[0] {
            "bnxt" => (Order::Reset, PortLoss::Reset, Some(PortLoss::Reset)),
            _ => (Order::Remove, PortLoss::Removed, None),
        };
        let mut bench = Bench::active_backup(&cards, 2);
        let losses_after = |bench: &mut Bench, seconds: u32| {
            (0..seconds).for_each(|_| bench.turn(Duration::from_secs(1)));
            [bench.ports[0].loss(), bench.ports[1].loss()]
        };
        cards[0].order(order);
        bench.await_states([Lost(loss), Carrying]);
        assert_eq!(losses_after(&mut bench, 10), [None; 2]);
        shell("ip link set wire1 down");
        bench.await_states([Lost(loss), NoLink]);
        assert_eq!(losses_after(&mut bench, 4), [None; 2]);
        assert_eq!(losses_after(&mut bench, 1), [expected; 2]);
    });
}

#[test]
fn a_dead_member_does_not_keep_the_only_oversized_buffer() {
    on_each_pair(&[["bnxt", "ice"]], |_, cards| {
        let mut bench = Bench::active_backup(&cards, 1);
        let buffer = bench.arena.allocate_oversized(8000).unwrap().freeze();
        let mut connection = Connection::open(&mut bench.ports, ADDRESSES[0], 1000);
        cards[0].order(Order::Stall);
        connection.send(&[PayloadPiece::Shared(&buffer, 0..8000)]);
        drop(buffer);
        cards[0].order(Order::Remove);
        bench.await_states([Lost(PortLoss::Removed), Carrying]);
        assert!(bench.arena.allocate_oversized(8000).is_some());
    });
}

/// A card of Intel sends fillers for ever. They must not draw the bond's frames to the backup.
#[test]
fn the_fillers_of_the_backup_come_from_another_address() {
    on_each_pair(&[["bnxt", "ice"]], |_, cards| {
        let mut bench = Bench::active_backup(&cards, 1);
        let mac = bench.ports[0].facts().mac;
        let mut alias = mac.0;
        alias[0] ^= 4;
        wait_for("the fillers", || {
            (0..10).for_each(|_| bench.turn(Duration::from_millis(100)));
            place_of(Mac(alias)).filter(|place| place == "wire1")
        });
        wait_for("the bridge to learn", || {
            bench.turn(Duration::from_millis(100));
            place_of(mac).filter(|place| place == "wire0")
        });
        shell("ip link set wire0 down");
        bench.await_states([NoLink, Carrying]);
    });
}

#[test]
fn a_second_card_with_a_fixed_address_is_refused() {
    on_each_pair(&[["bnxt", "ena"]], |_, [first, second]| {
        let options = bond_options(BondMode::ActiveBackup, &[&first.address, &second.address], 1500);
        let refusal = OpenPorts::open(&[options], 1, &[], DmaAddresses::Virtual).unwrap_err().to_string();
        assert!(refusal.contains(&second.address) && refusal.contains("change its MAC address"), "{refusal}");
    });
}

/// Each card is a bond of its own, and the bridge passes LACP between them. The virtual function ignores all-multicast.
#[test]
fn lacp_passes_the_multicast_filter_of_a_card() {
    on_each_pair(&[["iavf", "ice"]], |_, cards| {
        shell("for wire in wire0 wire1; do ip link set $wire type bridge_slave group_fwd_mask 4; done");
        let (ports, arena) =
            open(&cards.map(|card| bond_options(BondMode::Lacp(LacpRate::Slow), &[&card.address], 1500)), 1);
        let mut bench = Bench { ports, arena, now: NOW };
        wait_for("the agreement", || {
            bench.turn(Duration::from_millis(10));
            bench.ports.iter().all(|port| states(&**port) == [Carrying]).then_some(())
        });
    });
}

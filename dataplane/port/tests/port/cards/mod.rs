//! The port `dpdk` on the fake cards of `tests/cards` at the root of the repository.

mod bonds;
#[path = "../../../../../tests/cards/fake_cards.rs"]
mod fake_cards;
mod faults;
mod receiving;
mod sending;

use crate::conversation::{ADDRESSES, NOW, configure_kernel, options};
use crate::frames::burst;
use crate::namespace::{TAP_PROBE, can_run, case_number, run_inside, shell, test_name};
use arena::{Arena, ArenaSize};
use base::{CoreId, DmaAddresses, Monotonic};
use fake_cards::{BUS, FakeCard, can_preload, environment};
use pollux_port::{OpenPorts, Port};
use std::path::Path;
use std::time::Duration;

const DRIVE: &str = "face:ff:00.0";
const MILLISECOND: Duration = Duration::from_millis(1);

/// One case of a test.
#[derive(Clone, Copy, Debug)]
struct Setup {
    driver: &'static str,
    mtu: u16,
    queues: usize,
    has_ipv6: bool,
    /// IPv6 addresses that follow the usual one.
    more_addresses: u16,
    has_drive: bool,
    joins: bool,
    dma: DmaAddresses,
}

impl Setup {
    fn of(driver: &'static str) -> Setup {
        let dma = DmaAddresses::Virtual;
        Setup { driver, mtu: 1500, queues: 1, has_ipv6: false, more_addresses: 0, has_drive: false, joins: false, dma }
    }

    fn jumbo(driver: &'static str) -> Setup {
        Setup { mtu: 9000, ..Setup::of(driver) }
    }
}

fn plug_in(driver: &str, wire: &str) -> FakeCard {
    FakeCard::plug_in(Path::new(&std::env::var_os(BUS).unwrap()), driver, wire)
}

/// An open port on a fake card, whose wire leads to the kernel.
struct Bench {
    setup: Setup,
    card: FakeCard,
    ports: Vec<Box<dyn Port>>,
    /// Is registered with the card.
    arena: Arena,
}

impl Bench {
    fn open(setup: Setup) -> Bench {
        shell(&format!("ip tuntap add kernel mode tap; ip link set kernel mtu {} up", setup.mtu));
        let card = plug_in(setup.driver, "kernel");
        let mut options = options(&card.address, setup.mtu);
        options.addresses.truncate(if setup.has_ipv6 { ADDRESSES.len() } else { 1 });
        let another = |number| std::net::IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 1, number]);
        options.addresses.extend((0..setup.more_addresses).map(another));
        options.large_receive_offload = setup.joins;
        let open =
            OpenPorts::open(&[options], setup.queues, setup.has_drive.then_some(DRIVE).as_slice(), setup.dma).unwrap();
        let size = ArenaSize { bytes: 8 << 20, oversized_max: 1 };
        let arena = Arena::for_device(CoreId(0), size, open.dma(None)).unwrap();
        let mut ports: Vec<_> = open.into_seeds().into_iter().flatten().map(|seed| seed.start().unwrap()).collect();
        configure_kernel(&mut ports);
        Bench { setup, card, ports, arena }
    }

    /// One turn of each core. The card sends what it was given before.
    fn turn(&mut self, now: Monotonic) {
        for port in &mut self.ports {
            burst(&mut **port, now);
            port.flush(now);
        }
    }

    /// Checks that the quiet queues give all memory back within half a second of their time.
    fn assert_memory_returns(&mut self) {
        let start = NOW + Duration::from_secs(1);
        let is_returned = (0..500).any(|turn| {
            self.turn(start + turn * MILLISECOND);
            self.arena.used_bytes() == 0
        });
        assert!(is_returned && self.ports.iter().all(|port| port.held_bytes() == 0), "a quiet queue keeps memory");
    }
}

fn on_each(setups: &[Setup], test: impl FnOnce(Bench)) {
    with_fake_cards(setups, |setup| test(Bench::open(*setup)));
}

/// Runs the test for each setup, in a process and a network namespace of its own.
fn with_fake_cards<T: std::fmt::Debug>(setups: &[T], test: impl FnOnce(&T)) {
    if let Some(case) = case_number() {
        return test(&setups[case]);
    }
    if !can_preload(&std::env::current_exe().unwrap()) || !can_run(TAP_PROBE) {
        return;
    }
    let bus = std::env::temp_dir().join(format!("pollux-{}-{}", std::process::id(), test_name()));
    let variables = environment(&bus);
    let mut failures = Vec::new();
    for (case, setup) in setups.iter().enumerate() {
        std::fs::create_dir_all(&bus).unwrap();
        failures.extend(run_inside(case, &variables).err().map(|output| format!("{setup:?}: {output}")));
        std::fs::remove_dir_all(&bus).unwrap();
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

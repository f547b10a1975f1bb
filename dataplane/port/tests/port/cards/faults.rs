//! Slow firmware, and cards that stall, reset, vanish or lose their link.

use super::fake_cards::{DRIVERS, Order};
use super::{Bench, MILLISECOND, Setup, on_each};
use crate::conversation::{ADDRESSES, Connection, KERNEL_MAC, NOW, wait_for_link};
use crate::frames::{envelope, pattern};
use crate::namespace::{shell, wait_for};
use packet::{PayloadPiece, TcpHeader};
use pollux_port::{Port, PortLoss};
use std::ops::Range;

/// Sends until neither the driver nor the queue takes a frame.
fn fill(port: &mut dyn Port) {
    let (kernel, ours) = ADDRESSES[0];
    let headers = envelope((port.facts().mac, ours), (KERNEL_MAC, kernel)).tcp(&TcpHeader::default(), &[]);
    while port.send(&headers.frame(&[])) {
        port.flush(NOW);
    }
}

/// Runs the cores through these milliseconds of their time, and returns what the first queue then reports.
fn loss_after(bench: &mut Bench, millis: Range<u32>) -> Option<PortLoss> {
    millis.step_by(50).for_each(|at| bench.turn(NOW + at * MILLISECOND));
    bench.ports[0].loss()
}

/// The fault strikes while the card holds a piece. Each queue must report it.
fn assert_loss(mut bench: Bench, order: Order, expected: PortLoss) {
    let buffer = bench.arena.copy(&pattern(8000)).unwrap();
    Connection::open(&mut bench.ports, ADDRESSES[0], 1000).send(&[PayloadPiece::Shared(&buffer, 0..8000)]);
    assert!(bench.ports.iter().all(|port| port.loss().is_none()));
    bench.card.order(order);
    for queue in 0..bench.ports.len() {
        let loss = wait_for("the loss of the port", || {
            bench.turn(NOW);
            bench.ports[queue].loss()
        });
        assert_eq!(loss, expected);
    }
}

fn two_queues(driver: &'static str) -> Setup {
    Setup { queues: 2, ..Setup::of(driver) }
}

#[test]
fn no_core_waits_for_the_firmware() {
    on_each(&["bnxt", "ice", "iavf"].map(Setup::of), |mut bench| {
        bench.card.order(Order::HoldFirmware);
        wait_for("a question to the firmware", || {
            let is_asked = bench.card.is_firmware_asked();
            bench.turn(NOW);
            assert!(bench.ports[0].is_link_up() && bench.ports[0].counts().missed == 0);
            is_asked.then_some(())
        });
        Connection::open(&mut bench.ports, ADDRESSES[0], 1000).hear(&pattern(5000));
        assert_eq!(bench.ports[0].loss(), None);
        bench.card.order(Order::ReleaseFirmware);
    });
}

#[test]
fn a_reset_is_a_loss() {
    let setups = [two_queues("bnxt"), two_queues("iavf"), Setup::of("ice")];
    on_each(&setups, |bench| assert_loss(bench, Order::Reset, PortLoss::Reset));
}

#[test]
fn the_watchdog_of_ena_notices_a_missing_keep_alive() {
    on_each(&[two_queues("ena")], |bench| assert_loss(bench, Order::Reset, PortLoss::Reset));
}

#[test]
fn a_reset_without_an_event_is_a_loss() {
    on_each(&["bnxt", "ena"].map(two_queues), |bench| assert_loss(bench, Order::UnreportedReset, PortLoss::Reset));
}

#[test]
fn a_removal_is_a_loss() {
    on_each(&["mlx5", "bnxt", "gve"].map(two_queues), |bench| assert_loss(bench, Order::Remove, PortLoss::Removed));
}

#[test]
fn a_queue_that_takes_nothing_for_five_seconds_is_a_loss() {
    on_each(&DRIVERS.map(Setup::of), |mut bench| {
        bench.card.order(Order::Stall);
        fill(&mut *bench.ports[0]);
        assert_eq!(loss_after(&mut bench, 0..4900), None);
        assert_eq!(loss_after(&mut bench, 4900..5500), Some(PortLoss::Stalled));
    });
}

#[test]
fn a_full_queue_outlives_the_loss_of_its_link() {
    on_each(&["mlx5", "ice"].map(Setup::of), |mut bench| {
        shell("ip link set kernel down");
        wait_for_link(&mut bench.ports, false);
        fill(&mut *bench.ports[0]);
        assert_eq!(loss_after(&mut bench, 0..10_000), None);
        shell("ip link set kernel up");
        wait_for_link(&mut bench.ports, true);
        assert_eq!(loss_after(&mut bench, 10_000..20_000), None);
    });
}

/// gve raises no event, and says that its link is up.
#[test]
fn an_idle_port_notices_a_silent_reset() {
    on_each(&[Setup::of("gve")], |mut bench| {
        assert_eq!(loss_after(&mut bench, 0..30_000), None);
        bench.card.order(Order::Reset);
        assert_eq!(loss_after(&mut bench, 30_000..60_000), Some(PortLoss::Stalled));
    });
}

#[test]
fn a_single_frame_is_enough_to_find_a_stall() {
    on_each(&["bnxt", "mlx5", "iavf", "ena"].map(two_queues), |mut bench| {
        bench.card.order(Order::Stall);
        let (kernel, ours) = ADDRESSES[0];
        let port = &mut bench.ports[1];
        let headers = envelope((port.facts().mac, ours), (KERNEL_MAC, kernel)).tcp(&TcpHeader::default(), &[]);
        assert!(port.send(&headers.frame(&[])));
        assert_eq!(loss_after(&mut bench, 0..18_500), Some(PortLoss::Stalled));
    });
}

//! Timeouts and the expiry of transactional ids, with restarts and with clocks that are set.

use crate::common::World;
use crate::common::transactions::{MOMENT, TIMEOUT, TIMEOUT_CHECK, add, init};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::InitProducerIdRequest;

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
const CHECK_INTERVAL: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";
/// A transaction is aborted as soon as its timeout has passed.
const EXACT: (&str, &str) = (CHECK_INTERVAL, "1");
const GONE: &str = "TransactionalIdNotFound";

fn set_clock(world: &mut World, sign: i64, by: Duration) {
    world.now.wall.0 += sign * by.as_millis() as i64;
}

/// The open transaction is aborted after exactly this time.
fn assert_times_out(mut world: World, after: Duration) {
    world.pass(after - MOMENT);
    assert_eq!(world.transaction_state(), "Ongoing");
    world.pass(MOMENT);
    assert_eq!(world.transaction_state(), "CompleteAbort");
}

#[test]
fn the_start_decides_the_timeout_also_after_a_restart() {
    let mut world = World::with_transactions(&[EXACT]);
    let producer = world.begin();
    world.pass(TIMEOUT / 3);
    world.call(3, add(producer, "orders", &[2]));
    world.pass(TIMEOUT / 3);
    assert_times_out(world.restarted(&[EXACT]), TIMEOUT / 3);
    assert_times_out(world, TIMEOUT / 3);
}

#[test]
fn a_clock_that_is_set_does_not_move_a_timeout() {
    for sign in [-1, 1] {
        let mut world = World::with_transactions(&[EXACT]);
        world.begin();
        set_clock(&mut world, sign, DAY);
        if sign < 0 {
            assert_times_out(world.restarted(&[EXACT]), TIMEOUT);
        }
        assert_times_out(world, TIMEOUT);
    }
}

#[test]
fn a_late_transaction_lives_until_the_next_check() {
    for (settings, interval) in [(&[][..], TIMEOUT_CHECK), (&[(CHECK_INTERVAL, "3000")], Duration::from_secs(3))] {
        // The clock of a new world shows 1 s.
        let first_check = interval - Duration::from_secs(1);
        let begin = |world: &mut World| {
            let response = world.call(5, InitProducerIdRequest { transaction_timeout_ms: 100, ..init(None) });
            let producer = (response.producer_id, response.producer_epoch);
            world.call(3, add(producer, "orders", &[0]));
            producer
        };
        let mut world = World::with_transactions(settings);
        let producer = begin(&mut world);
        world.pass(first_check - MOMENT);
        assert_eq!(world.end(producer, true), Ok((producer.0, 1)));

        // A check before the timeout aborts nothing.
        begin(&mut world);
        assert_times_out(world, interval + MOMENT);

        let mut world = World::with_transactions(settings);
        begin(&mut world);
        world.pass(Duration::from_secs(1));
        assert_times_out(world.restarted(settings), first_check - Duration::from_secs(1));
        assert_times_out(world, first_check - Duration::from_secs(1));
    }
}

#[test]
fn a_clock_that_is_set_back_blocks_no_transition() {
    let mut world = World::with_transactions(&[]);
    let producer = world.begin();
    set_clock(&mut world, -1, Duration::from_secs(10));
    world.holding_markers = true;
    let producer = world.end(producer, true).unwrap();
    set_clock(&mut world, -1, Duration::from_secs(10));
    world.holding_markers = false;
    let mut world = world.restarted(&[]);
    assert_eq!(world.transaction_state(), "CompleteCommit");
    set_clock(&mut world, -1, DAY);
    world.call(3, add(producer, "orders", &[0]));
    assert_eq!(world.end(producer, false), Ok((producer.0, 2)));
}

/// The id stays for `time`, and is gone at the check after that.
fn assert_expires(mut world: World, time: Duration) {
    world.pass(time - MOMENT);
    assert_ne!(world.transaction_state(), GONE);
    world.pass(HOUR + MOMENT);
    assert_eq!(world.transaction_state(), GONE);
    assert_eq!(world.restarted(&[]).transaction_state(), GONE);
}

#[test]
fn an_id_expires_seven_days_after_its_last_update_also_across_restarts() {
    let mut world = World::with_transactions(&[]);
    world.init(None).unwrap();
    world.pass(3 * DAY);
    world.init(None).unwrap();
    world.pass(2 * DAY);
    assert_expires(world.restarted(&[]), 5 * DAY);
    assert_expires(world, 5 * DAY);
}

#[test]
fn a_clock_that_jumps_expires_no_id_early() {
    let mut world = World::with_transactions(&[]);
    world.init(None).unwrap();
    let mut loaded = world.restarted(&[]);
    set_clock(&mut loaded, 1, 30 * DAY);
    assert_expires(loaded, 7 * DAY);

    // The node starts with a wrong clock, which is corrected before the first check.
    set_clock(&mut world, 1, 30 * DAY);
    let mut corrected = world.restarted(&[]);
    set_clock(&mut corrected, -1, 30 * DAY);
    assert_expires(corrected, 7 * DAY);
    assert_expires(world, 7 * DAY);

    // The id is used while the clock is behind.
    let mut world = World::with_transactions(&[]);
    world.init(None).unwrap();
    set_clock(&mut world, -1, 30 * DAY);
    world.init(None).unwrap();
    set_clock(&mut world, 1, 30 * DAY);
    assert_expires(world.restarted(&[]), 7 * DAY);
}

#[test]
fn the_settings_limit_the_timeout_and_the_life_of_an_id() {
    let mut world = World::with_transactions(&[
        ("transaction.max.timeout.ms", "60000"),
        ("transactional.id.expiration.ms", "5000"),
        ("transaction.remove.expired.transaction.cleanup.interval.ms", "8000"),
    ]);
    for transaction_timeout_ms in [-1, 0, 60_001] {
        let response = world.call(5, InitProducerIdRequest { transaction_timeout_ms, ..init(None) });
        assert_eq!(response.error_code, ErrorCode::InvalidTransactionTimeout.code());
    }
    world.init(None).unwrap();
    world.pass(Duration::from_millis(7_999));
    assert_eq!(world.transaction_state(), "Empty");
    world.pass(MOMENT);
    assert_eq!(world.transaction_state(), GONE);
}

//! What the share consumers of a library do, and what they must see. Each scene has a queue of its own.

use super::delivery::Acknowledgement::{Accept, Reject, Release, Renew};
use super::delivery::{deliveries, ensure_equal};
use super::letters::{Cause, DeadLetter};
use super::program::{Consumer, MODE, Program};
use super::queue::{DELIVERY_LIMIT, LETTERS_COPY, LETTERS_TOPIC, LOCK_DURATION, Queue};
use crate::{Result, wait};
use serde_json::json;
use std::time::{Duration, Instant};
use wire::ErrorCode;

/// Longer than any wait of a scene. So a record that comes again was released, and its lock did not expire.
pub(super) const LONG_LOCK_MS: &str = "600000";
const RENEWED_LOCK: Duration = Duration::from_secs(2);
const SHORT_POLL: Duration = Duration::from_millis(100);
const GAP: i64 = 1_000_000;
const GAP_BATCHES: i64 = 100;

fn letter(offset: i64, count: i16, cause: Cause, key: Option<&str>) -> DeadLetter {
    DeadLetter { offset, count, cause, key: key.map(str::to_owned) }
}

/// Shows that nothing is left: a new record comes alone, the lag is 0, and there is no further dead letter.
fn finish(consumer: &Consumer<'_>, queue: &mut Queue) -> Result<()> {
    consumer.accept(&deliveries(queue.write(&["last"])?, 1))?;
    queue.expect_lag(0)?;
    queue.expect_letters(&[])?;
    consumer.close()
}

/// Accept, release and reject travel in each of four ways. The group has no dead-letter topic.
pub(super) fn explicit(program: &Program, queue: &mut Queue) -> Result<()> {
    queue.configure(&[(LETTERS_TOPIC, "")])?;
    let mut consumer = program.open(queue, &[])?;
    for way in ["commit-sync", "commit-async", "poll", "close"] {
        let offsets = queue.write(&["a", "b", "c"])?;
        consumer.take(&deliveries(offsets.clone(), 1))?;
        for (offset, kind) in offsets.clone().zip([Accept, Release, Reject]) {
            consumer.acknowledge(offset, kind)?;
        }
        if way != "poll" {
            consumer.call(way)?;
            queue.expect_lag(1)?;
        }
        if way == "close" {
            consumer.ensure_confirmed(0..offsets.start)?;
            consumer = program.open(queue, &[])?;
        }
        consumer.accept(&deliveries([offsets.start + 1], 2))?;
    }
    finish(&consumer, queue)
}

/// A commit or a poll accepts the records of the last poll. A close releases them.
pub(super) fn implicit(program: &Program, queue: &mut Queue) -> Result<()> {
    let consumer = program.open(queue, &[(MODE, "implicit")])?;
    for way in ["poll", "commit-async", "commit-sync"] {
        consumer.take(&deliveries(queue.write(&["a", "b"])?, 1))?;
        match way {
            "poll" => ensure_equal("a poll", consumer.poll(SHORT_POLL)?, Vec::new())?,
            _ => drop(consumer.call(way)?),
        }
        queue.expect_lag(0)?;
    }
    let held = queue.write(&["a", "b"])?;
    consumer.take(&deliveries(held.clone(), 1))?;
    consumer.close()?;
    consumer.ensure_confirmed(0..held.start)?;
    let next = program.open(queue, &[])?;
    next.accept(&deliveries(held, 2))?;
    finish(&next, queue)
}

/// A record is rejected by its offset. Java allows that only for a record that it cannot deserialize.
pub(super) fn by_offset(program: &Program, queue: &mut Queue, reported_count: i16) -> Result<()> {
    let consumer = program.open(queue, &[])?;
    consumer.take(&deliveries(queue.write(&["unreadable"])?, reported_count))?;
    consumer.acknowledge_offset(0, Reject)?;
    consumer.commit()?;
    queue.expect_letters(&[letter(0, 1, Cause::Rejected, Some("unreadable"))])?;
    finish(&consumer, queue)
}

/// A lock expires, and the record goes to another consumer. The first one can no longer acknowledge it.
pub(super) fn expiry(program: &Program, queue: &mut Queue) -> Result<()> {
    queue.configure(&[(LOCK_DURATION, "1000")])?;
    let slow = program.open(queue, &[])?;
    slow.take(&deliveries(queue.write(&["a"])?, 1))?;
    queue.configure(&[(LOCK_DURATION, LONG_LOCK_MS)])?;
    let next = program.open(queue, &[])?;
    next.take(&deliveries([0], 2))?;
    slow.acknowledge(0, Reject)?;
    ensure_equal("a late commit", slow.call("commit-sync")?, json!([ErrorCode::InvalidRecordState.code()]))?;
    slow.close()?;
    next.acknowledge(0, Accept)?;
    next.commit()?;
    finish(&next, queue)
}

/// Renewals keep a record for longer than its lock lasts. They travel with commits and with polls.
pub(super) fn renewal(program: &Program, queue: &mut Queue) -> Result<()> {
    queue.configure(&[(LOCK_DURATION, &RENEWED_LOCK.as_millis().to_string())])?;
    let holder = program.open(queue, &[])?;
    let held = deliveries(queue.write(&["a"])?, 1);
    holder.take(&held)?;
    let mut renewed = Instant::now();
    let rival = program.open(queue, &[])?;
    for commits in [true, false] {
        let renew = || {
            holder.acknowledge(0, Renew)?;
            if commits {
                holder.commit()?;
            }
            ensure_equal("the records of another consumer", rival.poll(SHORT_POLL)?, Vec::new())?;
            // The answer to a renewal does not end a long poll.
            ensure_equal("the renewed records", &holder.next_records(SHORT_POLL)?, &held)
        };
        let end = Instant::now() + RENEWED_LOCK * 5 / 4;
        while renewed < end {
            let began = Instant::now();
            match renew() {
                Ok(()) => renewed = began,
                Err(fault) if renewed.elapsed() < RENEWED_LOCK => return Err(fault),
                Err(fault) => return Err(wait::TimedOut(format!("a renewal was late: {fault}")).into()),
            }
        }
    }
    holder.acknowledge(0, Accept)?;
    holder.commit()?;
    rival.close()?;
    finish(&holder, queue)
}

/// Two consumers share one batch.
pub(super) fn record_limit(program: &Program, queue: &mut Queue) -> Result<()> {
    queue.write(&["a", "b", "c", "d", "e"])?;
    let limited = program.open(queue, &[("share.acquire.mode", "record_limit"), ("max.poll.records", "2")])?;
    limited.take(&deliveries(0..2, 1))?;
    let other = program.open(queue, &[])?;
    other.accept(&deliveries(2..5, 1))?;
    limited.close()?;
    other.accept(&deliveries(0..2, 2))?;
    finish(&other, queue)
}

/// One record is rejected, and one is released until its limit, with and without a copy in the letter.
pub(super) fn dead_letters(program: &Program, queue: &mut Queue) -> Result<()> {
    let consumer = program.open(queue, &[])?;
    for copies in [true, false] {
        queue.configure(&[(DELIVERY_LIMIT, "3"), (LETTERS_COPY, &copies.to_string())])?;
        let offsets = queue.write(&["rejected", "released", "accepted"])?;
        let released = offsets.start + 1;
        let expected = [deliveries(offsets.clone(), 1), deliveries([released], 2), deliveries([released], 3)];
        consumer.work(&expected.concat(), |delivery| [Reject, Release, Accept][delivery.offset as usize % 3])?;
        queue.expect_letters(&[
            letter(offsets.start, 1, Cause::Rejected, copies.then_some("rejected")),
            letter(released, 3, Cause::DeliveryLimit, copies.then_some("released")),
        ])?;
    }
    finish(&consumer, queue)
}

/// `kill -9` hits two consumers. One holds a record in its last delivery. The other has committed one of three.
pub(super) fn death(victims: &Program, survivors: &Program, queue: &mut Queue) -> Result<()> {
    queue.configure(&[(DELIVERY_LIMIT, "2")])?;
    queue.write(&["a", "b", "c", "d"])?;
    let first = victims.open(queue, &[])?;
    first.take(&deliveries(0..4, 1))?;
    first.acknowledge(0, Release)?;
    first.acknowledge(2, Accept)?;
    first.commit()?;
    first.acknowledge(3, Accept)?;
    victims.open(queue, &[(MODE, "implicit")])?.take(&deliveries([0], 2))?;
    victims.kill()?;
    let survivor = survivors.open(queue, &[])?;
    survivor.accept(&deliveries([1, 3], 2))?;
    queue.expect_letters(&[letter(0, 2, Cause::DeliveryLimit, Some("a"))])?;
    finish(&survivor, queue)
}

/// The cleaner has removed a million offsets. Each record before and after them is released once.
pub(super) fn gap(program: &Program, queue: &mut Queue) -> Result<()> {
    queue.write(&["before"])?;
    queue.fill("k", GAP_BATCHES, GAP / GAP_BATCHES)?;
    queue.write(&["k"])?;
    let left = [0, GAP + 1, GAP + 2];
    queue.clean(&left)?;
    let consumer = program.open(queue, &[])?;
    let expected = [deliveries(left, 1), deliveries(left, 2)].concat();
    consumer.work(&expected, |delivery| if delivery.count == 1 { Release } else { Accept })?;
    finish(&consumer, queue)
}

/// The cleaner removes acquired records: a whole batch, and parts of another. They can still be acknowledged.
pub(super) fn cleaner(program: &Program, queue: &mut Queue) -> Result<()> {
    queue.write(&["a", "b"])?;
    queue.write(&["c", "stays", "d", "e", "stays too"])?;
    let holder = program.open(queue, &[])?;
    holder.take(&deliveries(0..7, 1))?;
    queue.write(&["a", "b", "c", "d", "e"])?;
    queue.clean(&[3, 6, 7, 8, 9, 10, 11, 12])?;
    for (offset, kind) in (0..).zip([Release, Accept, Release, Release, Reject, Accept, Reject]) {
        holder.acknowledge(offset, kind)?;
    }
    holder.commit()?;
    queue.expect_letters(&[letter(4, 1, Cause::Rejected, None), letter(6, 1, Cause::Rejected, Some("stays too"))])?;
    holder.accept(&[deliveries([3], 2), deliveries(7..13, 1)].concat())?;
    finish(&holder, queue)
}

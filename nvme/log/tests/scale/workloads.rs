//! Each workload builds one long list, and checks all its items after each crash. A crash finds some of them in pages, and
//! the newest only in the journal.

use super::driver::Driver;
use crate::common::*;
use base::*;
use pollux_nvme_log::*;

/// Scattered producers take turns in steps of this prime, so that neighbours in the log are in different pages.
const STRIDE: i64 = 7919;
/// The offsets of one fetch of about 1 MiB.
const FETCH_OFFSETS: i64 = 13_000;

fn at(millis: i64) -> WallMillis {
    WallMillis(START.wall.0 + millis)
}

/// Each producer writes twice, in the order of the ids.
pub fn producers(driver: &mut Driver, count: i64) {
    producers_in_steps(driver, count, 1);
}

/// The worst order: the second batches change every page of producers between any two checkpoints.
pub fn scattered_producers(driver: &mut Driver, count: i64) {
    producers_in_steps(driver, count, STRIDE);
}

fn producers_in_steps(driver: &mut Driver, count: i64, stride: i64) {
    let producer_at = move |offset: i64| if offset < count { offset } else { offset * stride % count };
    let make = |random: &mut Random, offset: i64| {
        producer_batch(random, 1, 10, at(offset), (producer_at(offset), 0, (offset / count) as i32), false)
    };
    let check = |driver: &Driver, end: i64| {
        let table = driver.log().producers();
        assert_eq!(table.iter().count() as i64, count);
        assert_eq!(table.iter().map(|state| state.batches.len() as i64).sum::<i64>(), end);
        for offset in 0..end {
            let state = table.get(ProducerId(producer_at(offset))).expect("no producer is forgotten");
            assert_eq!(state.batches[(offset / count) as usize].base_offset, Offset(offset));
        }
    };
    // The log has seven segments, so the history gets most producers.
    driver.configure(LogConfig { segment_bytes: count as u64 * 24, ..LogConfig::default() });
    driver.append(0..count, make);
    driver.checkpoint();
    driver.append(count..count * 3 / 2, make);
    driver.begin_checkpoint();
    driver.append(count * 3 / 2..count * 7 / 4, make);
    driver.checkpoint();
    driver.append(count * 7 / 4..2 * count, make);
    driver.crash();
    check(driver, 2 * count);
    let segment = driver.log().untiered_segments().find(|segment| segment.end.0 > count).expect("it has rolled");
    let mut batches = 0;
    driver.producers_after(segment, |state| batches += state.batches.len() as i64);
    assert_eq!(batches, segment.end.0);
    driver.truncate(2 * count - 3);
    let end = count * 4 / 3;
    driver.truncate(end);
    driver.crash();
    check(driver, end);
    driver.expire_producers(at(count));
    assert_eq!(driver.log().producers().iter().count() as i64, end - count);
    driver.checkpoint();
    driver.retain_nothing();
}

/// Each producer begins a transaction, and then those with even ids commit. A truncation removes the last quarter of the
/// transactions, and opens the committed ones again.
pub fn open_transactions(driver: &mut Driver, count: i64) {
    let begin = |random: &mut Random, id: i64| producer_batch(random, 1, 10, at(0), (id, 0, 0), true);
    let commit = |_: &mut Random, id: i64| marker(id, 0, true, at(0));
    let check = |driver: &Driver, first: i64, open: i64| {
        let table = driver.log().producers();
        assert_eq!((table.first_open(), table.open_count() as i64), (Some(Offset(first)), open));
        assert_eq!(table.iter().filter(|state| state.transaction == Some(Offset(state.id.0))).count() as i64, open);
    };
    driver.append(0..count, begin);
    driver.checkpoint();
    driver.append(0..count / 2, |random, number| commit(random, 2 * number));
    driver.crash();
    check(driver, 1, count / 2);
    let end = count * 3 / 4;
    driver.truncate(end);
    check(driver, 0, end);
    driver.append(0..2, commit);
    check(driver, 2, end - 2);
    driver.crash();
    check(driver, 2, end - 2);
}

/// The first transaction ends after all others, so that a reader of any offset needs the last page too.
pub fn aborted_transactions(driver: &mut Driver, count: i64) {
    const PRODUCERS: i64 = 100;
    let last = 2 * count - 1;
    let make = |random: &mut Random, offset: i64| {
        let number = (offset + 1) / 2 % count;
        let producer = if number == 0 { PRODUCERS } else { number % PRODUCERS };
        match offset == 0 || (offset % 2 == 1 && offset < last) {
            true => producer_batch(random, 1, 10, at(0), (producer, 0, (number / PRODUCERS) as i32), true),
            false => marker(producer, 0, false, at(0)),
        }
    };
    driver.append(0..count, make);
    driver.checkpoint();
    driver.append(count..count * 7 / 4, make);
    driver.checkpoint();
    driver.append(count * 7 / 4..2 * count, make);
    driver.crash();
    check_aborted(driver, last, Some(last));
    let end = count + 1;
    driver.truncate(end);
    driver.crash();
    check_aborted(driver, end, None);
    assert_eq!(driver.log().producers().first_open(), Some(Offset(0)));
    driver.retain_nothing();
}

/// Reads the log as a consumer does. The short transactions lie below `end`. `long` is the marker of the first one.
fn check_aborted(driver: &mut Driver, end: i64, long: Option<i64>) {
    driver.enter("reads of aborted");
    let mut from = 0;
    while from < end {
        let (until, found) = driver.ask(|store, slot| {
            let until = store.aborted_known_until(slot, Offset(from)..Offset(end.min(from + FETCH_OFFSETS)))?;
            Ok((until.0, store.aborted(slot, Offset(from)..until)))
        });
        let firsts = ((from - 1).max(1)..until).filter(|first| first % 2 == 1);
        let wanted = firsts.map(|first| (first, first + 1)).chain(long.map(|marker| (0, marker)));
        assert!(found.iter().map(|range| (range.first.0, range.last.0)).eq(wanted), "offsets {from} to {until}");
        from = until;
    }
}

/// Each batch has a segment of its own. The one in the middle has the largest timestamp.
pub fn segments(driver: &mut Driver, count: i64) {
    let time_of = move |offset: i64| at(-(offset - count / 2).abs());
    let make = |random: &mut Random, offset: i64| batch(random, 1, 10, time_of(offset));
    let check = |driver: &mut Driver, end: i64| {
        let found = driver.log().segments().map(|(segment, _)| (segment.base.0, segment.largest_timestamp));
        assert!(found.eq((0..end).map(|offset| (offset, time_of(offset)))), "no segment is forgotten");
        driver.enter("searches by time");
        for upper in [1, count / 3, end] {
            let largest = (upper - 1).min(count / 2);
            let found = driver.ask(|store, slot| store.largest_timestamp(slot, Offset(upper)));
            assert_eq!(found, Some((time_of(largest), Offset(largest))));
            let from = driver.ask(|store, slot| store.locate_time(slot, time_of(largest)));
            assert!(from.is_some_and(|from| from.0 <= largest));
        }
    };
    driver.configure(LogConfig { segment_bytes: 1, ..LogConfig::default() });
    driver.append(0..count / 2, make);
    driver.checkpoint();
    driver.append(count / 2..count * 7 / 8, make);
    driver.checkpoint();
    driver.append(count * 7 / 8..count, make);
    driver.crash();
    check(driver, count);
    driver.truncate(count / 2);
    // The second truncation removes batches that are still in memory.
    driver.append(count / 2..count, make);
    driver.truncate(count * 5 / 8);
    driver.crash();
    check(driver, count * 5 / 8);
    driver.retain_nothing();
}

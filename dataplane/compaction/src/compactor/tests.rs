//! Whole passes over logs in memory.

use super::*;
use crate::plan::KeyBudget;
use base::{Random, SortedMap};
use batch::Batches;
use std::time::Duration;

/// The offset of a record, its key, and whether it has a value.
type Entry = (i64, u16, bool);

fn log_of(entries: &[Entry], per_batch: usize) -> Vec<u8> {
    let mut log = Vec::new();
    for entries in entries.chunks(per_batch) {
        let mut builder = BatchBuilder::new();
        builder.base_offset(Offset(entries[0].0));
        for (_, key, has_value) in entries {
            builder.append(WallMillis(5), Some(&key.to_le_bytes()), has_value.then_some(b"value"), &[]);
        }
        builder.build_into(&mut log);
    }
    log
}

fn batches(log: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    Batches::new(log).map(|batch| batch.expect("a whole batch"))
}

fn entries_of(log: &[u8]) -> Vec<Entry> {
    let mut entries = Vec::new();
    for batch in batches(log) {
        for record in batch.records().expect("no compression").map(|record| record.expect("a record")) {
            let key = u16::from_le_bytes(record.key.and_then(|key| key.try_into().ok()).expect("a key"));
            entries.push((batch.header().offset_at(record.offset_delta).0, key, record.value.is_some()));
        }
    }
    entries
}

fn plan(dirty: std::ops::Range<i64>, bytes: usize, now: i64) -> CompactionPlan {
    let (clean_records, dirty_records) = (dirty.start as u64, (dirty.end - dirty.start) as u64);
    CompactionPlan {
        dirty: Offset(dirty.start)..Offset(dirty.end),
        high_watermark: Offset(i64::MAX),
        now: WallMillis(now),
        deletion_time: WallMillis(now),
        delete_retention: Duration::from_millis(100),
        producers: Default::default(),
        aborted: Vec::new(),
        inflate_max: 1 << 20,
        keys: KeyBudget { bytes, load_factor: 0.9, clean_records, dirty_records, secret: (7, now as u64) },
    }
}

/// Returns the new log, the offset up to which it is clean, and the counts.
fn pass(log: &[u8], plan: CompactionPlan) -> (Vec<u8>, i64, CompactionCounts) {
    let (mut compactor, mut out) = (Compactor::new(plan), Vec::new());
    loop {
        batches(log).for_each(|batch| compactor.add(&batch, &mut out).expect("a valid batch"));
        if compactor.scan() == Scan::Rewrite {
            return (out, compactor.cleaned_until().0, compactor.counts());
        }
        compactor.end_scan();
    }
}

fn random_entries(count: i64, keys: u64) -> Vec<Entry> {
    let mut random = Random::from_seed(count as u64);
    (0..count).map(|offset| (offset, random.below(keys) as u16, true)).collect()
}

fn newest(entries: &[Entry]) -> Vec<Entry> {
    let by_key: SortedMap<u16, Entry> = entries.iter().map(|entry| (entry.1, *entry)).collect();
    let mut newest: Vec<Entry> = by_key.into_values().collect();
    newest.sort();
    newest
}

#[test]
fn keys_that_do_not_fit_are_divided_by_prefix_with_the_same_result() {
    let entries = random_entries(3000, 1500);
    let (first, ..) = pass(&log_of(&entries, 7), plan(0..1000, 1 << 20, 0));
    let (whole, _, counts) = pass(&first, plan(1000..3000, 1 << 20, 0));
    assert_eq!((entries_of(&whole), counts.prefixes), (newest(&entries), 1));
    for bytes in [800, 3000, 20_000] {
        let (divided, until, counts) = pass(&first, plan(1000..3000, bytes, 0));
        assert!(divided == whole && until == 3000 && counts.prefixes > 1 && counts.map_bytes <= bytes, "{counts:?}");
    }
}

#[test]
fn a_log_that_is_too_long_for_the_marks_is_cleaned_by_several_passes() {
    let entries = random_entries(2000, 300);
    let (mut log, mut clean, mut passes) = (log_of(&entries, 50), 0, 0);
    while clean < 2000 {
        let (shorter, until, _) = pass(&log, plan(clean..2000, 400, 0));
        assert!(until > clean, "each pass makes progress");
        (log, clean, passes) = (shorter, until, passes + 1);
    }
    assert!(passes > 1 && entries_of(&log) == newest(&entries));
}

#[test]
fn a_tombstone_is_removed_by_the_first_pass_at_or_after_its_horizon() {
    let (stamped, ..) = pass(&log_of(&[(0, 1, true), (1, 1, false)], 1), plan(0..2, 1000, 50));
    assert_eq!(
        batches(&stamped).map(|batch| batch.header().delete_horizon()).collect::<Vec<_>>(),
        [Some(WallMillis(150))]
    );
    assert_eq!(pass(&stamped, plan(2..3, 1000, 149)).0, stamped);
    assert_eq!(pass(&stamped, plan(2..3, 1000, 150)).0, []);
    let clock_set_forward = CompactionPlan { deletion_time: WallMillis(149), ..plan(2..3, 1000, 9000) };
    assert_eq!(pass(&stamped, clock_set_forward).0, stamped);
}

#[test]
fn a_tombstone_gets_no_horizon_while_an_older_record_of_its_key_remains() {
    let mut entries = random_entries(2000, 60_000);
    entries[1999] = (1999, entries[0].1, false);
    let (log, until, _) = pass(&log_of(&entries, 2000), plan(0..2000, 128, 0));
    assert!(until < 1999 && batches(&log).all(|batch| batch.header().delete_horizon().is_none()));
}

#[test]
fn a_horizon_that_overflows_keeps_the_tombstone() {
    let log = log_of(&[(0, 1, false)], 1);
    let for_ever = CompactionPlan { delete_retention: Duration::from_millis(i64::MAX as u64), ..plan(0..1, 1000, 5) };
    assert_eq!(pass(&log, for_ever).0, log);
}

//! Finds the records that a newer record of the same key supersedes, within a budget of memory.
//!
//! A scan of the dirty records puts their keys into the map. A dirty record is superseded if a later one replaces it
//! there. A clean record is superseded if the map has its key. Either gets a mark of one bit.
//!
//! If the keys do not fit, the map takes only those in a range of hash prefixes, and further scans take the other
//! ranges. The marks add up, so the log is written only once. If even the marks do not fit, the pass ends at the
//! record for which the map is full, as in Kafka. The next pass goes on there.

use crate::key_map::{KeyHash, KeyMap, MapFull, PREFIXES, SLOT_BYTES};
use crate::marks::Marks;
use crate::plan::KeyBudget;
use base::{Offset, give_way};
use batch::{BatchHeader, RecordError, Records};
use mistakes::Mistake;
use siphasher::sip128::SipHasher13;
use std::ops::Range;

/// A budget outside these bounds counts as the bound. The upper one is Kafka's.
const BUDGET_MIN: u64 = 128;
const BUDGET_MAX: u64 = i32::MAX as u64;
/// The same for the load factor. A search in a fuller map passes hundreds of slots.
const LOAD_FACTOR_MIN: f64 = 0.1;
const LOAD_FACTOR_MAX: f64 = 0.95;
/// The marks may take the budget divided by this.
const MARKS_DIVISOR: u64 = 2;
/// The marks get the budget divided by this if the log has too many records for them.
const MARKS_DIVISOR_OF_LONG_LOG: u64 = 16;
/// Keys whose slots are loaded together.
const GROUP: usize = 64;
/// A range of prefixes is chosen so that its expected keys fill this share of the map.
const EXPECTED_FILL: f64 = 0.97;
/// A full map keeps at least and at most this share of its range.
const KEPT_MIN: f64 = 0.5;
const KEPT_MAX: f64 = 0.9;

/// A record whose key lies in the present range of prefixes.
#[derive(Clone, Copy)]
struct Keyed {
    hash: KeyHash,
    /// Counted among the clean records, or among the dirty ones.
    number: u64,
    offset: Offset,
}

/// The marks of the clean or of the dirty records, and the number of the next such record in the present scan.
struct Section {
    marks: Marks,
    next: u64,
}

pub(crate) struct Deduplication {
    hasher: SipHasher13,
    map: KeyMap,
    /// The map takes the keys with these hash prefixes.
    prefixes: Range<u64>,
    /// Number of ranges of prefixes so far.
    ranges: u32,
    /// The marks have room for all records, so the keys may be divided.
    may_divide: bool,
    /// The dirty offsets. They end earlier than planned if their keys do not fit and cannot be divided.
    offsets: Range<Offset>,
    /// Dirty records for which there are marks.
    dirty_max: u64,
    clean: Section,
    dirty: Section,
    group: Vec<Keyed>,
}

impl Deduplication {
    pub(crate) fn new(offsets: Range<Offset>, budget: KeyBudget) -> Deduplication {
        let bytes = (budget.bytes as u64).clamp(BUDGET_MIN, BUDGET_MAX);
        let load_factor = budget.load_factor.clamp(LOAD_FACTOR_MIN, LOAD_FACTOR_MAX);
        let keys_in = |slots: u64| ((slots as f64 * load_factor) as u64).clamp(1, slots - 1);
        let (mut clean, mut dirty) = (budget.clean_records, budget.dirty_records.max(1));
        let may_divide = Marks::bytes_for(clean).saturating_add(Marks::bytes_for(dirty)) <= bytes / MARKS_DIVISOR
            && u32::try_from(dirty).is_ok();
        if !may_divide {
            (clean, dirty) = (0, dirty.min(bytes / MARKS_DIVISOR_OF_LONG_LOG * 8));
        }
        let slots_max = (bytes - Marks::bytes_for(clean) - Marks::bytes_for(dirty)) / SLOT_BYTES as u64;
        // A map that is half empty is faster. It takes no more than the budget either.
        let slots = slots_max.min((dirty as f64 / load_factor.min(0.5)) as u64 + 2);
        Deduplication {
            hasher: SipHasher13::new_with_keys(budget.secret.0, budget.secret.1),
            map: KeyMap::new(slots as usize, keys_in(slots) as usize),
            prefixes: 0..PREFIXES,
            ranges: 1,
            may_divide,
            offsets,
            dirty_max: dirty,
            clean: Section { marks: Marks::new(clean), next: 0 },
            dirty: Section { marks: Marks::new(dirty), next: 0 },
            group: Vec::with_capacity(GROUP),
        }
    }

    /// The dirty offsets whose keys are known, or will be when all scans are done.
    pub(crate) fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// Bytes of the map and of the marks.
    pub(crate) fn bytes(&self) -> usize {
        self.map.bytes() + self.clean.marks.bytes() + self.dirty.marks.bytes()
    }

    pub(crate) fn ranges(&self) -> u32 {
        self.ranges
    }

    /// Returns whether the map has the last range of prefixes.
    pub(crate) fn is_last_range(&self) -> bool {
        self.prefixes.end == PREFIXES
    }

    /// A scan begins. Each scan has to pass the same records, because marks go by their numbers.
    pub(crate) fn rewind(&mut self) {
        (self.clean.next, self.dirty.next) = (0, 0);
    }

    /// Empties the map for the next range of prefixes. Hashes spread evenly, so the last range tells how wide it can
    /// be.
    pub(crate) fn next_range(&mut self) {
        let Range { start, end } = self.prefixes;
        let width = ((end - start) as f64 * EXPECTED_FILL / self.map.fill()) as u64;
        self.prefixes = end..end.saturating_add(width.max(1)).min(PREFIXES);
        self.ranges += 1;
        self.map.clear();
    }

    fn add_to_group(&mut self, key: Option<&[u8]>, number: u64, offset: Offset) {
        let hash = key.map(|key| KeyHash::of(&self.hasher, key));
        if let Some(hash) = hash.filter(|hash| self.prefixes.contains(&hash.prefix())) {
            self.group.push(Keyed { hash, number, offset });
        }
    }

    /// Puts the keys of the batch's dirty records into the map, and marks the records that they supersede there.
    pub(crate) fn add_dirty(&mut self, header: &BatchHeader, records: Records<'_>) -> Result<(), RecordError> {
        for record in records {
            let record = record?;
            let offset = header.offset_at(record.offset_delta);
            if !self.offsets.contains(&offset) {
                continue;
            }
            if self.dirty.next == self.dirty_max {
                self.offsets.end = offset;
                break;
            }
            self.add_to_group(record.key, self.dirty.next, offset);
            self.dirty.next += 1;
            if self.group.len() == GROUP {
                self.insert_group();
            }
        }
        self.insert_group();
        Ok(())
    }

    fn insert_group(&mut self) {
        give_way();
        self.map.prefetch(self.group.iter().map(|keyed| keyed.hash));
        for index in 0..self.group.len() {
            let keyed = self.group[index];
            if self.insert(keyed).is_err() {
                self.offsets.end = keyed.offset;
                break;
            }
        }
        self.group.clear();
    }

    fn insert(&mut self, Keyed { hash, number, .. }: Keyed) -> Result<(), MapFull> {
        while self.prefixes.contains(&hash.prefix()) {
            match self.map.insert(hash, number as u32) {
                Ok(older) => {
                    older.into_iter().for_each(|older| self.dirty.marks.set(older.into()));
                    break;
                }
                Err(MapFull) => {
                    self.narrow_range(number)?;
                    if Mistake::NewestRecordLost.is_made() {
                        self.dirty.marks.set(number);
                    }
                }
            }
        }
        Ok(())
    }

    /// The map is full after so many records. Leaves the higher prefixes to a later scan, so that the keys of the
    /// remaining records probably fit.
    fn narrow_range(&mut self, records: u64) -> Result<(), MapFull> {
        let Range { start, end } = self.prefixes;
        if !self.may_divide || end - start == 1 {
            return Err(MapFull);
        }
        let kept = (EXPECTED_FILL * records as f64 / self.dirty_max as f64).clamp(KEPT_MIN, KEPT_MAX);
        self.prefixes.end = start + (((end - start) as f64 * kept) as u64).max(1);
        self.map.remove_from(self.prefixes.end);
        Ok(())
    }

    /// Marks the batch's clean records whose keys the map has. Returns the number of the first of them.
    pub(crate) fn mark_clean(&mut self, header: &BatchHeader, records: Records<'_>) -> Result<u64, RecordError> {
        if !self.may_divide {
            // No later scan needs the marks, so they serve one batch at a time.
            self.clean.marks.clear();
            self.clean.next = 0;
        }
        let first = self.clean.next;
        for record in records {
            let record = record?;
            let offset = header.offset_at(record.offset_delta);
            if offset < self.offsets.start {
                self.add_to_group(record.key, self.clean.next, offset);
                self.clean.next += 1;
            }
            if self.group.len() == GROUP {
                self.look_up_group();
            }
        }
        self.look_up_group();
        Ok(first)
    }

    fn look_up_group(&mut self) {
        give_way();
        self.map.prefetch(self.group.iter().map(|keyed| keyed.hash));
        for keyed in self.group.drain(..).filter(|keyed| self.map.contains(keyed.hash)) {
            self.clean.marks.set(keyed.number);
        }
    }

    /// For the last scan. Returns a function that tells whether a record of the batch is superseded. The caller has to
    /// call it with the offset of each record, in order.
    pub(crate) fn judge(
        &mut self,
        header: &BatchHeader,
        records: Records<'_>,
    ) -> Result<impl FnMut(Offset) -> bool + use<'_>, RecordError> {
        let has_clean = header.base_offset < self.offsets.start;
        let mut next_clean = if has_clean { self.mark_clean(header, records)? } else { 0 };
        Ok(move |offset: Offset| {
            let (marks, next) = match offset {
                _ if offset < self.offsets.start => (&self.clean.marks, &mut next_clean),
                _ if offset < self.offsets.end => (&self.dirty.marks, &mut self.dirty.next),
                _ => return false,
            };
            *next += 1;
            marks.is_set(*next - 1)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_budget(bytes: usize, clean_records: u64, dirty_records: u64) -> Deduplication {
        let budget = KeyBudget { bytes, load_factor: 0.9, clean_records, dirty_records, secret: (1, 2) };
        Deduplication::new(Offset(0)..Offset(i64::MAX), budget)
    }

    #[test]
    fn map_and_marks_stay_within_the_budget_for_any_number_of_records() {
        let counts = [0, 1, 63, 500, 4096, 100_000, 1 << 33, u64::MAX];
        for bytes in [128, 129, 1000, 1 << 20] {
            for (clean, dirty) in counts.into_iter().flat_map(|clean| counts.map(|dirty| (clean, dirty))) {
                assert!(with_budget(bytes, clean, dirty).bytes() <= bytes, "{bytes} for {clean} and {dirty}");
            }
        }
    }

    #[test]
    fn a_key_takes_at_most_24_bytes_with_its_free_slots_and_marks() {
        let (bytes, keys) = (240_000, 10_000);
        let mut deduplication = with_budget(bytes, 0, keys);
        for number in 0..keys {
            deduplication.add_to_group(Some(&number.to_le_bytes()), number, Offset(number as i64));
            deduplication.insert_group();
        }
        assert!(deduplication.is_last_range() && deduplication.offsets().end == Offset(i64::MAX));
    }
}

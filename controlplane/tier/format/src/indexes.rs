//! Searches in Kafka's offset index and time index. Offsets in both are relative to the base of the segment.

use crate::error::{ObjectError, ensure};
use base::Offset;
use bytes::{Buf, Bytes};

const OFFSET_ENTRY_BYTES: usize = 8;
pub(crate) const TIME_ENTRY_BYTES: usize = 12;

type OffsetEntry = (Offset, u32);

/// An entry has the position of a batch, and the last offset of that batch or of a later one.
#[derive(Clone, Debug)]
pub struct OffsetIndex {
    base: Offset,
    bytes: Bytes,
}

impl OffsetIndex {
    pub fn parse(bytes: Bytes, base: Offset) -> Result<OffsetIndex, ObjectError> {
        let index = OffsetIndex { base, bytes: without_padding(bytes, OFFSET_ENTRY_BYTES)? };
        let entries = index.entries().iter().map(|entry| index.decode(entry));
        ensure(entries.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1), "the offset index is out of order")?;
        Ok(index)
    }

    /// The position of a batch. All batches before it end at or before `offset`.
    pub fn position_before(&self, offset: Offset) -> u32 {
        self.around(&|last, _| last <= offset).0.map_or(0, |(_, position)| position)
    }

    /// The last entry that is early, and the one after it.
    pub fn around(&self, is_early: &dyn Fn(Offset, u32) -> bool) -> (Option<OffsetEntry>, Option<OffsetEntry>) {
        let count = self.entries().partition_point(|entry| {
            let (offset, position) = self.decode(entry);
            is_early(offset, position)
        });
        let (early, late) = self.entries().split_at(count);
        (early.last().map(|entry| self.decode(entry)), late.first().map(|entry| self.decode(entry)))
    }

    fn entries(&self) -> &[[u8; OFFSET_ENTRY_BYTES]] {
        self.bytes.as_chunks().0
    }

    fn decode(&self, mut entry: &[u8]) -> (Offset, u32) {
        (absolute(self.base, entry.get_u32()), entry.get_u32())
    }
}

/// An entry has the largest timestamp so far, and an offset in the first batch that has it.
#[derive(Clone, Debug)]
pub struct TimeIndex {
    base: Offset,
    bytes: Bytes,
}

impl TimeIndex {
    pub fn parse(bytes: Bytes, base: Offset) -> Result<TimeIndex, ObjectError> {
        let index = TimeIndex { base, bytes: without_padding(bytes, TIME_ENTRY_BYTES)? };
        let entries = index.entries().iter().map(|entry| index.decode(entry));
        ensure(entries.is_sorted_by(|a, b| a.0 <= b.0 && a.1 <= b.1), "the time index is out of order")?;
        Ok(index)
    }

    /// All batches before the one with the returned offset have only timestamps below `timestamp`.
    pub fn offset_before(&self, timestamp: i64) -> Offset {
        let entries = self.entries();
        let count = entries.partition_point(|entry| self.decode(entry).0 <= timestamp);
        entries[..count].last().map_or(self.base, |entry| self.decode(entry).1)
    }

    /// `None` if no record has a timestamp above 0.
    pub fn largest_timestamp(&self) -> Option<i64> {
        self.entries().last().map(|entry| self.decode(entry).0)
    }

    fn entries(&self) -> &[[u8; TIME_ENTRY_BYTES]] {
        self.bytes.as_chunks().0
    }

    fn decode(&self, mut entry: &[u8]) -> (i64, Offset) {
        (entry.get_i64(), absolute(self.base, entry.get_u32()))
    }
}

fn absolute(base: Offset, relative: u32) -> Offset {
    Offset(base.0.saturating_add(relative.into()))
}

/// Kafka fills an index with zeros in advance, and a crash can prevent that it trims them.
fn without_padding(mut bytes: Bytes, entry_bytes: usize) -> Result<Bytes, ObjectError> {
    ensure(bytes.len().is_multiple_of(entry_bytes), "the index ends within an entry")?;
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    bytes.truncate(used.next_multiple_of(entry_bytes));
    Ok(bytes)
}

//! The records that the producers have sent. Once a response has shown a batch at an offset, it has no other place.

use crate::pattern::{self, Tag};
use crate::share::terms::{PARTITIONS, TOPIC, Tick};
use crate::{Checked, Violation, pick};
use base::{PartitionId, PartitionIndex, Random, SortedMap, SortedSet, TopicId, Uuid, WallMillis};
use batch::{BatchBuilder, Batches, Codec, RecordView};

/// A batch with such a value takes the data plane's path for large batches.
const LARGE_VALUE_BYTES: usize = 40_000;
const INFLATED_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Copy, Debug)]
pub struct SentBatch {
    pub sent: Tick,
    /// The batch has no transaction, or its producer has asked for the commit.
    pub is_committed: bool,
    partition: i32,
    count: u32,
    base_offset: Option<i64>,
}

#[derive(Default)]
pub struct Records {
    /// The index is the number of the batch.
    batches: Vec<SentBatch>,
    /// For each partition, the records whose offsets are known.
    tags: [SortedMap<i64, Tag>; PARTITIONS as usize],
    /// For each partition, the highest offset that DeleteRecords has asked for.
    deleted_below: [i64; PARTITIONS as usize],
}

/// There is only one topic, so the tag needs no id of it.
fn tag(partition: i32, batch: u64, record: u32) -> Tag {
    Tag { partition: PartitionId { topic: TopicId(Uuid::ZERO), index: PartitionIndex(partition) }, batch, record }
}

impl Records {
    /// Returns the number of a new batch, and its records.
    pub fn new_batch(
        &mut self,
        partition: i32,
        sent: Tick,
        wall: WallMillis,
        random: &mut Random,
    ) -> (u64, BatchBuilder) {
        let number = self.batches.len() as u64;
        let count_max = pick(random, &[1, 4, 4, 4, 12, 12, 80]);
        let count = 1 + random.below(count_max) as u32;
        self.batches.push(SentBatch { sent, is_committed: false, partition, count, base_offset: None });
        let mut builder = BatchBuilder::new();
        builder.compression(if random.chance(1, 6) { Codec::Snappy } else { Codec::None }.into());
        for record in 0..count {
            let length = if random.chance(1, 300) { LARGE_VALUE_BYTES } else { random.below(80) as usize };
            let value = pattern::value(tag(partition, number, record), length);
            builder.append(wall, Some(&pattern::key(number, record)), Some(&value), &[]);
        }
        (number, builder)
    }

    pub fn commit(&mut self, number: u64) {
        self.batches[number as usize].is_committed = true;
    }

    pub fn on_stored(&mut self, number: u64, base_offset: i64) -> Checked<()> {
        let batch = &mut self.batches[number as usize];
        match batch.base_offset.replace(base_offset) {
            Some(known) if known == base_offset => return Ok(()),
            Some(known) => return Err(Violation(format!("batch {number} has the offsets {known} and {base_offset}"))),
            None => {}
        }
        for (offset, record) in (base_offset..).zip(0..batch.count) {
            if self.tags[batch.partition as usize].insert(offset, tag(batch.partition, number, record)).is_some() {
                return Err(Violation(format!("offset {offset} of {TOPIC}-{} has two records", batch.partition)));
            }
        }
        Ok(())
    }

    /// Checks each byte of the key and the value, and that the record belongs at this offset.
    pub fn check(&mut self, partition: i32, offset: i64, record: &RecordView<'_>) -> Checked<()> {
        let wrong = |what: String| Violation(format!("offset {offset} of {TOPIC}-{partition} has wrong bytes: {what}"));
        let tag = pattern::tag_of(record.value.unwrap_or_default()).map_err(wrong)?;
        if tag.partition.index.0 != partition || record.key != Some(&pattern::key(tag.batch, tag.record)) {
            return Err(wrong(format!("{tag:?} with the key {:?}", record.key)));
        }
        self.on_stored(tag.batch, offset - i64::from(tag.record))
    }

    /// Checks batches of a partition. Returns the offsets of their records, without transaction markers.
    pub fn read(&mut self, partition: i32, batches: &[u8]) -> Checked<SortedSet<i64>> {
        let mut offsets = SortedSet::new();
        for_each_record(batches, |offset, record| {
            offsets.insert(offset);
            self.check(partition, offset, record)
        })?;
        Ok(offsets)
    }

    pub fn batch_at(&self, partition: i32, offset: i64) -> SentBatch {
        self.batches[self.tags[partition as usize][&offset].batch as usize]
    }

    pub fn known_offsets(&self, partition: i32) -> impl DoubleEndedIterator<Item = i64> {
        self.tags[partition as usize].keys().copied()
    }

    /// The offsets that compaction must keep.
    pub fn last_of_each_key(&self, partition: i32) -> SortedSet<i64> {
        // The cleaner removes an aborted record, also if it is the last of its key.
        let tags = self.tags[partition as usize].iter();
        let committed = tags.filter(|(_, tag)| self.batches[tag.batch as usize].is_committed);
        let keys = committed.map(|(offset, tag)| (pattern::key(tag.batch, tag.record), *offset));
        keys.collect::<SortedMap<_, _>>().into_values().collect()
    }

    pub fn known_end(&self, partition: i32) -> i64 {
        self.known_offsets(partition).next_back().map_or(0, |last| last + 1)
    }

    pub fn allow_deletion(&mut self, partition: i32, below: i64) {
        self.deleted_below[partition as usize] = self.deleted_below(partition).max(below);
    }

    pub fn deleted_below(&self, partition: i32) -> i64 {
        self.deleted_below[partition as usize]
    }
}

/// Visits each record with its offset, but no transaction marker. As in Fetch, the last batch may be cut off.
pub fn for_each_record(batches: &[u8], mut visit: impl FnMut(i64, &RecordView<'_>) -> Checked<()>) -> Checked<()> {
    for batch in Batches::new(batches).map_while(Result::ok).filter(|batch| !batch.is_control()) {
        let damaged = || Violation(format!("the batch at offset {} is damaged", batch.base_offset()));
        let body = pattern::checked_body(&batch, INFLATED_BYTES_MAX).ok_or_else(damaged)?;
        for record in batch::Records::new(&body, batch.records_count()) {
            let record = record.map_err(|_| damaged())?;
            visit(batch.base_offset().0 + i64::from(record.offset_delta), &record)?;
        }
    }
    Ok(())
}

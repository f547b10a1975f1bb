//! One pass over a log: the order of its scans, and what becomes of each batch.

use crate::deduplication::Deduplication;
use crate::plan::{CompactionPlan, LastOfProducer};
use crate::transactions::TransactionTracker;
use base::{Offset, TimestampType, WallMillis};
use batch::{
    BatchBuilder, BatchHeader, BatchProducer, BatchView, Codec, EndTransaction, InflateError, RecordError, Records,
    empty_batch, inflate,
};
use mistakes::Mistake;
use std::borrow::Cow;

/// The batches that a `Compactor` needs next, in the order of their offsets. It skips batches that it does not need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scan {
    /// Those with dirty offsets.
    Dirty,
    /// Those below the dirty offsets.
    Clean,
    /// All of them, at least up to `Compactor::cleaned_until`. This is the last scan, and the only one with output.
    Rewrite,
}

/// Why a batch cannot be compacted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompactionError {
    #[error("codec {0} does not exist")]
    UnknownCodec(u8),
    #[error(transparent)]
    Inflate(#[from] InflateError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("the offsets of its records do not rise within the offsets of the batch")]
    Offsets,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionCounts {
    pub records_before: u64,
    pub records_after: u64,
    /// Records that were removed because they have no key.
    pub without_key: u64,
    /// Ranges of hash prefixes into which the keys were divided.
    pub prefixes: u32,
    /// Bytes of the map and of the marks.
    pub map_bytes: usize,
}

pub struct Compactor {
    plan: CompactionPlan,
    scan: Scan,
    deduplication: Deduplication,
    transactions: TransactionTracker,
    counts: CompactionCounts,
    /// For each record of the present batch, whether it remains.
    remains: Vec<bool>,
    builder: BatchBuilder,
    inflater: Inflater,
}

/// Decompresses batches, and counts the bytes.
struct Inflater {
    batch_max: usize,
    total: u64,
}

/// The uncompressed records of a batch.
struct Body<'a> {
    header: BatchHeader,
    codec: Codec,
    bytes: Cow<'a, [u8]>,
}

impl Inflater {
    fn body<'a>(&mut self, batch: &BatchView<'a>) -> Result<Body<'a>, CompactionError> {
        let codec = batch.codec().map_err(|unknown| CompactionError::UnknownCodec(unknown.0))?;
        let bytes = match codec {
            Codec::None => Cow::Borrowed(batch.body()),
            _ => Cow::Owned(inflate(codec, batch.body(), self.batch_max)?),
        };
        self.total += bytes.len() as u64;
        Ok(Body { header: batch.header(), codec, bytes })
    }
}

impl Body<'_> {
    fn records(&self) -> Records<'_> {
        Records::new(&self.bytes, self.header.records_count)
    }
}

impl Compactor {
    /// Allocates the map of keys.
    pub fn new(plan: CompactionPlan) -> Compactor {
        Compactor {
            scan: Scan::Dirty,
            deduplication: Deduplication::new(plan.dirty.clone(), plan.keys),
            transactions: TransactionTracker::new(&plan.aborted),
            counts: CompactionCounts::default(),
            remains: Vec::new(),
            builder: BatchBuilder::new(),
            inflater: Inflater { batch_max: plan.inflate_max, total: 0 },
            plan,
        }
    }

    pub fn scan(&self) -> Scan {
        self.scan
    }

    /// The offset up to which this pass cleans the log. It is the end of the dirty offsets, unless the budget is too
    /// small for the log. No scan but the rewrite needs batches behind it.
    pub fn cleaned_until(&self) -> Offset {
        self.deduplication.offsets().end
    }

    /// The uncompressed bytes of all records that it has looked at. Its work grows with them.
    pub fn bytes_seen(&self) -> u64 {
        self.inflater.total
    }

    /// Takes the next batch of the present scan. The rewrite appends what remains of it to `out`.
    pub fn add(&mut self, batch: &BatchView<'_>, out: &mut Vec<u8>) -> Result<(), CompactionError> {
        let (header, dirty) = (batch.header(), self.deduplication.offsets());
        match self.scan {
            Scan::Rewrite => {
                self.counts.records_before += header.records_count.max(0) as u64;
                self.counts.records_after += self.rewrite(batch, out)? as u64;
            }
            _ if header.attributes.is_control() || self.transactions.aborted_by(&header).is_some() => {}
            Scan::Dirty if header.last_offset() >= dirty.start && header.base_offset < dirty.end => {
                self.deduplication.add_dirty(&header, self.inflater.body(batch)?.records())?;
            }
            Scan::Clean if header.base_offset < dirty.start => {
                self.deduplication.mark_clean(&header, self.inflater.body(batch)?.records())?;
            }
            Scan::Dirty | Scan::Clean => {}
        }
        Ok(())
    }

    /// Ends a scan that is not the rewrite. The rewrite itself looks up the keys of the last range of prefixes.
    pub fn end_scan(&mut self) {
        self.deduplication.rewind();
        self.scan = match self.scan {
            Scan::Dirty if self.deduplication.is_last_range() => Scan::Rewrite,
            Scan::Dirty => Scan::Clean,
            Scan::Clean => {
                self.deduplication.next_range();
                Scan::Dirty
            }
            Scan::Rewrite => panic!("no scan follows the rewrite"),
        };
    }

    pub fn counts(&self) -> CompactionCounts {
        CompactionCounts { prefixes: self.deduplication.ranges(), map_bytes: self.deduplication.bytes(), ..self.counts }
    }

    /// The rewrite has passed this offset. Returns the markers below it of those aborted transactions of which an empty
    /// batch remains. It returns each marker once.
    pub fn take_aborted_kept(&mut self, until: Offset) -> Vec<Offset> {
        self.transactions.take_aborted_kept(until)
    }

    /// Appends what remains of a batch to `out`. Returns the number of its records.
    fn rewrite(&mut self, batch: &BatchView<'_>, out: &mut Vec<u8>) -> Result<usize, CompactionError> {
        let header = batch.header();
        if header.base_offset >= self.cleaned_until() {
            out.extend_from_slice(batch.bytes());
            return Ok(header.records_count.max(0) as usize);
        }
        let aborted_by = self.transactions.aborted_by(&header);
        let remaining = if header.attributes.is_control() {
            self.rewrite_control(batch, out)?
        } else {
            self.transactions.on_batch(&header);
            if aborted_by.is_some() { 0 } else { self.rewrite_records(batch, out)? }
        };
        if remaining == 0 && self.keeps_empty(&header) {
            out.extend_from_slice(&empty_batch(&header));
            aborted_by.into_iter().for_each(|marker| self.transactions.keep_aborted(marker));
        }
        Ok(remaining)
    }

    /// A marker whose transaction has no batch left is treated like a tombstone. Other control records remain.
    fn rewrite_control(&mut self, batch: &BatchView<'_>, out: &mut Vec<u8>) -> Result<usize, CompactionError> {
        let marker = EndTransaction::from_batch(batch).ok().flatten();
        let is_obsolete = marker.is_some_and(|end| self.transactions.on_marker(batch.producer_id(), end.committed));
        if is_obsolete && self.is_expired(&batch.header()) {
            return Ok(0);
        }
        let body = self.inflater.body(batch)?;
        self.remains.clear();
        for record in body.records() {
            self.remains.push(record.map(|_| true)?);
        }
        self.write(batch, &body, is_obsolete, out)
    }

    fn rewrite_records(&mut self, batch: &BatchView<'_>, out: &mut Vec<u8>) -> Result<usize, CompactionError> {
        let body = self.inflater.body(batch)?;
        let (header, until) = (&body.header, self.cleaned_until());
        let is_expired = self.is_expired(header);
        let mut has_tombstone = false;
        let mut is_superseded = self.deduplication.judge(header, body.records())?;
        self.remains.clear();
        for record in body.records() {
            let record = record?;
            let (offset, is_tombstone) = (header.offset_at(record.offset_delta), record.value.is_none());
            let is_removable = is_superseded(offset) || record.key.is_none() || (is_tombstone && is_expired);
            let remains = !is_removable || offset >= until;
            self.counts.without_key += u64::from(!remains && record.key.is_none());
            has_tombstone |= remains && is_tombstone;
            self.remains.push(remains);
        }
        drop(is_superseded);
        // The pass has not read the keys from `until` on, so a tombstone there may still have older records. Its batch
        // gets no horizon yet.
        self.write(batch, &body, has_tombstone && header.last_offset() < until, out)
    }

    /// Appends the batch with the records that remain, unless none does. Returns their number. `needs_horizon`: the
    /// batch has a record that a later pass is to remove.
    fn write(
        &mut self,
        batch: &BatchView<'_>,
        body: &Body<'_>,
        needs_horizon: bool,
        out: &mut Vec<u8>,
    ) -> Result<usize, CompactionError> {
        let header = &body.header;
        let remaining = self.remains.iter().filter(|remains| **remains).count();
        let horizon = header.delete_horizon().or_else(|| self.new_horizon().filter(|_| needs_horizon));
        if remaining == 0 {
            return Ok(0);
        }
        if remaining == self.remains.len() && horizon == header.delete_horizon() {
            out.extend_from_slice(batch.bytes());
            return Ok(remaining);
        }
        let builder = &mut self.builder;
        begin_like(builder, body, horizon);
        let mut last_delta = -1;
        for (record, remains) in body.records().zip(&self.remains) {
            let record = record?;
            if record.offset_delta <= last_delta || record.offset_delta > header.last_offset_delta.min(i32::MAX - 1) {
                return Err(CompactionError::Offsets);
            }
            last_delta = record.offset_delta;
            if *remains {
                builder.append_view_at(header.timestamp_at(record.timestamp_delta), record.offset_delta, &record);
            }
        }
        builder.build_into(out);
        Ok(remaining)
    }

    /// `None` if `delete.retention.ms` is so long that the horizon overflows. Then tombstones remain, as in Kafka.
    fn new_horizon(&self) -> Option<WallMillis> {
        let retention = i64::try_from(self.plan.delete_retention.as_millis()).ok()?;
        self.plan.now.0.checked_add(retention).map(WallMillis)
    }

    fn is_expired(&self, header: &BatchHeader) -> bool {
        let now = WallMillis(self.plan.deletion_time.0 + i64::from(Mistake::EarlyTombstoneRemoval.is_made()));
        header.delete_horizon().is_some_and(|horizon| horizon <= now)
    }

    /// Returns whether the header of a batch remains when all its records are removed.
    fn keeps_empty(&self, header: &BatchHeader) -> bool {
        let is_last_of_producer = self.plan.producers.get(&header.producer_id).is_some_and(|last| match *last {
            LastOfProducer::Batch(offset) => header.last_offset() == offset,
            LastOfProducer::Markers(epoch) => header.attributes.is_control() && header.producer_epoch == epoch,
        });
        is_last_of_producer || header.next_offset() == self.plan.high_watermark
    }
}

/// Begins a batch with the offsets, the producer and the codec of another one.
fn begin_like(builder: &mut BatchBuilder, Body { header, codec, .. }: &Body<'_>, horizon: Option<WallMillis>) {
    let (id, epoch, attributes) = (header.producer_id, header.producer_epoch, header.attributes);
    builder.clear();
    builder
        .base_offset(header.base_offset)
        .last_offset_delta(header.last_offset_delta)
        .leader_epoch(header.partition_leader_epoch)
        .compression((*codec).into())
        .producer(BatchProducer { id, epoch, base_sequence: Some(header.base_sequence) })
        .transactional(attributes.is_transactional())
        .control(attributes.is_control());
    if attributes.timestamp_type() == TimestampType::LogAppendTime {
        builder.log_append_time(header.max_timestamp);
    }
    if let Some(horizon) = horizon {
        builder.delete_horizon(horizon);
    }
}

#[cfg(test)]
mod tests;

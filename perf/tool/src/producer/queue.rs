//! The batches of one partition: in which order they are sent, and sent again.

use base::{Monotonic, Now, Sequence};
use batch::{BatchBuilder, Compression, HeaderView};
use std::collections::VecDeque;
use std::time::Duration;

/// A record that waits for its acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordMark {
    pub number: u64,
    /// When the record had to be sent. Its latency counts from here.
    pub due: Monotonic,
    /// The size of its value.
    pub bytes: u32,
}

/// A record to send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewRecord<'a> {
    /// Tells the caller which record was acknowledged. It is not sent.
    pub number: u64,
    /// When it has to be sent.
    pub due: Monotonic,
    pub key: Option<&'a [u8]>,
    pub value: &'a [u8],
    pub headers: &'a [HeaderView<'a>],
}

impl NewRecord<'_> {
    /// An estimate of its size in a batch.
    pub fn size(&self) -> usize {
        // Small records have small lengths, so their overhead is lower.
        let overhead = if self.value.len() < 64 { 7 } else { 10 };
        let headers = self.headers.iter().map(|header| 2 + header.key.len() + header.value.map_or(0, <[u8]>::len));
        self.key.map_or(0, <[u8]>::len) + self.value.len() + headers.sum::<usize>() + overhead
    }
}

/// The largest part of a record beside key and value: lengths, deltas, attributes and the number of headers.
const RECORD_OVERHEAD_MAX: usize = 21;

/// A batch from its first record to its acknowledgement.
#[derive(Debug)]
pub(super) struct PendingBatch {
    pub builder: BatchBuilder,
    pub marks: Vec<RecordMark>,
    pub opened: Monotonic,
    /// The number of the batch among those of its partition.
    pub serial: u64,
    /// The sequence of the first record. An idempotent producer sets it when it sends the batch for the first time.
    pub sequence: Option<Sequence>,
    /// How often the batch was sent.
    pub sent: u32,
    /// No further record is added.
    pub full: bool,
    /// What the batch takes of `buffer.memory`.
    pub cost: usize,
}

impl PendingBatch {
    pub fn new(compression: Compression) -> PendingBatch {
        let mut builder = BatchBuilder::new();
        builder.compression(compression);
        PendingBatch {
            builder,
            marks: Vec::new(),
            opened: Monotonic::ZERO,
            serial: 0,
            sequence: None,
            sent: 0,
            full: false,
            cost: 0,
        }
    }

    /// Empties the batch for its next use.
    pub fn clear(&mut self) {
        self.builder.clear();
        self.marks.clear();
        (self.sequence, self.sent, self.full) = (None, 0, false);
    }

    pub fn records(&self) -> u32 {
        self.marks.len() as u32
    }

    pub fn append(&mut self, now: Now, record: &NewRecord<'_>) {
        self.builder.append(now.wall, record.key, Some(record.value), record.headers);
        self.marks.push(RecordMark { number: record.number, due: record.due, bytes: record.value.len() as u32 });
    }

    /// Whether a record fits. `ratio` is the expected size after compression, as a share of the size before.
    pub fn has_room(&self, record: &NewRecord<'_>, size_max: usize, ratio: f64) -> bool {
        let packed = (self.builder.size() as f64 * ratio) as usize;
        !self.full && packed + record.size() <= size_max
    }
}

/// The most bytes that a record can take.
pub(crate) fn record_size_max(key_size: usize, value_size: usize) -> usize {
    key_size + value_size + RECORD_OVERHEAD_MAX
}

/// Batches keep their order. When one comes back, the partition sends nothing until all others that were sent have come
/// back too, or were acknowledged. Then it sends them again in their order, one at a time: a broker remembers the last
/// five batches of a producer, and the first one may be among them.
#[derive(Debug, Default)]
pub(super) struct PartitionQueue {
    /// Batches to send, the oldest first. The last may take more records.
    batches: VecDeque<PendingBatch>,
    in_flight: u32,
    next_serial: u64,
    next_sequence: Sequence,
    /// A batch came back, and others are still in flight.
    holds: bool,
    /// The batch in flight was sent before.
    is_repeating: bool,
    /// Nothing is sent before this time.
    retry_at: Monotonic,
    /// The connection that has the batches in flight.
    lane: usize,
}

impl PartitionQueue {
    /// The batch that takes the next record.
    pub fn open_batch(&mut self) -> Option<&mut PendingBatch> {
        // A batch that came back keeps its records, because the broker may have them already.
        self.batches.back_mut().filter(|batch| !batch.full && batch.sent == 0)
    }

    /// Adds a batch for new records.
    pub fn add(&mut self, mut batch: PendingBatch, now: Monotonic) {
        if let Some(last) = self.batches.back_mut() {
            last.full = true;
        }
        (batch.opened, batch.serial) = (now, self.next_serial);
        self.next_serial += 1;
        self.batches.push_back(batch);
    }

    /// Whether the oldest batch has waited for more records long enough.
    pub fn is_ready(&self, now: Monotonic, linger: Duration) -> bool {
        let is_ready = |batch: &PendingBatch| batch.full || batch.sent > 0 || batch.opened + linger <= now;
        self.batches.front().is_some_and(is_ready)
    }

    /// Whether a batch may be sent on this connection.
    pub fn may_send(&self, lane: usize, now: Monotonic) -> bool {
        let may_follow = !self.holds && !self.is_repeating && self.lane == lane;
        now >= self.retry_at && (self.in_flight == 0 || may_follow)
    }

    pub fn oldest(&self) -> Option<&PendingBatch> {
        self.batches.front()
    }

    /// Takes the oldest batch to send it. With `idempotent`, it gets the next sequence.
    pub fn take(&mut self, lane: usize, idempotent: bool) -> Option<PendingBatch> {
        let mut batch = self.batches.pop_front()?;
        if idempotent && batch.sequence.is_none() {
            batch.sequence = Some(self.next_sequence);
            self.next_sequence = self.next_sequence.plus(batch.records());
        }
        (self.lane, self.holds, self.is_repeating) = (lane, false, batch.sent > 0);
        batch.sent += 1;
        self.in_flight += 1;
        Some(batch)
    }

    /// A batch is no longer in flight.
    pub fn settle(&mut self) {
        self.in_flight -= 1;
    }

    /// A batch is to be sent again at this time.
    pub fn take_back(&mut self, batch: PendingBatch, retry_at: Monotonic) {
        let position = self.batches.partition_point(|other| other.serial < batch.serial);
        self.batches.insert(position, batch);
        self.holds = true;
        self.retry_at = self.retry_at.max(retry_at);
    }

    /// A batch came back, so the broker refuses the sequences of those after it.
    pub fn holds(&self) -> bool {
        self.holds
    }

    /// Removes the oldest batch if it was opened before this time.
    pub fn expire(&mut self, before: Monotonic) -> Option<PendingBatch> {
        self.batches.pop_front_if(|batch| batch.opened < before)
    }

    /// Begins again with sequence 0, for a new producer id.
    pub fn restart_sequences(&mut self) {
        self.next_sequence = Sequence(0);
        self.batches.iter_mut().for_each(|batch| batch.sequence = None);
    }
}

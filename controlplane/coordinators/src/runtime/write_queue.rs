//! The appends of a shard to its partition, one after the other.
//!
//! Only one append is under way at a time. So a record is never in the log without the records before it, on which it
//! may depend. Meanwhile, new records are collected in the last append of the queue. An append is one batch, unless it
//! has records of transactions: each producer's records, and each marker, are a batch of their own.

use super::state_machine::{BatchOwner, EncodedRecord};
use crate::messages::AppendId;
use crate::response::Reply;
use base::{Monotonic, Offset, Sequence, WallMillis};
use batch::{BATCH_HEADER_SIZE, BatchBuilder, BatchProducer, Compression};
use bytes::Bytes;
use std::collections::VecDeque;
use wire::ErrorCode;

/// If the waiting records would fill more batches of the largest size, operations that write are refused.
const QUEUED_BATCHES_MAX: usize = 8;
/// While so many appends wait, a batch that needs an append of its own is refused. Each append waits for the device,
/// and all other requests of the shard wait behind it.
const QUEUED_APPENDS_MAX: usize = 256;

/// The limit for the records of a compressed batch before compression. The next start of the node has to inflate them.
const UNCOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The most bytes that a record takes besides its key and value: its length, attributes, two deltas, the two lengths,
/// and the number of headers.
const RECORD_OVERHEAD_MAX: usize = 5 + 1 + 10 + 5 + 5 + 5 + 1;

/// What the topic accepts as one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchLimits {
    pub bytes_max: usize,
    pub compression: Compression,
}

impl BatchLimits {
    /// Records of this size certainly do not fit. With compression, smaller ones may not fit either.
    pub fn uncompressed_bytes_max(self) -> usize {
        if self.compression == Compression::NONE { self.bytes_max } else { UNCOMPRESSED_BYTES_MAX }
    }

    /// Whether one batch can hold these records. As in Kafka, the size after compression counts.
    fn allow(self, records: &[EncodedRecord]) -> bool {
        let bytes: usize = records.iter().map(record_bytes).sum();
        if BATCH_HEADER_SIZE + bytes <= self.bytes_max {
            return true;
        }
        if self.compression == Compression::NONE || bytes > UNCOMPRESSED_BYTES_MAX {
            return false;
        }
        let mut builder = BatchBuilder::new();
        builder.compression(self.compression);
        for record in records {
            builder.append(WallMillis(0), Some(&record.key), record.value.as_deref(), &[]);
        }
        builder.build().len() <= self.bytes_max
    }
}

/// The largest size of an uncompressed batch of these records.
pub(crate) fn batch_bytes<'a>(records: impl Iterator<Item = &'a EncodedRecord>) -> usize {
    BATCH_HEADER_SIZE + records.map(record_bytes).sum::<usize>()
}

fn record_bytes(record: &EncodedRecord) -> usize {
    record.bytes() + RECORD_OVERHEAD_MAX
}

/// What remains of an operation until its records are appended.
pub(crate) struct PendingOperation<E> {
    pub reply: Option<Reply>,
    /// If the reply has not left by then, the client gets an error, though the append may still succeed.
    pub reply_deadline: Monotonic,
    pub effect: Option<E>,
}

/// How the records of an operation go into batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Placement {
    /// Whether the records may be spread over several appends.
    pub divisible: bool,
    pub owner: BatchOwner,
    pub limits: BatchLimits,
}

struct PendingAppend<U, E> {
    first_offset: Offset,
    /// The batches before the last one.
    closed: Vec<u8>,
    last: BatchBuilder,
    last_owner: BatchOwner,
    /// One for each record, in their order.
    undos: Vec<U>,
    operations: Vec<PendingOperation<E>>,
    /// Nobody waits for these records, so they wait until then for others.
    lingers_until: Option<Monotonic>,
}

impl<U, E> PendingAppend<U, E> {
    fn size(&self) -> usize {
        self.closed.len() + self.last.size()
    }
}

/// `U` undoes a record, and `E` is the effect of an operation.
pub(crate) struct WriteQueue<U, E> {
    next_offset: Offset,
    appending: Option<(AppendId, PendingAppend<U, E>)>,
    queued: VecDeque<PendingAppend<U, E>>,
}

/// An empty batch for the records of this owner.
fn new_batch(Placement { owner, limits, .. }: Placement) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    match owner {
        BatchOwner::Coordinator => builder.compression(limits.compression),
        BatchOwner::Transaction { producer, .. } => {
            // As in Kafka, the partition does not check the sequence of a coordinator's batch.
            let producer = BatchProducer { id: producer.id, epoch: producer.epoch, base_sequence: Some(Sequence(0)) };
            builder.compression(limits.compression).transactional(true).producer(producer)
        }
        BatchOwner::Marker { producer, .. } => {
            let producer = BatchProducer { id: producer.id, epoch: producer.epoch, base_sequence: None };
            builder.control(true).transactional(true).producer(producer)
        }
    };
    builder
}

/// What a refused append leaves behind.
pub(crate) struct Refused<U, E> {
    /// Newest record first.
    pub undos: Vec<U>,
    /// Oldest operation first.
    pub operations: Vec<PendingOperation<E>>,
}

impl<U, E> WriteQueue<U, E> {
    /// `next_offset` is the end of the partition's log.
    pub fn new(next_offset: Offset) -> WriteQueue<U, E> {
        WriteQueue { next_offset, appending: None, queued: VecDeque::new() }
    }

    /// The offset that the next record will have.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The number of operations that wait for an append.
    pub fn operations(&self) -> usize {
        let appends = self.appending.iter().map(|(_, append)| append).chain(&self.queued);
        appends.map(|append| append.operations.len()).sum()
    }

    /// Prepares a batch for the records of an operation, or says why they cannot be written.
    pub fn begin(&mut self, records: &[EncodedRecord], placement: Placement) -> Result<(), ErrorCode> {
        let Placement { divisible, limits, .. } = placement;
        let mut parts = records.chunks(if divisible { 1 } else { records.len() });
        if !parts.all(|part| limits.allow(part)) {
            return Err(ErrorCode::UnknownServerError);
        }
        let bytes: usize = records.iter().map(record_bytes).sum();
        // Two neighbouring appends normally hold more than `bytes_max` together. Batches that must begin an append make
        // small ones, so the limit also counts bytes.
        let is_long = || {
            self.queued.len() >= QUEUED_BATCHES_MAX
                && self.queued.iter().map(PendingAppend::size).sum::<usize>()
                    >= QUEUED_BATCHES_MAX * limits.bytes_max / 2
        };
        let has_too_many = placement.owner.may_be_refused() && self.queued.len() >= QUEUED_APPENDS_MAX;
        if has_too_many || (!self.has_room(bytes, placement) && is_long()) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        if !divisible {
            self.make_room(bytes, placement);
        }
        Ok(())
    }

    /// Adds a record of the operation that has begun.
    pub fn add(&mut self, at: WallMillis, record: &EncodedRecord, placement: Placement, undo: U) {
        if placement.divisible {
            self.make_room(record_bytes(record), placement);
        }
        let append = self.queued.back_mut().expect("there is room for the record");
        append.last.append(at, Some(&record.key), record.value.as_deref(), &[]);
        append.undos.push(undo);
        self.next_offset = self.next_offset.plus(1);
    }

    /// Ends the operation after its last record. With `lingers_until`, its records wait until then for others.
    pub fn end(&mut self, operation: PendingOperation<E>, lingers_until: Option<Monotonic>) {
        let append = self.queued.back_mut().expect("the operation has added a record");
        let earlier = if append.operations.is_empty() { lingers_until } else { append.lingers_until };
        append.lingers_until = lingers_until.and(earlier);
        append.operations.push(operation);
    }

    /// Whether the last append can take records of this size. A batch that the partition may refuse has to be the first
    /// of its append, because the refusal of a later one would leave a part of the append in the log.
    fn has_room(&self, bytes: usize, Placement { owner, limits, .. }: Placement) -> bool {
        let Some(last) = self.queued.back() else { return false };
        let shares_batch = (last.last_owner, owner) == (BatchOwner::Coordinator, BatchOwner::Coordinator);
        let header = if shares_batch { 0 } else { BATCH_HEADER_SIZE };
        !owner.may_be_refused() && last.size() + header + bytes <= limits.bytes_max
    }

    /// Afterwards the last batch of the queue is the one for records of this size and owner.
    fn make_room(&mut self, bytes: usize, placement: Placement) {
        let has_room = self.has_room(bytes, placement);
        match self.queued.back_mut().filter(|_| has_room) {
            Some(append)
                if (append.last_owner, placement.owner) == (BatchOwner::Coordinator, BatchOwner::Coordinator) => {}
            Some(append) => {
                append.last.build_into(&mut append.closed);
                (append.last, append.last_owner) = (new_batch(placement), placement.owner);
            }
            None => self.queued.push_back(PendingAppend {
                first_offset: self.next_offset,
                closed: Vec::new(),
                last: new_batch(placement),
                last_owner: placement.owner,
                undos: Vec::new(),
                operations: Vec::new(),
                lingers_until: None,
            }),
        }
    }

    /// Keeps a reply until all earlier records are appended, because it may depend on them. Returns the reply if there
    /// are none.
    pub fn hold(&mut self, reply: Reply, reply_deadline: Monotonic) -> Option<Reply> {
        let Some(last) = self.queued.back_mut().or(self.appending.as_mut().map(|(_, append)| append)) else {
            return Some(reply);
        };
        last.lingers_until = None;
        last.operations.push(PendingOperation { reply: Some(reply), reply_deadline, effect: None });
        None
    }

    /// The next append, if no other is under way.
    pub fn next_append(&mut self, now: Monotonic, id: impl FnOnce() -> AppendId) -> Option<(AppendId, Bytes)> {
        if self.appending.is_some() || self.lingers_until().is_some_and(|until| now < until) {
            return None;
        }
        let mut append = self.queued.pop_front()?;
        assert!(!append.last.is_empty(), "a batch is opened for a record");
        let (id, mut bytes) = (id(), std::mem::take(&mut append.closed));
        append.last.build_into(&mut bytes);
        self.appending = Some((id, append));
        Some((id, bytes.into()))
    }

    /// Until when the next append waits, though no other is under way.
    fn lingers_until(&self) -> Option<Monotonic> {
        self.queued.front().filter(|_| self.appending.is_none() && self.queued.len() == 1)?.lingers_until
    }

    pub fn is_appending(&self, id: AppendId) -> bool {
        self.appending.as_ref().is_some_and(|(appending, _)| *appending == id)
    }

    /// The append has begun at `base`. Returns its operations, or `None` if it was expected at another offset.
    pub fn on_appended(&mut self, base: Offset) -> Option<Vec<PendingOperation<E>>> {
        let (_, batch) = self.appending.take_if(|(_, batch)| batch.first_offset == base)?;
        Some(batch.operations)
    }

    /// Removes the refused append and all later ones, because their records may depend on it.
    pub fn take_refused(&mut self) -> Refused<U, E> {
        let mut refused = Refused { undos: Vec::new(), operations: Vec::new() };
        let appending = self.appending.take().map(|(_, batch)| batch);
        let batches: Vec<PendingAppend<U, E>> = appending.into_iter().chain(self.queued.drain(..)).collect();
        self.next_offset = batches.first().map_or(self.next_offset, |batch| batch.first_offset);
        for batch in batches {
            refused.undos.extend(batch.undos);
            refused.operations.extend(batch.operations);
        }
        refused.undos.reverse();
        refused
    }

    /// The earliest deadline of a reply, or the end of lingering.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let batches = self.appending.iter().map(|(_, batch)| batch).chain(&self.queued);
        let first = |batch: &PendingAppend<U, E>| {
            batch
                .operations
                .iter()
                .find(|operation| operation.reply.is_some())
                .map(|operation| operation.reply_deadline)
        };
        batches.filter_map(first).chain(self.lingers_until()).min()
    }

    /// Takes the replies whose deadline has passed.
    pub fn take_late_replies(&mut self, now: Monotonic) -> Vec<Reply> {
        let mut late = Vec::new();
        for batch in self.appending.iter_mut().map(|(_, batch)| batch).chain(&mut self.queued) {
            let waiting = batch.operations.iter_mut().filter(|operation| operation.reply.is_some());
            late.extend(waiting.take_while(|it| it.reply_deadline <= now).filter_map(|it| it.reply.take()));
        }
        late
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::RequestToken;
    use crate::response::WaitingClient;
    use wire::messages::HeartbeatResponse;

    const LIMITS: BatchLimits = BatchLimits { bytes_max: 1_000, compression: Compression::NONE };

    fn reply(token: u64) -> Reply {
        Reply::whole(WaitingClient { token: RequestToken(token), version: 0 }, HeartbeatResponse::default())
    }

    /// Writes one record with a value of this size.
    fn write(queue: &mut WriteQueue<u64, ()>, number: u64, bytes: usize) -> Result<(), ErrorCode> {
        let record = EncodedRecord { key: Bytes::from_static(b"k"), value: Some(vec![0; bytes].into()) };
        let placement = Placement { divisible: false, owner: BatchOwner::Coordinator, limits: LIMITS };
        queue.begin(std::slice::from_ref(&record), placement)?;
        queue.add(WallMillis(0), &record, placement, number);
        queue.end(
            PendingOperation { reply: Some(reply(number)), reply_deadline: Monotonic(number), effect: None },
            None,
        );
        Ok(())
    }

    #[test]
    fn records_are_collected_while_a_batch_is_appended() {
        let mut queue = WriteQueue::new(Offset(10));
        write(&mut queue, 1, 10).expect("the queue is empty");
        let (id, _) = queue.next_append(Monotonic::ZERO, || AppendId(1)).expect("there is a batch");
        write(&mut queue, 2, 10).expect("the queue has room");
        write(&mut queue, 3, 10).expect("the queue has room");
        assert!(queue.next_append(Monotonic::ZERO, || AppendId(2)).is_none() && queue.is_appending(id));
        assert!(queue.on_appended(Offset(9)).is_none(), "another offset than the expected one");
        assert_eq!(queue.on_appended(Offset(10)).expect("the expected offset").len(), 1);
        let (_, batch) = queue.next_append(Monotonic::ZERO, || AppendId(2)).expect("there is a batch");
        assert_eq!(batch::BatchView::parse_whole(&batch).expect("a batch").records_count(), 2);
    }

    #[test]
    fn a_refused_batch_takes_the_later_ones_with_it() {
        let mut queue = WriteQueue::new(Offset(10));
        for number in 1..=3 {
            write(&mut queue, number, 600).expect("the queue has room");
        }
        queue.next_append(Monotonic::ZERO, || AppendId(1)).expect("there is a batch");
        let refused = queue.take_refused();
        assert_eq!(refused.undos, [3, 2, 1]);
        let replies: Vec<Option<Reply>> = refused.operations.into_iter().map(|operation| operation.reply).collect();
        assert_eq!(replies, [1, 2, 3].map(|number| Some(reply(number))));
        assert_eq!(queue.next_offset(), Offset(10));
    }

    #[test]
    fn a_reply_without_records_waits_for_earlier_records_until_its_deadline() {
        let mut queue = WriteQueue::new(Offset(0));
        assert_eq!(queue.hold(reply(1), Monotonic(1)), Some(reply(1)));
        write(&mut queue, 2, 10).expect("the queue is empty");
        assert_eq!(queue.hold(reply(3), Monotonic(3)), None);
        assert_eq!(queue.next_deadline(), Some(Monotonic(2)));
        assert_eq!(queue.take_late_replies(Monotonic(2)), [reply(2)]);
        assert_eq!(queue.take_late_replies(Monotonic(3)), [reply(3)]);
    }

    #[test]
    fn large_records_and_a_long_queue_are_refused() {
        let mut queue = WriteQueue::new(Offset(0));
        assert_eq!(write(&mut queue, 1, 1_000), Err(ErrorCode::UnknownServerError));
        for number in 1..=QUEUED_BATCHES_MAX as u64 {
            write(&mut queue, number, 600).expect("the queue has room");
        }
        assert_eq!(write(&mut queue, 9, 600), Err(ErrorCode::CoordinatorNotAvailable));
    }
}

//! Batches that wait to be appended to one partition. Some are still being checked, others wait because
//! the store has no room. They are appended in the order in which they came.

use crate::tokens::RequestToken;
use arena::{BufferRef, Parcel};
use base::{Offset, ProducerEpoch, ProducerId, WallMillis};
use batch::header::ProducerStamp;
use batch::long_check::{CheckOutcome, LongCheck};
use batch::restore::RestoredBatches;
use batch::{AppendOrigin, AppendRules, BatchRefusal, BatchView, CheckedBatch, ValidationResult};
use bytes::Bytes;
use handoff::{Acks, DirectRequestId, EntryIndex};
use std::collections::VecDeque;
use std::ops::Range;

/// The request that a batch belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendOwner {
    Producer { request: ProduceId, index: EntryIndex, acks: Acks, is_sampled: bool },
    Coordinator { request: RequestToken },
    Marker { request: RequestToken, raises_epoch: bool },
}

/// A Produce request: one that came with a command, or one of a session of this core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProduceId {
    Command(RequestToken),
    Direct(DirectRequestId),
}

impl AppendOwner {
    pub(crate) fn origin(self) -> AppendOrigin {
        match self {
            AppendOwner::Producer { .. } => AppendOrigin::Client,
            AppendOwner::Coordinator { .. } | AppendOwner::Marker { .. } => AppendOrigin::Coordinator,
        }
    }

    /// Whether the batch is a marker whose epoch is above that of its transaction's batches (KIP-1228).
    pub(crate) fn raises_epoch(self) -> bool {
        matches!(self, AppendOwner::Marker { raises_epoch: true, .. })
    }

    pub(crate) fn is_sampled(self) -> bool {
        matches!(self, AppendOwner::Producer { is_sampled: true, .. })
    }

    pub(crate) fn produce_id(self) -> Option<ProduceId> {
        match self {
            AppendOwner::Producer { request, .. } => Some(request),
            AppendOwner::Coordinator { .. } | AppendOwner::Marker { .. } => None,
        }
    }
}

#[derive(Debug)]
pub(crate) enum BatchBytes {
    /// As received. The batch begins at the first byte. Bytes after its end are ignored.
    Received(Parcel),
    /// The same, as a part of a request that this core has received.
    InFrame(BufferRef, Range<usize>),
    /// As received, and shared with a helper thread or with other batches that were received together.
    Shared(Bytes),
    /// As a helper thread has written it.
    Rebuilt(Vec<u8>),
}

impl BatchBytes {
    #[inline]
    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            BatchBytes::Received(parcel) => parcel,
            BatchBytes::InFrame(frame, range) => &frame[range.clone()],
            BatchBytes::Shared(bytes) => bytes,
            BatchBytes::Rebuilt(bytes) => bytes,
        }
    }

    /// The idempotent producer that the header names. Nothing else of the batch is checked.
    pub(crate) fn producer(&self) -> Option<ProducerStamp> {
        BatchView::parse(self.as_slice()).ok()?.0.producer()
    }

    /// The bytes for a helper thread. They are not copied.
    pub(crate) fn into_shared(self) -> Bytes {
        match self {
            BatchBytes::Received(parcel) => Bytes::from_owner(SharedParcel(parcel)),
            BatchBytes::InFrame(frame, range) => Bytes::from_owner(SharedParcel(frame.slice(range).into_parcel())),
            BatchBytes::Shared(bytes) => bytes,
            BatchBytes::Rebuilt(bytes) => bytes.into(),
        }
    }
}

pub(crate) struct SharedParcel(pub Parcel);

impl AsRef<[u8]> for SharedParcel {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Debug)]
pub(crate) enum BatchState {
    /// A `LongCheck` has the batch. It also stays here, so that it needs no copy if it is stored unchanged.
    Checking {
        kept: Option<BatchBytes>,
        producer: Option<ProducerStamp>,
    },
    Ready(BatchBytes, ValidationResult),
    /// All batches of a restoring append.
    Restoring(Box<RestoringAppend>),
}

#[derive(Debug)]
pub(crate) struct RestoringAppend {
    /// `None` while a helper thread checks them.
    batches: Option<RestoredBatches>,
    /// Where the log has to end before the next batch.
    log_end: Offset,
    /// The base offset of the first batch, once that is in the log.
    first: Option<Offset>,
}

impl RestoringAppend {
    pub(crate) fn is_checked(&self) -> bool {
        self.batches.is_some()
    }

    pub(crate) fn next_batch(&self) -> Option<CheckedBatch<'_>> {
        self.batches.as_ref()?.first()
    }

    /// The next batch, which has this base offset, is in the log.
    pub(crate) fn on_appended(&mut self, base_offset: Offset) {
        self.first.get_or_insert(base_offset);
        self.batches.as_mut().expect("the batches were checked").remove_first();
    }

    pub(crate) fn first(&self) -> Option<Offset> {
        self.first
    }

    pub(crate) fn log_end(&self) -> Offset {
        self.log_end
    }

    pub(crate) fn set_log_end(&mut self, end: Offset) {
        self.log_end = end;
    }
}

#[derive(Debug)]
pub(crate) struct QueuedBatch {
    pub owner: AppendOwner,
    pub state: BatchState,
    /// Identifies the batch in this queue. Each new batch gets the next number. A job names its batch by this number.
    pub number: u64,
    /// The deadline of its request has passed, so it will not wait for followers.
    pub is_overdue: bool,
}

impl QueuedBatch {
    pub(crate) fn producer(&self) -> Option<ProducerStamp> {
        match &self.state {
            BatchState::Checking { producer, .. } => *producer,
            BatchState::Ready(_, checked) => checked.header.producer(),
            BatchState::Restoring(_) => None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct AppendQueue {
    batches: VecDeque<QueuedBatch>,
    next_number: u64,
    /// The store has no room for the first batch.
    blocked: bool,
}

impl AppendQueue {
    /// Adds a batch with the result of `check_inline`. If that result is not final, this returns the rest of
    /// the check, and the number to pass to `finish_check` with its outcome.
    pub(crate) fn push(
        &mut self,
        now: WallMillis,
        owner: AppendOwner,
        bytes: BatchBytes,
        rules: &AppendRules,
        checked: Option<ValidationResult>,
    ) -> Option<(u64, LongCheck)> {
        let number = self.next_number;
        self.next_number += 1;
        let (state, job) = match checked {
            Some(checked) if checked.rebuild.is_none() => (BatchState::Ready(bytes, checked), None),
            checked => {
                let kept = match &bytes {
                    BatchBytes::InFrame(frame, range) => Some(BatchBytes::InFrame(frame.clone(), range.clone())),
                    _ => None,
                };
                let producer = bytes.producer();
                let bytes = bytes.into_shared();
                let kept = kept.or_else(|| Some(BatchBytes::Shared(bytes.clone())));
                let check = LongCheck::new(bytes, checked, *rules, now);
                (BatchState::Checking { kept, producer }, Some((number, check)))
            }
        };
        self.batches.push_back(QueuedBatch { number, owner, state, is_overdue: false });
        job
    }

    /// Takes the outcome of a check, unless its batch has left the queue. A batch that was refused leaves the queue now,
    /// and is returned.
    pub(crate) fn finish_check(&mut self, number: u64, outcome: CheckOutcome) -> Option<(AppendOwner, BatchRefusal)> {
        let place = self.batches.iter().position(|batch| batch.number == number)?;
        match outcome {
            Ok((rebuilt, checked)) => {
                let state = &mut self.batches[place].state;
                let BatchState::Checking { kept, .. } = state else { unreachable!("a batch has one job") };
                let bytes =
                    rebuilt.map(BatchBytes::Rebuilt).or(kept.take()).expect("the job or the queue has the batch");
                *state = BatchState::Ready(bytes, checked);
                None
            }
            Err(refusal) => self.batches.remove(place).map(|batch| (batch.owner, refusal)),
        }
    }

    /// Adds a restoring append whose batches are not checked yet. Returns its number.
    pub(crate) fn push_restoring(&mut self, owner: AppendOwner, log_end: Offset) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        let state = BatchState::Restoring(Box::new(RestoringAppend { batches: None, log_end, first: None }));
        self.batches.push_back(QueuedBatch { number, owner, state, is_overdue: false });
        number
    }

    /// As `finish_check`, for a restoring append.
    pub(crate) fn finish_restore_check<E>(
        &mut self,
        number: u64,
        outcome: Result<RestoredBatches, E>,
    ) -> Option<(AppendOwner, E)> {
        let place = self.batches.iter().position(|batch| batch.number == number)?;
        let BatchState::Restoring(append) = &mut self.batches[place].state else {
            unreachable!("the number is that of a restoring append")
        };
        match outcome {
            Ok(batches) => {
                append.batches = Some(batches);
                None
            }
            Err(refusal) => self.batches.remove(place).map(|batch| (batch.owner, refusal)),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Whether a batch waits here that a client has sent with this producer id and epoch.
    pub(crate) fn has_client_batch(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        let of_clients = self.batches.iter().filter(|batch| batch.owner.origin() == AppendOrigin::Client);
        of_clients.filter_map(QueuedBatch::producer).any(|stamp| stamp.id == id && stamp.epoch == epoch)
    }

    pub(crate) fn first_mut(&mut self) -> Option<&mut QueuedBatch> {
        self.batches.front_mut()
    }

    pub(crate) fn remove_first(&mut self) {
        self.batches.pop_front();
    }

    /// The store has no room for the first batch. Returns false if that was known.
    pub(crate) fn block(&mut self) -> bool {
        !std::mem::replace(&mut self.blocked, true)
    }

    pub(crate) fn unblock(&mut self) {
        self.blocked = false;
    }

    /// Removes the batches of a Produce request that wait for room in the store. Its other batches become overdue.
    pub(crate) fn expire(&mut self, request: ProduceId) -> Vec<AppendOwner> {
        let mut taken = Vec::new();
        self.batches.retain_mut(|QueuedBatch { owner, state, is_overdue, .. }| {
            let is_of_request = owner.produce_id() == Some(request);
            *is_overdue |= is_of_request;
            let is_blocked = self.blocked && is_of_request && !matches!(state, BatchState::Checking { .. });
            taken.extend(is_blocked.then_some(*owner));
            !is_blocked
        });
        taken
    }

    /// Empties the queue.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = QueuedBatch> + use<> {
        self.blocked = false;
        std::mem::take(&mut self.batches).into_iter()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use base::{SlotToken, Work};
    use batch::check::check_inline;
    use batch::{BatchBuilder, InflateLimits, TimestampType};

    pub(crate) const NOW: WallMillis = WallMillis(1000);
    pub(crate) const RULES: AppendRules = AppendRules {
        origin: AppendOrigin::Client,
        batch_bytes_max: 1 << 20,
        segment_bytes: 1 << 30,
        inflate: InflateLimits { batch_bytes_max: 1 << 20, record_bytes_max: 1 << 20 },
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        compacted: false,
        compression: None,
        zstd_allowed: true,
    };

    fn request(number: u64) -> ProduceId {
        ProduceId::Command(SlotToken::from_bits(number))
    }

    fn push(queue: &mut AppendQueue, number: u64, inline: bool) -> Option<(u64, LongCheck)> {
        let mut builder = BatchBuilder::new();
        builder.append(NOW, None, Some(b"value"), &[]);
        let bytes = builder.build();
        let checked = inline.then(|| check_inline(&bytes, &RULES, NOW).expect("short").expect("valid"));
        let owner = AppendOwner::Producer {
            request: request(number),
            index: EntryIndex(0),
            acks: Acks::All,
            is_sampled: false,
        };
        queue.push(NOW, owner, BatchBytes::Rebuilt(bytes), &RULES, checked)
    }

    fn first(queue: &mut AppendQueue) -> Option<(AppendOwner, bool)> {
        queue.first_mut().map(|batch| (batch.owner, matches!(batch.state, BatchState::Ready(..))))
    }

    #[test]
    fn a_batch_waits_for_the_check_of_the_one_before() {
        let mut queue = AppendQueue::default();
        let (number, mut job) = push(&mut queue, 1, false).expect("a helper thread checks it");
        assert!(push(&mut queue, 2, true).is_none());
        assert!(matches!(first(&mut queue), Some((_, false))));
        job.run();
        assert_eq!(queue.finish_check(number, job.into_outcome()), None);
        assert!(matches!(first(&mut queue), Some((_, true))));
        assert_eq!(queue.take_all().count(), 2);
        assert!(first(&mut queue).is_none());
    }

    #[test]
    fn the_result_of_a_batch_that_was_dropped_is_ignored() {
        let mut queue = AppendQueue::default();
        let (number, mut job) = push(&mut queue, 1, false).expect("a helper thread checks it");
        assert_eq!(queue.take_all().count(), 1);
        job.run();
        assert_eq!(queue.finish_check(number, job.into_outcome()), None);
    }

    #[test]
    fn a_deadline_takes_back_what_waits_for_room_only() {
        let mut queue = AppendQueue::default();
        push(&mut queue, 1, true);
        assert_eq!(queue.expire(request(1)), [], "the store has not refused it");
        assert!(queue.block() && !queue.block());
        push(&mut queue, 2, true);
        let _checking = push(&mut queue, 1, false);
        let owner =
            AppendOwner::Producer { request: request(1), index: EntryIndex(0), acks: Acks::All, is_sampled: false };
        assert_eq!(queue.expire(request(1)), [owner]);
        assert_eq!(queue.take_all().count(), 2);
    }
}

//! Batches in the log of one partition that are not acknowledged yet. With `acks=1` a batch waits until it is durable
//! on this node, and with early steps also until each replica that may be elected has it
//! (dataplane/REPLICATION.md#acks1). With `acks=all` it waits until the high watermark has passed it.

use crate::produce::append_queue::{AppendOwner, ProduceId};
use crate::tokens::RequestToken;
use base::{Monotonic, Offset};
use handoff::{AppendedBatch, BatchTimes};
use std::collections::VecDeque;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingAck {
    pub owner: AppendOwner,
    /// The offset after the last record.
    pub end: Offset,
    pub answer: AppendedBatch,
    pub appended_at: Monotonic,
    /// The request's time for replicas is over: when the batch is durable here, it is committed or gets an error.
    pub late: bool,
    /// When the batch became durable on this node. With `acks=all`, only a sampled batch has this time.
    pub durable_at: Option<Monotonic>,
}

impl PendingAck {
    /// The times of a sampled batch that is answered `now`.
    pub(crate) fn times(&self, now: Monotonic) -> BatchTimes {
        let durable_at = self.durable_at.unwrap_or(now);
        BatchTimes {
            commit_nanos: durable_at.0.saturating_sub(self.appended_at.0),
            followers_nanos: now.0.saturating_sub(durable_at.0),
        }
    }
}

/// All queues are sorted by `end`. A duplicate waits for the batch that it repeats, so a new entry may belong before
/// others.
#[derive(Debug, Default)]
pub(crate) struct Acknowledgements {
    until_durable: VecDeque<PendingAck>,
    /// Durable batches with `acks=1` that a follower lacks.
    until_replicated: VecDeque<PendingAck>,
    until_committed: VecDeque<PendingAck>,
    /// The smallest `end` of the sampled batches in `until_committed` that have no `durable_at`.
    next_sampled_end: Option<Offset>,
}

impl Acknowledgements {
    pub(crate) fn is_empty(&self) -> bool {
        self.until_durable.is_empty() && self.awaiting_followers() == 0
    }

    pub(crate) fn await_durable(&mut self, pending: PendingAck) {
        insert(&mut self.until_durable, pending);
    }

    pub(crate) fn await_replicated(&mut self, pending: PendingAck, durable_at: Monotonic) {
        insert(&mut self.until_replicated, PendingAck { durable_at: Some(durable_at), ..pending });
    }

    #[inline(always)]
    pub(crate) fn await_committed(&mut self, pending: PendingAck) {
        insert(&mut self.until_committed, pending);
    }

    /// A sampled batch that ends here waits in `await_committed`, and is not durable yet.
    pub(crate) fn expect_sampled(&mut self, end: Offset) {
        self.next_sampled_end = Some(self.next_sampled_end.map_or(end, |next| next.min(end)));
    }

    /// Whether `time_sampled` has something to do.
    #[inline]
    pub(crate) fn has_sampled_below(&self, durable: Offset) -> bool {
        self.next_sampled_end.is_some_and(|end| end <= durable)
    }

    /// Notes the time in the sampled batches that have become durable. It skips older batches, however many wait.
    #[cold]
    pub(crate) fn time_sampled(&mut self, now: Monotonic, durable: Offset) {
        let Some(first_end) = self.next_sampled_end.take() else { return };
        let first = self.until_committed.partition_point(|pending| pending.end < first_end);
        for pending in self.until_committed.range_mut(first..).filter(|pending| pending.owner.is_sampled()) {
            if pending.end > durable {
                self.next_sampled_end = Some(pending.end);
                return;
            }
            pending.durable_at.get_or_insert(now);
        }
    }

    /// The next batch with `acks=1` that is durable.
    pub(crate) fn pop_durable(&mut self, durable: Offset) -> Option<PendingAck> {
        pop_reached(&mut self.until_durable, durable)
    }

    /// The first durable batch with `acks=1` that waits for followers.
    #[inline]
    pub(crate) fn first_unreplicated(&self) -> Option<&PendingAck> {
        self.until_replicated.front()
    }

    /// The next batch with `acks=1` that the followers have.
    pub(crate) fn pop_replicated(&mut self, replicated: Offset) -> Option<PendingAck> {
        pop_reached(&mut self.until_replicated, replicated)
    }

    /// The next batch with `acks=all` that is below the high watermark.
    pub(crate) fn pop_committed(&mut self, high_watermark: Offset) -> Option<PendingAck> {
        pop_reached(&mut self.until_committed, high_watermark)
    }

    /// The deadline of a Produce request has passed. Takes out its first batch that waits for other replicas. Requests
    /// expire about in the order of their batches, so the search is short however many wait. As in Kafka, the deadline
    /// does not apply to `acks=1`.
    pub(crate) fn take_expired(&mut self, request: ProduceId) -> Option<PendingAck> {
        let place = self.until_committed.iter().position(|pending| pending.owner.produce_id() == Some(request))?;
        self.until_committed.remove(place)
    }

    pub(crate) fn awaiting_followers(&self) -> usize {
        self.until_replicated.len() + self.until_committed.len()
    }

    /// Drops the append of a coordinator, which gets no acknowledgement any more.
    pub(crate) fn forget_coordinator(&mut self, request: RequestToken) {
        self.until_committed.retain(|pending| pending.owner != AppendOwner::Coordinator { request });
    }

    /// The same for a transaction marker.
    pub(crate) fn forget_marker(&mut self, request: RequestToken) {
        let is_its = |owner| matches!(owner, AppendOwner::Marker { request: its, .. } if its == request);
        self.until_committed.retain(|pending| !is_its(pending.owner));
    }

    pub(crate) fn take_all(&mut self) -> Vec<PendingAck> {
        let queues = [&mut self.until_replicated, &mut self.until_durable, &mut self.until_committed];
        queues.into_iter().flat_map(|queue| queue.drain(..)).collect()
    }
}

#[inline(always)]
fn insert(queue: &mut VecDeque<PendingAck>, pending: PendingAck) {
    if queue.back().is_none_or(|last| last.end <= pending.end) {
        queue.push_back(pending);
    } else {
        let place = queue.partition_point(|other| other.end <= pending.end);
        queue.insert(place, pending);
        debug_assert!(queue.iter().is_sorted_by_key(|pending| pending.end), "no batch waits for a later one");
    }
}

fn pop_reached(queue: &mut VecDeque<PendingAck>, offset: Offset) -> Option<PendingAck> {
    queue.front().is_some_and(|first| first.end <= offset).then(|| queue.pop_front()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::SlotToken;
    use handoff::{Acks, EntryIndex};

    const SAMPLED: u64 = 9;

    fn pending(end: i64, request: u64) -> PendingAck {
        let is_sampled = request == SAMPLED;
        let request = ProduceId::Command(SlotToken::from_bits(request));
        let answer = AppendedBatch { base_offset: Offset(0), append_time: None, log_start: Offset(0) };
        let owner = AppendOwner::Producer { request, index: EntryIndex(0), acks: Acks::All, is_sampled };
        PendingAck { end: Offset(end), owner, answer, appended_at: Monotonic::ZERO, late: false, durable_at: None }
    }

    #[test]
    fn each_waits_for_its_own_condition_in_offset_order() {
        let mut acks = Acknowledgements::default();
        acks.await_durable(pending(10, 1));
        acks.await_committed(pending(10, 2));
        acks.await_committed(pending(20, 3));
        acks.await_committed(pending(5, 4));
        let ends = |pop: &mut dyn FnMut() -> Option<PendingAck>| {
            std::iter::from_fn(pop).map(|one| one.end.0).collect::<Vec<_>>()
        };
        assert_eq!(ends(&mut || acks.pop_durable(Offset(9))), []);
        assert_eq!(ends(&mut || acks.pop_durable(Offset(20))), [10]);
        assert_eq!(ends(&mut || acks.pop_committed(Offset(10))), [5, 10]);
        assert_eq!(ends(&mut || acks.pop_committed(Offset(20))), [20]);
        assert!(acks.take_all().is_empty());
    }

    #[test]
    fn each_sampled_batch_keeps_the_time_of_its_own_commit() {
        let mut acks = Acknowledgements::default();
        for (end, request) in [(10, 1), (20, SAMPLED), (30, 2), (40, SAMPLED)] {
            acks.await_committed(pending(end, request));
        }
        [40, 20].into_iter().for_each(|end| acks.expect_sampled(Offset(end)));
        assert!(!acks.has_sampled_below(Offset(10)));
        for (now, durable) in [(5, 30), (8, 40)] {
            assert!(acks.has_sampled_below(Offset(durable)));
            acks.time_sampled(Monotonic(now), Offset(durable));
        }
        assert!(!acks.has_sampled_below(Offset(50)));
        let sampled = acks.take_all().into_iter().filter(|pending| pending.owner.is_sampled());
        let times = sampled.map(|pending| pending.times(Monotonic(20)));
        assert_eq!(Vec::from_iter(times.map(|it| (it.commit_nanos, it.followers_nanos))), [(5, 15), (8, 12)]);
    }

    #[test]
    fn each_batch_of_an_expired_request_is_taken_out_once() {
        let mut acks = Acknowledgements::default();
        for (end, request) in [(10, 1), (20, 2), (30, 1)] {
            acks.await_committed(pending(end, request));
        }
        let one = ProduceId::Command(SlotToken::from_bits(1));
        let ends: Vec<i64> = std::iter::from_fn(|| acks.take_expired(one)).map(|pending| pending.end.0).collect();
        assert_eq!(ends, [10, 30]);
        assert_eq!(acks.take_all().len(), 1);
    }
}

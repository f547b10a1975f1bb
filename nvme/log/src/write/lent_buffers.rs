//! Buffers that the store lends to the network, so that a large batch arrives in the memory from which it is written.
//!
//! A direct write begins at a block boundary, in memory and on the device. It begins with the bytes of earlier batches
//! that the device does not have yet. So the store predicts their number, and leaves room for them:
//!
//! ```text
//! when lent:     | front, which stays here | request header | batch |
//! when written:  | bytes of earlier batches                 | batch |
//! ```
//!
//! The prediction is wrong if another batch overtakes this one, or a new extent begins. Then the batch is copied.

use crate::api::LogSlot;
use arena::{Arena, Buffer, BufferRef};
use base::BLOCK_SIZE;
use std::ops::Range;

/// Buffers that may be lent at a time.
const LOANS_MAX: usize = 128;
/// Lent buffers take at most 1/16 of the arena. So clients that never complete their requests hold up no append.
const ARENA_DIVISOR: usize = 16;
/// When so many batches of its partition have overtaken a request, predictions no longer expect it.
const STALLED_AFTER: usize = 8;

/// The loans are in the order in which their batches are expected.
#[derive(Default)]
pub struct LentBuffers(Vec<Loan>);

struct Loan {
    slot: LogSlot,
    /// The bytes before the request. When they are the last view of the allocation, the request was dropped.
    front: Buffer,
    request_len: usize,
    batch_len: usize,
    /// Number of later batches of the partition that have arrived first.
    overtaken: usize,
}

impl LentBuffers {
    /// Returns a buffer for a request of `request_len` bytes. `batch` is the range of its batch. The
    /// partition has `unsubmitted` bytes that the device does not have. `None` if too much is lent.
    pub fn lend(
        &mut self,
        arena: &Arena,
        (slot, unsubmitted): (LogSlot, usize),
        request_len: usize,
        batch: Range<usize>,
    ) -> Option<Buffer> {
        self.forget_dropped();
        let earlier = self.0.iter().filter(|loan| loan.slot == slot && loan.overtaken < STALLED_AFTER);
        let before = earlier.fold(unsubmitted, |before, loan| (before + loan.batch_len) % BLOCK_SIZE);
        // If the request header is longer than `before`, whole blocks are added in front. That keeps the alignment.
        let front_len = batch.start.saturating_sub(before).next_multiple_of(BLOCK_SIZE) + before - batch.start;
        let lent: usize = self.0.iter().map(|loan| loan.front.len() + loan.request_len).sum();
        if self.0.len() >= LOANS_MAX || lent + front_len + request_len > arena.capacity() / ARENA_DIVISOR {
            return None;
        }
        let mut buffer = arena.try_allocate(front_len + request_len)?;
        self.0.push(Loan {
            slot,
            front: buffer.split_to(front_len),
            request_len,
            batch_len: batch.len(),
            overtaken: 0,
        });
        Some(buffer)
    }

    /// Takes the memory of a request with a batch in this range, and empties `request`. The result begins at a
    /// block boundary, with room for `before` bytes and then the batch. `None` if the batch has to be copied.
    pub fn take_back(&mut self, request: &mut BufferRef, batch: Range<usize>, before: usize) -> Option<Buffer> {
        let index = self.0.iter().position(|loan| loan.front.is_followed_by(request))?;
        let Loan { slot, batch_len, .. } = self.0[index];
        self.0[..index].iter_mut().filter(|loan| loan.slot == slot).for_each(|loan| loan.overtaken += 1);
        // A client may send padding behind its batch. The log would keep that in memory without counting it.
        if batch.len() != batch_len {
            return None;
        }
        let front = &mut self.0[index].front;
        let unused = (front.len() + batch.start).checked_sub(before)?;
        if !unused.is_multiple_of(BLOCK_SIZE) || !front.rejoin(request) {
            return None;
        }
        let mut buffer = self.0.remove(index).front;
        buffer.split_to(unused);
        Some(buffer)
    }

    /// Frees the buffers of requests that were refused, copied or never completed.
    #[inline]
    pub fn forget_dropped(&mut self) {
        self.0.retain(|loan| !loan.front.is_alone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{CoreId, SlotToken};

    const BATCH: Range<usize> = 70..20_070;

    fn lend(lent: &mut LentBuffers, arena: &Arena, slot: u64, unsubmitted: usize) -> Option<BufferRef> {
        let mut buffer = lent.lend(arena, (LogSlot(SlotToken::from_bits(slot)), unsubmitted), BATCH.end + 3, BATCH)?;
        buffer.fill(0);
        buffer[BATCH].fill(1);
        Some(buffer.freeze())
    }

    #[test]
    fn batches_that_come_in_the_expected_order_lie_where_they_are_written_from() {
        let (mut lent, arena) = (LentBuffers::default(), Arena::heap(CoreId(0), 16 << 20));
        for unsubmitted in [0, 1, 69, 70, 71, 4095, 4096, 100_000] {
            let requests = [1, 2, 1].map(|slot| lend(&mut lent, &arena, slot, unsubmitted).unwrap());
            let expected = [unsubmitted, unsubmitted, (unsubmitted + BATCH.len()) % BLOCK_SIZE];
            for (mut request, before) in requests.into_iter().zip(expected) {
                assert!(lent.take_back(&mut request, BATCH, before + 1).is_none() && !request.is_empty());
                let buffer = lent.take_back(&mut request, BATCH, before).expect("it was predicted");
                assert!(buffer.as_ptr().addr().is_multiple_of(BLOCK_SIZE));
                assert!(buffer[before..before + BATCH.len()].iter().all(|byte| *byte == 1));
            }
        }
        assert_eq!(arena.used_bytes(), 0);
    }

    #[test]
    fn incomplete_requests_hold_a_small_part_of_the_memory_until_they_are_dropped() {
        let (mut lent, arena) = (LentBuffers::default(), Arena::heap(CoreId(0), 16 << 20));
        let requests: Vec<BufferRef> = std::iter::from_fn(|| lend(&mut lent, &arena, 1, 0)).collect();
        assert!(requests.len() > 10 && arena.used_bytes() < arena.capacity() / 12);
        drop(requests);
        lent.forget_dropped();
        assert_eq!(arena.used_bytes(), 0);
    }

    #[test]
    fn a_request_with_padding_behind_its_batch_is_not_kept() {
        let (mut lent, arena) = (LentBuffers::default(), Arena::heap(CoreId(0), 16 << 20));
        let mut request = lend(&mut lent, &arena, 1, 0).unwrap();
        assert!(lent.take_back(&mut request, BATCH.start..BATCH.end - 1000, 0).is_none());
    }

    #[test]
    fn a_request_that_stalls_spoils_only_the_next_predictions() {
        let (mut lent, arena) = (LentBuffers::default(), Arena::heap(CoreId(0), 16 << 20));
        let _stalled = lend(&mut lent, &arena, 1, 0);
        let is_copied = |_: &usize| {
            let mut request = lend(&mut lent, &arena, 1, 0).unwrap();
            lent.take_back(&mut request, BATCH, 0).is_none()
        };
        assert_eq!((0..100).filter(is_copied).count(), STALLED_AFTER);
    }
}

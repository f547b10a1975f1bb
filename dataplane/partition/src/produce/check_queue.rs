//! The long checks of one core's batches. The loop works on one at a time, for a part of each turn
//! (dataplane/PRODUCE.md#compressed-batches).

use crate::effects::{Effects, JobOwner};
use crate::tokens::QueuedBatchId;
use batch::long_check::{CheckOutcome, CheckProgress, LongCheck, TURN_NANOS};
use std::collections::VecDeque;

/// When more bytes wait, a helper thread takes a batch beside the loop.
const WAITING_BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(crate) struct CheckQueue {
    waiting: VecDeque<(QueuedBatchId, LongCheck)>,
    waiting_bytes: usize,
    /// The estimated time of this turn's checks.
    used_nanos: usize,
    /// Checks that helper threads have.
    jobs: usize,
}

impl CheckQueue {
    pub(crate) fn push(&mut self, effects: &mut Effects, id: QueuedBatchId, check: LongCheck) {
        if !check.suits_loop() || (self.waiting_bytes > WAITING_BYTES_MAX && self.jobs == 0) {
            return self.send_job(effects, id, check);
        }
        self.waiting_bytes += check.size();
        self.waiting.push_back((id, check));
    }

    fn send_job(&mut self, effects: &mut Effects, id: QueuedBatchId, check: LongCheck) {
        self.jobs += 1;
        effects.send_job(JobOwner::CheckBatch(id), Box::new(check));
    }

    /// A helper thread has finished a check.
    pub(crate) fn on_job_finished(&mut self) {
        self.jobs -= 1;
    }

    /// Works on the checks until one is done, or the time of this turn is used up.
    pub(crate) fn next_outcome(&mut self, effects: &mut Effects) -> Option<(QueuedBatchId, CheckOutcome)> {
        loop {
            let mut left = TURN_NANOS - self.used_nanos;
            let progress = self.waiting.front_mut()?.1.advance(&mut left);
            self.used_nanos = TURN_NANOS - left;
            let (id, check) = self.waiting.pop_front_if(|_| progress != CheckProgress::Paused)?;
            self.waiting_bytes -= check.size();
            match progress {
                CheckProgress::Done => return Some((id, check.into_outcome())),
                _ => self.send_job(effects, id, check),
            }
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether checks wait, or `end_turn` has to be called.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.used_nanos > 0 || !self.is_empty()
    }

    /// The next checks have the time of a new turn.
    pub(crate) fn end_turn(&mut self) {
        self.used_nanos = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effects::PartitionOutputs;
    use crate::produce::append_queue::tests::{NOW, RULES};
    use crate::tokens::PartitionToken;
    use base::{CoreId, Now, Random, SlotToken};
    use batch::{BatchBuilder, Codec};

    fn push(queue: &mut CheckQueue, effects: &mut Effects, number: u64) {
        let mut builder = BatchBuilder::new();
        builder.compression(Codec::Lz4.into());
        let (mut random, mut value) = (Random::from_seed(number), [0; 1000]);
        for _ in 0..300 {
            random.fill(&mut value);
            builder.append(NOW, None, Some(&value), &[]);
        }
        let id = QueuedBatchId { partition: PartitionToken(SlotToken::from_bits(0)), number };
        queue.push(effects, id, LongCheck::new(builder.build().into(), None, RULES, NOW));
    }

    #[test]
    fn the_loop_checks_in_order_within_its_time_and_one_helper_works_beside_it() {
        let (mut queue, mut effects) =
            (CheckQueue::default(), Effects::new(Now::default(), CoreId(0), Default::default()));
        (0..5).for_each(|number| push(&mut queue, &mut effects, number));
        let outputs: PartitionOutputs = std::mem::take(effects.outputs());
        assert_eq!(outputs.work.len(), 1);
        let (mut done, mut turns) = (Vec::new(), 0);
        while queue.has_work() {
            while let Some((id, outcome)) = queue.next_outcome(&mut effects) {
                assert!(outcome.is_ok());
                done.push(id.number);
            }
            queue.end_turn();
            turns += 1;
        }
        assert_eq!(done, [0, 1, 3, 4]);
        assert!(turns > done.len(), "{turns}");
    }
}

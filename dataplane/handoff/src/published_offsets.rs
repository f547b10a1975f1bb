//! The offsets that the core of a partition shows to all other cores (dataplane/FETCH.md#idle-partitions). A
//! fetch that is at the end of the partition reads them instead of sending a command.
//!
//! One core writes, and counts its writes in a sequence number. A reader that meets a write does not wait for it, but
//! sends the command.

use crate::leading::LeaderOffsets;
use base::{CoreId, CoreSet, LeaderEpoch, Offset, SharedCoreSet};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering, fence};

/// How a replica answers a consumer that has all its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServedOffsets {
    pub offsets: LeaderOffsets,
    pub epoch: LeaderEpoch,
    pub is_leader: bool,
}

const NOT_SERVED: i64 = 0;
const LEADS: i64 = 1;
const FOLLOWS: i64 = 2;
const ABANDONED: i64 = 3;

/// It has its own cache lines, which other cores only read while the partition is idle.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct PublishedOffsets {
    /// Odd during a write.
    sequence: AtomicU64,
    /// The role, the epoch, and the three offsets.
    words: [AtomicI64; 5],
    /// These cores get `Outcome::PartitionNews` after the next write.
    waiting: SharedCoreSet,
}

impl PublishedOffsets {
    /// `None` if the partition's core has to be asked.
    #[inline]
    pub fn read(&self) -> Option<ServedOffsets> {
        let sequence = self.sequence.load(Ordering::SeqCst);
        let [role, epoch, high_watermark, last_stable_offset, log_start] =
            self.words.each_ref().map(|word| word.load(Ordering::Relaxed));
        // If a word is from a later write, the next load sees that write's sequence.
        fence(Ordering::Acquire);
        let is_whole = sequence.is_multiple_of(2) && sequence == self.sequence.load(Ordering::Relaxed);
        (is_whole && matches!(role, LEADS | FOLLOWS)).then_some(ServedOffsets {
            offsets: LeaderOffsets {
                high_watermark: Offset(high_watermark),
                last_stable_offset: Offset(last_stable_offset),
                log_start: Offset(log_start),
            },
            epoch: LeaderEpoch(epoch as i32),
            is_leader: role == LEADS,
        })
    }

    /// As `read`. The core gets news of the next write that the result does not show.
    #[inline]
    pub fn read_and_wait(&self, core: CoreId) -> Option<ServedOffsets> {
        if !self.waiting.contains(core) {
            self.waiting.insert(core);
        }
        self.read()
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Only the core of the partition calls this. Returns the cores to which it has to send news.
    pub fn write(&self, served: Option<ServedOffsets>) -> CoreSet {
        let Some(ServedOffsets { offsets, epoch, is_leader }) = served else { return self.store([NOT_SERVED; 5]) };
        let role = if is_leader { LEADS } else { FOLLOWS };
        self.store([role, epoch.0.into(), offsets.high_watermark.0, offsets.last_stable_offset.0, offsets.log_start.0])
    }

    /// The last write: the partition has left its core.
    pub fn abandon(&self) -> CoreSet {
        self.store([ABANDONED; 5])
    }

    pub fn is_abandoned(&self) -> bool {
        self.words[0].load(Ordering::Relaxed) == ABANDONED
    }

    fn store(&self, values: [i64; 5]) -> CoreSet {
        let sequence = self.sequence.load(Ordering::Relaxed);
        self.sequence.store(sequence + 1, Ordering::Relaxed);
        fence(Ordering::Release);
        self.words.iter().zip(values).for_each(|(word, value)| word.store(value, Ordering::Relaxed));
        // Either a waiting core reads this sequence, or `take` finds that core.
        self.sequence.store(sequence + 2, Ordering::SeqCst);
        self.waiting.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(number: i64) -> ServedOffsets {
        let offset = Offset(number);
        let offsets = LeaderOffsets { high_watermark: offset, last_stable_offset: offset, log_start: offset };
        ServedOffsets { offsets, epoch: LeaderEpoch(number as i32), is_leader: number % 2 == 0 }
    }

    #[test]
    fn a_core_gets_news_once_for_each_wait() {
        let published = PublishedOffsets::default();
        assert_eq!(published.read_and_wait(CoreId(70)), None);
        assert_eq!(Vec::from_iter(published.write(Some(served(1)))), [CoreId(70)]);
        assert!(published.write(Some(served(2))).is_empty());
        assert_eq!(published.read_and_wait(CoreId(3)), Some(served(2)));
        assert_eq!(Vec::from_iter(published.abandon()), [CoreId(3)]);
        assert!(published.is_abandoned() && published.read().is_none());
    }

    #[test]
    fn a_reader_on_another_thread_never_sees_half_a_write() {
        const LAST: i64 = 200_000;
        let published = PublishedOffsets::default();
        std::thread::scope(|scope| {
            scope.spawn(|| (1..=LAST).for_each(|number| _ = published.write(Some(served(number)))));
            let mut newest = 0;
            while newest < LAST {
                let Some(read) = published.read() else { continue };
                assert!(read.offsets.high_watermark.0 >= newest);
                newest = read.offsets.high_watermark.0;
                assert_eq!(read, served(newest));
            }
        });
    }
}

//! Trims freed extents after their quarantine (nvme/README.md rule 7), so that a drive need not keep their contents.
//!
//! A core has one trim in flight, for a range of adjacent extents. They are free when the device has answered, with any
//! result and however late. Before that, the trim could erase what their next owner writes.

use crate::device::drive_budget::DriveBudget;
use base::{BLOCK_SIZE, Block, BlockRange, Monotonic, SortedMap};
use std::time::Duration;

/// Most bytes of one trim. Some drives delay other commands while they trim.
const TRIM_BYTES_MAX: u64 = 128 << 20;
/// The budget of all cores together. It is more than a drive can write, so the trims keep up with retention.
const BYTES_PER_SECOND: u64 = 16 << 30;
/// Least time from one trim of a core to its next.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// When a trim has taken this long, the extents behind it are freed without one.
const LATE: Duration = Duration::from_secs(1);
/// Most extents that one turn frees without a trim.
const UNTRIMMED_A_TURN: usize = 256;

pub struct Trims {
    bytes_per_second: u64,
    /// Ranges whose trim has not begun, by their first block.
    waiting: SortedMap<Block, BlockRange>,
    waiting_bytes: u64,
    /// No more bytes wait for the budget of the drive. Beside commits, slow trims may fall behind retention.
    held_max: u64,
    /// That budget has refused the last trim.
    is_held: bool,
    /// The blocks of the trim in flight.
    trimming: Option<BlockRange>,
    /// The next trim begins here or later, if it can. So no extent waits for ever behind lower ones.
    cursor: Block,
    /// When the budget allows the next trim.
    next_at: Monotonic,
    /// When the trim in flight is late.
    late_at: Monotonic,
}

impl Trims {
    pub fn new(cores: u16, held_max: u64) -> Trims {
        Trims {
            bytes_per_second: BYTES_PER_SECOND / u64::from(cores),
            waiting: SortedMap::new(),
            waiting_bytes: 0,
            held_max,
            is_held: false,
            trimming: None,
            cursor: Block(0),
            next_at: Monotonic::ZERO,
            late_at: Monotonic::ZERO,
        }
    }

    pub fn add(&mut self, range: BlockRange) {
        let most = (TRIM_BYTES_MAX / BLOCK_SIZE as u64) as u32;
        for skipped in (0..range.count).step_by(most as usize) {
            let part = BlockRange::new(Block(range.start.0 + u64::from(skipped)), most.min(range.count - skipped));
            self.waiting.insert(part.start, part);
        }
        self.waiting_bytes += range.bytes();
    }

    /// Returns the range that the device must trim now, if any.
    pub fn begin(&mut self, now: Monotonic, drive: Option<&DriveBudget>) -> Option<BlockRange> {
        if self.trimming.is_some() || now < self.next_at || self.waiting.is_empty() {
            return None;
        }
        let held_until = drive.and_then(|drive| drive.try_trim(now).err());
        self.is_held = held_until.is_some();
        if let Some(next) = held_until {
            self.next_at = next;
            return None;
        }
        let (first, _) = self.waiting.range(self.cursor..).next().or(self.waiting.first_key_value())?;
        let mut range = BlockRange { start: *first, count: 0 };
        while let Some(&next) = self.waiting.get(&range.end())
            && range.bytes() + next.bytes() <= TRIM_BYTES_MAX
        {
            self.waiting.remove(&next.start);
            range.count += next.count;
        }
        self.waiting_bytes -= range.bytes();
        self.trimming = Some(range);
        let cost = Duration::from_nanos(range.bytes() * 1_000_000_000 / self.bytes_per_second);
        (self.cursor, self.next_at, self.late_at) = (range.end(), now + cost.max(INTERVAL_MIN), now + LATE);
        Some(range)
    }

    /// The device has answered. Returns the blocks that are free now.
    pub fn on_answer(&mut self, now: Monotonic, drive: Option<&DriveBudget>) -> BlockRange {
        drive.into_iter().for_each(|drive| drive.on_trimmed(now, (now + LATE).since(self.late_at)));
        self.trimming.take().expect("a trim is in flight")
    }

    /// Returns blocks that are free without a trim, because the trim before them is late, too many wait, or the
    /// namespace `is_full`.
    pub fn take_untrimmed(&mut self, now: Monotonic, is_full: bool) -> Vec<BlockRange> {
        let is_late = self.trimming.is_some() && now >= self.late_at;
        let mut untrimmed = Vec::new();
        while untrimmed.len() < UNTRIMMED_A_TURN
            && (is_late || is_full || self.is_held && self.waiting_bytes > self.held_max)
            && let Some((_, range)) = self.waiting.pop_first()
        {
            self.waiting_bytes -= range.bytes();
            untrimmed.push(range);
        }
        untrimmed
    }

    /// When `begin` or `take_untrimmed` has something. `None` if no extent waits.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let at = if self.trimming.is_none() { self.next_at } else { self.late_at };
        (!self.waiting.is_empty()).then_some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Monotonic = Monotonic(1);

    /// Trims of one of 16 cores, for extents of 64 MiB with these numbers.
    fn trims(extents: &[u64]) -> Trims {
        let mut trims = Trims::new(16, 64 << 20);
        extents.iter().for_each(|at| trims.add(BlockRange::new(Block(at * 16384), 16384)));
        trims
    }

    #[test]
    fn adjacent_extents_are_joined_within_the_budget() {
        let (mut trims, mut begun) = (trims(&[7, 3, 1, 2]), Vec::new());
        while let Some(now) = trims.next_deadline() {
            let range = trims.begin(now, None).expect("it is due");
            assert_eq!(trims.begin(now + LATE, None), None, "one is in flight at a time");
            begun.push((
                now.millis(),
                range.start.0 / 16384,
                range.bytes() >> 20,
                trims.on_answer(now, None).count / 16384,
            ));
            assert_eq!(trims.begin(now + INTERVAL_MIN, None), None, "the budget is used up");
        }
        assert_eq!(begun, [(0, 1, 128, 2), (125, 3, 64, 1), (187, 7, 64, 1)]);
    }

    #[test]
    fn trims_that_give_way_to_commits_hold_little_space() {
        let (mut trims, drive) = (trims(&[1, 3, 5, 7]), DriveBudget::new(&nvme_plan::Geometry::of_file(1)));
        drive.on_commit(START);
        assert!(drive.try_trim(START).is_ok(), "another core trims");
        assert!(trims.take_untrimmed(START, false).is_empty() && trims.begin(START, Some(&drive)).is_none());
        assert_eq!(trims.take_untrimmed(START, false).len(), 3);
    }

    #[test]
    fn a_late_trim_or_a_full_namespace_frees_only_extents_whose_trim_has_not_begun() {
        for (now, is_full) in [(START + LATE, false), (START, true)] {
            let mut trims = trims(&[1, 3, 5]);
            trims.begin(START, None).expect("it is due");
            assert_eq!(trims.next_deadline(), Some(START + LATE));
            assert!(trims.take_untrimmed(START + LATE / 2, false).is_empty());
            assert_eq!(trims.take_untrimmed(now, is_full).len(), 2);
            assert_eq!((trims.next_deadline(), trims.on_answer(now, None).count / 16384), (None, 1));
        }
    }
}

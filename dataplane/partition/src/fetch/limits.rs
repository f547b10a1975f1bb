//! What the entries of one Fetch command may add to its outcome.
//!
//! The session decides which records a response has, in the order of the request (dataplane/FETCH.md#limits). A core
//! does not see the entries of other cores, so it leaves out only what the session would leave out in any case.

use base::limits::RESPONSE_WINDOW;
use handoff::Fetch;

/// Each entry may have so many ready bytes, however many entries the fetch has.
const READY_MIN: usize = 64 * 1024;

#[derive(Debug)]
pub(crate) struct Limits {
    /// The room in the response before the first entry.
    bytes_max: usize,
    /// The most room that the response can have after the entries below `counted_until`.
    bytes_left: usize,
    counted_until: usize,
    /// Ready bytes are in memory, and go out with the answer.
    ready_left: usize,
    ready_per_entry: usize,
    ranges_left: usize,
    /// An earlier command of the same fetch has found records.
    earlier_part_has_bytes: bool,
    /// The first entry that has records.
    first_with_bytes: Option<usize>,
}

impl Limits {
    pub(crate) fn new(command: &Fetch) -> Limits {
        Limits {
            bytes_max: command.bytes_max as usize,
            bytes_left: command.bytes_max as usize,
            counted_until: 0,
            ready_left: RESPONSE_WINDOW.min(command.ready_max as usize),
            ready_per_entry: (RESPONSE_WINDOW / command.entries.len().max(1)).max(READY_MIN),
            ranges_left: command.ranges_max as usize,
            earlier_part_has_bytes: command.has_bytes,
            first_with_bytes: None,
        }
    }

    /// The most room that the response can have for an entry. An entry that has waited for the device does not lose its
    /// room to later ones.
    pub(crate) fn room(&self, entry: usize) -> usize {
        if entry >= self.counted_until { self.bytes_left } else { self.bytes_max }
    }

    /// Whether the entry may be the first one of the response that has records.
    pub(crate) fn may_be_first(&self, entry: usize) -> bool {
        !self.earlier_part_has_bytes && self.first_with_bytes.is_none_or(|first| first >= entry)
    }

    /// How many ready bytes the next entry may have.
    pub(crate) fn window(&self) -> usize {
        self.ready_per_entry.min(self.ready_left)
    }

    pub(crate) fn ranges_left(&self) -> usize {
        self.ranges_left
    }

    /// An entry answers with `bytes` bytes of records. `limit` is its own limit.
    pub(crate) fn take_room(&mut self, entry: usize, bytes: usize, first_batch: usize, limit: usize) {
        debug_assert!((1..=bytes).contains(&first_batch));
        self.first_with_bytes = Some(self.first_with_bytes.map_or(entry, |first| first.min(entry)));
        // A first batch above the entry's limit is left out if another core has records before it.
        if entry < self.counted_until || first_batch > limit {
            return;
        }
        let if_taken = self.bytes_left.saturating_sub(bytes.min(limit));
        let if_left_out = self.bytes_left.min(first_batch - 1);
        self.bytes_left = if_taken.max(if_left_out);
        self.counted_until = entry + 1;
    }

    /// An entry answers with `ready` bytes in memory, and with `ranges` stored ranges.
    pub(crate) fn take_memory(&mut self, ready: usize, ranges: usize) {
        self.ready_left = self.ready_left.saturating_sub(ready);
        self.ranges_left = self.ranges_left.saturating_sub(ranges);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits() -> Limits {
        Limits {
            bytes_max: 1000,
            bytes_left: 1000,
            counted_until: 0,
            ready_left: 500,
            ready_per_entry: 400,
            ranges_left: 8,
            earlier_part_has_bytes: false,
            first_with_bytes: None,
        }
    }

    #[test]
    fn an_entry_takes_room_only_from_later_ones() {
        let mut limits = limits();
        limits.take_room(1, 450, 50, 500);
        assert_eq!([0, 2].map(|entry| limits.room(entry)), [1000, 550]);
        assert_eq!([0, 2].map(|entry| limits.may_be_first(entry)), [true, false]);
    }

    #[test]
    fn records_that_the_session_may_leave_out_leave_their_room() {
        let mut limits = limits();
        limits.take_room(0, 900, 900, 100);
        assert_eq!(limits.room(1), 1000, "the batch is above its own limit");
        limits.take_room(1, 900, 900, 1000);
        assert_eq!(limits.room(2), 899, "another core may have taken 101 bytes");
    }
}

//! Keeps each event short. Timers and loads stop when the budget of the event is spent, and go on in a later event.

use base::Monotonic;

/// The deadline of work that only waits for a new budget. It is earlier than that of any timer.
pub(crate) const AT_ONCE: Monotonic = Monotonic::ZERO;

/// The records that one event may decode or write. They take about two milliseconds.
const RECORDS_MAX: usize = 512;
/// A record costs as much as a look at this many items, such as offsets or partitions.
const ITEMS_PER_RECORD: usize = 16;
/// A large record also costs one item for each part of this size.
const BYTES_PER_ITEM: usize = 16;

#[derive(Debug)]
pub(crate) struct EventBudget {
    items: usize,
}

impl EventBudget {
    pub fn full() -> EventBudget {
        EventBudget { items: RECORDS_MAX * ITEMS_PER_RECORD }
    }

    pub fn is_spent(&self) -> bool {
        self.items == 0
    }

    pub fn spend_items(&mut self, count: usize) {
        self.items = self.items.saturating_sub(count);
    }

    pub fn spend_record(&mut self, bytes: usize) {
        self.spend_items(ITEMS_PER_RECORD + bytes / BYTES_PER_ITEM);
    }

    /// For a timer, or for the description of a group or a member.
    pub fn spend_step(&mut self) {
        self.spend_items(ITEMS_PER_RECORD);
    }
}

//! Events of the log that the loop has not handled yet. One commit can cause events for very many partitions, so the
//! loop handles some in each turn.

use nvme_log::{LogEvent, LogSlot};

/// Two lists, because the store appends to a plain one. Both keep their memory.
#[derive(Debug, Default)]
pub(crate) struct LogEventQueue {
    oldest: Vec<LogEvent>,
    /// So many of `oldest` are handled.
    handled: usize,
    newest: Vec<LogEvent>,
}

impl LogEventQueue {
    /// The list to which the store appends events.
    pub(crate) fn newest(&mut self) -> &mut Vec<LogEvent> {
        &mut self.newest
    }

    /// The next event, if the turn's budget is not used up.
    #[inline]
    pub(crate) fn pop_within(&mut self, budget: &mut usize) -> Option<LogEvent> {
        let event = std::mem::replace(self.first().filter(|_| *budget > 0)?, LogEvent::Room);
        self.handled += 1;
        *budget -= 1;
        Some(event)
    }

    /// As `pop_within`, if the next event is `LogEvent::Durable`. Nearly all are, and this way they are not moved.
    #[inline]
    pub(crate) fn pop_durable(&mut self, budget: &mut usize) -> Option<LogSlot> {
        let LogEvent::Durable { slot, .. } = *self.first().filter(|_| *budget > 0)? else { return None };
        self.handled += 1;
        *budget -= 1;
        Some(slot)
    }

    #[inline]
    fn first(&mut self) -> Option<&mut LogEvent> {
        if self.handled == self.oldest.len() && !self.newest.is_empty() {
            self.oldest.clear();
            std::mem::swap(&mut self.oldest, &mut self.newest);
            self.handled = 0;
        }
        self.oldest.get_mut(self.handled)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.handled == self.oldest.len() && self.newest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_in_their_order() {
        let mut events = LogEventQueue::default();
        let offset = |event| match event {
            LogEvent::ViewSaved { metadata_offset } => metadata_offset,
            other => panic!("{other:?}"),
        };
        let add = |events: &mut LogEventQueue, offsets: std::ops::Range<i64>| {
            events.newest().extend(offsets.map(|metadata_offset| LogEvent::ViewSaved { metadata_offset }));
        };
        add(&mut events, 0..3);
        assert_eq!(events.pop_within(&mut 1).map(offset), Some(0));
        add(&mut events, 3..5);
        let popped: Vec<i64> = std::iter::from_fn(|| events.pop_within(&mut 1)).map(offset).collect();
        assert_eq!(popped, [1, 2, 3, 4]);
        assert!(events.is_empty());
    }

    #[test]
    fn a_turn_pops_no_more_than_its_budget() {
        let mut events = LogEventQueue::default();
        events.newest().extend((0..1000).map(|metadata_offset| LogEvent::ViewSaved { metadata_offset }));
        let mut turns = Vec::new();
        while !events.is_empty() {
            let mut budget = 300;
            turns.push(std::iter::from_fn(|| events.pop_within(&mut budget)).count());
        }
        assert_eq!(turns, [300, 300, 300, 100]);
    }
}

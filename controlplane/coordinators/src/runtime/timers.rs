//! The timers of a shard. Each has a name. Setting a timer again moves it.

use base::{Monotonic, SortedMap, SortedSet};

#[derive(Debug)]
pub(crate) struct Timers<K> {
    deadlines: SortedMap<K, Monotonic>,
    order: SortedSet<(Monotonic, K)>,
}

impl<K: Clone + Ord> Default for Timers<K> {
    fn default() -> Self {
        Timers::new()
    }
}

impl<K: Clone + Ord> Timers<K> {
    pub fn new() -> Timers<K> {
        Timers { deadlines: SortedMap::new(), order: SortedSet::new() }
    }

    pub fn set(&mut self, timer: K, deadline: Monotonic) {
        self.cancel(&timer);
        self.order.insert((deadline, timer.clone()));
        self.deadlines.insert(timer, deadline);
    }

    /// Leaves a timer that is set where it is.
    pub fn set_if_absent(&mut self, timer: K, deadline: Monotonic) {
        if !self.is_set(&timer) {
            self.set(timer, deadline);
        }
    }

    pub fn is_set(&self, timer: &K) -> bool {
        self.deadlines.contains_key(timer)
    }

    pub fn cancel(&mut self, timer: &K) {
        if let Some(deadline) = self.deadlines.remove(timer) {
            self.order.remove(&(deadline, timer.clone()));
        }
    }

    pub fn next(&self) -> Option<Monotonic> {
        self.order.first().map(|(deadline, _)| *deadline)
    }

    /// Removes and returns the earliest timer if it is due.
    pub fn pop_due(&mut self, now: Monotonic) -> Option<K> {
        if self.next()? > now {
            return None;
        }
        let (_, timer) = self.order.pop_first()?;
        self.deadlines.remove(&timer);
        Some(timer)
    }

    pub fn clear(&mut self) {
        self.deadlines.clear();
        self.order.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_are_moved_and_cancelled_and_fire_once_in_order() {
        let mut timers = Timers::new();
        timers.set("a", Monotonic(5));
        timers.set("b", Monotonic(3));
        timers.set("c", Monotonic(4));
        timers.set("b", Monotonic(6));
        timers.cancel(&"c");
        assert_eq!((timers.next(), timers.pop_due(Monotonic(4))), (Some(Monotonic(5)), None));
        assert_eq!((timers.pop_due(Monotonic(9)), timers.pop_due(Monotonic(9))), (Some("a"), Some("b")));
        assert_eq!((timers.pop_due(Monotonic(9)), timers.next()), (None, None));
    }
}

//! Timers: a hierarchical timing wheel with a tick of one millisecond and 256 slots per level (Varghese and Lauck,
//! 1987).
//!
//! A timer's tick and the current tick are compared byte by byte. The highest byte that differs gives the timer's
//! level, and its value gives the slot. So all timers of a level are due before those of the next level, a bitmap finds
//! the earliest timer, and a jump in time does not visit the ticks between. Deadlines are rounded up to a tick, so
//! timers never fire early. Adding and cancelling take the same time with any number of timers. Moving a timer to a
//! lower level takes budget, like firing it.

use crate::Monotonic;
use crate::collections::slots::{SlotToken, Slots};
use std::cell::Cell;

const SLOTS: usize = 256;
/// 64-bit nanoseconds are ticks of 45 bits, which are six bytes.
const LEVELS: usize = 6;
const NANOS_PER_TICK: u64 = 1_000_000;
/// The list of due timers.
const DUE: usize = LEVELS * SLOTS;

/// Identifies a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimerToken(SlotToken);

#[derive(Debug)]
struct Timer<T> {
    tick: u64,
    list: usize,
    next: Option<SlotToken>,
    previous: Option<SlotToken>,
    value: T,
}

#[derive(Clone, Copy, Debug, Default)]
struct List {
    first: Option<SlotToken>,
    last: Option<SlotToken>,
}

#[derive(Debug)]
pub struct TimerWheel<T> {
    /// The current tick. All timers up to it are in the list of due timers, or in `moving`.
    present: u64,
    timers: Slots<Timer<T>>,
    lists: Box<[List]>,
    /// For each level, a bitmap of the slots that have timers.
    filled: [[u64; SLOTS / 64]; LEVELS],
    /// The list that starts at the current tick. Its timers are being moved to lower levels.
    moving: Option<usize>,
    /// When there is something to do. A loop asks in each turn, and mostly nothing has changed. None after a change
    /// that may have moved it back.
    next_tick: Cell<Option<u64>>,
}

/// `next_tick` of a wheel without timers. A deadline in 64-bit nanoseconds never has this tick.
const NEVER: u64 = u64::MAX;

impl<T> TimerWheel<T> {
    pub fn new(now: Monotonic) -> TimerWheel<T> {
        TimerWheel {
            present: now.0 / NANOS_PER_TICK,
            timers: Slots::default(),
            lists: vec![List::default(); DUE + 1].into_boxed_slice(),
            filled: [[0; SLOTS / 64]; LEVELS],
            moving: None,
            next_tick: Cell::new(Some(NEVER)),
        }
    }

    /// Adds a timer. If its deadline has passed, it fires with the next `expire`.
    pub fn insert(&mut self, deadline: Monotonic, value: T) -> TimerToken {
        let tick = deadline.0.div_ceil(NANOS_PER_TICK);
        let timer = Timer { tick, list: DUE, next: None, previous: None, value };
        let token = self.timers.insert(timer);
        let first = self.link(token);
        self.next_tick.set(self.next_tick.get().map(|next| next.min(first)));
        TimerToken(token)
    }

    /// Removes a timer and returns its value. None if it has fired or was cancelled.
    pub fn cancel(&mut self, token: TimerToken) -> Option<T> {
        self.timers.get(token.0)?;
        self.unlink(token.0);
        self.next_tick.set(None);
        self.timers.remove(token.0).map(|timer| timer.value)
    }

    /// Appends the values of at most `budget` due timers, the earliest tick first. Returns how many. If more timers are
    /// due, `next_deadline` is not later than `now`.
    pub fn expire(&mut self, now: Monotonic, budget: usize, out: &mut Vec<T>) -> usize {
        let target = now.0 / NANOS_PER_TICK;
        if self.next_tick() > target {
            self.present = self.present.max(target);
            return 0;
        }
        self.next_tick.set(None);
        let (mut left, mut fired) = (budget, 0);
        while left > 0 {
            if let Some(list) = self.moving {
                left -= self.move_down(list, left);
                continue;
            }
            if let Some(token) = self.lists[DUE].first {
                self.unlink(token);
                out.extend(self.timers.remove(token).map(|timer| timer.value));
                left -= 1;
                fired += 1;
                continue;
            }
            match self.earliest() {
                Some((tick, list)) if tick <= target => {
                    self.present = tick;
                    self.moving = Some(list);
                }
                _ => {
                    self.present = self.present.max(target);
                    break;
                }
            }
        }
        fired
    }

    /// When to call `expire`. This is the earliest deadline if that is less than 256 ms away, and an earlier time
    /// otherwise. None if there is no timer.
    #[inline(always)]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let tick = self.next_tick();
        (tick != NEVER).then(|| Monotonic(tick.saturating_mul(NANOS_PER_TICK)))
    }

    #[inline]
    fn next_tick(&self) -> u64 {
        self.next_tick.get().unwrap_or_else(|| self.find_next_tick())
    }

    fn find_next_tick(&self) -> u64 {
        let is_due = self.moving.is_some() || self.lists[DUE].first.is_some();
        let tick = if is_due { self.present } else { self.earliest().map_or(NEVER, |(tick, _)| tick) };
        self.next_tick.set(Some(tick));
        tick
    }

    /// The earliest list with timers, and its first tick.
    fn earliest(&self) -> Option<(u64, usize)> {
        for (level, filled) in self.filled.iter().enumerate() {
            let Some(word) = filled.iter().position(|word| *word != 0) else { continue };
            let slot = word * 64 + filled[word].trailing_zeros() as usize;
            let shift = 8 * level as u32;
            let above = self.present >> shift >> 8 << 8;
            return Some(((above | slot as u64) << shift, level * SLOTS + slot));
        }
        None
    }

    /// Moves at most `budget` timers of a list to lower levels, and returns how many.
    fn move_down(&mut self, list: usize, budget: usize) -> usize {
        let mut moved = 0;
        while let Some(token) = self.lists[list].first.filter(|_| moved < budget) {
            self.unlink(token);
            self.link(token);
            moved += 1;
        }
        moved
    }

    /// Puts the timer into its list. Returns the first tick of this list.
    fn link(&mut self, token: SlotToken) -> u64 {
        let timer = self.timers.get_mut(token).expect("only live timers are linked");
        let (list, first) = if timer.tick <= self.present {
            (DUE, self.present)
        } else {
            let level = (timer.tick ^ self.present).ilog2() as usize / 8;
            let slot = (timer.tick >> (8 * level)) as usize % SLOTS;
            self.filled[level][slot / 64] |= 1 << (slot % 64);
            (level * SLOTS + slot, timer.tick >> (8 * level) << (8 * level))
        };
        timer.list = list;
        timer.next = None;
        timer.previous = self.lists[list].last.replace(token);
        match timer.previous {
            Some(last) => self.timers.get_mut(last).expect("lists hold live timers").next = Some(token),
            None => self.lists[list].first = Some(token),
        }
        first
    }

    fn unlink(&mut self, token: SlotToken) {
        let timer = self.timers.get(token).expect("only live timers are linked");
        let (list, next, previous) = (timer.list, timer.next, timer.previous);
        match next {
            Some(next) => self.timers.get_mut(next).expect("lists hold live timers").previous = previous,
            None => self.lists[list].last = previous,
        }
        match previous {
            Some(previous) => self.timers.get_mut(previous).expect("lists hold live timers").next = next,
            None => self.lists[list].first = next,
        }
        if list != DUE && self.lists[list].first.is_none() {
            let (level, slot) = (list / SLOTS, list % SLOTS);
            self.filled[level][slot / 64] &= !(1 << (slot % 64));
            self.moving = self.moving.filter(|moving| *moving != list);
        }
    }
}

const _: () = assert!(u64::MAX / NANOS_PER_TICK + 1 < 1 << (8 * LEVELS), "every tick has a level");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Random;
    use crate::SortedSet;
    use proptest::prelude::*;
    use std::time::Duration;

    fn at(millis: u64) -> Monotonic {
        Monotonic(millis * NANOS_PER_TICK)
    }

    fn fired(wheel: &mut TimerWheel<u64>, now: Monotonic, budget: usize) -> Vec<u64> {
        let mut out = Vec::new();
        assert_eq!(wheel.expire(now, budget, &mut out), out.len());
        out
    }

    #[test]
    fn nothing_fires_early_and_everything_within_a_tick() {
        let mut wheel = TimerWheel::new(Monotonic(123));
        wheel.insert(Monotonic(NANOS_PER_TICK + 1), 1);
        assert_eq!(fired(&mut wheel, Monotonic(2 * NANOS_PER_TICK - 1), 9), []);
        assert_eq!(wheel.next_deadline(), Some(at(2)));
        assert_eq!(fired(&mut wheel, at(2), 9), [1]);
        assert_eq!(wheel.next_deadline(), None);
        wheel.insert(at(1), 2);
        assert!(wheel.next_deadline().unwrap() <= at(2));
        assert_eq!(fired(&mut wheel, at(2), 9), [2], "a passed deadline fires at once");
    }

    #[test]
    fn the_furthest_deadline_has_a_place() {
        let mut wheel = TimerWheel::new(Monotonic::ZERO);
        wheel.insert(Monotonic(u64::MAX), 1);
        assert_eq!(fired(&mut wheel, at(u64::MAX / NANOS_PER_TICK - 1), 100), []);
        assert!(wheel.next_deadline().is_some());
        assert_eq!(wheel.timers.len(), 1);
    }

    #[test]
    fn a_jump_of_years_visits_only_timers() {
        let mut wheel = TimerWheel::new(Monotonic::ZERO);
        for millis in [1, 255, 256, 65_535, 65_536, 16_777_216, 5_000_000_000, 10_000_000_000] {
            wheel.insert(at(millis), millis);
        }
        assert_eq!(
            fired(&mut wheel, at(9_000_000_000), 1000),
            [1, 255, 256, 65_535, 65_536, 16_777_216, 5_000_000_000]
        );
        assert_eq!(wheel.next_deadline().map(|d| d <= at(10_000_000_000)), Some(true));
    }

    #[test]
    fn a_budget_ends_the_work_and_the_rest_follows_in_order() {
        let mut wheel = TimerWheel::new(Monotonic::ZERO);
        for i in (0..600).rev() {
            wheel.insert(at(300 + i), 300 + i);
        }
        let mut all = Vec::new();
        let mut calls = 0;
        while wheel.next_deadline().is_some_and(|deadline| deadline <= at(700)) {
            let mut out = Vec::new();
            assert!(wheel.expire(at(700), 7, &mut out) <= 7);
            all.extend(out);
            calls += 1;
        }
        assert_eq!(all, (300..=700).collect::<Vec<_>>());
        assert!(calls > 2 * all.len() / 7, "moving down counts too");
        assert_eq!(wheel.timers.len(), 199);
    }

    #[test]
    fn a_cancelled_timer_is_gone_wherever_it_lies() {
        let mut wheel = TimerWheel::new(Monotonic::ZERO);
        let tokens: Vec<_> = [0, 5, 300, 301, 70_000].into_iter().map(|m| wheel.insert(at(m), m)).collect();
        // Ends with 300 and 301 still to be moved down.
        assert_eq!(fired(&mut wheel, at(300), 3), [0, 5]);
        assert_eq!(wheel.cancel(tokens[2]), Some(300));
        assert_eq!(wheel.cancel(tokens[2]), None);
        assert_eq!(wheel.cancel(tokens[1]), None);
        assert_eq!(wheel.cancel(tokens[4]), Some(70_000));
        assert_eq!(fired(&mut wheel, at(100_000), 100), [301]);
        assert!(wheel.timers.is_empty() && wheel.next_deadline().is_none());
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        /// Against a sorted set: the same timers fire, in the order of their ticks, never early, and `next_deadline`
        /// never passes the earliest.
        #[test]
        fn agrees_with_a_sorted_set(seed in any::<u64>()) {
            let mut random = Random::from_seed(seed);
            let mut now = Monotonic(random.below(1 << 50));
            let mut wheel = TimerWheel::new(now);
            let mut model = SortedSet::new();
            let mut tokens = Vec::new();
            for id in 0..400u64 {
                match random.below(4) {
                    0 | 1 => {
                        let spread = 1 << random.below(45);
                        let deadline = now + Duration::from_nanos(random.below(spread));
                        tokens.push((wheel.insert(deadline, id), deadline, id));
                        model.insert((deadline.0.div_ceil(NANOS_PER_TICK), id));
                    }
                    2 if !tokens.is_empty() => {
                        let (token, deadline, id) = tokens.swap_remove(random.below(tokens.len() as u64) as usize);
                        let present = model.remove(&(deadline.0.div_ceil(NANOS_PER_TICK), id));
                        prop_assert_eq!(wheel.cancel(token), present.then_some(id));
                    }
                    _ => {
                        let spread = 1 << random.below(43);
                        now = now + Duration::from_nanos(random.below(spread));
                        let budget = 1 + random.below(40) as usize;
                        let mut ticks = Vec::new();
                        for id in fired(&mut wheel, now, budget) {
                            let tick = model.iter().find(|(_, i)| *i == id).map(|(tick, _)| *tick);
                            prop_assert!(tick.is_some_and(|tick| tick <= now.millis()));
                            ticks.extend(tick);
                            model.retain(|(_, i)| *i != id);
                        }
                        prop_assert!(ticks.is_sorted());
                        if ticks.last() > model.first().map(|(tick, _)| tick) && !model.is_empty() {
                            prop_assert!(false, "a later timer overtook an earlier one");
                        }
                        if wheel.next_deadline().is_none_or(|deadline| deadline > now) {
                            prop_assert!(model.iter().all(|(tick, _)| *tick > now.millis()));
                        }
                    }
                }
                match (wheel.next_deadline(), model.first()) {
                    (None, None) => {}
                    (Some(deadline), Some((tick, _))) => prop_assert!(deadline.millis() <= *tick),
                    (deadline, first) => prop_assert!(false, "{deadline:?} {first:?}"),
                }
                prop_assert_eq!(wheel.timers.len(), model.len());
                prop_assert_eq!(wheel.next_tick(), wheel.find_next_tick(), "the remembered tick is right");
            }
        }
    }
}

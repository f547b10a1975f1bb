//! Work that ends after a random time, and so in a random order.

use crate::scenario::pick;
use base::{Monotonic, Random};
use std::collections::VecDeque;
use std::time::Duration;
use workloads::some_time;

/// Each delay has one of these limits. The longest outlasts several heartbeats.
const DELAYS_MAX_MS: [u64; 6] = [1, 1, 20, 20, 200, 1500];

pub struct Delayed<T> {
    /// In the order of the times.
    items: VecDeque<(Monotonic, T)>,
}

impl<T> Delayed<T> {
    pub fn new() -> Delayed<T> {
        Delayed { items: VecDeque::new() }
    }

    pub fn push(&mut self, item: T, now: Monotonic, random: &mut Random) {
        let most = Duration::from_millis(pick(random, &DELAYS_MAX_MS));
        self.push_at(item, now + some_time(random, most));
    }

    pub fn push_at(&mut self, item: T, due: Monotonic) {
        self.items.insert(self.items.partition_point(|(at, _)| *at <= due), (due, item));
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.items.front().map(|(at, _)| *at)
    }

    pub fn poll(&mut self, now: Monotonic) -> Option<T> {
        self.items.pop_front_if(|(at, _)| *at <= now).map(|(_, item)| item)
    }

    pub fn clear(&mut self) {
        self.items.clear();
    }
}

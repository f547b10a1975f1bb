//! Lets a test measure the turns of a node's cores, without the rest of the simulated world.

use std::cell::Cell;

/// Runs its argument once, and returns what that has cost.
type Measure = fn(&mut dyn FnMut()) -> u64;

#[derive(Default)]
pub struct TurnMeter {
    measure: Cell<Option<Measure>>,
    sum: Cell<u64>,
}

impl TurnMeter {
    pub fn begin(&self, measure: Measure) {
        self.measure.set(Some(measure));
    }

    /// The cost of all turns since `begin`.
    pub fn end(&self) -> u64 {
        self.measure.set(None);
        self.sum.take()
    }

    pub(crate) fn run(&self, mut turn: impl FnMut() -> usize) -> usize {
        let Some(measure) = self.measure.get() else { return turn() };
        let mut work = 0;
        self.sum.set(self.sum.get() + measure(&mut || work = turn()));
        work
    }
}

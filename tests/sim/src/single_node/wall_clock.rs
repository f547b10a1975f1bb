//! The wall clock of a run, which is changed now and then.

use base::{Monotonic, Now};

/// Remembers every change of the wall clock.
#[derive(Clone, Debug, Default)]
pub struct WallClock {
    /// Both clocks, after each change of the wall clock.
    set: Vec<Now>,
}

impl WallClock {
    pub fn set(&mut self, now: Now) {
        self.set.push(now);
    }

    /// Returns whether the wall clock showed this time between the two moments.
    pub fn has_shown(&self, time: i64, from: Monotonic, to: Monotonic) -> bool {
        let ends = self.set.iter().skip(1).map(|next| next.monotonic.min(to)).chain([to]);
        self.set.iter().zip(ends).any(|(set, end)| {
            let begin = from.max(set.monotonic);
            let at = |moment: Monotonic| set.wall.0 + (moment.millis() - set.monotonic.millis()) as i64;
            begin <= end && (at(begin)..=at(end)).contains(&time)
        })
    }
}

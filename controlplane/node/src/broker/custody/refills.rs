//! Says which replicas of failed drives may fill again. Few do so at a time, so that each ends soon, and so that the
//! room of the drives is measured in between.

use base::{Monotonic, PartitionId, SortedSet};
use std::time::Duration;

const RUNNING_MAX: usize = 16;
/// So often, some of the waiting replicas look for room again.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// After a refill has found too little room, none begins for so long. The pause doubles each time.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(6 * 3600);

#[derive(Debug, Default)]
pub(super) struct Refills {
    running: SortedSet<PartitionId>,
    /// They are due, but have found no room or no turn.
    waiting: SortedSet<PartitionId>,
    next_look: Monotonic,
    paused_until: Monotonic,
    pause: Duration,
}

impl Refills {
    /// Returns whether a replica that is due may begin. If not, `take_due` brings it up again.
    pub fn ask(&mut self, id: PartitionId, has_room: bool, now: Monotonic) -> bool {
        let has_turn = self.running.contains(&id) || (self.running.len() < RUNNING_MAX && now >= self.paused_until);
        if has_turn && has_room {
            self.running.insert(id);
        } else {
            self.running.remove(&id);
            self.waiting.insert(id);
        }
        has_turn && has_room
    }

    pub fn end(&mut self, id: PartitionId) {
        self.waiting.remove(&id);
        if self.running.remove(&id) {
            self.next_look = Monotonic::ZERO;
        }
    }

    pub fn give_up(&mut self, id: PartitionId, now: Monotonic) {
        if now >= self.paused_until {
            self.pause = (2 * self.pause).clamp(FIRST_PAUSE, PAUSE_MAX);
            self.paused_until = now + self.pause;
        }
        self.running.remove(&id);
        self.waiting.insert(id);
    }

    pub fn take_due(&mut self, now: Monotonic) -> Vec<PartitionId> {
        if self.next_deadline().is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.next_look = now + LOOK_INTERVAL;
        std::iter::from_fn(|| self.waiting.pop_first()).take(RUNNING_MAX - self.running.len()).collect()
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        (!self.waiting.is_empty()).then_some(self.next_look.max(self.paused_until))
    }
}

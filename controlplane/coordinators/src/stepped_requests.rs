//! Requests that list or describe many groups. An event takes as many of their steps as its budget allows.

use crate::turn::CoordinatorTurn;
use base::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;

/// The time from one event with steps to the next. Other requests and timers come in between.
const INTERVAL: Duration = Duration::from_millis(1);

/// Takes the next step. Returns false if there was none.
type Steps = Box<dyn FnMut(&mut CoordinatorTurn<'_>) -> bool + Send>;

/// The credit of the link limits their number. They run one after the other, so only one has a response in memory.
#[derive(Default)]
pub(crate) struct SteppedRequests {
    waiting: VecDeque<Steps>,
    last_event: Monotonic,
}

impl SteppedRequests {
    /// Calls `step` for each item. A small request ends in this call.
    pub fn begin<T>(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        mut items: impl Iterator<Item = T> + Send + 'static,
        mut step: impl FnMut(&mut CoordinatorTurn<'_>, T) + Send + 'static,
    ) {
        self.waiting.push_back(Box::new(move |turn| items.next().map(|item| step(turn, item)).is_some()));
        self.advance(turn);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        (!self.waiting.is_empty()).then_some(self.last_event + INTERVAL)
    }

    pub fn advance(&mut self, turn: &mut CoordinatorTurn<'_>) {
        self.last_event = turn.context.now.monotonic;
        while !turn.context.budget.is_spent()
            && let Some(steps) = self.waiting.front_mut()
        {
            turn.context.budget.spend_step();
            if !steps(turn) {
                self.waiting.pop_front();
            }
        }
    }
}

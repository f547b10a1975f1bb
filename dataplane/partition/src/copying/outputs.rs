//! The messages and timers that both ends of a copy cause.

use super::{CopyMessage, CopyNews, CopyOutput};
use crate::effects::{Effects, Timer};
use base::{CoreId, Monotonic, TimerToken};

pub(super) fn send(effects: &mut Effects, to: CoreId, message: CopyMessage) {
    effects.outputs().copies.push(CopyOutput::Message(to, Box::new(message)));
}

pub(super) fn tell(effects: &mut Effects, news: CopyNews) {
    effects.outputs().copies.push(CopyOutput::News(news));
}

/// One timer that fires at the earliest of the times that were asked for.
#[derive(Debug, Default)]
pub(super) struct Alarm(Option<(Monotonic, TimerToken)>);

impl Alarm {
    pub(super) fn set(&mut self, effects: &mut Effects, at: Monotonic, timer: Timer) {
        if self.0.is_none_or(|(earlier, _)| at < earlier) {
            effects.cancel_timer(self.0.map(|(_, token)| token));
            self.0 = Some((at, effects.set_timer(at, timer)));
        }
    }

    pub(super) fn on_fired(&mut self) {
        self.0 = None;
    }
}

//! The pauses and the other random choices of a client.

use crate::{ClientAction, some_time};
use base::Random;
use std::time::Duration;

#[derive(Debug)]
pub struct Pace {
    pub random: Random,
    pause_max: Duration,
    has_waited: bool,
}

impl Pace {
    pub fn new(pause_max: Duration, random: Random) -> Pace {
        Pace { random, pause_max, has_waited: false }
    }

    /// Returns a pause at every second call.
    pub fn pause(&mut self) -> Option<ClientAction> {
        self.has_waited = !self.has_waited;
        self.has_waited.then(|| ClientAction::Wait(some_time(&mut self.random, self.pause_max)))
    }
}

//! Sends the requests that the network has kept back. Their producers have gone on in the meantime. The other clients
//! find out if such a request opens a transaction that nobody ends, or changes another one.

use crate::client::{ClientAction, ClientProgress, ModelClient};
use crate::history::History;
use crate::transactions::producer::error_codes;
use crate::transactions::transaction_plan::SHORT_DELAY_MAX;
use crate::vocabulary::{Checked, VersionedRequest, Violation, some_time};
use base::Random;
use std::time::Duration;
use wire::{ErrorCode, ResponseKind};

#[derive(Debug)]
pub(crate) struct Straggler {
    pause_max: Duration,
    random: Random,
    held: Option<VersionedRequest>,
}

impl Straggler {
    pub fn new(pause_max: Duration, random: Random) -> Straggler {
        Straggler { pause_max, random, held: None }
    }
}

impl ModelClient for Straggler {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if let Some(request) = self.held.take() {
            return ClientAction::Send(vec![request]);
        }
        self.held = history.take_delayed();
        if self.held.is_none() {
            return if history.is_ending() { ClientAction::Done } else { ClientAction::Idle };
        }
        let most = if self.random.chance(1, 2) { self.pause_max } else { SHORT_DELAY_MAX };
        ClientAction::Wait(some_time(&mut self.random, most))
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let Some(response) = responses.first() else { return Ok(ClientProgress::Retry) };
        let codes = error_codes(response);
        if codes.contains(&ErrorCode::UnknownServerError.code()) {
            return Err(Violation(format!("a delayed {} is answered with UNKNOWN_SERVER_ERROR", response.api())));
        }
        let result = if codes.contains(&0) { "accepted" } else { "refused" };
        history.count(&format!("delayed {} requests {result}", response.api()));
        Ok(ClientProgress::Made)
    }
}

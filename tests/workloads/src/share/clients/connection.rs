//! One connection of a fetcher. A second one sends its requests whether or not the first waits for a response.

use super::fetcher::{Fetcher, Role};
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, Shared};
use base::Monotonic;
use wire::{ApiKey, ResponseKind};

#[derive(Debug)]
pub struct FetcherConnection {
    pub fetcher: Shared<Fetcher>,
    pub role: Role,
}

impl ModelClient for FetcherConnection {
    fn on_stray(&mut self, api: ApiKey, _: Monotonic, _: &mut History) {
        // The ledger already expects each verdict that was sent.
        if api == ApiKey::ShareFetch {
            self.fetcher.lock().on_stray_fetch(self.role);
        }
    }

    fn next_action(&mut self, history: &mut History) -> ClientAction {
        match self.role {
            Role::First => self.fetcher.lock().next_of_first(history),
            Role::Second => self.fetcher.lock().next_of_second(history),
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        self.fetcher.lock().on_responses(self.role, responses, history)
    }
}

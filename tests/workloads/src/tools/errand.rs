//! A client that sends a few requests once, whatever becomes of them.

use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest};
use wire::ResponseKind;

#[derive(Debug)]
pub struct Errand(Option<Vec<VersionedRequest>>);

impl Errand {
    pub fn send(request: VersionedRequest) -> Errand {
        Errand(Some(vec![request]))
    }

    pub(crate) fn send_all(requests: Vec<VersionedRequest>) -> Errand {
        Errand(Some(requests))
    }
}

impl ModelClient for Errand {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        self.0.take().map_or(ClientAction::Done, ClientAction::Send)
    }

    fn on_responses(&mut self, _: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        Ok(ClientProgress::Made)
    }
}

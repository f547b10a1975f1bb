//! What a client asks of the program that carries its requests.

use crate::history::History;
use crate::vocabulary::{Checked, VersionedRequest};
use base::Monotonic;
use std::time::Duration;
use wire::{ApiKey, ResponseKind};

#[derive(Debug)]
pub enum ClientAction {
    /// Send these requests without waiting between them. Then call `ModelClient::on_responses`.
    Send(Vec<VersionedRequest>),
    Wait(Duration),
    /// The client has nothing to do until another one has acted.
    Idle,
    /// The client has ended.
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientProgress {
    Made,
    /// The client will repeat a request. It should wait before.
    Retry,
}

pub trait ModelClient: Send + std::fmt::Debug {
    fn next_action(&mut self, history: &mut History) -> ClientAction;

    /// Takes the responses in the order of the requests. If the connection was lost, the last ones are missing.
    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress>;

    /// A request has become a *stray*: the client has given it up, but it may reach its broker until this true time.
    /// The call comes before `on_responses`.
    fn on_stray(&mut self, _: ApiKey, _until: Monotonic, _: &mut History) {}

    /// An operator pauses for a long time between its tasks. It only has to finish them before the audit.
    fn is_operator(&self) -> bool {
        false
    }
}

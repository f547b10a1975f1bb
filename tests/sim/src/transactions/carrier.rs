//! Carries the requests of one client over the simulated network, and lets the client wait before it retries.

use workloads::Conversation;
use crate::trace::Trace;
use base::{Monotonic, Random};
use net::sim::{PeerState, SimNetwork, SimPeer};
use std::net::SocketAddr;
use std::time::Duration;
use wire::ResponseKind;
use workloads::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, Violation};

/// Only a client with this id may write to internal topics.
const CLIENT_ID: &str = "__admin_client";
/// The pause before a retry doubles from the first to the second of these.
const BACKOFF_MIN: Duration = Duration::from_millis(4);
const BACKOFF_MAX: Duration = Duration::from_millis(300);
/// No fault holds a request for so long. The node has lost it.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(40);

pub struct Carrier {
    client: Box<dyn ModelClient>,
    network: SimNetwork,
    random: Random,
    peer: Option<SimPeer>,
    conversation: Conversation,
    responses: Vec<ResponseKind>,
    /// When the client acts next. `None` while it waits for responses or for another client.
    acts_at: Option<Monotonic>,
    backoff: Duration,
    is_done: bool,
}

impl std::fmt::Debug for Carrier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}, with {:?}", self.client, self.conversation)
    }
}

impl Carrier {
    pub fn new(client: Box<dyn ModelClient>, network: SimNetwork, random: Random) -> Carrier {
        Carrier {
            client,
            network,
            random,
            peer: None,
            conversation: Conversation::new(CLIENT_ID),
            responses: Vec::new(),
            acts_at: None,
            backoff: BACKOFF_MIN,
            is_done: false,
        }
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.acts_at
    }

    /// Breaks the connection. The node may still handle the requests that it has read.
    pub fn break_connection(&mut self) {
        self.peer.iter_mut().for_each(SimPeer::reset);
    }

    /// Returns whether bytes were sent or received.
    pub fn turn(&mut self, now: Monotonic, history: &mut History, trace: &mut Trace) -> Checked<bool> {
        if let Some(since) = self.conversation.waiting_since() {
            if now.since(since) > REQUEST_TIME_MAX {
                return Err(Violation(format!("a request has no answer after {REQUEST_TIME_MAX:?}: {self:?}")));
            }
            return self.receive(now, history, trace);
        }
        if self.is_done || self.acts_at.is_some_and(|at| now < at) {
            return Ok(false);
        }
        self.acts_at = None;
        if !self.connect() {
            self.back_off(now);
            return Ok(false);
        }
        match self.client.next_action(history) {
            ClientAction::Send(requests) => {
                requests.iter().for_each(|request| self.send(request, now));
                return Ok(true);
            }
            ClientAction::Wait(time) => self.acts_at = Some(now + time),
            ClientAction::Idle => {}
            ClientAction::Done => (self.is_done, self.peer) = (true, None),
        }
        Ok(false)
    }

    fn connect(&mut self) -> bool {
        if self.peer.as_ref().is_none_or(|peer| peer.state() != PeerState::Open) {
            let from = SocketAddr::from(([10, 0, 0, 1], 1024 + self.random.below(60_000) as u16));
            self.peer = self.network.connect(crate::node::address(), from);
        }
        self.peer.is_some()
    }

    fn send(&mut self, request: &VersionedRequest, now: Monotonic) {
        let VersionedRequest { version, body } = request;
        tracing::trace!(at = now.millis(), version, ?body, "a client sends");
        let (_, frame) = self.conversation.request(body.api(), *version, Some(now), |out| body.encode(out, *version));
        self.peer.as_mut().expect("the client has connected").write(&frame);
    }

    fn receive(&mut self, now: Monotonic, history: &mut History, trace: &mut Trace) -> Checked<bool> {
        let peer = self.peer.as_mut().expect("the requests were sent");
        let (bytes, is_closed) = (peer.read(), peer.state() != PeerState::Open);
        trace.bytes(&bytes);
        self.conversation.receive(&bytes);
        while let Some((_, response)) = self.conversation.next_response("a client of transactions") {
            tracing::trace!(at = now.millis(), ?response, "a client receives");
            self.responses.push(response);
        }
        if is_closed {
            self.peer = None;
            self.conversation.forget();
        }
        if self.conversation.waiting() == 0 {
            match self.client.on_responses(&std::mem::take(&mut self.responses), history)? {
                ClientProgress::Made => (self.acts_at, self.backoff) = (Some(now), BACKOFF_MIN),
                ClientProgress::Retry => self.back_off(now),
            }
        }
        Ok(is_closed || !bytes.is_empty())
    }

    fn back_off(&mut self, now: Monotonic) {
        self.acts_at = Some(now + Duration::from_micros(self.random.below(self.backoff.as_micros() as u64)));
        self.backoff = BACKOFF_MAX.min(self.backoff * 2);
    }
}

//! A simulated client's connection.

use crate::single_node::clients::client_network::ClientSocket;
use crate::single_node::clients::context::Context;
use base::Monotonic;
use net::sim::PeerState;
use std::time::Duration;
use wire::{Request, ResponseKind};
use workloads::Conversation;

/// A client closes a connection if its oldest request has waited for longer.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(40);

/// What a poll returns.
#[derive(Debug)]
pub enum Arrival {
    Answer(i32, Box<ResponseKind>),
    /// The connection has ended. All open requests stay without an answer.
    Closed,
}

/// How fast a client reads.
#[derive(Clone, Copy, Debug)]
pub enum ReadSpeed {
    Prompt,
    /// At most so many bytes per poll.
    Slow(usize),
}

pub struct Caller {
    name: String,
    peer: Option<ClientSocket>,
    conversation: Conversation,
    pub pace: ReadSpeed,
    retry_at: Monotonic,
}

impl std::fmt::Debug for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.peer.as_ref().map(ClientSocket::state);
        write!(f, "{} ({state:?}, {:?})", self.name, self.conversation)
    }
}

impl Caller {
    pub fn new(name: String) -> Caller {
        Caller {
            name,
            peer: None,
            conversation: Conversation::new("sim"),
            pace: ReadSpeed::Prompt,
            retry_at: Monotonic::ZERO,
        }
    }

    /// Opens a connection if there is none. Returns whether there is one now.
    pub fn connect(&mut self, context: &mut Context<'_>) -> bool {
        if self.peer.is_some() {
            return true;
        }
        if context.now.monotonic < self.retry_at {
            return false;
        }
        let pause = Duration::from_millis(1 + context.random.below(50));
        self.retry_at = context.now.monotonic + pause;
        self.peer = context.network.connect(context.now.monotonic, 1024 + context.random.below(60_000) as u16);
        if self.peer.is_some() {
            context.model.stats.reconnects += 1;
        }
        self.peer.is_some()
    }

    pub fn is_connected(&self) -> bool {
        self.peer.is_some()
    }

    pub fn waiting(&self) -> usize {
        self.conversation.waiting()
    }

    /// Sends a request and returns its correlation id.
    pub fn ask<R: Request>(&mut self, now: Monotonic, version: i16, body: &R) -> i32 {
        let (id, frame) = self.conversation.request(R::API, version, Some(now), |out| body.encode(out, version));
        self.raw(&frame);
        id
    }

    /// Sends a request that has no response.
    pub fn tell<R: Request>(&mut self, version: i16, body: &R) {
        let (_, frame) = self.conversation.request(R::API, version, None, |out| body.encode(out, version));
        self.raw(&frame);
    }

    /// Sends any bytes.
    pub fn raw(&mut self, bytes: &[u8]) {
        if let Some(peer) = &mut self.peer {
            peer.write(bytes);
        }
    }

    /// Returns the responses that have arrived, and checks their order.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Vec<Arrival> {
        let Some(peer) = &mut self.peer else { return Vec::new() };
        let state = peer.state();
        let bytes = match self.pace {
            ReadSpeed::Prompt => peer.read(usize::MAX),
            ReadSpeed::Slow(most) => peer.read(context.random.below(most as u64 + 1) as usize),
        };
        context.trace.bytes(&bytes);
        self.conversation.receive(&bytes);
        let mut arrivals = Vec::new();
        while let Some((id, answer)) = self.conversation.next_response(&self.name) {
            arrivals.push(Arrival::Answer(id, Box::new(answer)));
        }
        let oldest = self.conversation.waiting_since();
        let late = oldest.is_some_and(|at| context.now.monotonic.since(at) > REQUEST_TIME_MAX);
        if late && matches!(self.pace, ReadSpeed::Prompt) && context.calm_for(REQUEST_TIME_MAX) {
            let late = format!("{}: no answer to {:?} for {REQUEST_TIME_MAX:?}", self.name, self.conversation);
            context.model.late.get_or_insert(late);
        }
        let over = match state {
            PeerState::Open => false,
            // Bytes that were sent before the end of the connection can still be read.
            PeerState::Finished => bytes.is_empty(),
            PeerState::Broken => true,
        };
        if over || late {
            self.close();
            arrivals.push(Arrival::Closed);
        }
        arrivals
    }

    /// Closes the connection, as when the client's process ends.
    pub fn close(&mut self) {
        self.peer = None;
        self.conversation.forget();
    }

    /// Resets the connection.
    pub fn reset(&mut self) {
        if let Some(peer) = self.peer.take() {
            peer.reset();
        }
        self.close();
    }
}

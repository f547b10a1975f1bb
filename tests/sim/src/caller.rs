//! A simulated client's connection. It checks that responses come in the order of the requests.

use crate::client_network::ClientSocket;
use crate::context::Context;
use base::Monotonic;
use bytes::{Bytes, BytesMut};
use net::sim::PeerState;
use std::collections::VecDeque;
use std::time::Duration;
use wire::{ApiKey, Decoder, Request, ResponseKind, encode_request};

/// A client closes a connection if its oldest request has waited for longer.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(40);

#[derive(Debug)]
struct OpenRequest {
    id: i32,
    api: ApiKey,
    version: i16,
    at: Monotonic,
}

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
    inbound: Vec<u8>,
    asked: VecDeque<OpenRequest>,
    next_id: i32,
    pub pace: ReadSpeed,
    retry_at: Monotonic,
}

impl std::fmt::Debug for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.peer.as_ref().map(ClientSocket::state);
        write!(f, "{} ({state:?}, {} bytes in, {:?})", self.name, self.inbound.len(), self.asked.front())
    }
}

impl Caller {
    pub fn new(name: String) -> Caller {
        Caller {
            name,
            peer: None,
            inbound: Vec::new(),
            asked: VecDeque::new(),
            next_id: 0,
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
        self.asked.len()
    }

    /// Sends a request and returns its correlation id.
    pub fn ask<R: Request>(&mut self, now: Monotonic, version: i16, body: &R) -> i32 {
        self.write(now, R::API, version, true, |out, id| encode_request(out, version, id, Some("sim"), body))
    }

    /// Sends a request that has no response.
    pub fn tell<R: Request>(&mut self, now: Monotonic, version: i16, body: &R) {
        self.write(now, R::API, version, false, |out, id| encode_request(out, version, id, Some("sim"), body));
    }

    fn write(
        &mut self,
        at: Monotonic,
        api: ApiKey,
        version: i16,
        answered: bool,
        encode: impl FnOnce(&mut BytesMut, i32) -> Result<(), wire::EncodeError>,
    ) -> i32 {
        self.next_id += 1;
        let mut out = BytesMut::new();
        encode(&mut out, self.next_id).expect("a request that the version can carry");
        if answered {
            self.asked.push_back(OpenRequest { id: self.next_id, api, version, at });
        }
        self.raw(&out);
        self.next_id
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
        self.inbound.extend_from_slice(&bytes);
        let mut arrivals = Vec::new();
        while let Some(answer) = self.next_answer() {
            arrivals.push(answer);
        }
        let oldest = self.asked.front().map(|asked| asked.at);
        let late = oldest.is_some_and(|at| context.now.monotonic.since(at) > REQUEST_TIME_MAX);
        if late && matches!(self.pace, ReadSpeed::Prompt) && context.calm_for(REQUEST_TIME_MAX) {
            let late = format!("{}: no answer to {:?} for {REQUEST_TIME_MAX:?}", self.name, self.asked.front());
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

    fn next_answer(&mut self) -> Option<Arrival> {
        let size = i32::from_be_bytes(*self.inbound.first_chunk::<4>()?);
        let size = usize::try_from(size).unwrap_or_else(|_| panic!("{}: an answer of {size} bytes", self.name));
        let frame = Bytes::copy_from_slice(self.inbound.get(4..4 + size)?);
        self.inbound.drain(..4 + size);
        let asked = self.asked.pop_front().unwrap_or_else(|| panic!("{}: an answer nobody asked for", self.name));
        let mut d = Decoder::shared(&frame);
        let answer = wire::read_response_header(&mut d, asked.api, asked.version).and_then(|id| {
            assert_eq!(id, asked.id, "{}: answers leave in the order of the requests", self.name);
            let answer = ResponseKind::decode(asked.api, asked.version, &mut d)?;
            d.finish()?;
            Ok(answer)
        });
        let answer = answer.unwrap_or_else(|error| panic!("{}: {asked:?} has a bad answer: {error}", self.name));
        Some(Arrival::Answer(asked.id, Box::new(answer)))
    }

    /// Closes the connection, as when the client's process ends.
    pub fn close(&mut self) {
        self.peer = None;
        self.inbound.clear();
        self.asked.clear();
    }

    /// Resets the connection.
    pub fn reset(&mut self) {
        if let Some(peer) = self.peer.take() {
            peer.reset();
        }
        self.close();
    }
}

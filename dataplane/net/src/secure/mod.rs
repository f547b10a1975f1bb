//! TLS between a stream and its socket (dataplane/TLS.md). The send queue and all events have plaintext.

mod channel;
mod handshakes;
mod inbox;
mod memory;

pub(crate) use channel::{Channel, Fault, Negotiation, Stage};
pub use handshakes::HandshakeStep;
pub(crate) use handshakes::{HANDSHAKE_TIME_MAX, Handshakes};
pub(crate) use memory::TlsMemory;

use tls::TlsError;

/// What the owner of the streams has to know or do about TLS.
#[derive(Debug)]
pub enum TlsNews {
    /// Another thread has to run the step. `Streams::on_handshake_step` takes it back, also after its stream has ended.
    Step(Box<HandshakeStep>),
    /// The stream ends, and `Closed` follows. `host` is the peer of a connection that this node has opened.
    Failed { cause: TlsError, host: Option<String> },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TlsCounts {
    pub open_handshakes: usize,
    /// The memory of handshakes, and of records that are not whole, not read or not sent.
    pub held_bytes: usize,
    /// Received bytes that were copied beside their decryption, since the start.
    pub copied_bytes: u64,
}

//! The control plane's TCP connections, as events and as work for the caller. Both have whole Kafka frames, without the
//! four bytes of their size.

use base::Principal;
use bytes::Bytes;
use std::time::Duration;
use wire::{ApiKey, ErrorSet};

/// Names a connection. No number is used twice in one run of the control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SocketId {
    /// A peer has connected to a controller listener. The caller chooses the number.
    Accepted(u64),
    /// This node has connected to a controller or a broker. The control plane chooses the number.
    Dialed(u64),
}

/// The kind of listener that this node connects to. It decides on TLS and SASL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerKind {
    /// The first of `controller.listener.names`.
    Controller,
    /// The inter-broker listener.
    Broker,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkEvent {
    /// `listener` is the name of the controller listener, and `peer_host` the peer's IP address.
    Accepted { socket: SocketId, listener: String, peer_host: String },
    /// The peer of an accepted socket has finished TLS and SASL, or has logged in again. Before this event, a listener
    /// with either of them answers only ApiVersions.
    Authenticated { socket: SocketId, principal: Principal },
    /// On an accepted socket, the caller passes a request only after the response to the one before.
    Frame { socket: SocketId, frame: Bytes },
    /// The connection has ended, or could not be opened.
    Closed { socket: SocketId, reason: String },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkWork {
    /// Frames may follow at once. They wait until the connection is open.
    Connect {
        socket: SocketId,
        host: String,
        port: u16,
        peer: PeerKind,
    },
    Send {
        socket: SocketId,
        frame: Bytes,
    },
    /// The peer of a dialed socket is silent, or is another node. Further connections try the other addresses of its name
    /// first. `Close` follows.
    AvoidAddress {
        socket: SocketId,
    },
    /// Frames that are not sent yet may be dropped. The control plane ignores later events of the socket.
    Close {
        socket: SocketId,
    },
}

/// A request that a controller listener has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControllerAnswer {
    pub api: ApiKey,
    /// The time from the event that brought the request to the start of the event that answered it.
    pub waited: Duration,
    pub errors: ErrorSet,
}

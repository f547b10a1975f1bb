//! What a tool and the server say to each other: one query, and then replies until `End` or `Refused`.

use base::IpNetwork;
use link::Framer;
use packet::Flow;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;

/// Chooses connections. A connection has to meet all conditions that are given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionFilter {
    /// The network in which the peer lies.
    pub peer: Option<IpNetwork>,
    /// The TCP port of either end.
    pub tcp_port: Option<u16>,
}

impl ConnectionFilter {
    pub(crate) fn matches(&self, flow: Flow) -> bool {
        self.peer.is_none_or(|peer| peer.contains(flow.remote.ip()))
            && self.tcp_port.is_none_or(|port| [flow.local.port(), flow.remote.port()].contains(&port))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CaptureOptions {
    /// The name of a port. `None` captures on all ports.
    pub port: Option<String>,
    /// Without any condition, frames that belong to no connection are captured too.
    pub filter: ConnectionFilter,
    /// Bytes that are kept of each frame, up to `SNAP_LENGTH_MAX`.
    pub snap_length: usize,
}

/// One TCP connection. Windows and queues are in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionRow {
    pub core: u16,
    pub local: SocketAddr,
    pub peer: SocketAddr,
    /// As RFC 9293 names it.
    pub state: Cow<'static, str>,
    /// The smoothed round-trip time. `None` before the first measurement.
    pub round_trip_micros: Option<u64>,
    pub retransmissions: u64,
    pub congestion_window: u64,
    /// What the peer lets this node send.
    pub send_window: u64,
    /// What this node lets the peer send.
    pub receive_window: u64,
    pub unacknowledged: u64,
    /// Received, and not yet read by the core.
    pub unread: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Query {
    Connections(ConnectionFilter),
    /// Runs until the tool closes its sending side.
    Capture(CaptureOptions),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Connections(Vec<ConnectionRow>),
    /// The next bytes of the pcap file. The first ones come when all cores have begun to capture.
    Pcap(Vec<u8>),
    End {
        captured: u64,
        dropped: u64,
    },
    Refused(String),
}

/// One end of the socket between a tool and the server.
pub(crate) struct Channel {
    socket: UnixStream,
    framer: Framer,
}

impl Channel {
    pub(crate) fn new(socket: UnixStream) -> Channel {
        Channel { socket, framer: Framer::default() }
    }

    pub(crate) fn socket(&self) -> &UnixStream {
        &self.socket
    }

    pub(crate) fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut bytes = Vec::new();
        link::frame::encode(message, &mut bytes);
        self.socket.write_all(&bytes)
    }

    /// None if the socket's time for reading has passed, or a signal has come.
    pub(crate) fn receive<M: DeserializeOwned>(&mut self) -> io::Result<Option<M>> {
        let other_version = |_| io::Error::other("the tool and the node are different versions of Pollux");
        let mut bytes = [0; 64 << 10];
        loop {
            if let Some(message) = self.framer.poll_message().map_err(other_version)? {
                return Ok(Some(message));
            }
            match self.socket.read(&mut bytes) {
                Ok(0) => return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection has ended")),
                Ok(count) => self.framer.push(&bytes[..count]),
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
        }
    }
}

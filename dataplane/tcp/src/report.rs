//! What a stack tells its owner.

use base::SlotToken;
use packet::{Flow, Mac};
use std::net::IpAddr;
use std::time::Duration;

/// A connection of one stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionId(pub(crate) SlotToken);

impl ConnectionId {
    /// An index for data about the connection. It is smaller than the most connections that there were at once.
    pub fn index(self) -> usize {
        self.0.index()
    }
}

/// What has changed in a connection. `false` means no news.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionNews {
    /// `receive` has something to return.
    pub readable: bool,
    /// `send_room` may give more than it gave last time.
    pub writable: bool,
    /// The peer's FIN has arrived. There may be unread bytes before it.
    pub peer_finished: bool,
    /// The connection has ended in both directions. There may be unread bytes.
    pub over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackEvent {
    /// Only for connections that `accept` or `connect` has returned.
    News(ConnectionId, ConnectionNews),
    /// Another host uses an address of the port. If it had the address first, the stack does not claim the address
    /// until that host is gone. Otherwise the stack defends it.
    AddressConflict { address: IpAddr, other: Mac, is_given_up: bool },
    /// The host that had the address first is gone, and the stack has claimed the address.
    AddressClaimed(IpAddr),
}

/// The way to a broker carries short frames and drops long ones, and no router has said so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlackHole {
    pub remote: IpAddr,
    /// Bytes of the longest IP packet that the connection sends now.
    pub mtu: u16,
}

/// The states of RFC 9293, section 3.3.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TcpState {
    SynSent,
    SynReceived,
    Established,
    FinWait1,
    FinWait2,
    CloseWait,
    Closing,
    LastAck,
    TimeWait,
    Closed,
}

/// What `ss -ti` would show of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionInfo {
    pub flow: Flow,
    pub state: TcpState,
    /// The smoothed round-trip time. None before the first measurement.
    pub round_trip: Option<Duration>,
    /// Segments that were sent again.
    pub retransmissions: u64,
    /// Payload bytes of a full segment.
    pub mss: u64,
    /// This and the following fields are in bytes.
    pub congestion_window: u64,
    pub send_window: u64,
    pub receive_window: u64,
    pub unacknowledged: u64,
    pub unread: u64,
    pub bytes_acknowledged: u64,
    pub bytes_received: u64,
}

impl ConnectionInfo {
    /// A connection that has not carried data.
    pub(crate) fn without_data(flow: Flow, state: TcpState) -> ConnectionInfo {
        ConnectionInfo {
            flow,
            state,
            round_trip: None,
            retransmissions: 0,
            mss: 0,
            congestion_window: 0,
            send_window: 0,
            receive_window: 0,
            unacknowledged: 0,
            unread: 0,
            bytes_acknowledged: 0,
            bytes_received: 0,
        }
    }
}

/// Totals since the start, except for the last three fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StackCounts {
    /// Frames with a malformed header or a wrong checksum, and fragments.
    pub invalid_frames: u64,
    /// Segments from networks that may not connect, or to which there is no route.
    pub refused_segments: u64,
    /// Segments of a handshake that were dropped because the listener's backlog was full.
    pub backlog_drops: u64,
    /// Segments whose payload was dropped: the receive budget was used up, or the connection had too many holes.
    pub memory_drops: u64,
    /// Received segments that were joined to an earlier one of their burst.
    pub joined_segments: u64,
    /// Segments that were sent again.
    pub retransmissions: u64,
    /// Times that a retransmission timer expired.
    pub timeouts: u64,
    pub cookies_sent: u64,
    pub resets_sent: u64,
    /// Bytes that were copied because their acknowledgment was late.
    pub late_bytes_copied: u64,
    /// Connections in any state.
    pub connections: u64,
    /// Bytes that count towards the send budget now.
    pub unacknowledged_bytes: u64,
    /// Bytes that count towards the receive budget now.
    pub waiting_bytes: u64,
}

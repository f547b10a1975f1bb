//! How the control plane asks its data plane for a connection through a port (dataplane/NETWORK.md#between-brokers).
//!
//! It connects to a Unix socket, sends a question, and waits for an answer of one byte. After `Connected`, the socket
//! carries the bytes of the connection. Both processes run the same executable, so the encoding has no version.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// The name of the socket, which lies beside that of the link.
pub const TUNNEL_SOCKET: &str = "peer.sock";
/// A question has an IPv6 address, into which an IPv4 address is mapped, and a TCP port.
pub const QUESTION_BYTES: usize = 18;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum TunnelAnswer {
    Connected,
    Refused,
    /// The address does not answer.
    Unreachable,
    /// The port has no route to the address. The kernel may have one.
    NoRoute,
}

impl TunnelAnswer {
    pub fn decode(byte: u8) -> Option<TunnelAnswer> {
        use TunnelAnswer::*;
        [Connected, Refused, Unreachable, NoRoute].into_iter().find(|answer| *answer as u8 == byte)
    }
}

pub fn encode_question(address: SocketAddr) -> [u8; QUESTION_BYTES] {
    let ip = match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let mut question = [0; QUESTION_BYTES];
    question[..16].copy_from_slice(&ip.octets());
    question[16..].copy_from_slice(&address.port().to_be_bytes());
    question
}

pub fn decode_question(question: &[u8; QUESTION_BYTES]) -> SocketAddr {
    let [ip @ .., high, low] = *question;
    SocketAddr::new(Ipv6Addr::from(ip).to_canonical(), u16::from_be_bytes([high, low]))
}

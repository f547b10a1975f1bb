//! The headers of Ethernet, LACP, ARP, IPv4, IPv6, ICMP and TCP, and the frames that a port and the TCP stack exchange.
//!
//! `dataplane/tcp` gives the headers their meaning, and `dataplane/port` moves the frames. This crate has no state and
//! does no I/O. Invariant: a decoder accepts any bytes, and never panics. Tests: beside the code, and `tests/fuzz`.
#![forbid(unsafe_code)]

mod address;
mod arp;
mod checksum;
mod envelope;
mod ethernet;
mod exchange;
mod flow;
mod icmp;
mod ip;
mod lacp;
mod parts;
mod recipient;
mod run;
mod sequence;
mod tcp;

pub use address::{Mac, solicited_node};
pub use arp::{Arp, location_frame};
pub use checksum::InternetChecksum;
pub use envelope::{Envelope, Headers};
pub use ethernet::{ETHERNET_HEADER, EthernetFrame, EthernetPayload, VLAN_TAG};
pub use exchange::{Burst, Offloads, OutgoingFrame, PayloadPiece, ReceivedFrame, TcpOffload, Transmit};
pub use flow::Flow;
pub use icmp::Icmp;
pub use ip::{IpPacket, IpProtocol, ip_header_len};
pub use lacp::{LacpEnd, LacpState, Lacpdu, MarkerId, SLOW_PROTOCOLS, SlowMessage};
pub use recipient::Recipient;
pub use run::SegmentRun;
pub use sequence::Seq;
pub use tcp::{SackBlocks, TCP_HEADER, TcpFlags, TcpHeader, TcpOptions, TcpSegment, Timestamps};

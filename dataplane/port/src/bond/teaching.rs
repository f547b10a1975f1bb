//! Tells the switches where the MAC address of a bond is, and where its multicast groups are.
//!
//! Once is not enough. A link is up before its switch forwards: the spanning tree may block it for 50 s. And a link
//! that returns may first send old frames from its ring, from which the switches learn the wrong place.

use base::Monotonic;
use packet::{Envelope, Icmp, Mac, location_frame, solicited_node};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

/// The pause between two rounds doubles from the first to the longest.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long the rounds go on after a change.
const LENGTH: Duration = Duration::from_secs(60);
/// The destination of a report of MLDv2 (RFC 3810, section 5.2.14).
const MLD_ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x16);

#[derive(Debug)]
pub(super) struct Teaching {
    /// The frames of one round.
    frames: Vec<Vec<u8>>,
    /// How many of them have left in this round.
    sent: usize,
    next_round: Monotonic,
    pause: Duration,
    end: Monotonic,
}

impl Teaching {
    /// A switch that snoops on multicast forwards Neighbor Discovery only to where it has seen a report for the address.
    pub(super) fn new(mac: Mac, vlan: Option<u16>, addresses: &[IpAddr]) -> Teaching {
        let envelope = Envelope {
            source_mac: mac,
            destination_mac: Mac::of_group(MLD_ROUTERS),
            vlan,
            source: mac.link_local().into(),
            destination: MLD_ROUTERS.into(),
        };
        let report = |address: &IpAddr| match address {
            IpAddr::V6(address) => Some(envelope.icmp(&Icmp::ListenerReport(solicited_node(*address)))),
            IpAddr::V4(_) => None,
        };
        let frames = std::iter::once(location_frame(mac, vlan).to_vec()).chain(addresses.iter().filter_map(report));
        Teaching {
            frames: frames.collect(),
            sent: 0,
            next_round: Monotonic::ZERO,
            pause: PAUSE_FIRST,
            end: Monotonic::ZERO,
        }
    }

    pub(super) fn begin(&mut self, now: Monotonic) {
        self.sent = 0;
        self.next_round = now;
        self.pause = PAUSE_FIRST;
        self.end = now + LENGTH;
    }

    /// Gives `send` the frames that are due. Returns false if it has refused one.
    pub(super) fn transmit(&mut self, now: Monotonic, mut send: impl FnMut(&[u8]) -> bool) -> bool {
        if !(self.next_round..self.end).contains(&now) {
            return true;
        }
        self.sent += self.frames[self.sent..].iter().take_while(|frame| send(frame)).count();
        if self.sent < self.frames.len() {
            return false;
        }
        self.sent = 0;
        self.next_round = now + self.pause;
        self.pause = PAUSE_MAX.min(2 * self.pause);
        true
    }
}

//! The layer below TCP: the port's addresses and routes, ARP (RFC 826), Neighbor Discovery (RFC 4861), and ICMP echo.

use crate::address_claim::{AddressClaim, ClaimMessage};
use crate::neighbors::{NeighborId, Neighbors};
use crate::options::StackOptions;
use crate::report::StackEvent;
use base::{IpNetwork, Monotonic};
use packet::{Arp, Envelope, Icmp, IpPacket, Mac, OutgoingFrame, Transmit, ip_header_len, solicited_node};
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Frames that may wait for the port. Further ones are dropped, and their peers ask again.
const FRAMES_MAX: usize = 64;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Where the reports of Multicast Listener Discovery go (RFC 3810, section 5.2.14).
const ALL_MLD_ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x16);

#[derive(Debug)]
pub(crate) struct Interface {
    networks: Vec<IpNetwork>,
    gateways: Vec<IpAddr>,
    allowed: Option<Vec<IpNetwork>>,
    mtu: usize,
    neighbors: Neighbors,
    /// Empty unless this stack speaks for the port.
    claims: Vec<AddressClaim>,
    outbox: Outbox,
}

/// The frames of this layer that wait for the port.
#[derive(Debug)]
struct Outbox {
    mac: Mac,
    vlan: Option<u16>,
    frames: VecDeque<Vec<u8>>,
}

impl Interface {
    pub(crate) fn new(now: Monotonic, options: &StackOptions) -> Interface {
        let mut neighbors = Neighbors::default();
        // The gateways are never released, so they are known when the next client comes.
        options.gateways.iter().for_each(|gateway| _ = neighbors.acquire(*gateway, None));
        let claimed = options.addresses.iter().filter(|_| options.speaks_for_port);
        Interface {
            networks: options.addresses.clone(),
            gateways: options.gateways.clone(),
            allowed: options.allowed.clone(),
            mtu: options.mtu.into(),
            neighbors,
            claims: claimed.map(|network| AddressClaim::new(now, network.address())).collect(),
            outbox: Outbox { mac: options.mac, vlan: options.vlan, frames: VecDeque::new() },
        }
    }

    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|network| network.address() == address)
    }

    /// Whether the address is that of one other host (RFC 1122, section 3.2.1.3).
    fn is_other_host(&self, address: IpAddr) -> bool {
        let is_special = address.is_multicast() || address.is_unspecified() || address.is_loopback();
        let is_mapped = address.to_canonical() != address;
        let is_ours = |network: &IpNetwork| network.address() == address || network.has_broadcast(address);
        !is_special && !is_mapped && address != Ipv4Addr::BROADCAST && !self.networks.iter().any(is_ours)
    }

    /// Whether the host may connect, and can be answered.
    pub(crate) fn admits(&self, remote: IpAddr) -> bool {
        let is_allowed = self.allowed.as_ref().is_none_or(|allowed| allowed.iter().any(|from| from.contains(remote)));
        is_allowed && self.next_hop(remote).is_some()
    }

    fn next_hop(&self, remote: IpAddr) -> Option<IpAddr> {
        let is_link_local = matches!(remote, IpAddr::V6(remote) if remote.is_unicast_link_local());
        if !self.is_other_host(remote) {
            None
        } else if is_link_local || self.networks.iter().any(|network| network.contains(remote)) {
            Some(remote)
        } else {
            self.gateways.iter().copied().find(|gateway| gateway.is_ipv4() == remote.is_ipv4())
        }
    }

    /// The neighbor by way of which a connection reaches `remote`. `seen` is the source of a frame of that connection.
    /// None if there is no route.
    pub(crate) fn acquire(&mut self, now: Monotonic, remote: IpAddr, seen: Option<Mac>) -> Option<NeighborId> {
        let next_hop = self.next_hop(remote)?;
        let id = self.neighbors.acquire(next_hop, seen);
        // Frames from other networks may come through another router than the gateway, as with VRRP.
        let is_sure = if next_hop == remote {
            self.neighbors.mac(id).is_some_and(|mac| seen.is_none_or(|seen| seen == mac))
        } else {
            self.neighbors.is_confirmed(id) && (seen.is_none() || seen == self.neighbors.mac(id))
        };
        if !is_sure {
            self.ask(now, id);
        }
        Some(id)
    }

    pub(crate) fn release(&mut self, id: NeighborId) {
        self.neighbors.release(id);
    }

    #[inline]
    pub(crate) fn mac_of(&self, id: NeighborId) -> Option<Mac> {
        self.neighbors.mac(id)
    }

    /// Asks all hosts for the neighbor's MAC address, which may have changed.
    pub(crate) fn ask(&mut self, now: Monotonic, id: NeighborId) {
        let Some(target) = self.neighbors.begin_asking(now, id) else { return };
        if let Some(own) = self.address_beside(target) {
            self.outbox.solicit(Some(own), target);
        }
    }

    /// The own address in the network of a neighbor, or else the first one of its IP version.
    fn address_beside(&self, neighbor: IpAddr) -> Option<IpAddr> {
        let of_version = || self.networks.iter().filter(|network| network.address().is_ipv4() == neighbor.is_ipv4());
        let network = of_version().find(|network| network.contains(neighbor)).or_else(|| of_version().next());
        network.map(|network| network.address())
    }

    /// The own address for a connection to `remote`. None if there is no route.
    pub(crate) fn source_for(&self, remote: IpAddr) -> Option<IpAddr> {
        self.address_beside(self.next_hop(remote)?)
    }

    pub(crate) fn on_arp(&mut self, now: Monotonic, arp: Arp, events: &mut VecDeque<StackEvent>) {
        if arp.sender_mac == self.outbox.mac || arp.sender_mac.is_multicast() {
            return;
        }
        self.on_neighbor(now, arp.sender.into(), arp.sender_mac, true, events);
        if arp.is_request && self.answers_for(arp.target.into()) && !self.has_address(arp.sender.into()) {
            let (sender_mac, target_mac) = (self.outbox.mac, arp.sender_mac);
            let reply = Arp { is_request: false, sender_mac, sender: arp.target, target_mac, target: arp.sender };
            self.outbox.push(reply.frame(target_mac, self.outbox.vlan));
        }
    }

    fn answers_for(&self, address: IpAddr) -> bool {
        self.claims.iter().any(|claim| claim.address() == address && claim.is_answered())
    }

    /// Another host has said that the address is its own.
    fn on_neighbor(
        &mut self,
        now: Monotonic,
        address: IpAddr,
        mac: Mac,
        overrides: bool,
        events: &mut VecDeque<StackEvent>,
    ) {
        self.neighbors.learn(address, mac, overrides);
        let claim = self.claims.iter_mut().find(|claim| claim.address() == address);
        if let Some(message) = claim.and_then(|claim| claim.on_conflict(now, mac, |event| events.push_back(event))) {
            self.outbox.claim(address, message);
        }
    }

    /// The packet has come from the MAC address `from`, and has a valid checksum.
    pub(crate) fn on_icmp(
        &mut self,
        now: Monotonic,
        (from, packet): (Mac, &IpPacket<'_>),
        message: Icmp<'_>,
        events: &mut VecDeque<StackEvent>,
    ) {
        match message {
            Icmp::EchoRequest(body) => {
                let fits = ip_header_len(packet.source) + packet.payload.len() <= self.mtu;
                if fits && self.has_address(packet.destination) && self.is_other_host(packet.source) {
                    self.outbox.icmp(packet.destination, (packet.source, from), Icmp::EchoReply(body));
                }
            }
            Icmp::NeighborSolicitation { target, source_mac } => {
                source_mac.inspect(|mac| self.neighbors.learn(packet.source, *mac, true));
                if !self.answers_for(target.into()) {
                    return;
                }
                if packet.source.is_unspecified() {
                    // The other host wants to take the address (RFC 4861, section 7.2.4).
                    self.outbox.claim(target.into(), ClaimMessage::Announcement);
                } else if self.is_other_host(packet.source) {
                    let mac = Some(self.outbox.mac);
                    let answer = Icmp::NeighborAdvertisement { target, mac, is_solicited: true, overrides: true };
                    self.outbox.icmp(target.into(), (packet.source, source_mac.unwrap_or(from)), answer);
                }
            }
            Icmp::NeighborAdvertisement { target, mac, overrides, .. } => {
                if let Some(mac) = mac.or(self.has_address(target.into()).then_some(from)) {
                    self.on_neighbor(now, target.into(), mac, overrides, events);
                }
            }
            Icmp::ListenerQuery => self.claims.iter().for_each(|claim| self.outbox.join_group(claim.address())),
            Icmp::EchoReply(_) | Icmp::TooBig { .. } | Icmp::ListenerReport(_) => {}
        }
    }

    pub(crate) fn on_link_up(&mut self, now: Monotonic) {
        self.claims.iter_mut().for_each(|claim| claim.restart(now));
    }

    pub(crate) fn on_time(&mut self, now: Monotonic, events: &mut VecDeque<StackEvent>) {
        for claim in &mut self.claims {
            if let Some(message) = claim.on_time(now, |event| events.push_back(event)) {
                self.outbox.claim(claim.address(), message);
            }
        }
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        let frames = (!self.outbox.frames.is_empty()).then_some(Monotonic::ZERO);
        self.claims.iter().filter_map(AddressClaim::deadline).chain(frames).min()
    }

    pub(crate) fn transmit(&mut self, port: &mut (impl Transmit + ?Sized)) {
        while self.outbox.frames.front().is_some_and(|frame| port.send(&OutgoingFrame::whole(frame))) {
            self.outbox.frames.pop_front();
        }
    }
}

impl Outbox {
    fn push(&mut self, frame: Vec<u8>) {
        if self.frames.len() < FRAMES_MAX {
            self.frames.push_back(frame);
        }
    }

    fn icmp(&mut self, source: IpAddr, (destination, destination_mac): (IpAddr, Mac), message: Icmp<'_>) {
        let envelope = Envelope { source_mac: self.mac, destination_mac, vlan: self.vlan, source, destination };
        self.push(envelope.icmp(&message));
    }

    fn multicast(&mut self, source: IpAddr, group: Ipv6Addr, message: Icmp<'_>) {
        self.icmp(source, (group.into(), Mac::of_group(group)), message);
    }

    /// Asks who has `target`. Without `own`, it is a probe, from which no host learns an address.
    fn solicit(&mut self, own: Option<IpAddr>, target: IpAddr) {
        match target {
            IpAddr::V4(target) => {
                let sender = if let Some(IpAddr::V4(own)) = own { own } else { Ipv4Addr::UNSPECIFIED };
                let request =
                    Arp { is_request: true, sender_mac: self.mac, sender, target_mac: Mac::default(), target };
                self.push(request.frame(Mac::BROADCAST, self.vlan));
            }
            IpAddr::V6(target) => {
                let message = Icmp::NeighborSolicitation { target, source_mac: own.map(|_| self.mac) };
                self.multicast(own.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), solicited_node(target), message);
            }
        }
    }

    fn claim(&mut self, address: IpAddr, message: ClaimMessage) {
        match (message, address) {
            (ClaimMessage::Probe, _) => {
                self.join_group(address);
                self.solicit(None, address);
            }
            (ClaimMessage::Announcement, IpAddr::V4(_)) => self.solicit(Some(address), address),
            (ClaimMessage::Announcement, IpAddr::V6(target)) => {
                let mac = Some(self.mac);
                let message = Icmp::NeighborAdvertisement { target, mac, is_solicited: false, overrides: true };
                self.multicast(address, ALL_NODES, message);
            }
        }
    }

    /// A switch that snoops on multicast forwards solicitations for the address only after this report.
    fn join_group(&mut self, address: IpAddr) {
        if let IpAddr::V6(address) = address {
            self.multicast(
                self.mac.link_local().into(),
                ALL_MLD_ROUTERS,
                Icmp::ListenerReport(solicited_node(address)),
            );
        }
    }
}

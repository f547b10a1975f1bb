//! The control plane's ends of its tunnels (dataplane/NETWORK.md#between-brokers). The other ends are those of the real
//! data plane.

use super::dialed::Outlet;
use crate::multi_node::fabric::{End, Fabric, Host, Packet};
use crate::multi_node::rack::{TUNNELS, TUNNELS_WITHOUT_ROUTE};
use base::SortedMap;
use names::tunnel::{TUNNEL_SOCKET, TunnelAnswer, encode_question};
use net::sim::{PeerState, SimNetwork, SimPeer};
use std::net::SocketAddr;
use std::path::Path;
use workloads::Situations;

/// A tunnel that waits for its answer.
struct Question {
    address: SocketAddr,
    /// None while the data plane is down.
    peer: Option<SimPeer>,
    unsent: Vec<Packet>,
}

pub struct Tunnels {
    host: Host,
    /// None on a node without a port.
    network: Option<SimNetwork>,
    questions: SortedMap<End, Question>,
    connected: SortedMap<End, SimPeer>,
    has_acted: bool,
}

impl Tunnels {
    pub fn new(host: Host, network: Option<SimNetwork>) -> Tunnels {
        Tunnels { host, network, questions: SortedMap::new(), connected: SortedMap::new(), has_acted: false }
    }

    /// Returns false if the node has no port.
    pub fn open(&mut self, end: End, address: SocketAddr) -> bool {
        if self.network.is_some() {
            self.questions.insert(end, Question { address, peer: None, unsent: Vec::new() });
            self.ask();
        }
        self.network.is_some()
    }

    fn ask(&mut self) {
        let Some(network) = &self.network else { return };
        for question in self.questions.values_mut().filter(|question| question.peer.is_none()) {
            let Some(mut peer) = network.connect_local(Path::new(TUNNEL_SOCKET)) else { return };
            peer.write(&encode_question(question.address));
            question.peer = Some(peer);
            self.has_acted = true;
        }
    }

    pub fn take_activity(&mut self) -> bool {
        std::mem::take(&mut self.has_acted)
    }

    /// Sends through the tunnel of a connection, or through the fabric if it has none.
    pub fn or<'a>(&'a mut self, fabric: &'a mut Fabric) -> impl Outlet {
        Ways { tunnels: self, fabric }
    }

    /// Returns what has arrived.
    pub fn poll(&mut self, fabric: &mut Fabric, situations: &mut Situations) -> Vec<(End, Packet)> {
        let mut arrived = Vec::new();
        while let Some((end, answer)) = self.next_answer() {
            let Question { address, peer, unsent } = self.questions.remove(&end).expect("it has asked");
            self.has_acted = true;
            match answer {
                TunnelAnswer::Connected => {
                    situations.count(TUNNELS);
                    self.connected.extend(peer.map(|peer| (end, peer)));
                }
                TunnelAnswer::NoRoute => {
                    situations.count(TUNNELS_WITHOUT_ROUTE);
                    fabric.dial_address(end, self.host, address);
                }
                TunnelAnswer::Refused | TunnelAnswer::Unreachable => {
                    arrived.push((end, Packet::Reset));
                    continue;
                }
            }
            unsent.into_iter().for_each(|packet| self.or(fabric).send(end, packet));
        }
        self.ask();
        self.connected.retain(|end, peer| {
            let bytes = peer.read();
            let is_open = peer.state() == PeerState::Open;
            self.has_acted |= !bytes.is_empty() || !is_open;
            arrived.extend((!bytes.is_empty()).then(|| (*end, Packet::Data(bytes.into()))));
            arrived.extend((!is_open).then_some((*end, Packet::Finish)));
            is_open
        });
        arrived
    }

    /// As in `daemon`, a question that its data plane has not answered goes to the next one.
    fn next_answer(&mut self) -> Option<(End, TunnelAnswer)> {
        self.questions.iter_mut().find_map(|(end, question)| {
            let Some(&byte) = question.peer.as_mut()?.read_some(1).first() else {
                question.peer.take_if(|peer| peer.state() != PeerState::Open);
                return None;
            };
            Some((*end, TunnelAnswer::decode(byte).expect("the first byte of a tunnel is an answer")))
        })
    }
}

struct Ways<'a> {
    tunnels: &'a mut Tunnels,
    fabric: &'a mut Fabric,
}

impl Outlet for Ways<'_> {
    fn send(&mut self, end: End, packet: Packet) {
        let Tunnels { questions, connected, has_acted, .. } = self.tunnels;
        *has_acted |= questions.contains_key(&end) || connected.contains_key(&end);
        match (&packet, questions.get_mut(&end), connected.get_mut(&end)) {
            (_, None, None) => self.fabric.send(end, packet),
            (Packet::Data(_), Some(question), _) => question.unsent.push(packet),
            (Packet::Data(bytes), _, Some(peer)) => peer.write(bytes),
            _ => {
                questions.remove(&end);
                connected.remove(&end);
            }
        }
    }
}

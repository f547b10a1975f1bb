//! How the cores of a node get their queues of a simulated card.

use base::{CoreId, ListenerId, Now, Random};
use names::tunnel::TUNNEL_SOCKET;
use net::Streams;
use net::sim::SimStreams;
use port::Port;
use std::net::SocketAddr;
use std::path::Path;
use tcp::{PeerOptions, StackOptions};

pub trait NodeCard {
    /// Returns a queue for each core of a new process. The card of the last process is unplugged.
    fn attach(&self, cores: usize, random: &mut Random) -> Vec<CoreQueue>;
}

pub struct CoreQueue {
    pub port: Box<dyn Port>,
    pub options: StackOptions,
    /// Of the node's listener.
    pub address: SocketAddr,
    /// Set if the node reaches other brokers through the port.
    pub peers: Option<PeerOptions>,
}

impl CoreQueue {
    /// Adds the queue to the network of its core, and listens on it.
    pub fn join(self, now: Now, core: CoreId, net: &mut SimStreams, receive_budget: usize) {
        let is_first = core == CoreId(0);
        let options = StackOptions { receive_budget, speaks_for_port: is_first, ..self.options };
        let port = net.add_port(now, self.port, options);
        net.listen_on_port(ListenerId(0), port, self.address).expect("the address is the port's");
        let Some(peers) = self.peers else { return };
        net.ports().reach_brokers_through(port, peers);
        if is_first {
            net.listen_for_tunnels(Path::new(TUNNEL_SOCKET), ListenerId(0)).expect("the path is free");
        }
    }
}

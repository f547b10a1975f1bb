//! The clients that one core has accepted and core 0 has not admitted yet. Their streams are paused, so their bytes
//! stay in their sockets. `acceptor.rs` is the other half, on core 0.

use crate::context::CoreContext;
use crate::mesh::message::{Arrival, CoreMessage, NewClient, NodeMessage, Verdict};
use base::{ListenerId, SortedMap};
use net::{Close, StreamId, Streams};
use offload::Offload;

/// A core stops accepting at a listener while so many of its clients wait. Otherwise a core 0 that answers late would
/// let the other cores accept any number of clients above `max.connections`.
const WAITING_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct WaitingRoom {
    clients: SortedMap<StreamId, ListenerId>,
    listeners: SortedMap<ListenerId, ListenerState>,
}

#[derive(Debug, Default)]
struct ListenerState {
    waiting: usize,
    /// Core 0 says that the listener has reached a limit.
    is_at_limit: bool,
}

impl WaitingRoom {
    /// Asks core 0 about a client that this core has accepted.
    pub(crate) fn on_opened(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, client: NewClient) {
        let NewClient { stream, listener, peer } = client;
        core.net.pause(stream);
        self.clients.insert(stream, listener);
        self.update_listener(&mut core.net, listener, |state| state.waiting += 1);
        let arrival = Arrival { core: core.id, stream };
        let is_movable = core.net.is_movable(stream);
        let client = NewClient { stream: arrival, listener, peer };
        core.send_to_node(NodeMessage::ClientArrived { client, is_movable });
    }

    /// A stream has ended that had no session. Core 0's verdict may be on its way already.
    pub(crate) fn on_closed(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, stream: StreamId) {
        if self.remove(&mut core.net, stream) {
            core.send_to_node(NodeMessage::ClientLeft(Arrival { core: core.id, stream }));
        }
    }

    /// Does what core 0 has decided. Returns the client if this core is to serve it.
    pub(crate) fn on_verdict(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        client: NewClient,
        verdict: Verdict,
    ) -> Option<NewClient> {
        let NewClient { stream, listener, peer } = client;
        let is_here = self.remove(&mut core.net, stream);
        let Verdict::ServeOn(to) = verdict else {
            core.net.close(stream, Close::Now);
            return None;
        };
        if !is_here {
            // Core 0 has counted the client before it learned that the client has left.
            core.send_to_node(NodeMessage::ConnectionEnded { core: to, listener, peer });
            return None;
        }
        core.net.resume(stream);
        if to != core.id {
            if let Some(stream) = core.net.detach(stream) {
                core.mesh.send(to, CoreMessage::Client(NewClient { stream, listener, peer }));
                return None;
            }
            core.send_to_node(NodeMessage::ConnectionMoved { from: to, to: core.id });
        }
        Some(client)
    }

    pub(crate) fn set_at_limit(&mut self, net: &mut impl Streams, listener: ListenerId, is_at_limit: bool) {
        self.update_listener(net, listener, |state| state.is_at_limit = is_at_limit);
    }

    /// Returns whether the client was waiting.
    fn remove(&mut self, net: &mut impl Streams, stream: StreamId) -> bool {
        let Some(listener) = self.clients.remove(&stream) else { return false };
        self.update_listener(net, listener, |state| state.waiting -= 1);
        true
    }

    fn update_listener(&mut self, net: &mut impl Streams, id: ListenerId, change: impl FnOnce(&mut ListenerState)) {
        let state = self.listeners.entry(id).or_default();
        change(state);
        net.set_listener_paused(id, state.is_at_limit || state.waiting >= WAITING_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::watchdog::Watchdog;
    use crate::mesh::jobs::Jobs;
    use crate::mesh::meshes;
    use crate::mesh::message::ClientsMessage;
    use crate::node::acceptor::Acceptor;
    use crate::node::connection_quotas::ConnectionLimits;
    use arena::Arena;
    use base::{CoreId, Now, Random, Sleeper};
    use counters::{CoreCounters, heap_words};
    use net::StreamEvent;
    use net::sim::{PeerState, SimFaults, SimNetwork, SimPeer, SimStreams};
    use offload::InlineOffload;
    use settings::NodeConfig;
    use std::net::{IpAddr, Ipv4Addr, SocketAddr};
    use std::sync::Arc;

    const LISTENER: ListenerId = ListenerId(0);
    const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9092);

    /// Two cores. Clients arrive only on core 1.
    struct Node {
        network: SimNetwork,
        cores: Vec<(CoreContext<SimStreams, InlineOffload>, WaitingRoom)>,
        acceptor: Acceptor,
        /// The core of each client that was served, in order.
        served: Vec<u16>,
    }

    impl Node {
        fn new(setting: &str) -> Node {
            let network = SimNetwork::new(Random::from_seed(1), SimFaults::none());
            let sleepers = [(); 2].map(|()| Arc::new(Sleeper::new(|| ())));
            let cores = meshes(&sleepers).into_iter().zip([CoreId(0), CoreId(1)]).map(|(mesh, id)| {
                let (now, arena) = (Now::default(), Arena::heap(id, 1 << 20));
                let counters = CoreCounters::new(heap_words(2), id);
                let net = SimStreams::new(network.clone(), arena.clone(), now);
                let jobs = Jobs::new(InlineOffload::disordered(1, Random::from_seed(1)), counters.clone());
                let (random, watchdog) = (Random::from_seed(1), Watchdog::new(None, counters.clone()));
                (CoreContext { id, now, random, net, arena, mesh, jobs, counters, watchdog }, WaitingRoom::default())
            });
            let mut cores: Vec<_> = cores.collect();
            cores[1].0.net.listen(LISTENER, ADDRESS).unwrap();
            let mut acceptor = Acceptor::new(2, 1);
            let settings = NodeConfig::laptop(&[setting.to_owned()]).unwrap().broker;
            acceptor.set_limits(ConnectionLimits::from_settings(&settings, ["PLAINTEXT"]));
            Node { network, cores, acceptor, served: Vec::new() }
        }

        fn connect(&self) -> SimPeer {
            self.network.connect(ADDRESS, SocketAddr::from(([10, 0, 0, 1], 1000))).unwrap()
        }

        fn turn(&mut self, id: u16) {
            let (core, room) = &mut self.cores[usize::from(id)];
            let mut events = Vec::new();
            core.net.poll(core.now, 64, &mut events);
            for event in events {
                match event {
                    StreamEvent::Opened { stream, listener, peer } => {
                        room.on_opened(core, NewClient { stream, listener, peer });
                    }
                    StreamEvent::Closed { stream, .. } => room.on_closed(core, stream),
                    event => panic!("{event:?}"),
                }
            }
            while let Some(message) = core.mesh.receive_within(&mut 1) {
                match message {
                    CoreMessage::Client(_) => self.served.push(id),
                    CoreMessage::Clients(ClientsMessage::Verdict { client, verdict }) => {
                        self.served.extend(room.on_verdict(core, client, verdict).map(|_| id));
                    }
                    CoreMessage::Clients(ClientsMessage::ListenerAtLimit { listener, is_at_limit }) => {
                        room.set_at_limit(&mut core.net, listener, is_at_limit);
                    }
                    CoreMessage::Node(NodeMessage::ClientArrived { client, is_movable }) => {
                        self.acceptor.on_arrived(core, client, is_movable);
                    }
                    CoreMessage::Node(NodeMessage::ClientLeft(arrival)) => self.acceptor.on_left(arrival),
                    CoreMessage::Node(NodeMessage::ConnectionEnded { core, listener, peer }) => {
                        self.acceptor.on_ended(core, listener, peer);
                    }
                    _ => panic!("no other message is about these clients"),
                }
            }
            if id == 0 {
                self.acceptor.admit_waiting(core);
            }
            core.mesh.flush();
        }

        fn settle(&mut self) {
            (0..40).for_each(|turn| self.turn(turn % 2));
        }

        fn accepted(&self) -> usize {
            self.cores[1].0.net.stream_count()
        }
    }

    #[test]
    fn a_client_goes_to_the_core_with_the_fewest_only_if_it_can_move() {
        for (is_movable, expected) in [(true, [0, 0, 1, 1]), (false, [1; 4])] {
            let mut node = Node::new("max.connections=10");
            if !is_movable {
                node.network.forbid_moves();
            }
            let _peers = [(); 4].map(|()| node.connect());
            node.settle();
            node.served.sort_unstable();
            assert_eq!(node.served, expected);
        }
    }

    #[test]
    fn a_client_that_leaves_before_its_verdict_arrives_frees_its_place() {
        let mut node = Node::new("max.connections=1");
        let mut first = node.connect();
        node.turn(1);
        first.reset();
        node.turn(1);
        let _second = node.connect();
        node.settle();
        assert_eq!(node.served, [0], "neither the limit nor the load of core 0 counts the first client");
    }

    #[test]
    fn a_client_that_leaves_while_it_waits_for_room_is_forgotten() {
        let mut node = Node::new("max.connections=1");
        let [_served, mut leaving, _next] = [(); 3].map(|()| node.connect());
        node.settle();
        leaving.reset();
        node.settle();
        node.acceptor.on_ended(CoreId(0), LISTENER, None);
        node.turn(0);
        node.turn(1);
        node.turn(0);
        assert_eq!(node.served, [0, 0], "the first verdict is for the next client");
    }

    #[test]
    fn the_accepting_core_closes_a_refused_client() {
        let mut node = Node::new("max.connections.per.ip=1");
        let peers = [(); 2].map(|()| node.connect());
        node.settle();
        assert_eq!(peers.each_ref().map(SimPeer::state), [PeerState::Open, PeerState::Finished]);
    }

    #[test]
    fn a_listener_at_its_limit_accepts_on_no_core() {
        let mut node = Node::new("max.connections=1");
        node.network.forbid_moves();
        let _first = node.connect();
        node.settle();
        let _second = node.connect();
        node.settle();
        assert_eq!(node.accepted(), 1);
        node.acceptor.on_ended(CoreId(1), LISTENER, None);
        node.settle();
        assert_eq!(node.served, [1, 1]);
    }

    #[test]
    fn a_core_accepts_few_clients_while_core_0_does_not_answer() {
        let mut node = Node::new("max.connections=1000");
        let peers: Vec<SimPeer> = (0..4 * WAITING_MAX).map(|_| node.connect()).collect();
        (0..20).for_each(|_| node.turn(1));
        assert_eq!(node.accepted(), WAITING_MAX);
        node.settle();
        assert_eq!(node.served.len(), peers.len());
    }
}

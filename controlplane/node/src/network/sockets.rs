//! The sockets that the components share. It collects their work for the caller, and keeps what has arrived until the
//! component that has opened the socket takes it.

use crate::network::controller_software::ControllerSoftware;
use crate::network::events::{NetworkWork, PeerKind, SocketId};
use base::{BrokerEpoch, NodeId, SortedMap};
use bytes::Bytes;
use image::BrokerRegistration;
use names::ExpectedBroker;
use std::collections::VecDeque;
use std::fmt;
use wire::KafkaString;
use wire::messages::api_versions_response::ApiVersion;

/// Where another node listens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PeerAddress {
    pub host: KafkaString,
    pub port: u16,
    /// `None` for a controller.
    pub broker: Option<BrokerRun>,
}

/// Each registration of a broker gets new connections, because the old ones may lead to a host that is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BrokerRun {
    pub node: NodeId,
    pub epoch: BrokerEpoch,
}

impl PeerAddress {
    /// `None` if the broker lacks the listener.
    pub fn of_broker(broker: &BrokerRegistration, listener: &str) -> Option<PeerAddress> {
        let endpoint = broker.endpoints.iter().find(|endpoint| endpoint.name == listener)?;
        let broker = Some(BrokerRun { node: broker.id, epoch: broker.epoch });
        Some(PeerAddress { host: endpoint.host.clone(), port: endpoint.port, broker })
    }
}

impl From<quorum::VoterEndpoint> for PeerAddress {
    fn from(endpoint: quorum::VoterEndpoint) -> PeerAddress {
        PeerAddress { host: endpoint.host, port: endpoint.port, broker: None }
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        settings::HostAndPort { host: self.host.escape_debug().to_string(), port: self.port }.fmt(f)
    }
}

/// A frame, or why the connection has ended.
pub(crate) type Arrival = Result<Bytes, String>;

#[derive(Clone, Copy, Debug)]
struct BrokerSocket {
    broker: BrokerRun,
    /// A request to the broker has failed on some socket since this one was dialed.
    is_doubtful: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Sockets {
    cluster_id: KafkaString,
    dialed: u64,
    /// Has an entry for each open socket that this node has dialed.
    arrivals: SortedMap<SocketId, VecDeque<Arrival>>,
    /// The sockets that carry requests for the partitions of a broker.
    to_leaders: SortedMap<SocketId, NodeId>,
    to_brokers: SortedMap<SocketId, BrokerSocket>,
    work: Vec<NetworkWork>,
    controller_software: ControllerSoftware,
}

impl Sockets {
    pub fn new(cluster_id: &str) -> Sockets {
        Sockets { cluster_id: cluster_id.into(), ..Sockets::default() }
    }

    pub fn cluster_id(&self) -> &KafkaString {
        &self.cluster_id
    }

    pub fn expected_at(&self, address: &PeerAddress) -> Option<ExpectedBroker> {
        address.broker.map(|broker| ExpectedBroker { cluster_id: self.cluster_id.clone(), node: broker.node })
    }

    pub fn connect(&mut self, to: &PeerAddress, peer: PeerKind) -> SocketId {
        self.dialed += 1;
        let socket = SocketId::Dialed(self.dialed);
        self.arrivals.insert(socket, VecDeque::new());
        self.to_brokers.extend(to.broker.map(|broker| (socket, BrokerSocket { broker, is_doubtful: false })));
        self.work.push(NetworkWork::Connect { socket, host: to.host.to_string(), port: to.port, peer });
        socket
    }

    pub fn send(&mut self, socket: SocketId, frame: Bytes) {
        self.work.push(NetworkWork::Send { socket, frame });
    }

    pub fn avoid_address(&mut self, socket: SocketId) {
        // A doubtful socket may lead to an old address. So its failure casts no doubt on the newer sockets.
        if let Some(BrokerSocket { broker, is_doubtful: false }) = self.to_brokers.get(&socket).copied() {
            self.to_brokers.values_mut().for_each(|other| other.is_doubtful |= other.broker == broker);
        }
        self.work.push(NetworkWork::AvoidAddress { socket });
    }

    /// Whether the socket may lead to an address that its broker has left.
    pub fn is_doubtful(&self, socket: SocketId) -> bool {
        self.to_brokers.get(&socket).is_some_and(|it| it.is_doubtful)
    }

    pub fn close(&mut self, socket: SocketId) {
        self.arrivals.remove(&socket);
        self.to_leaders.remove(&socket);
        self.to_brokers.remove(&socket);
        self.work.push(NetworkWork::Close { socket });
    }

    pub fn end_with_handover(&mut self, socket: SocketId, broker: NodeId) {
        self.to_leaders.insert(socket, broker);
    }

    /// Fails the requests that wait for this broker. Their owners look the leaders up again.
    pub fn on_handover(&mut self, broker: NodeId) {
        for (socket, _) in self.to_leaders.extract_if(.., |_, to| *to == broker) {
            self.arrivals.entry(socket).or_default().push_back(Err("the broker is ill".to_owned()));
        }
    }

    pub fn on_arrival(&mut self, socket: SocketId, arrival: Arrival) {
        if let Some(arrivals) = self.arrivals.get_mut(&socket) {
            arrivals.push_back(arrival);
        }
    }

    pub fn next_arrival(&mut self, socket: SocketId) -> Option<Arrival> {
        self.arrivals.get_mut(&socket)?.pop_front()
    }

    /// The most restrictive among the controllers that have answered since the start.
    pub fn controller_software(&self) -> ControllerSoftware {
        self.controller_software
    }

    pub fn on_api_versions(&mut self, apis: &[ApiVersion]) {
        self.controller_software = self.controller_software.max(ControllerSoftware::of(apis).unwrap_or_default());
    }

    pub fn take_work(&mut self) -> Vec<NetworkWork> {
        std::mem::take(&mut self.work)
    }
}

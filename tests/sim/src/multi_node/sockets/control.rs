//! The sockets of a control plane. Like `daemon`, they carry whole frames, look names up, and drive the logins.

use super::dialed::{DialedSocket, Outlet, take_frame};
use super::tunnels::Tunnels;
use crate::dns::{NameServer, SimResolver};
use crate::multi_node::fabric::{End, Fabric, Host, Packet};
use crate::multi_node::scenario::CONTROLLER_LISTENER;
use base::{Monotonic, Now, SortedMap};
use bytes::{Bytes, BytesMut};
use net::sim::SimNetwork;
use node::{ControlPlane, NetworkEvent, NetworkWork, PeerKind, SocketId};
use sasl::{Credential, CredentialQuery, SaslClient, SaslServer, ServerLogin, ServerStep};
use settings::BrokerSettings;
use std::collections::VecDeque;
use std::net::SocketAddr;
use workloads::Situations;

enum Side {
    Accepted(Option<ServerLogin>),
    Dialed { socket: DialedSocket, host: String, address: SocketAddr },
}

struct ControlSocket {
    id: SocketId,
    inbound: BytesMut,
    side: Side,
}

pub struct ControlSockets {
    host: Host,
    resolver: SimResolver,
    listener: Option<SaslServer>,
    at_controllers: Option<SaslClient>,
    at_brokers: Option<SaslClient>,
    sockets: SortedMap<End, ControlSocket>,
    tunnels: Tunnels,
    /// These still include the frames of logins.
    events: VecDeque<NetworkEvent>,
}

impl ControlSockets {
    /// `tunnels` has the Unix sockets of the machine, if its data plane has a port.
    pub fn new(
        host: Host,
        settings: &BrokerSettings,
        name_server: NameServer,
        tunnels: Option<SimNetwork>,
    ) -> ControlSockets {
        ControlSockets {
            host,
            resolver: SimResolver::new(name_server),
            listener: sasl::listener_server(settings, CONTROLLER_LISTENER).expect("the settings are valid"),
            at_controllers: sasl::controller_client(settings).expect("the settings are valid"),
            at_brokers: sasl::broker_client(settings).expect("the settings are valid"),
            sockets: SortedMap::new(),
            tunnels: Tunnels::new(host, tunnels),
            events: VecDeque::new(),
        }
    }

    pub fn accept(&mut self, end: End, from: Host) {
        let socket = SocketId::Accepted(end.0);
        let side = Side::Accepted(self.listener.clone().map(ServerLogin::new));
        self.sockets.insert(end, ControlSocket { id: socket, inbound: BytesMut::new(), side });
        let peer_host = from.address().to_string();
        self.events.push_back(NetworkEvent::Accepted { socket, listener: CONTROLLER_LISTENER.into(), peer_host });
    }

    /// Returns false if no socket takes the packet.
    pub fn receive(&mut self, end: End, packet: &Packet) -> bool {
        let Some(ControlSocket { id, inbound, .. }) = self.sockets.get_mut(&end) else { return false };
        let Packet::Data(bytes) = packet else {
            self.events.push_back(NetworkEvent::Closed { socket: *id, reason: format!("{packet:?}") });
            return true;
        };
        inbound.extend_from_slice(bytes);
        while let Some(frame) = take_frame(inbound) {
            self.events.push_back(NetworkEvent::Frame { socket: *id, frame });
        }
        true
    }

    /// Takes what has come through the tunnels.
    pub fn poll_tunnels(&mut self, fabric: &mut Fabric, situations: &mut Situations) {
        for (end, packet) in self.tunnels.poll(fabric, situations) {
            self.receive(end, &packet);
        }
    }

    /// Returns whether the tunnels may have given work to the data plane since the last call.
    pub fn take_tunnel_activity(&mut self) -> bool {
        self.tunnels.take_activity()
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub fn next_event(&mut self, plane: &ControlPlane, now: Now, fabric: &mut Fabric) -> Option<NetworkEvent> {
        loop {
            let event = match self.events.pop_front()? {
                NetworkEvent::Frame { socket, frame } => self.on_frame(socket, frame, plane, now, fabric),
                other => Some(other),
            };
            if let Some(NetworkEvent::Closed { socket, .. }) = event {
                self.avoid_address(socket);
                self.close(socket, fabric);
            }
            if event.is_some() {
                return event;
            }
        }
    }

    fn on_frame(
        &mut self,
        socket: SocketId,
        frame: Bytes,
        plane: &ControlPlane,
        now: Now,
        fabric: &mut Fabric,
    ) -> Option<NetworkEvent> {
        let end = self.end_of(socket)?;
        match &mut self.sockets.get_mut(&end)?.side {
            Side::Accepted(None) => Some(NetworkEvent::Frame { socket, frame }),
            Side::Accepted(Some(login)) => serve_login(login, end, frame, plane, now, fabric),
            Side::Dialed { socket: dialed, .. } => {
                match dialed.on_frame(frame, now.monotonic, &mut self.tunnels.or(fabric)) {
                    Ok(frame) => frame.map(|frame| NetworkEvent::Frame { socket, frame }),
                    Err(error) => Some(NetworkEvent::Closed { socket, reason: error.to_string() }),
                }
            }
        }
    }

    pub fn transmit(&mut self, work: NetworkWork, now: Monotonic, fabric: &mut Fabric) {
        match work {
            NetworkWork::Connect { socket, host, port, peer } => self.connect(socket, host, port, peer, fabric),
            NetworkWork::Send { socket, frame } => {
                let Some((end, found)) = self.sockets.iter_mut().find(|(_, one)| one.id == socket) else { return };
                let frame = [&(frame.len() as u32).to_be_bytes(), &frame[..]].concat().into();
                match &mut found.side {
                    Side::Accepted(_) => fabric.send(*end, Packet::Data(frame)),
                    Side::Dialed { socket, .. } => socket.send(frame, now, &mut self.tunnels.or(fabric)),
                }
            }
            NetworkWork::AvoidAddress { socket } => self.avoid_address(socket),
            NetworkWork::Close { socket } => self.close(socket, fabric),
        }
    }

    /// Unlike `daemon`, a socket tries only the first address. After its failure, the next socket tries another one.
    fn connect(&mut self, id: SocketId, host: String, port: u16, peer: PeerKind, fabric: &mut Fabric) {
        let address = match self.resolver.addresses(&host, port) {
            Ok(addresses) => addresses[0],
            Err(error) => return self.events.push_back(NetworkEvent::Closed { socket: id, reason: error.to_string() }),
        };
        let end = fabric.new_end();
        if peer == PeerKind::Controller || !self.tunnels.open(end, address) {
            fabric.dial_address(end, self.host, address);
        }
        fabric.note_wrong_node(end, &host);
        let account = if peer == PeerKind::Controller { &self.at_controllers } else { &self.at_brokers };
        let side = Side::Dialed { socket: DialedSocket::new(end, account.clone()), host, address };
        self.sockets.insert(end, ControlSocket { id, inbound: BytesMut::new(), side });
    }

    fn avoid_address(&self, id: SocketId) {
        if let Some(Side::Dialed { host, address, .. }) = self.end_of(id).map(|end| &self.sockets[&end].side) {
            self.resolver.on_failed(host, *address);
        }
    }

    fn close(&mut self, id: SocketId, fabric: &mut Fabric) {
        if let Some(end) = self.end_of(id) {
            self.sockets.remove(&end);
            self.tunnels.or(fabric).send(end, Packet::Finish);
        }
    }

    /// The process has ended.
    pub fn close_all(&mut self, fabric: &mut Fabric) {
        self.events.clear();
        self.resolver.forget();
        std::mem::take(&mut self.sockets).into_keys().for_each(|end| self.tunnels.or(fabric).send(end, Packet::Finish));
    }

    fn end_of(&self, id: SocketId) -> Option<End> {
        self.sockets.iter().find(|(_, socket)| socket.id == id).map(|(end, _)| *end)
    }
}

/// Takes a frame on a listener with SASL. Returns what the control plane learns of it.
fn serve_login(
    login: &mut ServerLogin,
    end: End,
    frame: Bytes,
    plane: &ControlPlane,
    now: Now,
    fabric: &mut Fabric,
) -> Option<NetworkEvent> {
    let socket = SocketId::Accepted(end.0);
    let mut reply = |bytes: Vec<u8>| fabric.send(end, Packet::Data(bytes.into()));
    let mut step = login.on_frame(now, &frame);
    loop {
        step = match step {
            ServerStep::Serve | ServerStep::AnswerApiVersions => return Some(NetworkEvent::Frame { socket, frame }),
            ServerStep::Reply(bytes) => {
                reply(bytes);
                return None;
            }
            ServerStep::Accept(acceptance) => {
                reply(acceptance.reply);
                return Some(NetworkEvent::Authenticated { socket, principal: acceptance.principal });
            }
            ServerStep::Refuse(refusal) => {
                refusal.reply.into_iter().for_each(reply);
                return Some(NetworkEvent::Closed { socket, reason: refusal.reason });
            }
            ServerStep::Expired => return Some(NetworkEvent::Closed { socket, reason: "an expired login".to_owned() }),
            ServerStep::LookUp(CredentialQuery::User { name, mechanism }) => {
                let found = plane.credentials().scram_credential(&name, mechanism.code());
                login.on_credential(now, found.map(Credential::User))
            }
            ServerStep::LookUp(CredentialQuery::Token { .. }) => unreachable!("no simulated client has a token"),
            ServerStep::Work(job) | ServerStep::WorkLater(job) => login.on_job(now, job.run()),
        };
    }
}

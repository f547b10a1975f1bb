//! The TCP connections with other nodes. Each has a task that passes whole frames between its socket and the main loop.
//! The tasks also do TLS and SASL (dataplane/SECURITY.md#authentication).

mod binding;
mod failures;
mod frames;
mod handshake_thread;
mod incoming;
mod listener;
mod outgoing;
mod task;
mod tunnel;

use crate::error::DaemonError;
use base::RepeatedEvents;
use bytes::Bytes;
use failures::describe;
use incoming::Incoming;
use listener::Listener;
use names::Resolver;
use names::tunnel::TUNNEL_SOCKET;
use node::{ControlPlane, Credentials, NetworkEvent, NetworkWork, PeerKind, SocketId};
use outgoing::Dialer;
use rustix::process::{Resource, getrlimit};
use sasl::{Credential, CredentialQuery, Strangers};
use settings::{BrokerSettings, HostAndPort, NodeConfig};
use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use task::{DialedAddress, Notice, SocketTask, now};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedSender};
use tokio::task::AbortHandle;

/// Connections of the process beyond which a controller listener closes new ones. A node needs about four.
const CONNECTIONS_MAX: u64 = 10_000;
/// Connections that have not finished TLS and SASL. They also get at most half of all connections.
const STRANGERS_MAX: u64 = 1024;
/// Frames that may wait for the main loop. Beyond that, the tasks stop reading.
const QUEUE_LENGTH: usize = 64;
/// The pause after the system has refused to accept a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How often TLS and SASL have let a peer of a controller listener in, and how often not.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LoginCounts {
    pub accepted: u64,
    pub refused: u64,
}

/// Dropping it closes the socket.
struct Connection {
    /// Holds one frame at most, because requests and responses take turns.
    frames: UnboundedSender<Bytes>,
    task: AbortHandle,
    dialed: Option<DialedAddress>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) struct Network {
    connections: HashMap<SocketId, Connection>,
    accepted: u64,
    strangers: Strangers<u64>,
    /// A stranger that has made room. The control plane learns of that next.
    displaced: Option<SocketId>,
    logins: LoginCounts,
    refusals: RepeatedEvents<IpAddr>,
    to_controllers: Arc<Dialer>,
    to_brokers: Arc<Dialer>,
    notices: Receiver<Notice>,
    sender: Sender<Notice>,
}

impl Network {
    /// `link` is the path of the link's socket.
    pub fn new(config: &NodeConfig, link: &Path) -> Network {
        let settings = &config.broker;
        let tunnel = config.inter_broker_port().map(|_| link.with_file_name(TUNNEL_SOCKET));
        let (sender, notices) = mpsc::channel(QUEUE_LENGTH);
        let cluster = settings.cluster();
        Network {
            connections: HashMap::new(),
            accepted: 0,
            strangers: Strangers::default(),
            displaced: None,
            logins: LoginCounts::default(),
            refusals: RepeatedEvents::default(),
            to_controllers: Dialer::new(cluster.controller_listener_name, sasl::controller_client(settings), None),
            to_brokers: Dialer::new(cluster.inter_broker_listener, sasl::broker_client(settings), tunnel),
            notices,
            sender,
        }
    }

    pub fn login_counts(&self) -> LoginCounts {
        self.logins
    }

    /// Binds the controller listeners. A lone node needs none, so it goes on if it cannot bind one.
    pub fn listen(&self, config: &NodeConfig, is_member: bool) -> Result<(), DaemonError> {
        for listener in config.listeners.iter().filter(|listener| listener.controller) {
            let secured = Arc::new(Listener::new(&config.broker, listener.name.clone()).map_err(DaemonError::Refused)?);
            match binding::bind(listener) {
                Ok(socket) => drop(tokio::spawn(accept(socket, secured, self.sender.clone()))),
                Err(error) => {
                    if is_member {
                        return Err(error);
                    }
                    tracing::warn!(%error, "this node serves clients, but no other node can join it");
                }
            }
        }
        Ok(())
    }

    /// The next event. Dropping the future loses none. `node` has the settings and the credentials that are in force.
    pub async fn next(&mut self, node: &ControlPlane) -> NetworkEvent {
        if let Some(socket) = self.displaced.take() {
            return NetworkEvent::Closed { socket, reason: "too many connections have not authenticated".to_owned() };
        }
        loop {
            match self.notices.recv().await.expect("this type keeps a sender") {
                Notice::Accepted { .. } if self.connections.len() as u64 >= connections_max() => {}
                Notice::Accepted { stream, listener, peer } => {
                    return self.serve(stream, listener, peer, node.settings());
                }
                // The task may have ended meanwhile.
                Notice::LookUp(query, answer) => drop(answer.send(look_up(&node.credentials(), &query))),
                Notice::Refused { listener, peer, reason } => {
                    self.logins.refused += 1;
                    if self.refusals.begins(now().monotonic, peer) {
                        tracing::warn!(listener = listener.name, %peer, "a peer has failed to authenticate: {reason}");
                    }
                }
                Notice::Dialing(socket, address) => {
                    self.connections.entry(socket).and_modify(|connection| connection.dialed = Some(address));
                }
                Notice::Event(event) => {
                    match event {
                        NetworkEvent::Closed { socket, .. } => {
                            self.avoid_address(socket);
                            self.close(socket);
                        }
                        NetworkEvent::Authenticated { socket: SocketId::Accepted(number), .. } => {
                            self.logins.accepted += 1;
                            self.strangers.remove(number);
                        }
                        _ => {}
                    }
                    return event;
                }
            }
        }
    }

    fn serve(
        &mut self,
        stream: TcpStream,
        listener: Arc<Listener>,
        peer: IpAddr,
        settings: &BrokerSettings,
    ) -> NetworkEvent {
        self.accepted += 1;
        if !listener.is_plaintext() {
            let count_max = (connections_max() / 2).clamp(1, STRANGERS_MAX) as usize;
            self.strangers.add(self.accepted, peer, 1);
            self.displaced = self.strangers.displaced(count_max).map(SocketId::Accepted);
            self.displaced.into_iter().for_each(|socket| self.close(socket));
        }
        let socket = SocketId::Accepted(self.accepted);
        let event = NetworkEvent::Accepted { socket, listener: listener.name.clone(), peer_host: peer.to_string() };
        self.start(socket, |task| Incoming { task, listener, peer }.serve(stream, settings.clone()));
        event
    }

    fn avoid_address(&self, socket: SocketId) {
        if let Some(dialed) = self.connections.get(&socket).and_then(|connection| connection.dialed.as_ref()) {
            Resolver::system().on_failed(&dialed.host, dialed.address);
        }
    }

    fn close(&mut self, socket: SocketId) {
        self.connections.remove(&socket);
        if let SocketId::Accepted(number) = socket {
            self.strangers.remove(number);
        }
    }

    pub fn carry_out(&mut self, work: NetworkWork, settings: &BrokerSettings) {
        match work {
            NetworkWork::Connect { socket, host, port, peer } => {
                let dialer = Arc::clone(match peer {
                    PeerKind::Controller => &self.to_controllers,
                    PeerKind::Broker => &self.to_brokers,
                });
                self.start(socket, |task| dialer.dial(task, HostAndPort { host, port }, settings.clone()));
            }
            NetworkWork::Send { socket, frame } => {
                // If the task has ended, its `Closed` is on the way.
                let _result = self.connections.get(&socket).map(|connection| connection.frames.send(frame));
            }
            NetworkWork::AvoidAddress { socket } => self.avoid_address(socket),
            NetworkWork::Close { socket } => self.close(socket),
        }
    }

    fn start<F>(&mut self, socket: SocketId, run: impl FnOnce(SocketTask) -> F)
    where
        F: Future<Output = io::Result<Infallible>> + Send + 'static,
    {
        let (frames, outgoing) = mpsc::unbounded_channel();
        let sender = self.sender.clone();
        let running = run(SocketTask { socket, outgoing, sender: sender.clone() });
        let task = tokio::spawn(async move {
            let Err(error) = running.await;
            let reason = describe(&error);
            // This fails only when the process ends.
            let _result = sender.send(Notice::Event(NetworkEvent::Closed { socket, reason })).await;
        });
        self.connections.insert(socket, Connection { frames, task: task.abort_handle(), dialed: None });
    }
}

fn look_up(credentials: &Credentials, query: &CredentialQuery) -> Option<Credential> {
    match query {
        CredentialQuery::User { name, mechanism } => {
            credentials.scram_credential(name, mechanism.code()).map(Credential::User)
        }
        CredentialQuery::Token { id } => credentials.token(id).map(Credential::Token),
    }
}

/// Leaves half of the file descriptors to the metadata files and to the node's own requests.
fn connections_max() -> u64 {
    getrlimit(Resource::Nofile).current.map_or(CONNECTIONS_MAX, |limit| CONNECTIONS_MAX.min(limit / 2))
}

async fn accept(socket: TcpListener, listener: Arc<Listener>, sender: Sender<Notice>) {
    let mut failures = RepeatedEvents::default();
    loop {
        match socket.accept().await {
            Ok((stream, peer)) => {
                let peer = peer.ip().to_canonical();
                if sender.send(Notice::Accepted { stream, listener: Arc::clone(&listener), peer }).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if let Some(reason) = failures.error_begins(now().monotonic, &error) {
                    tracing::warn!(
                        listener = listener.name,
                        "cannot accept connections of other nodes; the node tries again: {reason}"
                    );
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

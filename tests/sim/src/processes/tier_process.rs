//! The real service of the tier process, on simulated sockets and a simulated store.

use super::object_store::StoreClient;
use crate::node::TIER_SOCKET;
use base::{ConnectionId, Monotonic, Now, SortedMap};
use bytes::{Buf, Bytes, BytesMut};
use net::sim::{PeerState, SimNetwork, SimPeer};
use node::TierEvent;
use std::collections::VecDeque;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use tier_link::frame::{PREFIX_BYTES, decode_message, decode_prefix, encode_head};
use tier_link::{ControlToTier, CoreToTier};
use tier_service::{Buckets, ServiceOptions, ServiceOutput, TierService};

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct CoreSocket {
    peer: SimPeer,
    inbound: BytesMut,
}

impl CoreSocket {
    fn next_frame(&mut self) -> Option<(CoreToTier, Bytes)> {
        let lengths = decode_prefix(*self.inbound.first_chunk()?).expect("a core sends valid lengths");
        if self.inbound.len() < PREFIX_BYTES + lengths.message + lengths.payload {
            return None;
        }
        self.inbound.advance(PREFIX_BYTES);
        let message = decode_message(&self.inbound.split_to(lengths.message)).expect("a core sends valid messages");
        Some((message, self.inbound.split_to(lengths.payload).freeze()))
    }
}

pub struct TierProcess {
    options: ServiceOptions,
    store: StoreClient,
    network: SimNetwork,
    /// `None` while the process is dead.
    service: Option<TierService>,
    woken: Arc<Woken>,
    /// The process is dead or stands still until this time.
    runs_from: Monotonic,
    cores: SortedMap<ConnectionId, CoreSocket>,
    connections: u64,
    has_control_plane: bool,
    orders: Vec<ControlToTier>,
    events: VecDeque<TierEvent>,
}

impl TierProcess {
    pub fn new(options: ServiceOptions, store: StoreClient, network: SimNetwork) -> TierProcess {
        TierProcess {
            options,
            store,
            network,
            service: None,
            woken: Arc::default(),
            runs_from: Monotonic::ZERO,
            cores: SortedMap::new(),
            connections: 0,
            has_control_plane: false,
            orders: Vec::new(),
            events: VecDeque::new(),
        }
    }

    pub fn store(&self) -> &StoreClient {
        &self.store
    }

    /// Kills the process. The next one starts at `until`.
    pub fn kill(&mut self, until: Monotonic) {
        self.service = None;
        self.cores.clear();
        self.runs_from = until;
        if self.has_control_plane {
            self.events.push_back(TierEvent::Lost);
        }
        self.has_control_plane = false;
        self.orders.clear();
    }

    /// The process gets no CPU for a while.
    pub fn suspend(&mut self, until: Monotonic) {
        self.runs_from = self.runs_from.max(until);
    }

    pub fn on_control_plane_ended(&mut self) {
        if let Some(service) = self.service.as_mut().filter(|_| self.has_control_plane) {
            service.control_lost();
            self.woken.wake_by_ref();
        }
        self.has_control_plane = false;
        self.orders.clear();
        self.events.clear();
    }

    /// The next event for a running control plane, which connects as soon as it can.
    pub fn next_event(&mut self) -> Option<TierEvent> {
        if self.events.is_empty() && self.service.is_some() && !self.has_control_plane {
            self.has_control_plane = true;
            return Some(TierEvent::Connected);
        }
        self.events.pop_front()
    }

    pub fn send(&mut self, order: ControlToTier) {
        if self.has_control_plane {
            self.orders.push(order);
            self.woken.wake_by_ref();
        }
    }

    pub fn next_deadline(&self, now: Now) -> Option<Monotonic> {
        let own = match &self.service {
            Some(service) if now.monotonic >= self.runs_from && !self.woken.0.load(Ordering::Relaxed) => {
                service.next_deadline()
            }
            _ => Some(self.runs_from),
        };
        Monotonic::earliest([own, self.store.next_deadline()])
    }

    /// Returns whether it has used the socket of a core.
    pub fn turn(&mut self, now: Now) -> bool {
        self.store.advance(now.monotonic);
        let runs = now.monotonic >= self.runs_from;
        if runs && self.service.is_none() {
            tracing::info!("the tier process starts");
            let bucket = Rc::new(self.store.clone());
            let buckets = Buckets { copy: bucket.clone(), delete: bucket.clone(), read: bucket };
            self.service = Some(TierService::new(self.options, buckets));
        }
        let mut has_used_socket = self.accept();
        if runs {
            has_used_socket |= self.receive();
            has_used_socket |= self.serve(now);
        }
        has_used_socket
    }

    fn accept(&mut self) -> bool {
        let before = self.connections;
        while let Some(mut peer) = self.network.accept_local(Path::new(TIER_SOCKET)) {
            self.connections += 1;
            if self.service.is_some() {
                self.cores.insert(ConnectionId(self.connections), CoreSocket { peer, inbound: BytesMut::new() });
            } else {
                peer.reset();
            }
        }
        self.connections > before
    }

    fn receive(&mut self) -> bool {
        let Some(service) = &mut self.service else { return false };
        for order in self.orders.drain(..) {
            tracing::trace!(?order, "to the tier process");
            service.control_message(order).expect("the control plane follows the protocol");
        }
        let mut has_received = false;
        self.cores.retain(|connection, socket| {
            let bytes = socket.peer.read();
            socket.inbound.extend_from_slice(&bytes);
            while let Some((message, payload)) = socket.next_frame() {
                tracing::trace!(?message, "from a core to the tier process");
                service.core_message(*connection, message, payload).expect("a core follows the protocol");
            }
            let is_open = socket.peer.state() == PeerState::Open;
            if !is_open {
                service.core_lost(*connection);
            }
            has_received |= !is_open || !bytes.is_empty();
            is_open
        });
        if has_received {
            self.woken.wake_by_ref();
        }
        has_received
    }

    /// Polls the service only for a reason, so that a lost wake-up shows.
    fn serve(&mut self, now: Now) -> bool {
        let Some(service) = &mut self.service else { return false };
        let is_due = service.next_deadline().is_some_and(|at| at <= now.monotonic);
        if !self.woken.0.swap(false, Ordering::Relaxed) && !is_due {
            return false;
        }
        service.poll(now, &mut Context::from_waker(&Waker::from(self.woken.clone())));
        let mut has_sent = false;
        while let Some(output) = service.next_output() {
            match output {
                ServiceOutput::Control(message) => {
                    tracing::trace!(?message, "from the tier process");
                    self.events.extend(self.has_control_plane.then_some(TierEvent::Message(message)));
                }
                ServiceOutput::Core { connection, message, payload } => {
                    tracing::trace!(?message, "from the tier process to a core");
                    let Some(socket) = self.cores.get_mut(&connection) else { continue };
                    let mut head = Vec::new();
                    encode_head(&message, payload.iter().map(Bytes::len).sum(), &mut head);
                    socket.peer.write(&head);
                    payload.iter().for_each(|piece| socket.peer.write(piece));
                    has_sent = true;
                }
            }
        }
        has_sent
    }
}

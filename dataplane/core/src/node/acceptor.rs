//! Core 0 admits the clients that any core has accepted: it applies the connection quotas, and gives each client that
//! can move to the core with the fewest. Meanwhile a client is in the `WaitingRoom` of the core that has accepted it.

use crate::context::CoreContext;
use crate::mesh::jobs::JobOwner;
use crate::mesh::message::{Arrival, ClientsMessage, CoreMessage, NewClient, Verdict};
use crate::node::connection_quotas::{ConnectionLimits, ConnectionQuotas};
use crate::node::core_loads::CoreLoads;
use base::limits::ACCEPT_CALM;
use base::{CoreId, ListenerId, Monotonic, RepeatedEvents, Work};
use counters::Counter;
use net::Streams;
use offload::Offload;
use std::io;
use std::net::{IpAddr, SocketAddr};
use view::View;

#[derive(Debug)]
pub(crate) struct Acceptor {
    /// Listeners for clients have the ids below this number.
    listeners: u16,
    /// With each waiting client, the quotas keep whether it can move to another core.
    quotas: ConnectionQuotas<(Arrival, bool)>,
    connections: CoreLoads,
    /// Errors of the system, each logged once.
    accept_failures: RepeatedEvents<String>,
    /// Addresses that have reached their limit, each logged once.
    refused_addresses: RepeatedEvents<IpAddr>,
}

impl Acceptor {
    pub(crate) fn new(cores: u16, listeners: u16) -> Acceptor {
        Acceptor {
            listeners,
            quotas: ConnectionQuotas::new(usize::from(listeners)),
            connections: CoreLoads::new(cores),
            accept_failures: RepeatedEvents::new(ACCEPT_CALM),
            refused_addresses: RepeatedEvents::default(),
        }
    }

    pub(crate) fn set_limits(&mut self, limits: ConnectionLimits) {
        self.quotas.set_limits(limits);
    }

    pub(crate) fn on_view(&mut self, view: &View) {
        self.quotas.set_broker_count(view.brokers().count());
        self.quotas.set_address_quotas(view.quotas());
    }

    /// A core has accepted a client. It gets a verdict now, or when there is room for the client.
    pub(crate) fn on_arrived(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        client: NewClient<Arrival>,
        is_movable: bool,
    ) {
        let NewClient { stream, listener, peer } = client;
        self.quotas.add(core.now.monotonic, NewClient { stream: (stream, is_movable), listener, peer });
        self.admit_waiting(core);
    }

    /// Sends verdicts about the clients that there is room for. Returns whether it has sent a message.
    #[inline]
    pub(crate) fn admit_waiting(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) -> bool {
        if !self.quotas.is_restrained() {
            return false;
        }
        let mut has_sent = false;
        while let Some(admitted) = self.quotas.next_admitted(core.now.monotonic) {
            let (Ok(client) | Err(client)) = admitted;
            let NewClient { stream: (arrival, is_movable), listener, peer } = client;
            let verdict = if admitted.is_err() {
                self.note_refusal(core, peer.expect("only a client with an address can be refused"));
                Verdict::Refuse
            } else if is_movable {
                Verdict::ServeOn(self.connections.add_to_least())
            } else {
                self.connections.add(arrival.core);
                Verdict::ServeOn(arrival.core)
            };
            let client = NewClient { stream: arrival.stream, listener, peer };
            core.mesh.send(arrival.core, CoreMessage::Clients(ClientsMessage::Verdict { client, verdict }));
            has_sent = true;
        }
        // No core accepts at a listener that has reached a limit: further clients wait in the listener's queue.
        for listener in (0..self.listeners).map(ListenerId) {
            if let Some(opens) = self.quotas.change_of(core.now.monotonic, listener) {
                let is_at_limit = !opens;
                core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::ListenerAtLimit { listener, is_at_limit }));
                has_sent = true;
            }
        }
        has_sent
    }

    fn note_refusal(&mut self, core: &CoreContext<impl Streams, impl Offload>, peer: SocketAddr) {
        core.counters.add(Counter::ConnectionsRefused, 1);
        if self.refused_addresses.begins(core.now.monotonic, peer.ip()) {
            tracing::info!(%peer, "connection rejected: max.connections.per.ip reached, or the connection_creation_rate of the address");
        }
    }

    /// A connection has ended that a core served.
    pub(crate) fn on_ended(&mut self, core: CoreId, listener: ListenerId, peer: Option<SocketAddr>) {
        self.quotas.on_ended(listener, peer);
        self.connections.remove(core);
    }

    pub(crate) fn on_moved(&mut self, from: CoreId, to: CoreId) {
        self.connections.add(to);
        self.connections.remove(from);
    }

    /// A client has left before its core got a verdict. If it was admitted meanwhile, its core reports its end, too.
    pub(crate) fn on_left(&mut self, arrival: Arrival) {
        self.quotas.forget(|(waiting, _)| *waiting == arrival);
    }

    pub(crate) fn on_accept_failed(&mut self, now: Monotonic, error: &io::Error) {
        if let Some(reason) = self.accept_failures.error_begins(now, error) {
            tracing::warn!("cannot accept connections of Kafka clients; the node tries again: {reason}");
        }
    }

    pub(crate) fn on_looked_up(&mut self, now: Monotonic, work: Box<dyn Work>) {
        self.quotas.hosts().on_looked_up(now, work);
    }

    /// Looks up the hosts that have limits of their own, and logs that clients can be accepted again.
    pub(crate) fn on_time(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let now = core.now.monotonic;
        if let Some(lookup) = self.quotas.hosts().take_lookup(now) {
            core.jobs.submit(now, JobOwner::HostsOfClients, lookup);
        }
        while let Some(failure) = self.accept_failures.take_ended(now) {
            let times = failure.times;
            tracing::info!(times, "Kafka clients can connect again; the error was: {}", failure.what);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.quotas.next_deadline(),
            self.quotas.next_lookup_at(),
            self.accept_failures.next_deadline(),
        ])
    }
}

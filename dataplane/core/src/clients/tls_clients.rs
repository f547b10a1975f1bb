//! The admitted clients of one core whose TLS handshake has not ended. They get a session only after it.

use crate::context::CoreContext;
use crate::mesh::jobs::JobOwner;
use crate::mesh::message::NewClient;
use base::{IdMap, ListenerId, Principal, RepeatedEvents, SortedSet, Work};
use counters::Counter;
use net::{Close, HandshakeStep, StreamId, Streams, TlsNews};
use offload::Offload;
use std::any::Any;
use std::net::SocketAddr;
use tls::{Side, TlsError};

/// Stands in the audit log where a SASL login has its mechanism.
const AUDITED_MECHANISM: &str = "SSL";

#[derive(Default)]
pub(crate) struct TlsClients {
    clients: IdMap<StreamId, NewClient>,
    /// Paused until the first view of this run, because the cluster's settings may replace the stores.
    awaiting_view: SortedSet<StreamId>,
    /// By host and cause. Each is logged once.
    failures: RepeatedEvents<(String, TlsError)>,
}

impl TlsClients {
    pub(crate) fn begin(&mut self, net: &mut impl Streams, client: NewClient, side: Side, has_view: bool) {
        self.clients.insert(client.stream, client);
        net.start_tls(client.stream, side);
        if !has_view {
            net.pause(client.stream);
            self.awaiting_view.insert(client.stream);
        }
    }

    /// The settings of this view are in force already.
    pub(crate) fn on_first_view(&mut self, net: &mut impl Streams) {
        for stream in std::mem::take(&mut self.awaiting_view) {
            let side = net.node_tls().of_listener(self.clients[&stream].listener).expect("the listener has TLS");
            net.start_tls(stream, side);
            net.resume(stream);
        }
    }

    pub(crate) fn on_peer_finishing(&mut self, net: &mut impl Streams, stream: StreamId) {
        if self.awaiting_view.contains(&stream) {
            net.close(stream, Close::Now);
        }
    }

    /// The listener and the address of the client, if it was here.
    pub(crate) fn on_closed(&mut self, stream: StreamId) -> Option<(ListenerId, Option<SocketAddr>)> {
        self.awaiting_view.remove(&stream);
        self.clients.remove(&stream).map(|client| (client.listener, client.peer))
    }

    /// Takes the news of any stream. `served` is the address of its client, if that has a session.
    pub(crate) fn on_news(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        stream: StreamId,
        served: Option<SocketAddr>,
        news: TlsNews,
    ) {
        let (cause, host) = match news {
            TlsNews::Step(step) => return core.jobs.submit(core.now.monotonic, JobOwner::Handshake, step),
            TlsNews::Failed { cause, host } => (cause, host),
        };
        let client = self.clients.get(&stream);
        let side = client.and_then(|client| core.net.node_tls().of_listener(client.listener));
        let address = client.map_or(served, |client| client.peer).map(|peer| peer.ip().to_canonical());
        core.counters.add(Counter::TlsHandshakesFailed, u64::from(client.is_some()));
        if let Some((side, address)) = side.as_ref().filter(|side| side.checks_clients()).zip(address) {
            access::audit::login(address, side.listener(), AUDITED_MECHANISM, None, Some(&cause.to_string()));
        }
        let peer = host.clone().or(address.map(|address| address.to_string())).unwrap_or_default();
        if !self.failures.begins(core.now.monotonic, (peer.clone(), cause.clone())) {
            return;
        }
        match (side, host) {
            (Some(side), _) => tracing::warn!(listener = side.listener(), peer, %cause, "a TLS handshake failed"),
            (None, Some(_)) => tracing::warn!(peer, %cause, "a TLS connection to another broker failed"),
            (None, None) => tracing::info!(peer, %cause, "a client's TLS connection failed"),
        }
    }

    /// Returns the client whose handshake has succeeded with this job.
    pub(crate) fn on_job(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        work: Box<dyn Work>,
    ) -> Option<(NewClient, Principal)> {
        let step = (work as Box<dyn Any>).downcast::<HandshakeStep>().expect("the job is a step");
        let (stream, principal) = core.net.on_handshake_step(*step)?;
        let client = self.clients.remove(&stream).expect("each handshake as a server has begun here");
        core.counters.add(Counter::TlsHandshakes, 1);
        let side = core.net.node_tls().of_listener(client.listener).filter(Side::checks_clients);
        if let Some((side, peer)) = side.zip(client.peer) {
            access::audit::login(peer.ip(), side.listener(), AUDITED_MECHANISM, Some(&principal), None);
        }
        Some((client, principal))
    }
}

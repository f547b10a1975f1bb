//! The control plane's connections to other nodes, without I/O. controlplane/CLUSTER.md describes them.

pub(crate) mod batch_sender;
pub(crate) mod cluster_tag;
pub(crate) mod controller_client;
mod controller_descriptions;
mod controller_listener;
mod controller_registration;
pub(crate) mod controller_software;
mod denials;
pub(crate) mod envelope;
pub(crate) mod events;
pub(crate) mod frames;
pub(crate) mod partition_leader;
pub(crate) mod peer_client;
mod quorum_client;
pub(crate) mod sockets;
mod voters;

use crate::metadata::pipeline::MetadataPipeline;
use crate::surroundings::Surroundings;
use base::{Monotonic, Random, Uuid};
use controller_listener::ControllerListener;
use controller_registration::ControllerRegistration;
use events::{ControllerAnswer, NetworkEvent, SocketId};
use quorum_client::QuorumClient;
use settings::BrokerSettings;
use voters::own_voter::OwnVoter;

/// What this node's quorum replica and controller say to other nodes, and hear from them.
pub(crate) struct Network {
    listener: ControllerListener,
    quorum: QuorumClient,
    /// `None` on a node without a controller listener, like `own_voter`.
    registration: Option<ControllerRegistration>,
    own_voter: Option<OwnVoter>,
}

impl Network {
    pub fn new(metadata: &MetadataPipeline, settings: &BrokerSettings, mut random: Random) -> Network {
        let node = metadata.quorum().local().id;
        let voter = metadata.quorum().local_voter();
        let can_vote = settings.cluster().is_controller && !voter.endpoints.is_empty();
        Network {
            listener: ControllerListener::default(),
            quorum: QuorumClient::new(node, metadata.cluster_id(), settings),
            registration: can_vote.then(|| ControllerRegistration::new(node, Uuid::random(&mut random), settings)),
            own_voter: can_vote.then(|| OwnVoter::new(voter, settings)),
        }
    }

    pub fn on_event(&mut self, event: NetworkEvent, node: &mut Surroundings<'_>) {
        match event {
            NetworkEvent::Accepted { socket, listener, peer_host } => {
                let SocketId::Accepted(id) = socket else { unreachable!("a dialed socket is not accepted") };
                self.listener.on_accepted(id, listener, &peer_host, node.settings);
            }
            NetworkEvent::Authenticated { socket, principal } => {
                let SocketId::Accepted(id) = socket else { unreachable!("only accepted peers authenticate") };
                self.listener.on_authenticated(id, principal);
            }
            NetworkEvent::Frame { socket: SocketId::Accepted(id), frame } => self.listener.on_frame(id, &frame, node),
            NetworkEvent::Closed { socket: SocketId::Accepted(id), .. } => {
                self.listener.on_closed(id);
                node.diagnosis.on_closed(id);
            }
            NetworkEvent::Frame { socket, frame } => node.sockets.on_arrival(socket, Ok(frame)),
            NetworkEvent::Closed { socket, reason } => node.sockets.on_arrival(socket, Err(reason)),
        }
    }

    /// Returns true if another component may have got work.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let has_requests = self.listener.advance(node);
        let Surroundings { metadata, sockets, now, .. } = node;
        let has_work = self.registration.as_mut().is_some_and(|it| it.advance(metadata, sockets, *now));
        if let Some(own_voter) = &mut self.own_voter {
            own_voter.advance(metadata, sockets, *now);
        }
        self.quorum.advance(metadata, sockets, *now) || has_work || has_requests
    }

    /// Answers the open request of a connection to a controller listener.
    pub fn respond(&mut self, connection: u64, response: wire::ResponseKind, node: &mut Surroundings<'_>) {
        self.listener.respond(connection, Ok(response), node);
    }

    pub fn take_answers(&mut self) -> Vec<ControllerAnswer> {
        self.listener.take_answers()
    }

    /// The image has the registration of this run, so it has everything that was committed at the start.
    pub fn has_registered(&self, metadata: &MetadataPipeline) -> bool {
        self.registration.as_ref().is_some_and(|registration| registration.is_in(metadata.image()))
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        let registration = self.registration.as_ref().and_then(ControllerRegistration::next_deadline);
        let own_voter = self.own_voter.as_ref().and_then(OwnVoter::next_deadline);
        Monotonic::earliest([self.quorum.next_deadline(), self.listener.next_deadline(), registration, own_voter])
    }
}

//! Tells the active controller which feature levels this controller supports (KIP-919). No level can be raised until
//! every voter has done so.

use crate::metadata::features::supported_features;
use crate::metadata::pipeline::MetadataPipeline;
use crate::network::controller_client::{ControllerCall, ControllerClient};
use crate::network::sockets::Sockets;
use base::{Monotonic, NodeId, Now, Uuid};
use image::MetadataImage;
use settings::BrokerSettings;
use std::time::Duration;
use wire::RequestKind;
use wire::messages::ControllerRegistrationRequest;
use wire::messages::controller_registration_request::{Feature, Listener};

/// The request is repeated at this interval until the metadata has the registration.
const INTERVAL: Duration = Duration::from_secs(5);

struct RegistrationCall(RequestKind);

impl ControllerCall for RegistrationCall {
    fn request(&self) -> &RequestKind {
        &self.0
    }

    fn awaits_records(&self) -> bool {
        false
    }
}

pub(crate) struct ControllerRegistration {
    request: ControllerRegistrationRequest,
    client: ControllerClient<RegistrationCall>,
    repeat_at: Option<Monotonic>,
}

impl ControllerRegistration {
    pub fn new(node: NodeId, incarnation_id: Uuid, settings: &BrokerSettings) -> ControllerRegistration {
        let cluster = settings.cluster();
        let listeners = cluster.controller_listeners.iter().map(|listener| Listener {
            name: listener.name.as_str().into(),
            host: listener.advertised.host.as_str().into(),
            port: listener.advertised.port,
            security_protocol: settings.security_protocol(&listener.name).id(),
            ..Default::default()
        });
        let features = supported_features().into_iter().map(|(name, range)| Feature {
            name: name.into(),
            min_supported_version: range.min,
            max_supported_version: range.max,
            ..Default::default()
        });
        let request = ControllerRegistrationRequest {
            controller_id: node.0,
            incarnation_id,
            listeners: listeners.collect(),
            features: features.collect(),
            ..Default::default()
        };
        let client = ControllerClient::new(format!("controller-{node}"), INTERVAL);
        ControllerRegistration { request, client, repeat_at: None }
    }

    /// Returns true if anything happened.
    pub fn advance(&mut self, metadata: &mut MetadataPipeline, sockets: &mut Sockets, now: Now) -> bool {
        let image = metadata.image();
        let is_possible = image.features.metadata_version.is_some_and(|level| level.has_controller_registration());
        self.repeat_at = self.repeat_at.filter(|at| *at > now.monotonic);
        if is_possible && !self.is_in(image) && self.repeat_at.is_none() && is_wanted(metadata) {
            self.repeat_at = Some(now.monotonic + INTERVAL);
            self.client.call(RegistrationCall(self.request.clone().into()), now.monotonic);
        }
        let has_work = self.client.advance(metadata, sockets, now);
        // The metadata tells whether the request has succeeded.
        self.client.take_results();
        has_work
    }

    pub fn is_in(&self, image: &MetadataImage) -> bool {
        let known = image.cluster.controllers.get(&NodeId(self.request.controller_id));
        known.is_some_and(|known| known.incarnation_id == self.request.incarnation_id)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.repeat_at, self.client.next_deadline()])
    }
}

/// A sole voter has nobody to tell. A node must not replace the registration of a voter that only shares its id.
fn is_wanted(metadata: &MetadataPipeline) -> bool {
    let local = metadata.quorum().local();
    metadata.has_caught_up()
        && !metadata.is_sole_voter()
        && metadata.quorum().voters().get(local.id).is_none_or(|voter| voter.key.matches(&local))
}

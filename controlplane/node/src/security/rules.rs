//! The ACLs, quotas and credentials that are in force on this node. They follow the published image.

use crate::security::sender::Sender;
use access::{Acls, Authorizer, QuotaKind, Quotas};
use base::NodeId;
use controller::Requester;
use image::{Credentials, MetadataImage, Publication, changed_security};
use link::SecurityChange;
use settings::{BrokerSettings, SecurityProtocol};
use wire::ApiKey;

pub(crate) struct Rules {
    authorizer: Authorizer,
    acls: Acls,
    quotas: Quotas,
    credentials: Credentials,
    /// The settings at the end of the stored log. `None` once the image has had everything that was committed. An
    /// earlier image may still have a revoked right, or a replaced trust store.
    stored_settings: Option<BrokerSettings>,
}

impl Rules {
    /// Until the node has caught up, the credentials and settings of `stored` count, and only super users have rights.
    pub fn new(node: NodeId, file: &BrokerSettings, stored: &MetadataImage) -> Rules {
        Rules {
            authorizer: Authorizer::of(file),
            acls: Acls::default(),
            quotas: Quotas::default(),
            credentials: Credentials::of(stored),
            stored_settings: Some(controller::effective_broker_settings(file, stored, node).0),
        }
    }

    pub fn stored_settings(&self) -> Option<&BrokerSettings> {
        self.stored_settings.as_ref()
    }

    pub fn on_publication(&mut self, publication: &Publication) {
        for change in changed_security(&publication.image, &publication.delta) {
            match change {
                SecurityChange::Acl { id, acl: Some(acl) } => self.acls.insert(id, &acl),
                SecurityChange::Acl { id, acl: None } => self.acls.remove(id),
                SecurityChange::Quotas { entity, values } => self.quotas.apply(&entity, &values),
                SecurityChange::ScramUser { .. } | SecurityChange::Token { .. } => {}
            }
        }
        if self.stored_settings.is_none() {
            self.put_in_force(&publication.image);
        }
    }

    /// The published image has everything that is committed. That of a new cluster lacks its first users for a moment.
    pub fn on_caught_up(&mut self, image: &MetadataImage) {
        if self.stored_settings.is_some() && image.features.metadata_version.is_some() {
            self.stored_settings = None;
            self.put_in_force(image);
            if !self.authorizer.is_enabled() && !image.acls.is_empty() {
                tracing::warn!(
                    acls = image.acls.len(),
                    "the metadata has ACLs, but they have no effect on this node; set authorizer.class.name"
                );
            }
        }
    }

    fn put_in_force(&mut self, image: &MetadataImage) {
        self.authorizer = self.authorizer.with_acls(&self.acls);
        self.credentials = Credentials::of(image);
    }

    pub fn authorizer(&self) -> &Authorizer {
        &self.authorizer
    }

    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// For a request that has come to a listener with this protocol.
    pub fn requester(&self, api: ApiKey, sender: &Sender, protocol: SecurityProtocol) -> Requester {
        Requester {
            has_authenticated: sender.has_authenticated(protocol),
            is_forwarded: false,
            ..self.forwarded(api, sender)
        }
    }

    /// For a request that a broker has passed on to the controller.
    pub fn forwarded(&self, api: ApiKey, sender: &Sender) -> Requester {
        let client_id = sender.client_id.as_deref().unwrap_or_default();
        Requester {
            rights: self.authorizer.rights(api, sender.caller.clone()),
            mutation_quota: self.quotas.find(QuotaKind::ControllerMutation, sender.caller.principal.name(), client_id),
            has_authenticated: true,
            is_forwarded: true,
        }
    }
}

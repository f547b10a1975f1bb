//! Gives the receiver of client telemetry its subscriptions and its requests.

use crate::admin::client_request::ClientRequest;
use crate::surroundings::Surroundings;
use base::{ConnectionId, Monotonic, Random};
use image::{Publication, resource_type};
use link::ForwardedRequest;
use settings::BrokerSettings;
use telemetry::{TelemetryClient, TelemetryReceiver, TelemetrySnapshot};
use wire::{ApiKey, RequestKind, ResponseKind};

const APIS: [ApiKey; 2] = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];

/// Holds a receiver if the setting `client_telemetry` is on. Otherwise it serves no request, and ignores all events.
pub(crate) struct ClientTelemetry(Option<TelemetryReceiver>);

impl ClientTelemetry {
    pub fn new(settings: &BrokerSettings, seed: impl FnOnce() -> Random) -> ClientTelemetry {
        let receiver = || TelemetryReceiver::new(settings.typed().telemetry_max_bytes, seed());
        ClientTelemetry(settings.receives_telemetry().then(receiver))
    }

    pub fn serves(&self, api: ApiKey) -> bool {
        self.0.is_some() && APIS.contains(&api)
    }

    /// Answers a request. The caller must check `serves` first. As in Kafka, the client needs no ACL.
    pub fn request(&mut self, from: &ForwardedRequest, request: &ClientRequest, node: &mut Surroundings<'_>) {
        let receiver = self.0.as_mut().expect("no request is served without a receiver");
        let client = TelemetryClient {
            connection: from.connection,
            principal: &from.principal,
            client_id: from.client_id.as_deref().unwrap_or_default(),
            software_name: &from.client_software_name,
            software_version: &from.client_software_version,
            address: &access::java_host_address(request.sender.caller.address),
            port: from.client_port,
        };
        let now = node.now.monotonic;
        let response: ResponseKind = match &request.body {
            RequestKind::GetTelemetrySubscriptions(body) => receiver.get_subscriptions(&client, body, now).into(),
            RequestKind::PushTelemetry(body) => receiver.push(&client, body, now).into(),
            other => unreachable!("{} is no request of client telemetry", other.api()),
        };
        node.link.respond(request.caller, &response);
    }

    pub fn on_publication(&mut self, publication: &Publication) {
        let Some(receiver) = &mut self.0 else { return };
        for resource in &publication.delta.configs {
            if resource.resource_type == resource_type::CLIENT_METRICS {
                receiver.set_subscription(&resource.name, publication.image.overrides(resource));
            }
        }
    }

    pub fn on_connection_closed(&mut self, id: ConnectionId) {
        if let Some(receiver) = &mut self.0 {
            receiver.on_connection_closed(id);
        }
    }

    pub fn on_link_lost(&mut self) {
        if let Some(receiver) = &mut self.0 {
            receiver.on_link_lost();
        }
    }

    pub fn advance(&mut self, now: Monotonic) {
        if let Some(receiver) = &mut self.0 {
            receiver.advance(now);
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.0.as_ref().and_then(TelemetryReceiver::next_deadline)
    }

    pub fn snapshot(&self) -> TelemetrySnapshot {
        self.0.as_ref().map(TelemetryReceiver::snapshot).unwrap_or_default()
    }
}

//! Gives the receiver of client telemetry its subscriptions and its requests.

use crate::admin::client_request::ClientRequest;
use crate::surroundings::Surroundings;
use image::{Publication, resource_type};
use link::ForwardedRequest;
use telemetry::{TelemetryClient, TelemetryReceiver};
use wire::{ApiKey, RequestKind, ResponseKind};

pub(crate) const APIS: [ApiKey; 2] = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];

pub(crate) fn update_subscriptions(receiver: &mut TelemetryReceiver, publication: &Publication) {
    for resource in &publication.delta.configs {
        if resource.resource_type == resource_type::CLIENT_METRICS {
            receiver.set_subscription(&resource.name, publication.image.overrides(resource));
        }
    }
}

/// Takes a request of one of `APIS`. As in Kafka, it needs no right.
pub(crate) fn respond(
    receiver: &mut TelemetryReceiver,
    from: &ForwardedRequest,
    request: &ClientRequest,
    node: &mut Surroundings<'_>,
) {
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

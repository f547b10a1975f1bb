//! Answers GetTelemetrySubscriptions and PushTelemetry.

use crate::client::TelemetryClient;
use crate::instance::Instance;
use crate::instances::Instances;
use crate::otlp::{self, OtlpError, PushedMetrics};
use crate::series::identity_labels;
use crate::snapshot::{TelemetryCounts, TelemetrySnapshot};
use crate::subscriptions::Subscriptions;
use crate::values::ClientValues;
use base::{ConnectionId, Monotonic, Random, Uuid};
use batch::Codec;
use settings::SettingTexts;
use std::fmt::Display;
use std::sync::Arc;
use wire::ErrorCode;
use wire::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};

/// Clients take the first one that they have.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub struct TelemetryReceiver {
    bytes_max: usize,
    subscriptions: Subscriptions,
    instances: Instances,
    counts: TelemetryCounts,
    random: Random,
}

impl TelemetryReceiver {
    /// `bytes_max` is `telemetry.max.bytes`. It limits a push before and after decompression.
    pub fn new(bytes_max: i32, random: Random) -> TelemetryReceiver {
        TelemetryReceiver {
            bytes_max: bytes_max.try_into().expect("the setting is positive"),
            subscriptions: Subscriptions::default(),
            instances: Instances::default(),
            counts: TelemetryCounts::default(),
            random,
        }
    }

    /// Without settings, the subscription is deleted. Each client notices the change with its next request.
    pub fn set_subscription(&mut self, name: &str, settings: Option<&SettingTexts>) {
        self.subscriptions.set(name, settings);
    }

    pub fn get_subscriptions(
        &mut self,
        client: &TelemetryClient<'_>,
        request: &GetTelemetrySubscriptionsRequest,
        now: Monotonic,
    ) -> GetTelemetrySubscriptionsResponse {
        let id = match request.client_instance_id {
            Uuid::ZERO => Uuid::random(&mut self.random),
            known => known,
        };
        let result = self.take_instance(id, client).and_then(|mut instance| {
            let result = instance.admit_get(now).map(|()| self.subscription_response(&instance));
            self.instances.insert(instance, client, now);
            result
        });
        result.unwrap_or_else(|error| GetTelemetrySubscriptionsResponse {
            error_code: error.code(),
            ..Default::default()
        })
    }

    pub fn push(
        &mut self,
        client: &TelemetryClient<'_>,
        request: &PushTelemetryRequest,
        now: Monotonic,
    ) -> PushTelemetryResponse {
        let error = self.try_push(client, request, now).err().unwrap_or(ErrorCode::None);
        match error {
            ErrorCode::None => self.counts.accepted_pushes += 1,
            ErrorCode::ThrottlingQuotaExceeded => self.counts.throttled_pushes += 1,
            ErrorCode::UnknownSubscriptionId => self.counts.outdated_pushes += 1,
            ErrorCode::TelemetryTooLarge => self.counts.oversized_pushes += 1,
            _ => self.counts.invalid_pushes += 1,
        }
        PushTelemetryResponse { error_code: error.code(), ..Default::default() }
    }

    pub fn on_connection_closed(&mut self, connection: ConnectionId) {
        self.instances.remove_connection(connection);
    }

    /// The next data plane reuses the ids of connections. Clients that are still there come back with their next push.
    pub fn on_link_lost(&mut self) {
        self.instances = Instances::default();
    }

    pub fn advance(&mut self, now: Monotonic) {
        self.instances.remove_expired(now);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.instances.next_expiry()
    }

    pub fn snapshot(&self) -> TelemetrySnapshot {
        let instances = self.instances.iter();
        let counts =
            TelemetryCounts { instances: instances.len(), series: self.instances.usage().series(), ..self.counts };
        TelemetrySnapshot::new(counts, instances.map(|instance| Arc::clone(instance.values())).collect())
    }

    /// The caller inserts the instance again. An unknown id makes a new instance, because it may come from another node.
    fn take_instance(&mut self, id: Uuid, client: &TelemetryClient<'_>) -> Result<Instance, ErrorCode> {
        // The metrics page shows the ids, so they are no secret.
        if self.instances.principal_of(id).is_some_and(|owner| owner != client.principal) {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(match self.instances.remove(id) {
            Some(known) if self.subscriptions.is_current(known.subscription()) => known,
            Some(known) => known.resubscribed(self.subscriptions.of_client(id, client)),
            None => Instance::new(id, self.subscriptions.of_client(id, client)),
        })
    }

    fn subscription_response(&self, instance: &Instance) -> GetTelemetrySubscriptionsResponse {
        let subscription = instance.subscription();
        GetTelemetrySubscriptionsResponse {
            client_instance_id: instance.id(),
            subscription_id: subscription.id(instance.id()),
            accepted_compression_types: CODECS.map(|codec| codec.id().cast_signed()).into(),
            push_interval_ms: subscription.interval().as_millis() as i32,
            telemetry_max_bytes: self.bytes_max as i32,
            delta_temporality: true,
            requested_metrics: subscription.requested_metrics().into_iter().map(Into::into).collect(),
            ..Default::default()
        }
    }

    fn try_push(
        &mut self,
        client: &TelemetryClient<'_>,
        request: &PushTelemetryRequest,
        now: Monotonic,
    ) -> Result<(), ErrorCode> {
        if [Uuid::ZERO, Uuid::ONE].contains(&request.client_instance_id) {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut instance = self.take_instance(request.client_instance_id, client)?;
        let codec = instance.admit_push(request, now);
        let result = codec.and_then(|codec| self.store(&mut instance, client, codec, &request.metrics));
        if request.terminating {
            instance.set_values(ClientValues::default());
        }
        self.instances.insert(instance, client, now);
        result
    }

    fn store(
        &mut self,
        instance: &mut Instance,
        client: &TelemetryClient<'_>,
        codec: Codec,
        bytes: &[u8],
    ) -> Result<(), ErrorCode> {
        if bytes.len() > self.bytes_max {
            return Err(ErrorCode::TelemetryTooLarge);
        }
        let invalid = |error: &dyn Display| {
            tracing::debug!(%error, client = client.address, "the metrics of a client cannot be decoded");
            ErrorCode::InvalidRecord
        };
        let codec = if bytes.is_empty() { Codec::None } else { codec };
        let bytes = batch::inflate(codec, bytes, self.bytes_max).map_err(|error| invalid(&error))?;
        let PushedMetrics { mut points, skipped } = otlp::decode(&bytes).map_err(|error| match error {
            OtlpError::TooManyFields => ErrorCode::TelemetryTooLarge,
            other => invalid(&other),
        })?;
        let pushed = points.len() + skipped;
        points.retain(|point| instance.subscription().includes(point.name));
        let values = instance.values().after(identity_labels(instance.id(), client), &points, self.instances.usage());
        self.counts.dropped_points += (pushed - values.usage().series()) as u64;
        instance.set_values(values);
        Ok(())
    }
}

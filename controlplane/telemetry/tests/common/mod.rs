//! A receiver with a client and a clock, and messages of OTLP.

use base::{ConnectionId, Monotonic, Random, Uuid};
use batch::Codec;
use pollux_telemetry::{TelemetryClient, TelemetryCounts, TelemetryReceiver};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest};

pub const INTERVAL: Duration = Duration::from_secs(1);

pub struct World {
    pub receiver: TelemetryReceiver,
    pub client: TelemetryClient<'static>,
    /// The next push, with the ids that the client has got.
    pub request: PushTelemetryRequest,
    now: Monotonic,
}

impl World {
    /// The subscription `all` asks for all metrics, and the client knows it.
    pub fn new(bytes_max: i32) -> World {
        let client = TelemetryClient {
            connection: ConnectionId(0),
            principal: "User:ann",
            client_id: "c",
            software_name: "",
            software_version: "",
            address: "127.0.0.1",
            port: Some(4000),
        };
        let receiver = TelemetryReceiver::new(bytes_max, Random::from_seed(1));
        let mut world = World { receiver, client, request: PushTelemetryRequest::default(), now: Monotonic::ZERO };
        world.subscribe("all", "*", INTERVAL, "");
        world.get();
        world
    }

    pub fn subscribe(&mut self, name: &str, metrics: &str, interval: Duration, patterns: &str) {
        let settings = [("metrics", metrics), ("interval.ms", &interval.as_millis().to_string()), ("match", patterns)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.receiver.set_subscription(name, Some(&settings.into()));
    }

    pub fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.receiver.advance(self.now);
    }

    pub fn become_new_client(&mut self, connection: u64) {
        self.client.connection = ConnectionId(connection);
        self.request = PushTelemetryRequest::default();
        assert_ne!(self.get().client_instance_id, Uuid::ZERO);
    }

    pub fn get(&mut self) -> GetTelemetrySubscriptionsResponse {
        let client_instance_id = self.request.client_instance_id;
        let request = GetTelemetrySubscriptionsRequest { client_instance_id, ..Default::default() };
        let response = self.receiver.get_subscriptions(&self.client, &request, self.now);
        if response.error_code == 0 {
            self.request.client_instance_id = response.client_instance_id;
            self.request.subscription_id = response.subscription_id;
        }
        response
    }

    #[track_caller]
    pub fn send(&mut self, expected: ErrorCode) {
        assert_eq!(self.receiver.push(&self.client, &self.request, self.now).error_code, expected.code());
    }

    /// Waits for the interval first.
    #[track_caller]
    pub fn push_bytes(&mut self, codec: Codec, raw: &[u8], expected: ErrorCode) {
        let mut bytes = Vec::new();
        batch::Compression::from(codec).compress(raw, &mut bytes);
        self.request.compression_type = codec.id().cast_signed();
        self.request.metrics = bytes.into();
        self.pass(INTERVAL);
        self.send(expected);
    }

    #[track_caller]
    pub fn push(&mut self, metrics: &[Vec<u8>]) {
        self.push_bytes(Codec::None, &payload(&[], metrics), ErrorCode::None);
    }

    pub fn counts(&self) -> TelemetryCounts {
        self.receiver.snapshot().counts()
    }

    /// The lines of the page, with `ME` for the labels of the current client.
    pub fn page(&self) -> Vec<String> {
        let id = self.request.client_instance_id;
        let own = format!(r#"client_instance_id="{id}",client_id="c",client_source_address="127.0.0.1""#);
        self.receiver.snapshot().to_string().lines().map(|line| line.replace(&own, "ME")).collect()
    }
}

pub fn field(number: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::bytes::encode(number, &content.as_ref().to_vec(), &mut bytes);
    bytes
}

fn attributes(number: u32, pairs: &[(&str, &str)]) -> Vec<u8> {
    pairs.iter().flat_map(|(key, value)| field(number, [field(1, key), field(2, field(1, value))].concat())).collect()
}

fn point(value: f64, labels: &[(&str, &str)]) -> Vec<u8> {
    let mut point = attributes(7, labels);
    prost::encoding::double::encode(4, &value, &mut point);
    field(1, point)
}

pub fn gauge(name: &str, value: f64, labels: &[(&str, &str)]) -> Vec<u8> {
    [field(1, name), field(5, point(value, labels))].concat()
}

pub fn counter(name: &str, value: f64, is_delta: bool) -> Vec<u8> {
    let mut sum = point(value, &[]);
    prost::encoding::int32::encode(2, &if is_delta { 1 } else { 2 }, &mut sum);
    prost::encoding::bool::encode(3, &true, &mut sum);
    [field(1, name), field(7, sum)].concat()
}

pub fn payload(resource: &[(&str, &str)], metrics: &[Vec<u8>]) -> Vec<u8> {
    let scope: Vec<u8> = metrics.iter().flat_map(|metric| field(2, metric)).collect();
    field(1, [field(2, scope), field(1, attributes(1, resource))].concat())
}

//! The metrics that a client pushes (KIP-714), from OTLP to the page for Prometheus.

use crate::{depth, golden, memory};
use base::{ConnectionId, Monotonic, Random, SortedSet};
use telemetry::{TelemetryClient, TelemetryReceiver};
use wire::ErrorCode;
use wire::messages::PushTelemetryRequest;

/// A point of 11 bytes may inherit a name and attributes of 1 KiB, which escaping doubles.
const MEMORY_FACTOR: u64 = 256;

pub fn client_metrics(data: &[u8]) {
    let mut receiver = TelemetryReceiver::new(i32::MAX, Random::from_seed(0));
    receiver.set_subscription("all", Some(&[("metrics".to_owned(), "*".to_owned())].into()));
    let client = TelemetryClient {
        connection: ConnectionId(1),
        principal: "User:ANONYMOUS",
        client_id: &String::from_utf8_lossy(data),
        software_name: "",
        software_version: "",
        address: "127.0.0.1",
        port: None,
    };
    let ids = receiver.get_subscriptions(&client, &Default::default(), Monotonic::ZERO);
    let request = PushTelemetryRequest {
        client_instance_id: ids.client_instance_id,
        subscription_id: ids.subscription_id,
        metrics: data.to_vec().into(),
        ..Default::default()
    };
    let response = memory::bounded(data, MEMORY_FACTOR, 16 << 10, || receiver.push(&client, &request, Monotonic::ZERO));
    let snapshot = receiver.snapshot();
    let page = snapshot.to_string();
    let series: SortedSet<&str> = page.lines().filter(|line| !line.starts_with("# TYPE ")).map(series_of).collect();
    assert_eq!(series.len(), snapshot.counts().series, "{page}");
    if !series.is_empty() {
        assert_eq!(response.error_code, ErrorCode::None.code());
        depth::reached();
    }
    receiver.on_connection_closed(client.connection);
    assert_eq!(receiver.snapshot().counts().series, 0);
}

pub fn client_metrics_seeds() -> Vec<Vec<u8>> {
    ["telemetry/java.otlp", "telemetry/librdkafka.otlp"].map(golden::file).into()
}

/// Checks the syntax of a line, and returns it without its value.
fn series_of(line: &str) -> &str {
    let is_name = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphabetic())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let (series, value) = line.rsplit_once("\"} ").expect("labels and a value");
    let (name, labels) = series.split_once('{').expect("a name");
    assert!(name.starts_with("pollux_client_") && is_name(name) && value.parse::<f64>().is_ok(), "{line}");
    let without_escapes = format!(",{labels}").replace(r"\\", "_").replace("\\\"", "_");
    assert!(!without_escapes.contains(|one: char| one == '\\' || one.is_control()), "{line}");
    let parts: Vec<&str> = without_escapes.split('"').collect();
    let mut names = SortedSet::new();
    for label in parts.chunks(2) {
        let name = label[0].strip_prefix(',').and_then(|rest| rest.strip_suffix('=')).expect("the name of a label");
        assert!(is_name(name) && names.insert(name) && !label[1].is_empty(), "{line}");
    }
    series
}

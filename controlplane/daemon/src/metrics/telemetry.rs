//! The metrics that clients have pushed, and those about their pushes.

use crate::prometheus::Page;
use node::TelemetrySnapshot;

/// Names no client.
pub(crate) fn telemetry_counts(snapshot: &TelemetrySnapshot) -> String {
    let counts = snapshot.counts();
    let mut page = Page::default();
    page.gauge("telemetry_clients", "Client instances that use client telemetry with this node.", counts.instances);
    page.gauge("telemetry_series", "Series of clients on this page.", counts.series);
    page.begin("telemetry_pushes_total", "counter", "PushTelemetry requests, by result.");
    for (result, count) in [
        ("accepted", counts.accepted_pushes),
        ("throttled", counts.throttled_pushes),
        ("unknown_subscription", counts.outdated_pushes),
        ("too_large", counts.oversized_pushes),
        ("invalid", counts.invalid_pushes),
    ] {
        page.sample("telemetry_pushes_total", &format!("result=\"{result}\""), count);
    }
    let help = "Data points of accepted pushes that the node did not keep.";
    page.counter("telemetry_dropped_points_total", help, counts.dropped_points);
    page.into_text()
}

pub(crate) async fn telemetry_metrics(snapshot: TelemetrySnapshot) -> std::io::Result<String> {
    let own = telemetry_counts(&snapshot);
    if snapshot.counts().series == 0 {
        return Ok(own);
    }
    // Megabytes of text would hold up the main loop.
    Ok(tokio::task::spawn_blocking(move || format!("{own}{snapshot}")).await?)
}

//! Checks that `/metrics` of a running node is valid for Prometheus, and that each metric has values.

mod errors;
mod topics;

use crate::common;

use base::{SortedMap, SortedSet};
use common::*;

/// The values by name and labels.
type Samples = SortedMap<String, f64>;

/// Parses the text, and checks that each metric has one HELP and one TYPE line right before all its samples.
fn parse(text: &str) -> Samples {
    let (mut kinds, mut samples) = (SortedMap::new(), Samples::new());
    let (mut helped, mut current) = (SortedSet::new(), String::new());
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').expect("a help text");
            assert!(helped.insert(name.to_owned()), "{name} is described twice");
            assert!(!help.is_empty(), "{name}");
            current = name.to_owned();
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').expect("a type");
            assert_eq!(name, current, "HELP and TYPE stand together");
            assert!(["counter", "gauge", "histogram", "summary"].contains(&kind), "{line}");
            assert!(kinds.insert(name.to_owned(), kind.to_owned()).is_none(), "{name} has two types");
        } else {
            let (name, value) = line.rsplit_once(' ').expect("a sample");
            let bare = name.split('{').next().expect("a name");
            let suffixes: &[&str] = match kinds[&current].as_str() {
                "histogram" => &["_bucket", "_sum", "_count"],
                "summary" => &["", "_sum", "_count"],
                _ => &[""],
            };
            assert!(suffixes.iter().any(|suffix| bare == format!("{current}{suffix}")), "{line} under {current}");
            let value = value.parse().unwrap_or_else(|_| panic!("{line}"));
            assert!(samples.insert(name.to_owned(), value).is_none(), "{name} twice");
        }
    }
    samples
}

/// The sum of all samples of a metric.
fn sum(samples: &Samples, name: &str) -> f64 {
    let of = |sample: &&String| **sample == name || sample.starts_with(&format!("{name}{{"));
    let found: Vec<f64> = samples.iter().filter(|(sample, _)| of(sample)).map(|(_, value)| *value).collect();
    assert!(!found.is_empty(), "there is no {name}");
    found.iter().sum()
}

/// The values of one metric, by the values of their labels. Spaces separate those.
fn series(samples: &Samples, name: &str) -> SortedMap<String, usize> {
    let start = format!("pollux_{name}{{");
    let values = |labels: &str| labels.split('"').skip(1).step_by(2).collect::<Vec<_>>().join(" ");
    samples.iter().filter_map(|(sample, value)| Some((values(sample.strip_prefix(&start)?), *value as usize))).collect()
}

fn check_distributions(samples: &Samples) {
    for (name, count) in samples {
        let Some((base, labels)) = name.split_once("_count{") else { continue };
        let labels = labels.trim_end_matches('}');
        if let Some(infinite) = samples.get(&format!("{base}_bucket{{{labels},le=\"+Inf\"}}")) {
            assert_eq!(infinite, count, "{name}");
        } else {
            let quantile = |share: f64| samples[&format!("{base}{{{labels},quantile=\"{share}\"}}")];
            let quantiles = [0.5, 0.9, 0.99, 0.999, 1.0].map(quantile);
            assert!(quantiles.is_sorted() && quantiles[4] > 0.0, "{name}: {quantiles:?}");
        }
    }
}

const FED_BY_LOAD: [&str; 22] = [
    "pollux_loop_turns_total",
    "pollux_loop_busy_nanoseconds_total",
    "pollux_loop_slept_nanoseconds_total",
    "pollux_connections_opened_total",
    "pollux_received_bytes_total",
    "pollux_sent_bytes_total",
    "pollux_receive_capacity_bytes",
    "pollux_produce_batches_total",
    "pollux_produce_bytes_total",
    "pollux_partitions",
    "pollux_leader_partitions",
    "pollux_log_commits_total",
    "pollux_log_commit_bytes_total",
    "pollux_device_flushes_total",
    "pollux_device_writes_total",
    "pollux_device_write_bytes_total",
    "pollux_journal_capacity_bytes",
    "pollux_namespace_free_bytes",
    "pollux_link_sent_bytes_total",
    "pollux_link_received_bytes_total",
    "pollux_log_append_seconds_count",
    "pollux_log_commit_seconds_count",
];

#[test]
fn metrics_are_valid_and_have_values() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &["durability=\"cache\""]).ready();
    node.produce("measured", 500.0, 1.5);
    let samples = until("the gauges", || {
        let samples = parse(&node.metrics());
        (sum(&samples, "pollux_leader_partitions") > 0.0).then_some(samples)
    });
    check_distributions(&samples);
    for name in FED_BY_LOAD {
        assert!(sum(&samples, name) > 0.0, "{name} stands still");
    }
    let produced = sum(&samples, "pollux_produce_batches_total");
    assert!(produced >= 700.0, "{produced}");
    assert!(sum(&samples, "pollux_produce_bytes_total") >= produced * 1024.0);
    assert_eq!(sum(&samples, "pollux_log_append_seconds_count"), produced, "one append for each produce request");
    assert_eq!(samples["pollux_request_seconds_count{api=\"Produce\"}"], produced);
    // The buckets of the histogram and the quantiles have to agree about half a millisecond.
    let half = samples["pollux_request_seconds_bucket{api=\"Produce\",le=\"0.0005\"}"] / produced;
    for share in [0.5, 0.9, 0.99] {
        let quantile = samples[&format!("pollux_request_latency_seconds{{api=\"Produce\",quantile=\"{share}\"}}")];
        assert!(
            quantile <= 0.00051 || half <= share,
            "{quantile} s at {share}, but {half} are below half a millisecond"
        );
        assert!(
            quantile > 0.00049 || half >= share,
            "{quantile} s at {share}, but {half} are below half a millisecond"
        );
    }
    // With durability=cache, a request is answered in the same turn of the loop. Its time must not be zero.
    assert!(samples["pollux_request_seconds_sum{api=\"Produce\"}"] / produced > 5e-6);
    assert_eq!(samples["pollux_request_errors_total{api=\"Produce\"}"], 0.0);
    assert_eq!(samples["pollux_controlplane_up"], 1.0);
    assert_eq!(samples["pollux_ready"], 1.0);
    for state in ["sent", "applied"] {
        let offset = |what: &str| samples[&format!("pollux_link_metadata_offset{{what=\"{what}\",state=\"{state}\"}}")];
        assert!(offset("assignments") > 0.0);
    }
    for (seconds, older, factor) in [
        ("pollux_loop_busy_seconds_total", "pollux_loop_busy_nanoseconds_total", 1e9),
        ("pollux_link_last_contact_timestamp_seconds", "pollux_link_last_contact_unix_milliseconds", 1e3),
    ] {
        // The core goes on counting between the two samples.
        assert!((0.99..10.0).contains(&(sum(&samples, seconds) * factor / sum(&samples, older))), "{seconds}");
    }
    assert!(samples["pollux_controlplane_contact_age_seconds"] < 30.0);

    // Without the control plane, the port serves the data plane's metrics.
    node.kill_part("controlplane");
    until("the page without a control plane", || {
        let samples = parse(&node.metrics());
        let alone = samples["pollux_controlplane_up"] == 0.0;
        assert!(!alone || samples.contains_key("pollux_controlplane_contact_age_seconds"));
        assert!(!alone || sum(&samples, "pollux_produce_batches_total") >= produced);
        alone.then_some(())
    });
    until("its return", || (parse(&node.metrics())["pollux_controlplane_up"] == 1.0).then_some(()));
    until("readiness", || node.http("/ready").filter(|answer| answer.starts_with("HTTP/1.1 200")));
    node.stop();
}

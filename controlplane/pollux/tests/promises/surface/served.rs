//! What a running node serves: versions of APIs, and metrics.

use super::Facts;
use crate::common::{Running, until};
use crate::promises::executable::Executable;
use perf::client::api_versions_request;

/// The values of these labels depend on the machine, or on the requests so far.
const OPEN_LABELS: [&str; 6] = ["core", "drive", "api", "error", "topic", "group"];

pub fn api_versions(node: &Running, facts: &mut Facts) {
    for api in node.client().call(3, &api_versions_request()).expect("a response").api_keys {
        let name = wire::ApiKey::ALL.iter().find(|known| known.code() == api.api_key).expect("an API of Kafka").name();
        facts.extend((api.min_version..=api.max_version).map(|version| format!("api {name} version {version:02}")));
    }
}

pub fn tier_metrics(pollux: &Executable, facts: &mut Facts) {
    let folder = tempfile::tempdir().expect("a folder");
    let store = format!("--set=tier.store={}", folder.path().join("store").display());
    let words = ["start", "--ephemeral", "--set=remote.log.storage.system.enable=true", &store];
    let mut all = Facts::new();
    metrics(&pollux.spawn(&words, folder.path(), 1), &mut all);
    facts.extend(all.into_iter().filter(|fact| fact.starts_with("metric pollux_tier_")));
}

/// The node must have served requests.
pub fn metrics(node: &Running, facts: &mut Facts) {
    let page = until("metrics", || node.http("/metrics").filter(|page| page.contains("pollux_controlplane_up 1")));
    let mut metric = "";
    for line in page.split_once("\r\n\r\n").expect("a body").1.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            facts.insert(format!("metric {name} is a {kind}"));
            metric = name;
        } else if let Some((_, rest)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let labels = rest.split_once('}').expect("a sample").0.split(',');
            for (label, value) in labels.map(|label| label.split_once('=').expect("a label")) {
                facts.insert(match label {
                    // All histograms have the same buckets.
                    "le" => format!("metric buckets le={value}"),
                    _ if OPEN_LABELS.contains(&label) => format!("metric {metric} label {label}"),
                    _ => format!("metric {metric} label {label}={value}"),
                });
            }
        }
    }
}

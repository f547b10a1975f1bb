//! The subscriptions of the cluster, and what they ask of one client together.

use crate::client::TelemetryClient;
use crate::limits::INTERVAL_MAX;
use base::{SortedMap, SortedSet, Uuid};
use settings::{MetricsSubscription, SettingTexts};
use std::sync::Arc;
use std::time::Duration;

const ALL_METRICS: &str = "*";

#[derive(Default)]
pub(crate) struct Subscriptions {
    by_name: SortedMap<String, Arc<MetricsSubscription>>,
    /// Rises with each change.
    version: u64,
}

impl Subscriptions {
    pub fn set(&mut self, name: &str, settings: Option<&SettingTexts>) {
        self.version += 1;
        self.by_name.remove(name);
        let Some(settings) = settings.filter(|settings| !settings.is_empty()) else { return };
        match MetricsSubscription::parse(settings) {
            Ok(subscription) => drop(self.by_name.insert(name.to_owned(), Arc::new(subscription))),
            Err(refusal) => tracing::warn!(
                subscription = name,
                error = refusal.message,
                "a subscription to client metrics is ignored; correct it with kafka-client-metrics"
            ),
        }
    }

    pub fn of_client(&self, instance: Uuid, client: &TelemetryClient<'_>) -> ClientSubscription {
        let matches = |subscription: &&Arc<MetricsSubscription>| {
            subscription.patterns.iter().all(|(selector, pattern)| {
                client.attribute(instance, *selector).is_some_and(|text| pattern.matches(&text) == Ok(true))
            })
        };
        ClientSubscription { matching: self.by_name.values().filter(matches).cloned().collect(), version: self.version }
    }

    pub fn is_current(&self, subscription: &ClientSubscription) -> bool {
        subscription.version == self.version
    }
}

/// The union of the subscriptions that match a client.
pub(crate) struct ClientSubscription {
    matching: Vec<Arc<MetricsSubscription>>,
    version: u64,
}

impl ClientSubscription {
    pub fn interval(&self) -> Duration {
        self.matching.iter().map(|subscription| subscription.interval).fold(INTERVAL_MAX, Duration::min)
    }

    pub fn requested_metrics(&self) -> Vec<&str> {
        let prefixes: SortedSet<&str> = self.prefixes().collect();
        if prefixes.contains(ALL_METRICS) { vec![ALL_METRICS] } else { prefixes.into_iter().collect() }
    }

    pub fn includes(&self, metric: &str) -> bool {
        self.prefixes().any(|prefix| prefix == ALL_METRICS || metric.starts_with(prefix))
    }

    /// All nodes compute the same id, so a client can go on with another node, or after a restart. The formula is
    /// Kafka's, but Kafka lists several prefixes in another order.
    pub fn id(&self, instance: Uuid) -> i32 {
        let text = format!("[{}]{}", self.requested_metrics().join(", "), self.interval().as_millis());
        let words = [0, 32, 64, 96].map(|shift| (instance.0 >> shift) as u32);
        words.iter().fold(checksum::crc32c(text.as_bytes()), |id, word| id ^ word).cast_signed()
    }

    fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.matching.iter().flat_map(|subscription| &subscription.metrics).map(String::as_str)
    }
}

//! The settings of replication throttles and of reads from followers, as plain data.

use crate::broker::BrokerSettings;
use crate::java;
use crate::security::classes::SELECTOR_CLASS;
use crate::value::Value;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicationSettings {
    /// In bytes per second, and at least 1. `None` for no limit.
    pub leader_rate: Option<u64>,
    pub follower_rate: Option<u64>,
    /// The length of one quota window, and of all together.
    pub window: Duration,
    pub all_windows: Duration,
    /// Leaders send consumers to a replica in their rack (KIP-392).
    pub selects_by_rack: bool,
}

impl ReplicationSettings {
    pub fn of(broker: &BrokerSettings) -> ReplicationSettings {
        let positive = |name| broker.value(name).and_then(Value::as_integer).map_or(1, i64::unsigned_abs);
        // As in Kafka, the rates are only dynamic settings.
        let rate = |name: &str| {
            let text = broker.own().get(name).or_else(|| broker.cluster_defaults().get(name))?;
            let rate: i64 = java::trim(text).parse().ok()?;
            (rate < i64::MAX).then_some(rate.max(1).unsigned_abs())
        };
        let window_seconds = positive("replication.quota.window.size.seconds");
        ReplicationSettings {
            leader_rate: rate("leader.replication.throttled.rate"),
            follower_rate: rate("follower.replication.throttled.rate"),
            window: Duration::from_secs(window_seconds),
            all_windows: Duration::from_secs(window_seconds * positive("replication.quota.window.num")),
            selects_by_rack: broker.text(SELECTOR_CLASS).is_some_and(|class| !class.is_empty()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeConfig;

    #[test]
    fn only_the_rack_aware_selector_is_accepted() {
        let with = |class: &str| NodeConfig::laptop(&[format!("{SELECTOR_CLASS}={class}")]);
        let config = with("org.apache.kafka.common.replica.RackAwareReplicaSelector").unwrap();
        assert!(ReplicationSettings::of(&config.broker).selects_by_rack);
        let refusal = with("com.example.Selector").unwrap_err().to_string();
        assert!(refusal.contains("cannot load com.example.Selector"), "{refusal}");
    }
}

//! The replicas of the internal topics on a node that has started without peers. Other brokers may join it at any time.

use crate::input::item::{Item, kafka_item};
use crate::input::tier_names::REPLICATION_FACTOR;
use crate::value::SettingTexts;

/// Kafka's default.
const REPLICAS_MAX: usize = 3;
const FACTORS: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
];
const MIN_ISRS: [&str; 2] = ["transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr"];

/// The settings that the user has left at their defaults.
#[derive(Clone, Default)]
pub(crate) struct UnsetReplicas(Vec<&'static str>);

impl UnsetReplicas {
    pub(crate) fn of(items: &[Item]) -> UnsetReplicas {
        UnsetReplicas(FACTORS.into_iter().chain(MIN_ISRS).filter(|name| kafka_item(items, name).is_none()).collect())
    }

    /// Sets them to what so many brokers can hold. One replica of several may fail.
    pub(crate) fn fit(&self, texts: &mut SettingTexts, brokers: usize) {
        let replicas = brokers.clamp(1, REPLICAS_MAX);
        let min_isr = (replicas - 1).max(1);
        for name in &self.0 {
            let number = if FACTORS.contains(name) { replicas } else { min_isr };
            texts.insert((*name).to_owned(), number.to_string());
        }
        texts.entry(REPLICATION_FACTOR.to_owned()).or_insert(replicas.to_string());
    }
}

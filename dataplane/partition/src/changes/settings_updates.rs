//! Resolves the settings of topics. When the settings of the broker change, those of all topics are resolved again,
//! some in each turn.

use crate::effects::{Context, Effects, Timer};
use crate::partition_table::PartitionTable;
use crate::replica::topic_config::TopicConfig;
use crate::tokens::PartitionToken;
use base::Monotonic;
use settings::{BrokerSettings, SettingTexts, TopicSettings};

/// Partitions whose settings are resolved in one turn. Each takes some microseconds.
const UPDATES_PER_TURN: usize = 8;

pub(crate) struct SettingsUpdates {
    broker: BrokerSettings,
    /// The settings of a topic that sets nothing itself.
    defaults: TopicSettings,
    /// Partitions that may have settings from before the last change.
    outdated: Vec<PartitionToken>,
    /// The most bytes that one compressed batch may inflate to.
    inflate_max: usize,
}

impl SettingsUpdates {
    pub(crate) fn new(broker: BrokerSettings, inflate_max: usize) -> SettingsUpdates {
        let defaults = TopicSettings::resolve(&SettingTexts::new(), &broker);
        SettingsUpdates { broker, defaults, outdated: Vec::new(), inflate_max }
    }

    pub(crate) fn broker(&self) -> &BrokerSettings {
        &self.broker
    }

    pub(crate) fn topic_config(&self, topic: &str, overrides: SettingTexts) -> TopicConfig {
        let settings = self.resolve(&overrides);
        TopicConfig::new(topic, overrides, settings, self.inflate_max)
    }

    pub(crate) fn set_broker(&mut self, broker: BrokerSettings, table: &PartitionTable, effects: &mut Effects) {
        self.defaults = TopicSettings::resolve(&SettingTexts::new(), &broker);
        self.broker = broker;
        if self.outdated.is_empty() {
            effects.set_timer(Monotonic::ZERO, Timer::UpdateSettings);
        }
        self.outdated = table.tokens();
    }

    /// Resolves the settings of some partitions.
    pub(crate) fn update_some(&mut self, context: &mut Context<'_>, table: &mut PartitionTable) {
        for token in self.outdated.split_off(self.outdated.len().saturating_sub(UPDATES_PER_TURN)) {
            if let Some(partition) = table.get_mut(token) {
                let settings = self.resolve(partition.replica.config().overrides());
                partition.replica.update_settings(context.store, settings);
            }
        }
        if !self.outdated.is_empty() {
            context.effects.set_timer_for_next_turn(context.now, Timer::UpdateSettings);
        }
    }

    /// Most topics set nothing. Copying the defaults is cheaper than resolving all settings.
    fn resolve(&self, overrides: &SettingTexts) -> TopicSettings {
        if overrides.is_empty() { self.defaults.clone() } else { TopicSettings::resolve(overrides, &self.broker) }
    }
}

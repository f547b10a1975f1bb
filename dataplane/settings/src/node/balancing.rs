//! The settings with which the active controller balances by itself. Kafka lacks them.

use crate::broker::BrokerSettings;
use crate::catalog::Catalog;
use base::SortedSet;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceSettings {
    pub is_automatic: bool,
    /// A broker that is fenced for this long loses its replicas.
    pub absence: Duration,
    /// Bytes per second.
    pub throttle: u64,
    /// The brokers that have got their share. The controller stores them, so that the next one knows which are new.
    pub balanced_brokers: SortedSet<i32>,
}

impl BalanceSettings {
    pub const BALANCED_BROKERS: &str = "balance.brokers";

    pub fn of(broker: &BrokerSettings) -> BalanceSettings {
        let value = |name: &str| {
            let setting = Catalog::get().find_plugin(name).expect("the table has the setting");
            broker.merged().get(name).and_then(|text| setting.parse(text).ok()).unwrap_or(setting.default_value())
        };
        let number = |name: &str| value(name).as_integer().expect("the setting is a number") as u64;
        let brokers = broker.cluster_defaults().get(Self::BALANCED_BROKERS).map_or("", String::as_str);
        BalanceSettings {
            is_automatic: value("balance.auto").as_boolean() == Some(true),
            absence: Duration::from_millis(number("balance.absence.ms")),
            throttle: number("balance.throttle.bytes"),
            balanced_brokers: brokers.split(',').filter_map(|id| id.trim().parse().ok()).collect(),
        }
    }
}

//! A number that a group may set for itself, with the broker's default and the broker's bounds for it.

use crate::broker::BrokerSettings;
use crate::catalog::{Catalog, Setting};
use crate::kind::Scope;
use crate::value::Value;
use std::time::Duration;

/// Looks up a stored setting of one group by its name.
pub(super) type StoredSettings<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct GroupNumber {
    setting: &'static Setting,
    default: i64,
    min: i64,
    max: i64,
}

impl GroupNumber {
    /// The default of `streams.X` is `group.streams.X`. Its bounds are `group.streams.min.X` and `group.streams.max.X`,
    /// where Kafka has them. The name of a bound leaves out a leading `num.` of X.
    pub(super) fn of(broker: &BrokerSettings, name: &str) -> GroupNumber {
        let (protocol, what) = name.split_once('.').expect("the name begins with a protocol");
        let what = what.trim_start_matches("num.");
        let bound = |which: &str| broker.value(&format!("group.{protocol}.{which}.{what}")).and_then(Value::as_integer);
        let number = GroupNumber {
            setting: Catalog::get().find(Scope::Group, name).expect("the table has this setting"),
            default: broker_number(broker, &format!("group.{name}")),
            min: bound("min").unwrap_or(0),
            max: bound("max").unwrap_or(i64::MAX),
        };
        debug_assert!((number.min..=number.max).contains(&number.default), "a broker's settings are consistent");
        number
    }

    /// The bounds may have changed since the group's value was stored. As in Kafka, the nearest bound then applies.
    pub(super) fn integer(&self, own: StoredSettings<'_>) -> i64 {
        let stored = own(self.setting.name).and_then(|text| self.setting.parse(&text).ok()?.as_integer());
        stored.map_or(self.default, |value| value.clamp(self.min, self.max))
    }

    pub(super) fn count(&self, own: StoredSettings<'_>) -> u32 {
        u32::try_from(self.integer(own)).expect("a count is an INT that is not negative")
    }

    pub(super) fn duration(&self, own: StoredSettings<'_>) -> Duration {
        Duration::from_millis(self.integer(own).unsigned_abs())
    }
}

pub(super) fn broker_number(broker: &BrokerSettings, name: &str) -> i64 {
    broker.value(name).and_then(Value::as_integer).expect("the table gives this setting its type and a default")
}

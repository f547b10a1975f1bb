//! The assignors that Pollux has. Kafka's settings name an assignor by its short name or by its Java class.

use crate::broker::BrokerSettings;

/// A broker setting that lists assignors.
pub(crate) struct AssignorList {
    setting: &'static str,
    /// The short name and the class of each assignor, in the order of the setting's default.
    built_in: &'static [(&'static str, &'static str)],
}

pub(crate) const CONSUMER_ASSIGNORS: AssignorList = AssignorList {
    setting: "group.consumer.assignors",
    built_in: &[
        ("uniform", "org.apache.kafka.coordinator.group.assignor.UniformAssignor"),
        ("range", "org.apache.kafka.coordinator.group.assignor.RangeAssignor"),
    ],
};

pub(crate) const STREAMS_ASSIGNORS: AssignorList = AssignorList {
    setting: "group.streams.assignors",
    built_in: &[("sticky", "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor")],
};

pub(crate) const SHARE_ASSIGNORS: AssignorList = AssignorList {
    setting: "group.share.assignors",
    built_in: &[("simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor")],
};

impl AssignorList {
    pub(crate) fn setting(&self) -> &'static str {
        self.setting
    }

    /// The short names in the configured order. If the list names none that Pollux has, the default applies.
    pub(crate) fn in_effect(&self, broker: &BrokerSettings) -> Vec<&'static str> {
        let mut names = Vec::new();
        for name in broker.list(self.setting).iter().filter_map(|entry| self.short_name(entry)) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        if names.is_empty() {
            names.extend(self.built_in.iter().map(|(name, _)| name));
        }
        names
    }

    /// The entries that name no assignor of Pollux.
    pub(crate) fn foreign<'a>(&self, broker: &'a BrokerSettings) -> Vec<&'a str> {
        let entries = broker.list(self.setting).iter().map(String::as_str);
        entries.filter(|entry| self.short_name(entry).is_none()).collect()
    }

    fn short_name(&self, entry: &str) -> Option<&'static str> {
        self.built_in.iter().find(|(name, class)| entry == *name || entry == *class).map(|(name, _)| *name)
    }
}

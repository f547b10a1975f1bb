//! What the brokers of the cluster have configured, and the defaults that follow from that for a topic.

use crate::format::point::SettingValues;
use admin_client::{SettingEntry, SettingsOwner, describe_settings};
use base::SortedMap;
use client::{ClientResult, Cluster};
use settings::{Catalog, Scope};

const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// The settings of each running broker, by name.
pub(super) struct Brokers(Vec<SortedMap<String, SettingEntry>>);

/// The values that each broker will have.
pub(super) struct Defaults(Vec<SettingValues>);

impl Brokers {
    pub fn read(cluster: &mut Cluster) -> ClientResult<Brokers> {
        let mut all = Vec::new();
        for broker in cluster.metadata(Some(&[]))?.brokers {
            let entries = describe_settings(cluster, SettingsOwner::Node(broker.id))?;
            all.push(entries.into_iter().map(|entry| (entry.name.clone(), entry)).collect());
        }
        Ok(Brokers(all))
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// What an operator has set under this name or a synonym, such as `log.retention.hours` for `log.retention.ms`.
    pub fn configured(&self, name: &str) -> Option<&SettingEntry> {
        let synonyms = Catalog::get().find(Scope::Broker, name).into_iter().flat_map(|setting| &setting.synonyms);
        let mut names = std::iter::once(name).chain(synonyms.map(|synonym| -> &str { synonym.name }));
        names.find_map(|name| self.0.iter().filter_map(|broker| broker.get(name)).find(|it| it.source != "default"))
    }

    /// Whether a topic without ACLs may be open to all users. A broker may hide the value, but not that it is set.
    pub fn may_allow_everyone(&self) -> bool {
        let mut entries = self.0.iter().filter_map(|broker| broker.get(ALLOW_EVERYONE));
        entries.any(|it| it.source != "default" && it.value.as_ref().is_none_or(|it| it.eq_ignore_ascii_case("true")))
    }

    /// `added` are the settings that the restore gives to all brokers.
    pub fn with(&self, added: &[(String, String)]) -> Defaults {
        let values = self.0.iter().map(|broker| {
            let own = broker.values().filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)));
            own.chain(added.iter().cloned()).collect()
        });
        Defaults(values.collect())
    }
}

impl Defaults {
    /// Whether a topic that does not set this has this value on each broker.
    pub fn give(&self, name: &str, value: &str) -> bool {
        let Some(setting) = Catalog::get().find(Scope::Topic, name) else { return false };
        let Ok(wanted) = setting.parse(value) else { return false };
        self.0.iter().all(|broker| {
            let Some((text, factor)) = setting.synonyms.iter().find_map(|it| Some((broker.get(it.name)?, it.factor)))
            else {
                return setting.default_value() == wanted;
            };
            let text = match text.parse::<i64>() {
                Ok(number) if number > 0 => number.saturating_mul(factor).to_string(),
                _ => text.clone(),
            };
            setting.parse(&text).is_ok_and(|found| found == wanted)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_counts_only_if_each_broker_has_it() {
        let broker = |name: &str, value: &str| SettingValues::from([(name.to_owned(), value.to_owned())]);
        let day = Defaults(vec![broker("log.retention.hours", "24"), broker("log.retention.ms", "86400000")]);
        assert!(day.give("retention.ms", "86400000") && !day.give("retention.ms", "24"));
        let mixed = Defaults(vec![broker("log.retention.hours", "-1"), broker("log.retention.ms", "5")]);
        assert!(!mixed.give("retention.ms", "-1") && !mixed.give("retention.ms", "5"));
        assert!(mixed.give("min.cleanable.dirty.ratio", "0.50") && !mixed.give("cleanup.policy", "compact"));
    }
}

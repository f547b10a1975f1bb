//! The catalog of all settings of Kafka 4.4 and a few of Pollux, which is read once from the files in `table/`.

use crate::check::Check;
use crate::kind::{ConfigType, Importance, Mutability, Scope};
use crate::value::{InvalidSetting, Value};
use std::sync::LazyLock;

static CATALOG: LazyLock<Catalog> = LazyLock::new(Catalog::decode);

/// The value of a setting that is not set.
#[derive(Clone, PartialEq, Debug)]
pub enum DefaultValue {
    /// The setting is required.
    Required,
    Value(Value),
}

/// Another setting that gives the value if this one is not set. `factor` converts its value into milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Synonym {
    pub name: &'static str,
    pub factor: i64,
}

#[derive(Clone, PartialEq, Debug)]
pub struct Setting {
    pub name: &'static str,
    pub scope: Scope,
    pub kind: ConfigType,
    pub importance: Importance,
    pub mutability: Mutability,
    /// DescribeConfigs lists the setting only if it is set.
    pub internal: bool,
    /// Kafka does not know the setting, so no tool may copy it. A response has it only if the request names it, and
    /// AlterConfigs keeps it unless the request names it.
    pub only_by_name: bool,
    /// The setting can be changed dynamically only with the prefix `listener.name.NAME.`.
    pub listener_only: bool,
    /// The setting may be set for one listener in the defaults of the cluster.
    pub listener_cluster_wide: bool,
    /// The setting is the end of a name like `listener.name.NAME.MECHANISM.SETTING`.
    pub mechanism: bool,
    pub default: DefaultValue,
    /// The default as Kafka prints it. None for null and for a required setting.
    pub default_text: Option<&'static str>,
    pub check: Check,
    /// For a topic setting, the broker settings that it inherits, in their order. For a group setting, the broker
    /// setting with its default. For a broker setting, all settings with the same meaning, including itself.
    pub synonyms: Vec<Synonym>,
}

impl Setting {
    /// Parses and checks a value.
    pub fn parse(&self, raw: &str) -> Result<Value, InvalidSetting> {
        let mut value = Value::parse(self.name, raw, self.kind)?;
        if let (true, Value::List(entries)) = (self.check.removes_duplicates(), &mut value) {
            let all = std::mem::take(entries);
            for entry in all {
                if !entries.contains(&entry) {
                    entries.push(entry);
                }
            }
        }
        self.check.ensure(self.name, &value)?;
        Ok(value)
    }

    pub fn default_value(&self) -> Value {
        match &self.default {
            DefaultValue::Required => Value::Null,
            DefaultValue::Value(value) => value.clone(),
        }
    }

    /// Why Pollux accepts only the default. None if it accepts other values too.
    pub fn refusal(&self) -> Option<&'static str> {
        match self.name {
            "alter.config.policy.class.name" | "create.topic.policy.class.name" => {
                Some("a Java class cannot be loaded; the settings topic.policy.* replace the usual policies")
            }
            "client.quota.callback.class" | "security.providers" => Some("a Java class cannot be loaded"),
            name if name.starts_with("unstable.") => Some("no unstable version of an API or feature exists here"),
            _ => None,
        }
    }
}

/// All settings, sorted by scope and name.
pub struct Catalog {
    broker: Vec<Setting>,
    /// Quotas of replication. They are dynamic settings of a broker, and cannot be in its file.
    broker_quotas: Vec<Setting>,
    /// Settings of a broker's file that its authorizer and its providers read. DescribeConfigs takes them as unknown.
    /// Also Pollux's `ssl.crl.location`, and the dynamic settings of its balancing and topic policy.
    plugins: Vec<Setting>,
    topic: Vec<Setting>,
    group: Vec<Setting>,
    client_metrics: Vec<Setting>,
}

impl Catalog {
    pub fn get() -> &'static Catalog {
        &CATALOG
    }

    /// The settings of a scope, sorted by name.
    pub fn settings(&self, scope: Scope) -> &[Setting] {
        match scope {
            Scope::Broker => &self.broker,
            Scope::Topic => &self.topic,
            Scope::Group => &self.group,
            Scope::ClientMetrics => &self.client_metrics,
        }
    }

    pub fn broker_quotas(&self) -> &[Setting] {
        &self.broker_quotas
    }

    pub fn plugins(&self) -> &[Setting] {
        &self.plugins
    }

    /// The table has `NAME` in place of the name of a provider.
    pub(crate) fn find_plugin(&self, name: &str) -> Option<&Setting> {
        self.plugins.iter().find(|setting| match setting.name.split_once("NAME") {
            Some((prefix, suffix)) => name.strip_prefix(prefix).is_some_and(|rest| rest.ends_with(suffix)),
            None => setting.name == name,
        })
    }

    pub fn find(&self, scope: Scope, name: &str) -> Option<&Setting> {
        self.position(scope, name).map(|at| &self.settings(scope)[at])
    }

    pub(crate) fn position(&self, scope: Scope, name: &str) -> Option<usize> {
        self.settings(scope).binary_search_by(|setting| setting.name.cmp(name)).ok()
    }

    /// A dynamic setting that a broker lists only while it is set.
    pub(crate) fn find_unlisted(&self, name: &str) -> Option<&Setting> {
        let mut unlisted = self.broker_quotas.iter().chain(&self.plugins);
        unlisted.find(|setting| setting.name == name && setting.mutability != Mutability::ReadOnly)
    }

    /// Finds a dynamic setting of a broker by the name in a request, which may have the prefix of a listener.
    pub fn find_broker_dynamic(&self, name: &str) -> Option<&Setting> {
        let plain = |name: &str| self.find(Scope::Broker, name).or_else(|| self.find_unlisted(name));
        plain(name).or_else(|| plain(self.listener_base(name)?))
    }

    /// The name without the prefix `listener.name.NAME.`, and without a mechanism.
    pub(crate) fn listener_base<'a>(&self, name: &'a str) -> Option<&'a str> {
        let base = listener_suffix(name)?;
        let mechanism = self.broker.iter().find(|setting| setting.mechanism && base.ends_with(setting.name));
        Some(mechanism.map_or(base, |setting| &base[base.len() - setting.name.len()..]))
    }

    fn decode() -> Catalog {
        let mut broker = decode(Scope::Broker, include_str!("../table/broker.txt"));
        let quotas: Vec<bool> = broker.iter().map(|(flags, _)| flags.contains('q')).collect();
        let mut quota = quotas.iter();
        let broker_quotas =
            broker.extract_if(.., |_| *quota.next().unwrap_or(&false)).map(|(_, setting)| setting).collect();
        let plain = |decoded: Vec<(&str, Setting)>| {
            let mut settings: Vec<Setting> = decoded.into_iter().map(|(_, setting)| setting).collect();
            settings.sort_by_key(|setting| setting.name);
            settings
        };
        let mut topic = decode(Scope::Topic, include_str!("../table/topic.txt"));
        topic.extend(decode(Scope::Topic, include_str!("../table/pollux_topic.txt")));
        Catalog {
            broker: plain(broker),
            broker_quotas,
            plugins: plain(decode(Scope::Broker, include_str!("../table/plugins.txt"))),
            topic: plain(topic),
            group: plain(decode(Scope::Group, include_str!("../table/group.txt"))),
            client_metrics: plain(decode(Scope::ClientMetrics, include_str!("../table/client_metrics.txt"))),
        }
    }
}

/// The rest of a name after `listener.name.NAME.`. None if the name has no such prefix.
pub(crate) fn listener_suffix(name: &str) -> Option<&str> {
    name.strip_prefix("listener.name.")?.split_once('.').map(|(_, base)| base)
}

/// Reads the tables, which are part of the program. Any test would find a line that cannot be read, so an error is a
/// panic.
fn decode(scope: Scope, table: &'static str) -> Vec<(&'static str, Setting)> {
    let one =
        |line: &'static str| decode_line(scope, line).unwrap_or_else(|| panic!("bad line in a settings table: {line}"));
    table.lines().map(one).collect()
}

fn decode_line(scope: Scope, line: &'static str) -> Option<(&'static str, Setting)> {
    let fields: Vec<&'static str> = line.split('|').collect();
    let &[name, kind, importance, flags, default, check, synonyms] = fields.as_slice() else {
        return None;
    };
    let kind = ConfigType::named(kind)?;
    let default_text = default.strip_prefix('=');
    let default = match default_text {
        Some(text) => DefaultValue::Value(Value::parse(name, text, kind).ok()?),
        None if default == "~" => DefaultValue::Value(Value::Null),
        None => DefaultValue::Required,
    };
    let mutability = match scope {
        Scope::Broker if flags.contains(['c', 'q']) => Mutability::ClusterWide,
        Scope::Broker if flags.contains('b') => Mutability::PerBroker,
        Scope::Broker => Mutability::ReadOnly,
        _ => Mutability::ClusterWide,
    };
    let setting = Setting {
        name,
        scope,
        kind,
        importance: Importance::named(importance)?,
        mutability,
        internal: flags.contains('i'),
        only_by_name: flags.contains('n'),
        listener_only: flags.contains('s'),
        listener_cluster_wide: flags.contains('k'),
        mechanism: flags.contains('m'),
        default,
        default_text,
        check: Check::decode(check)?,
        synonyms: synonyms.split(',').filter(|text| !text.is_empty()).map(decode_synonym).collect(),
    };
    Some((flags, setting))
}

fn decode_synonym(text: &'static str) -> Synonym {
    let (name, factor) = text.split_once('*').unwrap_or((text, "1"));
    Synonym { name, factor: factor.parse().unwrap_or(1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_kafkas() {
        let catalog = Catalog::get();
        assert_eq!(catalog.settings(Scope::Broker).len(), 379);
        assert_eq!(catalog.settings(Scope::Topic).iter().filter(|setting| !setting.only_by_name).count(), 38);
        assert_eq!(catalog.settings(Scope::Group).len(), 27);
        assert_eq!(catalog.settings(Scope::ClientMetrics).len(), 3);
        assert_eq!(catalog.broker_quotas().len(), 3);
    }

    #[test]
    fn lookups() {
        let catalog = Catalog::get();
        let setting = catalog.find(Scope::Topic, "segment.ms").unwrap();
        assert_eq!(setting.synonyms[1], Synonym { name: "log.roll.hours", factor: 3_600_000 });
        assert!(catalog.find(Scope::Topic, "num.partitions").is_none());
        let keystore = catalog.find_broker_dynamic("listener.name.x.ssl.keystore.password").unwrap();
        assert_eq!(keystore.name, "ssl.keystore.password");
        let jaas = catalog.find_broker_dynamic("listener.name.x.plain.sasl.jaas.config").unwrap();
        assert_eq!(jaas.name, "sasl.jaas.config");
        assert!(catalog.find_broker_dynamic("leader.replication.throttled.rate").is_some());
    }

    #[test]
    fn every_default_passes_its_own_check() {
        let catalog = Catalog::get();
        for setting in Scope::ALL.into_iter().flat_map(|scope| catalog.settings(scope)) {
            if let Some(text) = setting.default_text {
                let value = setting.parse(text).unwrap_or_else(|error| panic!("{}: {error}", setting.name));
                assert_eq!(value.text().as_deref(), Some(text), "{}", setting.name);
            }
        }
    }

    #[test]
    fn every_synonym_exists() {
        let catalog = Catalog::get();
        for setting in Scope::ALL.into_iter().flat_map(|scope| catalog.settings(scope)) {
            for synonym in &setting.synonyms {
                assert!(catalog.find(Scope::Broker, synonym.name).is_some(), "{}: {}", setting.name, synonym.name);
            }
        }
    }
}

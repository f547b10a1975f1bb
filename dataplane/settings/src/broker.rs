//! The settings of one broker. They come from three layers: its file, the dynamic defaults of the cluster, and its own
//! dynamic settings. Later layers win.

use crate::broker_values::{BrokerValues, MOVE_RATE};
use crate::catalog::{Catalog, DefaultValue, Setting, listener_suffix};
use crate::consistency::{connections_per_ip, ensure_consistent, ensure_filled_in};
use crate::kind::{Mutability, Scope};
use crate::node::cluster::ClusterSettings;
use crate::node::internal_replicas::UnsetReplicas;
use crate::node::options::NodeOptions;
use crate::node::refill::Refill;
use crate::security::authorizer::AuthorizerSettings;
use crate::security::dynamic::{ensure_permitted, provided_passwords};
use crate::security::java_options::JavaOptions;
use crate::security::names::is_secret_setting;
use crate::security::properties::SecurityProperties;
use crate::security::protocol::SecurityProtocol;
use crate::security::providers::ConfigProviders;
use crate::topic_defaults::{inheriting_settings, topic_defaults};
use crate::value::{IgnoredSetting, InvalidSetting, SettingTexts, Value};
use crate::values_by_name::ValuesByName;
use base::NodeId;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// An immutable snapshot. Clones share it.
#[derive(Clone)]
pub struct BrokerSettings {
    inner: Arc<Inner>,
    /// Topic settings that would inherit a stored value of the broker, if that value were valid.
    invalid_topic_defaults: Arc<[&'static str]>,
}

/// What the node's own configuration gives. It does not change while the node runs.
#[derive(Clone, Default)]
struct Static {
    texts: SettingTexts,
    providers: ConfigProviders,
    java: JavaOptions,
    client_telemetry: bool,
    /// `None` means `auto`.
    fast_failover: Option<bool>,
    refill: Refill,
    unset_replicas: UnsetReplicas,
}

struct Inner {
    file: Arc<Static>,
    cluster: SettingTexts,
    own: SettingTexts,
    /// All layers merged.
    merged: SettingTexts,
    /// The values of the dynamic passwords that have placeholders.
    provided: SettingTexts,
    /// By position in the catalog.
    values: Vec<Value>,
    typed: BrokerValues,
    /// The values that topics inherit, by position in the catalog.
    topic_defaults: Vec<Value>,
}

impl fmt::Debug for BrokerSettings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self
            .inner
            .merged
            .iter()
            .map(|(name, value)| (name, if is_secret_setting(name) { "[hidden]" } else { value }));
        out.debug_map().entries(shown).finish()
    }
}

impl BrokerSettings {
    /// Reads the settings of a broker's file. As in Kafka, each value is parsed and checked, and then the rules between
    /// values.
    pub fn from_file(file: &SettingTexts) -> Result<BrokerSettings, InvalidSetting> {
        ensure_filled_in(file)?;
        let mut texts = file.clone();
        populate_node_id(&mut texts);
        let file = Arc::new(Static { texts, ..Static::default() });
        BrokerSettings::build(file, SettingTexts::new(), SettingTexts::new(), Capped::No)
    }

    /// The same file, with the places from which the node takes secrets, and with what stands in for Kafka's plugins.
    pub(crate) fn for_node(
        &self,
        providers: ConfigProviders,
        java: JavaOptions,
        node: &NodeOptions,
        refill: Refill,
        unset_replicas: UnsetReplicas,
    ) -> BrokerSettings {
        let NodeOptions { client_telemetry, fast_failover, .. } = *node;
        let file = Arc::new(Static {
            texts: self.file().clone(),
            providers,
            java,
            client_telemetry,
            fast_failover,
            refill,
            unset_replicas,
        });
        BrokerSettings::build(file, SettingTexts::new(), SettingTexts::new(), Capped::No).expect("the file was checked")
    }

    /// The settings with which to create an internal topic in a cluster of so many brokers. The defaults of a node without
    /// peers rise to Kafka's as brokers join it.
    pub fn for_brokers(&self, brokers: usize) -> BrokerSettings {
        if brokers <= 1 || self.cluster().has_peers {
            return self.clone();
        }
        let mut file = Static::clone(&self.inner.file);
        file.unset_replicas.fit(&mut file.texts, brokers);
        BrokerSettings::build(Arc::new(file), self.cluster_defaults().clone(), self.own().clone(), Capped::Yes)
            .unwrap_or_else(|_| self.clone())
    }

    /// The same file with other dynamic settings. Invalid or contradictory ones are left out, and returned.
    /// Reads the files that placeholders in dynamic passwords name.
    pub fn with_dynamic(&self, cluster: &SettingTexts, own: &SettingTexts) -> (BrokerSettings, Vec<IgnoredSetting>) {
        let mut ignored = Vec::new();
        let cluster = obeyed(cluster, Layer::Cluster, &mut ignored);
        let own = obeyed(own, Layer::Own, &mut ignored);
        let whole = BrokerSettings::build(self.inner.file.clone(), cluster.clone(), own.clone(), Capped::Yes);
        let mut settings = whole.unwrap_or_else(|_| self.with_consistent(&cluster, &own, &mut ignored));
        // A valid value of the broker itself hides an invalid one of the cluster.
        let in_effect = |one: &&IgnoredSetting| !settings.own().contains_key(&one.name);
        settings.invalid_topic_defaults = inheriting_settings(ignored.iter().filter(in_effect));
        settings.provide_passwords(&mut ignored);
        (settings, ignored)
    }

    /// Only the settings of one broker can have passwords.
    fn provide_passwords(&mut self, failures: &mut Vec<IgnoredSetting>) {
        let inner = Arc::get_mut(&mut self.inner).expect("these settings were just built");
        inner.provided = provided_passwords(&inner.own, &inner.file.providers, failures);
    }

    /// The file with as many of the dynamic settings as fit together. They are added one by one. Refused ones are tried
    /// again after the others, because two settings may be valid only together.
    fn with_consistent(
        &self,
        cluster: &SettingTexts,
        own: &SettingTexts,
        ignored: &mut Vec<IgnoredSetting>,
    ) -> BrokerSettings {
        let build = |cluster, own| BrokerSettings::build(self.inner.file.clone(), cluster, own, Capped::Yes);
        let mut settings = build(SettingTexts::new(), SettingTexts::new()).expect("the file was checked at the start");
        // A value of the broker itself hides the value of the cluster, which then need not be valid.
        let own = own.iter().map(|(name, value)| (Layer::Own, name, value));
        let cluster = cluster.iter().map(|(name, value)| (Layer::Cluster, name, value));
        let mut left: Vec<(Layer, &String, &String)> = own.chain(cluster).collect();
        loop {
            let (before, mut refused) = (left.len(), Vec::new());
            left.retain(|(layer, name, value)| {
                let (mut cluster, mut own) = (settings.cluster_defaults().clone(), settings.own().clone());
                let texts = if *layer == Layer::Own { &mut own } else { &mut cluster };
                texts.insert((*name).clone(), (*value).clone());
                match build(cluster, own) {
                    Ok(larger) => {
                        settings = larger;
                        false
                    }
                    Err(error) => {
                        refused.push(IgnoredSetting { name: (*name).clone(), why: error.0 });
                        true
                    }
                }
            });
            if left.len() == before {
                ignored.extend(refused);
                return settings;
            }
        }
    }

    /// As `with_dynamic`, but an invalid combination is an error, and no value is adjusted. For the check of a change.
    pub(crate) fn tried_with(
        &self,
        cluster: SettingTexts,
        own: SettingTexts,
    ) -> Result<BrokerSettings, InvalidSetting> {
        let mut tried = BrokerSettings::build(self.inner.file.clone(), cluster, own, Capped::No)?;
        let mut failures = Vec::new();
        tried.provide_passwords(&mut failures);
        failures.pop().map_or(Ok(tried), |failure| Err(InvalidSetting(failure.why)))
    }

    fn build(
        file: Arc<Static>,
        cluster: SettingTexts,
        own: SettingTexts,
        capped: Capped,
    ) -> Result<BrokerSettings, InvalidSetting> {
        for (name, text) in cluster.iter().chain(&own) {
            ensure_permitted(name, text, &file.texts, &file.providers).map_err(InvalidSetting)?;
        }
        let mut merged = file.texts.clone();
        overlay(&mut merged, &cluster);
        overlay(&mut merged, &own);
        if capped == Capped::Yes {
            clamp_assignment_intervals(&mut merged);
        }
        let catalog = Catalog::get();
        let parse = |setting: &Setting| match (merged.get(setting.name), &setting.default) {
            (Some(text), _) => setting.parse(text),
            (None, DefaultValue::Value(value)) => Ok(value.clone()),
            (None, DefaultValue::Required) => Err(InvalidSetting(format!(
                "Missing required configuration \"{}\" which has no default value.",
                setting.name
            ))),
        };
        let values =
            catalog.settings(Scope::Broker).iter().map(parse).collect::<Result<Vec<Value>, InvalidSetting>>()?;
        let find = |name: &str| catalog.position(Scope::Broker, name).map_or(&Value::Null, |at| &values[at]);
        ensure_consistent(&find, &merged)?;
        // As in Kafka, the rate is only a dynamic setting.
        let move_rate = own.get(MOVE_RATE).or(cluster.get(MOVE_RATE));
        let move_rate = move_rate.and_then(|text| catalog.find_unlisted(MOVE_RATE)?.parse(text).ok());
        let move_rate = move_rate.unwrap_or(Value::Long(i64::MAX));
        let typed = BrokerValues::from_values(&|name| if name == MOVE_RATE { &move_rate } else { find(name) });
        let topic_defaults = topic_defaults(&find);
        let inner = Inner { file, cluster, own, merged, provided: SettingTexts::new(), values, typed, topic_defaults };
        Ok(BrokerSettings { inner: Arc::new(inner), invalid_topic_defaults: Arc::default() })
    }

    /// The effective value of a broker setting. None if the name does not exist.
    pub fn value(&self, name: &str) -> Option<&Value> {
        self.by_name().value(name)
    }

    /// The effective value of a broker setting that is a list. Empty for other types.
    pub fn list(&self, name: &str) -> &[String] {
        self.by_name().list(name)
    }

    /// The effective value of a broker setting that is a text. None for null and for other types.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.by_name().text(name)
    }

    /// Whether `cordoned.log.dirs` keeps new replicas off the drive with this name. Each entry is one of `log.dirs`,
    /// so any entry cordons a node that has one drive.
    pub fn is_drive_cordoned(&self, name: &str) -> bool {
        let has_one_drive = self.list("log.dirs").len() <= 1;
        let names_it = |entry: &String| has_one_drive || entry == "*" || Path::new(entry) == Path::new(name);
        self.list("cordoned.log.dirs").iter().any(names_it)
    }

    /// So long after a drive has failed, its replicas are filled again on the other drives. None means never.
    pub fn refill_after(&self) -> Option<Duration> {
        self.inner.file.refill.after
    }

    /// The most bytes in a second with which the node fills the replicas of failed drives again.
    pub fn refill_rate(&self) -> u64 {
        self.inner.file.refill.rate
    }

    /// Pollux's setting `client_telemetry`. It stands in for a receiver plugin in Kafka's `metric.reporters`.
    pub fn receives_telemetry(&self) -> bool {
        self.inner.file.client_telemetry
    }

    /// Whether the node takes early steps (`fast_failover`). With `auto`, a timeout above Kafka's default switches them off.
    pub fn has_fast_failover(&self) -> bool {
        let values = self.typed();
        let has_longer_timeout = values.broker_session_timeout_ms > 9_000
            || values.controller_quorum_fetch_timeout_ms > 2_000
            || values.replica_lag_time_max_ms > 30_000;
        self.inner.file.fast_failover.unwrap_or(!has_longer_timeout)
    }

    pub(crate) fn by_name(&self) -> ValuesByName<'_> {
        ValuesByName(&self.inner.values)
    }

    /// The node's place in its cluster. Each call parses the settings.
    pub fn cluster(&self) -> ClusterSettings {
        ClusterSettings::read(NodeId(self.typed().node_id), self.by_name())
    }

    /// Only the file counts. A node does not start if a listener that it uses has no protocol there.
    pub fn security_protocol(&self, listener: &str) -> SecurityProtocol {
        SecurityProtocol::of_listener(self.file(), listener).unwrap_or_default()
    }

    /// The settings for TLS and SASL on a listener, also for this node's connections to that listener of other nodes.
    pub fn security_properties(&self, listener: &str) -> SecurityProperties {
        let java = self.inner.file.java.clone();
        let texts = self.merged().iter().chain(&self.inner.provided);
        SecurityProperties::of_listener(listener, self.security_protocol(listener), texts, java)
    }

    /// None if every client may do everything. Only the file counts.
    pub fn authorizer(&self) -> Option<AuthorizerSettings> {
        AuthorizerSettings::read(self.file())
    }

    pub fn providers(&self) -> &ConfigProviders {
        &self.inner.file.providers
    }

    /// A number that is set for one listener only, under its prefix. None if it is not set.
    pub fn listener_integer(&self, listener: &str, name: &str) -> Option<i64> {
        let text = self.inner.merged.get(&format!("listener.name.{}.{name}", listener.to_lowercase()))?;
        Catalog::get().find(Scope::Broker, name)?.parse(text).ok()?.as_integer()
    }

    /// The connection limits of single addresses that differ from max.connections.per.ip.
    pub fn connections_per_ip(&self) -> Vec<(String, i32)> {
        let overrides = self.text("max.connections.per.ip.overrides").unwrap_or_default();
        connections_per_ip(overrides).unwrap_or_default()
    }

    /// The values that the data plane and the coordinators use all the time.
    pub fn typed(&self) -> &BrokerValues {
        &self.inner.typed
    }

    /// Topic settings that would inherit a stored value of the broker, if that value were valid.
    pub(crate) fn invalid_topic_defaults(&self) -> &[&'static str] {
        &self.invalid_topic_defaults
    }

    pub fn file(&self) -> &SettingTexts {
        &self.inner.file.texts
    }

    /// The dynamic defaults of the cluster, without invalid ones.
    pub fn cluster_defaults(&self) -> &SettingTexts {
        &self.inner.cluster
    }

    /// The dynamic settings of this broker, without invalid ones.
    pub fn own(&self) -> &SettingTexts {
        &self.inner.own
    }

    pub(crate) fn merged(&self) -> &SettingTexts {
        &self.inner.merged
    }

    pub(crate) fn topic_defaults(&self) -> &[Value] {
        &self.inner.topic_defaults
    }
}

/// `broker.id` is the old name of `node.id`. If only one of them is set, the other gets its value.
fn populate_node_id(file: &mut SettingTexts) {
    for (from, to) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
        if let (Some(id), None) = (file.get(from).cloned(), file.get(to)) {
            file.insert(to.to_owned(), id);
        }
    }
}

/// Merges a layer. A dynamic value replaces all synonyms of the setting. Otherwise a synonym in the file, such as one
/// in other units, could win.
fn overlay(merged: &mut SettingTexts, layer: &SettingTexts) {
    for (name, value) in layer {
        if let Some(setting) = Catalog::get().find(Scope::Broker, name) {
            for synonym in &setting.synonyms {
                merged.remove(synonym.name);
            }
        }
        merged.insert(name.clone(), value.clone());
    }
}

/// Whether assignment intervals outside of their limits are adjusted. Stored values are, new ones are refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Capped {
    Yes,
    No,
}

/// The limits in the file may have changed since a value was stored. As in Kafka, the value is then adjusted to the
/// limits.
fn clamp_assignment_intervals(merged: &mut SettingTexts) {
    let catalog = Catalog::get();
    for group in ["consumer", "share", "streams"] {
        let bound = |which: &str| {
            let setting = catalog.find(Scope::Broker, &format!("group.{group}.{which}assignment.interval.ms"))?;
            let text = merged.get(setting.name).map(String::as_str).or(setting.default_text)?;
            setting.parse(text).ok()?.as_integer()
        };
        let name = format!("group.{group}.assignment.interval.ms");
        if let (true, Some(value), Some(min), Some(max)) =
            (merged.contains_key(&name), bound(""), bound("min."), bound("max."))
            && (value < min || value > max)
        {
            merged.insert(name, value.clamp(min, max.max(min)).to_string());
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Layer {
    Cluster,
    Own,
}

/// Why a setting cannot be changed dynamically in this layer. None if it can.
pub(crate) fn layer_refusal(name: &str, layer: Layer) -> Option<LayerRefusal> {
    let catalog = Catalog::get();
    if let Some(setting) = catalog.find(Scope::Broker, name) {
        if setting.mutability == Mutability::ReadOnly {
            return Some(LayerRefusal::ReadOnly);
        }
        if setting.listener_only {
            return Some(LayerRefusal::ListenerOnly);
        }
        return (layer == Layer::Cluster && setting.mutability == Mutability::PerBroker)
            .then_some(LayerRefusal::PerBroker);
    }
    // Settings with the prefix of a listener belong to one broker, except for a few.
    let base = listener_suffix(name)?;
    let cluster_wide = catalog.find(Scope::Broker, base).is_some_and(|setting| setting.listener_cluster_wide);
    (layer == Layer::Cluster && !cluster_wide).then_some(LayerRefusal::PerBroker)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LayerRefusal {
    ReadOnly,
    ListenerOnly,
    PerBroker,
}

impl LayerRefusal {
    pub(crate) const IN_KAFKAS_ORDER: [LayerRefusal; 3] =
        [LayerRefusal::ReadOnly, LayerRefusal::ListenerOnly, LayerRefusal::PerBroker];

    pub(crate) fn message(self) -> &'static str {
        match self {
            LayerRefusal::ReadOnly => "Cannot update these configs dynamically",
            LayerRefusal::ListenerOnly => {
                "These security configs can be dynamically updated only per-listener using the listener prefix"
            }
            LayerRefusal::PerBroker => {
                "Cannot update these configs at default cluster level, broker id must be specified"
            }
        }
    }
}

/// Checks a dynamic value, also of a setting with the prefix of a listener. Unknown names are not checked.
pub(crate) fn check_dynamic_value(name: &str, value: &str) -> Result<(), InvalidSetting> {
    let catalog = Catalog::get();
    let base = listener_suffix(name).unwrap_or(name);
    let plain = catalog.find(Scope::Broker, base).filter(|setting| setting.mutability != Mutability::ReadOnly);
    match plain.or_else(|| catalog.find_unlisted(base)) {
        Some(setting) => setting.parse(value).map(|_| ()),
        None => Ok(()),
    }
}

fn obeyed(stored: &SettingTexts, layer: Layer, ignored: &mut Vec<IgnoredSetting>) -> SettingTexts {
    let mut result = SettingTexts::new();
    for (name, value) in stored {
        let why = match (check_dynamic_value(name, value), layer_refusal(name, layer)) {
            (Err(error), _) => error.0,
            (Ok(()), Some(refusal)) => refusal.message().to_owned(),
            (Ok(()), None) => {
                result.insert(name.clone(), value.clone());
                continue;
            }
        };
        ignored.push(IgnoredSetting { name: name.clone(), why });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn texts(pairs: &[(&str, &str)]) -> SettingTexts {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn minimal(more: &[(&str, &str)]) -> SettingTexts {
        let mut file =
            texts(&[("node.id", "1"), ("process.roles", "broker,controller"), ("controller.listener.names", "C")]);
        file.extend(texts(more));
        file
    }

    #[test]
    fn layers_overlay_and_synonyms_give_way() {
        let broker =
            BrokerSettings::from_file(&minimal(&[("log.retention.hours", "1"), ("log.cleaner.threads", "4")])).unwrap();
        assert_eq!(broker.value("broker.id"), Some(&Value::Int(1)));
        let cluster = texts(&[("log.retention.ms", "5"), ("message.max.bytes", "9"), ("num.partitions", "3")]);
        let own = texts(&[("message.max.bytes", "10"), ("listeners", "x")]);
        let (dynamic, ignored) = broker.with_dynamic(&cluster, &own);
        assert_eq!(ignored.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["num.partitions"]);
        assert_eq!(dynamic.typed().message_max_bytes, 10);
        assert_eq!(dynamic.value("log.retention.hours"), Some(&Value::Int(168)));
        assert_eq!(broker.typed().message_max_bytes, 1_048_588);
    }

    #[test]
    fn a_dynamic_setting_that_contradicts_the_rest_is_left_out_alone() {
        let broker = BrokerSettings::from_file(&minimal(&[])).unwrap();
        let cluster = texts(&[("log.retention.ms", "0"), ("message.max.bytes", "9000"), ("log.cleaner.threads", "2")]);
        let own = texts(&[("message.max.bytes", "10000")]);
        let (dynamic, ignored) = broker.with_dynamic(&cluster, &own);
        assert_eq!(ignored.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["log.retention.ms"]);
        assert!(ignored[0].why.contains("log.retention.ms must be unlimited"), "{}", ignored[0].why);
        assert_eq!(dynamic.value("log.retention.ms"), Some(&Value::Null));
        assert_eq!(dynamic.value("log.cleaner.threads"), Some(&Value::Int(2)));
        assert_eq!((dynamic.typed().message_max_bytes, dynamic.cluster_defaults().len()), (10_000, 2));
        assert_eq!(dynamic.invalid_topic_defaults(), ["retention.ms"]);
    }

    #[test]
    fn a_valid_value_of_the_broker_hides_an_invalid_one_of_the_cluster() {
        let broker = BrokerSettings::from_file(&minimal(&[])).unwrap();
        let (invalid, valid) = (texts(&[("log.retention.ms", "x")]), texts(&[("log.retention.ms", "5")]));
        let (dynamic, ignored) = broker.with_dynamic(&invalid, &valid);
        assert_eq!((ignored.len(), dynamic.invalid_topic_defaults()), (1, &[][..]));
        let (dynamic, ignored) = broker.with_dynamic(&valid, &invalid);
        assert_eq!((ignored.len(), dynamic.invalid_topic_defaults()), (1, &["retention.ms"][..]));
    }

    #[test]
    fn settings_that_are_valid_only_together_stay_beside_an_invalid_one() {
        let broker = BrokerSettings::from_file(&minimal(&[])).unwrap();
        let (limit, overrides) = ("max.connections.per.ip", "max.connections.per.ip.overrides");
        let cluster = texts(&[("log.retention.ms", "0"), (limit, "0"), (overrides, "host:5")]);
        let (dynamic, ignored) = broker.with_dynamic(&cluster, &SettingTexts::new());
        assert_eq!(ignored.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["log.retention.ms"]);
        assert_eq!((dynamic.typed().max_connections_per_ip, dynamic.text(overrides)), (0, Some("host:5")));
    }

    #[test]
    fn a_file_that_contradicts_itself_is_refused() {
        let message = |more: &[(&str, &str)]| BrokerSettings::from_file(&minimal(more)).unwrap_err().0;
        assert!(message(&[("delegation.token.secret.key", "FILL_IN")]).contains("is still FILL_IN"));
        assert!(message(&[("broker.id", "2")]).starts_with("`node.id` and `broker.id` must be"));
        assert!(message(&[("log.roll.ms", "0")]).contains("log.roll.ms must be"));
        assert!(message(&[("queued.max.request.bytes", "5")]).contains("queued.max.request.bytes"));
        assert!(
            BrokerSettings::from_file(&SettingTexts::new())
                .unwrap_err()
                .0
                .starts_with("Missing required configuration")
        );
    }

    #[test]
    fn stored_assignment_intervals_are_capped_and_others_refused() {
        let name = "group.share.assignment.interval.ms";
        let broker = BrokerSettings::from_file(&minimal(&[])).unwrap();
        let (dynamic, _) = broker.with_dynamic(&texts(&[(name, "99999")]), &SettingTexts::new());
        assert_eq!(dynamic.value(name), Some(&Value::Int(15_000)));
        let error = BrokerSettings::from_file(&minimal(&[(name, "99999")])).unwrap_err().0;
        assert_eq!(error, format!("{name} must be less than or equal to group.share.max.assignment.interval.ms"));
    }

    #[test]
    fn connections_of_single_addresses() {
        let broker =
            BrokerSettings::from_file(&minimal(&[("max.connections.per.ip.overrides", "a:5 , [::1]:6")])).unwrap();
        assert_eq!(broker.connections_per_ip(), [("a".to_owned(), 5), ("[::1]".to_owned(), 6)]);
        assert!(BrokerSettings::from_file(&minimal(&[("max.connections.per.ip.overrides", "a:x")])).is_err());
    }

    #[test]
    fn a_cordon_names_single_drives() {
        let cordoned = |log_dirs, cordon| {
            let file = minimal(&[("log.dirs", log_dirs), ("cordoned.log.dirs", cordon)]);
            let broker = BrokerSettings::from_file(&file).unwrap();
            ["/a", "/b"].map(|name| broker.is_drive_cordoned(name))
        };
        assert_eq!(cordoned("/a,/b", ""), [false, false]);
        assert_eq!(cordoned("/a,/b/", "/b/"), [false, true]);
        assert_eq!(cordoned("/a,/b", "*"), [true, true]);
        assert_eq!(cordoned("relative", "relative"), [true, true]);
    }

    #[test]
    fn the_rate_of_moves_is_only_dynamic() {
        let rate = |broker: &BrokerSettings| broker.typed().replica_alter_log_dirs_io_max_bytes_per_second;
        let broker = BrokerSettings::from_file(&minimal(&[(MOVE_RATE, "1")])).unwrap();
        assert_eq!(rate(&broker), i64::MAX);
        assert_eq!(rate(&broker.with_dynamic(&texts(&[(MOVE_RATE, "5")]), &texts(&[])).0), 5);
        assert_eq!(rate(&broker.with_dynamic(&texts(&[(MOVE_RATE, "5")]), &texts(&[(MOVE_RATE, "7")])).0), 7);
    }

    #[test]
    fn passwords_are_not_printed() {
        let own = texts(&[("listener.name.x.ssl.keystore.password", "secret")]);
        let (broker, _) = BrokerSettings::from_file(&minimal(&[])).unwrap().with_dynamic(&SettingTexts::new(), &own);
        assert!(!format!("{broker:?}").contains("secret"));
    }
}

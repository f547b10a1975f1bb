//! The settings of one broker. They come from three layers: its file, the dynamic defaults of the cluster, and its own
//! dynamic settings. Later layers win.

use crate::catalog::{Catalog, DefaultValue, Setting, listener_suffix};
use crate::consistency::{connections_per_ip, ensure_consistent};
#[cfg(test)]
use crate::kind::ConfigType;
use crate::kind::{Mutability, Scope};
use crate::node::cluster::ClusterSettings;
use crate::topic_defaults::{inheriting_settings, topic_defaults};
use crate::value::{IgnoredSetting, InvalidSetting, SettingTexts, Value};
use crate::values_by_name::ValuesByName;
use base::NodeId;
use std::fmt;
use std::sync::Arc;

/// An immutable snapshot. Clones share it.
#[derive(Clone)]
pub struct BrokerSettings {
    inner: Arc<Inner>,
    /// Topic settings that would inherit a stored value of the broker, if that value were valid.
    invalid_topic_defaults: Arc<[&'static str]>,
}

struct Inner {
    file: SettingTexts,
    cluster: SettingTexts,
    own: SettingTexts,
    /// All layers merged.
    merged: SettingTexts,
    /// By position in the catalog.
    values: Vec<Value>,
    typed: BrokerValues,
    /// The values that topics inherit, by position in the catalog.
    topic_defaults: Vec<Value>,
}

impl fmt::Debug for BrokerSettings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let passwords =
            |name: &str| Catalog::get().find_broker_dynamic(name).is_none_or(|setting| setting.kind.is_sensitive());
        let shown =
            self.inner.merged.iter().map(|(name, value)| (name, if passwords(name) { "[hidden]" } else { value }));
        out.debug_map().entries(shown).finish()
    }
}

impl BrokerSettings {
    /// Reads the settings of a broker's file. As in Kafka, each value is parsed and checked, and then the rules between
    /// values.
    pub fn from_file(file: &SettingTexts) -> Result<BrokerSettings, InvalidSetting> {
        let mut file = file.clone();
        populate_node_id(&mut file);
        BrokerSettings::build(file, SettingTexts::new(), SettingTexts::new(), Capped::No)
    }

    /// The same file with other dynamic settings. Invalid or contradictory ones are left out, and returned.
    pub fn with_dynamic(&self, cluster: &SettingTexts, own: &SettingTexts) -> (BrokerSettings, Vec<IgnoredSetting>) {
        let mut ignored = Vec::new();
        let cluster = obeyed(cluster, Layer::Cluster, &mut ignored);
        let own = obeyed(own, Layer::Own, &mut ignored);
        let whole = BrokerSettings::build(self.inner.file.clone(), cluster.clone(), own.clone(), Capped::Yes);
        let mut settings = whole.unwrap_or_else(|_| self.with_consistent(&cluster, &own, &mut ignored));
        // A valid value of the broker itself hides an invalid one of the cluster.
        let in_effect = |one: &&IgnoredSetting| !settings.own().contains_key(&one.name);
        settings.invalid_topic_defaults = inheriting_settings(ignored.iter().filter(in_effect));
        (settings, ignored)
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
        BrokerSettings::build(self.inner.file.clone(), cluster, own, Capped::No)
    }

    fn build(
        file: SettingTexts,
        cluster: SettingTexts,
        own: SettingTexts,
        capped: Capped,
    ) -> Result<BrokerSettings, InvalidSetting> {
        let mut merged = file.clone();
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
        let typed = BrokerValues::from_values(&find);
        let topic_defaults = topic_defaults(&find);
        let inner = Inner { file, cluster, own, merged, values, typed, topic_defaults };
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

    pub(crate) fn by_name(&self) -> ValuesByName<'_> {
        ValuesByName(&self.inner.values)
    }

    /// The node's place in its cluster. Each call parses the settings.
    pub fn cluster(&self) -> ClusterSettings {
        ClusterSettings::read(NodeId(self.typed().node_id), self.by_name())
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
        &self.inner.file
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
    match plain.or_else(|| catalog.broker_quotas().iter().find(|quota| quota.name == base)) {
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

/// The types of the fields of `BrokerValues`.
trait FromValue: Sized {
    #[cfg(test)]
    const KIND: ConfigType;
    fn from_value(value: &Value) -> Option<Self>;
}

impl FromValue for i32 {
    #[cfg(test)]
    const KIND: ConfigType = ConfigType::Int;
    fn from_value(value: &Value) -> Option<i32> {
        value.as_integer().and_then(|value| i32::try_from(value).ok())
    }
}

impl FromValue for i64 {
    #[cfg(test)]
    const KIND: ConfigType = ConfigType::Long;
    fn from_value(value: &Value) -> Option<i64> {
        value.as_integer()
    }
}

impl FromValue for bool {
    #[cfg(test)]
    const KIND: ConfigType = ConfigType::Boolean;
    fn from_value(value: &Value) -> Option<bool> {
        value.as_boolean()
    }
}

macro_rules! broker_values {
    ($($field:ident: $type:ty = $name:literal,)*) => {
        /// The effective values of a broker as plain data. Units are those of the names.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub struct BrokerValues {
            $(#[doc = $name] pub $field: $type,)*
        }

        impl BrokerValues {
            fn from_values<'a>(find: &dyn Fn(&str) -> &'a Value) -> BrokerValues {
                BrokerValues {
                    $($field: <$type>::from_value(find($name)).expect("the table gives this setting its type and a default"),)*
                }
            }

            #[cfg(test)]
            const FIELDS: &'static [(&'static str, ConfigType)] = &[$(($name, <$type as FromValue>::KIND)),*];
        }
    };
}

broker_values! {
    node_id: i32 = "node.id",
    auto_create_topics_enable: bool = "auto.create.topics.enable",
    broker_heartbeat_interval_ms: i32 = "broker.heartbeat.interval.ms",
    broker_session_timeout_ms: i32 = "broker.session.timeout.ms",
    connections_max_idle_ms: i64 = "connections.max.idle.ms",
    controlled_shutdown_enable: bool = "controlled.shutdown.enable",
    controller_quorum_election_backoff_max_ms: i32 = "controller.quorum.election.backoff.max.ms",
    controller_quorum_election_timeout_ms: i32 = "controller.quorum.election.timeout.ms",
    controller_quorum_fetch_timeout_ms: i32 = "controller.quorum.fetch.timeout.ms",
    controller_quorum_request_timeout_ms: i32 = "controller.quorum.request.timeout.ms",
    controller_quorum_retry_backoff_ms: i32 = "controller.quorum.retry.backoff.ms",
    default_replication_factor: i32 = "default.replication.factor",
    delete_topic_enable: bool = "delete.topic.enable",
    fetch_max_bytes: i32 = "fetch.max.bytes",
    group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms",
    group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms",
    group_max_size: i32 = "group.max.size",
    group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms",
    log_initial_task_delay_ms: i64 = "log.initial.task.delay.ms",
    log_retention_check_interval_ms: i64 = "log.retention.check.interval.ms",
    max_connection_creation_rate: i32 = "max.connection.creation.rate",
    max_connections: i32 = "max.connections",
    max_connections_per_ip: i32 = "max.connections.per.ip",
    max_incremental_fetch_session_cache_slots: i32 = "max.incremental.fetch.session.cache.slots",
    max_request_partition_size_limit: i32 = "max.request.partition.size.limit",
    message_max_bytes: i32 = "message.max.bytes",
    metadata_log_max_record_bytes_between_snapshots: i64 = "metadata.log.max.record.bytes.between.snapshots",
    metadata_log_max_snapshot_interval_ms: i64 = "metadata.log.max.snapshot.interval.ms",
    metadata_log_segment_bytes: i32 = "metadata.log.segment.bytes",
    metadata_log_segment_ms: i64 = "metadata.log.segment.ms",
    metadata_max_idle_interval_ms: i32 = "metadata.max.idle.interval.ms",
    metadata_max_retention_bytes: i64 = "metadata.max.retention.bytes",
    metadata_max_retention_ms: i64 = "metadata.max.retention.ms",
    min_insync_replicas: i32 = "min.insync.replicas",
    num_partitions: i32 = "num.partitions",
    offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes",
    offsets_commit_timeout_ms: i32 = "offsets.commit.timeout.ms",
    offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms",
    offsets_retention_minutes: i32 = "offsets.retention.minutes",
    offsets_topic_compression_codec: i32 = "offsets.topic.compression.codec",
    offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions",
    offsets_topic_replication_factor: i32 = "offsets.topic.replication.factor",
    offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes",
    producer_id_expiration_check_interval_ms: i32 = "producer.id.expiration.check.interval.ms",
    producer_id_expiration_ms: i32 = "producer.id.expiration.ms",
    replica_fetch_backoff_ms: i32 = "replica.fetch.backoff.ms",
    replica_fetch_max_bytes: i32 = "replica.fetch.max.bytes",
    replica_fetch_min_bytes: i32 = "replica.fetch.min.bytes",
    replica_fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes",
    replica_fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms",
    replica_high_watermark_checkpoint_interval_ms: i64 = "replica.high.watermark.checkpoint.interval.ms",
    replica_lag_time_max_ms: i64 = "replica.lag.time.max.ms",
    replica_socket_receive_buffer_bytes: i32 = "replica.socket.receive.buffer.bytes",
    replica_socket_timeout_ms: i32 = "replica.socket.timeout.ms",
    request_timeout_ms: i32 = "request.timeout.ms",
    share_state_topic_min_isr: i32 = "share.coordinator.state.topic.min.isr",
    share_state_topic_num_partitions: i32 = "share.coordinator.state.topic.num.partitions",
    share_state_topic_replication_factor: i32 = "share.coordinator.state.topic.replication.factor",
    share_state_topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes",
    socket_listen_backlog_size: i32 = "socket.listen.backlog.size",
    socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes",
    socket_request_max_bytes: i32 = "socket.request.max.bytes",
    socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes",
    transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms",
    transaction_partition_verification_enable: bool = "transaction.partition.verification.enable",
    transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr",
    transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions",
    transaction_state_log_replication_factor: i32 = "transaction.state.log.replication.factor",
    transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes",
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
    fn typed_fields_name_settings_of_their_type() {
        for (name, kind) in BrokerValues::FIELDS {
            let setting = Catalog::get().find(Scope::Broker, name).unwrap_or_else(|| panic!("{name} is no setting"));
            // Fields of type i32 also hold settings of type SHORT.
            let same = setting.kind == *kind || (setting.kind == ConfigType::Short && *kind == ConfigType::Int);
            assert!(same, "{name} is {}", setting.kind.name());
            assert!(setting.default != DefaultValue::Value(Value::Null), "{name} may be null");
        }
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
    fn passwords_are_not_printed() {
        let own = texts(&[("listener.name.x.ssl.keystore.password", "secret")]);
        let (broker, _) = BrokerSettings::from_file(&minimal(&[])).unwrap().with_dynamic(&SettingTexts::new(), &own);
        assert!(!format!("{broker:?}").contains("secret"));
    }
}

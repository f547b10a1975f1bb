//! Finds what a broker of Pollux cannot serve in the metadata of a cluster of Apache Kafka. Any replica may move to a
//! broker once it has registered, so all topics count.

use base::NodeId;
use image::{BrokerRegistration, MetadataImage, MetadataVersion, Overrides, RegisteredEndpoint, resource_type};
use link::BoundListener;
use settings::BrokerSettings;

/// 3.9-IV0. Below it, the cluster may have brokers that lack requests which Pollux sends.
const OLDEST_LEVEL: MetadataVersion = MetadataVersion(21);
/// Kafka 4 has removed this setting of topics. With `log.` before it, it is one of brokers.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
/// Kafka 4 has removed this one too. Its old values show that a log may have the message formats 0 and 1.
const FORMAT_VERSION: &str = "message.format.version";
const OLD_FORMATS: [&str; 3] = ["0.8", "0.9", "0.10"];

pub(super) struct JoiningBroker<'a> {
    pub node: NodeId,
    pub listeners: &'a [BoundListener],
    pub settings: &'a BrokerSettings,
    pub image: &'a MetadataImage,
    pub active_controller: Option<NodeId>,
}

impl JoiningBroker<'_> {
    /// Each names its cause and its cure.
    pub fn obstacles(&self) -> Vec<String> {
        let of_cluster = [self.old_level(), self.zookeeper(), self.missing_token_key(), self.unreachable_broker()];
        let mut found: Vec<String> = of_cluster.into_iter().flatten().collect();
        found.extend(self.missing_listeners());
        found.extend(self.of_dynamic_settings().iter().map(|why| format!("dynamic broker settings: {why}")));
        for (topic, overrides) in self.image.configs.iter().filter(|(it, _)| it.resource_type == resource_type::TOPIC) {
            found.extend(self.of_topic(overrides).iter().map(|why| format!("topic {}: {why}", topic.name)));
        }
        found
    }

    /// A fenced registration may be that of a broker which is gone for good.
    fn other_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        let all = self.image.cluster.brokers.values().map(|broker| &**broker);
        all.filter(|broker| broker.id != self.node && !broker.fenced)
    }

    fn old_level(&self) -> Option<String> {
        let level = self.image.features.metadata_version.filter(|level| *level < OLDEST_LEVEL)?;
        Some(format!(
            "metadata.version is {level}, and Pollux needs {OLDEST_LEVEL}; upgrade Kafka, and run kafka-features upgrade"
        ))
    }

    fn zookeeper(&self) -> Option<String> {
        let controllers = &self.image.cluster.controllers;
        let controller =
            self.active_controller.filter(|id| controllers.get(id).is_some_and(|it| it.zk_migration_ready));
        let broker = self.other_brokers().find(|broker| broker.is_migrating_zk_broker);
        let node = controller.or(broker.map(|broker| broker.id))?;
        Some(format!("node {node} has zookeeper.metadata.migration.enable=true; finish the migration from ZooKeeper"))
    }

    fn missing_token_key(&self) -> Option<String> {
        const KEY: &str = "delegation.token.secret.key";
        let properties = self.settings.security_properties(&self.listeners.first()?.name);
        (!self.image.tokens.is_empty() && properties.text(KEY).is_none_or(str::is_empty))
            .then(|| format!("the cluster has delegation tokens; give this node the {KEY} of the others"))
    }

    fn unreachable_broker(&self) -> Option<String> {
        let name = self.settings.cluster().inter_broker_listener;
        let broker = self.other_brokers().find(|broker| broker.endpoints.iter().all(|it| it.name != name.as_str()))?;
        Some(format!(
            "broker {} has no listener {name}; give this node the inter.broker.listener.name of the others",
            broker.id
        ))
    }

    /// The clients of a listener reach only those leaders that have it too.
    fn missing_listeners(&self) -> Vec<String> {
        let is_missing = |wanted: &&RegisteredEndpoint| {
            let is_wanted = |name: &str, protocol: i16| wanted.name == name && wanted.security_protocol == protocol;
            self.other_brokers().all(|other| other.endpoints.iter().any(|it| is_wanted(&it.name, it.security_protocol)))
                && !self.listeners.iter().any(|own| is_wanted(&own.name, own.security_protocol))
        };
        let describe = |missing: &RegisteredEndpoint| {
            format!(
                "all other brokers have the listener {}; add it to listeners, with their entry in \
                 listener.security.protocol.map",
                missing.name.escape_debug()
            )
        };
        self.other_brokers().take(1).flat_map(|broker| &broker.endpoints).filter(is_missing).map(describe).collect()
    }

    fn of_dynamic_settings(&self) -> Vec<String> {
        let (settings, ignored) = controller::effective_broker_settings(self.settings, self.image, self.node);
        let mut found: Vec<String> = ignored.iter().map(invalid_setting).collect();
        for stored in [settings.cluster_defaults(), settings.own()] {
            found.extend(self.large_batches(stored, "message.max.bytes"));
            found.extend(timestamp_difference(stored, "log."));
        }
        found
    }

    fn of_topic(&self, overrides: &Overrides) -> Vec<String> {
        let mut found: Vec<String> = settings::invalid_topic_overrides(overrides).iter().map(invalid_setting).collect();
        found.extend(self.large_batches(overrides, "max.message.bytes"));
        found.extend(timestamp_difference(overrides, ""));
        if overrides.get(FORMAT_VERSION).is_some_and(|format| OLD_FORMATS.iter().any(|old| format.starts_with(old))) {
            found.push(format!(
                "{FORMAT_VERSION} is older than 0.11, and Pollux cannot store such records; delete the setting when the \
                 topic has none of them left"
            ));
        }
        let is_tiered = settings::topic_override(overrides, "remote.storage.enable").and_then(|it| it.as_boolean());
        if is_tiered == Some(true) && !self.settings.typed().remote_log_storage_system_enable {
            found.push(
                "remote.storage.enable is true; give this node remote.log.storage.system.enable=true and the store of \
                 the others"
                    .to_owned(),
            );
        }
        found
    }

    fn large_batches(&self, stored: &Overrides, name: &str) -> Option<String> {
        let limit = self.settings.typed().socket_request_max_bytes;
        let allowed = number(stored, name).filter(|allowed| *allowed > i64::from(limit))?;
        Some(format!(
            "{name} is {allowed}, but this node takes batches only up to its socket.request.max.bytes of {limit}; lower \
             the first setting, or raise the second"
        ))
    }
}

fn number(stored: &Overrides, name: &str) -> Option<i64> {
    stored.get(name)?.trim().parse().ok()
}

fn invalid_setting(setting: &settings::IgnoredSetting) -> String {
    let problem = format!("{} cannot be used ({})", setting.name, setting.why).replace(char::is_control, " ");
    format!("{problem}; change or delete it with kafka-configs")
}

fn timestamp_difference(stored: &Overrides, prefix: &str) -> Option<String> {
    let name = format!("{prefix}{TIMESTAMP_DIFFERENCE}");
    number(stored, &name).filter(|difference| *difference < i64::MAX)?;
    Some(format!(
        "Pollux has no {name}; replace it with {prefix}message.timestamp.before.max.ms and \
         {prefix}message.timestamp.after.max.ms"
    ))
}

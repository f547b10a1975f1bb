//! Finds what a broker of Pollux cannot serve in the metadata of a cluster of Apache Kafka. Any replica may move to a
//! broker once it has registered, so all topics count.

use base::NodeId;
use image::{BrokerRegistration, MetadataImage, MetadataVersion, RegisteredEndpoint, Resource, resource_type};
use link::BoundListener;
use settings::{BrokerSettings, unserved_dynamic_settings, unserved_topic_settings};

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
        let stored = |resource| self.image.overrides(&resource).cloned().unwrap_or_default();
        let (cluster, own) = (stored(Resource::broker_default()), stored(Resource::broker(self.node)));
        let of_brokers = unserved_dynamic_settings(self.settings, &cluster, &own);
        found.extend(of_brokers.iter().map(|why| format!("dynamic broker settings: {why}")));
        for (topic, overrides) in self.image.configs.iter().filter(|(it, _)| it.resource_type == resource_type::TOPIC) {
            found.extend(
                unserved_topic_settings(self.settings, overrides)
                    .iter()
                    .map(|why| format!("topic {}: {why}", topic.name)),
            );
        }
        found
    }

    /// A fenced registration may be that of a broker which is gone for good.
    fn other_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        let all = self.image.cluster.brokers.values().map(|broker| &**broker);
        all.filter(|broker| broker.id != self.node && !broker.fenced)
    }

    fn old_level(&self) -> Option<String> {
        let level = self.image.features.metadata_version.filter(|level| *level < MetadataVersion::OLDEST_TO_JOIN)?;
        let oldest = MetadataVersion::OLDEST_TO_JOIN;
        Some(format!(
            "metadata.version is {level}, and Pollux needs {oldest}; upgrade Kafka, and run `pollux cluster features upgrade`"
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
}

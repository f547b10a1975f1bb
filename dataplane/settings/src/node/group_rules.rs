//! Warns of settings for groups that Pollux cannot obey. The node starts with all of them.

use crate::broker::BrokerSettings;
use crate::catalog::Catalog;
use crate::groups::assignors::{CONSUMER_ASSIGNORS, SHARE_ASSIGNORS, STREAMS_ASSIGNORS};
use crate::input::findings::Findings;
use crate::input::item::{Item, kafka_item};
use crate::kind::Scope;

const TOPOLOGY_PLUGIN: &str = "group.streams.topology.description.plugin.class";
const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";
/// Settings that name a class of share groups, and what Pollux does whatever they say. Kafka's default does the same.
const SHARE_CLASSES: [(&str, &str); 2] = [
    ("group.share.persister.class.name", "the share coordinator stores the state of share partitions"),
    ("group.share.dlq.manager.class.name", "dead letters go to the topic that their group names"),
];

pub(crate) fn warn_of_group_settings(items: &[Item], broker: &BrokerSettings, findings: &mut Findings) {
    let mut warn = |name: &str, text: &str| {
        if let Some(item) = kafka_item(items, name) {
            findings.warn(item.place.says(format!("{name} {text}")));
        }
    };
    for list in [CONSUMER_ASSIGNORS, SHARE_ASSIGNORS, STREAMS_ASSIGNORS] {
        let foreign = list.foreign(broker).join(", ");
        if !foreign.is_empty() {
            let offered = list.in_effect(broker).join(", ");
            warn(list.setting(), &format!("names {foreign}, which Pollux does not have; groups can use {offered}"));
        }
    }
    if broker.text(TOPOLOGY_PLUGIN).is_some_and(|class| !class.is_empty()) {
        warn(
            TOPOLOGY_PLUGIN,
            "has no effect, because Pollux loads no Java classes; it stores no topology descriptions",
        );
    }
    for (name, instead) in SHARE_CLASSES {
        let setting = Catalog::get().find(Scope::Broker, name).expect("the table has this setting");
        if broker.value(name) != Some(&setting.default_value()) {
            warn(name, &format!("has no effect, because Pollux loads no Java classes; {instead}"));
        }
    }
    if !broker.list(PROTOCOLS).iter().any(|protocol| protocol == "classic") {
        warn(PROTOCOLS, "lacks classic, but the classic protocol is always served");
    }
}

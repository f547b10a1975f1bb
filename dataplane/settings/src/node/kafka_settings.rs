//! Kafka's settings in the configuration of a node: their checks, and the defaults that fit a cluster of one node.

use crate::broker::BrokerSettings;
use crate::catalog::Setting;
use crate::consistency::connections_per_ip;
use crate::input::findings::{Finding, Findings, Place};
use crate::input::item::{Item, kafka_item};
use crate::input::keys::Key;
use crate::security::classes::{SELECTOR_CLASS, ensure_known_class};
use crate::value::{SettingTexts, Value};

/// The nodes of a cluster whose settings name no peers.
const NODES: i64 = 1;

/// Numbers of replicas, and what fails if the cluster has fewer nodes. Kafka's defaults for the internal topics need
/// three nodes, so a number that is not set is at most `NODES` here.
const REPLICAS: [(&str, &str); 7] = [
    ("offsets.topic.replication.factor", "consumer groups cannot work unless their topic exists already"),
    ("transaction.state.log.replication.factor", "transactions cannot work unless their topic exists already"),
    ("transaction.state.log.min.isr", "one replica acknowledges the state of a transaction"),
    ("share.coordinator.state.topic.replication.factor", "share groups cannot work unless their topic exists already"),
    ("share.coordinator.state.topic.min.isr", "one replica acknowledges the state of a share group"),
    ("default.replication.factor", "no topic can be created with the default number of replicas"),
    ("min.insync.replicas", "one replica acknowledges a write with acks=all"),
];

/// The valid settings, as Kafka's own file would contain them.
pub(crate) fn kafka_texts(items: &[Item], findings: &mut Findings) -> SettingTexts {
    let mut texts = SettingTexts::new();
    for item in items {
        if let Key::Kafka(setting, name) = &item.key
            && let Some(text) = findings.keep(checked_text(item, setting, name))
        {
            texts.insert(name.clone(), text);
        }
    }
    texts
}

fn checked_text(item: &Item, setting: &Setting, name: &str) -> Result<String, Finding> {
    let text = item.value.kafka_text(setting).or_else(|reason| item.refuse(format!("{name}: {reason}")))?;
    let value = setting.parse(&text).or_else(|error| item.refuse(error.0))?;
    if let Some(why) = setting.refusal()
        && value != setting.default_value()
    {
        return item.refuse(format!("{name} is refused: {why}"));
    }
    if name == SELECTOR_CLASS {
        ensure_known_class(name, &text).or_else(|reason| item.refuse(reason))?;
    }
    if name == "broker.id" && value.as_integer() < Some(0) {
        return item.refuse("broker.id has to be at least 0, because no id is generated");
    }
    // Kafka's texts for these mistakes are those of Java's library, and do not help.
    if name == "max.connections.per.ip.overrides" && connections_per_ip(&text).is_err() {
        return item.refuse(format!("{name} has to be a list such as 10.0.0.1:100,10.0.0.2:200"));
    }
    Ok(text)
}

/// Adds what Kafka requires, unless it is set.
pub(crate) fn add_defaults(texts: &mut SettingTexts, node_id: i32, listen: &str) {
    let id = texts.get("broker.id").cloned().unwrap_or_else(|| node_id.to_string());
    let mut provide = |name: &str, value: String| {
        texts.entry(name.to_owned()).or_insert(value);
    };
    provide("node.id", id);
    provide("process.roles", "broker,controller".to_owned());
    provide("controller.listener.names", "CONTROLLER".to_owned());
    provide("listeners", format!("PLAINTEXT://{listen}"));
}

/// Lowers the numbers of replicas that are not set to what a lone node can hold.
pub(crate) fn add_lone_defaults(texts: &mut SettingTexts) {
    for (name, _) in REPLICAS {
        if let Some(Key::Kafka(setting, _)) = Key::of_kafka(name)
            && setting.default_value().as_integer() > Some(NODES)
        {
            texts.entry(name.to_owned()).or_insert(NODES.to_string());
        }
    }
}

/// Checks the rules between the settings. That check ends at the first broken rule, so it is repeated without the
/// setting at fault. The result has the other settings.
pub(crate) fn broker_settings(
    items: &[Item],
    mut texts: SettingTexts,
    findings: &mut Findings,
) -> Option<BrokerSettings> {
    let mut removed: Vec<&str> = Vec::new();
    loop {
        let reason = match BrokerSettings::from_file(&texts) {
            Ok(broker) => return Some(broker),
            Err(error) => error.0,
        };
        let at_fault = item_named_in(&reason, items.iter().filter(|item| texts.contains_key(&item.key.identity())));
        // An error about a removed setting is about its default.
        if !removed.iter().any(|name| reason.contains(name)) {
            findings.refuse(at_fault.map_or(&Place::Whole, |item| &item.place).says(reason));
        }
        let Key::Kafka(_, name) = &at_fault?.key else { return None };
        texts.remove(name)?;
        removed.push(name);
    }
}

/// The item that an error is about: the one with the longest name in it. Kafka's texts may name a synonym.
pub(crate) fn item_named_in<'a>(reason: &str, items: impl Iterator<Item = &'a Item>) -> Option<&'a Item> {
    let length = |item: &Item| {
        let Key::Kafka(setting, name) = &item.key else { return None };
        let synonyms = setting.synonyms.iter().map(|synonym| synonym.name);
        let longest = synonyms.chain([name.as_str()]).filter(|name| reason.contains(name)).map(str::len).max()?;
        Some((reason.contains(name.as_str()), longest))
    };
    items.filter_map(|item| Some((length(item)?, item))).max_by_key(|(length, _)| *length).map(|(_, item)| item)
}

/// Warns a lone broker about settings that need more nodes.
pub(crate) fn warn_of_missing_nodes(items: &[Item], broker: &BrokerSettings, findings: &mut Findings) {
    for (name, consequence) in REPLICAS {
        let replicas = broker.value(name).and_then(Value::as_integer).unwrap_or(NODES);
        if let Some(item) = kafka_item(items, name).filter(|_| replicas > NODES) {
            let text =
                format!("{name} is {replicas}, but the cluster has {NODES} node, so {consequence}; set it to {NODES}");
            findings.warn(item.place.says(text));
        }
    }
    if let Some(item) = kafka_item(items, "process.roles").filter(|_| broker.list("process.roles").len() == 1) {
        let text = "process.roles has one role, but this node has no peers, so it is both broker and controller";
        findings.warn(item.place.says(text));
    }
}

//! Which settings of Kafka's controllers go into the file of a new node. That file begins as a copy of a broker's.

use settings::{MISSING_VALUE, SettingTexts};

/// Only a controller of Kafka reads these, so a broker's value has had no effect. A final dot makes a name a prefix.
const OF_CONTROLLER: [&str; 13] = [
    "alter.config.policy.class.name",
    "auto.leader.rebalance.enable",
    "broker.session.timeout.ms",
    "controller.quota.",
    "create.topic.policy.class.name",
    "delegation.token.expiry.check.interval.ms",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "delete.topic.enable",
    "leader.imbalance.check.interval.seconds",
    "metadata.max.idle.interval.ms",
    "unclean.leader.election.enable",
    "unclean.leader.election.interval.ms",
];
/// The controller's values hold for CreateTopics, and a broker's for the topics that it creates automatically.
const TOPIC_DEFAULTS: [&str; 2] = ["default.replication.factor", "num.partitions"];
/// Both roles read these, and they change nothing in the records of a broker.
const OF_BOTH: [&str; 3] = ["controller.quorum.", "delegation.token.", "metadata."];
/// A broker's values cover the listeners of both roles, and the place of the new host.
const KEPT: [&str; 6] = [
    "broker.rack",
    "controller.listener.names",
    "early.start.listeners",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "security.inter.broker.protocol",
];

/// A name in the list that ends in a dot is a prefix.
pub(super) fn is_among(list: &[&str], name: &str) -> bool {
    list.iter().any(|listed| name == *listed || (listed.ends_with('.') && name.starts_with(listed)))
}

/// For each new node. A broker of Pollux reads some of these too.
pub(super) fn take_decisions(file: &mut SettingTexts, controller: &SettingTexts) {
    // A policy stays, so that the check names it wherever it was meant to hold.
    file.retain(|name, _| !is_among(&OF_CONTROLLER, name) || name.ends_with(".policy.class.name"));
    let decisions = controller.iter().filter(|(name, _)| is_among(&OF_CONTROLLER, name));
    file.extend(decisions.map(|(name, value)| (name.clone(), value.clone())));
}

/// For a node that is only a controller.
pub(super) fn take_all(file: &mut SettingTexts, controller: &SettingTexts) {
    file.retain(|name, _| !is_among(&TOPIC_DEFAULTS, name));
    let own = controller.iter().filter(|(name, _)| !is_among(&KEPT, name));
    file.extend(own.map(|(name, value)| (name.clone(), value.clone())));
}

/// For a node with both roles. Returns the names of the settings in which it differs from the old controller.
pub(super) fn take_missing(file: &mut SettingTexts, controller: &SettingTexts, listener: &str) -> Vec<String> {
    let of_listener = format!("listener.name.{}.", listener.to_lowercase());
    let mut differing = Vec::new();
    for (name, value) in controller.iter().filter(|(name, _)| !is_among(&KEPT, name)) {
        if is_among(&TOPIC_DEFAULTS, name) || is_among(&OF_BOTH, name) || name.starts_with(&of_listener) {
            file.entry(name.clone()).or_insert_with(|| value.clone());
        }
        if file.get(name).is_none_or(|own| own != value && value != MISSING_VALUE) {
            differing.push(name.clone());
        }
    }
    let only_of_broker = TOPIC_DEFAULTS.iter().filter(|it| file.contains_key(**it) && !controller.contains_key(**it));
    differing.extend(only_of_broker.map(|name| (*name).to_owned()));
    differing
}

//! The rules for the security settings of a node. A setting that looks like a protection and is none gives a warning.

use crate::broker::BrokerSettings;
use crate::input::findings::Findings;
use crate::input::item::{Item, kafka_item};
use crate::input::keys::Key;
use crate::node::listener_list::Listener;
use crate::security::authorizer::{ALLOW_EVERYONE, AUTHORIZER_CLASS, SUPER_USERS};
use crate::security::classes::{KNOWN_CLASSES, ensure_known_class};
use crate::security::names::{SecurityName, needs_mechanism};
use crate::security::protocol::SecurityProtocol;

pub(crate) fn check_authorizer(items: &[Item], broker: &BrokerSettings, findings: &mut Findings) {
    let Some(authorizer) = broker.authorizer() else {
        for item in [SUPER_USERS, ALLOW_EVERYONE].into_iter().filter_map(|name| kafka_item(items, name)) {
            let name = item.key.identity();
            findings.warn(item.place.says(format!("{name} has no effect without {AUTHORIZER_CLASS}")));
        }
        return;
    };
    if let Some(item) = kafka_item(items, AUTHORIZER_CLASS) {
        check_class(item, AUTHORIZER_CLASS, findings);
    }
    let Some(Item { place, .. }) = kafka_item(items, SUPER_USERS) else { return };
    for user in &authorizer.super_users {
        if !user.contains(':') {
            findings.refuse(place.says(format!("{SUPER_USERS} has {user}; write User:{user}")));
        } else if user.matches("User:").count() > 1 {
            findings.warn(place.says(format!("{SUPER_USERS} has {user} as one name; put semicolons between users")));
        }
    }
}

fn check_class(item: &Item, setting: &str, findings: &mut Findings) {
    let value = item.kafka_text().unwrap_or_default();
    findings.keep(ensure_known_class(setting, &value).or_else(|reason| item.refuse(reason)));
}

/// Checks the settings of the listeners that the node opens or connects to.
pub(crate) fn check_listeners(items: &[Item], broker: &BrokerSettings, open: &[Listener], findings: &mut Findings) {
    let cluster = broker.cluster();
    let of_controllers = cluster.has_peers.then_some(&cluster.controller_listener_name);
    let used: Vec<&String> = open.iter().map(|listener| &listener.name).chain(of_controllers).collect();
    for item in items {
        let Key::Kafka(_, written) = &item.key else { continue };
        let Some(name) = SecurityName::parse(written) else { continue };
        let setting = name.setting.name;
        let is_affected = |listener: &&&String| match name.listener {
            Some(prefix) => prefix == listener.to_lowercase(),
            None => kafka_item(items, &format!("listener.name.{}.{setting}", listener.to_lowercase())).is_none(),
        };
        let affected: Vec<_> = used.iter().filter(is_affected).map(|one| broker.security_protocol(one)).collect();
        let is_used = affected.iter().any(|protocol| protocol.has_tls() || !setting.starts_with("ssl."));
        if is_used && KNOWN_CLASSES.iter().any(|(known, _)| *known == setting) {
            check_class(item, setting, findings);
        }
        if let Some(why) = why_ignored(&name, &item.kafka_text().unwrap_or_default(), &affected) {
            findings.warn(item.place.says(format!("{written} is ignored{why}")));
        }
    }
}

/// The end of a sentence about a setting that Kafka ignores too. `affected` has the protocols of its listeners.
fn why_ignored(name: &SecurityName<'_>, value: &str, affected: &[SecurityProtocol]) -> Option<&'static str> {
    let asks_for_certificates = name.setting.name == "ssl.client.auth" && value != "none";
    if name.listener.into_iter().chain(name.mechanism).any(|prefix| prefix != prefix.to_lowercase()) {
        Some("; write its prefix in lower case")
    } else if name.listener.is_some() && affected.is_empty() {
        Some(", because the node has no listener with this name")
    } else if name.mechanism.is_none() && needs_mechanism(name.setting) && affected.iter().any(|one| one.has_sasl()) {
        Some("; it needs the prefix listener.name.LISTENER.MECHANISM.")
    } else if name.listener.is_none() && asks_for_certificates && affected.contains(&SecurityProtocol::SaslSsl) {
        Some(" on listeners with SASL_SSL; there it needs the prefix listener.name.LISTENER.")
    } else {
        None
    }
}

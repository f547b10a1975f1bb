//! Reads variables by the rules of the container image apache/kafka.

use crate::input::findings::{Findings, Place};
use crate::input::item::Item;
use crate::input::keys::{Key, advice, kafka_names};
use crate::input::written::Written;
use base::Uuid;
use std::collections::BTreeMap;

const PREFIX: &str = "KAFKA_";
const CLUSTER_ID: &str = "CLUSTER_ID";

/// Variables for Kafka's scripts, its JVM and its logging, without the prefix.
const FOR_JAVA: [&str; 3] = ["VERSION", "HOME", "DEBUG"];
const FOR_JAVA_PREFIXES: [&str; 3] = ["JMX_", "LOG4J_", "TOOLS_LOG4J_"];

/// The setting that a variable names. `_` stands for a dot, `__` for an underscore, and `___` for a dash.
fn setting_name(variable: &str) -> Option<String> {
    Some(variable.strip_prefix(PREFIX)?.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}

/// Whether a variable is known to have another purpose than a setting.
fn is_for_others(variable: &str, value: &str) -> bool {
    let name = variable.strip_prefix(PREFIX).unwrap_or(variable);
    let is_for_java = FOR_JAVA.contains(&name)
        || FOR_JAVA_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || variable.ends_with("_OPTS");
    // Kubernetes describes each service in variables, also one that is named kafka or kafka-headless.
    let is_service = variable.ends_with("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || (variable.ends_with("_PORT") && value.contains("://"))
        || variable.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    is_for_java || is_service
}

/// The settings in the variables.
pub(crate) fn read_variables(variables: &BTreeMap<String, String>, findings: &mut Findings) -> Vec<Item> {
    let mut items = Vec::new();
    for (variable, value) in variables {
        let Some(name) = setting_name(variable) else { continue };
        let place = Place::Variable { name: variable.clone() };
        match Key::of_kafka(&name) {
            // The scripts of the image take these two as not set if they are empty.
            Some(_) if value.is_empty() && matches!(name.as_str(), "listeners" | "advertised.listeners") => {}
            Some(key) => items.push(Item { key, value: Written::plain(value), place }),
            None if is_for_others(variable, value) => {}
            None => {
                findings.warn(place.says(format!("unknown setting {name} is ignored{}", advice(&name, kafka_names()))));
            }
        }
    }
    items
}

/// Warns about the variables that `read_variables` would take.
pub(crate) fn warn_of_unused(variables: &BTreeMap<String, String>, findings: &mut Findings) {
    let is_setting = |variable: &&str| setting_name(variable).is_some_and(|name| Key::of_kafka(&name).is_some());
    let unused: Vec<&str> = variables.keys().map(String::as_str).filter(is_setting).collect();
    if !unused.is_empty() {
        let text = format!("these variables are settings of Kafka, and only --env uses them: {}", unused.join(", "));
        findings.warn(Place::Whole.says(text));
    }
}

/// The id for a new cluster.
pub(crate) fn cluster_id(variables: &BTreeMap<String, String>, findings: &mut Findings) -> Option<Uuid> {
    let text = variables.get(CLUSTER_ID)?.trim().trim_matches(['"', '\'']);
    let id = text.parse().ok().or_else(|| without_spare_bits(text)?.parse().ok());
    if id.is_none() && !text.is_empty() {
        let reason = format!("{text} is ignored, because a cluster id has 22 characters of URL-safe Base64");
        findings.warn(Place::Variable { name: CLUSTER_ID.to_owned() }.says(reason));
    }
    id
}

/// The last character of an id has four bits that mean nothing. They are set in an id that many guides use.
fn without_spare_bits(id: &str) -> Option<String> {
    let mut chars = id.chars();
    let last = match chars.next_back()? {
        'A'..='P' => 'A',
        'Q'..='Z' | 'a'..='f' => 'Q',
        'g'..='v' => 'g',
        'w'..='z' | '0'..='9' | '-' | '_' => 'w',
        _ => return None,
    };
    Some(format!("{}{last}", chars.as_str()))
}

/// The listeners that the image opens if only the advertised ones are set: the same ports on all addresses.
pub(crate) fn listeners_for(advertised: &Item) -> Option<Item> {
    let Written::Text(text) = &advertised.value else { return None };
    let on_all_addresses = |listener: &str| {
        let (name, address) = listener.trim().split_once("://")?;
        Some(format!("{name}://0.0.0.0:{}", address.rsplit_once(':')?.1))
    };
    let listeners: Vec<String> = text.split(',').map(on_all_addresses).collect::<Option<_>>()?;
    let value = Written::Text(listeners.join(","));
    Some(Item { key: Key::of_kafka("listeners")?, value, place: advertised.place.clone() })
}

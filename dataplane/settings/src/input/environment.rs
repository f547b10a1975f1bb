//! Reads variables by the rules of the container image apache/kafka, and `KAFKA_CFG_*` beneath them.

use crate::input::bitnami::{BITNAMI_PREFIX, security_replacement, with_whole_listener};
use crate::input::findings::{Findings, Place};
use crate::input::item::{Item, overlay};
use crate::input::java_properties::java_value;
use crate::input::keys::{Key, advice, kafka_names};
use crate::input::written::Written;
use crate::node::cluster_id::CLUSTER_ID_VARIABLES;
use crate::security::providers::read_secret_file;
use base::SortedMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

const PREFIX: &str = "KAFKA_";

/// Variables for Kafka's scripts, its JVM and its logging, without the prefix.
const FOR_JAVA: [&str; 3] = ["VERSION", "HOME", "DEBUG"];
const FOR_JAVA_PREFIXES: [&str; 3] = ["JMX_", "LOG4J_", "TOOLS_LOG4J_"];

/// Where the image expects stores, and files with their passwords.
const SECRETS: &str = "/etc/kafka/secrets";
/// Variables that name a file in `SECRETS`. A location gets the file's path, and a password gets its content.
const SECRET_FILES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// The environment of this process.
pub fn process_variables() -> SortedMap<String, String> {
    let lossy = |text: OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (lossy(name), lossy(value))).collect()
}

/// The file that one of the variables in `SECRET_FILES` names.
pub(crate) fn file_named_by(variable: &str, variables: &SortedMap<String, String>) -> Option<PathBuf> {
    SECRET_FILES.iter().find(|(known, _)| *known == variable)?;
    let file = variables.get(variable).filter(|file| !file.is_empty())?;
    Some(Path::new(SECRETS).join(file.trim().trim_matches(['"', '\''])))
}

/// The settings that the variables in `SECRET_FILES` give. They override other variables, as in the image.
pub(crate) fn read_secret_files(variables: &SortedMap<String, String>, findings: &mut Findings) -> Vec<Item> {
    // The image looks at the files only then.
    let has_tls = variables.get("KAFKA_ADVERTISED_LISTENERS").is_some_and(|listeners| listeners.contains("SSL://"));
    let item = |(variable, setting): (&str, &str)| {
        let path = file_named_by(variable, variables)?;
        let key = Key::of_kafka(setting)?;
        let place = Place::Variable { name: variable.to_owned() };
        let text = if key.is_secret() { read_secret_file(&path).ok() } else { Some(path.display().to_string()) };
        // The variable may hold the password itself by mistake, so no message has its value.
        match text {
            Some(_) => {}
            None if has_tls => findings.refuse(place.says(format!("this names no readable file in {SECRETS}"))),
            None => {
                findings.warn(place.says(format!("this is ignored, because it names no readable file in {SECRETS}")))
            }
        }
        Some(Item { key, value: Written::Text(text?), place })
    };
    SECRET_FILES.into_iter().filter_map(item).collect()
}

/// The setting that a variable names. `_` stands for a dot, `__` for an underscore, and `___` for a dash.
fn setting_name(variable: &str) -> Option<String> {
    let dotted = |name: &str| name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
    match variable.strip_prefix(BITNAMI_PREFIX) {
        Some(name) => Some(with_whole_listener(dotted(name))),
        None => variable.strip_prefix(PREFIX).map(dotted),
    }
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
    is_for_java || is_service || SECRET_FILES.iter().any(|(known, _)| *known == variable)
}

/// The settings in the variables. `KAFKA_NAME` overrides `KAFKA_CFG_NAME`.
pub(crate) fn read_variables(variables: &SortedMap<String, String>, findings: &mut Findings) -> Vec<Item> {
    let mut items = Vec::new();
    for is_bitnamis in [true, false] {
        let layer = variables.iter().filter(|(variable, _)| variable.starts_with(BITNAMI_PREFIX) == is_bitnamis);
        let layer = layer.filter_map(|(variable, value)| read_variable(variable, value, findings)).collect();
        overlay(&mut items, layer, findings);
    }
    items
}

/// No message has the value, because it may be a password.
fn read_variable(variable: &str, value: &str, findings: &mut Findings) -> Option<Item> {
    let name = setting_name(variable)?;
    let place = Place::Variable { name: variable.to_owned() };
    if let Some(instead) = security_replacement(variable, value) {
        let reason = format!("Pollux cannot set up the security that this variable asks for; remove it, and {instead}");
        findings.refuse(place.says(reason));
        return None;
    }
    let Some(key) = Key::of_kafka(&name) else {
        if !CLUSTER_ID_VARIABLES.contains(&variable) && !is_for_others(variable, value) {
            findings.warn(place.says(format!("unknown setting {name} is ignored{}", advice(&name, kafka_names()))));
        }
        return None;
    };
    // The scripts of the image take these two as not set if they are empty.
    if value.is_empty() && matches!(name.as_str(), "listeners" | "advertised.listeners") {
        return None;
    }
    let text = findings.keep(java_value(value).map_err(|error| place.says(error.to_string())))?;
    Some(Item { key, value: Written::plain(&text), place })
}

/// Warns about the variables that `read_variables` would take.
pub(crate) fn warn_of_unused(variables: &SortedMap<String, String>, findings: &mut Findings) {
    let is_setting = |variable: &&str| setting_name(variable).is_some_and(|name| Key::of_kafka(&name).is_some());
    let unused: Vec<&str> = variables.keys().map(String::as_str).filter(is_setting).collect();
    if !unused.is_empty() {
        let text = format!("these variables are settings of Kafka, and only --env uses them: {}", unused.join(", "));
        findings.warn(Place::Whole.says(text));
    }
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

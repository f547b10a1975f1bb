//! The variables of Bitnami's image of Kafka. It has the settings in `KAFKA_CFG_*`, and its scripts set up users and
//! certificates from further variables.

use crate::input::findings::{Finding, Place};
use crate::input::item::{Item, kafka_item};
use crate::input::keys::Key;
use crate::input::written::without_quotes;
use base::SortedMap;

pub const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

const LOGINS: &str = "put users into listener.name.LISTENER.MECHANISM.sasl.jaas.config, or give them with --add-scram";

/// The variables that ask the scripts for security, and what to do instead.
const FOR_SECURITY: [(&str, &str); 8] = [
    ("KAFKA_CLIENT_USERS", LOGINS),
    ("KAFKA_CLIENT_PASSWORDS", LOGINS),
    ("KAFKA_INTER_BROKER_USER", LOGINS),
    ("KAFKA_INTER_BROKER_PASSWORD", LOGINS),
    ("KAFKA_CONTROLLER_USER", LOGINS),
    ("KAFKA_CONTROLLER_PASSWORD", LOGINS),
    ("KAFKA_CERTIFICATE_PASSWORD", "set ssl.keystore.location and ssl.keystore.password"),
    ("KAFKA_TLS_TRUSTSTORE_FILE", "set ssl.truststore.location"),
];

/// The variables that can give a node a listener with SSL.
const FOR_LISTENERS: [&str; 3] =
    ["KAFKA_CFG_LISTENERS", "KAFKA_CFG_ADVERTISED_LISTENERS", "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP"];

/// Takes a listener with the protocol SSL. By default, the image demands client certificates there, and Kafka does not.
pub(crate) fn ensure_client_auth_is_chosen(
    listener: &str,
    items: &[Item],
    variables: &SortedMap<String, String>,
) -> Result<(), Finding> {
    let value = |variable: &str| variables.get(variable).map_or("", |value| without_quotes(value));
    let names_listener = |variable: &&str| {
        let mut words = value(variable).split(|c: char| !c.is_alphanumeric() && !"_-".contains(c));
        words.any(|word| word.eq_ignore_ascii_case(listener))
    };
    let Some(variable) = FOR_LISTENERS.into_iter().find(names_listener) else { return Ok(()) };
    let own_setting = format!("listener.name.{}.ssl.client.auth", listener.to_lowercase());
    let own_variable = format!("KAFKA_TLS_{}_CLIENT_AUTH", listener.to_uppercase());
    if ["ssl.client.auth", &own_setting].iter().any(|name| kafka_item(items, name).is_some())
        || ["KAFKA_TLS_CLIENT_AUTH", &own_variable].iter().any(|name| value(name) == "none")
    {
        return Ok(());
    }
    Err(Place::Variable { name: variable.to_owned() }.says(format!(
        "Bitnami's image demands client certificates on the listener {listener} by default, and Kafka does not; set \
         KAFKA_CFG_SSL_CLIENT_AUTH to required or none"
    )))
}

/// What to do instead of setting this variable, if it asks for security that Pollux does not set up.
pub(crate) fn security_replacement(variable: &str, value: &str) -> Option<&'static str> {
    let value = value.trim().trim_matches(['"', '\'']);
    if value.is_empty() {
        return None;
    }
    let replacement = |name: &str| {
        // The name of a listener may stand between these two.
        if name.starts_with("KAFKA_TLS_") && name.ends_with("_CLIENT_AUTH") {
            return (value != "none").then_some("set listener.name.LISTENER.ssl.client.auth");
        }
        FOR_SECURITY.iter().find(|(known, _)| *known == name).map(|(_, instead)| *instead)
    };
    replacement(variable).or_else(|| replacement(variable.strip_suffix("_FILE")?))
}

/// These variables write the listeners SASL_SSL and SASL_PLAINTEXT with one underscore.
pub(crate) fn with_whole_listener(name: String) -> String {
    let joined = ["ssl", "plaintext"].into_iter().find_map(|protocol| {
        let rest = name.strip_prefix(&format!("listener.name.sasl.{protocol}."))?;
        Some(format!("listener.name.sasl_{protocol}.{rest}"))
    });
    joined.filter(|joined| Key::of_kafka(joined).is_some()).unwrap_or(name)
}

//! Reads the names of security settings, which may have the prefix of a listener and that of a mechanism.

use crate::catalog::{Catalog, Setting};
use crate::kind::Scope;

/// `SETTING`, `listener.name.LISTENER.SETTING` or `listener.name.LISTENER.MECHANISM.SETTING`.
pub(crate) struct SecurityName<'a> {
    pub listener: Option<&'a str>,
    pub mechanism: Option<&'a str>,
    pub setting: &'static Setting,
}

impl SecurityName<'_> {
    /// None if the name is not that of a security setting.
    pub(crate) fn parse(name: &str) -> Option<SecurityName<'_>> {
        let find = |name: &str| {
            let setting = Catalog::get().find(Scope::Broker, name).or_else(|| Catalog::get().find_plugin(name));
            setting.filter(|setting| concerns_security(setting))
        };
        let Some(rest) = name.strip_prefix("listener.name.") else {
            return Some(SecurityName { listener: None, mechanism: None, setting: find(name)? });
        };
        let (listener, rest) = rest.split_once('.')?;
        if let Some(setting) = find(rest) {
            return Some(SecurityName { listener: Some(listener), mechanism: None, setting });
        }
        let (mechanism, rest) = rest.split_once('.')?;
        Some(SecurityName { listener: Some(listener), mechanism: Some(mechanism), setting: find(rest)? })
    }
}

pub(crate) fn concerns_security(setting: &Setting) -> bool {
    const OTHERS: [&str; 3] =
        ["connections.max.reauth.ms", "connection.failed.authentication.delay.ms", "principal.builder.class"];
    ["ssl.", "sasl.", "delegation.token."].iter().any(|prefix| setting.name.starts_with(prefix))
        || OTHERS.contains(&setting.name)
}

/// A broker reads these settings only with the prefixes of a listener and a mechanism.
pub(crate) fn needs_mechanism(setting: &Setting) -> bool {
    setting.mechanism && setting.name.starts_with("sasl.")
}

/// Whether `SecurityProperties` hold this setting of a broker. The name may have prefixes.
pub fn is_security_setting(name: &str) -> bool {
    SecurityName::parse(name).is_some()
}

/// Whether the value of this dynamic setting of a broker must not be shown. As in Kafka, an unknown one counts.
pub fn is_secret_setting(name: &str) -> bool {
    Catalog::get().find_broker_dynamic(name).is_none_or(|setting| setting.kind.is_sensitive())
}

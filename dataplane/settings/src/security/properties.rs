//! The security settings that hold on one listener, or for one client.

use crate::catalog::{Catalog, Setting};
use crate::input::environment::process_variables;
use crate::java;
use crate::kind::Scope;
use crate::security::classes::ensure_known_class;
use crate::security::java_options::JavaOptions;
use crate::security::names::{SecurityName, concerns_security, needs_mechanism};
use crate::security::protocol::SecurityProtocol;
use crate::security::providers::ConfigProviders;
use crate::value::SettingTexts;
use base::SortedMap;
use std::fmt;

const TRUST_STORE: &str = "ssl.truststore.location";

/// The effective values, under names without a prefix. Defaults are filled in, and placeholders are resolved.
#[derive(Clone, PartialEq, Eq)]
pub struct SecurityProperties {
    listener: String,
    protocol: SecurityProtocol,
    values: SettingTexts,
    /// The values that have the prefix of a mechanism, by that mechanism in lower case.
    by_mechanism: SortedMap<String, SettingTexts>,
    java: JavaOptions,
}

impl SecurityProperties {
    fn with_defaults(listener: &str, protocol: SecurityProtocol, java: JavaOptions) -> SecurityProperties {
        let settings = Catalog::get().settings(Scope::Broker).iter().filter(|setting| concerns_security(setting));
        let default = |setting: &Setting| Some((setting.name.to_owned(), setting.default_text?.to_owned()));
        let values = settings.filter_map(default).collect();
        SecurityProperties { listener: listener.to_owned(), protocol, values, by_mechanism: SortedMap::new(), java }
    }

    /// Applies Kafka's rules for prefixes to the settings of a broker. Of two with the same name, the later one holds.
    pub(crate) fn of_listener<'a>(
        listener: &str,
        protocol: SecurityProtocol,
        texts: impl Iterator<Item = (&'a String, &'a String)>,
        java: JavaOptions,
    ) -> SecurityProperties {
        let mut properties = SecurityProperties::with_defaults(listener, protocol, java);
        let prefix = listener.to_lowercase();
        let mut prefixed = SettingTexts::new();
        for (name, text) in texts {
            let Some(SecurityName { listener, mechanism, setting }) = SecurityName::parse(name) else { continue };
            let layer = match (listener, mechanism) {
                (Some(other), _) if other != prefix => continue,
                // All listeners accept the same tokens.
                (Some(_), _) if setting.name.starts_with("delegation.token.") => continue,
                (_, Some(mechanism)) => properties.by_mechanism.entry(mechanism.to_owned()).or_default(),
                _ if needs_mechanism(setting) => continue,
                (Some(_), None) => &mut prefixed,
                (None, None) if setting.name == "ssl.client.auth" && protocol.has_sasl() => continue,
                (None, None) => &mut properties.values,
            };
            layer.insert(setting.name.to_owned(), java::trim(text).to_owned());
        }
        properties.values.extend(prefixed);
        properties.with_default_trust()
    }

    /// Without a trust store in its settings, Kafka has that of its JVM.
    fn with_default_trust(mut self) -> SecurityProperties {
        if let Some(path) = self.java.trust_store().filter(|_| self.trust_source() == [None; 2]) {
            let password = self.java.trust_store_password().unwrap_or_default();
            self.values.insert(TRUST_STORE.to_owned(), path.to_owned());
            self.values.insert("ssl.truststore.password".to_owned(), password.to_owned());
        }
        self
    }

    /// Reads the properties of a client, and leaves out those that do not concern security. Providers and the options
    /// of Java use the environment of this process.
    pub fn of_client(pairs: impl IntoIterator<Item = (String, String)>) -> Result<SecurityProperties, String> {
        let texts: SettingTexts = pairs.into_iter().collect();
        let variables = process_variables();
        let providers = ConfigProviders::new(&texts, &variables)?;
        let mut properties = Self::with_defaults("", SecurityProtocol::Plaintext, JavaOptions::new(&variables, None));
        for (name, text) in &texts {
            let setting = Catalog::get().find(Scope::Broker, name).filter(|setting| concerns_security(setting));
            if setting.is_none() && !SecurityProperties::is_client_property(name) {
                continue;
            }
            let text = providers.resolve(text).map_err(|reason| format!("{name}: {reason}"))?;
            if let Some(setting) = setting {
                setting.parse(&text).map_err(|error| error.0)?;
                ensure_known_class(name, &text)?;
            }
            properties.values.insert(name.clone(), java::trim(&text).to_owned());
        }
        if let Some(name) = properties.text("security.protocol") {
            properties.protocol = SecurityProtocol::named(name).map_err(|why| format!("security.protocol: {why}"))?;
        }
        Ok(properties.with_default_trust())
    }

    /// Whether `of_client` uses a property with this name.
    pub fn is_client_property(name: &str) -> bool {
        ["ssl.", "sasl.", "security.protocol", "config.providers"].iter().any(|prefix| name.starts_with(prefix))
    }

    /// The values for one mechanism of SASL. On a listener, only these have `sasl.jaas.config` and the classes for
    /// logins.
    pub fn for_mechanism(&self, mechanism: &str) -> SecurityProperties {
        let mut properties = self.clone();
        let own = std::mem::take(&mut properties.by_mechanism).remove(&mechanism.to_lowercase());
        properties.values.extend(own.unwrap_or_default());
        properties
    }

    /// None if the setting is null. A setting that is set to nothing gives an empty text.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub fn list(&self, name: &str) -> Vec<&str> {
        self.text(name).unwrap_or_default().split(',').map(java::trim).filter(|entry| !entry.is_empty()).collect()
    }

    pub fn integer(&self, name: &str) -> Option<i64> {
        java::parse_integer(self.text(name)?)
    }

    pub fn flag(&self, name: &str) -> bool {
        self.text(name).is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// Empty for a client.
    pub fn listener(&self) -> &str {
        &self.listener
    }

    pub fn protocol(&self) -> SecurityProtocol {
        self.protocol
    }

    pub fn java_options(&self) -> &JavaOptions {
        &self.java
    }

    /// The values of the two settings that can give a trust store. An empty one counts as not set.
    pub fn trust_source(&self) -> [Option<&str>; 2] {
        [TRUST_STORE, "ssl.truststore.certificates"].map(|name| self.text(name).filter(|text| !text.is_empty()))
    }

    /// Whether a client has to prove who it is.
    pub fn requires_authentication(&self) -> bool {
        self.protocol.has_sasl() || (self.protocol.has_tls() && self.text("ssl.client.auth") == Some("required"))
    }
}

impl fmt::Debug for SecurityProperties {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = out.debug_struct("SecurityProperties");
        shown.field("listener", &self.listener).field("protocol", &self.protocol).finish_non_exhaustive()
    }
}

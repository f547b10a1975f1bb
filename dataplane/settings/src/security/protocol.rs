//! Kafka's four security protocols, and the one that a listener has.

use crate::value::SettingTexts;
use std::fmt;

pub(crate) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const CONTROLLER_NAMES: &str = "controller.listener.names";

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum SecurityProtocol {
    #[default]
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl SecurityProtocol {
    pub const ALL: [SecurityProtocol; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// The number in the registration of a node.
    pub fn id(self) -> i16 {
        self as i16
    }

    pub fn from_id(id: i16) -> Option<SecurityProtocol> {
        Self::ALL.into_iter().find(|protocol| protocol.id() == id)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Reads a name in any case.
    pub fn named(name: &str) -> Result<SecurityProtocol, String> {
        let name = name.trim();
        let found = Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| format!("{name} is no security protocol; write PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"))
    }

    /// The protocol that the settings of a node's file give a listener.
    pub(crate) fn of_listener(file: &SettingTexts, listener: &str) -> Result<SecurityProtocol, String> {
        let missing = || format!("{PROTOCOL_MAP} has no protocol for the listener {listener}");
        let is_meant = |name: &str| name.trim().to_uppercase() == listener.trim().to_uppercase();
        if let Some(map) = file.get(PROTOCOL_MAP) {
            let mut entries = map.rsplit(',').filter_map(|entry| entry.rsplit_once(':'));
            let (_, protocol) = entries.find(|(name, _)| is_meant(name)).ok_or_else(missing)?;
            return Self::named(protocol).map_err(|reason| format!("{PROTOCOL_MAP}: {reason}"));
        }
        // As in Kafka, a controller's listener needs no entry as long as no listener is secured.
        let is_secured =
            listener_names(file).any(|name| Self::named(name).is_ok_and(|protocol| protocol != Self::Plaintext));
        let is_plain_controller = !is_secured && entries(file, CONTROLLER_NAMES).any(is_meant);
        Self::named(listener).ok().or(is_plain_controller.then_some(Self::Plaintext)).ok_or_else(missing)
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

fn entries<'a>(file: &'a SettingTexts, setting: &'static str) -> impl Iterator<Item = &'a str> {
    file.get(setting).into_iter().flat_map(|list| list.split(','))
}

/// The listeners that a node opens or connects to.
fn listener_names(file: &SettingTexts) -> impl Iterator<Item = &str> {
    let open = file.get("listeners").map_or("PLAINTEXT", String::as_str).split(',');
    open.filter_map(|entry| entry.split("://").next()).chain(entries(file, CONTROLLER_NAMES))
}

pub(crate) fn uses_sasl(file: &SettingTexts) -> bool {
    listener_names(file).any(|name| SecurityProtocol::of_listener(file, name).is_ok_and(SecurityProtocol::has_sasl))
}

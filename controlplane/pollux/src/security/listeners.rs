//! How well the listeners of a node are protected.

use settings::{Listener, NodeConfig, SecurityProtocol, is_loopback};

const MANUAL: &str = "controlplane/pollux/docs/security.md";

pub fn has_secured_listener(config: &NodeConfig) -> bool {
    config.listeners.iter().any(|one| config.broker.security_protocol(&one.name) != SecurityProtocol::Plaintext)
}

/// The warning for a listener that lets strangers in, or shows them passwords.
pub(super) fn open_listener(config: &NodeConfig, Listener { name, host, .. }: &Listener) -> Option<String> {
    let properties = config.broker.security_properties(name);
    let sends_secret = |mechanism: &&str| ["PLAIN", "OAUTHBEARER"].contains(mechanism);
    let danger = match properties.requires_authentication() {
        _ if is_loopback(host) => return None,
        false if config.broker.authorizer().is_some() => "authentication, so anyone may do what User:ANONYMOUS may",
        false => "authentication, so anyone who reaches it may do everything",
        true if !properties.protocol().has_tls()
            && properties.list("sasl.enabled.mechanisms").iter().any(sends_secret) =>
        {
            "TLS, so the network can read passwords and tokens"
        }
        true => return None,
    };
    Some(format!("the listener {name} is open beyond loopback without {danger}; see {MANUAL}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unprotected_listener_beyond_loopback_gets_a_warning() {
        for (set, lacks) in [
            ("listen=127.0.0.1:1", None),
            ("listen=:1", Some("without authentication")),
            ("listeners=SSL://10.0.0.1:1 ssl.client.auth=requested", Some("without authentication")),
            ("listeners=SSL://:1 ssl.client.auth=required", None),
            ("listeners=SASL_SSL://:1 sasl.enabled.mechanisms=PLAIN", None),
            ("listeners=SASL_PLAINTEXT://:1 sasl.enabled.mechanisms=PLAIN", Some("without TLS")),
            ("listeners=CONTROLLER://:1,PLAINTEXT://localhost:2", Some("without authentication")),
        ] {
            let config = NodeConfig::laptop(&set.split(' ').map(str::to_owned).collect::<Vec<_>>()).unwrap();
            let warning = open_listener(&config, &config.listeners[0]);
            assert_eq!(warning.is_some(), lacks.is_some(), "{set}");
            assert!(warning.unwrap_or_default().contains(lacks.unwrap_or_default()), "{set}");
        }
    }
}

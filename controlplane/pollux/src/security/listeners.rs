//! How well the listeners of a node are protected.

use settings::{HostAndPort, Listener, NodeConfig, SecurityProtocol, is_loopback};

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

/// The warning for a controller's listener that lets others act as nodes, although the node is meant to be secured.
pub(super) fn open_controller(config: &NodeConfig, Listener { name, controller, .. }: &Listener) -> Option<String> {
    let needs_login = config.broker.security_properties(name).requires_authentication();
    let cause = match config.broker.authorizer() {
        _ if !controller || !has_secured_listener(config) => return None,
        None => "the node has no authorizer",
        Some(given) if !needs_login && given.super_users.iter().any(|user| user == "User:ANONYMOUS") => {
            "User:ANONYMOUS is a super user"
        }
        Some(_) => return None,
    };
    Some(format!("every client of the listener {name} can read all credentials, because {cause}; see {MANUAL}"))
}

/// The warning for a listener at which any public authority can name a principal.
pub(super) fn public_authorities(config: &NodeConfig, Listener { name, .. }: &Listener) -> Option<String> {
    let properties = config.broker.security_properties(name);
    let checks_clients = properties.text("ssl.client.auth").is_some_and(|text| !["", "none"].contains(&text));
    (properties.protocol().has_tls() && checks_clients && properties.trust_source() == [None; 2]).then(|| {
        format!("the listener {name} accepts client certificates from every authority of this host; set ssl.truststore.location")
    })
}

/// The warning for keys or tokens that cross the network without TLS.
pub(super) fn unprotected_url(config: &NodeConfig, Listener { name, .. }: &Listener) -> Option<String> {
    let properties = config.broker.security_properties(name).for_mechanism("OAUTHBEARER");
    let is_remote = |rest: &str| {
        let authority = rest.split('/').next().unwrap_or(rest);
        !is_loopback(&HostAndPort::parse(authority).map_or(authority.to_owned(), |address| address.host))
    };
    let is_unprotected =
        |setting: &&str| properties.text(setting).and_then(|url| url.strip_prefix("http://")).is_some_and(is_remote);
    let mut settings = ["sasl.oauthbearer.jwks.endpoint.url", "sasl.oauthbearer.token.endpoint.url"].into_iter();
    let setting = settings.find(is_unprotected).filter(|_| properties.protocol().has_sasl())?;
    Some(format!("{setting} of the listener {name} has no TLS, so the network can forge logins; use https"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(set: &str) -> NodeConfig {
        NodeConfig::laptop(&set.split(' ').map(str::to_owned).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn ways_around_a_login_get_a_warning() {
        let node = "listeners=CONTROLLER://:1,C://:2 listener.security.protocol.map=CONTROLLER:SSL,C:SASL_SSL";
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        for (set, expected) in [
            ("sasl.oauthbearer.jwks.endpoint.url=http://keys.example/a".to_owned(), [true, true]),
            (format!("{authorizer} sasl.oauthbearer.jwks.endpoint.url=http://localhost:1/a"), [false, false]),
            (format!("{authorizer} super.users=User:ANONYMOUS"), [true, false]),
        ] {
            let config = read(&format!("{node} {set}"));
            let warnings =
                [open_controller(&config, &config.listeners[0]), unprotected_url(&config, &config.listeners[1])];
            assert_eq!(warnings.map(|warning| warning.is_some()), expected, "{set}");
        }
    }

    #[test]
    fn client_certificates_without_a_trust_store_get_a_warning() {
        for (set, warns) in [("none", false), ("required", true), ("required ssl.truststore.location=ca.pem", false)] {
            let config = read(&format!("listeners=SSL://:1 ssl.client.auth={set}"));
            assert_eq!(public_authorities(&config, &config.listeners[0]).is_some(), warns, "{set}");
        }
    }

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
            let config = read(set);
            let warning = open_listener(&config, &config.listeners[0]);
            assert_eq!(warning.is_some(), lacks.is_some(), "{set}");
            assert!(warning.unwrap_or_default().contains(lacks.unwrap_or_default()), "{set}");
        }
    }
}

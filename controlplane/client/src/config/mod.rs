//! Where a client connects, and as whom.

pub(crate) mod address;
mod librdkafka;
mod login;
pub(crate) mod options;
pub(crate) mod properties;
mod sourced;
pub(crate) mod visitors;

use crate::connection::ClientSecurity;
use crate::error::{ClientError, Result};
use address::Address;
use login::{LOGIN, MECHANISM, PASSWORD_MECHANISMS, PROTOCOL, password_login};
use properties::Properties;
use std::time::Duration;

const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);

const BOOTSTRAP: &str = "bootstrap.servers";
const TIMEOUT: &str = "default.api.timeout.ms";

/// All that `Cluster` needs. Its files have been read.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    bootstrap: Vec<Address>,
    security: ClientSecurity,
    timeout: Duration,
    properties: Properties,
    user: Option<String>,
    is_read_only: bool,
}

impl ClientConfig {
    /// Takes the properties of a Kafka client, such as `bootstrap.servers`.
    pub fn new(mut properties: Properties) -> Result<ClientConfig> {
        let timeout = properties.take_millis(TIMEOUT, DEFAULT_TIMEOUT)?;
        if timeout.is_zero() || timeout > TIMEOUT_MAX {
            return Err(ClientError::usage("choose a timeout between 1 ms and 24 hours"));
        }
        let bootstrap = Address::parse_list(properties.get(BOOTSTRAP).unwrap_or(DEFAULT_BOOTSTRAP))?;
        Ok(ClientConfig {
            bootstrap,
            security: properties.security()?,
            timeout,
            properties,
            user: None,
            is_read_only: false,
        })
    }

    /// The same, but this login replaces any other. The name and the password may come from a stranger.
    pub fn with_login(mut properties: Properties, user: &str, password: &str) -> Result<ClientConfig> {
        if user.is_empty() || password.is_empty() || user.contains('\0') || password.contains('\0') {
            return Err(ClientError::usage("a login needs a name and a password, both without NUL characters"));
        }
        properties.set_default(MECHANISM, PASSWORD_MECHANISMS[0]);
        // Any other mechanism would ignore the password, and log in with what the properties hold.
        if !properties.get(MECHANISM).is_some_and(|name| PASSWORD_MECHANISMS.contains(&name)) {
            let choices = PASSWORD_MECHANISMS.join(", ");
            return Err(ClientError::usage(format!(
                "a login with a password needs one of these mechanisms: {choices}"
            )));
        }
        upgrade_protocol(&mut properties, [("PLAINTEXT", "SASL_PLAINTEXT"), ("SSL", "SASL_SSL")]);
        properties.set(LOGIN, &password_login(user, password));
        Ok(ClientConfig { user: Some(user.to_owned()), ..ClientConfig::new(properties)? })
    }

    /// The same, but its sessions refuse to send any request that could change the cluster.
    pub fn read_only(self) -> ClientConfig {
        ClientConfig { is_read_only: true, ..self }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    pub fn bootstrap(&self) -> &[Address] {
        &self.bootstrap
    }

    /// The name that `with_login` got.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    pub fn security(&self) -> &ClientSecurity {
        &self.security
    }

    /// How long a call waits for its response, and how long an operation is retried.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Producers and consumers find their own properties here.
    pub fn properties(&self) -> &Properties {
        &self.properties
    }

    pub(crate) fn client_id(&self) -> &str {
        self.properties.get("client.id").unwrap_or("pollux")
    }
}

/// Each step has a security protocol, and the one that replaces it.
fn upgrade_protocol(properties: &mut Properties, steps: [(&str, &str); 2]) {
    let protocol = properties.get(PROTOCOL).unwrap_or("PLAINTEXT");
    if let Some((_, upgraded)) = steps.iter().find(|(from, _)| from.eq_ignore_ascii_case(protocol)) {
        properties.set(PROTOCOL, upgraded);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(pairs: &[&str]) -> Properties {
        Properties::read(None, &pairs.iter().map(|pair| pair.to_string()).collect::<Vec<_>>()).expect("pairs")
    }

    #[test]
    fn a_password_is_no_placeholder_and_is_never_shown() {
        let class = "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let properties = properties(&["config.providers=env", class]);
        let config = ClientConfig::with_login(properties, "a\"b", "hunter${env:IS_NOT_SET}\\").expect("a login");
        assert!(config.security().has_login());
        assert!(!format!("{config:?}").contains("hunter"));
    }

    #[test]
    fn a_password_never_falls_back_to_the_token_of_the_properties() {
        let error = ClientConfig::with_login(properties(&["sasl.mechanism=OAUTHBEARER"]), "a", "b");
        assert!(error.expect_err("no password mechanism").to_string().contains("SCRAM-SHA-256"));
    }
}

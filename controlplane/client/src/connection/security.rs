//! TLS and SASL, from the properties of Kafka's clients.

use crate::error::ClientError;
use base::Monotonic;
use sasl::{ClientLogin, SaslClient};
use settings::SecurityProperties;
use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Instant;
use tls::ClientTls;
use tls::rustls::{ClientConfig, ClientConnection};

/// How a client secures its connections. The default is PLAINTEXT. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    tls: Option<Arc<ClientConfig>>,
    sasl: Option<SaslClient>,
}

impl ClientSecurity {
    /// Reads the stores and the JAAS file.
    pub fn new(properties: &SecurityProperties) -> Result<ClientSecurity, ClientError> {
        let sasl = properties.protocol().has_sasl().then(|| SaslClient::new(properties));
        Ok(ClientSecurity {
            tls: tls_config(properties)?,
            sasl: sasl.transpose().map_err(|error| ClientError::usage(error.to_string()))?,
        })
    }

    /// Reads a client's properties from pairs, such as `("security.protocol", "SSL")`.
    pub fn from_pairs(
        pairs: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<ClientSecurity, ClientError> {
        let pairs = pairs.into_iter().map(|(name, value)| (name.into(), value.into()));
        ClientSecurity::new(&SecurityProperties::of_client(pairs).map_err(ClientError::usage)?)
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub fn has_login(&self) -> bool {
        self.sasl.is_some()
    }

    pub fn has_certificate(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.client_auth_cert_resolver.has_certs())
    }

    pub fn without_login(&self) -> ClientSecurity {
        ClientSecurity { tls: self.tls.clone(), ..ClientSecurity::default() }
    }

    /// The server's certificate has to name `host`.
    pub fn new_tls(&self, host: &str) -> io::Result<Option<ClientConnection>> {
        let Some(config) = &self.tls else { return Ok(None) };
        let name = tls::server_name(host.trim_matches(['[', ']'])).map_err(io::Error::other)?;
        ClientConnection::new(Arc::clone(config), name).map(Some).map_err(io::Error::other)
    }

    /// Kerberos asks for a ticket for `host`.
    pub fn new_login(&self, host: &str) -> Option<ClientLogin> {
        self.sasl.clone().map(|client| ClientLogin::new(client).at_host(host))
    }
}

fn tls_config(properties: &SecurityProperties) -> Result<Option<Arc<ClientConfig>>, ClientError> {
    let tls = properties.protocol().has_tls().then(|| ClientTls::new(properties));
    Ok(tls.transpose().map_err(|error| ClientError::usage(error.to_string()))?.map(|tls| tls.config()))
}

/// The clock of logins. That of a measurement begins only after the connections are open.
pub fn login_clock() -> Monotonic {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Monotonic::ZERO + START.elapsed()
}

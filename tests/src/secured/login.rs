//! The ways in which a client can say who it is, as settings of Kafka's client and of librdkafka.

use super::secured_node::{SecuredListener, SecuredNode};
use crate::Result;
use harness::NODE_PATIENCE;
use harness::secured_run::{texts_of, tls_file};
use perf::client::{ClientSecurity, Connection, api_versions_request};
use settings::{SecurityProperties, SettingTexts};

const PACKAGE: &str = "org.apache.kafka.common.security";
/// The owner of the delegation token.
pub(super) const TOKEN_OWNER: &str = "tom";

#[derive(Clone, Debug)]
pub(super) struct IssuedToken {
    pub id: String,
    pub hmac: String,
}

#[derive(Clone, Debug)]
pub(super) enum Proof {
    Nothing,
    /// A file in `tests/golden/tls`.
    Certificate(&'static str),
    Password {
        mechanism: &'static str,
        password: String,
    },
    Bearer,
    Token(IssuedToken),
}

#[derive(Clone, Debug)]
pub(super) struct Login {
    /// The name of the principal.
    pub user: &'static str,
    pub listener: SecuredListener,
    pub proof: Proof,
}

impl Login {
    pub(super) fn with_password(user: &'static str, mechanism: &'static str) -> Login {
        let proof = Proof::Password { mechanism, password: format!("{user}-secret") };
        Login { user, listener: SecuredListener::Sasl, proof }
    }

    pub(super) fn admin() -> Login {
        Login::with_password("admin", "SCRAM-SHA-512")
    }

    pub(super) fn with_token(token: IssuedToken) -> Login {
        Login { user: TOKEN_OWNER, listener: SecuredListener::Sasl, proof: Proof::Token(token) }
    }

    pub(super) fn of_every_kind(token: IssuedToken) -> Vec<Login> {
        vec![
            Login { user: "ANONYMOUS", listener: SecuredListener::Ssl, proof: Proof::Nothing },
            Login { user: "alice", listener: SecuredListener::Mutual, proof: Proof::Certificate("alice.pem") },
            Login::with_password("paula", "PLAIN"),
            Login::with_password("sam", "SCRAM-SHA-256"),
            Login::with_password("sue", "SCRAM-SHA-512"),
            Login { user: "olga", listener: SecuredListener::Sasl, proof: Proof::Bearer },
            Login::with_token(token),
        ]
    }

    /// The same login with a proof that must not be accepted.
    pub(super) fn spoiled(&self) -> Login {
        let mut login = self.clone();
        match &mut login.proof {
            Proof::Nothing => login.listener = SecuredListener::Mutual,
            Proof::Certificate(file) => *file = "stranger.pem",
            Proof::Password { password, .. } | Proof::Token(IssuedToken { hmac: password, .. }) => password.push('x'),
            // The token server gives this client a token for another audience.
            Proof::Bearer => login.user = "stranger",
        }
        login
    }

    pub(super) fn mechanism(&self) -> Option<&'static str> {
        match self.proof {
            Proof::Nothing | Proof::Certificate(_) => None,
            Proof::Password { mechanism, .. } => Some(mechanism),
            Proof::Bearer => Some("OAUTHBEARER"),
            Proof::Token(_) => Some("SCRAM-SHA-256"),
        }
    }

    fn common_settings(&self, node: &SecuredNode) -> SettingTexts {
        let mut texts = match self.mechanism() {
            Some(mechanism) => texts_of(&[("security.protocol", "SASL_SSL"), ("sasl.mechanism", mechanism)]),
            None => texts_of(&[("security.protocol", "SSL")]),
        };
        texts.insert("bootstrap.servers".to_owned(), node.address(self.listener).to_string());
        texts
    }

    pub(super) fn java_settings(&self, node: &SecuredNode) -> SettingTexts {
        let jaas = |module: &str, options: String| {
            texts_of(&[("sasl.jaas.config", &format!("{PACKAGE}.{module}LoginModule required {options};"))])
        };
        let mut texts = match &self.proof {
            Proof::Nothing => SettingTexts::new(),
            Proof::Certificate(file) => {
                texts_of(&[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", &tls_file(file))])
            }
            Proof::Password { mechanism, password } => {
                let module = if *mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
                jaas(module, format!(r#"username="{}" password="{password}""#, self.user))
            }
            Proof::Token(IssuedToken { id, hmac }) => {
                jaas("scram.Scram", format!(r#"username="{id}" password="{hmac}" tokenauth="true""#))
            }
            Proof::Bearer => texts_of(&[
                ("sasl.jaas.config", &format!("{PACKAGE}.oauthbearer.OAuthBearerLoginModule required;")),
                (
                    "sasl.login.callback.handler.class",
                    &format!("{PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler"),
                ),
                ("sasl.oauthbearer.token.endpoint.url", &node.token_endpoint()),
                ("sasl.oauthbearer.client.credentials.client.id", self.user),
                ("sasl.oauthbearer.client.credentials.client.secret", "any"),
                ("sasl.oauthbearer.scope", "records"),
            ]),
        };
        texts.extend(texts_of(&[("ssl.truststore.location", &tls_file("trust.jks"))]));
        texts.extend(self.common_settings(node));
        texts
    }

    pub(super) fn librdkafka_settings(&self, node: &SecuredNode) -> SettingTexts {
        let mut texts = match &self.proof {
            Proof::Nothing => SettingTexts::new(),
            Proof::Certificate(file) => {
                texts_of(&[("ssl.key.location", &tls_file(file)), ("ssl.certificate.location", &tls_file(file))])
            }
            Proof::Password { password, .. } => texts_of(&[("sasl.username", self.user), ("sasl.password", password)]),
            Proof::Token(IssuedToken { id, hmac }) => {
                texts_of(&[("sasl.username", id), ("sasl.password", hmac), ("tokenauth", "true")])
            }
            Proof::Bearer => texts_of(&[
                ("sasl.oauthbearer.method", "oidc"),
                ("sasl.oauthbearer.token.endpoint.url", &node.token_endpoint()),
                ("sasl.oauthbearer.client.id", self.user),
                ("sasl.oauthbearer.client.secret", "any"),
            ]),
        };
        texts.extend(texts_of(&[("ssl.ca.location", &tls_file("ca.pem"))]));
        texts.extend(self.common_settings(node));
        texts
    }

    /// A connection of our own client, which the node has accepted.
    pub(super) fn connect(&self, node: &SecuredNode) -> Result<Connection> {
        let security = ClientSecurity::new(&SecurityProperties::of_client(self.java_settings(node))?)?;
        let mut connection = Connection::open_secured(node.address(self.listener), NODE_PATIENCE, &security)?;
        connection.call(3, &api_versions_request())?;
        Ok(connection)
    }

    /// Fails if the attempt ends for another reason than the node's verdict.
    pub(super) fn is_refused(&self, node: &SecuredNode) -> Result<bool> {
        let verdict = if self.mechanism().is_some() { "SASL_AUTHENTICATION_FAILED" } else { "alert" };
        match self.connect(node) {
            Err(error) if error.to_string().contains(verdict) => Ok(true),
            other => other.map(|_| false),
        }
    }
}

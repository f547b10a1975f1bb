//! Secures all nodes and clients of this program, with the certificates in `tests/golden/tls`. The listeners keep their
//! names, so the one with the name PLAINTEXT then has TLS.

use crate::error::Result;
use crate::java::workspace;
use crate::kdc::{Kdc, NODE_PRINCIPAL};
use client::connection::{ClientSecurity, secure_all_connections};
use settings::{SecurityProperties, SettingTexts};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;

/// The password of the stores in `tests/golden/tls`.
pub const STORE_PASSWORD: &str = "store-secret";
/// The user of the nodes.
const NODE_USER: &str = "node";
/// The user of the clients.
pub const CLIENT_USER: &str = "client";
const MECHANISM: &str = "SCRAM-SHA-512";
const SERVICE: (&str, &str) = ("sasl.kerberos.service.name", "kafka");
const LOGIN_PAUSE_MAX: Duration = Duration::from_millis(250);

static RUN: OnceLock<SecuredRun> = OnceLock::new();

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protection {
    Tls,
    /// TLS, SCRAM and the authorizer. Nodes and clients are super users.
    TlsAndLogins,
}

pub struct SecuredRun {
    protection: Protection,
    /// The certificate names only the loopback address, so clients cannot check any other.
    is_on_loopback: bool,
    client_file: PathBuf,
    /// With these, the logins use GSSAPI instead of SCRAM.
    kerberos: Option<KerberosModules>,
}

/// Values of `sasl.jaas.config`.
struct KerberosModules {
    node: String,
    client: String,
}

/// The path of a file in `tests/golden/tls`.
pub fn tls_file(name: &str) -> String {
    workspace().join("tests/golden/tls").join(name).display().to_string()
}

pub fn texts_of(pairs: &[(&str, &str)]) -> SettingTexts {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// The lines of a properties file.
pub fn properties_text(texts: &SettingTexts) -> String {
    texts.iter().map(|(name, value)| format!("{name}={value}\n")).collect()
}

fn scram_module(user: &str) -> String {
    format!("org.apache.kafka.common.security.scram.ScramLoginModule required username={user} password={user}-secret;")
}

impl SecuredRun {
    /// Call this before the first node. Returns the file with the properties of clients, which the caller keeps.
    pub fn begin(protection: Protection, is_on_loopback: bool) -> Result<NamedTempFile> {
        SecuredRun::begin_with(protection, is_on_loopback, None)
    }

    /// `TlsAndLogins` with Kerberos instead of SCRAM, on the loopback address. Call this before any other work, because
    /// it runs the program again (`Kdc::start_for_program`). The caller keeps both results.
    pub fn begin_with_kerberos() -> Result<(Kdc, NamedTempFile)> {
        let kdc = Kdc::start_for_program()?;
        kdc.add(NODE_PRINCIPAL, &[])?;
        kdc.add(CLIENT_USER, &[])?;
        kdc.kinit(CLIENT_USER)?;
        let modules = KerberosModules { node: kdc.login_module(NODE_PRINCIPAL), client: kdc.login_module(CLIENT_USER) };
        Ok((kdc, SecuredRun::begin_with(Protection::TlsAndLogins, true, Some(modules))?))
    }

    fn begin_with(
        protection: Protection,
        is_on_loopback: bool,
        kerberos: Option<KerberosModules>,
    ) -> Result<NamedTempFile> {
        let file = NamedTempFile::with_prefix("pollux-proof-client-")?;
        let client_file = file.path().to_owned();
        let run = RUN.get_or_init(|| SecuredRun { protection, is_on_loopback, client_file, kerberos });
        std::fs::write(&file, properties_text(&run.client_properties()))?;
        secure_all_connections(ClientSecurity::new(&SecurityProperties::of_client(run.client_properties())?)?);
        Ok(file)
    }

    pub fn of_program() -> Option<&'static SecuredRun> {
        RUN.get()
    }

    fn protocol(&self) -> &'static str {
        if self.protection == Protection::Tls { "SSL" } else { "SASL_SSL" }
    }

    fn trust(&self) -> SettingTexts {
        texts_of(&[
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &tls_file("ca.pem")),
            ("ssl.endpoint.identification.algorithm", if self.is_on_loopback { "https" } else { "" }),
        ])
    }

    pub fn client_properties(&self) -> SettingTexts {
        let mut texts = self.trust();
        texts.extend(texts_of(&[("security.protocol", self.protocol())]));
        if let Some(modules) = &self.kerberos {
            texts.extend(texts_of(&[("sasl.mechanism", "GSSAPI"), ("sasl.jaas.config", &modules.client), SERVICE]));
        } else if self.protection == Protection::TlsAndLogins {
            texts.extend(texts_of(&[("sasl.mechanism", MECHANISM), ("sasl.jaas.config", &scram_module(CLIENT_USER))]));
        }
        texts
    }

    pub(super) fn node_settings(&self) -> SettingTexts {
        let mut texts = self.trust();
        texts.extend(texts_of(&[
            ("listener.security.protocol.map", &format!("PLAINTEXT:{0},OTHER:{0},CONTROLLER:{0}", self.protocol())),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("ssl.keystore.location", &tls_file("node.jks")),
            ("ssl.keystore.password", STORE_PASSWORD),
        ]));
        if let Some(modules) = &self.kerberos {
            // GSSAPI is the default of all settings for mechanisms.
            texts.extend(texts_of(&[
                SERVICE,
                ("listener.name.plaintext.gssapi.sasl.jaas.config", &modules.node),
                ("listener.name.controller.gssapi.sasl.jaas.config", &modules.node),
                ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                ("super.users", &format!("User:kafka;User:{CLIENT_USER}")),
            ]));
        } else if self.protection == Protection::TlsAndLogins {
            texts.extend(texts_of(&[
                ("sasl.enabled.mechanisms", MECHANISM),
                ("sasl.mechanism.inter.broker.protocol", MECHANISM),
                ("sasl.mechanism.controller.protocol", MECHANISM),
                ("listener.name.plaintext.scram-sha-512.sasl.jaas.config", &scram_module(NODE_USER)),
                ("listener.name.controller.scram-sha-512.sasl.jaas.config", &scram_module(NODE_USER)),
                ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                ("super.users", &format!("User:{NODE_USER};User:{CLIENT_USER}")),
            ]));
        }
        texts
    }
}

/// Pauses a wait that connects for each attempt. Without the pause, its handshakes would starve a starting node.
pub(crate) fn pause_between_logins(waiting_since: Instant) {
    if RUN.get().is_some() {
        std::thread::sleep((waiting_since.elapsed() / 10).min(LOGIN_PAUSE_MAX));
    }
}

/// The name that members of a cluster advertise instead of the loopback address, because their principal has it.
pub(crate) fn host_name() -> Option<String> {
    RUN.get()?.kerberos.as_ref().map(|_| "localhost".to_owned())
}

/// Further arguments of `pollux format` and `kafka-storage format`. These functions return none in a plain run.
pub fn format_arguments() -> Vec<String> {
    let has_logins = RUN.get().is_some_and(|run| run.protection == Protection::TlsAndLogins && run.kerberos.is_none());
    let users = [NODE_USER, CLIENT_USER].into_iter().filter(|_| has_logins);
    users.map(|user| format!("--add-scram={MECHANISM}=[name={user},password={user}-secret]")).collect()
}

/// Further arguments of Kafka's tools and of `pollux perf`.
pub fn tool_arguments() -> Vec<String> {
    RUN.get().iter().flat_map(|run| ["--command-config".to_owned(), run.client_file.display().to_string()]).collect()
}

/// Options of the JVM. Our Java programs give their clients the system properties that begin with `client.`.
pub fn java_options() -> Vec<String> {
    let properties = RUN.get().into_iter().flat_map(SecuredRun::client_properties);
    properties.map(|(name, value)| format!("-Dclient.{name}={value}")).collect()
}

/// Further arguments of kcat, and of other programs with librdkafka.
pub fn kcat_arguments() -> Vec<String> {
    let Some(run) = RUN.get() else { return Vec::new() };
    let mut arguments = vec![
        format!("-Xsecurity.protocol={}", run.protocol()),
        format!("-Xssl.ca.location={}", tls_file("ca.pem")),
        format!("-Xssl.endpoint.identification.algorithm={}", if run.is_on_loopback { "https" } else { "none" }),
    ];
    if run.kerberos.is_some() {
        // The ticket cache has the client's ticket, so librdkafka needs no kinit.
        arguments.push("-Xsasl.mechanism=GSSAPI".to_owned());
        arguments.push("-Xsasl.kerberos.min.time.before.relogin=0".to_owned());
    } else if run.protection == Protection::TlsAndLogins {
        arguments.push(format!("-Xsasl.mechanism={MECHANISM}"));
        arguments.push(format!("-Xsasl.username={CLIENT_USER}"));
        arguments.push(format!("-Xsasl.password={CLIENT_USER}-secret"));
    }
    arguments
}

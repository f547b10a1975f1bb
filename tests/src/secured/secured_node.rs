//! The node with its listeners, and the token server that it trusts.

use crate::{Result, wait};
use harness::java::workspace;
use harness::process::Process;
use harness::secured_run::{STORE_PASSWORD, texts_of, tls_file};
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, NODE_PATIENCE, free_ports, scratch_folder};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// How long a login holds on the listener `Brief`.
pub(super) const BRIEF_SESSION: Duration = Duration::from_millis(1500);

const JAAS: &str = r#"KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required user_paula="paula-secret";
    org.apache.kafka.common.security.scram.ScramLoginModule required;
    org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
};"#;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SecuredListener {
    /// TLS 1.3 alone, with a key in PEM. It has the name OTHER.
    Ssl,
    /// TLS 1.2 with client certificates, and a key in PKCS12.
    Mutual,
    /// SASL_SSL with all mechanisms, and a key in JKS.
    Sasl,
    /// The same with short sessions.
    Brief,
}

pub(super) struct SecuredNode {
    pub pollux: Pollux,
    /// In the order of `SecuredListener`.
    ports: Vec<u16>,
    issuer: String,
    _token_server: Process,
    scratch: tempfile::TempDir,
}

/// A file that `.ci/run client-libraries` installs.
pub(super) fn installed_file(name: &str) -> Result<PathBuf> {
    let path = Some(workspace().join("target/applications").join(name)).filter(|path| path.is_file());
    Ok(path.ok_or_else(|| format!("target/applications/{name} is missing: run .ci/run client-libraries"))?)
}

impl SecuredNode {
    pub(super) fn start(own: &[String]) -> Result<SecuredNode> {
        let scratch = scratch_folder("secured")?;
        let token_port = free_ports(1)?[0];
        let token_server = start_token_server(token_port, &scratch.path().join("token-server.log"))?;
        let issuer = format!("http://127.0.0.1:{token_port}");
        let ports = free_ports(4)?;
        let [key_store, jaas] = ["node.pem", "jaas.conf"].map(|name| scratch.path().join(name).display().to_string());
        std::fs::copy(tls_file("node.pem"), &key_store)?;
        std::fs::write(&jaas, JAAS)?;
        let further = ["MUTUAL", "SASL", "BRIEF"].iter().zip(&ports[1..]);
        let further: Vec<String> = further.map(|(name, port)| format!("{name}://127.0.0.1:{port}")).collect();
        let settings = texts_of(&[
            ("listeners", &further.join(",")),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:SSL,MUTUAL:SSL,SASL:SASL_SSL,BRIEF:SASL_SSL"),
            ("ssl.keystore.location", &tls_file("node.jks")),
            ("ssl.keystore.password", STORE_PASSWORD),
            ("ssl.truststore.location", &tls_file("trust.jks")),
            ("listener.name.other.ssl.keystore.location", &key_store),
            ("listener.name.other.ssl.enabled.protocols", "TLSv1.3"),
            ("listener.name.mutual.ssl.keystore.location", &tls_file("node.p12")),
            ("listener.name.mutual.ssl.enabled.protocols", "TLSv1.2"),
            ("listener.name.mutual.ssl.client.auth", "required"),
            ("listener.name.brief.connections.max.reauth.ms", &BRIEF_SESSION.as_millis().to_string()),
            ("ssl.principal.mapping.rules", "RULE:^CN=([^,]*),O=Pollux$/$1/"),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
            ("sasl.oauthbearer.jwks.endpoint.url", &format!("{issuer}/jwks")),
            ("sasl.oauthbearer.expected.issuer", &issuer),
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("connection.failed.authentication.delay.ms", "10"),
            ("delegation.token.secret.key", "token-secret"),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:admin"),
        ]);
        let own = [own, &[format!("jaas_file={jaas}")]].concat();
        let options = BrokerOptions { settings, own, second_listener: Some(ports[0]), ..BrokerOptions::default() };
        let mut pollux = Pollux::prepare(&options)?;
        pollux.format(&["--add-scram", "SCRAM-SHA-512=[name=admin,password=admin-secret]"])?;
        pollux.start()?;
        Ok(SecuredNode { pollux, ports, issuer, _token_server: token_server, scratch })
    }

    pub(super) fn address(&self, listener: SecuredListener) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports[listener as usize]).into()
    }

    /// The whole lines that both processes have written so far.
    pub(super) fn audit_log(&self) -> Result<Vec<serde_json::Value>> {
        let read = |name: &str| std::fs::read_to_string(self.pollux.data().join("audit").join(name));
        let text = read("dataplane.jsonl")? + &read("controlplane.jsonl")?;
        Ok(text.lines().flat_map(serde_json::from_str).collect())
    }

    pub(super) fn token_endpoint(&self) -> String {
        format!("{}/token", self.issuer)
    }

    /// A file in the node's temporary folder. `node.pem` is the key store of the listener `Ssl`.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }
}

fn start_token_server(port: u16, log: &Path) -> Result<Process> {
    let mut command = Command::new("node");
    command.arg(installed_file("oauth/server.mjs")?).arg(port.to_string());
    let mut process = Process::start(command, "the token server", log, false)?;
    wait::until("the token server", NODE_PATIENCE, || match process.ended()? {
        Some(_) => Err(format!("the token server has ended:\n{}", process.tail()).into()),
        None => Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()),
    })?;
    Ok(process)
}

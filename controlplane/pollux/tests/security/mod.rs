//! A secured node as its operator sees it: its start, its files, and where its secrets do not appear.

mod bundle;
mod canaries;
mod kerberos;
mod metrics_page;
mod starting;
mod user_file;

use crate::common::PATIENCE;
use harness::secured_run::{texts_of, tls_file};
use perf::client::{ClientSecurity, Connection};
use settings::SecurityProperties;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const PASSWORD: &str = "canary-of-admin";
const ADD_ADMIN: &str = "--add-scram=SCRAM-SHA-256=[name=admin,password=${env:ADMIN_PASSWORD}]";

/// Writes the configuration for `pollux` into the folder.
fn configure(folder: &Path) {
    let text = format!(
        "listeners=CLIENTS://127.0.0.1:0\nlistener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SASL_SSL\n\
         ssl.keystore.location={}\nssl.keystore.password=store-secret\nssl.truststore.location={}\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
         sasl.mechanism.controller.protocol=SCRAM-SHA-256\nsuper.users=User:admin\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nconfig.providers=env\n\
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
         log.dirs=data\nsize=128MiB\nlane_ring=8MiB\ncores=1\nmetrics=off\n",
        tls_file("node.jks"),
        tls_file("ca.pem")
    );
    std::fs::write(folder.join("node.properties"), text).unwrap();
    let jaas = format!("KafkaServer {{ {SCRAM} username=\"admin\" password=\"{PASSWORD}\"; }};");
    std::fs::write(folder.join("jaas.conf"), jaas).unwrap();
}

/// The executable in the folder, with a umask that protects nothing. `line` has its arguments.
fn pollux(folder: &Path, line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", r#"umask 0 && exec "$0" "$@""#, env!("CARGO_BIN_EXE_pollux")]).args(line.split(' '));
    command.env("ADMIN_PASSWORD", PASSWORD).env("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas.conf");
    command.current_dir(folder);
    command
}

/// Runs a command, and returns all that it has printed.
#[track_caller]
fn printed(folder: &Path, line: &str, code: i32) -> String {
    let output = pollux(folder, line).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

fn log_in(address: SocketAddr, password: &str) -> Option<Connection> {
    let properties = SecurityProperties::of_client(texts_of(&[
        ("security.protocol", "SASL_SSL"),
        ("ssl.truststore.location", &tls_file("ca.pem")),
        ("sasl.mechanism", "SCRAM-SHA-256"),
        ("sasl.jaas.config", &format!("{SCRAM} username=\"admin\" password=\"{password}\";")),
    ]));
    Connection::open_secured(address, PATIENCE, &ClientSecurity::new(&properties.unwrap()).unwrap()).ok()
}

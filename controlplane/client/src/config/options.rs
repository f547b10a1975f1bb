//! The options with which every command connects. Each is a short form of Kafka's client properties.

use super::login::KERBEROS_MECHANISM;
use super::properties::Properties;
use super::sourced::{Sourced, WithSource};
use super::{BOOTSTRAP, ClientConfig, LOGIN, MECHANISM, PASSWORD_MECHANISMS, TIMEOUT, upgrade_protocol};
use crate::error::{ClientError, Result};
use base::Secret;
use clap::builder::{PathBufValueParser, StringValueParser};
use clap::{Args, ValueHint};
use jiff::{Span, SpanRelativeTo};
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const PASSWORD_VARIABLE: &str = "POLLUX_PASSWORD";
const MECHANISMS: [&str; 4] =
    [PASSWORD_MECHANISMS[0], PASSWORD_MECHANISMS[1], PASSWORD_MECHANISMS[2], KERBEROS_MECHANISM];
/// The largest file with a password, a key or certificates.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Connection")]
pub struct ConnectionOptions {
    /// Brokers to ask first, separated by commas [default: 127.0.0.1:9092]
    #[arg(short = 'b', long, global = true, env = "POLLUX_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    #[arg(value_parser = WithSource(StringValueParser::new()))]
    pub bootstrap_server: Option<Sourced<String>>,
    /// A file with the properties of a Kafka client
    #[arg(long, global = true, env = "POLLUX_COMMAND_CONFIG", value_name = "FILE")]
    #[arg(value_parser = WithSource(PathBufValueParser::new()), value_hint = ValueHint::FilePath)]
    pub command_config: Option<Sourced<PathBuf>>,
    /// A property of a Kafka client. It overrides the file, and may be repeated
    #[arg(short = 'X', long, global = true, value_name = "NAME=VALUE", value_parser = PropertyArguments::parser())]
    pub command_property: Vec<PropertyArguments>,
    /// How long to wait for the cluster, such as 5s or 2m [default: 30s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    /// Connect with TLS, and trust the certificate authorities of this host
    #[arg(long, global = true)]
    pub tls: bool,
    /// Connect with TLS, and trust the certificates in this PEM file
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub tls_ca: Option<String>,
    /// Connect with TLS, and present the client certificate in this PEM file
    #[arg(long, global = true, value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// The private key of --tls-cert, if it has a PEM file of its own
    #[arg(long, global = true, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// Log in as this user. The password comes from --password-file, POLLUX_PASSWORD or a prompt
    #[arg(short = 'u', long, global = true, env = "POLLUX_USER", value_name = "NAME")]
    #[arg(value_parser = WithSource(StringValueParser::new()))]
    pub user: Option<Sourced<String>>,
    /// A file whose first line is the password of --user
    #[arg(long, global = true, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// How to log in. GSSAPI takes your tickets of Kerberos, and needs no --user [default: SCRAM-SHA-512]
    #[arg(long, global = true, value_name = "NAME", value_parser = MECHANISMS, ignore_case = true)]
    pub sasl_mechanism: Option<String>,
}

/// All values of `-X`. If it stands both before and after a subcommand, clap drops the first values, which may ask for
/// TLS. So its parser collects them in one list.
#[derive(Clone, Debug, Default)]
pub struct PropertyArguments(Secret<Arc<Mutex<Vec<String>>>>);

impl PropertyArguments {
    fn parser() -> impl Fn(&str) -> Result<PropertyArguments, Infallible> + Clone {
        let all = PropertyArguments::default();
        move |pair| {
            all.pairs().push(pair.to_owned());
            Ok(all.clone())
        }
    }

    fn pairs(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.expose().lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ConnectionOptions {
    /// Reads the files, and asks for the password if it has no other source.
    pub fn config(&self) -> Result<ClientConfig> {
        let (properties, user) = self.properties_and_user()?;
        match user {
            Some(user) => ClientConfig::with_login(properties, user, self.password(user)?.expose()),
            None if self.password_file.is_some() => Err(ClientError::usage("--password-file needs --user NAME")),
            None => ClientConfig::new(properties),
        }
    }

    /// All options but the user and the password, which `ClientConfig::with_login` adds.
    pub fn properties(&self) -> Result<Properties> {
        Ok(self.properties_and_user()?.0)
    }

    /// A variable never overrides `-X`, or a file that the command line names.
    fn properties_and_user(&self) -> Result<(Properties, Option<&str>)> {
        let pairs: Vec<String> = self.command_property.first().map(|all| all.pairs().clone()).unwrap_or_default();
        let arguments = Properties::read(None, &pairs)?;
        arguments.ensure_read_by_commands()?;
        let file = self.command_config.as_ref();
        let mut properties = Properties::read(file.map(|file| file.value.as_path()), &pairs)?;
        let typed = if file.is_some_and(|file| file.is_typed) { &properties } else { &arguments };
        let overrides = |option: &Sourced<String>, name| option.is_typed || typed.get(name).is_none();
        let mut user = self.user.as_ref().filter(|user| !user.value.is_empty() && overrides(user, LOGIN));
        if let Some(servers) = self.bootstrap_server.as_ref().filter(|servers| overrides(servers, BOOTSTRAP)) {
            properties.set(BOOTSTRAP, &servers.value);
        }
        if let Some(timeout) = self.timeout {
            properties.set(TIMEOUT, &timeout.as_millis().to_string());
        }
        if let Some(mechanism) = &self.sasl_mechanism {
            properties.set(MECHANISM, &mechanism.to_ascii_uppercase());
            if mechanism.eq_ignore_ascii_case(KERBEROS_MECHANISM) {
                if user.take().is_some_and(|user| user.is_typed) {
                    return Err(ClientError::usage(
                        "GSSAPI takes the name from your ticket; remove --user, and run kinit",
                    ));
                }
                upgrade_protocol(&mut properties, [("PLAINTEXT", "SASL_PLAINTEXT"), ("SSL", "SASL_SSL")]);
            }
        }
        if self.tls || self.tls_ca.is_some() || self.tls_cert.is_some() {
            upgrade_protocol(&mut properties, [("PLAINTEXT", "SSL"), ("SASL_PLAINTEXT", "SASL_SSL")]);
        }
        if let Some(path) = &self.tls_ca {
            properties.take("ssl.truststore.certificates");
            properties.set("ssl.truststore.location", path);
        }
        match (&self.tls_cert, &self.tls_key) {
            (Some(chain), Some(key)) => {
                properties.take("ssl.keystore.location");
                properties.set("ssl.keystore.certificate.chain", &read_file(chain)?);
                properties.set("ssl.keystore.key", &read_file(key)?);
            }
            (Some(both), None) => {
                properties.take("ssl.keystore.certificate.chain");
                properties.take("ssl.keystore.key");
                properties.set("ssl.keystore.location", &both.to_string_lossy());
            }
            (None, _) => {}
        }
        Ok((properties, user.map(|user| user.value.as_str())))
    }

    fn password(&self, user: &str) -> Result<Secret> {
        if let Some(path) = &self.password_file {
            return read_password_file(path);
        }
        // The prompt uses the terminal itself, so standard input may be a pipe with records.
        let prompt = || {
            let question = format!("Password of {}: ", user.escape_debug());
            io::stderr().is_terminal().then(|| rpassword::prompt_password(question).ok())?
        };
        std::env::var(PASSWORD_VARIABLE).ok().or_else(prompt).map(Secret::new).ok_or_else(|| {
            ClientError::usage(format!("--user needs a password: set {PASSWORD_VARIABLE}, or add --password-file FILE"))
        })
    }
}

/// The first line of a file.
pub fn read_password_file(path: &Path) -> Result<Secret> {
    read_password(&mut read_file(path)?.as_bytes(), &path.to_string_lossy())
}

/// The first line of `source`. Errors call it `name`.
pub fn read_password(source: &mut dyn Read, name: &str) -> Result<Secret> {
    let text = read_text(source).map_err(|error| ClientError::usage(format!("cannot read {name}: {error}")))?;
    match text.trim_start_matches('\u{feff}').lines().next() {
        None | Some("") => Err(ClientError::usage(format!("write the password in the first line of {name}"))),
        Some(line) => Ok(Secret::new(line.to_owned())),
    }
}

fn read_file(path: &Path) -> Result<String> {
    let text = File::open(path).and_then(|mut file| read_text(&mut file));
    text.map_err(|error| ClientError::usage(format!("cannot read {}: {error}", path.display())))
}

fn read_text(source: &mut dyn Read) -> io::Result<String> {
    let text = io::read_to_string(source.take(FILE_BYTES_MAX + 1))?;
    match text.len() as u64 {
        ..=FILE_BYTES_MAX => Ok(text),
        _ => Err(io::Error::other(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20))),
    }
}

/// Reads a duration such as `500ms`, `1h30m` or `7 days`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let span = if text == "0" { Ok(Span::new()) } else { text.parse() };
    let signed = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    signed.and_then(Duration::try_from).map_err(|_| "write a duration such as 500ms, 30s, 1h30m or 7d".to_owned())
}

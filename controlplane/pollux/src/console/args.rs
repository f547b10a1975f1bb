//! The options of `pollux console` and `pollux start --console`.

use crate::log_output::LogFormat;
use base::Secret;
use clap::Args;
use settings::HostAndPort;
use std::convert::Infallible;
use std::path::PathBuf;
use web_console::{ConsoleOptions, RegistryOptions, SchemaOptions, parse_address, parse_host_name};

#[derive(Args, Debug)]
pub struct ConsoleArgs {
    /// Print the URL as JSON.
    #[arg(long)]
    pub json: bool,
    /// The format of the log on the standard error. With json, each line is one object.
    #[arg(long, value_name = "FORMAT", env = "POLLUX_LOG_FORMAT", default_value = "text", ignore_case = true)]
    pub log_format: LogFormat,
    /// The process id of `start --console`. This process ends with it, and has its socket as the standard input.
    #[arg(long, hide = true, value_name = "PID")]
    pub supervisor: Option<i32>,
    #[command(flatten)]
    pub options: ConsoleOptions,
}

#[derive(Args, Debug, Clone)]
pub struct NodeConsoleArgs {
    /// Also serve the web console.
    #[arg(long)]
    pub console: bool,
    /// The address of the console [default: 127.0.0.1:9680, or a free port with --ephemeral]. Beyond loopback, it needs
    /// HTTPS and a listener with SASL.
    #[arg(long, value_name = "HOST:PORT", requires = "console", value_parser = parse_address)]
    pub console_listen: Option<HostAndPort>,
    /// A host name under which browsers reach the console, beside localhost and its IP address.
    /// It needs a listener with SASL.
    #[arg(long, value_name = "NAME", requires = "console", value_delimiter = ',', value_parser = parse_host_name)]
    pub console_allowed_host: Vec<String>,
    /// Serve the console over HTTPS, with the certificate chain in this PEM file.
    #[arg(long, value_name = "FILE", requires = "console")]
    pub console_https_cert: Option<PathBuf>,
    /// The PEM file with the key of that certificate [default: the same file].
    #[arg(long, value_name = "FILE", requires = "console_https_cert")]
    pub console_https_key: Option<PathBuf>,
    /// The metrics addresses of all brokers, for the charts [default: those of the nodes that this command starts].
    #[arg(long, value_name = "HOST:PORT", requires = "console", value_delimiter = ',', value_parser = parse_address)]
    pub console_metrics: Vec<HostAndPort>,
    /// Let the console refuse every change, whatever rights a visitor has.
    #[arg(long, requires = "console")]
    pub console_read_only: bool,
    /// Let visitors delete and trim topics, and change users and ACLs, although the console has no login.
    #[arg(long, requires = "console", conflicts_with = "console_read_only")]
    pub console_allow_destructive: bool,
    /// A registry with Confluent's API, for the console. Commas separate several addresses of it.
    #[arg(long, value_name = "URL", requires = "console", value_parser = parse_secret)]
    pub console_schema_registry: Option<Secret>,
    /// Log in to the registry as this user.
    #[arg(long, value_name = "NAME", requires = "console")]
    pub console_schema_registry_user: Option<String>,
    /// A file whose first line is that user's password.
    #[arg(long, value_name = "FILE", requires = "console")]
    pub console_schema_registry_password_file: Option<PathBuf>,
    /// A file whose first line is a bearer token for the registry.
    #[arg(long, value_name = "FILE", requires = "console", conflicts_with = "console_schema_registry_user")]
    pub console_schema_registry_token_file: Option<PathBuf>,
    /// Trust the certificates in this PEM file for the registry [default: those of this host].
    #[arg(long, value_name = "FILE", requires = "console")]
    pub console_schema_registry_ca: Option<String>,
    /// The schema of a topic's values, as for `pollux console --value-schema`. It may be repeated.
    #[arg(long, value_name = "TOPIC=FILE", requires = "console")]
    pub console_value_schema: Vec<String>,
    /// The same for the keys.
    #[arg(long, value_name = "TOPIC=FILE", requires = "console")]
    pub console_key_schema: Vec<String>,
}

/// It never fails, because clap would quote the value, which may have a password.
fn parse_secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret::new(text.to_owned()))
}

impl NodeConsoleArgs {
    pub fn schemas(&self) -> SchemaOptions {
        let registry = RegistryOptions {
            schema_registry: self.console_schema_registry.clone(),
            schema_registry_user: self.console_schema_registry_user.clone(),
            schema_registry_password_file: self.console_schema_registry_password_file.clone(),
            schema_registry_token_file: self.console_schema_registry_token_file.clone(),
            schema_registry_ca: self.console_schema_registry_ca.clone(),
        };
        SchemaOptions {
            value_schema: self.console_value_schema.clone(),
            key_schema: self.console_key_schema.clone(),
            registry,
        }
    }
}

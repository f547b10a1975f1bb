//! `pollux start --console`: runs `pollux console` as a further process, so that no request can harm the node.
//! The parent holds the socket. So a bad address stops the start, and a restart of the console keeps its port.

use super::args::NodeConsoleArgs;
use crate::cli::NodeArgs;
use crate::log_output::LogFormat;
use crate::own_executable::own_executable;
use crate::security::hidden_arguments::add_arguments;
use crate::start_error::{StartError, system};
use base::Secret;
use rustix::process::{Pid, WaitOptions, waitpid};
use settings::{HostAndPort, NodeConfig, SecurityProperties};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};
use web_console::{DEFAULT_CONSOLE_ADDRESS, Endpoint, SchemaOptions, parse_address};

const FREE_PORT: &str = "127.0.0.1:0";
const RESTART_PAUSE_FIRST: Duration = Duration::from_millis(100);
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(30);
/// It has the URL of the schema registry, which may have a password. Those for its login begin like it.
const REGISTRY_VARIABLE: &str = "POLLUX_SCHEMA_REGISTRY";
/// The console inherits only variables that begin like these. Any other may hold a credential of the node.
const INHERITED: [&str; 6] = ["POLLUX_LOG", REGISTRY_VARIABLE, "SSL_CERT_", "LD_", "DYLD_", "RUST_"];
/// The only settings of the listener that the console gets. It checks the certificates of brokers as the node does.
const TRUST: [&str; 4] = [
    "ssl.endpoint.identification.algorithm",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
];

pub struct NodeConsole {
    socket: TcpListener,
    url: String,
    arguments: Vec<String>,
    registry: Option<Secret>,
    /// Set if the console does not use the first listener, whose address the node reports.
    bootstrap: Option<String>,
    /// The user has named the addresses.
    has_metrics: bool,
    log_format: LogFormat,
}

impl NodeConsole {
    /// `None` without `--console`.
    pub fn bind(args: &NodeConsoleArgs, node: &NodeArgs, config: &NodeConfig) -> Result<Option<Self>, StartError> {
        if !args.console {
            return Ok(None);
        }
        let (bootstrap, security) = choose_listener(config)?;
        let default =
            parse_address(if node.ephemeral { FREE_PORT } else { DEFAULT_CONSOLE_ADDRESS }).expect("an address");
        let endpoint = Endpoint {
            listen: args.console_listen.clone().unwrap_or(default),
            allowed_host: args.console_allowed_host.clone(),
            https_cert: args.console_https_cert.clone(),
            https_key: args.console_https_key.clone(),
        };
        let socket = endpoint.bind(security.protocol().has_sasl(), "--console-").map_err(StartError::Invalid)?;
        let url = endpoint.url(socket.local_addr().map_err(system("the address of the console"))?);
        let mut arguments = vec![format!("--listen={}", endpoint.listen)];
        arguments.extend(endpoint.allowed_host.iter().map(|name| format!("--allowed-host={name}")));
        arguments.extend(endpoint.https_cert.map(|path| format!("--https-cert={}", path.display())));
        arguments.extend(endpoint.https_key.map(|path| format!("--https-key={}", path.display())));
        arguments.extend(args.console_metrics.iter().map(|address| format!("--metrics={address}")));
        arguments.extend(args.console_read_only.then(|| "--read-only".to_owned()));
        arguments.extend(args.console_allow_destructive.then(|| "--allow-destructive".to_owned()));
        let schemas = args.schemas();
        schemas.check().map_err(StartError::Invalid)?;
        arguments.extend(schema_arguments(&schemas));
        let registry = schemas.registry.schema_registry;
        let trust = TRUST.into_iter().filter_map(|name| Some((name, security.text(name)?)));
        let properties = trust.chain([("security.protocol", security.protocol().name())]);
        arguments.extend(properties.map(|(name, value)| format!("--command-property={name}={value}")));
        let has_metrics = !args.console_metrics.is_empty();
        Ok(Some(NodeConsole { socket, url, arguments, registry, bootstrap, has_metrics, log_format: node.log_format }))
    }

    /// Call this when the nodes are ready. The console runs until the runtime ends. Returns its URL.
    pub fn start(mut self, bootstrap: &str, metrics: &[SocketAddr]) -> String {
        self.arguments.push(format!("--bootstrap-server={}", self.bootstrap.as_deref().unwrap_or(bootstrap)));
        if !self.has_metrics {
            self.arguments.extend(metrics.iter().map(|address| format!("--metrics={}", reachable(*address))));
        }
        let url = self.url.clone();
        tracing::info!(%url, "serving the console");
        tokio::spawn(self.keep_running());
        url
    }

    async fn keep_running(self) {
        let mut pause = RESTART_PAUSE_FIRST;
        loop {
            let started = Instant::now();
            let cause = self.run_once().await.map_or_else(|error| error.to_string(), |status| status.to_string());
            if started.elapsed() > RESTART_PAUSE_MAX {
                pause = RESTART_PAUSE_FIRST;
            }
            tracing::warn!(cause, "the console has ended; restarting it after a pause");
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RESTART_PAUSE_MAX);
        }
    }

    async fn run_once(&self) -> io::Result<ExitStatus> {
        let is_inherited = |name: &str| INHERITED.iter().any(|start| name.starts_with(start));
        let mut command = Command::new(own_executable().map_err(io::Error::other)?);
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_inherited)));
        command.envs(self.registry.iter().map(|url| (REGISTRY_VARIABLE, url.expose())));
        add_arguments(command.arg("console").as_std_mut(), &self.arguments);
        command.arg(format!("--supervisor={}", std::process::id()));
        command.args(["--log-format", self.log_format.name()]).stderr(self.log_format.stderr_of_process("console")?);
        command.stdin(OwnedFd::from(self.socket.try_clone()?)).stdout(Stdio::null());
        ConsoleProcess(command.process_group(0).spawn()?).0.wait().await
    }
}

/// All but the URL of the registry.
fn schema_arguments(SchemaOptions { value_schema, key_schema, registry }: &SchemaOptions) -> Vec<String> {
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    let single = [
        ("user", registry.schema_registry_user.clone()),
        ("password-file", path(&registry.schema_registry_password_file)),
        ("token-file", path(&registry.schema_registry_token_file)),
        ("ca", registry.schema_registry_ca.clone()),
    ];
    let single = single.into_iter().filter_map(|(name, value)| Some(format!("--schema-registry-{name}={}", value?)));
    let values = value_schema.iter().map(|schema| format!("--value-schema={schema}"));
    single.chain(values).chain(key_schema.iter().map(|schema| format!("--key-schema={schema}"))).collect()
}

struct ConsoleProcess(Child);

impl Drop for ConsoleProcess {
    /// Waits for the end of the process, so that the next start of the node finds the port free.
    fn drop(&mut self) {
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id as i32))
            && self.0.start_kill().is_ok()
        {
            // After an error, the process ends all the same.
            let _ = waitpid(Some(pid), WaitOptions::empty());
        }
    }
}

/// Prefers a listener at which visitors log in, and then one on the kernel, which may have no route to a port. Returns its address too, unless it is the first listener.
fn choose_listener(config: &NodeConfig) -> Result<(Option<String>, SecurityProperties), StartError> {
    let mut usable = Vec::new();
    for (index, listener) in config.listeners.iter().filter(|listener| !listener.controller).enumerate() {
        let security = config.broker.security_properties(&listener.name);
        let needs_certificate = security.protocol().has_tls() && security.text("ssl.client.auth") == Some("required");
        let advertised = config.advertised.iter().find(|other| other.name == listener.name).unwrap_or(listener);
        let mut address = HostAndPort { host: advertised.host.clone(), port: advertised.port };
        if address.host.is_empty() {
            address.host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        }
        if config.broker.cluster().is_broker && !needs_certificate && (index == 0 || address.port != 0) {
            usable.push((listener, (index > 0).then(|| address.to_string()), security));
        }
    }
    let reason = "--console needs a broker with a listener that requires no client certificate; add such a listener, \
                  or run `pollux console` by itself";
    let best = usable
        .into_iter()
        .min_by_key(|(listener, _, security)| (!security.protocol().has_sasl(), listener.on_port.is_some()));
    let (listener, address, security) = best.ok_or_else(|| StartError::Invalid(reason.to_owned()))?;
    if listener.on_port.is_some() {
        tracing::info!(
            listener = listener.name,
            "the console connects through the kernel to a listener on a port; if this host has no route there, run \
             `pollux console` on a host of the clients"
        );
    }
    Ok((address, security))
}

/// Gives nodes free ports for their metrics, if they would otherwise have none by default. The charts need them.
pub fn provide_metrics(args: &mut NodeArgs, nodes: u16) -> Result<(), StartError> {
    let options = args.config()?.node;
    let is_missing = match options.metrics {
        None => args.ephemeral && !args.set.iter().any(|set| set.trim_start_matches("node.").starts_with("metrics=")),
        Some(_) if options.metrics_required => false,
        Some(first) => (0..nodes).any(|index| TcpListener::bind((first.ip(), first.port() + index)).is_err()),
    };
    if is_missing {
        args.set.push(format!("metrics=\"{FREE_PORT}\""));
    }
    Ok(())
}

fn reachable(bound: SocketAddr) -> SocketAddr {
    match bound {
        _ if !bound.ip().is_unspecified() => bound,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, bound.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, bound.port()).into(),
    }
}

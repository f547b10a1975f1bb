//! Builds the server from its options.

use crate::access::gate::Gate;
use crate::access::mode::ModeOptions;
use crate::api::call::Sources;
use crate::endpoint::{Endpoint, parse_address};
use crate::http::connections::{Limits, accept};
use crate::http::identity::Identity;
use crate::http::routes::router;
use crate::schema_sources::SchemaOptions;
use axum::Router;
use client::ConnectionOptions;
use settings::HostAndPort;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// So often, the server forgets the passwords of expired sessions, and closes unused connections to the cluster.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

#[derive(clap::Args, Debug)]
pub struct ConsoleOptions {
    #[command(flatten)]
    endpoint: Endpoint,
    /// The metrics addresses of all brokers, for the charts [default: the usual port on the host of each broker].
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse_address)]
    metrics: Vec<HostAndPort>,
    /// Ask for no login, and lend the credentials of this command to every user of this host. Only on loopback.
    #[arg(long, conflicts_with = "allowed_host")]
    share_credentials: bool,
    #[command(flatten)]
    mode: ModeOptions,
    #[command(flatten)]
    schemas: SchemaOptions,
    #[command(flatten)]
    connection: ConnectionOptions,
}

pub struct ConsoleServer {
    socket: TcpListener,
    url: String,
    identity: Option<Identity>,
    gate: Arc<Gate>,
    router: Router,
}

impl ConsoleServer {
    /// Listens, unless another process has bound `socket` for this one.
    pub fn new(options: &ConsoleOptions, socket: Option<TcpListener>) -> Result<ConsoleServer, String> {
        let ConsoleOptions { endpoint, metrics, share_credentials, mode, schemas, connection } = options;
        let gate = Gate::new(connection, *share_credentials, mode.is_read_only()).map_err(|error| error.to_string())?;
        let gate = Arc::new(gate);
        let schemas = schemas.open(gate.properties())?;
        let mode = mode.mode(gate.has_login(), socket.is_some());
        let socket = socket.map_or_else(|| endpoint.bind(gate.has_login(), "--"), Ok)?;
        let address = socket.local_addr().map_err(|error| format!("the socket of the console: {error}"))?;
        endpoint.ensure_protected(address, gate.has_login(), "--")?;
        let sources = Sources { metrics: metrics.iter().map(ToString::to_string).collect(), schemas };
        let router = router(gate.clone(), mode, endpoint.host_names(), sources);
        Ok(ConsoleServer { socket, url: endpoint.url(address), identity: endpoint.identity()?, gate, router })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns only if the socket is unusable.
    pub async fn serve(self) -> std::io::Result<()> {
        self.socket.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(self.socket)?;
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(SWEEP_INTERVAL).await;
                self.gate.sweep(Instant::now());
            }
        });
        accept(listener, self.identity, self.router, Limits::default()).await;
        Ok(())
    }
}

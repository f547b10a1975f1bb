//! An HTTP/1.1 server for `/metrics` (Prometheus) and `/ready` (readiness probes). It handles one request for each
//! connection.

use crate::acceptor::{CONNECTIONS_MAX, serve_connections};
use crate::certificates::Certificates;
use crate::error::DaemonError;
use crate::http_request::{Series, request_line};
use crate::metrics::lag::LagMetrics;
use crate::metrics::telemetry::telemetry_metrics;
use crate::metrics::tier::TierScrape;
use crate::metrics::topics::TopicScrape;
use crate::metrics::{self, ProcessMetrics};
use base::FileError;
use node::{ControlPlaneStatus, GroupStatistics, TelemetrySnapshot};
use settings::{BrokerSettings, NodeConfig};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::oneshot;

/// Deadline for a whole connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a scrape waits for the lag of the groups. After that, it shows the measurement before.
const LAG_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks the main loop for the current status.
pub(crate) enum StatusRequest {
    Readiness(oneshot::Sender<ControlPlaneStatus>),
    /// The reply comes when the lag of the groups is measured.
    MeasureLag(oneshot::Sender<()>),
    Metrics(oneshot::Sender<LoopStatus>),
    /// Begins a reading of the topics.
    Topics(oneshot::Sender<(TopicScrape, LagMetrics)>),
}

pub(crate) struct LoopStatus {
    pub status: ControlPlaneStatus,
    pub groups: GroupStatistics,
    pub own: ProcessMetrics,
    pub settings: BrokerSettings,
    pub clients: TelemetrySnapshot,
    pub tier: Option<TierScrape>,
}

/// The metrics that come from files.
struct FileSources {
    counters: PathBuf,
    certificates: Certificates,
}

/// Where the server listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetricsListener {
    Port {
        address: SocketAddr,
        /// If the port is taken, the process ends instead of running without metrics.
        required: bool,
    },
    /// A Unix socket. The supervisor has the port, and forwards requests to this socket.
    Socket(PathBuf),
}

/// Starts the server if there is a listener. The main loop gets its requests for the status.
pub(crate) async fn start(
    listener: Option<MetricsListener>,
    counters: PathBuf,
    config: &NodeConfig,
) -> Result<Receiver<StatusRequest>, DaemonError> {
    let (ask, requests) = channel(CONNECTIONS_MAX);
    let files = Arc::new(FileSources { counters, certificates: Certificates::new(config) });
    match listener {
        None => {}
        Some(MetricsListener::Port { address, required }) => match TcpListener::bind(address).await {
            Ok(listener) => {
                tracing::info!(%address, "serving metrics and readiness");
                tokio::spawn(async move {
                    let serve = move |stream, head| handle(stream, head, ask.clone(), Arc::clone(&files));
                    serve_connections("controlplane", CONNECTION_TIMEOUT, || listener.accept(), serve).await;
                });
            }
            Err(error) if required => return Err(DaemonError::Metrics { address, error }),
            Err(error) => tracing::warn!(%address, %error, "the control plane runs without metrics"),
        },
        Some(MetricsListener::Socket(path)) => {
            // A control plane that was killed leaves its socket file. No other process listens on it.
            if let Err(error) = std::fs::remove_file(&path)
                && error.kind() != std::io::ErrorKind::NotFound
            {
                return Err(FileError::new("removing", &path, error).into());
            }
            let listener = UnixListener::bind(&path).map_err(FileError::on("listening on", &path))?;
            tokio::spawn(async move {
                let serve = move |stream, head| handle(stream, head, ask.clone(), Arc::clone(&files));
                serve_connections("controlplane", CONNECTION_TIMEOUT, || listener.accept(), serve).await;
            });
        }
    }
    Ok(requests)
}

async fn handle<S: AsyncWrite + Unpin>(
    stream: S,
    head: Option<Vec<u8>>,
    ask: Sender<StatusRequest>,
    files: Arc<FileSources>,
) -> std::io::Result<()> {
    let Some(head) = head else {
        return respond(stream, true, "431 Request Header Fields Too Large", "the request is too long\n").await;
    };
    let (method, path, query) = request_line(&head);
    let with_body = match method {
        "GET" => true,
        "HEAD" => false,
        _ => return respond(stream, true, "405 Method Not Allowed", "only GET and HEAD\n").await,
    };
    let (status, body) = match path {
        "/metrics" => match Series::of_query(query) {
            Some(series) => {
                let Some(page) = metrics_page(series, &ask, &files).await? else { return Ok(()) };
                ("200 OK", page)
            }
            None => ("400 Bad Request", "use series=node, or leave it out to get all series\n".to_owned()),
        },
        "/ready" => {
            let Some(status) = ask_loop(&ask, StatusRequest::Readiness).await else { return Ok(()) };
            ready(&status)
        }
        "/" => ("200 OK", "/metrics\n/ready\n".to_owned()),
        _ => ("404 Not Found", "not found; see /metrics and /ready\n".to_owned()),
    };
    respond(stream, with_body, status, &body).await
}

/// `None` if the main loop has ended.
async fn metrics_page(
    series: Series,
    ask: &Sender<StatusRequest>,
    files: &FileSources,
) -> std::io::Result<Option<String>> {
    let Some(state) = ask_loop(ask, StatusRequest::Metrics).await else { return Ok(None) };
    let mut page = metrics::metrics(&state.status, &state.groups, &state.own, &files.counters);
    page += &files.certificates.metrics(state.settings).await;
    if let Some(tier) = state.tier {
        page += &tier.into_text(series == Series::All).await?;
    }
    if series == Series::All {
        let _ = tokio::time::timeout(LAG_TIMEOUT, ask_loop(ask, StatusRequest::MeasureLag)).await;
        let Some((topics, lag)) = ask_loop(ask, StatusRequest::Topics).await else { return Ok(None) };
        page += &topics.into_text().await?;
        page += &lag.into_text().await?;
        page += &telemetry_metrics(state.clients).await?;
    }
    Ok(Some(page))
}

/// `None` if the main loop has ended.
async fn ask_loop<T>(ask: &Sender<StatusRequest>, request: fn(oneshot::Sender<T>) -> StatusRequest) -> Option<T> {
    let (reply, answer) = oneshot::channel();
    ask.send(request(reply)).await.ok()?;
    answer.await.ok()
}

fn ready(status: &ControlPlaneStatus) -> (&'static str, String) {
    if status.ready {
        return ("200 OK", "ready\n".to_owned());
    }
    let reason = match (status.active_controller, status.link_up) {
        (false, _) => "the metadata quorum has no leader",
        (true, false) => "the data plane is not connected",
        (true, true) => "the data plane has not applied all metadata yet",
    };
    ("503 Service Unavailable", format!("{reason}\n"))
}

async fn respond<S: AsyncWrite + Unpin>(
    mut stream: S,
    with_body: bool,
    status: &str,
    body: &str,
) -> std::io::Result<()> {
    stream.write_all(http_response(status, body, with_body).as_bytes()).await?;
    stream.shutdown().await
}

/// An HTTP response with a text.
pub fn http_response(status: &str, body: &str, with_body: bool) -> String {
    let shown = if with_body { body } else { "" };
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{shown}",
        body.len()
    )
}

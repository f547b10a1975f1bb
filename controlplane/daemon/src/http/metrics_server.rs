//! The control plane's HTTP routes: `/metrics` for Prometheus, and `/ready` and `/caught-up` for probes.

use crate::certificates::Certificates;
use crate::error::DaemonError;
use crate::http::acceptor::{CONNECTIONS_MAX, serve_connections};
use crate::http::connection::{PendingResponse, Routes, TextResponse};
use crate::http::series::Series;
use crate::inquiries::sources::{LoopFacts, PageRequest};
use crate::metrics::lag::LagMetrics;
use crate::metrics::telemetry::{telemetry_counts, telemetry_metrics};
use crate::metrics::tier::TierScrape;
use crate::metrics::topics::TopicScrape;
use crate::metrics::{self, ProcessMetrics};
use base::FileError;
use hyper::{Method, StatusCode, Uri};
use node::{ControlPlaneStatus, GroupStatistics, TelemetrySnapshot, Unready};
use settings::{BrokerSettings, NodeConfig};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::oneshot;

/// Deadline for a whole connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a scrape waits for the lag of the groups. After that, it shows the measurement before.
const LAG_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks the main loop for the current status.
pub(crate) enum StatusRequest {
    Readiness(oneshot::Sender<Readiness>),
    /// The reply comes when the lag of the groups is measured.
    MeasureLag(oneshot::Sender<()>),
    Metrics(oneshot::Sender<LoopStatus>),
    /// Begins a reading of the topics.
    Topics(oneshot::Sender<(TopicScrape, LagMetrics)>),
    /// This one and the further ones come from the tasks of inquiries.
    Facts(oneshot::Sender<LoopFacts>),
    /// The number of data cores, if a data plane is connected.
    Cores(oneshot::Sender<Option<u16>>),
    Connections(PageRequest),
    Answered {
        id: u64,
        answer: wire::UnknownTags,
    },
}

pub(crate) struct Readiness {
    pub unready: Option<Unready>,
    pub has_caught_up: bool,
}

pub(crate) struct LoopStatus {
    pub status: ControlPlaneStatus,
    pub groups: GroupStatistics,
    pub own: ProcessMetrics,
    pub settings: BrokerSettings,
    pub clients: TelemetrySnapshot,
    pub tier: Option<TierScrape>,
}

/// The sources of the pages: the main loop, and files.
pub(crate) struct Pages {
    ask: Sender<StatusRequest>,
    counters: PathBuf,
    certificates: Certificates,
    /// Whether the page may name topics, groups and clients.
    shows_names: bool,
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
) -> Result<(Arc<Pages>, Receiver<StatusRequest>), DaemonError> {
    let (ask, requests) = channel(CONNECTIONS_MAX);
    let shows_names = config.shows_names_in_metrics();
    let pages = Arc::new(Pages { ask, counters, certificates: Certificates::new(config), shows_names });
    let shared = Arc::clone(&pages);
    match listener {
        None => {}
        Some(MetricsListener::Port { address, required }) => match TcpListener::bind(address).await {
            Ok(listener) => {
                tracing::info!(%address, "serving metrics and readiness");
                tokio::spawn(async move {
                    serve_connections("controlplane", CONNECTION_TIMEOUT, || listener.accept(), pages).await;
                });
            }
            Err(error) if required => return Err(DaemonError::Metrics { address, error }),
            Err(error) => tracing::warn!(%address, %error, "the control plane runs without metrics"),
        },
        Some(MetricsListener::Socket(path)) => {
            // A control plane that was killed leaves its socket file. No other process listens on it.
            if let Err(error) = std::fs::remove_file(&path)
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(FileError::new("removing", &path, error).into());
            }
            let listener = UnixListener::bind(&path).map_err(FileError::on("listening on", &path))?;
            tokio::spawn(async move {
                serve_connections("controlplane", CONNECTION_TIMEOUT, || listener.accept(), pages).await;
            });
        }
    }
    Ok((shared, requests))
}

impl Routes for Pages {
    fn respond(&self, method: Method, uri: Uri) -> PendingResponse<'_> {
        Box::pin(async move {
            if !matches!(method, Method::GET | Method::HEAD) {
                return Ok(TextResponse::new(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n"));
            }
            Ok(match (uri.path(), Series::of(&uri)) {
                ("/metrics", Some(series)) => TextResponse::new(StatusCode::OK, self.metrics(series).await?),
                ("/metrics", None) => {
                    TextResponse::new(StatusCode::BAD_REQUEST, "use series=node, or leave it out to get all series\n")
                }
                ("/ready", _) => ready(self.ask_loop(StatusRequest::Readiness).await?.unready),
                ("/caught-up", _) => match self.ask_loop(StatusRequest::Readiness).await? {
                    Readiness { unready: None, has_caught_up: false } => TextResponse::new(
                        StatusCode::SERVICE_UNAVAILABLE,
                        "replicas of this node have not caught up since its start\n",
                    ),
                    Readiness { unready, .. } => ready(unready),
                },
                ("/", _) => TextResponse::new(StatusCode::OK, "/metrics\n/ready\n/caught-up\n"),
                _ => TextResponse::new(StatusCode::NOT_FOUND, "not found; see /metrics, /ready and /caught-up\n"),
            })
        })
    }
}

impl Pages {
    pub fn certificates(&self) -> &Certificates {
        &self.certificates
    }

    pub async fn metrics(&self, series: Series) -> io::Result<String> {
        let state = self.ask_loop(StatusRequest::Metrics).await?;
        let mut page = metrics::metrics(&state.status, &state.groups, &state.own, &self.counters);
        page += &self.certificates.metrics(state.settings).await;
        if let Some(tier) = state.tier {
            page += &tier.into_text(series == Series::All && self.shows_names).await?;
        }
        if series == Series::All && !self.shows_names {
            let (topics, _) = self.ask_loop(StatusRequest::Topics).await?;
            page += &topics.without_names().into_text().await?;
            page += &telemetry_counts(&state.clients);
        } else if series == Series::All {
            let _ = tokio::time::timeout(LAG_TIMEOUT, self.ask_loop(StatusRequest::MeasureLag)).await;
            let (topics, lag) = self.ask_loop(StatusRequest::Topics).await?;
            page += &topics.into_text().await?;
            page += &lag.into_text().await?;
            page += &telemetry_metrics(state.clients).await?;
        }
        Ok(page)
    }

    pub async fn tell_loop(&self, request: StatusRequest) {
        let _loop_has_ended = self.ask.send(request).await;
    }

    /// Fails if the main loop has ended.
    pub async fn ask_loop<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> StatusRequest) -> io::Result<T> {
        let (reply, answer) = oneshot::channel();
        self.ask.send(request(reply)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        answer.await.map_err(io::Error::other)
    }
}

fn ready(unready: Option<Unready>) -> TextResponse {
    match unready {
        None => TextResponse::new(StatusCode::OK, "ready\n"),
        Some(reason) => TextResponse::new(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

//! The main loop of the process. It passes events from files, sockets, signals and timers to the control plane, and
//! carries out what the control plane returns.

use crate::clock::{Clock, WAIT_MAX};
use crate::directory;
use crate::disk_thread::{self, DiskThread};
use crate::error::{DaemonError, system};
use crate::http::metrics_server::{self, LoopStatus, MetricsListener, Readiness, StatusRequest};
use crate::inquiries::sources::{LoopFacts, PageRequest, StoreFacts};
use crate::inquiries::{Inquiries, LogAccess};
use crate::job_threads::{JobPools, JobThreads};
use crate::joined_mark::{mark_as_joined, was_joined};
use crate::link_client::{self, LinkEvent, Writer};
use crate::metrics::ProcessMetrics;
use crate::metrics::event_timer::EventTimer;
use crate::metrics::lag::LagMetrics;
use crate::metrics::tier::TierScrape;
use crate::metrics::topics::TopicReader;
use crate::network::Network;
use crate::reading_mark::write_reading_mark;
use crate::tier_client::TierClient;
use base::{Monotonic, NodeId, Now, Random, Uuid};
use link::{ToDataplane, UsageCursor, UsagePage};
use node::{
    ControlPlane, ControlPlaneEvent, ControlPlaneJobResult, ControlPlaneOptions, ExitReason, InitialMetadata,
    InitialVoter,
};
use quorum::{DirectoryReader, LoadReport, MetadataDirectory};
use settings::NodeConfig;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{self, Receiver};
use tokio::sync::oneshot;

/// Events that are handled before their messages are sent. Sending several messages at once is cheaper.
const BURST: usize = 64;
/// A burst also ends after this time, because each event may take a step of long work.
const BURST_TIME_MAX: Duration = Duration::from_millis(5);
/// The log names events that take longer.
const SLOW_EVENT: Duration = Duration::from_millis(100);
/// A request that takes this long counts towards its client's quota on time. A shorter one is not worth a message.
const CHARGED_REQUEST: Duration = Duration::from_micros(50);

/// What the main loop tells its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoopReport {
    /// The node can serve clients. This comes once.
    Ready,
    /// The loop runs. This comes about once in a second.
    Alive,
    /// The data plane is connected, and needs a restart.
    DataplaneHung,
    /// The data plane has not been connected for `DATAPLANE_HANG_MAX`.
    DataplaneMissing,
}

#[derive(Clone, Debug)]
pub struct DaemonOptions {
    /// The control plane's files. The process formats a new directory.
    pub directory: PathBuf,
    /// The directory is temporary, so the process reserves no room on the file system, and does not sync its log.
    pub ephemeral: bool,
    /// The socket on which the data plane listens. That of the tier process lies beside it.
    pub link: PathBuf,
    /// The file with the data plane's counters.
    pub counters: PathBuf,
    pub cluster_id: String,
    /// The id that a new directory gets.
    pub directory_id: Uuid,
    /// The feature levels and users that a new directory gets.
    pub initial: InitialMetadata,
    pub config: NodeConfig,
    /// Where to answer HTTP requests for metrics and readiness.
    pub metrics: Option<MetricsListener>,
    pub seed: u64,
    /// What `pollux version` prints.
    pub build: String,
    pub log: LogAccess,
}

/// Formats a new directory for a cluster of one node.
pub fn format_control_plane(options: &DaemonOptions) -> Result<(), DaemonError> {
    let mut files = directory::open(&options.directory)?;
    match directory::formatted_ids(&options.directory)? {
        Some(_) => Err(DaemonError::Formatted(options.directory.clone())),
        None => format_files(&mut files, options),
    }
}

/// Formats a new directory for one of several nodes. `node::format_member_steps` explains `voters`.
pub fn format_cluster_member(options: &DaemonOptions, voters: &[InitialVoter]) -> Result<(), DaemonError> {
    let mut files = directory::open(&options.directory)?;
    if directory::formatted_ids(&options.directory)?.is_some() {
        return Err(DaemonError::Formatted(options.directory.clone()));
    }
    let node = NodeId(options.config.node.id);
    let now = Clock::start().now();
    write_reading_mark(&options.directory)?;
    let steps =
        node::format_member_steps(&options.cluster_id, node, options.directory_id, voters, &options.initial, now);
    files.run_steps(&steps).map_err(|error| DaemonError::Format(error.to_string()))
}

fn format_files(files: &mut MetadataDirectory, options: &DaemonOptions) -> Result<(), DaemonError> {
    let node = NodeId(options.config.node.id);
    write_reading_mark(&options.directory)?;
    let steps =
        node::format_steps(&options.cluster_id, node, options.directory_id, &options.initial, Clock::start().now());
    files.run_steps(&steps).map_err(|error| DaemonError::Format(error.to_string()))
}

/// Runs the control plane until SIGTERM or SIGINT stops it, or until it fails.
pub fn run_control_plane(options: DaemonOptions, on_report: &mut dyn FnMut(LoopReport)) -> Result<(), DaemonError> {
    let mut files = directory::open(&options.directory)?;
    let path = &options.directory;
    if options.ephemeral {
        files.make_temporary();
    } else {
        files.keep_reserve();
    }
    let formatted = directory::formatted_ids(path)?;
    let is_first_start = formatted.is_none();
    match formatted {
        None => {
            tracing::debug!(directory = %path.display(), cluster = options.cluster_id, "formatting a new metadata directory");
            format_files(&mut files, &options)?;
        }
        Some((found, _)) if found != options.cluster_id => {
            let expected = options.cluster_id.clone();
            return Err(DaemonError::OtherCluster { path: path.clone(), found, expected });
        }
        Some(_) => {}
    }
    let mut clock = Clock::start();
    let (mut node, report) = load(&options.config, path, &files, clock.now(), Random::from_seed(options.seed))?;
    node.check_stores_with(crate::certificates::check_stores);
    node.start_with_log_levels((options.log.levels)());
    if report.torn_bytes > 0 {
        tracing::warn!(bytes = report.torn_bytes, "cut an incomplete or damaged end off the metadata log");
    }
    if !is_first_start {
        tracing::info!(
            cluster = node.cluster_id(),
            batches = report.batches,
            snapshots = report.snapshots,
            torn_bytes = report.torn_bytes,
            "loaded the metadata log"
        );
    }
    let disk = DiskThread::start(files, path, NodeId(options.config.node.id))?;
    clock.note_work();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(system("a runtime"))?;
    let job_pools = JobPools::new(&options.config.broker)?;
    let process = Process {
        node,
        clock,
        disk,
        jobs: JobThreads::on(&job_pools),
        timer: EventTimer::start(),
        network: Network::new(&options.config, &options.link),
        writer: None,
        tier: TierClient::default(),
        messages: Vec::new(),
        metrics: ProcessMetrics::default(),
        topics: TopicReader::new(options.config.node.metrics_series_max),
        scrapes: Vec::new(),
        inquiries: None,
        awaited_connections: None,
        exit: None,
    };
    let result = runtime.block_on(process.serve(options, on_report));
    // Neither a name lookup that hangs nor a long job may delay the end of the process.
    runtime.shutdown_background();
    job_pools.shut_down();
    result
}

/// Fails if a start could not load the metadata in this directory, or if that ends before the offset `applied`, which
/// the namespace has. Changes none of it.
pub fn check_control_plane(config: &NodeConfig, path: &Path, applied: Option<i64>) -> Result<(), DaemonError> {
    if directory::formatted_ids(path)?.is_none() {
        return applied.map_or(Ok(()), |_| Err(DaemonError::Missing(path.to_owned())));
    }
    let (node, _) = load(config, path, &MetadataDirectory::reader(path), Clock::start().now(), Random::from_seed(0))?;
    node.missing_metadata(applied).map_or(Ok(()), |reason| Err(DaemonError::Fault(reason)))
}

fn load(
    config: &NodeConfig,
    path: &Path,
    files: &dyn DirectoryReader,
    now: Now,
    random: Random,
) -> Result<(ControlPlane, LoadReport), DaemonError> {
    let options = ControlPlaneOptions { node: NodeId(config.node.id), settings: config.broker.clone() };
    let run_file = disk_thread::read_run(path)?;
    ControlPlane::load(options, files, run_file.as_deref(), now, random)
        .map_err(|error| DaemonError::Load { path: path.to_owned(), error })
}

struct Process {
    node: ControlPlane,
    clock: Clock,
    disk: DiskThread,
    jobs: JobThreads<ControlPlaneJobResult>,
    timer: EventTimer,
    network: Network,
    /// The connection to the data plane.
    writer: Option<Writer>,
    /// Messages to the data plane that are not sent yet.
    messages: Vec<ToDataplane>,
    tier: TierClient,
    metrics: ProcessMetrics,
    topics: TopicReader,
    /// The scrapes that wait for the lag of the groups.
    scrapes: Vec<oneshot::Sender<()>>,
    /// Set before the first event.
    inquiries: Option<Arc<Inquiries>>,
    awaited_connections: Option<PageRequest>,
    exit: Option<ExitReason>,
}

impl Process {
    async fn serve(mut self, options: DaemonOptions, mut on_report: impl FnMut(LoopReport)) -> Result<(), DaemonError> {
        let mut is_member = options.config.broker.cluster().has_peers || was_joined(&options.directory);
        self.network.listen(&options.config, is_member)?;
        let has_dataplane = options.config.broker.cluster().is_broker;
        let mut link = if has_dataplane { link_client::start(options.link.clone()) } else { mpsc::channel(1).1 };
        if options.config.tier.is_some() {
            self.tier.start(options.link.with_file_name(tier_link::CONTROL_SOCKET));
        }
        let (pages, mut status_requests) =
            metrics_server::start(options.metrics.clone(), options.counters.clone(), &options.config).await?;
        self.inquiries = Some(Inquiries::new(pages, options.build.clone(), options.directory.clone(), options.log));
        let mut terminate = signal(SignalKind::terminate()).map_err(system("a signal handler"))?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(system("a signal handler"))?;
        let mut was_ready = false;
        let mut next_report = Instant::now();
        self.handle(ControlPlaneEvent::Time);
        while self.exit.is_none() {
            let latest = Instant::now() + WAIT_MAX;
            let due = self.node.next_deadline();
            if due == Some(Monotonic::ZERO) {
                // Long work goes on in steps without a pause. Between them, the tasks of the sockets get their turn.
                tokio::task::yield_now().await;
            }
            let deadline = due.map_or(latest, |at| self.clock.instant(at).min(latest));
            tokio::select! {
                biased;
                // Signals come first: busy clients must not keep the process from stopping.
                _ = terminate.recv() => self.handle(ControlPlaneEvent::Stop),
                _ = interrupt.recv() => self.handle(ControlPlaneEvent::Stop),
                Some(event) = self.disk.results().recv() => self.handle(event),
                // The quorum comes before clients, so that their load causes no election.
                event = self.network.next(&self.node) => self.handle(ControlPlaneEvent::Network(event)),
                Some(result) = self.jobs.next() => self.handle(ControlPlaneEvent::JobDone(result)),
                Some(event) = self.tier.next() => self.handle(ControlPlaneEvent::Tier(event)),
                Some(event) = link.recv() => self.on_link(event),
                Some(request) = status_requests.recv() => self.on_status_request(request, &options.config),
                () = tokio::time::sleep_until(deadline.into()) => self.handle(ControlPlaneEvent::Time),
            }
            self.handle_burst(&mut link);
            if !self.node.observe().is_measuring_lag() {
                self.scrapes.drain(..).for_each(|scrape| _ = scrape.send(()));
            }
            self.flush();
            self.exit = self.disk.loss().map(ExitReason::Fault).or(self.exit.take());
            self.clock.note_work();
            if !is_member && self.node.has_other_nodes() {
                is_member = true;
                mark_as_joined(options.directory.clone());
            }
            if !was_ready && self.node.is_ready_and_current() {
                tracing::debug!("the node can serve clients");
                was_ready = true;
                on_report(LoopReport::Ready);
            }
            if latest >= next_report {
                next_report = latest + WAIT_MAX;
                on_report(self.sign_of_life());
            }
        }
        self.disk.close();
        match self.exit.expect("the loop ends when this is set") {
            ExitReason::Stopped => {
                tracing::info!("the control plane has stopped");
                Ok(())
            }
            ExitReason::Fault(why) => Err(DaemonError::Fault(why)),
            ExitReason::Refused(why) => Err(DaemonError::Refused(why)),
        }
    }

    fn sign_of_life(&self) -> LoopReport {
        match self.node.is_dataplane_hung() {
            true if self.node.is_dataplane_connected() => LoopReport::DataplaneHung,
            true => LoopReport::DataplaneMissing,
            false => LoopReport::Alive,
        }
    }

    /// Handles events that have already arrived.
    fn handle_burst(&mut self, link: &mut Receiver<LinkEvent>) {
        let began = Instant::now();
        for _ in 0..BURST {
            if self.exit.is_some() || began.elapsed() > BURST_TIME_MAX {
                return;
            }
            if let Ok(event) = self.disk.results().try_recv() {
                self.handle(event);
            } else if let Some(result) = self.jobs.try_next() {
                self.handle(ControlPlaneEvent::JobDone(result));
            } else if let Ok(event) = link.try_recv() {
                self.on_link(event);
            } else {
                return;
            }
        }
    }

    /// Nobody takes the reply if the client has disconnected.
    fn on_status_request(&mut self, request: StatusRequest, config: &NodeConfig) {
        let now = self.clock.now();
        let lag = || LagMetrics::new(self.node.observe().lag_report(now.monotonic), now.monotonic);
        match request {
            StatusRequest::Readiness(reply) => {
                _ = reply.send(Readiness { unready: self.node.unready(now), has_caught_up: self.node.has_caught_up() })
            }
            StatusRequest::MeasureLag(reply) if lag().is_fresh() => _ = reply.send(()),
            StatusRequest::MeasureLag(reply) => {
                self.scrapes.retain(|scrape| !scrape.is_closed());
                self.scrapes.push(reply);
                self.handle(ControlPlaneEvent::MeasureLag { series_max: config.node.metrics_series_max });
            }
            StatusRequest::Metrics(reply) => {
                let status = self.node.status(now);
                // Counting the groups holds up the loop like an event.
                let (groups, time) = self.timer.measure(|| self.node.observe().group_statistics());
                self.metrics.record(time);
                self.metrics.set_logins(self.network.login_counts());
                self.metrics.set_pending_jobs(self.jobs.pending());
                let settings = self.node.settings().clone();
                let clients = self.node.observe().client_metrics();
                let tier = self.node.tier_status(now).map(|status| TierScrape {
                    status,
                    reads: self.tier.ask_for_statistics(),
                    series_max: config.node.metrics_series_max,
                });
                drop(reply.send(LoopStatus { status, groups, own: self.metrics.clone(), settings, clients, tier }));
            }
            StatusRequest::Topics(reply) => {
                if let Some(cores) = self.node.observe().data_cores() {
                    self.messages.extend(self.topics.begin(cores));
                }
                let topics = self.topics.scrape(self.node.image().topics.clone());
                drop(reply.send((topics, lag())));
            }
            StatusRequest::Facts(reply) => {
                let copy_failure = self.node.observe().copy_failure().map(str::to_owned);
                let store = self.node.tier_status(now).map(|status| StoreFacts {
                    reads: self.tier.ask_for_statistics(),
                    probe: self.tier.probe_store(),
                    copy_failure,
                    has_segments: status.topics.values().any(|topic| topic.remote_segments > 0),
                });
                let status = self.node.status(now);
                let controllers = self.node.image().cluster.controllers.keys().map(|id| id.0).collect();
                drop(reply.send(LoopFacts { settings: self.node.settings().clone(), status, store, controllers }));
            }
            StatusRequest::Cores(reply) => _ = reply.send(self.node.observe().data_cores()),
            StatusRequest::Connections(request) => {
                self.awaited_connections = self.node.observe().data_cores().map(|_| request);
                self.messages.extend(self.awaited_connections.as_ref().map(PageRequest::message));
            }
            StatusRequest::Answered { id, answer } => self.handle(ControlPlaneEvent::InquiryAnswered { id, answer }),
        }
    }

    fn on_link(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Connected(writer) => {
                self.messages.clear();
                self.writer = Some(writer);
                self.topics.reset();
            }
            LinkEvent::Message(link::ToControlPlane::Usage(page)) => self.on_page(*page),
            LinkEvent::Message(message) => self.handle(ControlPlaneEvent::Message(message)),
            LinkEvent::Lost => {
                self.messages.clear();
                self.writer = None;
                self.topics.reset();
                self.awaited_connections = None;
                self.metrics.count_lost_link();
                self.handle(ControlPlaneEvent::LinkLost);
            }
        }
    }

    fn on_page(&mut self, page: UsagePage) {
        if !matches!(page.from, UsageCursor::Connections(_)) {
            self.messages.extend(self.topics.on_page(page));
        } else if let Some(request) = self.awaited_connections.take_if(|request| request.wants(&page)) {
            request.answer(page);
        }
    }

    fn handle(&mut self, event: ControlPlaneEvent) {
        let name = event_name(&event);
        let request = request_id(&event);
        let (outputs, time) = self.timer.measure(|| self.node.handle(event, self.clock.now()));
        let took = time.wall;
        self.clock.note_work();
        self.metrics.record(time);
        self.metrics.record_answers(&outputs.controller_answers, time);
        if took > SLOW_EVENT {
            tracing::warn!(
                event = name,
                millis = took.as_millis() as u64,
                "handling an event took long; clients had to wait"
            );
        }
        self.messages
            .extend(request.filter(|_| took >= CHARGED_REQUEST).map(|id| ToDataplane::RequestTime { id, took }));
        for (api, errors) in outputs.errors {
            self.messages.push(ToDataplane::CountErrors { api_key: api.code(), error_codes: errors.codes().collect() });
        }
        self.messages.extend(outputs.messages);
        self.tier.send(&outputs.tier);
        outputs.network.into_iter().for_each(|work| self.network.carry_out(work, self.node.settings()));
        outputs.jobs.into_iter().for_each(|job| self.jobs.submit(job.pool(), || job.run()));
        if let Some(inquiries) = &self.inquiries {
            outputs.log_levels.into_iter().for_each(|levels| inquiries.change_log_levels(levels));
            outputs.inquiries.into_iter().for_each(|(id, inquiry)| inquiries.begin(id, inquiry));
        }
        for work in outputs.disk {
            if !self.disk.submit(work) {
                self.exit = Some(ExitReason::Fault("the thread for the metadata files has ended".to_owned()));
            }
        }
        if outputs.disconnect.is_some() {
            self.flush();
            if let Some(writer) = self.writer.take() {
                writer.close();
            }
        }
        self.exit = self.exit.take().or(outputs.exit);
    }

    fn flush(&mut self) {
        if self.messages.is_empty() {
            return;
        }
        let messages = std::mem::take(&mut self.messages);
        if let Some(writer) = &self.writer
            && !writer.send(&messages)
        {
            tracing::error!("the data plane does not read its messages; closing the connection");
            self.writer.take().expect("the writer was just used").close();
        }
    }
}

fn request_id(event: &ControlPlaneEvent) -> Option<u64> {
    match event {
        ControlPlaneEvent::Message(link::ToControlPlane::Forward(request)) => Some(request.id),
        ControlPlaneEvent::Message(link::ToControlPlane::BodyPart { id, .. }) => Some(*id),
        _ => None,
    }
}

fn event_name(event: &ControlPlaneEvent) -> &'static str {
    match event {
        ControlPlaneEvent::Message(link::ToControlPlane::Forward(_)) => "request",
        ControlPlaneEvent::Message(_) => "link message",
        ControlPlaneEvent::LinkLost => "link lost",
        ControlPlaneEvent::Quorum(_) => "disk",
        ControlPlaneEvent::RunStored(_) => "run stored",
        ControlPlaneEvent::Network(_) => "network",
        ControlPlaneEvent::JobDone(_) => "job done",
        ControlPlaneEvent::MeasureLag { .. } => "lag",
        ControlPlaneEvent::Tier(_) => "tier",
        ControlPlaneEvent::InquiryAnswered { .. } => "inquiry",
        ControlPlaneEvent::Stop => "stop",
        ControlPlaneEvent::Time => "time",
    }
}

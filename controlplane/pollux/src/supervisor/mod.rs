//! The supervisor, `pollux start`. It runs data plane and control plane, restarts a process that has failed, and stops
//! them when it ends. A node that is only a controller has no data plane. A broker with tiered storage also has a tier
//! process. The node neither waits for that one nor ends with it, because producers do not need it.

pub mod hangs;

use crate::announcement::Announcement;
use crate::cli::NodeArgs;
use crate::directories::controlplane_path;
use crate::own_executable::own_executable;
use crate::security::hidden_arguments::add_arguments;
use crate::start_error::{EXIT_CONFIG, EXIT_CORRUPTION, EXIT_DEVICE_LOST, EXIT_FAILURE, StartError, system};
use base::FileError;
use hangs::LifeWatch;
use settings::NodeConfig;
use signal_hook::consts::{SIGHUP, SIGINT, SIGKILL, SIGTERM};
use std::io::IsTerminal;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

const RESTART_PAUSE_FIRST: Duration = Duration::from_millis(100);
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(10);
/// In a cluster, so many of the longest pauses fit into a session. A restart then does not get the broker fenced.
const PAUSES_PER_SESSION: u32 = 8;
/// After a process has run for this long, its next restart has the first pause again.
const RESTART_PAUSE_RESET: Duration = Duration::from_secs(60);
/// A process ends early if it has run for less than this, and has not listened for clients.
const EARLY_END: Duration = Duration::from_secs(10);
/// Deadline for a clean stop of both processes. It is shorter than the 10 s after which `docker stop` kills a
/// container. A killed node loses no acknowledged record.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);
/// The same for a node with peers, which first hands its partitions to other brokers.
const MEMBER_STOP_TIMEOUT: Duration = Duration::from_secs(18);
/// The part of a clean stop that is reserved for the data plane. The control plane is killed before.
const DATAPLANE_STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// The tier process stops last, and only has to abort its uploads.
const TIER_STOP_TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Dataplane,
    ControlPlane,
    Tier,
}

impl Role {
    fn subcommand(self) -> &'static str {
        match self {
            Role::Dataplane => "dataplane",
            Role::ControlPlane => "controlplane",
            Role::Tier => "tier-process",
        }
    }
}

/// One process of the node. It runs, or waits for its restart.
struct Process {
    role: Role,
    child: Option<Child>,
    started: Instant,
    /// When this run of the data plane began to listen for clients.
    listens_since: Option<Instant>,
    /// It was killed because it hung, and has not ended yet.
    is_hung: bool,
    /// The pause before the next restart.
    pause: Duration,
    pause_max: Duration,
    /// When to start the process again, if it does not run.
    restart_at: Instant,
}

impl Process {
    fn new(role: Role, child: Option<Child>, pause_max: Duration) -> Process {
        let now = Instant::now();
        Process {
            role,
            child,
            started: now,
            listens_since: None,
            is_hung: false,
            pause: RESTART_PAUSE_FIRST,
            pause_max,
            restart_at: now,
        }
    }

    fn pause_ms(&self) -> u64 {
        self.pause.as_millis() as u64
    }

    /// Resets the pause after a long run. Also resets it after a lost device, unless the process had only just started.
    fn on_end(&mut self, code: Option<u8>, ran: Duration) {
        self.is_hung = false;
        let ended_early = self.listens_since.take().is_none() && ran < EARLY_END;
        if ran >= RESTART_PAUSE_RESET || (code == Some(EXIT_DEVICE_LOST) && !ended_early) {
            self.pause = RESTART_PAUSE_FIRST;
        }
    }

    fn pid(&self) -> Option<u32> {
        self.child.as_ref()?.id()
    }

    /// The restart follows when the process has ended. A thread that hangs in the kernel can delay that.
    fn kill_hung(&mut self) {
        if let Some(child) = self.child.as_mut().filter(|_| !self.is_hung) {
            tracing::error!(process = self.role.subcommand(), "a process of the node hangs; killing it for a restart");
            self.is_hung = child.start_kill().is_ok();
        }
    }

    /// Plans a restart. Each pause is twice as long as the one before, up to `pause_max`.
    fn schedule_restart(&mut self) {
        self.restart_at = Instant::now() + self.pause;
        self.pause = (self.pause * 2).min(self.pause_max);
    }
}

fn restart_pause_max(config: &NodeConfig) -> Duration {
    let cluster = config.broker.cluster();
    // Other nodes can join through a controller listener at any time.
    if !cluster.has_peers && cluster.controller_listeners.is_empty() {
        return RESTART_PAUSE_MAX;
    }
    (session_timeout(config) / PAUSES_PER_SESSION).clamp(RESTART_PAUSE_FIRST, RESTART_PAUSE_MAX)
}

fn session_timeout(config: &NodeConfig) -> Duration {
    Duration::from_millis(config.broker.typed().broker_session_timeout_ms.try_into().unwrap_or(0))
}

enum ProcessEvent {
    Ended(std::io::Result<std::process::ExitStatus>),
    RestartDue,
}

/// A JSON object that a process has printed to report an event.
struct Report {
    role: Role,
    value: serde_json::Value,
}

/// The CPUs of the node. The supervisor claims them and does not run on the data cores itself. Its child processes
/// start with the original affinity, since a process inherits the affinity of its parent.
struct Placement {
    claimed: startup::ClaimedCpus,
    original: Vec<usize>,
    own: Vec<usize>,
}

impl Placement {
    /// Claims the CPUs, and moves this process to the others if there are any.
    fn claim(cores: &settings::Cores) -> Result<Placement, StartError> {
        let error = || system("the CPU affinity of the supervisor");
        let original = startup::allowed_cpus().map_err(error())?;
        let claimed = startup::claim_cpus(cores)?;
        tracing::debug!(cpus = ?claimed.plan.data, "claimed CPUs for the data cores");
        if !claimed.plan.others.is_empty() {
            claimed.plan.keep_off()?;
        }
        Ok(Placement { claimed, original, own: startup::allowed_cpus().map_err(error())? })
    }

    fn spawn(&self, command: &mut Command) -> std::io::Result<Child> {
        startup::restrict_this_thread(&self.original)?;
        let child = command.spawn();
        startup::restrict_this_thread(&self.own)?;
        child
    }
}

pub struct Supervisor {
    args: NodeArgs,
    /// `None` if the node has no data plane.
    cpus: Option<Placement>,
    has_tier: bool,
    pause_max: Duration,
    has_peers: bool,
    metadata_dir: PathBuf,
    /// `None` once the node has been ready.
    announcement: Option<Announcement>,
    run_dir: PathBuf,
    reports: mpsc::UnboundedSender<Report>,
    inbox: mpsc::UnboundedReceiver<Report>,
    /// The address for clients, once the data plane listens.
    address: Option<serde_json::Value>,
    controlplane_is_ready: bool,
    controlplane_watch: LifeWatch,
    tier_watch: LifeWatch,
}

impl Supervisor {
    pub fn new(
        args: NodeArgs,
        run_dir: PathBuf,
        config: &NodeConfig,
        announcement: Announcement,
    ) -> Result<Supervisor, StartError> {
        tracing::info!("starting {}", crate::version::line());
        let (reports, inbox) = mpsc::unbounded_channel();
        let cluster = config.broker.cluster();
        let cpus = cluster.is_broker.then(|| Placement::claim(&config.node.cores)).transpose()?;
        Ok(Supervisor {
            args,
            cpus,
            has_tier: config.tier.is_some(),
            pause_max: restart_pause_max(config),
            has_peers: cluster.has_peers,
            metadata_dir: controlplane_path(&config.data.directory),
            announcement: Some(announcement),
            run_dir,
            reports,
            inbox,
            address: None,
            controlplane_is_ready: false,
            controlplane_watch: LifeWatch::new(session_timeout(config)),
            tier_watch: LifeWatch::new(session_timeout(config)),
        })
    }

    fn spawn(&self, role: Role) -> Result<Child, StartError> {
        let executable = own_executable()?;
        let log = self.args.log_format.stderr_of_process(role.subcommand());
        let mut command = Command::new(&executable);
        add_arguments(command.arg(role.subcommand()).as_std_mut(), self.args.to_args());
        command
            .arg("--run-dir")
            .arg(&self.run_dir)
            .args(["--supervisor", &std::process::id().to_string()])
            .args(self.cpus.iter().flat_map(|cpus| ["--cpus".to_owned(), cpus.claimed.plan.to_string()]))
            .args(self.has_served().then_some("--served"))
            // In its own group, the process gets no signals from the terminal. The supervisor gets them, and stops both
            // processes in order.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log.map_err(system("a pipe and a thread for the log of a process"))?)
            .kill_on_drop(true);
        let spawned = match &self.cpus {
            Some(cpus) => cpus.spawn(&mut command),
            None => command.spawn(),
        };
        let mut child = spawned.map_err(FileError::on("starting", &executable))?;
        let lines = child.stdout.take().expect("the standard output is piped");
        let reports = self.reports.clone();
        tokio::spawn(async move {
            let mut lines = BufReader::new(lines).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                if let Ok(value) = serde_json::from_str(&line)
                    && reports.send(Report { role, value }).is_err()
                {
                    return;
                }
            }
        });
        tracing::debug!(process = role.subcommand(), pid = child.id(), "started a process of the node");
        Ok(child)
    }

    fn has(&self, role: Role) -> bool {
        match role {
            Role::Dataplane => self.cpus.is_some(),
            Role::ControlPlane => true,
            Role::Tier => self.has_tier,
        }
    }

    /// Starts the process, if the node has one in this role.
    fn process(&self, role: Role) -> Result<Process, StartError> {
        Ok(Process::new(role, self.has(role).then(|| self.spawn(role)).transpose()?, self.pause_max))
    }

    /// Runs the node until a signal comes, or until a process fails in a way that a restart cannot mend.
    pub async fn run(mut self) -> Result<ExitCode, StartError> {
        let mut signals = StopSignals::new()?;
        let mut dataplane = self.process(Role::Dataplane)?;
        let mut controlplane = self.process(Role::ControlPlane)?;
        let mut tier = self.process(Role::Tier)?;
        let mut failure = None;
        let mut looks = tokio::time::interval(hangs::LOOK_INTERVAL);
        looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while failure.is_none() {
            let (process, event) = tokio::select! {
                () = signals.received() => break,
                Some(report) = self.inbox.recv() => {
                    match report.role {
                        Role::Tier => self.tier_watch.on_sign_of_life(tier.pid()),
                        _ => self.on_report(&report, &mut dataplane, &controlplane),
                    }
                    continue;
                }
                _ = looks.tick() => {
                    if self.controlplane_watch.look(controlplane.pid()) {
                        controlplane.kill_hung();
                    }
                    if self.tier_watch.look(tier.pid()) {
                        tier.kill_hung();
                    }
                    continue;
                }
                event = next_event(&mut dataplane), if self.has(Role::Dataplane) => (&mut dataplane, event),
                event = next_event(&mut controlplane) => (&mut controlplane, event),
                event = next_event(&mut tier), if self.has(Role::Tier) => (&mut tier, event),
            };
            failure = self.on_process_event(process, event)?;
        }
        // The control plane stops the data plane cleanly. The signal to the data plane is for the case that the control
        // plane does not run.
        let is_member = self.has_peers || daemon::was_joined(&self.metadata_dir);
        let deadline = Instant::now() + if is_member { MEMBER_STOP_TIMEOUT } else { STOP_TIMEOUT };
        let reserved = if failure.is_some() { Duration::ZERO } else { DATAPLANE_STOP_TIMEOUT };
        stop(&mut controlplane, deadline - reserved).await;
        stop(&mut dataplane, deadline).await;
        stop(&mut tier, Instant::now() + TIER_STOP_TIMEOUT).await;
        if failure.is_none() {
            tracing::info!("the node has stopped");
        }
        Ok(failure.unwrap_or(ExitCode::SUCCESS))
    }

    fn on_report(&mut self, Report { role, value }: &Report, dataplane: &mut Process, controlplane: &Process) {
        if let Some(report) = value["event"].as_str().and_then(hangs::report_of) {
            self.controlplane_watch.on_sign_of_life(controlplane.pid());
            // An ephemeral node would lose its records.
            if hangs::is_dataplane_hung(report, dataplane.listens_since) && !self.args.ephemeral {
                dataplane.kill_hung();
            }
            return;
        }
        match (role, value["event"].as_str()) {
            (Role::Dataplane, Some("listening")) => {
                self.address = Some(value["bootstrap"].clone());
                dataplane.listens_since = Some(Instant::now());
            }
            (Role::ControlPlane, Some("ready")) => self.controlplane_is_ready = true,
            _ => tracing::debug!(process = role.subcommand(), %value, "a process printed an unknown report"),
        }
        if self.has_served() || !self.controlplane_is_ready || (self.cpus.is_some() && self.address.is_none()) {
            return;
        }
        let address = self.address.clone().unwrap_or_default();
        tracing::info!(bootstrap = address.as_str(), "ready");
        if let Some(announcement) = self.announcement.take() {
            announcement.make(address.as_str());
            arena::release_executable_pages();
        }
    }

    /// The node has been ready at least once under this supervisor.
    fn has_served(&self) -> bool {
        self.announcement.is_none()
    }

    /// The process has worked since this supervisor started. If not, the port may be taken or the directory in use. A
    /// restart would then only hide the error message.
    fn has_worked(&self, role: Role) -> bool {
        match role {
            Role::Dataplane => self.address.is_some(),
            Role::ControlPlane => self.controlplane_is_ready,
            // The start has checked its settings.
            Role::Tier => true,
        }
    }

    /// Restarts the process if necessary. Returns the supervisor's exit code if a restart would be useless.
    fn on_process_event(&self, process: &mut Process, event: ProcessEvent) -> Result<Option<ExitCode>, StartError> {
        let name = process.role.subcommand();
        let ProcessEvent::Ended(status) = event else {
            process.started = Instant::now();
            match self.spawn(process.role) {
                Ok(child) => process.child = Some(child),
                // The host may have too many processes now. The other process of the node continues.
                Err(error) => {
                    tracing::error!(process = name, %error, pause_ms = process.pause_ms(), "a process of the node could not be started; trying again after a pause");
                    process.schedule_restart();
                }
            }
            return Ok(None);
        };
        let status = status.map_err(system("the exit status of a process"))?;
        let code = status.code().and_then(|code| u8::try_from(code).ok());
        process.child = None;
        if let Some(code) = code.filter(|code| [EXIT_CORRUPTION, EXIT_CONFIG].contains(code))
            && process.role != Role::Tier
        {
            tracing::error!(
                process = name,
                code,
                "a process of the node has failed, and a restart would not help; stopping the node"
            );
            return Ok(Some(ExitCode::from(code)));
        }
        if code == Some(EXIT_FAILURE) && !self.has_worked(process.role) {
            tracing::error!(process = name, "a process of the node could not start; see the error above");
            return Ok(Some(ExitCode::FAILURE));
        }
        process.on_end(code, process.started.elapsed());
        if self.args.ephemeral && process.role == Role::Dataplane {
            tracing::error!(
                process = name,
                code,
                "the data plane has ended, and the data of this ephemeral node is lost"
            );
            return Ok(Some(ExitCode::FAILURE));
        }
        tracing::warn!(
            process = name,
            code,
            signal = status.signal(),
            pause_ms = process.pause_ms(),
            "a process of the node has ended; restarting it after a pause"
        );
        process.schedule_restart();
        Ok(None)
    }
}

/// The signals that stop a node.
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

impl StopSignals {
    pub fn new() -> Result<StopSignals, StartError> {
        let handled = |kind| signal(kind).map_err(system("a signal handler"));
        Ok(StopSignals {
            terminate: handled(SignalKind::terminate())?,
            interrupt: handled(SignalKind::interrupt())?,
            hangup: hangup().map_err(system("a signal handler"))?,
        })
    }

    pub async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            () = hung_up(&mut self.hangup) => {}
        }
    }
}

/// SIGHUP, the end of the terminal, stops the node. `None` if the node was started with `nohup`, which ignores SIGHUP.
fn hangup() -> std::io::Result<Option<Signal>> {
    if ignores_hangup() { Ok(None) } else { signal(SignalKind::hangup()).map(Some) }
}

fn ignores_hangup() -> bool {
    // Without /proc, the standard error tells: `nohup` takes it away from the terminal.
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else { return !std::io::stderr().is_terminal() };
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    ignored & (1 << (SignalKind::hangup().as_raw_value() - 1)) != 0
}

async fn hung_up(hangup: &mut Option<Signal>) {
    match hangup {
        Some(hangup) => drop(hangup.recv().await),
        None => std::future::pending().await,
    }
}

async fn next_event(process: &mut Process) -> ProcessEvent {
    match &mut process.child {
        Some(child) => ProcessEvent::Ended(child.wait().await),
        None => {
            tokio::time::sleep_until(process.restart_at.into()).await;
            ProcessEvent::RestartDue
        }
    }
}

/// Sends SIGTERM.
pub fn terminate(child: &Child) {
    if let Some(pid) = child.id().and_then(|pid| rustix::process::Pid::from_raw(pid as i32)) {
        // The process may have ended already.
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
    }
}

/// Stops a process with SIGTERM, and kills it after the deadline.
async fn stop(process: &mut Process, deadline: Instant) {
    let Some(child) = &mut process.child else { return };
    terminate(child);
    let process = process.role.subcommand();
    let Ok(status) = tokio::time::timeout_at(deadline.into(), child.wait()).await else {
        tracing::error!(process, "a process of the node did not stop in time and is killed");
        let _ = child.kill().await;
        return;
    };
    if let Some(signal) = status.ok().and_then(|status| status.signal()).filter(|signal| is_crash(*signal)) {
        tracing::error!(process, signal, "a process of the node has crashed while stopping");
    }
}

/// False for the signals with which a terminal, an operator or the supervisor ends a process.
fn is_crash(signal: i32) -> bool {
    ![SIGHUP, SIGINT, SIGKILL, SIGTERM].contains(&signal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_restarts_well_within_its_session() {
        let longest_pause = |set: &[String]| {
            let pause_max = restart_pause_max(&NodeConfig::laptop(set).unwrap());
            let mut process = Process::new(Role::ControlPlane, None, pause_max);
            (0..20).for_each(|_| process.schedule_restart());
            process.pause_ms()
        };
        assert_eq!(longest_pause(&[]), 10_000);
        assert_eq!(longest_pause(&["controller.quorum.voters=1@a:1,2@b:1".to_owned()]), 1125);
    }

    #[test]
    fn the_pause_grows_while_each_start_loses_the_device() {
        let mut process = Process::new(Role::Dataplane, None, RESTART_PAUSE_MAX);
        let pauses = [true, true, false, false, false, true].map(|has_listened| {
            process.listens_since = process.listens_since.or(has_listened.then(Instant::now));
            process.on_end(Some(EXIT_DEVICE_LOST), Duration::ZERO);
            let pause = process.pause_ms();
            process.schedule_restart();
            pause
        });
        assert_eq!(pauses, [100, 100, 200, 400, 800, 100]);
        process.on_end(Some(EXIT_DEVICE_LOST), Duration::from_secs(30));
        assert_eq!(process.pause_ms(), 100, "it has waited for a stalled device");
    }
}

//! The subcommands `dataplane`, `controlplane`, `tier-process` and `format`: they work out the options of a process,
//! and run it.

use crate::cli::{FormatArgs, NodeArgs, ProcessArgs, SettingsConsent};
use crate::cluster::initial_features::initial_features;
use crate::cluster::marks::{is_member, mark_as_member};
use crate::cluster::membership::NewMember;
use crate::directories::{
    RunDirectory, controlplane_path, counters_path, create, inspection_path, link_path, metrics_path, namespace_path,
    random, run_path,
};
use crate::drives::configured::{ConfiguredDrives, with_devices};
use crate::drives::creation::{blanks, finish_first_start, mark_as_formatted, plan_drives};
use crate::drives::list::drive_options;
use crate::drives::list::{Drive, DriveList};
use crate::host::{HostFiles, budgets_on, device_obstacles, start_refusal};
use crate::node_ids::{NodeIds, random_cluster_id};
use crate::security::audit_log;
use crate::security::initial_users::initial_users;
use crate::settings_change::note_sources;
use crate::standard_output::{print_event, print_result};
use crate::start_error::{StartError, system};
use crate::starter::end_with_parent_thread;
use crate::supervisor::hangs;
use crate::tier_store::prepare_store;
use crate::{device, log_output};
use base::{DeviceName, Uuid};
use daemon::LoopReport;
use settings::{GivenClusterId, NodeConfig};
use startup::{DataplaneOptions, DriveOptions};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Where the tier process shares a CPU with another process of the node, this gives it a quarter of the time.
const TIER_NICENESS: i32 = 5;

pub fn dataplane(args: &ProcessArgs) -> Result<ExitCode, StartError> {
    let _cleanup = end_with_supervisor(args)?;
    let environment = Environment::prepare(args, None)?;
    if !environment.config.broker.cluster().is_broker {
        let reason = "this node is only a controller, so it has no data plane; run only `pollux controlplane`";
        return Err(StartError::Invalid(reason.to_owned()));
    }
    let _socket = log_output::join_node(environment.run_dir.path(), "dataplane");
    let host = HostFiles::new(Path::new("/"));
    let config = with_devices(&environment.config);
    if let Some(reason) = start_refusal(&host, &config) {
        return Err(StartError::Invalid(reason));
    }
    if !args.node.ephemeral {
        finish_first_start(&environment.options_without_drives(false)?)?;
    }
    let mut options = environment.dataplane_options(args.node.ephemeral)?;
    // A supervisor claims the CPUs itself, so that its node keeps them over a restart of this process.
    let claimed = match args.cpus {
        Some(_) => None,
        None => Some(startup::claim_cpus(&environment.config.node.cores)?),
    };
    let plan = args.cpus.as_ref().or(claimed.as_ref().map(|claimed| &claimed.plan)).expect("one of the two is set");
    options.config.network = budgets_on(&host, &config, plan.data.len().max(options.drives.len()));
    let _flush_on_exit = audit_log::start(&environment.config, "dataplane")?;
    if !args.node.ephemeral {
        crate::metadata_watch::stop_without(controlplane_path(&environment.data))?;
    }
    let result = startup::run_dataplane(options, plan.clone(), &mut |bootstrap, opened| {
        if !args.node.ephemeral
            && let Err(error) = remember_devices(&environment.data, opened)
        {
            tracing::warn!(%error, "cannot note the device in the data directory; give tools the device itself");
        }
        report_started(serde_json::json!({ "event": "listening", "bootstrap": bootstrap }));
    });
    // DPDK says only that it has found no device.
    if let Err(startup::DataplaneError::Port(_)) = result {
        for obstacle in device_obstacles(&host, &config, port::DpdkContents::of_executable().as_ref()) {
            tracing::error!("{obstacle}");
        }
    }
    result?;
    Ok(ExitCode::SUCCESS)
}

/// Notes in the data directory where the drives are, for the tools and for the next start.
fn remember_devices(data: &Path, opened: &[DriveOptions]) -> Result<(), StartError> {
    let found: Vec<(Uuid, DeviceName)> = opened.iter().map(|drive| (drive.id, drive.device.clone())).collect();
    match DriveList::read(data)? {
        Some(list) => list.remember(&found),
        None => Ok(found.iter().try_for_each(|(_, device)| device::remember(data, device))?),
    }
}

pub fn controlplane(args: &ProcessArgs) -> Result<ExitCode, StartError> {
    let _cleanup = end_with_supervisor(args)?;
    let environment = Environment::prepare(args, None)?;
    let _socket = log_output::join_node(environment.run_dir.path(), "controlplane");
    leave_data_cores(args)?;
    let _flush_on_exit = audit_log::start(&environment.config, "controlplane")?;
    daemon::run_control_plane(environment.controlplane_options(args)?, &mut |report| {
        if report == LoopReport::Ready {
            // Without a supervisor, the data plane may have claimed its CPUs after this process started.
            if let Err(error) = leave_data_cores(args) {
                tracing::warn!(%error, "cannot keep the control plane off the CPUs of the data cores, so it can slow them down");
            }
            report_started(serde_json::json!({ "event": "ready" }));
        } else if args.supervisor.is_some() {
            hangs::tell_supervisor(report);
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

pub fn tier_process(args: &ProcessArgs) -> Result<ExitCode, StartError> {
    let _cleanup = end_with_supervisor(args)?;
    survive_file_size_limit()?;
    let config = if args.supervisor.is_some() { args.node.config()? } else { args.node.config_with_warnings()? };
    let Some(store) = &config.tier else {
        let reason = "only a broker with remote.log.storage.system.enable=true has a tier process";
        return Err(StartError::Invalid(reason.to_owned()));
    };
    // The threads that start later inherit the CPUs and the priority.
    leave_data_cores(args)?;
    if let Err(error) = rustix::process::nice(TIER_NICENESS) {
        tracing::warn!(%error, "cannot lower the priority of the tier process");
    }
    let run_dir = run_directory(args, &config.data.directory)?;
    let _socket = log_output::join_node(run_dir.path(), "tier-process");
    if let Err(error) = prepare_store(store, &config.data.directory, is_member(&config)) {
        tracing::error!(%error, "cannot prepare the store of tiered storage");
    }
    let on_ready = || report_started(serde_json::json!({ "event": "ready" }));
    let on_alive = || {
        if args.supervisor.is_some() {
            hangs::tell_supervisor(LoopReport::Alive);
        }
    };
    tier_process::run_tier_process(store, run_dir.path(), data_core::usable_memory(), &on_ready, &on_alive)?;
    Ok(ExitCode::SUCCESS)
}

/// Tells the supervisor that this process serves. The code of its start need not stay resident.
fn report_started(event: serde_json::Value) {
    arena::release_executable_pages();
    print_event(event);
}

fn leave_data_cores(args: &ProcessArgs) -> Result<(), StartError> {
    Ok(args.cpus.as_ref().map_or_else(startup::keep_off_data_cores, startup::CpuPlan::keep_off)?)
}

pub fn run_directory(args: &ProcessArgs, data: &Path) -> Result<RunDirectory, StartError> {
    args.run_dir.clone().map_or_else(|| RunDirectory::of(data), |path| Ok(RunDirectory::existing(path)))
}

/// Formats the drives and the metadata of a data directory. Fails if the directory is in use or already formatted.
pub fn format(args: &FormatArgs) -> Result<ExitCode, StartError> {
    let config = args.node.config()?;
    if !args.node.ephemeral {
        crate::drives::preconditions::ensure_formattable(&config, &args.erase)?;
    }
    initial_users(&args.node.add_scram, &config)?;
    let features = initial_features(args, &config)?;
    let member = NewMember::of_format(args, &config)?;
    let process = ProcessArgs { node: args.node.clone(), ..ProcessArgs::default() };
    let environment = match &member {
        Some(member) => Environment::of_new_member(&config, member.ids.clone())?,
        None => Environment::prepare(&process, config.node.cluster_id.as_ref().map(GivenClusterId::text))?,
    };
    if config.broker.cluster().is_broker {
        plan_drives(&config)?;
        format_drives(&environment, args)?;
    }
    note_sources(&args.node, &config, SettingsConsent::default())?;
    match member {
        Some(member) => format_member_metadata(&config, NewMember { features, ..member }, &args.node.add_scram)?,
        None => {
            let mut options = environment.controlplane_options(&process)?;
            options.initial.features = features;
            daemon::format_control_plane(&options)?;
        }
    }
    mark_as_formatted(&environment.data)?;
    print_result(format!("formatted {} for cluster {}", environment.data.display(), environment.ids.cluster_id))
}

fn format_drives(environment: &Environment, args: &FormatArgs) -> Result<(), StartError> {
    let options = environment.dataplane_options(args.node.ephemeral)?;
    let Some(DriveList { drives, .. }) = DriveList::read(&environment.data)? else {
        startup::format_namespace(&options, 0, !args.erase.is_empty())?;
        return Ok(device::remember(&environment.data, &options.drives[0].device)?);
    };
    blanks(&environment.config, &drives, &drives, &args.erase)?
        .iter()
        .try_for_each(|blank| blank.format(&options, &drives))
}

/// Formats the metadata of a member. Its first start creates a namespace that is missing.
pub fn format_member_metadata(config: &NodeConfig, member: NewMember, add_scram: &[String]) -> Result<(), StartError> {
    let environment = Environment::of_new_member(config, member.ids)?;
    let node = NodeArgs { add_scram: add_scram.to_vec(), ..NodeArgs::default() };
    let mut options = environment.controlplane_options(&ProcessArgs { node, ..ProcessArgs::default() })?;
    options.initial.features = member.features;
    plan_drives(config)?;
    if config.broker.cluster().has_peers {
        mark_as_member(&environment.data)?;
    }
    Ok(daemon::format_cluster_member(&options, &member.voters)?)
}

/// The options that a start would give the data plane. Creates no file.
pub fn planned_options(config: &NodeConfig) -> Result<DataplaneOptions, StartError> {
    Environment::planned(config)?.dataplane_options(false)
}

/// The same for a command that chooses the drives itself.
pub fn options_without_drives(config: &NodeConfig) -> Result<DataplaneOptions, StartError> {
    Environment::planned(config)?.options_without_drives(false)
}

/// Lets this process end with its parent, which has this process id.
pub fn end_with(parent: i32) -> Result<(), StartError> {
    end_with_parent_thread()?;
    // The parent may have ended before that call.
    if rustix::process::Pid::as_raw(rustix::process::getppid()) != parent {
        return Err(StartError::Invalid(format!("process {parent}, which started this one, has ended")));
    }
    Ok(())
}

/// Lets this process end with its supervisor, if it has one.
fn end_with_supervisor(args: &ProcessArgs) -> Result<TemporaryData, StartError> {
    args.supervisor.map(end_with).transpose()?;
    let is_temporary = args.supervisor.is_some() && args.node.ephemeral;
    let directories = is_temporary.then(|| args.node.data.iter().chain(&args.run_dir).cloned().collect());
    Ok(TemporaryData { supervisor: rustix::process::getppid(), directories: directories.unwrap_or_default() })
}

/// Lets a write beyond `ulimit -f` return an error instead of killing this process.
pub fn survive_file_size_limit() -> Result<(), StartError> {
    let handler = signal_hook::flag::register(signal_hook::consts::SIGXFSZ, Arc::<AtomicBool>::default());
    handler.map(drop).map_err(system("a signal handler"))
}

/// The directories of `start --ephemeral`. The supervisor removes them. If it was killed, its children do.
struct TemporaryData {
    supervisor: Option<rustix::process::Pid>,
    directories: Vec<PathBuf>,
}

impl TemporaryData {
    /// Linux signals the end of the supervisor's first thread. The parent changes only when its last thread has ended.
    fn is_orphaned(&self) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", rustix::process::Pid::as_raw(self.supervisor)));
        status.is_ok_and(|status| status.contains("State:\tZ")) || rustix::process::getppid() != self.supervisor
    }
}

impl Drop for TemporaryData {
    fn drop(&mut self) {
        if self.is_orphaned() {
            for directory in &self.directories {
                // The other child may still write to the directory, or may have removed it.
                let _ = std::fs::remove_dir_all(directory);
            }
        }
    }
}

/// What both processes derive from their arguments.
struct Environment {
    config: NodeConfig,
    data: PathBuf,
    run_dir: RunDirectory,
    ids: NodeIds,
}

impl Environment {
    /// The ids of a member never pass through the run directory, where they would outlive the loss of its metadata.
    fn of_new_member(config: &NodeConfig, ids: NodeIds) -> Result<Environment, StartError> {
        survive_file_size_limit()?;
        let data = config.data.directory.clone();
        create(&data)?;
        let run_dir = RunDirectory::of(&data)?;
        // This refuses a node that has run before, and has lost only its ids.
        NodeIds::stored(&data, run_dir.path())?;
        Ok(Environment { config: config.clone(), data, run_dir, ids })
    }

    fn planned(config: &NodeConfig) -> Result<Environment, StartError> {
        let data = config.data.directory.clone();
        let run_dir = RunDirectory::existing(run_path(&data));
        let ids = match NodeIds::stored(&data, run_dir.path())? {
            Some(ids) => ids,
            None => NodeIds { cluster_id: random_cluster_id()?, directory_id: Uuid::ZERO },
        };
        Ok(Environment { config: config.clone(), data, run_dir, ids })
    }

    fn prepare(args: &ProcessArgs, cluster_id: Option<&str>) -> Result<Environment, StartError> {
        survive_file_size_limit()?;
        let config = args.node.config()?;
        let data = config.data.directory.clone();
        if args.served {
            // This node has served clients, so its metadata must exist. Without it, the node would start as a new one.
            let metadata = controlplane_path(&data);
            let is_broker = config.broker.cluster().is_broker;
            let is_there = if is_broker { daemon::has_run(&metadata) } else { device::is_formatted(&config)? };
            if !is_there {
                return Err(StartError::TakenAway(if data.is_dir() { metadata } else { data }));
            }
            args.run_dir.iter().try_for_each(|run_dir| create(run_dir))?;
        } else {
            create(&data)?;
        }
        let run_dir = run_directory(args, &data)?;
        let ids = NodeIds::load(&data, run_dir.path(), cluster_id)?;
        Ok(Environment { config, data, run_dir, ids })
    }

    fn dataplane_options(&self, ephemeral: bool) -> Result<DataplaneOptions, StartError> {
        let mut drives = match ephemeral {
            true => {
                let device = DeviceName::Path(namespace_path(&self.data));
                vec![Drive { name: self.data.clone(), id: Uuid::ZERO, device, is_new: true }]
            }
            false => ConfiguredDrives::complete(&self.config)?.drives,
        };
        // The first namespace of a node without a list shares the id of its metadata, which may not be formatted yet.
        if drives[0].id == Uuid::ZERO {
            drives[0].id = self.ids.directory_id;
        }
        // Clients see the names that `log.dirs` reports. That of a data directory which is the only drive may be relative.
        if let ([drive], [name]) = (&mut drives[..], &self.config.data.drives.used[..]) {
            drive.name.clone_from(name);
        }
        let drives = drives.iter().map(|drive| drive_options(drive, drive.is_new)).collect();
        Ok(DataplaneOptions { drives, ..self.options_without_drives(ephemeral)? })
    }

    fn options_without_drives(&self, ephemeral: bool) -> Result<DataplaneOptions, StartError> {
        Ok(DataplaneOptions {
            config: self.config.clone(),
            drives: Vec::new(),
            ephemeral,
            is_member: is_member(&self.config),
            has_run: !ephemeral && daemon::has_run(&controlplane_path(&self.data)),
            cluster_id: self.ids.cluster_id.clone(),
            former_cluster_ids: daemon::former_cluster_ids(&controlplane_path(&self.data))?,
            link: link_path(self.run_dir.path()),
            counters: counters_path(self.run_dir.path()),
            ledgers: self.run_dir.path().to_owned(),
            inspection: inspection_path(self.run_dir.path()),
            seed: random()?.next_u64(),
            log_lines_dropped: log_output::lines_dropped,
            fua_stand_in: None,
        })
    }

    fn controlplane_options(&self, args: &ProcessArgs) -> Result<daemon::DaemonOptions, StartError> {
        let node = &self.config.node;
        Ok(daemon::DaemonOptions {
            directory: controlplane_path(&self.data),
            ephemeral: args.node.ephemeral,
            link: link_path(self.run_dir.path()),
            counters: counters_path(self.run_dir.path()),
            cluster_id: self.ids.cluster_id.clone(),
            directory_id: self.ids.directory_id,
            initial: daemon::InitialMetadata::with_users(&initial_users(&args.node.add_scram, &self.config)?),
            config: self.config.clone(),
            // A supervisor listens on the port itself, and forwards the requests.
            metrics: match (args.supervisor, node.metrics) {
                (_, None) => None,
                (Some(_), Some(_)) => Some(daemon::MetricsListener::Socket(metrics_path(self.run_dir.path()))),
                (None, Some(address)) => {
                    Some(daemon::MetricsListener::Port { address, required: node.metrics_required })
                }
            },
            seed: random()?.next_u64(),
            build: crate::version::line(),
            log: log_output::ACCESS,
        })
    }
}

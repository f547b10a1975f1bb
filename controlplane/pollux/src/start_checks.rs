//! Finds out why `pollux start` would fail with a configuration, apart from the hardware that `host/` looks at.

use crate::cli::{NodeArgs, SettingsConsent};
use crate::cluster::marks::is_member;
use crate::cluster::membership::{FirstStart, first_start};
use crate::directories::{controlplane_path, run_path};
use crate::drives::configured::ConfiguredDrives;
use crate::drives::list::Drive;
use crate::processes::planned_options;
use crate::security::audit_log::audit_directory;
use crate::security::checks::security_obstacles;
use crate::settings_change::{ensure_no_node_is_left_behind, ensure_settings_are_meant};
use crate::start_error::StartError;
use crate::tier_store::store_obstacle;
use base::DeviceName;
use nvme_tools::{OpenError, StoredTopics, ToolError};
use rustix::fs::Access;
use rustix::process::{Resource, getrlimit};
use settings::{BindAddresses, HostAndPort, Listener, NodeConfig, PortDeviceName, absolute};
use startup::{DataplaneError, DataplaneOptions, DriveOptions};
use std::net::TcpListener;
use std::path::Path;

/// The files and sockets that a process opens before its first client, with a margin.
const DESCRIPTORS_MIN: u64 = 32;
/// The files and folders of a new data directory, with a margin.
const INODES_OF_FIRST_START: u64 = 32;
/// The sockets and temporary files of a restart, with a margin.
const INODES_OF_RESTART: u64 = 8;
/// The small files that each start writes, with a margin.
const BYTES_OF_START: u64 = 256 << 10;

/// What a rehearsal of the start has found.
pub struct StartRehearsal {
    /// One sentence for each reason.
    pub obstacles: Vec<String>,
    /// Why `pollux format` has to come first. That is the usual state of a new node, so it is no obstacle.
    pub awaited_format: Option<String>,
}

/// Changes nothing.
pub fn rehearse_start(args: &NodeArgs, config: &NodeConfig) -> StartRehearsal {
    let mut awaited_format = None;
    let mut obstacles = start_obstacles(config, &mut awaited_format);
    let change = ensure_no_node_is_left_behind(args, config)
        .and_then(|()| ensure_settings_are_meant(args, config, SettingsConsent::default()));
    obstacles.extend(change.err().map(|error| error.to_string()));
    StartRehearsal { obstacles, awaited_format }
}

fn start_obstacles(config: &NodeConfig, awaited_format: &mut Option<String>) -> Vec<String> {
    let mut obstacles = missing_libraries(config);
    obstacles.extend(security_obstacles(config));
    obstacles.extend(store_obstacle(config));
    let audit = audit_directory(config).filter(|audit| audit.exists() || !audit.starts_with(&config.data.directory));
    obstacles.extend(audit.as_deref().and_then(unusable_folder));
    obstacles.extend(too_few_descriptors());
    obstacles.extend(unusable_folder(&config.data.directory));
    obstacles.extend(full_file_system(&config.data.directory));
    obstacles.extend(unusable_places(config));
    obstacles.extend(crate::drives::preconditions::ensure_startable(config).err().map(|error| error.to_string()));
    // This socket stays bound while the listeners are tried, because one of them may want its address.
    let metrics = config.node.metrics.filter(|_| config.node.metrics_required).map(|at| (at, TcpListener::bind(at)));
    if let Some((address, Err(error))) = &metrics {
        obstacles.push(format!("metrics on {address}: {error}; choose another port, or set metrics to \"off\""));
    }
    match first_start(config) {
        Ok(FirstStart::AwaitsFormat(reason)) => *awaited_format = Some(reason),
        Ok(FirstStart::Runs | FirstStart::Joins(_)) => {}
        Err(error) => obstacles.push(error.to_string()),
    }
    let cluster = config.broker.cluster();
    let of_controller = config.listeners.iter().filter(|listener| listener.controller && is_member(config));
    obstacles.extend(of_controller.filter_map(unusable_address));
    if !cluster.is_broker {
        let metadata = controlplane_path(&config.data.directory);
        obstacles.extend(unusable_folder(&metadata).filter(|_| metadata.exists()));
        obstacles.extend(daemon::check_control_plane(config, &metadata, None).err().map(|error| error.to_string()));
        return obstacles;
    }
    let options = match planned_options(config) {
        Ok(options) => options,
        Err(error) => return [obstacles, vec![error.to_string()]].concat(),
    };
    obstacles.extend(unwritable_parts(&config.data.directory, &options.drives));
    let mut errors = startup::rehearse_start(&options);
    // A node starts while one of its drives works.
    if options.drives.len() > 1 && errors.iter().filter(|error| error.is_of_drive()).count() < options.drives.len() {
        errors.retain(|error| !error.is_of_drive());
    }
    obstacles.extend(errors.iter().map(ToString::to_string));
    if obstacles.is_empty() {
        obstacles.extend(match recovered(&options) {
            Ok(stored) => check_metadata(&options, &stored).err().map(|error| error.to_string()),
            Err(error) => Some(error.to_string()),
        });
    }
    obstacles
}

fn unusable_address(listener: &Listener) -> Option<String> {
    let bound = BindAddresses::of(listener).and_then(|found| found.bind(TcpListener::bind).map_err(|(_, error)| error));
    let error = bound.err()?;
    let name = &listener.name;
    let bind = HostAndPort { host: listener.host.clone(), port: listener.port };
    Some(format!("the listener {name} cannot use {bind}: {error}; give it another address in listeners"))
}

/// Why the node cannot create the files of its new drives.
fn unusable_places(config: &NodeConfig) -> Vec<String> {
    let Ok(configured) = ConfiguredDrives::of(config) else { return Vec::new() };
    let may_be_created = |drive: &&Drive| drive.is_new || configured.drives.len() == 1;
    let obstacle = |drive: &Drive| {
        let DeviceName::Path(file) = &drive.device else { return None };
        let folder =
            file.parent().filter(|folder| !file.exists() && absolute(folder) != absolute(&config.data.directory))?;
        if folder.exists() || drive.lies_in_its_folder() {
            return unusable_folder(folder);
        }
        Some(format!("data.device lies in {folder:?}, which does not exist; create it, or correct the path"))
    };
    configured.drives.iter().filter(may_be_created).filter_map(obstacle).collect()
}

/// Recovers the drives in memory. A node with several drives starts without those that fail.
fn recovered(options: &DataplaneOptions) -> Result<StoredTopics, ToolError> {
    let mut all = StoredTopics::default();
    let mut views = Vec::new();
    for DriveOptions { device, .. } in &options.drives {
        match nvme_tools::stored_topics(device) {
            Ok(stored) => {
                all.partitions.extend(stored.partitions);
                views.extend(stored.view);
            }
            // A start creates and formats a new namespace.
            Err(ToolError::Open(_) | ToolError::NotFormatted) => {}
            Err(ToolError::Refused(OpenError::NoRoom)) if may_grow(device, &options.config) => {}
            Err(error) if options.drives.len() > 1 => tracing::warn!("the node starts without {device}: {error}"),
            Err(error) => return Err(error),
        }
    }
    all.view = views.into_iter().max_by_key(|view| view.metadata_offset);
    Ok(all)
}

/// Whether the namespace is a file that is smaller than the configuration demands.
fn may_grow(device: &DeviceName, config: &NodeConfig) -> bool {
    let DeviceName::Path(path) = device else { return false };
    path.metadata().is_ok_and(|found| found.is_file() && config.data.size.is_some_and(|size| found.len() < size))
}

/// The metadata must be readable, and must have all that the namespace has applied.
fn check_metadata(options: &DataplaneOptions, stored: &StoredTopics) -> Result<(), StartError> {
    let partitions = stored.partitions.len();
    if partitions > 0 && !options.has_run {
        return Err(DataplaneError::MetadataLost { partitions }.into());
    }
    let applied = stored.view.as_ref().map(|view| view.metadata_offset);
    Ok(daemon::check_control_plane(&options.config, &controlplane_path(&options.config.data.directory), applied)?)
}

/// Opening the device tells whether SPDK is missing. The ports are not opened, because they would answer on the network.
fn missing_libraries(config: &NodeConfig) -> Vec<String> {
    let with_dpdk = config.ports.iter().filter(|port| !matches!(port.device, PortDeviceName::Tap(_)));
    let advice = "this executable was built without it; build it with `--features dpdk`";
    let lacking = with_dpdk.filter(|_| !cfg!(feature = "dpdk"));
    lacking.map(|port| format!("the port {} needs DPDK, and {advice}", port.name)).collect()
}

/// Why the node can neither write to this folder nor create it.
fn unusable_folder(folder: &Path) -> Option<String> {
    let existing = nearest_existing(folder);
    if !existing.is_dir() {
        return Some(format!("{existing:?} is not a directory; name another place for the data"));
    }
    unwritable(existing)
}

fn nearest_existing(folder: &Path) -> &Path {
    folder.ancestors().find(|path| path.symlink_metadata().is_ok()).unwrap_or(Path::new("."))
}

/// Why the file system of the data directory cannot take the small files of a start.
fn full_file_system(data: &Path) -> Option<String> {
    let facts = rustix::fs::statvfs(nearest_existing(data)).ok()?;
    let metadata = controlplane_path(data);
    let inodes = if daemon::has_run(&metadata) { INODES_OF_RESTART } else { INODES_OF_FIRST_START };
    let bytes = BYTES_OF_START.saturating_sub(daemon::reserved_bytes(&metadata));
    // A file system without a limit on inodes reports a total of 0.
    if facts.f_files > 0 && facts.f_favail < inodes {
        Some(format!("the file system of {data:?} has only {} free inodes; remove files there", facts.f_favail))
    } else if !nvme_device::has_room(&facts, bytes) {
        Some(format!("the file system of {data:?} is full; make room there"))
    } else {
        None
    }
}

fn too_few_descriptors() -> Option<String> {
    let limit = getrlimit(Resource::Nofile).current.filter(|limit| *limit < DESCRIPTORS_MIN)?;
    Some(format!(
        "a process may open only {limit} files, and a node needs about {DESCRIPTORS_MIN} and one for each client; raise \
         `ulimit -n` or systemd's LimitNOFILE"
    ))
}

/// The parts of a used node that this user may not write, for example after a start as root.
fn unwritable_parts(data: &Path, drives: &[DriveOptions]) -> Vec<String> {
    let folders = [controlplane_path(data), run_path(data)];
    let mut obstacles: Vec<String> =
        folders.iter().filter(|folder| folder.exists()).filter_map(|folder| unusable_folder(folder)).collect();
    for drive in drives {
        if let DeviceName::Path(path) = &drive.device
            && path.exists()
        {
            obstacles.extend(unwritable(path));
        }
    }
    obstacles
}

fn unwritable(path: &Path) -> Option<String> {
    let error = rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK).err()?;
    Some(format!("cannot write to {path:?}: {error}; change its owner, or name another place for the data"))
}

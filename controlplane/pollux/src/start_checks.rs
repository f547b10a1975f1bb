//! Finds out why `pollux start` would fail with a configuration, apart from the hardware that `host_checks.rs` looks at.

use crate::device;
use crate::directories::{controlplane_path, run_path};
use crate::processes::planned_options;
use crate::start_error::StartError;
use base::DeviceName;
use data_core::{DataplaneError, DataplaneOptions};
use rustix::fs::Access;
use settings::{NodeConfig, PortDeviceName};
use std::net::TcpListener;
use std::path::Path;

/// Returns one sentence for each reason. Changes nothing.
pub fn start_obstacles(config: &NodeConfig) -> Vec<String> {
    let mut obstacles = missing_libraries(config);
    obstacles.extend(unusable_folder(&config.data.directory));
    if let Some(DeviceName::Path(file)) = &config.data.device
        && !file.exists()
        && let Some(folder) =
            file.parent().filter(|folder| *folder != Path::new("") && *folder != config.data.directory)
    {
        let missing =
            || format!("data.device lies in {folder:?}, which does not exist; create it, or correct the path");
        obstacles.extend(if folder.exists() { unusable_folder(folder) } else { Some(missing()) });
    }
    obstacles.extend(device::ensure_startable(config).err().map(|error| error.to_string()));
    // This socket stays bound while the listeners are tried, because one of them may want its address.
    let metrics = config.node.metrics.filter(|_| config.node.metrics_required).map(|at| (at, TcpListener::bind(at)));
    if let Some((address, Err(error))) = &metrics {
        obstacles.push(format!("metrics on {address}: {error}; choose another port, or set metrics to \"off\""));
    }
    let options = match planned_options(config) {
        Ok(options) => options,
        Err(error) => return [obstacles, vec![error.to_string()]].concat(),
    };
    obstacles.extend(unwritable_parts(&config.data.directory, &options.namespace));
    obstacles.extend(data_core::rehearse_start(&options).iter().map(ToString::to_string));
    if obstacles.is_empty() {
        obstacles.extend(check_metadata(&options).err().map(|error| error.to_string()));
    }
    obstacles
}

/// The metadata must be readable, and a namespace with partitions must have some.
fn check_metadata(options: &DataplaneOptions) -> Result<(), StartError> {
    daemon::check_control_plane(&options.config, &controlplane_path(&options.config.data.directory))?;
    // A new namespace cannot be read, and has no partitions.
    let stored = (!options.has_run).then(|| nvme_tools::stored_topics(&options.namespace).ok()).flatten();
    match stored.map_or(0, |stored| stored.partitions.len()) {
        0 => Ok(()),
        partitions => Err(DataplaneError::MetadataLost { partitions }.into()),
    }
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
    let existing = folder.ancestors().find(|path| path.symlink_metadata().is_ok()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Some(format!("{existing:?} is not a directory; name another place for the data"));
    }
    unwritable(existing)
}

/// The parts of a used node that this user may not write, for example after a start as root.
fn unwritable_parts(data: &Path, namespace: &DeviceName) -> Vec<String> {
    let folders = [controlplane_path(data), run_path(data)];
    let mut obstacles: Vec<String> =
        folders.iter().filter(|folder| folder.exists()).filter_map(|folder| unusable_folder(folder)).collect();
    if let DeviceName::Path(path) = namespace
        && path.exists()
    {
        obstacles.extend(unwritable(path));
    }
    obstacles
}

fn unwritable(path: &Path) -> Option<String> {
    let error = rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK).err()?;
    Some(format!("cannot write to {path:?}: {error}; change its owner, or name another place for the data"))
}

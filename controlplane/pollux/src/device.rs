//! Which device a node uses, and whether it may be formatted.

use crate::cluster::marks::ensure_no_local_cluster;
use crate::cluster::namespace_id::NamespaceId;
use crate::directories::{controlplane_path, member_path, namespace_path};
use crate::start_error::StartError;
use base::{DeviceName, FileError, NodeId};
use nvme_format::contents::DeviceContents;
use nvme_tools::Inspection;
use settings::NodeConfig;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// In the data directory. It names the device that the node used last, so the tools need only the directory.
/// For a device outside the directory, a second line names the directory. That shows when the directory is a copy.
const DEVICE_FILE: &str = "device";

/// The device of the setting `data.device`, or else that of the data directory.
pub fn configured(config: &NodeConfig) -> Result<DeviceName, StartError> {
    let device = match &config.data.device {
        None => of_directory(&config.data.directory)?,
        Some(DeviceName::Nvme(id)) => DeviceName::Nvme(id.clone().for_node(NodeId(config.node.id))),
        Some(DeviceName::Path(path)) => {
            DeviceName::Path(std::path::absolute(path).map_err(FileError::on("finding", path))?)
        }
    };
    // Only the setting decides on physical addresses, whatever the directory remembers.
    Ok(match device {
        DeviceName::Nvme(id) => DeviceName::Nvme(id.with_addresses(config.node.dma_addresses)),
        path => path,
    })
}

/// The configuration with the device that the node would use, for the checks of the host.
pub fn with_remembered(config: &NodeConfig) -> NodeConfig {
    let mut complete = config.clone();
    complete.data.device = configured(config).ok();
    complete
}

/// The device that the argument of a tool means. A directory stands for the device of its node.
pub fn named(name: &DeviceName) -> Result<DeviceName, StartError> {
    match name {
        DeviceName::Path(data) if data.is_dir() => match of_directory(data)? {
            device if !exists(&device) && member_path(data).exists() => Err(StartError::Invalid(format!(
                "{device} does not exist. A node that is only a controller stores no records; `pollux doctor` with its \
                 configuration checks its metadata"
            ))),
            device => Ok(device),
        },
        _ => Ok(name.clone()),
    }
}

fn of_directory(data: &Path) -> Result<DeviceName, StartError> {
    let path = data.join(DEVICE_FILE);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(DeviceName::Path(namespace_path(data))),
        Err(error) => return Err(FileError::new("reading", &path, error).into()),
    };
    let (name, owner) = text.trim_end_matches('\n').split_once('\n').unwrap_or((text.trim_end(), ""));
    let invalid = |reason| StartError::Invalid(format!("{}: {reason}", path.display()));
    match name.parse().map_err(invalid)? {
        DeviceName::Path(inside) if inside.is_relative() => Ok(DeviceName::Path(data.join(inside))),
        device if data.canonicalize().is_ok_and(|data| data == Path::new(owner)) => Ok(device),
        device => Err(invalid(format!(
            "{device} belongs to the directory {owner}, and a copy of that directory must not use it. If the directory \
             was moved, start the node once with data.device set"
        ))),
    }
}

/// Notes in the data directory that the node's namespace is on this device.
pub fn remember(data: &Path, device: &DeviceName) -> Result<(), FileError> {
    if of_directory(data).is_ok_and(|known| known == *device) {
        return Ok(());
    }
    let (path, new) = (data.join(DEVICE_FILE), data.join(DEVICE_FILE).with_extension("new"));
    let write = || {
        let mut file = File::create(&new)?;
        let owner = data.canonicalize()?;
        let real = if let DeviceName::Path(path) = device { path.canonicalize().ok() } else { None };
        match real.as_ref().and_then(|real| real.strip_prefix(&owner).ok()) {
            Some(inside) => writeln!(file, "{}", inside.display())?,
            None => writeln!(file, "{device}\n{}", owner.display())?,
        }
        file.sync_all()?;
        fs::rename(&new, &path)?;
        File::open(data)?.sync_all()
    };
    write().map_err(FileError::on("writing", &path))
}

pub fn is_formatted(config: &NodeConfig) -> Result<bool, StartError> {
    Ok(daemon::formatted_ids(&controlplane_path(&config.data.directory))?.is_some())
}

/// Returns whether the device may hold anything. A missing or empty file cannot.
pub fn exists(device: &DeviceName) -> bool {
    device.is_raw() || matches!(device, DeviceName::Path(path) if fs::metadata(path).is_ok_and(|file| file.len() > 0))
}

/// Refuses a first start on a raw device. It does so before the control plane formats the data directory, since
/// `pollux format` would refuse that directory afterwards.
pub fn ensure_startable(config: &NodeConfig) -> Result<(), StartError> {
    ensure_no_local_cluster(&config.data.directory)?;
    NamespaceId::of(&config.data.directory).ensure_settled()?;
    let device = configured(config)?;
    if device.is_raw() && config.broker.cluster().is_broker && !is_formatted(config)? {
        return Err(StartError::Invalid(format!(
            "{} has no metadata, and a start never formats a raw device such as {device}: for a new node, run `pollux \
             format` with the same options; otherwise put the node's controlplane directory back",
            config.data.directory.display()
        )));
    }
    Ok(())
}

/// Refuses a format that would destroy anything, unless `serial` is the device's serial number.
pub fn ensure_formattable(config: &NodeConfig, serial: Option<&str>) -> Result<(), StartError> {
    let (device, data) = (configured(config)?, config.data.directory.display());
    if let Some(NodeId(owner)) = daemon::formatted_node(&controlplane_path(&config.data.directory))? {
        // Even with the same id, the directory may belong to another node than the user means.
        return refuse(format!(
            "{data} is formatted already, and holds the data of node {owner}. For a new node, name an empty directory \
             with --data. `pollux replace-device` replaces only the device of a node"
        ));
    }
    ensure_no_local_cluster(&config.data.directory)?;
    if !exists(&device) || !config.broker.cluster().is_broker {
        return Ok(());
    }
    ensure_erasable(&device, nvme_tools::inspect(&device)?, serial)
}

pub fn refuse(reason: String) -> Result<(), StartError> {
    Err(StartError::Invalid(format!("nothing was changed: {reason}")))
}

/// Refuses a device that holds anything, unless `serial` is its serial number.
pub fn ensure_erasable(device: &DeviceName, found: Inspection, serial: Option<&str>) -> Result<(), StartError> {
    let advice = match &found.serial {
        Some(_) => format!("give its serial number with --erase; `pollux doctor '{device}'` shows it"),
        None => format!("give its name, because it has no serial number: --erase '{device}'"),
    };
    match serial {
        None if found.contents == DeviceContents::Zeroes => Ok(()),
        None => refuse(format!(
            "{device} holds {}. Name another device in data.device. Only if nobody needs that data, {advice}",
            found.contents
        )),
        Some(given) if given == found.serial.unwrap_or_else(|| device.to_string()) => Ok(()),
        Some(given) => refuse(format!("{device} is not the device {given}. If you do mean it, {advice}")),
    }
}

//! Which devices the settings and the folders of a node name, and whether a device may be formatted.

use crate::directories::{controlplane_path, namespace_path};
use crate::start_error::StartError;
use base::{DeviceName, FileError, NodeId};
use nvme_format::contents::DeviceContents;
use nvme_tools::Inspection;
use settings::{NodeConfig, absolute};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// In the folder of a drive. Its first line names the device. An operator may write it for a new drive.
///
/// A node whose only drive is its data directory notes its last device there, so the tools need only the directory. For a
/// device outside the directory, it names the directory in a second line. That shows when the directory is a copy.
const DEVICE_FILE: &str = "device";

/// The devices of the setting `data.device`.
pub fn of_settings(config: &NodeConfig) -> Result<Vec<DeviceName>, StartError> {
    let complete = |device: &DeviceName| match device {
        DeviceName::Path(path) => {
            Ok(DeviceName::Path(std::path::absolute(path).map_err(FileError::on("finding", path))?))
        }
        nvme => Ok(for_node(nvme.clone(), config)),
    };
    config.data.devices.iter().map(complete).collect()
}

/// The device as this node opens it. Only the setting decides on physical addresses, whatever a file remembers.
pub fn for_node(device: DeviceName, config: &NodeConfig) -> DeviceName {
    match device {
        DeviceName::Nvme(id) => {
            DeviceName::Nvme(id.for_node(NodeId(config.node.id)).with_addresses(config.node.dma_addresses))
        }
        path => path,
    }
}

/// What the file `device` has.
struct DeviceFile {
    device: DeviceName,
    is_inside: bool,
    /// The data directory, if a node has written the file for a device outside of it.
    owner: Option<String>,
}

impl DeviceFile {
    fn read(folder: &Path) -> Result<Option<DeviceFile>, StartError> {
        let path = folder.join(DEVICE_FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(FileError::new("reading", &path, error).into()),
        };
        let (name, owner) = text.trim_end_matches('\n').split_once('\n').unwrap_or((text.trim_end(), ""));
        let owner = (!owner.is_empty()).then(|| owner.to_owned());
        Ok(Some(
            match name.trim().parse().map_err(|reason| StartError::Invalid(format!("{}: {reason}", path.display())))? {
                DeviceName::Path(inside) if inside.is_relative() => {
                    DeviceFile { device: DeviceName::Path(folder.join(inside)), is_inside: true, owner }
                }
                device => DeviceFile { device, is_inside: false, owner },
            },
        ))
    }

    /// A node notes only a device that it has opened.
    fn is_operators(&self) -> bool {
        if self.is_inside { !exists(&self.device) } else { self.owner.is_none() }
    }
}

/// Whether a node may have noted its device in this folder.
pub fn is_remembered(folder: &Path) -> bool {
    folder.join(DEVICE_FILE).exists()
        && !DeviceFile::read(folder).is_ok_and(|file| file.is_some_and(|it| it.is_operators()))
}

/// The device that the folder of a listed drive names. A folder that cannot be read names none, because it may have failed.
pub fn named_in(folder: &Path) -> Result<Option<DeviceName>, StartError> {
    match DeviceFile::read(folder) {
        Err(StartError::File(_)) => Ok(None),
        file => Ok(file?.map(|file| file.device)),
    }
}

/// The device of a directory without a list of drives.
pub fn of_directory(data: &Path) -> Result<DeviceName, StartError> {
    match DeviceFile::read(data)? {
        None => Ok(DeviceName::Path(namespace_path(data))),
        Some(DeviceFile { device, is_inside: false, owner: Some(owner) })
            if !data.canonicalize().is_ok_and(|data| data == Path::new(&owner)) =>
        {
            Err(StartError::Invalid(format!(
                "{}: {device} belongs to the directory {owner}, and a copy of that directory must not use it. If the \
                 directory was moved, start the node once with data.device set",
                data.join(DEVICE_FILE).display()
            )))
        }
        Some(file) => Ok(file.device),
    }
}

/// Removes the note of `remember`, when the list of drives has taken its place.
pub fn forget(data: &Path) -> Result<(), FileError> {
    let path = data.join(DEVICE_FILE);
    if is_remembered(data) { fs::remove_file(&path).map_err(FileError::on("removing", &path)) } else { Ok(()) }
}

/// Notes in the data directory that the node's namespace is on this device.
pub fn remember(data: &Path, device: &DeviceName) -> Result<(), FileError> {
    let is_operators = data.join(DEVICE_FILE).exists() && !is_remembered(data);
    let is_same = |known: DeviceName| match (&known, device) {
        (DeviceName::Path(known), DeviceName::Path(path)) => absolute(known) == absolute(path),
        _ => known == *device,
    };
    if !is_operators && of_directory(data).is_ok_and(is_same) {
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

pub fn refuse<T>(reason: String) -> Result<T, StartError> {
    Err(StartError::Invalid(format!("nothing was changed: {reason}")))
}

/// What `--erase` has to give for a device.
pub fn serial_of(device: &DeviceName, found: &Inspection) -> String {
    found.serial.clone().unwrap_or_else(|| device.to_string())
}

/// Refuses a device that holds anything, unless `serial` is its serial number.
pub fn ensure_erasable(device: &DeviceName, found: &Inspection, serial: Option<&str>) -> Result<(), StartError> {
    let advice = match &found.serial {
        Some(_) => format!("give its serial number with --erase; `pollux doctor '{device}'` shows it"),
        None => format!("give its name, because it has no serial number: --erase '{device}'"),
    };
    match serial {
        None if found.contents == DeviceContents::Zeroes => Ok(()),
        None => refuse(format!(
            "{device} holds {}. Name another device in data.device, or mount another drive. Only if nobody needs that data, {advice}",
            found.contents
        )),
        Some(given) if given == serial_of(device, found) => Ok(()),
        Some(given) => refuse(format!("{device} is not the device {given}. If you do mean it, {advice}")),
    }
}

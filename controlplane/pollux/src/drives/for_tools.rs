//! The devices that the argument of a tool for stopped nodes means.

use super::list::{Drive, DriveList, find_drive};
use super::survey::id_on;
use crate::device;
use crate::directories::member_path;
use crate::start_error::StartError;
use base::{DeviceName, Uuid};
use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub struct ToolDrive {
    /// `None` if the tool works on this drive alone.
    pub name: Option<PathBuf>,
    pub device: DeviceName,
}

/// A directory stands for the drives of its node, or for the one that `--drive` names. Returns at least one.
pub fn drives_named(name: &DeviceName, only: Option<&Path>) -> Result<Vec<ToolDrive>, StartError> {
    let alone = |device| Ok(vec![ToolDrive { name: None, device }]);
    let data = match name {
        DeviceName::Path(data) if data.is_dir() => data,
        _ if only.is_some() => return Err(StartError::Invalid(format!("--drive needs a data directory, not {name}"))),
        _ => return alone(name.clone()),
    };
    let Some(list) = DriveList::read(data)? else {
        if let Some(other) = only.filter(|only| settings::absolute(only) != settings::absolute(data)) {
            return Err(StartError::Invalid(format!("{name} has no drive {}; leave --drive out", other.display())));
        }
        return match device::of_directory(data)? {
            device if !device::exists(&device) && member_path(data).exists() => Err(StartError::Invalid(format!(
                "{device} does not exist. A node that is only a controller stores no records; `pollux doctor` with its \
                 configuration checks its metadata"
            ))),
            device => alone(device),
        };
    };
    list.ensure_no_copy(|_| false)?;
    nvme_tools::expect_devices(list.drives.iter().map(|drive| &drive.device));
    let mut drives = identified(list, only)?;
    match drives.len() {
        1 => alone(drives.remove(0).device),
        _ => Ok(drives.into_iter().map(|it| ToolDrive { name: Some(it.name), device: it.device }).collect()),
    }
}

/// The kernel may have numbered the devices anew since the last start. A device without a readable id stays with its drive.
fn identified(mut list: DriveList, only: Option<&Path>) -> Result<Vec<Drive>, StartError> {
    let found = |drive: &Drive| Some((id_on(&drive.device).ok()?, drive.device.clone()));
    let found: Vec<(Uuid, DeviceName)> = list.drives.iter().filter_map(found).collect();
    found.iter().for_each(|(id, device)| list.place(*id, device));
    let mut drives = list.drives;
    if let Some(given) = only {
        drives = vec![drives.remove(find_drive(&drives, given)?)];
    }
    let is_foreign = |drive: &&Drive| found.iter().any(|(id, device)| *device == drive.device && *id != drive.id);
    match drives.iter().find(is_foreign) {
        Some(Drive { name, device, .. }) => Err(StartError::Invalid(format!(
            "{device} no longer holds the drive {}, but another one; name the right device instead of the data directory, \
             or another drive with --drive",
            name.display()
        ))),
        None => Ok(drives),
    }
}

impl ToolDrive {
    /// The name for messages.
    pub fn title(&self) -> String {
        self.name.as_ref().map_or_else(|| self.device.to_string(), |name| name.display().to_string())
    }
}

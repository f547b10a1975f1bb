//! The devices that the argument of a tool for stopped nodes means.

use super::list::{DriveList, find_drive};
use crate::device;
use crate::directories::member_path;
use crate::start_error::StartError;
use base::DeviceName;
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
    let Some(mut list) = DriveList::read(data)? else {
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
    match only {
        Some(given) => alone(list.drives.remove(find_drive(&list.drives, given)?).device),
        None if list.drives.len() == 1 => alone(list.drives.remove(0).device),
        None => Ok(list.drives.into_iter().map(|it| ToolDrive { name: Some(it.name), device: it.device }).collect()),
    }
}

impl ToolDrive {
    /// The name for messages.
    pub fn title(&self) -> String {
        self.name.as_ref().map_or_else(|| self.device.to_string(), |name| name.display().to_string())
    }
}

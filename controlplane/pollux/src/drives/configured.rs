//! Matches the drives that a node has with the devices and folders that its settings name.

use super::list::{Drive, DriveList};
use super::namespace_id::NamespaceId;
use crate::device;
use crate::directories::{controlplane_path, namespace_path, random};
use crate::host_paths::host_paths;
use crate::start_error::StartError;
use base::{DeviceName, Uuid};
use settings::{NodeConfig, StoredDrives, absolute, ensure_distinct_devices};
use std::path::{Path, PathBuf};

pub struct ConfiguredDrives {
    /// Each with the device on which the node looks for it first.
    pub drives: Vec<Drive>,
    /// What the data directory has stored.
    pub list: Option<DriveList>,
    /// The devices of `data.device` that are no drives of the node.
    pub unused_devices: Vec<DeviceName>,
    /// The drives that the settings no longer name.
    pub dropped: Vec<PathBuf>,
}

impl ConfiguredDrives {
    /// Changes nothing. The drives of a new node get other ids with each call.
    pub fn of(config: &NodeConfig) -> Result<ConfiguredDrives, StartError> {
        let list = DriveList::read(&config.data.directory)?;
        let known = match &list {
            Some(list) if list.for_settings() != StoredDrives::Planned => {
                let is_named = |drive: &Drive| {
                    config.data.drives.log_dirs.contains(&drive.name) || !config.data.devices.is_empty()
                };
                list.ensure_no_copy(is_named)?;
                list.drives.clone()
            }
            None if has_one_drive(config) => return ConfiguredDrives::of_data_directory(config),
            planned => new_drives(config, planned.as_ref())?,
        };
        Ok(ConfiguredDrives { list, ..ConfiguredDrives::matching(config, known)? })
    }

    /// As `of`, but refuses settings that have lost a drive.
    pub fn complete(config: &NodeConfig) -> Result<ConfiguredDrives, StartError> {
        let configured = ConfiguredDrives::of(config)?;
        configured.ensure_complete(config)?;
        Ok(configured)
    }

    fn of_data_directory(config: &NodeConfig) -> Result<ConfiguredDrives, StartError> {
        let data = &config.data.directory;
        let mut unused_devices = device::of_settings(config)?;
        let last = || device::of_directory(data).map(|device| device::for_node(device, config));
        let device = match unused_devices.len() {
            0 => last()?,
            _ => {
                let last = last().ok();
                unused_devices.remove(unused_devices.iter().position(|it| Some(it) == last.as_ref()).unwrap_or(0))
            }
        };
        let metadata = controlplane_path(data);
        let of_metadata = daemon::formatted_ids(&metadata)?.map(|(_, id)| id);
        let id = NamespaceId::of(data).current()?.or(of_metadata).unwrap_or(Uuid::ZERO);
        let drive = Drive { name: absolute(data), id, device, is_new: !daemon::has_run(&metadata) };
        Ok(ConfiguredDrives { drives: vec![drive], list: None, unused_devices, dropped: Vec::new() })
    }

    /// A drive keeps its last device if the settings still name that. The other drives take the other devices in order.
    pub fn matching(config: &NodeConfig, mut drives: Vec<Drive>) -> Result<ConfiguredDrives, StartError> {
        let mut devices = device::of_settings(config)?;
        let names_devices = !devices.is_empty();
        drives.iter_mut().for_each(|drive| drive.device = device::for_node(drive.device.clone(), config));
        for drive in drives.iter().filter(|_| !names_devices) {
            let in_folder = device::named_in(&drive.name)?.map(|device| device::for_node(device, config));
            // After the kernel has swapped two names, the file still has the old one.
            let changed = in_folder.filter(|device| drives.iter().all(|other| other.device != *device));
            devices.push(changed.unwrap_or_else(|| drive.device.clone()));
        }
        let mut changed = Vec::new();
        for drive in &mut drives {
            match devices.iter().position(|device| *device == drive.device) {
                Some(at) => drop(devices.remove(at)),
                None => changed.push(drive),
            }
        }
        let mut devices = devices.into_iter();
        let mut dropped = Vec::new();
        for drive in changed {
            match devices.next() {
                Some(device) => drive.device = device,
                None => dropped.push(drive.name.clone()),
            }
        }
        let log_dirs = &config.data.drives.log_dirs;
        if !names_devices && !log_dirs.is_empty() {
            let is_listed = |name: &Path| log_dirs.iter().any(|entry| name.starts_with(entry));
            dropped.extend(drives.iter().map(|drive| drive.name.clone()).filter(|name| !is_listed(name)));
        }
        Ok(ConfiguredDrives { drives, list: None, unused_devices: devices.collect(), dropped })
    }

    pub fn ensure_complete(&self, config: &NodeConfig) -> Result<(), StartError> {
        if let Some(name) = self.dropped.first() {
            let setting = if config.data.devices.is_empty() { "log.dirs" } else { "data.device" };
            return Err(StartError::Invalid(format!(
                "{0} is a drive of this node, but {setting} does not name it. Name it there, also if it has failed. To \
                 give it up, run `pollux drive remove {0}`. If it is mounted elsewhere now, run `pollux drive add`",
                name.display()
            )));
        }
        if self.drives.len() == 1 {
            return Ok(());
        }
        // Links are not followed, because a failed mount may not answer. The data plane refuses one id on two devices.
        ensure_distinct_devices(&self.devices(), &settings::HostPaths::default()).map_err(StartError::Invalid)
    }

    pub fn devices(&self) -> Vec<DeviceName> {
        self.drives.iter().map(|drive| drive.device.clone()).collect()
    }

    /// Whether the node has a `DriveList`, or gets one.
    pub fn needs_list(&self, config: &NodeConfig) -> bool {
        self.list.is_some() || !has_one_drive(config)
    }
}

/// The settings give the node one drive, which is its data directory.
fn has_one_drive(config: &NodeConfig) -> bool {
    config.data.drives.used == std::slice::from_ref(&config.data.directory)
}

/// A drive keeps the id that an interrupted attempt has given it.
fn new_drives(config: &NodeConfig, planned: Option<&DriveList>) -> Result<Vec<Drive>, StartError> {
    let mut random = random()?;
    let mut devices = device::of_settings(config)?.into_iter();
    let mut drives = Vec::new();
    for name in config.data.drives.used.iter().map(|name| absolute(name)) {
        let earlier = planned.and_then(|list| list.drives.iter().find(|drive| drive.name == name));
        let id = earlier.map_or_else(|| Uuid::random(&mut random), |drive| drive.id);
        let device = devices.next().map_or_else(|| device_in(&name, config), Ok)?;
        drives.push(Drive { name, id, device, is_new: true });
    }
    let devices: Vec<DeviceName> = drives.iter().map(|drive| drive.device.clone()).collect();
    ensure_distinct_devices(&devices, &host_paths()).map_err(StartError::Invalid)?;
    Ok(drives)
}

/// The device of a new drive in this folder.
pub fn device_in(folder: &Path, config: &NodeConfig) -> Result<DeviceName, StartError> {
    let device = device::named_in(folder)?.unwrap_or_else(|| DeviceName::Path(namespace_path(folder)));
    Ok(device::for_node(device, config))
}

/// The configuration with the devices that the node would use, for the checks of the host.
pub fn with_devices(config: &NodeConfig) -> NodeConfig {
    let mut complete = config.clone();
    complete.data.devices = ConfiguredDrives::of(config).map(|it| it.devices()).unwrap_or_default();
    complete
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The devices of the drives that had /dev/x and /dev/y, the unused devices, and the dropped drives.
    fn matched(devices: &str) -> String {
        let drive = |name: &str, device: &str| Drive {
            name: name.into(),
            id: Uuid::ZERO,
            device: device.parse().unwrap(),
            is_new: false,
        };
        let config = NodeConfig::laptop(&[format!("device={devices}")]).unwrap();
        let found = ConfiguredDrives::matching(&config, vec![drive("/a", "/dev/x"), drive("/b", "/dev/y")]).unwrap();
        let shown = |devices: &[DeviceName]| devices.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        format!("{}; {}; {:?}", shown(&found.devices()), shown(&found.unused_devices), found.dropped)
    }

    #[test]
    fn a_drive_keeps_its_device_in_any_order_of_the_setting() {
        assert_eq!(matched("auto"), "/dev/x /dev/y; ; []");
        assert_eq!(matched(r#"["/dev/z", "/dev/y", "/dev/x"]"#), "/dev/x /dev/y; /dev/z; []");
        assert_eq!(matched(r#"["/dev/y", "/dev/z"]"#), "/dev/z /dev/y; ; []");
        assert_eq!(matched("/dev/y"), r#"/dev/x /dev/y; ; ["/a"]"#);
    }
}

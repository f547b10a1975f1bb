//! `pollux drive add` formats further drives, and then lists them. After a crash, the node starts with the drives that are
//! listed, and the command can be repeated for the others.

use super::stopped_node::StoppedNode;
use crate::cli::DriveAddArgs;
use crate::device::{self, refuse};
use crate::directories::{controlplane_path, random, real_path};
use crate::drives::configured::{ConfiguredDrives, device_in};
use crate::drives::creation::{blanks, prepare_folder, stored_id};
use crate::drives::list::{Drive, DriveList};
use crate::drives::namespace_id::{ChosenId, NamespaceId};
use crate::drives::survey::locate;
use crate::host_paths::{contents, host_paths};
use crate::processes::options_without_drives;
use crate::standard_output::{print_line, print_result};
use crate::start_error::StartError;
use base::{DeviceName, Uuid};
use settings::{NodeConfig, PathContents, absolute, ensure_distinct_devices, ensure_distinct_drives, numbered_drive};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

pub(super) fn add(args: &DriveAddArgs) -> Result<ExitCode, StartError> {
    let node = StoppedNode::lock(&args.node)?;
    let StoppedNode { config, configured, .. } = &node;
    let data = &config.data.directory;
    let stored = NamespaceId::of(data);
    stored.ensure_settled()?;
    let interrupted = stored.addition().read()?;

    let places = places(args, config, configured)?;
    nvme_tools::expect_devices(configured.devices().iter().chain(places.iter().map(|(_, device)| device)));
    let mut drives = known_drives(configured)?;
    let mut new = Vec::new();
    let mut found_again = Vec::new();
    let mut random = random()?;
    for (name, device) in places {
        ensure_no_data_directory(&name, data)?;
        if let Some(at) = lost_drive_on(&device, configured)? {
            drives[at] = Drive { name, device, ..drives[at].clone() };
            found_again.push(drives[at].clone());
            continue;
        }
        let earlier = interrupted.iter().find(|chosen| chosen.drive.as_ref() == Some(&name));
        let id = earlier.map_or_else(|| Uuid::random(&mut random), |chosen| chosen.id);
        new.push(Drive { name, id, device, is_new: false });
    }
    if new.is_empty() && found_again.is_empty() {
        return print_result(format!("node {} already uses all drives that were named", config.node.id));
    }
    let all = [drives.clone(), new.clone()].concat();
    ensure_fit_together(config, &all, &new)?;
    let blanks = blanks(config, &new, &all, &args.erase)?;

    for drive in &found_again {
        prepare_folder(drive, data)?;
        DriveList::new(data, drives.clone()).write()?;
        print_line(format!("the drive with the directory id {} is now {}", drive.id, drive.name.display()))?;
    }
    let options = options_without_drives(config)?;
    for blank in &blanks {
        let drive = blank.drive;
        stored.addition().begin(&ChosenId { id: drive.id, drive: Some(drive.name.clone()) })?;
        blank.format(&options, &all)?;
        drives.push(drive.clone());
        DriveList::new(data, drives.clone()).write()?;
        stored.addition().end()?;
        print_line(format!("added {} on {}, with the directory id {}", drive.name.display(), drive.device, drive.id))?;
    }
    if configured.list.is_none() {
        device::forget(data)?;
    }
    print_result(format!("node {} has {}; start the node now", config.node.id, commands::counted(all.len(), "drive")))
}

/// The drives as a list has them.
fn known_drives(configured: &ConfiguredDrives) -> Result<Vec<Drive>, StartError> {
    let mut drives = configured.drives.clone();
    if configured.list.is_none() {
        let only = &mut drives[0];
        only.is_new = only.is_new && stored_id(&only.device)? != Some(only.id);
        if let DeviceName::Path(path) = &mut only.device {
            *path = absolute(path);
        }
    }
    Ok(drives)
}

/// The name and the device of each drive to add.
fn places(
    args: &DriveAddArgs,
    config: &NodeConfig,
    configured: &ConfiguredDrives,
) -> Result<Vec<(PathBuf, DeviceName)>, StartError> {
    let is_taken = |folder: &Path| configured.drives.iter().any(|drive| drive.name.starts_with(folder));
    let mut folders: Vec<PathBuf> = args.folders.iter().map(|folder| absolute(folder)).collect();
    if folders.is_empty() {
        folders.extend(config.data.drives.log_dirs.iter().filter(|entry| !is_taken(entry)).cloned());
    }
    folders.retain(|folder| configured.drives.iter().all(|drive| drive.name != *folder));
    if config.data.devices.is_empty() {
        if args.folders.is_empty() && config.data.drives.log_dirs.is_empty() {
            return refuse("name the folder of the new drive, or list it in log.dirs or data.device".to_owned());
        }
        return folders.into_iter().map(|folder| Ok((folder.clone(), device_in(&folder, config)?))).collect();
    }
    let devices = &configured.unused_devices;
    if folders.is_empty() && args.folders.is_empty() {
        let names = (2..).map(|number| numbered_drive(&config.data.directory, number));
        folders.extend(names.filter(|name| !is_taken(name)).take(devices.len()));
    }
    if folders.len() > devices.len() {
        return refuse(format!("data.device has no device for {}; add one to it", folders[devices.len()].display()));
    }
    Ok(folders.into_iter().zip(devices.iter().cloned()).collect())
}

fn ensure_no_data_directory(folder: &Path, data: &Path) -> Result<(), StartError> {
    let shown = folder.display();
    if contents(folder) == PathContents::KafkaLogs {
        refuse(format!("{shown} holds the logs of Apache Kafka; name an empty folder"))
    } else if controlplane_path(folder).exists() && real_path(folder) != real_path(data) {
        refuse(format!("{shown} is the data directory of another node; name an empty folder"))
    } else {
        Ok(())
    }
}

/// The position of the drive whose id is on this device, and on none of the node's own devices.
fn lost_drive_on(device: &DeviceName, configured: &ConfiguredDrives) -> Result<Option<usize>, StartError> {
    let id = stored_id(device)?;
    let Some(at) = configured.drives.iter().position(|drive| Some(drive.id) == id) else { return Ok(None) };
    Ok(locate(configured)[at].failure.is_some().then_some(at))
}

/// Refuses drives with which the next start would fail.
fn ensure_fit_together(config: &NodeConfig, all: &[Drive], new: &[Drive]) -> Result<(), StartError> {
    let names: Vec<PathBuf> = all.iter().map(|drive| drive.name.clone()).collect();
    let devices: Vec<DeviceName> = all.iter().map(|drive| drive.device.clone()).collect();
    ensure_distinct_drives(&names, &host_paths()).or_else(refuse)?;
    ensure_distinct_devices(&devices, &host_paths()).or_else(refuse)?;
    for drive in new.iter().filter(|drive| drive.lies_in_its_folder()) {
        let own = real_path(&drive.name);
        let is_nested = |other: &&PathBuf| real_path(other).starts_with(&own) || own.starts_with(real_path(other));
        if let Some(other) = names.iter().filter(|other| **other != drive.name).find(is_nested) {
            let pair = format!("{} and {}", drive.name.display(), other.display());
            return refuse(format!("one of {pair} lies within the other; name folders that lie side by side"));
        }
    }
    if let Some(name) = ConfiguredDrives::matching(config, all.to_vec())?.dropped.first() {
        return refuse(format!("the settings do not name {}; add it to log.dirs or data.device first", name.display()));
    }
    if !daemon::may_have_several_drives(&controlplane_path(&config.data.directory))? {
        return refuse("several drives need metadata.version 3.7-IV2 or higher; raise it first".to_owned());
    }
    Ok(())
}

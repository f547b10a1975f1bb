//! Makes the drives of a node that has a `DriveList`: first the list, then the folders, then the namespaces.

use super::configured::ConfiguredDrives;
use super::list::drive_options;
use super::list::{Drive, DriveList};
use crate::device::{self, refuse};
use crate::directories::{controlplane_path, create_durably, real_path, write_durably};
use crate::start_error::StartError;
use base::{BLOCK_SIZE, DeviceName, FileError, Uuid};
use nvme_format::contents::DeviceContents;
use nvme_tools::Inspection;
use settings::{DRIVE_MARK, NodeConfig, absolute};
use startup::DataplaneOptions;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The smallest `data.size`.
const SIZE_MIN: u64 = 64 << 20;

/// Writes the list of a new node. This comes before its metadata, without which the node would count as one that has a
/// single drive.
pub fn plan_drives(config: &NodeConfig) -> Result<(), StartError> {
    if !config.broker.cluster().is_broker {
        return Ok(());
    }
    let configured = ConfiguredDrives::complete(config)?;
    for device in &configured.unused_devices {
        tracing::warn!(
            "the node does not use {device}. To add it, stop the node and run `pollux drive add` with the same options"
        );
    }
    if !configured.needs_list(config) {
        return Ok(());
    }
    let data = &config.data.directory;
    let planned = DriveList::new(data, configured.drives);
    match configured.list {
        None => {
            create_durably(&controlplane_path(data))?;
            planned.write_first()?;
        }
        Some(stored) if planned.drives.iter().all(|drive| drive.is_new) && stored.drives != planned.drives => {
            planned.write()?;
        }
        Some(stored) => stored.refuse_older_releases()?,
    }
    planned.drives.iter().filter(|drive| drive.is_new).try_for_each(|drive| prepare_folder(drive, data))
}

/// Formats the files that a first start still lacks. From then on, the list calls no drive new.
pub fn finish_first_start(options: &DataplaneOptions) -> Result<(), StartError> {
    let data = &options.config.data.directory;
    let Some(list) = DriveList::read(data)? else { return Ok(()) };
    // Only `pollux format` formats a raw device, and it does so before the metadata.
    let is_new_file = |drive: &&Drive| drive.is_new && !drive.device.is_raw();
    let files: Vec<Drive> = list.drives.iter().filter(is_new_file).cloned().collect();
    for blank in blanks(&options.config, &files, &list.drives, &[])? {
        blank.format(options, &list.drives)?;
    }
    mark_as_formatted(data)
}

pub fn mark_as_formatted(data: &Path) -> Result<(), StartError> {
    match DriveList::read(data)? {
        Some(mut list) if list.drives.iter().any(|drive| drive.is_new) => {
            list.drives.iter_mut().for_each(|drive| drive.is_new = false);
            list.write()
        }
        _ => Ok(()),
    }
}

/// A drive that may be formatted.
pub struct Blank<'a> {
    pub drive: &'a Drive,
    erases: bool,
    /// What `data.size` is for this drive.
    size: Option<u64>,
}

impl Blank<'_> {
    /// `all` are the drives that the node has afterwards.
    pub fn format(&self, options: &DataplaneOptions, all: &[Drive]) -> Result<(), StartError> {
        prepare_folder(self.drive, &options.config.data.directory)?;
        let mut options = DataplaneOptions { has_run: false, ..options.clone() };
        options.config.data.size = self.size;
        options.drives = all.iter().map(|drive| drive_options(drive, drive.id == self.drive.id)).collect();
        let at = all.iter().position(|drive| drive.id == self.drive.id).expect("the new drive is among all drives");
        Ok(startup::format_namespace(&options, at, self.erases)?)
    }
}

/// Fails if one of `new` holds something that `serials` do not give up. `all` are the drives that the node has afterwards.
pub fn blanks<'a>(
    config: &NodeConfig,
    new: &'a [Drive],
    all: &[Drive],
    serials: &[String],
) -> Result<Vec<Blank<'a>>, StartError> {
    nvme_tools::expect_devices(all.iter().map(|drive| &drive.device));
    let mut found = Vec::new();
    for drive in new {
        found.push(device::exists(&drive.device).then(|| nvme_tools::inspect(&drive.device)).transpose()?);
    }
    let serial_at = |at: usize| found[at].as_ref().map(|found| device::serial_of(&new[at].device, found));
    let known: Vec<String> = (0..new.len()).filter_map(serial_at).collect();
    let unknown = serials.iter().find(|serial| !known.contains(serial));
    if let Some(unknown) = unknown.filter(|_| new.len() > 1) {
        return refuse(format!("no new drive is the device {unknown}; `pollux doctor DEVICE` shows a serial number"));
    }
    let mut blanks = Vec::new();
    for (at, drive) in new.iter().enumerate() {
        let serial = unknown.cloned().or(serial_at(at).filter(|own| serials.contains(own)));
        let erases = found[at].as_ref().map_or(Ok(false), |found| must_erase(drive, found, all, serial.as_deref()))?;
        let size = config.data.size.map_or_else(|| automatic_size(drive, new, all), |size| Ok(Some(size)))?;
        blanks.push(Blank { drive, erases, size });
    }
    Ok(blanks)
}

/// Fails if the device holds something that the user has not given up.
fn must_erase(drive: &Drive, found: &Inspection, all: &[Drive], serial: Option<&str>) -> Result<bool, StartError> {
    let device = &drive.device;
    if let DeviceContents::Namespace(superblock) = &found.contents {
        // An interrupted attempt has formatted it, and no node has used it since.
        if superblock.directory == drive.id {
            return Ok(true);
        }
        if let Some(other) = all.iter().find(|other| other.id == superblock.directory && !other.is_new) {
            return refuse(format!(
                "{device} holds the drive {} of this node. Name each device once. If devices were swapped, start the \
                 node once, and see `pollux drive list`",
                other.name.display()
            ));
        }
    }
    device::ensure_erasable(device, found, serial).map(|()| serial.is_some())
}

/// The directory id in the superblock of a device.
pub fn stored_id(device: &DeviceName) -> Result<Option<Uuid>, StartError> {
    if !device::exists(device) {
        return Ok(None);
    }
    Ok(match nvme_tools::inspect(device)?.contents {
        DeviceContents::Namespace(superblock) => Some(superblock.directory),
        _ => None,
    })
}

/// Marks the folder, so that no start takes it for the data directory of a new node.
pub fn prepare_folder(drive: &Drive, data: &Path) -> Result<(), StartError> {
    if real_path(&drive.name) == real_path(data) {
        return Ok(());
    }
    create_durably(&drive.name)?;
    Ok(write_durably(&drive.name.join(DRIVE_MARK), &format!("{}\n", absolute(data).display()))?)
}

/// The new files on a file system share nine tenths of the free space that no other drive may still grow into. `None`
/// if the drive is no file, or is alone on its file system.
fn automatic_size(drive: &Drive, new: &[Drive], all: &[Drive]) -> Result<Option<u64>, StartError> {
    let Some(folder) = folder_of_file(drive) else { return Ok(None) };
    let file_system = |drive: &Drive| Some(folder_of_file(drive)?.metadata().ok()?.dev());
    let neighbours = all.iter().filter(|other| file_system(other).is_some_and(|it| Some(it) == file_system(drive)));
    let (new, old): (Vec<&Drive>, Vec<&Drive>) =
        neighbours.partition(|other| new.iter().any(|drive| drive.id == other.id));
    if new.len() + old.len() <= 1 {
        return Ok(None);
    }
    let free = nvme_device::free_bytes(folder).map_err(FileError::on("measuring the free space of", folder))?;
    let reused: u64 = new.iter().map(|drive| file_bytes(drive)).sum();
    let promised: u64 = old.iter().map(|drive| growth_left(drive)).sum();
    match (free + reused).saturating_sub(promised) / 10 * 9 / new.len() as u64 {
        size @ SIZE_MIN.. => Ok(Some(size)),
        _ => Err(StartError::Invalid(format!(
            "the file system of {} has no room that is not promised to other drives; use another one, or set data.size",
            drive.name.display()
        ))),
    }
}

/// The folder of the file, or the nearest one above it that exists.
fn folder_of_file(drive: &Drive) -> Option<&Path> {
    match &drive.device {
        DeviceName::Path(path) if !drive.device.is_raw() => path.ancestors().skip(1).find(|folder| folder.exists()),
        _ => None,
    }
}

fn file_bytes(drive: &Drive) -> u64 {
    let DeviceName::Path(path) = &drive.device else { return 0 };
    path.metadata().map_or(0, |file| file.len())
}

/// The bytes by which the file of a drive may still grow.
fn growth_left(drive: &Drive) -> u64 {
    match nvme_tools::inspect(&drive.device).map(|found| found.contents) {
        Ok(DeviceContents::Namespace(superblock)) => {
            (superblock.map.blocks_max * BLOCK_SIZE as u64).saturating_sub(file_bytes(drive))
        }
        _ => 0,
    }
}

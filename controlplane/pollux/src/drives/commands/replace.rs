//! `pollux drive replace` and `replace-device` give a stopped node an empty namespace in place of one drive, and leave its
//! other drives, its metadata and its vote as they are.
//!
//! The namespace gets a new directory id. A broker with one drive also forgets its last run. So it registers as one that has
//! lost its records, and the controller takes it out of every ISR and out of the eligible leader replicas. Between the first
//! step and the last, the node refuses to start, and the command can be repeated.

use super::stopped_node::{StoppedNode, report_losses};
use crate::cli::ReplacementArgs;
use crate::device::{self, refuse};
use crate::directories::{controlplane_path, random};
use crate::drives::configured::ConfiguredDrives;
use crate::drives::creation::{blanks, stored_id};
use crate::drives::list::{Drive, DriveList, find_drive, names_of};
use crate::drives::namespace_id::{ChosenId, NamespaceId};
use crate::drives::survey::{Survey, locate};
use crate::processes::options_without_drives;
use crate::standard_output::print_result;
use crate::start_error::StartError;
use base::{NodeId, Uuid};
use std::path::Path;
use std::process::ExitCode;

pub(super) fn replace(given: Option<&Path>, args: &ReplacementArgs) -> Result<ExitCode, StartError> {
    let node = StoppedNode::lock(&args.node)?;
    let StoppedNode { config, configured, .. } = &node;
    configured.ensure_complete(config)?;
    let data = &config.data.directory;
    let mut drives = configured.drives.clone();
    let at = match given {
        Some(given) => find_drive(&drives, given)?,
        None if drives.len() == 1 => 0,
        None => return refuse(format!("the node has several drives; name one of {} with --drive", names_of(&drives))),
    };

    ensure_not_swapped(configured, at)?;
    node.ensure_losses_are_known(args.accept_loss)?;
    let stored = NamespaceId::of(data);
    let name = configured.list.as_ref().map(|_| drives[at].name.clone());
    let interrupted = stored.replacement().read()?;
    if interrupted.as_ref().is_some_and(|chosen| chosen.drive != name) {
        stored.ensure_settled()?;
    }
    let id = interrupted.as_ref().map_or(Uuid::random(&mut random()?), |chosen| chosen.id);
    drives[at] = Drive { id, is_new: false, ..drives[at].clone() };
    let blank = blanks(config, &drives[at..=at], &drives, args.erase.as_slice())?.remove(0);
    let options = options_without_drives(config)?;
    report_losses(&lost_with(&node, at)?, args.accept_loss)?;

    let device = &drives[at].device;
    if drives[at].lies_in_its_folder() && !drives[at].name.exists() {
        let folder = drives[at].name.display();
        tracing::warn!(
            "{folder} is created on the file system of its parent; if a mount is missing, replace the drive again"
        );
    }
    stored.replacement().begin(&ChosenId { id, drive: name })?;
    if let Err(error) = blank.format(&options, &drives) {
        // After a mistake in the name of the new device, the node can still start with its old one.
        if interrupted.is_none() && stored_id(device).ok().flatten() != Some(id) {
            stored.replacement().end()?;
        }
        return Err(error);
    }
    if drives.len() == 1 {
        daemon::forget_run(&controlplane_path(data))?;
    }
    if configured.list.is_some() {
        DriveList::new(data, drives.clone()).write()?;
        stored.replacement().end()?;
    } else {
        device::remember(data, device)?;
        stored.commit_replacement()?;
    }
    print_result(format!(
        "node {} has an empty namespace on {device}, with the directory id {id}; start the node now",
        config.node.id
    ))
}

/// After a swap, the empty device has the name of a healthy drive.
fn ensure_not_swapped(configured: &ConfiguredDrives, at: usize) -> Result<(), StartError> {
    let drives = &configured.drives;
    let Some(found) = (drives.len() > 1).then(|| locate(configured).remove(at).drive) else { return Ok(()) };
    match drives.iter().find(|other| other.device == found.device && other.id != found.id) {
        Some(other) => refuse(format!(
            "the records of {} are intact on {}, where the node expects {}. Correct the mounts or the names of the devices, \
             or start the node once. Then `pollux drive list` shows which drive has failed",
            found.name.display(),
            found.device,
            other.name.display()
        )),
        None => Ok(()),
    }
}

/// The partitions whose only complete replica lies on this drive.
fn lost_with(StoppedNode { config, configured, .. }: &StoppedNode, at: usize) -> Result<Vec<String>, StartError> {
    if configured.drives.len() > 1 {
        return Ok(Survey::of(config, configured)?.sole_copies_on(at));
    }
    let replicas = daemon::assigned_replicas(&controlplane_path(&config.data.directory), NodeId(config.node.id))?;
    Ok(replicas.into_iter().filter(|replica| replica.is_sole_copy).map(|replica| replica.name).collect())
}

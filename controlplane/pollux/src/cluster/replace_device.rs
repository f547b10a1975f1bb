//! `pollux replace-device` gives a stopped node an empty namespace, and leaves its metadata and its vote as they are.
//!
//! The namespace gets a new directory id, and the broker forgets its last run. So it registers as one that has lost its
//! records, and the controller takes it out of every ISR and out of the eligible leader replicas. Between the first step and
//! the last, the node refuses to start, and the command can be repeated.

use super::marks::{ensure_no_local_cluster, stored_count};
use super::namespace_id::NamespaceId;
use crate::cli::{NodeArgs, ReplaceDeviceArgs};
use crate::device::{self, refuse};
use crate::directories::{controlplane_path, lock_data, random};
use crate::processes::{planned_options, survive_file_size_limit};
use crate::standard_output::print_result;
use crate::start_error::StartError;
use base::{DeviceName, DirectoryLock, NodeId, Uuid};
use commands::counted;
use daemon::DaemonError;
use nvme_format::contents::DeviceContents;
use settings::NodeConfig;
use std::process::ExitCode;

pub fn replace_device(args: &ReplaceDeviceArgs) -> Result<ExitCode, StartError> {
    survive_file_size_limit()?;
    let config = node_config(&args.node)?;
    ensure_has_device(&config, &args.node)?;
    let data = &config.data.directory;
    let metadata = controlplane_path(data);
    let _no_supervisor = lock_data(data)?;
    let _no_control_plane = DirectoryLock::take(&metadata).map_err(DaemonError::from)?;

    let stored_id = NamespaceId::of(data);
    let interrupted = stored_id.pending()?;
    let directory_id = interrupted.unwrap_or(Uuid::random(&mut random()?));
    let mut options = planned_options(&config)?;
    options.drives[0].id = directory_id;
    options.drives[0].is_new = true;
    let device = options.drives[0].device.clone();
    let erases = must_erase(&device, directory_id, args.erase.as_deref())?;
    report_losses(&config, args.accept_loss)?;

    stored_id.begin(directory_id)?;
    if let Err(error) = data_core::format_namespace(&options, 0, erases) {
        // After a mistake in the name of the new device, the node can still start with its old one.
        if interrupted.is_none() {
            stored_id.abandon()?;
        }
        return Err(error.into());
    }
    device::remember(data, &device)?;
    daemon::forget_run(&metadata)?;
    stored_id.commit()?;
    print_result(format!(
        "node {} has an empty namespace on {device}, with the directory id {directory_id}; start the node now",
        config.node.id
    ))
}

/// A node of `start --nodes` gets its id and its peers from that command, so the user cannot give them.
fn node_config(args: &NodeArgs) -> Result<NodeConfig, StartError> {
    let mut config = args.written_config()?;
    let data = &config.data.directory;
    match (stored_count(&data.join(".."))?, daemon::formatted_node(&controlplane_path(data))?) {
        (Some(_), Some(node)) => {
            config.node.id = node.0;
            Ok(config)
        }
        _ => args.config_with_warnings(),
    }
}

fn ensure_has_device(config: &NodeConfig, args: &NodeArgs) -> Result<(), StartError> {
    let data = &config.data.directory;
    if args.ephemeral || !config.broker.cluster().is_broker {
        return refuse("only a broker without --ephemeral has a device".to_owned());
    }
    let shown = data.display();
    ensure_no_local_cluster(data)
        .or_else(|_| refuse(format!("{shown} holds several nodes; name the folder of one with --data")))?;
    match daemon::formatted_node(&controlplane_path(data))? {
        None => refuse(format!(
            "{shown} has no metadata; name the node's directory with --data or --config. If that is lost too, see \
             controlplane/pollux/docs/growing.md#replace-a-whole-node"
        )),
        Some(node) if node.0 != config.node.id => refuse(format!(
            "{shown} belongs to node {node}, but node.id is {}; give the options with which the node starts",
            config.node.id
        )),
        Some(_) => Ok(()),
    }
}

/// Fails if the device holds something that the user has not given up.
fn must_erase(device: &DeviceName, new_id: Uuid, serial: Option<&str>) -> Result<bool, StartError> {
    if !device::exists(device) {
        return Ok(false);
    }
    let found = nvme_tools::inspect(device)?;
    // An interrupted replacement has formatted it, and no node has used it since.
    if matches!(&found.contents, DeviceContents::Namespace(superblock) if superblock.directory == new_id) {
        return Ok(true);
    }
    device::ensure_erasable(device, found, serial).map(|()| serial.is_some())
}

fn report_losses(config: &NodeConfig, is_accepted: bool) -> Result<(), StartError> {
    let lost = daemon::sole_copies(&controlplane_path(&config.data.directory), NodeId(config.node.id))?;
    if lost.is_empty() {
        return Ok(());
    }
    print_result(format!(
        "These partitions had no other complete replica when the node last ran:\n{}",
        lost.join("\n")
    ))?;
    if is_accepted {
        return Ok(());
    }
    refuse(format!(
        "{} would lose records. If the old device can be read, `pollux export` saves them; to give them up, add --accept-loss",
        counted(lost.len(), "partition")
    ))
}

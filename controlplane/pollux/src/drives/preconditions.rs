//! Refuses a start or a format before it changes anything.

use super::configured::ConfiguredDrives;
use super::creation::blanks;
use super::list::Drive;
use super::namespace_id::NamespaceId;
use crate::cluster::marks::ensure_no_local_cluster;
use crate::device::{is_formatted, refuse};
use crate::directories::controlplane_path;
use crate::start_error::StartError;
use base::{NodeId, Uuid};
use settings::NodeConfig;

/// Refuses a first start on a raw device. It does so before the control plane formats the data directory, since
/// `pollux format` would refuse that directory afterwards.
pub fn ensure_startable(config: &NodeConfig) -> Result<(), StartError> {
    ensure_no_local_cluster(&config.data.directory)?;
    NamespaceId::of(&config.data.directory).ensure_settled()?;
    let devices = ConfiguredDrives::complete(config)?.devices();
    if config.broker.cluster().is_broker
        && !is_formatted(config)?
        && let Some(device) = devices.iter().find(|device| device.is_raw())
    {
        return Err(StartError::Invalid(format!(
            "{} has no metadata, and a start never formats a raw device such as {device}: for a new node, run `pollux \
             format` with the same options; otherwise put the node's controlplane directory back",
            config.data.directory.display()
        )));
    }
    Ok(())
}

/// Refuses a format that would destroy anything, unless `serials` has the serial number of that device.
pub fn ensure_formattable(config: &NodeConfig, serials: &[String]) -> Result<(), StartError> {
    let data = config.data.directory.display();
    if let Some(NodeId(owner)) = daemon::formatted_node(&controlplane_path(&config.data.directory))? {
        // Even with the same id, the directory may belong to another node than the user means.
        return refuse(format!(
            "{data} is formatted already, and holds the data of node {owner}. For a new node, name an empty directory \
             with --data. `pollux replace-device` replaces only the device of a node"
        ));
    }
    ensure_no_local_cluster(&config.data.directory)?;
    if !config.broker.cluster().is_broker {
        return Ok(());
    }
    let configured = ConfiguredDrives::of(config)?;
    // Only an interrupted format has left ids that may be overwritten.
    let is_unused = |drive: &Drive| drive.is_new || configured.list.is_none();
    if !configured.drives.iter().all(is_unused) {
        return refuse(format!("{data} has the drives of a node, but no meta.properties; put that file back"));
    }
    let mut drives = configured.drives;
    if configured.list.is_none() {
        drives[0].id = Uuid::ZERO;
    }
    blanks(config, &drives, &drives, serials).map(drop)
}

//! Refuses a start or a format before it changes anything.

use super::configured::ConfiguredDrives;
use super::creation::blanks;
use super::list::Drive;
use super::namespace_id::NamespaceId;
use crate::cluster::marks::ensure_no_local_cluster;
use crate::device::{is_formatted, refuse};
use crate::directories::{controlplane_path, real_path};
use crate::host::HostFiles;
use crate::start_error::StartError;
use base::{NodeId, Uuid};
use settings::NodeConfig;
use std::path::Path;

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
    if !is_formatted(config)? {
        ensure_mounted(config, &HostFiles::new(Path::new("/")))?;
    }
    Ok(())
}

/// Without its volume, a node would found a new cluster, whose records the next mount hides.
fn ensure_mounted(config: &NodeConfig, host: &HostFiles) -> Result<(), StartError> {
    for directory in std::iter::once(&config.data.directory).chain(&config.data.drives.used) {
        if let Some(place) = host.missing_mount(&real_path(directory)) {
            return Err(StartError::Invalid(format!(
                "/etc/fstab puts {} on the volume {}, which is not mounted; mount it. For a new node without that volume, \
                 run `pollux format` with the same options",
                directory.display(),
                place.display()
            )));
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_start_formats_nothing_in_place_of_a_volume_that_is_not_mounted() {
        let root = tempfile::tempdir().unwrap();
        ["etc", "proc/self"].iter().for_each(|folder| fs::create_dir_all(root.path().join(folder)).unwrap());
        let fstab = "/dev/a / ext4\n# /dev/b /pollux-old xfs\n/dev/c none swap\n/dev/d\t/pollux\\040logs/ xfs nofail\n";
        fs::write(root.path().join("etc/fstab"), fstab).unwrap();
        let check = |data: &str, mounts: &str| {
            fs::write(root.path().join("proc/self/mountinfo"), mounts).unwrap();
            let mut config = NodeConfig::laptop(&[]).unwrap();
            config.data.directory = data.into();
            ensure_mounted(&config, &HostFiles::new(root.path())).map_err(|error| error.to_string())
        };
        assert!(check("/pollux logs/data", "").unwrap_err().contains("the volume /pollux logs, which is not mounted"));
        assert_eq!(check("/pollux logs/data", "30 1 8:1 / /pollux\\040logs rw - xfs /dev/d rw"), Ok(()));
        assert_eq!((check("/pollux logs2", ""), check("/pollux-old/data", "")), (Ok(()), Ok(())));
    }
}

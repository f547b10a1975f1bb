//! Finds out which drives of a stopped node work, and which replicas lie on each.

use super::configured::ConfiguredDrives;
use super::list::Drive;
use crate::device;
use crate::directories::controlplane_path;
use crate::start_error::StartError;
use base::{DeviceName, NodeId, PartitionId, SortedSet, Uuid};
use daemon::AssignedReplica;
use nvme_format::contents::DeviceContents;
use settings::NodeConfig;

pub struct Survey {
    pub drives: Vec<SurveyedDrive>,
    replicas: Vec<AssignedReplica>,
}

pub struct SurveyedDrive {
    /// With the device on which its id was found.
    pub drive: Drive,
    /// Why the node would start without it.
    pub failure: Option<String>,
    stored: SortedSet<PartitionId>,
}

impl Survey {
    pub fn of(config: &NodeConfig, configured: &ConfiguredDrives) -> Result<Survey, StartError> {
        let replicas = daemon::assigned_replicas(&controlplane_path(&config.data.directory), NodeId(config.node.id))?;
        let mut drives = locate(configured);
        for found in drives.iter_mut().filter(|found| found.failure.is_none() && !found.drive.is_new) {
            match nvme_tools::stored_topics(&found.drive.device) {
                Ok(stored) => found.stored = stored.partitions,
                Err(error) => found.failure = Some(error.to_string()),
            }
        }
        Ok(Survey { drives, replicas })
    }

    /// The replicas that the node would lose with a drive. The metadata may lag behind a new or moved replica, so what
    /// the drives store counts too.
    pub fn replicas_on(&self, at: usize) -> Vec<&AssignedReplica> {
        let own = &self.drives[at];
        let is_on_it = |replica: &&AssignedReplica| {
            let stores = |found: &SurveyedDrive| found.stored.contains(&replica.partition);
            let may_store = own.failure.is_some() && !self.drives.iter().any(stores);
            match self.drives.iter().find(|found| found.drive.id == replica.directory) {
                Some(named) if named.drive.id == own.drive.id => true,
                Some(named) => (stores(own) && !stores(named)) || (may_store && named.failure.is_none()),
                None => stores(own) || may_store,
            }
        };
        self.replicas.iter().filter(|replica| self.drives.len() == 1 || is_on_it(replica)).collect()
    }

    /// The partitions, as TOPIC-INDEX, that have no other complete replica than that on this drive.
    pub fn sole_copies_on(&self, at: usize) -> Vec<String> {
        let sole = self.replicas_on(at).into_iter().filter(|replica| replica.is_sole_copy);
        sole.map(|replica| replica.name.clone()).collect()
    }
}

/// One sentence for each drive without which a node with several drives would start.
pub fn failed_drives(config: &NodeConfig) -> Vec<String> {
    let configured = ConfiguredDrives::of(config).ok().filter(|configured| configured.drives.len() > 1);
    let describe = |SurveyedDrive { drive, failure, .. }| {
        let name = drive.name.display();
        let advice = format!("mount it, or run `pollux drive replace {name}` or `pollux drive remove {name}`");
        failure.map(|failure| format!("the node starts without {name}, because {failure}; {advice}"))
    };
    configured.iter().flat_map(locate).filter_map(describe).collect()
}

/// Looks for the id of each drive on all devices that the settings or the list name. Reads only their superblocks.
pub fn locate(configured: &ConfiguredDrives) -> Vec<SurveyedDrive> {
    let mut devices = configured.devices();
    for drive in configured.list.iter().flat_map(|list| &list.drives) {
        if !devices.contains(&drive.device) {
            devices.push(drive.device.clone());
        }
    }
    nvme_tools::expect_devices(&devices);
    let ids: Vec<Result<Uuid, String>> = devices.iter().map(id_on).collect();
    let locate = |(drive, on_own_device): (&Drive, &Result<Uuid, String>)| {
        let mut found = SurveyedDrive { drive: drive.clone(), failure: None, stored: SortedSet::new() };
        match (ids.iter().position(|id| *id == Ok(drive.id)), on_own_device) {
            (Some(at), _) => found.drive.device = devices[at].clone(),
            (None, _) if drive.is_new => {}
            (None, Ok(other)) => found.failure = Some(format!("{} has the directory id {other}", drive.device)),
            (None, Err(reason)) => found.failure = Some(reason.clone()),
        }
        found
    };
    configured.drives.iter().zip(&ids).map(locate).collect()
}

pub(super) fn id_on(device: &DeviceName) -> Result<Uuid, String> {
    if !device::exists(device) {
        return Err(format!("{device} is missing or empty"));
    }
    match nvme_tools::inspect(device).map_err(|error| error.to_string())?.contents {
        DeviceContents::Namespace(superblock) => Ok(superblock.directory),
        other => Err(format!("{device} holds {other}")),
    }
}

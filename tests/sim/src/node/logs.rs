//! Looks at the logs of a node, on all its drives.

use super::drives::Disk;
use super::{Node, NodeCore, State};
use base::PartitionId;
use data_core::{Core, SwitchStep};
use nvme_log::{Partition, Store};
use std::collections::BTreeMap;
use workloads::{Checked, Violation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogRole {
    /// On a node with one drive, each log is.
    Current,
    /// It was the current one when its drive failed.
    Offline,
    /// A future replica, a copy that is left over, or a log that waits for its first assignment.
    Spare,
}

pub struct NodeLog<'a> {
    pub log: &'a Partition,
    pub role: LogRole,
    /// The index in `Node::drives`.
    pub drive: usize,
}

impl<D: Disk> Node<D> {
    /// Each with its drive, while the node runs.
    fn cores(&self) -> impl Iterator<Item = (&NodeCore<D>, usize)> {
        let cores = if let State::Running { cores, .. } = &self.state { &cores[..] } else { &[] };
        cores.iter().zip(self.drives_of_cores.iter().copied())
    }

    pub fn stores(&self) -> impl Iterator<Item = &Store> {
        self.cores().map(|(core, _)| core.store())
    }

    pub fn logs(&self) -> impl Iterator<Item = NodeLog<'_>> {
        let is_sole = self.drives.len() == 1;
        self.cores().flat_map(move |(core, drive)| {
            let store = core.store();
            let served = if is_sole || store.stop_reason().is_none() { LogRole::Current } else { LogRole::Offline };
            store.slots().map(move |(slot, id)| {
                let role = if is_sole || core.serves(id) { served } else { LogRole::Spare };
                NodeLog { log: store.partition(slot), role, drive }
            })
        })
    }

    /// The drive of the log that has this role.
    pub fn drive_of(&self, id: PartitionId, role: LogRole) -> Option<usize> {
        self.logs().find(|it| it.log.id() == id && it.role == role).map(|it| it.drive)
    }

    /// Whether this is one of several drives, and the node runs without it.
    pub fn lacks(&self, drive: usize) -> bool {
        self.drives.len() > 1 && self.cores().any(|(core, own)| own == drive && core.store().stop_reason().is_some())
    }

    pub fn lacks_a_drive(&self) -> bool {
        (0..self.drives.len()).any(|drive| self.lacks(drive))
    }

    /// The partition that is on its way between two cores.
    pub fn partition_in_transit(&self) -> Option<PartitionId> {
        self.cores().map(|(core, _)| core).find_map(Core::partition_in_transit)
    }

    /// The partition whose move to another drive is ending, and the drive that it leaves.
    pub fn switch(&self) -> Option<(PartitionId, SwitchStep, usize)> {
        self.cores().find_map(|(core, drive)| core.switch().map(|(id, step)| (id, step, drive)))
    }
}

impl Node {
    /// Reads the current logs from the devices.
    pub fn export(&self) -> Checked<BTreeMap<PartitionId, Vec<u8>>> {
        let node = self.options.identity.id;
        let unreadable = |error| Violation(format!("a device of node {node} cannot be read: {error}"));
        let mut all = BTreeMap::new();
        for (index, drive) in self.drives.iter().enumerate().filter(|(index, _)| !self.lacks(*index)) {
            let mut logs = nvme_tools::export_all(drive.disk.seen()).map_err(unreadable)?;
            logs.retain(|id, _| self.drive_of(*id, LogRole::Current).is_none_or(|current| current == index));
            all.extend(logs);
        }
        Ok(all)
    }
}

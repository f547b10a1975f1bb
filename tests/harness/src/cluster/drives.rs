//! What stands behind the log directories of a member, and how one of them fails.

use super::guest::GuestMachine;
use crate::loop_disk::{FrozenDisk, LoopDisk};
use crate::nvme_target::{NvmeTarget, TargetOptions};
use crate::{Result, TargetFault};
use std::path::{Path, PathBuf};

/// As `size` in the settings of a small node.
const DRIVE_BYTES: u64 = 2 << 30;
/// A file system needs room beside the namespace.
const DISK_BYTES: u64 = DRIVE_BYTES + (1 << 30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriveKind {
    /// Folders of the temporary file system. They cannot fail.
    Folder,
    /// A file system on a loop device for each drive. That needs root.
    LoopDisk,
    /// A process of SPDK's target for each drive. That needs the feature spdk.
    NvmeTcp,
    /// The node runs in QEMU, with an emulated NVMe controller for each drive. That needs the feature spdk, and network
    /// namespaces with IPv4.
    Guest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DriveFault {
    /// The file system aborts, the target is killed, or the controller is unplugged.
    Death,
    /// The file system is frozen, or the target is stopped.
    Hang,
}

enum Backing {
    Folders,
    LoopDisks(Vec<LoopDisk>),
    Targets(Vec<NvmeTarget>),
    Guest(GuestMachine),
}

pub struct Drives {
    /// The first field, so that a disk thaws before it is unmounted.
    frozen: Option<FrozenDisk>,
    backing: Backing,
    /// The drive that is broken until `mend`.
    broken: Option<(usize, DriveFault)>,
}

impl Default for Drives {
    fn default() -> Drives {
        Drives { frozen: None, backing: Backing::Folders, broken: None }
    }
}

impl Drives {
    /// `folder` and `prefix` are those of the member.
    pub(super) fn new(kind: DriveKind, count: usize, folder: &Path, prefix: &[String]) -> Result<Drives> {
        let options = TargetOptions { bytes: DRIVE_BYTES, ..TargetOptions::default() };
        let target = |_| NvmeTarget::start_behind(prefix.to_vec(), options);
        let backing = match kind {
            DriveKind::Folder => Backing::Folders,
            DriveKind::LoopDisk => {
                Backing::LoopDisks((0..count).map(|_| LoopDisk::mount(DISK_BYTES)).collect::<Result<_>>()?)
            }
            DriveKind::NvmeTcp => Backing::Targets((0..count).map(target).collect::<Result<_>>()?),
            DriveKind::Guest => Backing::Guest(GuestMachine::new(folder, count, DRIVE_BYTES)?),
        };
        Ok(Drives { backing, ..Drives::default() })
    }

    pub fn kind(&self) -> DriveKind {
        match self.backing {
            Backing::Folders => DriveKind::Folder,
            Backing::LoopDisks(_) => DriveKind::LoopDisk,
            Backing::Targets(_) => DriveKind::NvmeTcp,
            Backing::Guest(_) => DriveKind::Guest,
        }
    }

    /// The log directories, if the drives decide on them.
    pub(super) fn mounted_folders(&self) -> Option<Vec<PathBuf>> {
        let Backing::LoopDisks(disks) = &self.backing else { return None };
        Some(disks.iter().map(LoopDisk::data).collect())
    }

    /// The line of `server.properties` that names the raw devices.
    pub(super) fn setting(&self) -> Option<String> {
        let devices: Vec<String> = match &self.backing {
            Backing::Folders | Backing::LoopDisks(_) => return None,
            Backing::Targets(targets) => targets.iter().map(NvmeTarget::transport_id).collect(),
            Backing::Guest(machine) => machine.transport_ids(),
        };
        // Older releases take no list.
        Some(if let [one] = &devices[..] { format!("device={one}") } else { format!("device={devices:?}") })
    }

    /// The files behind the raw devices.
    pub(super) fn images(&self) -> Option<Vec<PathBuf>> {
        match &self.backing {
            Backing::Folders | Backing::LoopDisks(_) => None,
            Backing::Targets(targets) => Some(targets.iter().map(|target| target.file().to_owned()).collect()),
            Backing::Guest(machine) => Some(machine.images()),
        }
    }

    pub(super) fn guest(&self) -> Option<&GuestMachine> {
        let Backing::Guest(machine) = &self.backing else { return None };
        Some(machine)
    }

    pub(super) fn only_target(&mut self) -> Result<&mut NvmeTarget> {
        match &mut self.backing {
            Backing::Targets(targets) if targets.len() == 1 => Ok(&mut targets[0]),
            _ => Err("the node has no single NVMe target".into()),
        }
    }

    pub(super) fn broken(&self) -> Option<usize> {
        self.broken.map(|(drive, _)| drive)
    }

    /// Starts the targets that were killed, unless `begin` has done that.
    pub(super) fn start_targets(&mut self) -> Result<()> {
        let broken = self.broken();
        let Backing::Targets(targets) = &mut self.backing else { return Ok(()) };
        let mut dead =
            targets.iter_mut().enumerate().filter(|(drive, target)| !target.is_running() && Some(*drive) != broken);
        dead.try_for_each(|(_, target)| target.end(TargetFault::Death))
    }

    /// Breaks a drive of a running node. It stays broken until `mend`, also if the node restarts.
    pub fn begin(&mut self, drive: usize, fault: DriveFault) -> Result<()> {
        if self.broken.replace((drive, fault)).is_some() {
            return Err("another drive of the node is still broken".into());
        }
        match (&mut self.backing, fault) {
            (Backing::LoopDisks(disks), DriveFault::Death) => disks[drive].abort(),
            (Backing::LoopDisks(disks), DriveFault::Hang) => {
                self.frozen = Some(disks[drive].freeze()?);
                Ok(())
            }
            (Backing::Targets(targets), _) => targets[drive].begin(fault_of_target(fault)),
            (Backing::Guest(machine), DriveFault::Death) => machine.unplug(drive),
            _ => Err(format!("these drives have no {fault:?}").into()),
        }
    }

    /// Gives the drive back with its data. After a death, the node must not run.
    pub fn mend(&mut self) -> Result<()> {
        let Some((drive, fault)) = self.broken.take() else { return Ok(()) };
        self.frozen = None;
        match &mut self.backing {
            Backing::LoopDisks(disks) if fault == DriveFault::Death => disks[drive].mount_again(),
            Backing::Targets(targets) => targets[drive].end(fault_of_target(fault)),
            _ => Ok(()),
        }
    }
}

fn fault_of_target(fault: DriveFault) -> TargetFault {
    match fault {
        DriveFault::Death => TargetFault::Death,
        DriveFault::Hang => TargetFault::Stall,
    }
}

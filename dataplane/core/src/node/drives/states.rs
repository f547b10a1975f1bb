//! What core 0 knows of the drives: their cores, and which of them work.

use crate::context::CoreContext;
use crate::drives::layout::DriveLayout;
use crate::mesh::message::{CoreMessage, StorageMessage};
use base::{CoreId, DriveIndex, SortedSet, Uuid};
use link::{Drive, DriveSpace, DriveState, ToControlPlane};
use net::Streams;
use offload::Offload;

#[derive(Debug)]
pub(crate) struct DriveStates {
    layout: DriveLayout,
    drives: Vec<Drive>,
    short_of_space: SortedSet<DriveIndex>,
}

impl DriveStates {
    pub(crate) fn new(drives: Vec<Drive>) -> DriveStates {
        let layout = DriveLayout::of(drives.iter().map(|drive| drive.cores[..].into()).collect());
        DriveStates { layout, drives, short_of_space: SortedSet::new() }
    }

    pub(crate) fn layout(&self) -> &DriveLayout {
        &self.layout
    }

    pub(crate) fn all(&self) -> &[Drive] {
        &self.drives
    }

    pub(crate) fn of_core(&self, core: CoreId) -> &Drive {
        &self.drives[usize::from(self.layout.drive_of(core).0)]
    }

    /// The drive with this id, if it works.
    pub(crate) fn working(&self, id: Uuid) -> Option<DriveIndex> {
        let mut drives = self.layout.drives().zip(&self.drives);
        drives.find(|(_, drive)| drive.id == id && drive.state == DriveState::Working).map(|(index, _)| index)
    }

    /// The first core of the first drive that works.
    pub(crate) fn first_working_core(&self) -> Option<CoreId> {
        self.drives.iter().find(|drive| drive.state == DriveState::Working).map(|drive| drive.cores[0])
    }

    /// Whether the node goes on without the drive of this core.
    pub(crate) fn is_lost(&self, core: CoreId) -> bool {
        self.layout.has_several() && self.of_core(core).state != DriveState::Working
    }

    /// Returns false if the failure is known.
    pub(crate) fn on_failed(&mut self, core: CoreId) -> bool {
        let index = self.layout.drive_of(core);
        let drive = &mut self.drives[usize::from(index.0)];
        let is_new = drive.state == DriveState::Working;
        if is_new {
            drive.state = DriveState::Failed;
        }
        self.short_of_space.remove(&index);
        is_new
    }

    pub(crate) fn raise_epochs(&self, core: &mut CoreContext<impl Streams, impl Offload>, epoch: u64) {
        for drive in self.drives.iter().filter(|drive| drive.state == DriveState::Working) {
            core.mesh.send(drive.cores[0], CoreMessage::Storage(StorageMessage::RaiseDriveEpoch(epoch)));
        }
    }

    /// Returns the report for the control plane.
    pub(crate) fn on_epoch_raised(&mut self, core: CoreId, epoch: u64) -> ToControlPlane {
        let drive = &mut self.drives[usize::from(self.layout.drive_of(core).0)];
        drive.epoch = epoch;
        ToControlPlane::DriveEpochRaised { directory: drive.id, epoch }
    }

    pub(crate) fn set_space(&mut self, core: CoreId, space: DriveSpace) {
        self.drives[usize::from(self.layout.drive_of(core).0)].space = space;
    }

    pub(crate) fn set_short(&mut self, core: CoreId, is_short: bool) {
        let index = self.layout.drive_of(core);
        if is_short && !self.is_lost(core) {
            self.short_of_space.insert(index);
        } else {
            self.short_of_space.remove(&index);
        }
    }

    pub(crate) fn any_is_short(&self) -> bool {
        !self.short_of_space.is_empty()
    }
}

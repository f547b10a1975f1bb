//! Hands what the opening of each drive has found to the cores, and sums it up for the services of core 0.

use crate::drives::CoreDrive;
use crate::drives::calibration::Measurement;
use crate::drives::layout::DriveLayout;
use crate::drives::services::{ServicesSeed, space_of};
use base::{ColdSort, CoreId, Durability, PartitionId, Uuid};
use link::{Drive, DriveState};
use nvme_log::{OpenOptions, Opened, RecoveryReport, SavedView, StoreSeed};
use std::sync::Arc;

pub struct OpenedDrive {
    pub id: Uuid,
    pub name: String,
    /// See `Drive::identity`.
    pub identity: String,
    /// For an absent drive, an empty namespace that stands in for it.
    pub opened: Opened,
    pub is_absent: bool,
    /// The measurement of the device, if one is needed.
    pub calibration: Option<Box<Measurement>>,
}

/// What the drives have in store for the whole node.
pub struct Recovered {
    pub drives: Vec<Drive>,
    /// See `DataplaneHello`.
    pub clean_stop: bool,
    pub damaged: bool,
    /// The metadata offset that created the newest stored partition.
    pub newest_creation: Option<i64>,
    /// The newest view that a drive has.
    pub view: Option<SavedView>,
    /// The partitions that each core has recovered.
    pub partitions: Vec<(CoreId, Vec<PartitionId>)>,
}

/// Returns the store and the drive of each core, in the order of the cores. The drives were opened with `options`.
pub fn share_out_drives(
    layout: &DriveLayout,
    drives: Vec<OpenedDrive>,
    options: &OpenOptions,
) -> (Vec<(StoreSeed, CoreDrive)>, Recovered) {
    let has_others = layout.has_several();
    let mut node = Recovered {
        drives: Vec::new(),
        clean_stop: true,
        damaged: false,
        newest_creation: None,
        view: None,
        partitions: Vec::new(),
    };
    let mut parts = Vec::new();
    for (index, OpenedDrive { id, name, identity, opened, is_absent, calibration }) in layout.drives().zip(drives) {
        let Opened { superblock, seeds, slab_pool, report, view } = opened;
        let cores = layout.cores_of(index);
        assert_eq!(seeds.len(), cores.len(), "the drive was opened for its cores");
        // The drive may have been absent in the first run after a power cut.
        let was_unflushed = options.store.durability == Durability::Cache && !report.clean && !report.first;
        let is_damaged = may_have_lost(&report) || (was_unflushed && report.previous_boot != options.boot);
        node.damaged |= !has_others && may_have_lost(&report);
        node.clean_stop &= report.clean || (has_others && report.first);
        node.view = node.view.into_iter().chain(view).max_by_key(|view| view.metadata_offset);
        node.drives.push(Drive {
            id,
            name,
            cores: cores.to_vec(),
            state: if is_absent { DriveState::Absent } else { DriveState::Working },
            is_damaged: has_others && is_damaged,
            is_new: report.first && !is_absent,
            epoch: superblock.epoch(),
            identity,
            space: space_of(&slab_pool),
        });
        let mut services = Some(Box::new(ServicesSeed { superblock, slab_pool, calibration }));
        for (seed, core) in seeds.into_iter().zip(cores.iter().copied()) {
            node.newest_creation = node.newest_creation.max(seed.newest_creation());
            node.partitions.push((core, seed.partition_ids()));
            let cores = Arc::clone(cores);
            parts
                .push((core, (seed, CoreDrive { index, id, cores, has_others, is_absent, services: services.take() })));
        }
    }
    parts.cold_sort_by_key(|(core, _)| *core);
    (parts.into_iter().map(|(_, part)| part).collect(), node)
}

/// Whether acknowledged records of the last run may be lost: recovery found damage, or `pollux repair` has changed the
/// namespace. A suspect partition alone does not count, because it is reported by name.
pub fn may_have_lost(report: &RecoveryReport) -> bool {
    let repaired = !report.first && report.previous_boot == Uuid::ZERO;
    repaired || report.has_unknown_loss || !report.damages.is_empty() || !report.unreadable_shards.is_empty()
}

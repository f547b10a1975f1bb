//! Shares the data cores out among the drives. Each core has one store, so it belongs to one drive.

use base::{ColdSort, CoreId, DriveIndex, serving_cores};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriveLayout {
    /// By drive, in rising order.
    cores: Vec<Arc<[CoreId]>>,
    /// By core.
    drives: Vec<DriveIndex>,
}

impl DriveLayout {
    /// For a host without NUMA.
    pub fn even(cores: u16, drives: usize) -> DriveLayout {
        DriveLayout::new(&vec![0; cores.into()], &vec![None; drives])
    }

    /// The arguments are the NUMA nodes of the cores and of the drives. The drives get equal numbers of the cores that
    /// own partitions, and those of their own NUMA node first.
    pub fn new(of_cores: &[usize], of_drives: &[Option<usize>]) -> DriveLayout {
        assert!((1..=of_cores.len()).contains(&of_drives.len()), "each drive has a core");
        let all = 0..of_cores.len() as u16;
        let serving = Some(serving_cores(all.end)).filter(|serving| serving.len() >= of_drives.len());
        let mut free: Vec<CoreId> = serving.unwrap_or(all).map(CoreId).collect();
        let apart = (free[0] != CoreId(0)).then_some(CoreId(0));
        let count = free.len();
        let mut cores = vec![Vec::new(); of_drives.len()];
        for takes_any in [false, true] {
            for (drive, own) in cores.iter_mut().enumerate() {
                let share = count / of_drives.len() + usize::from(drive < count % of_drives.len());
                let fits = |core: &mut CoreId| takes_any || Some(of_cores[usize::from(core.0)]) == of_drives[drive];
                own.extend(free.extract_if(.., fits).take(share - own.len()));
            }
        }
        cores[0].extend(apart);
        cores.iter_mut().for_each(|own| own.cold_sort());
        DriveLayout::of(cores.into_iter().map(Arc::from).collect())
    }

    /// `cores` are those of each drive.
    pub(crate) fn of(cores: Vec<Arc<[CoreId]>>) -> DriveLayout {
        let mut drives = vec![DriveIndex(0); cores.iter().map(|own| own.len()).sum()];
        for (drive, own) in (0..).map(DriveIndex).zip(&cores) {
            own.iter().for_each(|core| drives[usize::from(core.0)] = drive);
        }
        DriveLayout { cores, drives }
    }

    pub fn core_count(&self) -> u16 {
        self.drives.len() as u16
    }

    pub fn drives(&self) -> impl Iterator<Item = DriveIndex> + use<> {
        (0..self.cores.len() as u16).map(DriveIndex)
    }

    pub(crate) fn has_several(&self) -> bool {
        self.cores.len() > 1
    }

    pub fn cores_of(&self, drive: DriveIndex) -> &Arc<[CoreId]> {
        &self.cores[usize::from(drive.0)]
    }

    pub fn drive_of(&self, core: CoreId) -> DriveIndex {
        self.drives[usize::from(core.0)]
    }

    /// The cores of the drive that may own partitions.
    pub(crate) fn owners(&self, drive: DriveIndex) -> &[CoreId] {
        let cores = self.cores_of(drive);
        let is_apart = cores.len() > 1 && !serving_cores(self.core_count()).contains(&cores[0].0);
        &cores[usize::from(is_apart)..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(layout: &DriveLayout) -> Vec<Vec<u16>> {
        layout.drives().map(|drive| layout.owners(drive).iter().map(|core| core.0).collect()).collect()
    }

    #[test]
    fn each_drive_gets_a_core_that_owns_partitions() {
        assert_eq!(numbers(&DriveLayout::even(5, 3)), [vec![0, 1], vec![2, 3], vec![4]]);
        assert_eq!(numbers(&DriveLayout::even(9, 2)), [[1, 2, 3, 4], [5, 6, 7, 8]]);
        assert_eq!(numbers(&DriveLayout::even(8, 8)), Vec::from_iter((0..8).map(|core| vec![core])));
        assert_eq!(DriveLayout::even(9, 1).cores_of(DriveIndex(0))[..], Vec::from_iter((0..9).map(CoreId)));
    }

    #[test]
    fn a_drive_gets_the_cores_of_its_numa_node_first() {
        let layout = DriveLayout::new(&[0, 0, 0, 1, 1, 1], &[None, Some(1), Some(0)]);
        assert_eq!(numbers(&layout), [[2, 5], [3, 4], [0, 1]]);
    }
}

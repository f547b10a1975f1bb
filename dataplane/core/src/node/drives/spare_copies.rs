//! The copies of partitions beside the current ones: future replicas, and old copies on a drive that has returned.

use base::{CoreId, IdMap, PartitionId};

#[derive(Debug, Default)]
pub(crate) struct SpareCopies {
    /// Each copy is on another drive.
    cores: IdMap<PartitionId, Vec<CoreId>>,
}

impl SpareCopies {
    pub(crate) fn add(&mut self, partition: PartitionId, core: CoreId) {
        self.cores.entry(partition).or_default().push(core);
    }

    /// Forgets the copies whose cores are wanted, and returns these.
    pub(crate) fn take(&mut self, partition: PartitionId, is_wanted: impl Fn(CoreId) -> bool) -> Vec<CoreId> {
        let Some(cores) = self.cores.get_mut(&partition) else { return Vec::new() };
        let taken = cores.extract_if(.., |core| is_wanted(*core)).collect();
        if cores.is_empty() {
            self.cores.remove(&partition);
        }
        taken
    }

    /// The core of each copy.
    pub(crate) fn cores(&self) -> impl Iterator<Item = CoreId> {
        self.cores.values().flatten().copied()
    }
}

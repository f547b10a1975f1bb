//! A partition on its way to another thread. `Partition` itself holds buffers of one core.

use super::Partition;
use super::state_size::BlobSize;
use super::stored::{from_blob, to_filled_blob};
use crate::config::{LogConfig, ReserveUse};
use crate::journal::commit_effects::ReaderLeases;
use crate::numbers::Numbers;
use crate::space::growth::ExtentGrowth;
use base::{Monotonic, Offset, ShardId, Tenancy};
use nvme_format::blob::PartitionBlob;

#[derive(Debug)]
pub struct PartitionParcel {
    blob: PartitionBlob,
    blob_size: BlobSize,
    changed: bool,
}

#[derive(Debug)]
pub(crate) struct RunState {
    config: LogConfig,
    growth: ExtentGrowth,
    tiered_end: Option<Offset>,
    reserve_use: ReserveUse,
    cuts: u64,
    /// Responses under way may still read these extents, also after they are freed.
    readers: Vec<(Tenancy, ReaderLeases, Monotonic)>,
}

impl PartitionParcel {
    /// The parcel has only the bytes that a checkpoint would have. All others must reach their extents before anybody
    /// reads the partition or writes its blob.
    pub(crate) fn new(partition: &Partition) -> PartitionParcel {
        assert!(partition.pending.is_empty() && partition.staged.is_none(), "the journal has all changes");
        let mut blob = to_filled_blob(partition);
        let cleaned = blob.cleaned.iter_mut().flat_map(|cleaned| &mut cleaned.extents);
        for state in blob.extents.iter_mut().chain(cleaned).filter(|state| state.sealed && !state.entries.is_empty()) {
            // A truncation leaves written blocks behind the end. The index must not overwrite them.
            state.submitted = partition.parts.extent(state.tenancy).expect("the blob has its extents").index_start();
        }
        PartitionParcel { blob, blob_size: partition.blob_size, changed: partition.changed }
    }

    /// What a running partition has beside its stored state.
    pub(crate) fn run_state(partition: &Partition) -> RunState {
        let Partition { tiered_end, reserve_use, cuts, .. } = *partition;
        let readers = partition.extents().map(|it| (it.state().tenancy, it.leases(), it.located_until())).collect();
        RunState { config: partition.config.clone(), growth: partition.growth, tiered_end, reserve_use, cuts, readers }
    }

    /// Opens the parcel on the new core of a running partition, whose next checkpoint needs a blob of it.
    pub(crate) fn resume(self, shard: ShardId, state: RunState, numbers: &mut Numbers) -> Partition {
        let mut partition = self.open(shard);
        numbers.note_version(partition.version);
        partition.link(numbers.take_version());
        let RunState { config, growth, tiered_end, reserve_use, cuts, readers } = state;
        for (tenancy, leases, located_until) in readers {
            let extent = partition.parts.extent_mut(tenancy).expect("the blob has all extents");
            *extent.leases_mut() = leases;
            extent.note_located(located_until);
        }
        Partition { config, growth, tiered_end, reserve_use, cuts, ..partition }
    }

    pub(crate) fn open(self, shard: ShardId) -> Partition {
        let mut partition = from_blob(self.blob, shard, 0).expect("a blob that was made from a partition");
        partition.blob_size = self.blob_size;
        partition.changed = self.changed;
        partition
    }
}

//! Hands the log of a partition to the store of another core, without a copy of its records
//! (dataplane/DRIVES.md#the-log-during-a-move).

use super::Store;
use crate::api::{LogSlot, SpaceLevel};
use crate::checkpoint::checkpoint_storage::StoredState;
use crate::checkpoint::checkpointer::Checkpointer;
use crate::clearing::extents::{note_arrived, note_left};
use crate::deletion::truncations::Truncations;
use crate::partition::Partition;
use crate::partition::extent::Extent;
use crate::partition::parcel::{PartitionParcel, RunState};
use crate::partition::state_size::StateSize;
use crate::read::tail_cache::TailCache;
use crate::resources::Resources;
use crate::tiering::TierWork;
use nvme_format::place::PagePlace;
use std::sync::Arc;

/// A log with more items in its state stays on its core. Its parcel would hold two loops for milliseconds.
const STATE_ITEMS_MAX: usize = 20_000;

/// A log between two cores.
#[derive(Debug)]
pub struct MovingLog {
    partition: PartitionParcel,
    state: RunState,
    pages: Vec<Arc<PagePlace>>,
    /// The blocks of its extents and pages.
    blocks: u64,
}

/// The checkpoint after which both roots of a core show a move.
#[derive(Clone, Copy, Debug)]
pub struct AwaitedCheckpoint(u64);

pub struct LogMoves<'a> {
    resources: &'a mut Resources,
    checkpointer: &'a mut Checkpointer,
    tail_cache: &'a mut TailCache,
    tier: &'a mut TierWork,
    truncations: &'a Truncations,
    /// The log that the cleaner works on.
    cleaned: Option<LogSlot>,
}

impl LogMoves<'_> {
    pub fn of(store: &mut Store) -> LogMoves<'_> {
        let Store { resources, checkpointer, tail_cache, tier, truncations, cleaner, .. } = store;
        LogMoves { resources, checkpointer, tail_cache, tier, truncations, cleaned: cleaner.slot() }
    }

    /// Whether the log could leave once its appends have ended.
    pub fn is_movable(&self, slot: LogSlot) -> bool {
        let Resources { partitions, space, damage, replaced, journal, .. } = &*self.resources;
        let is_small = |partition: &Partition| {
            let producers = partition.producers().pages().all().iter().map(|page| page.states().len()).sum::<usize>();
            let extents = partition.extents().take(STATE_ITEMS_MAX).count();
            producers + extents + partition.segments().take(STATE_ITEMS_MAX).count() < STATE_ITEMS_MAX
        };
        space.level() == SpaceLevel::Plenty
            && !space.quarantine().has_leases()
            && damage.is_empty()
            && !journal.has_ended()
            && !replaced.has_any_of(slot)
            && !self.truncations.is_running(slot)
            && self.cleaned != Some(slot)
            && partitions.get(slot).is_some_and(|partition| partition.suspect_from().is_none() && is_small(partition))
    }

    /// Begins no further checkpoint, or lets checkpoints begin again. A log leaves only between two.
    pub fn hold_off_checkpoints(&mut self, holds_off: bool) {
        self.checkpointer.hold_off_for_move(holds_off);
    }

    /// Has the log's whole blocks written to its extents. Returns whether `leave` may follow.
    pub fn prepare(&mut self, slot: LogSlot) -> bool {
        let Some(partition) = self.resources.partitions.get(slot) else { return false };
        let is_written = |extent: &Extent| {
            if extent.state().sealed { extent.is_complete() } else { extent.write_wanted().is_none() }
        };
        let is_written = partition.extents().all(is_written);
        let is_durable = partition.is_durable() && partition.pending().is_empty();
        if !is_written {
            self.resources.copy_outs.push(slot);
        }
        let is_at_rest = self.checkpointer.is_between_rounds() && !self.resources.requests.is_clearing();
        is_written && is_durable && is_at_rest && self.is_movable(slot)
    }

    /// Takes the log out of this store. The checkpoints and the journal keep it until `forget_left`.
    pub fn leave(&mut self, slot: LogSlot) -> MovingLog {
        assert!(self.checkpointer.is_between_rounds(), "no checkpoint misses the log while no other core has it");
        let Resources { partitions, space, read_cache, requests, .. } = self.resources;
        assert!(!requests.is_clearing(), "no zeroes follow the log to its next core");
        let partition = partitions.remove(slot).expect("the log is prepared");
        assert!(partition.is_durable(), "a log leaves only when all its records are durable");
        let pages = self.checkpointer.storage_mut().take_pages(slot);
        let of_pages = pages.iter().flat_map(|page| &page.copies).map(|copy| copy.blocks.count());
        let blocks = partition.extents().map(|it| it.state().blocks.count()).chain(of_pages).map(u64::from).sum();
        space.remove_used(blocks);
        note_left(&partition, requests.clearing_work());
        space.on_resized(partition.state_size(), StateSize::default());
        // The log may come back with other indexes.
        partition.extents().for_each(|extent| read_cache.remove_index(extent.state().tenancy));
        read_cache.clear_stretches();
        self.tier.on_deleted(slot);
        MovingLog {
            partition: PartitionParcel::new(&partition),
            state: PartitionParcel::run_state(&partition),
            pages,
            blocks,
        }
    }

    /// The log may be changed when the checkpoint is complete. The old core's checkpoints still name its blocks, so this
    /// store frees none of them until `release_arrived`.
    pub fn arrive(&mut self, log: MovingLog) -> (LogSlot, AwaitedCheckpoint) {
        let Resources { partitions, space, numbers, journal, shard, requests, .. } = self.resources;
        let partition = log.partition.resume(*shard, log.state, numbers);
        let stored = StoredState { id: partition.id(), copies: Vec::new(), pages: log.pages };
        space.add_used(log.blocks);
        space.on_resized(StateSize::default(), partition.state_size());
        space.hold_freed(Some(journal.commits().flushed()));
        if partition.config().compaction.is_some() {
            space.reserves_mut().add_compacted(partition.compacted_bytes());
        }
        let slot = partitions.insert(partition);
        let partition = partitions.get(slot).expect("it was inserted");
        for piece in partition.bytes().tail().pieces_from(0) {
            self.tail_cache.add(slot, piece.position, piece.len as usize, false);
        }
        self.tier.on_configured(slot, partition);
        note_arrived(slot, partition, requests.clearing_work());
        self.checkpointer.storage_mut().pin(stored.pages.clone());
        self.checkpointer.storage_mut().adopt(slot, stored);
        (slot, AwaitedCheckpoint(self.checkpointer.request_two()))
    }

    /// Both checkpoints of the new core have the log that has left.
    pub fn forget_left(&mut self) -> AwaitedCheckpoint {
        self.checkpointer.hold_off_for_move(false);
        AwaitedCheckpoint(self.checkpointer.request_two())
    }

    /// No checkpoint of the old core has the log that has arrived.
    pub fn release_arrived(&mut self) {
        self.resources.space.hold_freed(None);
        self.checkpointer.storage_mut().unpin();
    }

    /// A namespace that has stopped writes no checkpoint and takes no change, so there is nothing to wait for.
    pub fn is_complete(&self, checkpoint: AwaitedCheckpoint) -> bool {
        self.checkpointer.newest().checkpoint >= checkpoint.0 || self.resources.journal.has_failed()
    }
}

//! Changes of partitions that are not appends: each is made at once, and its journal record is staged.

use crate::api::{ChangeError, LogEvent, LogSlot};
use crate::damage::unknown_loss::{is_loss_guard, loss_guard};
use crate::journal::commit_effects::CommitEffect;
use crate::journal::{NoRoom, RingShare};
use crate::partition::pending_records::PendingRecord;
use crate::partition::state_size::StateSize;
use crate::partition::{Partition, changes, recovery};
use crate::partition_table::PartitionTable;
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::space::reserves::{Claimant, Reserves};
use crate::space::uncleared::CutExtent;
use base::{Monotonic, Now, Offset, PartitionId};
use nvme_format::decisions::Continuity;
use nvme_format::record::{Continued, JournalChange, JournalRecord, JournalRecordView, Link, Version};
use std::collections::VecDeque;
use std::time::Duration;

/// Most bytes of the record that creates a partition.
const CREATION_MAX: usize = 256;

/// Finds room for journal records of `len` bytes.
fn reserve(resources: &mut Resources, len: usize) -> Result<(), ChangeError> {
    let Resources { partitions, journal, memory, backpressure, .. } = resources;
    journal.reserve(len, RingShare::Internal, memory, partitions).map_err(|error| match error {
        NoRoom::Ended => ChangeError::Stopped,
        NoRoom::Ring | NoRoom::Memory => {
            backpressure.on_refused();
            ChangeError::Pressure
        }
    })
}

/// Creates an empty partition. `created_at` is the offset of its creation in the metadata log.
///
/// A partition takes space in every later checkpoint, also in that of the next opening. So a new partition is
/// refused if there is no space for that, or if only the part of the ring is left that deletions need (nvme/README.md
/// rule 9).
pub fn create(resources: &mut Resources, now: Now, id: PartitionId, created_at: i64) -> Result<LogSlot, ChangeError> {
    let Resources { partitions, space, journal, backpressure, .. } = resources;
    if partitions.find(id).is_some() {
        return Err(ChangeError::Exists);
    }
    if journal.has_ended() {
        return Err(ChangeError::Stopped);
    }
    let mut partition = Partition::new(id, resources.shard, Version(0), created_at);
    if partitions.find(loss_guard(resources.shard)).is_some() {
        recovery::note_continuity(&mut partition, Continuity::SuspectFromStart);
    }
    let size = partition.state_size();
    let room = space.ensure(now, Claimant::Data, Reserves::cost_of(size));
    if room == Err(NoSpace::Full) || space.is_checkpoint_stuck() {
        backpressure.on_refused_for_space(now);
        return Err(ChangeError::Full);
    }
    if room.is_err() || !journal.has_room(CREATION_MAX, RingShare::Appends) {
        backpressure.on_refused();
        return Err(ChangeError::Pressure);
    }
    reserve(resources, CREATION_MAX)?;
    resources.space.on_resized(StateSize::default(), size);
    let slot = resources.partitions.insert(partition);
    change_reserved(resources, slot, JournalChange::Created { created_at });
    // A bad block that held the creation and all records would leave no trace of the partition.
    resources.journal.end_block();
    Ok(slot)
}

/// Deletes a partition. Its extents are freed when that is durable.
pub fn delete(resources: &mut Resources, slot: LogSlot) -> Result<(), ChangeError> {
    change(resources, slot, JournalChange::Deleted)?;
    let partition = resources.partitions.remove(slot).expect("it was changed");
    resources.space.on_resized(partition.state_size(), StateSize::default());
    Ok(())
}

/// Makes a change, or none if there is no room for its record.
pub fn change(resources: &mut Resources, slot: LogSlot, change: JournalChange<'_>) -> Result<(), ChangeError> {
    let shard = resources.partitions.get(slot).ok_or(ChangeError::Unknown)?.shard();
    let link = Link { partition: PartitionId::default(), previous: Version(0), version: Version(1) };
    let record = JournalRecordView { shard, record: JournalRecord::Partition(link, change.clone()) };
    reserve(resources, record.encoded_len())?;
    change_reserved(resources, slot, change);
    Ok(())
}

/// Makes a change for whose record there is room. The record is staged behind all those of the partition that wait for
/// a direct write.
pub fn change_reserved(resources: &mut Resources, slot: LogSlot, change: JournalChange<'_>) {
    let Resources { partitions, space, numbers, journal, read_cache, copy_outs, stale_blobs, .. } = resources;
    let partition = partitions.get_mut(slot).expect("the caller has looked for it");
    let (shard, version, before) = (partition.shard(), numbers.take_version(), partition.state_size());
    let (link, mut extents) = changes::make(partition, version, &change);
    space.on_resized(before, partition.state_size());
    space.quarantine_mut().announce(&mut extents);
    if !resources.damage.is_empty() {
        resources.damage.on_changed(slot, partition, &change, &mut resources.events);
    }
    let (changed, effect) = match &change {
        JournalChange::Truncated(_) => {
            let last = partition.bytes().extents().back();
            if let Some(state) = last.map(|extent| extent.state()) {
                resources.requests.clearing_work().note_cut(CutExtent { slot, tenancy: state.tenancy, len: state.len });
            }
            (last, Some(CommitEffect::Truncated { slot, version }))
        }
        JournalChange::GivenUp { tenancy, .. } | JournalChange::Reindexed { tenancy, .. } => {
            (partition.parts().extent(*tenancy), None)
        }
        JournalChange::CleanerStep(_) => (None, Some(CommitEffect::Cleaned { slot })),
        JournalChange::LogStartMoved { to }
        | JournalChange::Restarted { at: to }
        | JournalChange::Continued(Continued { log_start: to, .. }) => {
            partition.on_log_start_staged();
            resources.events.push(LogEvent::LogStartStaged { slot });
            (None, Some(CommitEffect::LogStartMoved { slot, to: *to }))
        }
        JournalChange::Deleted if is_loss_guard(partition.id()) => (None, None),
        JournalChange::Deleted => (None, Some(CommitEffect::Event(LogEvent::Deleted { partition: partition.id() }))),
        _ => (None, None),
    };
    if changed.is_some() || matches!(change, JournalChange::Rolled | JournalChange::ExtentTaken(_)) {
        // A sealed extent has its last bytes and its index to write.
        copy_outs.push(slot);
    }
    let freed = extents.iter().filter_map(|freed| freed.tenancy);
    if changed.is_some() || freed.clone().next().is_some() {
        stale_blobs.push(slot);
    }
    let without_index = changed.filter(|extent| extent.state().index.is_none()).map(|extent| extent.state().tenancy);
    freed.chain(without_index).for_each(|tenancy| read_cache.remove_index(tenancy));
    let freed = (!extents.is_empty()).then_some(CommitEffect::ExtentsFreed { extents });
    let effects = effect.into_iter().chain(freed);
    let record = JournalRecordView { shard, record: JournalRecord::Partition(link, change) };
    if partition.pending().is_empty() {
        return journal.stage(&record, effects);
    }
    let (record, effects) = (resources.memory.encode(&record), effects.collect());
    let record = PendingRecord { version, record, appended: None, effects, writes: 0, needs_flush: false };
    partition.pending_mut().push(record);
}

/// Writes high watermarks to the journal from time to time, so that a restart begins near the last one.
pub struct HighWatermarks {
    /// Time from a change to its record.
    delay: Duration,
    /// Partitions whose high watermark rose, with the time of the record.
    queue: VecDeque<(Monotonic, LogSlot)>,
}

impl HighWatermarks {
    pub fn new(delay: Duration) -> HighWatermarks {
        HighWatermarks { delay, queue: VecDeque::new() }
    }

    /// A high watermark rose.
    pub fn advance(&mut self, now: Now, slot: LogSlot, offset: Offset, partitions: &mut PartitionTable) {
        if partitions.get_mut(slot).is_some_and(|partition| partition.note_high_watermark(offset)) {
            self.queue.push_back((now.monotonic + self.delay, slot));
        }
    }

    pub fn poll(&mut self, now: Now, resources: &mut Resources) {
        while let Some((_, slot)) = self.queue.pop_front_if(|(due, _)| *due <= now.monotonic) {
            let partition = resources.partitions.get_mut(slot);
            if let Some(offset) = partition.and_then(|partition| partition.take_queued_high_watermark()) {
                // If the journal has no room, the next change of the high watermark queues the partition again.
                let _ = change(resources, slot, JournalChange::HighWatermark { offset });
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.queue.front().map(|(due, _)| *due)
    }
}

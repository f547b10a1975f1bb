//! The stored snapshot of the node's view of the cluster metadata. The core that owns shard 0 writes it to the journal,
//! and its next checkpoint contains it.

use crate::api::{ChangeError, LogEvent};
use crate::journal::RingShare;
use crate::journal::commit_effects::CommitEffect;
use crate::resources::Resources;
use base::ShardId;
use nvme_format::directory::{BlobPlace, ViewPlace};
use nvme_format::record::{JournalRecord, JournalRecordView};

/// Bytes that a record has beside its part of the snapshot, at most.
const RECORD_OVERHEAD: usize = 256;

/// A snapshot of the view, and the offset of the metadata log to which it belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedView {
    pub metadata_offset: i64,
    pub bytes: Vec<u8>,
}

#[derive(Clone, Debug, Default)]
pub struct ViewSnapshot {
    /// Waits for room in the journal. A newer snapshot replaces it.
    queued: Option<SavedView>,
    saved: Option<SavedView>,
    /// The newest checkpoint does not contain the saved snapshot.
    changed: bool,
    /// Where the newest checkpoint has a snapshot.
    place: Option<BlobPlace>,
}

impl ViewSnapshot {
    pub fn new(saved: Option<SavedView>, place: Option<BlobPlace>) -> ViewSnapshot {
        ViewSnapshot { queued: None, changed: saved.is_some() && place.is_none(), saved, place }
    }

    pub fn saved(&self) -> Option<&SavedView> {
        self.saved.as_ref()
    }

    /// Returns whether a snapshot waits for room in the journal.
    pub fn is_queued(&self) -> bool {
        self.queued.is_some()
    }

    pub fn place(&self) -> Option<BlobPlace> {
        self.place
    }

    /// Stores a snapshot. `LogEvent::ViewSaved` follows when it is durable. Only the core that owns shard 0 can store
    /// one.
    pub fn save(&mut self, view: SavedView, resources: &mut Resources) -> Result<(), ChangeError> {
        if resources.journal.has_failed() {
            return Err(ChangeError::Stopped);
        }
        if !resources.shards.ids().any(|shard| shard == ShardId(0)) {
            return Err(ChangeError::Unknown);
        }
        self.queued = Some(view);
        self.poll(resources);
        Ok(())
    }

    /// Writes the queued snapshot to the journal, in as many records as it takes.
    pub fn poll(&mut self, resources: &mut Resources) {
        let Resources { journal, memory, partitions, .. } = resources;
        let Some(view) = &self.queued else { return };
        let (len, metadata_offset) = (view.bytes.len(), view.metadata_offset);
        let part_max = journal.commit_max() / 2;
        let count = len.div_ceil(part_max).max(1);
        if !journal.has_room(len + count * RECORD_OVERHEAD, RingShare::Internal) {
            return;
        }
        for number in 0..count {
            let at = number * part_max;
            let bytes = &view.bytes[at..len.min(at + part_max)];
            let record = JournalRecord::ViewPart { metadata_offset, total: len as u32, at: at as u32, bytes };
            let record = JournalRecordView { shard: ShardId(0), record };
            if journal.reserve(record.encoded_len(), RingShare::Internal, memory, partitions).is_err() {
                // A replay ignores the parts without the last one. The whole snapshot is written again.
                return;
            }
            let is_last = number + 1 == count;
            let saved = CommitEffect::Event(LogEvent::ViewSaved { metadata_offset });
            journal.stage(&record, is_last.then_some(saved));
        }
        (self.saved, self.changed) = (self.queued.take(), true);
    }

    /// Returns the blob for a checkpoint, if the newest one does not contain it.
    pub fn take_blob(&mut self) -> Option<Vec<u8>> {
        let view = self.saved.as_ref().filter(|_| self.changed)?;
        self.changed = false;
        Some([&view.metadata_offset.to_le_bytes()[..], &view.bytes].concat())
    }

    pub fn set_place(&mut self, place: BlobPlace) {
        self.place = Some(place);
    }

    /// Makes the next checkpoint write the saved view again, because the last checkpoint was abandoned.
    pub fn mark_changed(&mut self) {
        self.changed = self.saved.is_some();
    }

    /// The entry for the directory of a checkpoint.
    pub fn directory_entry(&self) -> Option<ViewPlace> {
        let (place, view) = (self.place?, self.saved.as_ref()?);
        Some(ViewPlace { metadata_offset: view.metadata_offset, place })
    }
}

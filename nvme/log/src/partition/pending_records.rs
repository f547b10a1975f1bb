//! Journal records of a partition that wait until its direct writes are complete (nvme/README.md#write-once-blocks).
//! They keep their order. Those of a large truncation wait for checkpoints (nvme/RECOVERY.md#truncations).

use crate::journal::commit_effects::{CommitEffect, FreedExtent};
use arena::BufferRef;
use base::Offset;
use nvme_format::record::Version;
use std::collections::VecDeque;

pub struct PendingRecord {
    pub version: Version,
    /// The bytes for the commit.
    pub record: BufferRef,
    /// For an append, the offset behind it.
    pub appended: Option<Offset>,
    pub effects: Vec<CommitEffect>,
    /// Parts of the record's direct write that are not complete. Zero for a record that only waits for those before it.
    pub writes: u32,
    /// The record names data that only a flush makes durable.
    pub needs_flush: bool,
}

#[derive(Default)]
pub struct PendingRecords {
    /// Each record, and whether the next one has to be in the same commit.
    queue: VecDeque<(PendingRecord, bool)>,
}

impl PendingRecords {
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn push(&mut self, record: PendingRecord) {
        debug_assert!(self.queue.back().is_none_or(|(last, _)| last.version < record.version), "records wait in order");
        self.queue.push_back((record, false));
    }

    /// The records from now on wait for `release`.
    pub fn hold(&mut self) {
        assert!(self.is_empty(), "no record waits for a direct write");
        let (version, record) = (Version(0), BufferRef::empty());
        self.push(PendingRecord {
            version,
            record,
            appended: None,
            effects: Vec::new(),
            writes: 1,
            needs_flush: false,
        });
    }

    pub fn release(&mut self) {
        self.queue.pop_front_if(|(first, _)| first.record.is_empty());
    }

    /// The last record has to be in the same commit as the one before it. Does nothing if no records wait.
    pub fn tie_last_two(&mut self) {
        if let Some((_, is_tied)) = self.queue.iter_mut().nth_back(1) {
            *is_tied = true;
        }
    }

    /// A part of the direct write of this record is complete.
    pub fn on_written(&mut self, version: Version) {
        if let Some((record, _)) = self.queue.iter_mut().find(|(record, _)| record.version == version) {
            assert!(record.writes > 0, "each part of a direct write completes once");
            record.writes -= 1;
        }
    }

    /// Looks at the first record and those tied to it. Returns how many they are, and their length in bytes. `None` if
    /// there are none, or if one still waits for its direct write.
    pub fn ready(&self) -> Option<(usize, usize)> {
        let count = self.queue.iter().position(|(_, is_tied)| !is_tied)? + 1;
        let records = || self.queue.iter().take(count).map(|(record, _)| record);
        records().all(|record| record.writes == 0).then(|| (count, records().map(|record| record.record.len()).sum()))
    }

    pub fn pop(&mut self) -> Option<PendingRecord> {
        self.queue.pop_front().map(|(record, _)| record)
    }

    /// Drops all records. Returns the extents that they would have freed.
    pub fn cancel(&mut self) -> Vec<FreedExtent> {
        let effects = self.queue.drain(..).flat_map(|(record, _)| record.effects);
        let freed = effects.filter_map(|effect| match effect {
            CommitEffect::ExtentsFreed { extents, .. } => Some(extents),
            _ => None,
        });
        freed.flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::commit_effects::ReaderLeases;
    use base::{Block, BlockRange, Tenancy};

    #[test]
    fn records_leave_in_order_when_their_writes_are_complete() {
        let mut pending = PendingRecords::default();
        for (version, writes) in [(1, 2), (2, 0), (3, 1)] {
            let record = BufferRef::from_vec(vec![0; version as usize]);
            let version = Version(version);
            let (effects, needs_flush) = (Vec::new(), writes > 0);
            pending.push(PendingRecord { version, record, appended: None, effects, writes, needs_flush });
        }
        pending.on_written(Version(3));
        pending.on_written(Version(1));
        assert_eq!(pending.ready(), None, "one part of the first is still on its way");
        pending.on_written(Version(1));
        for version in 1..=3 {
            assert_eq!(pending.ready(), Some((1, version)));
            assert!(pending.pop().is_some());
        }
        assert!(pending.is_empty() && pending.ready().is_none());
    }

    #[test]
    fn cancelled_records_give_back_the_extents_that_they_would_have_freed() {
        let blocks = BlockRange::new(Block(0), 16).into();
        let freed = FreedExtent::new(blocks, Some(Tenancy(1)), ReaderLeases::default());
        let effects = vec![CommitEffect::ExtentsFreed { extents: vec![freed.clone()] }];
        let (version, record) = (Version(1), BufferRef::empty());
        let mut pending = PendingRecords::default();
        pending.push(PendingRecord { version, record, appended: None, effects, writes: 1, needs_flush: true });
        assert_eq!((pending.cancel(), pending.is_empty()), (vec![freed], true));
    }
}

//! The file of a snapshot: a batch with the header and the voters, batches of metadata records, and a batch with the
//! footer.
//!
//! The file has the suffix `.part` until it is complete and synced.

use crate::config::BATCH_BYTES_MAX;
use crate::ids::{OffsetAndEpoch, SnapshotId};
use crate::records::{self, CommittedBatch, ControlRecord, RECORD_OVERHEAD_MAX};
use crate::storage::disk::{FileName, Folder, Step};
use crate::voters::history::Membership;
use base::{Offset, WallMillis};
use batch::BATCH_HEADER_SIZE;
use bytes::Bytes;

/// Makes the steps that write a snapshot.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    id: SnapshotId,
    /// The timestamp of all records.
    at: WallMillis,
    size: u64,
    /// The offset of the next record inside the file. It counts from 0.
    next: Offset,
    steps: Vec<Step>,
}

impl SnapshotFile {
    /// Begins the file with its header. `last_time` is when the last record that the snapshot covers was appended;
    /// `at` is now. The file states the voters only if the log does, which is from kraft.version 1 on.
    pub(crate) fn new(id: SnapshotId, last_time: WallMillis, membership: &Membership, at: WallMillis) -> SnapshotFile {
        let mut controls = vec![ControlRecord::SnapshotHeader { last_time }];
        if membership.kraft_version > 0 {
            controls.push(ControlRecord::KRaftVersion(membership.kraft_version));
            if !membership.voters.is_empty() {
                controls.push(ControlRecord::Voters(membership.voters.clone()));
            }
        }
        let steps = vec![Step::Create(FileName::PartialSnapshot(id))];
        let mut file = SnapshotFile { id, at, size: 0, next: Offset::ZERO, steps };
        file.push(records::build_control(Offset::ZERO, id.epoch, at, &controls));
        file
    }

    /// Adds records, in as few batches as possible. A record that is larger than a batch gets its own.
    pub fn append(&mut self, mut records: &[Bytes]) {
        while !records.is_empty() {
            let mut size = BATCH_HEADER_SIZE;
            let fitting = records.iter().take_while(|record| {
                size += record.len() + RECORD_OVERHEAD_MAX;
                size <= BATCH_BYTES_MAX
            });
            let (batch, rest) = records.split_at(fitting.count().max(1));
            self.push(records::build(self.next, self.id.epoch, self.at, batch));
            records = rest;
        }
    }

    /// Writes the footer, and gives the file its final name. Returns all steps, and the size of the file.
    pub(crate) fn finish(mut self) -> (Vec<Step>, u64) {
        self.push(records::build_control(self.next, self.id.epoch, self.at, &[ControlRecord::SnapshotFooter]));
        complete(self.id, &mut self.steps);
        (self.steps, self.size)
    }

    fn push(&mut self, batch: Bytes) {
        let position = self.size;
        self.size += batch.len() as u64;
        self.next = records::info(&batch).expect("a batch that was just built").last.plus(1);
        self.steps.push(Step::Write { file: FileName::PartialSnapshot(self.id), position, bytes: batch });
    }
}

/// Syncs a complete snapshot, and gives it its final name.
pub(crate) fn complete(id: SnapshotId, steps: &mut Vec<Step>) {
    let (from, to) = (FileName::PartialSnapshot(id), FileName::Snapshot(id));
    steps.push(Step::Sync(from));
    steps.push(Step::Rename { from, to });
    steps.push(Step::SyncFolder(Folder::Partition));
}

/// The content of a snapshot's first batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotHeader {
    pub(crate) last_time: WallMillis,
    /// The kraft.version and the voters, if the snapshot has them.
    pub(crate) controls: Vec<ControlRecord>,
}

impl SnapshotHeader {
    /// `bytes` begins with the first batch.
    pub(crate) fn decode(bytes: &[u8]) -> Result<SnapshotHeader, String> {
        let mut controls = records::controls(bytes)?.into_iter().map(|(_, control)| control);
        match controls.next() {
            Some(ControlRecord::SnapshotHeader { last_time }) => {
                Ok(SnapshotHeader { last_time, controls: controls.collect() })
            }
            _ => Err("the file does not begin with a snapshot header".into()),
        }
    }
}

/// The id of a snapshot that holds the state after `batch`.
pub fn snapshot_id(batch: &CommittedBatch) -> SnapshotId {
    OffsetAndEpoch { offset: batch.last_offset.plus(1), epoch: batch.epoch }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::LeaderEpoch;

    #[test]
    fn a_file_has_header_records_and_footer_without_a_gap() {
        let id = SnapshotId { offset: Offset(70), epoch: LeaderEpoch(3) };
        let (last_time, at) = (WallMillis(5), WallMillis(9));
        let membership = Membership { kraft_version: 1, ..Membership::default() };
        let mut file = SnapshotFile::new(id, last_time, &membership, at);
        let half = Bytes::from(vec![1; BATCH_BYTES_MAX / 2]);
        file.append(&[half.clone(), half.clone(), half]);
        let (steps, size) = file.finish();
        let mut written = Vec::new();
        for step in &steps {
            if let Step::Write { position, bytes, .. } = step {
                assert_eq!(*position, written.len() as u64);
                written.extend_from_slice(bytes);
            }
        }
        assert_eq!(written.len() as u64, size);
        let controls = vec![ControlRecord::KRaftVersion(1)];
        assert_eq!(SnapshotHeader::decode(&written), Ok(SnapshotHeader { last_time, controls }));
        let batches: Vec<_> =
            batch::Batches::new(&written).map(|batch| records::check(batch.unwrap().bytes()).unwrap()).collect();
        assert!(batches.windows(2).all(|pair| pair[0].last.plus(1) == pair[1].base));
        assert_eq!(batches.len(), 5, "two halves do not fit into one batch beside its header");
    }
}

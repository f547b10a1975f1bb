//! Checks extent writes that may have been lost with the power (nvme/README.md rule 2).
//!
//! A large append is written to its extent before its commit. If no later commit confirms that both were flushed, the
//! write is read back and compared with the checksum in the commit.

use super::journal_scan::JournalScan;
use super::recovered_shard::RecoveredShards;
use crate::device::io_batch::IoBatch;
use nvme_format::record::{JournalChange, JournalRecord, JournalRecordView};
use nvme_format::{BlockMap, crc};
use std::collections::BTreeMap;

pub struct WriteCheck {
    writes: Vec<DataWrite>,
}

struct DataWrite {
    /// Index of the lane's scan.
    scan: usize,
    /// The commit that refers to the write.
    sequence: u64,
    crc: u32,
    /// One for each range of its blocks.
    results: Vec<usize>,
}

impl WriteCheck {
    /// Asks for the writes that the recovered partitions still need.
    pub fn new(scans: &[JournalScan], shards: &RecoveredShards, blocks: u64, io: &mut IoBatch) -> WriteCheck {
        let mut writes = Vec::new();
        for (scan, journal) in scans.iter().enumerate() {
            for commit in journal.unconfirmed() {
                for (written, crc) in commit.records().filter_map(|view| extent_write(&view, shards)) {
                    if written.ranges().all(|range| range.end().0 <= blocks) {
                        let results = written.ranges().map(|range| io.read(range)).collect();
                        writes.push(DataWrite { scan, sequence: commit.sequence(), crc, results });
                    }
                }
            }
        }
        WriteCheck { writes }
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Returns the first commit whose write was lost, by the index of the lane's scan.
    pub fn lost(&self, io: &IoBatch) -> BTreeMap<usize, u64> {
        let mut lost: BTreeMap<usize, u64> = BTreeMap::new();
        let crc_of =
            |write: &DataWrite| write.results.iter().fold(0, |crc, result| crc::append_bytes(crc, io.result(*result)));
        for write in self.writes.iter().filter(|write| crc_of(write) != write.crc) {
            let first = lost.entry(write.scan).or_insert(write.sequence);
            *first = (*first).min(write.sequence);
        }
        lost
    }
}

/// Returns the blocks and the CRC of the extent write that a record refers to.
fn extent_write(view: &JournalRecordView<'_>, shards: &RecoveredShards) -> Option<(BlockMap, u32)> {
    let JournalRecord::Partition(link, JournalChange::AppendDirect { facts, done }) = &view.record else { return None };
    let extent = shards.get(&view.shard)?.extent(link.partition, facts.tenancy)?;
    let from = done.direct_from.0.checked_sub(extent.position())?;
    let bytes = from..from.checked_add(done.direct_len).filter(|to| *to <= extent.state().blocks.bytes())?;
    Some((extent.state().blocks.holding(bytes), done.direct_crc))
}

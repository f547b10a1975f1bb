//! Checks extent writes that may have been lost with the power (nvme/README.md rule 2).
//!
//! A large append is written to its extent before its commit. If no later commit confirms that both were flushed, the
//! write is read back and compared with the checksum in the commit.

use super::replayed_shard::ReplayedShards;
use crate::device::io_batch::IoBatch;
use base::{BlockRange, PartitionId, ShardId, Tenancy};
use nvme_format::record::{JournalChange, JournalRecord, JournalRecordView};
use nvme_format::{BlockMap, crc};
use std::collections::VecDeque;

/// Blocks that the check reads at a time.
const READ_BLOCKS: u32 = 2048;

#[derive(Default)]
pub struct WriteCheck {
    /// In the order of the journal.
    unconfirmed: VecDeque<NamedWrite>,
    /// The blocks that are still to be read. The last range of a write has its commit and its checksum.
    ranges: VecDeque<(BlockRange, Option<(u64, u32)>)>,
    /// How many of them are being read.
    reading: usize,
    /// The checksum of what was read of the present write.
    crc: u32,
    lost: Option<u64>,
}

struct NamedWrite {
    /// The commit that refers to the write.
    sequence: u64,
    shard: ShardId,
    partition: PartitionId,
    tenancy: Tenancy,
    /// The position in the log.
    from: u64,
    len: u64,
    crc: u32,
}

impl WriteCheck {
    /// Takes a record of the commit with this sequence.
    pub fn note(&mut self, sequence: u64, view: &JournalRecordView<'_>) {
        if let JournalRecord::Partition(link, JournalChange::AppendDirect { facts, done }) = &view.record {
            self.unconfirmed.push_back(NamedWrite {
                sequence,
                shard: view.shard,
                partition: link.partition,
                tenancy: facts.tenancy,
                from: done.direct_from.0,
                len: done.direct_len,
                crc: done.direct_crc,
            });
        }
    }

    /// The journal says that the commits up to this one were flushed.
    pub fn confirm(&mut self, sequence: u64) {
        while self.unconfirmed.pop_front_if(|write| write.sequence <= sequence).is_some() {}
    }

    /// Finds the writes that the recovered partitions still need. The namespace has `blocks`.
    pub fn begin(&mut self, shards: &ReplayedShards, blocks: u64) {
        for write in self.unconfirmed.drain(..) {
            let is_inside = |written: &BlockMap| written.ranges().all(|range| range.end().0 <= blocks);
            let Some(written) = write.blocks(shards).filter(is_inside) else { continue };
            let mut number = 0;
            while number < written.count() {
                let range = written.range_at(number, READ_BLOCKS);
                number += range.count;
                self.ranges.push_back((range, (number == written.count()).then_some((write.sequence, write.crc))));
            }
        }
    }

    /// Takes the results of the last reads, and asks for the next ones. Returns false if there are none.
    pub fn read_next(&mut self, io: &mut IoBatch) -> bool {
        for (result, (_, end)) in self.ranges.drain(..self.reading).enumerate() {
            self.crc = crc::append_bytes(self.crc, io.result(result));
            if let Some((sequence, crc)) = end
                && std::mem::take(&mut self.crc) != crc
            {
                self.lost.get_or_insert(sequence);
            }
        }
        io.clear();
        let mut blocks = 0;
        self.reading = 0;
        while let Some((range, _)) =
            self.ranges.get(self.reading).filter(|_| blocks < READ_BLOCKS && self.lost.is_none())
        {
            io.read(*range);
            blocks += range.count;
            self.reading += 1;
        }
        self.reading > 0
    }

    /// The first commit whose write was lost.
    pub fn lost(&self) -> Option<u64> {
        self.lost
    }
}

impl NamedWrite {
    fn blocks(&self, shards: &ReplayedShards) -> Option<BlockMap> {
        let extent = shards.get(&self.shard)?.extent(self.partition, self.tenancy)?;
        let from = self.from.checked_sub(extent.position())?;
        let bytes = from..from.checked_add(self.len).filter(|to| *to <= extent.state().blocks.bytes())?;
        Some(extent.state().blocks.holding(bytes))
    }
}

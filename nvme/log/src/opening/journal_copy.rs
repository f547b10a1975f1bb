//! Copies the inline batches of a lane from the journal to their extents (nvme/README.md rule 2). The replay keeps none
//! of them, so this reads the journal a second time. It writes only what the final state still needs.

use super::journal_scan::{Commit, JournalScan};
use super::report::OpenError;
use crate::device::io_batch::IoBatch;
use crate::partition::extent::Extent;
use crate::partition::layout::log_bytes::LogBytes;
use base::{BLOCK_SIZE, PartitionId, SortedMap, Tenancy};
use nvme_format::BlockMap;
use nvme_format::record::{JournalChange, JournalRecord};
use std::collections::VecDeque;
use std::ops::Range;

/// The whole blocks of all extents are written when so many bytes have come together.
const BUFFERED_MAX: usize = 8 << 20;

/// An extent before the first record that a replay applies to it.
pub struct ExtentStart {
    /// Its position in the log, from which the records count.
    position: u64,
    /// The bytes in the extent's last block, which is not full. They come from the checkpoint.
    partial_block: Vec<u8>,
    /// Where these begin in the extent.
    from: u64,
}

impl ExtentStart {
    pub fn of(log: &LogBytes, extent: &Extent) -> ExtentStart {
        let from = extent.state().submitted;
        let mut partial_block = vec![0; extent.unsubmitted() as usize];
        log.copy(extent.state().tenancy, from, &mut partial_block);
        ExtentStart { position: extent.position(), partial_block, from }
    }
}

/// An extent some of whose bytes may be only in the journal.
pub struct UnwrittenExtent {
    partition: PartitionId,
    tenancy: Tenancy,
    blocks: BlockMap,
    len: u64,
    start: ExtentStart,
    /// Whole blocks that are still to be written.
    ranges: VecDeque<Range<u64>>,
    /// The first bytes of the first range.
    buffer: Vec<u8>,
}

impl UnwrittenExtent {
    pub fn new(partition: PartitionId, extent: &Extent, start: ExtentStart) -> UnwrittenExtent {
        let (state, ranges) = (extent.state(), extent.unwritten().collect());
        let (tenancy, blocks, len) = (state.tenancy, state.blocks.clone(), state.len);
        UnwrittenExtent { partition, tenancy, blocks, len, start, ranges, buffer: Vec::new() }
    }

    pub fn key(&self) -> (PartitionId, Tenancy) {
        (self.partition, self.tenancy)
    }

    /// Takes what it needs of the bytes from `from` on in the extent. Returns how many that are.
    fn take(&mut self, from: u64, bytes: &[u8], io: &mut IoBatch) -> usize {
        let Some(range) = self.ranges.front().cloned() else { return 0 };
        let (next, end) = (range.start + self.buffer.len() as u64, range.end.min(self.len));
        let wanted = next.checked_sub(from).and_then(|skipped| bytes.get(skipped as usize..)).unwrap_or_default();
        let wanted = &wanted[..wanted.len().min((end - next) as usize)];
        self.buffer.extend_from_slice(wanted);
        if next + wanted.len() as u64 == end {
            self.buffer.resize((range.end - range.start) as usize, 0);
            self.write_whole_blocks(io);
        }
        wanted.len()
    }

    fn write_whole_blocks(&mut self, io: &mut IoBatch) {
        let whole = self.buffer.len() / BLOCK_SIZE * BLOCK_SIZE;
        let Some(range) = self.ranges.front_mut().filter(|_| whole > 0) else { return };
        let mut bytes = &self.buffer[..whole];
        for blocks in self.blocks.holding(range.start..range.start + whole as u64).ranges() {
            let (part, rest) = bytes.split_at(blocks.bytes() as usize);
            io.write(blocks.start, part.to_vec());
            bytes = rest;
        }
        range.start += whole as u64;
        self.buffer = self.buffer[whole..].to_vec();
        self.ranges.pop_front_if(|range| range.is_empty());
    }
}

pub struct JournalCopy {
    scan: JournalScan,
    /// Those that still need bytes.
    extents: SortedMap<(PartitionId, Tenancy), UnwrittenExtent>,
    /// The bytes that they have taken since all were last written.
    buffered: usize,
    /// The result of the read in flight.
    read: Option<usize>,
    has_begun: bool,
}

impl JournalCopy {
    /// `scan` is new. It may have to read beyond the replayed commits, to the one that shows damage before them.
    pub fn new(scan: JournalScan, extents: Vec<UnwrittenExtent>) -> JournalCopy {
        let extents = extents.into_iter().map(|extent| (extent.key(), extent)).collect();
        JournalCopy { scan, extents, buffered: 0, read: None, has_begun: false }
    }

    /// Forgets the extents that the new run does not have.
    pub fn retain(&mut self, exists: impl Fn(PartitionId, Tenancy) -> bool) {
        self.extents.retain(|(partition, tenancy), _| exists(*partition, *tenancy));
    }

    pub fn is_empty(&self) -> bool {
        self.extents.is_empty()
    }

    /// Takes the result of the last read, and asks for writes and for the next read. Returns false at the end.
    pub fn advance(&mut self, io: &mut IoBatch) -> Result<bool, OpenError> {
        let had_work = !self.extents.is_empty();
        if !std::mem::replace(&mut self.has_begun, true) {
            self.extents.retain(|_, extent| {
                let bytes = std::mem::take(&mut extent.start.partial_block);
                extent.take(extent.start.from, &bytes, io);
                !extent.ranges.is_empty()
            });
        }
        if let Some(result) = self.read.take() {
            self.scan.take(io.result(result));
            io.clear();
        }
        self.scan.take_commits().iter().for_each(|commit| self.copy(commit, io));
        if self.buffered >= BUFFERED_MAX {
            self.buffered = 0;
            self.extents.values_mut().for_each(|extent| extent.write_whole_blocks(io));
        }
        if !self.extents.is_empty() {
            // The replay could read a commit, and now the device returns other bytes or none.
            let range =
                self.scan.next_read().ok_or(io.copy_error().map_or(OpenError::JournalChanged, OpenError::Device))?;
            self.read = Some(io.read_copy(range));
        }
        Ok(had_work)
    }

    fn copy(&mut self, commit: &Commit, io: &mut IoBatch) {
        for view in commit.records() {
            let JournalRecord::Partition(link, change) = &view.record else { continue };
            let (tenancy, position, bytes) = match change {
                JournalChange::AppendInline { facts, batches } => (facts.tenancy, facts.position.0, *batches),
                JournalChange::AppendDirect { facts, done } => {
                    (facts.tenancy, done.direct_from.0.saturating_add(done.direct_len), done.remainder)
                }
                _ => continue,
            };
            let key = (link.partition, tenancy);
            let Some(extent) = self.extents.get_mut(&key) else { continue };
            let Some(from) = position.checked_sub(extent.start.position) else { continue };
            self.buffered += extent.take(from, bytes, io);
            if extent.ranges.is_empty() {
                self.extents.remove(&key);
            }
        }
    }
}

//! Writes the batches that remain of a step to new extents, each with its index. Nothing on the device refers to these extents
//! before the swap, so a crash leaves them free.

use super::worker::{BatchRun, CleanedBatches};
use crate::cleaning::PassError;
use crate::device::device_requests::Purpose;
use crate::journal::commit_effects::FreedExtent;
use crate::partition::Partition;
use crate::partition::extent::{Extent, STRETCH_TARGET, blocks_for};
use crate::read::wanted_read::LEFT_TO_APPENDS;
use crate::resources::Resources;
use crate::space::core_space::{CoreSpace, NoSpace};
use crate::space::limits::EXTENT_MAX;
use crate::space::reserves::Claimant;
use arena::Buffer;
use base::{BLOCK_SIZE, Now, PartitionId, Position};
use mistakes::Mistake;
use nvme_format::blob::{ExtentState, IndexPlace};
use nvme_format::index::{IndexEntry, encode_blocks, index_blocks};
use nvme_format::record::ExtentTaken;
use nvme_format::{BlockMap, crc};
use nvme_plan::Class;
use std::collections::VecDeque;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Most index entries of an extent, twice as many as the largest one usually has. A job of which little remains makes a
/// short stretch, and the loop has to encode the whole index in one turn.
const ENTRIES_MAX: usize = 2 * (EXTENT_MAX / STRETCH_TARGET) as usize;

/// The result of an attempt to write on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteStep {
    /// The device was given so many bytes.
    Began(usize),
    /// More batches have to come first, or everything is written.
    Nothing,
    /// Memory, blocks or room in the page cache has to come first.
    Waits,
}

pub struct Output {
    partition: PartitionId,
    /// The position of the first byte, and of the next run.
    start: u64,
    position: u64,
    /// Bytes that the step replaces. It writes about as many at most.
    expected: u64,
    /// The extents so far. The last one is not sealed while it takes runs.
    extents: Vec<ExtentState>,
    /// The batches of the worker's jobs, and how far the first of them are copied.
    queue: VecDeque<CleanedBatches>,
    copied: usize,
    /// The runs of the first batches in `queue` that are in an extent's index, and their bytes.
    indexed: (usize, usize),
    /// The next write to the last extent, and how much of it is filled.
    buffer: Option<(Buffer, usize)>,
    /// See `LogConfig::shares_extents`.
    shares_extents: bool,
    /// No more batches will come.
    is_closed: bool,
    /// The blocks of all extents.
    blocks: u64,
    in_flight: usize,
}

impl Output {
    /// The output begins at the position `start`, and replaces `expected` bytes.
    pub fn new(log: &Partition, start: u64, expected: u64) -> Output {
        Output {
            partition: log.id(),
            shares_extents: log.config().shares_extents(),
            start,
            position: start,
            expected,
            extents: Vec::new(),
            queue: VecDeque::new(),
            copied: 0,
            indexed: (0, 0),
            buffer: None,
            is_closed: false,
            blocks: 0,
            in_flight: 0,
        }
    }

    pub fn add(&mut self, batches: CleanedBatches) {
        if !batches.bytes.is_empty() {
            self.queue.push_back(batches);
        }
    }

    pub fn close(&mut self) {
        self.is_closed = true;
    }

    /// Bytes of batches that were not copied for the device yet.
    pub fn bytes_queued(&self) -> usize {
        self.queue.iter().map(|batches| batches.bytes.len()).sum::<usize>() - self.copied
    }

    /// Writes and flushes that the device has not answered.
    pub fn in_flight(&self) -> usize {
        self.in_flight
    }

    pub fn on_written(&mut self) {
        self.in_flight -= 1;
    }

    /// Returns whether all batches and indexes are on the device.
    pub fn is_written(&self) -> bool {
        self.is_closed && self.queue.is_empty() && self.open_extent().is_none() && self.in_flight == 0
    }

    /// Makes everything durable that `is_written` has confirmed.
    pub fn flush(&mut self, now: Now, resources: &mut Resources) {
        if Mistake::SwapWithoutFlush.is_made() {
            return;
        }
        resources.requests.flush(now, Class::Background, Purpose::CleanerFlush);
        self.in_flight += 1;
    }

    /// The positions of all bytes.
    pub fn positions(&self) -> std::ops::Range<u64> {
        self.start..self.position
    }

    pub fn extents(&self) -> &[ExtentState] {
        &self.extents
    }

    /// Gives the extents back after the pass has failed. They wait until their writes have ended.
    pub fn discard(&mut self, resources: &mut Resources) {
        let freed = |extent: ExtentState| FreedExtent::new(extent.blocks, Some(extent.tenancy), Default::default());
        resources.space.quarantine_mut().add(0, self.extents.drain(..).map(freed).collect());
        self.count_blocks(0, &mut resources.space);
    }

    /// The extents belong to the log now.
    pub fn hand_over(&mut self, space: &mut CoreSpace) {
        self.extents.clear();
        self.count_blocks(0, space);
    }

    fn count_blocks(&mut self, blocks: u64, space: &mut CoreSpace) {
        self.blocks = blocks;
        space.reserves_mut().set_step_blocks(blocks);
    }

    fn open_extent(&self) -> Option<&ExtentState> {
        self.extents.last().filter(|extent| !extent.sealed)
    }

    /// Gives the device the next write: `len` bytes of batches, the last ones of an extent, or its index.
    pub fn write_next(&mut self, now: Now, len: usize, resources: &mut Resources) -> Result<WriteStep, PassError> {
        loop {
            if self.open_extent().is_some() && resources.page_cache.is_full() {
                return Ok(WriteStep::Waits);
            }
            if self.copied < self.indexed.1 {
                match self.copy(len, resources) {
                    None => return Ok(WriteStep::Waits),
                    Some(true) => return Ok(self.write_buffer(now, resources)),
                    Some(false) => continue,
                }
            }
            let run = self.queue.front().map(|batches| &batches.runs[self.indexed.0]);
            match (self.open_extent(), run) {
                (Some(extent), Some(run)) if self.takes(extent, run, resources.space.limits().extent_bytes()) => {
                    if !self.find_blocks(now, resources)? {
                        return Ok(WriteStep::Waits);
                    }
                    self.index_run();
                }
                (Some(_), None) if !self.is_closed => return Ok(WriteStep::Nothing),
                (Some(_), _) if self.buffer.is_some() => return Ok(self.write_buffer(now, resources)),
                (Some(_), _) => return Ok(self.write_index(now, resources)),
                (None, Some(_)) => {
                    if !self.find_blocks(now, resources)? {
                        return Ok(WriteStep::Waits);
                    }
                }
                (None, None) => return Ok(WriteStep::Nothing),
            }
        }
    }

    /// Gives the open extent the blocks for the next run, or takes a new extent with them. It takes as many as the rest of
    /// the step may need. Returns false if they have to come first.
    fn find_blocks(&mut self, now: Now, resources: &mut Resources) -> Result<bool, PassError> {
        let Resources { space, numbers, shard, .. } = resources;
        let run = &self.queue[0].runs[self.indexed.0];
        let open = self.open_extent();
        let (len, entries, has) = open.map_or((0, 0, 0), |it| (it.len, it.entries.len(), it.blocks.count().into()));
        let needed = blocks_for(len + run.len as u64, entries + run.sums.len()).saturating_sub(has);
        if needed == 0 {
            return Ok(true);
        }
        match space.ensure(now, Claimant::Cleaner, needed) {
            Ok(()) => {}
            Err(NoSpace::Yet) => return Ok(false),
            Err(NoSpace::Full) => return Err(PassError::NoSpace),
        }
        let rest = (self.start + self.expected).saturating_sub(self.position).min(space.limits().extent_bytes());
        let wanted = blocks_for(rest, (rest / STRETCH_TARGET) as usize).min(space.spare(Claimant::Cleaner));
        let next_to = open.and_then(|extent| extent.blocks.ranges().next_back()).map(|last| last.end());
        let blocks: BlockMap = space.take(wanted.max(needed), next_to);
        let base_offset = run.offsets.start;
        self.count_blocks(self.blocks + u64::from(blocks.count()), space);
        match self.extents.last_mut().filter(|extent| !extent.sealed) {
            Some(extent) => blocks.ranges().for_each(|range| extent.blocks.push(range)),
            None => {
                let (tenancy, position) = (numbers.take_tenancy(*shard), Position(self.position));
                let taken = ExtentTaken { blocks, tenancy, position, base_offset };
                self.extents.push(Extent::new(self.partition, &taken).state().clone());
            }
        }
        Ok(true)
    }

    /// Adds the next run to the index of the open extent. Its bytes follow.
    fn index_run(&mut self) {
        let (extent, run) = (self.extents.last_mut().expect("it is open"), &self.queue[0].runs[self.indexed.0]);
        let seed = crc::stretch_seed(self.partition, extent.blocks.start(), extent.tenancy);
        if run.largest.0.0 > extent.largest_timestamp {
            (extent.largest_timestamp, extent.offset_of_largest) = (run.largest.0.0, run.largest.1);
        }
        for sum in &run.sums {
            extent.entries.push(IndexEntry {
                offset: (run.offsets.start.0 - extent.base_offset.0) as u32,
                position: extent.len as u32,
                length: sum.len() as u32,
                crc: sum.crc_behind(seed),
                largest_timestamp: extent.largest_timestamp,
                offset_of_largest: (extent.offset_of_largest.0 - extent.base_offset.0) as u32,
            });
            extent.len += sum.len() as u64;
        }
        self.position += run.len as u64;
        self.indexed = (self.indexed.0 + 1, self.indexed.1 + run.len);
    }

    /// Copies indexed bytes to the buffer, which has `len` bytes if it is new. Returns whether the buffer is full, or
    /// `None` if there is no memory.
    fn copy(&mut self, len: usize, resources: &mut Resources) -> Option<bool> {
        if self.buffer.is_none() {
            self.buffer = Some((resources.memory.allocate_for_read(len, LEFT_TO_APPENDS)?, 0));
        }
        let (buffer, filled) = self.buffer.as_mut()?;
        let count = (self.indexed.1 - self.copied).min(buffer.len() - *filled);
        buffer[*filled..*filled + count].copy_from_slice(&self.queue[0].bytes[self.copied..self.copied + count]);
        (*filled, self.copied) = (*filled + count, self.copied + count);
        if self.queue.pop_front_if(|batches| batches.bytes.len() == self.copied).is_some() {
            (self.copied, self.indexed) = (0, (0, 0));
        }
        Some(*filled == buffer.len())
    }

    /// Writes the buffer. If its last block is not full, the extent takes no further run: a block is written once.
    fn write_buffer(&mut self, now: Now, resources: &mut Resources) -> WriteStep {
        let (mut buffer, filled) = self.buffer.take().expect("the caller has looked");
        buffer.truncate(filled.next_multiple_of(BLOCK_SIZE));
        buffer[filled..].fill(0);
        self.write(now, buffer, resources)
    }

    /// Writes the index of the open extent behind its batches, and seals it.
    fn write_index(&mut self, now: Now, resources: &mut Resources) -> WriteStep {
        let extent = self.extents.last_mut().expect("it is open");
        let len = index_blocks(extent.entries.len()) as usize * BLOCK_SIZE;
        let Some(mut buffer) = resources.memory.allocate_large(len, len) else { return WriteStep::Waits };
        let unused = extent.blocks.split_off(((extent.submitted + len as u64) / BLOCK) as u32);
        unused.ranges().for_each(|range| resources.space.free(range));
        let entries = std::mem::take(&mut extent.entries);
        encode_blocks(extent.blocks.start(), extent.tenancy, &entries, &mut buffer);
        extent.index = Some(IndexPlace { block: (extent.submitted / BLOCK) as u32, entries: entries.len() as u32 });
        extent.sealed = true;
        self.count_blocks(self.blocks - u64::from(unused.count()), &mut resources.space);
        self.write(now, buffer, resources)
    }

    /// Writes whole blocks behind those that the last extent has.
    fn write(&mut self, now: Now, mut buffer: Buffer, resources: &mut Resources) -> WriteStep {
        let (extent, len) = (self.extents.last_mut().expect("an extent was taken"), buffer.len());
        let blocks = extent.blocks.holding(extent.submitted..extent.submitted + len as u64);
        extent.submitted += len as u64;
        let (promise, purpose) = (resources.page_cache.promise(len), Purpose::CleanerWrite(extent.tenancy));
        for range in blocks.ranges() {
            let bytes = buffer.split_to(range.bytes() as usize).freeze();
            let writes =
                resources.requests.write(now, Class::Background, range.start, &bytes, promise, |_| purpose.clone());
            self.in_flight += writes as usize;
        }
        WriteStep::Began(len)
    }

    /// Returns whether the run may follow in the extent, which is to have at most `len_max` bytes.
    fn takes(&self, extent: &ExtentState, run: &BatchRun, len_max: u64) -> bool {
        if run.begins_segment && !self.shares_extents {
            return extent.len == 0;
        }
        let has_room = extent.entries.len() + run.sums.len() <= ENTRIES_MAX && extent.len + run.len as u64 <= len_max;
        extent.len == 0 || (has_room && u32::try_from(run.offsets.end.0 - extent.base_offset.0).is_ok())
    }
}

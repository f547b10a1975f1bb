//! Writes the batches that remain to new extents, each with its index. Nothing on the device refers to these extents
//! before the swap, so a crash leaves them free.

use super::worker::{BatchRun, CleanedBatches};
use crate::api::AppendError;
use crate::cleaning::PassError;
use crate::device::device_requests::Purpose;
use crate::journal::commit_effects::FreedExtent;
use crate::partition::extent::{Extent, STRETCH_TARGET};
use crate::read::read_scheduler::LEFT_TO_APPENDS;
use crate::resources::Resources;
use arena::Buffer;
use base::{BLOCK_SIZE, Block, Now, PartitionId, Position, ShardId};
use mistakes::Mistake;
use nvme_format::blob::{ExtentState, IndexPlace};
use nvme_format::index::{IndexEntry, encode_blocks, index_blocks};
use nvme_format::record::ExtentTaken;
use nvme_format::{ExtentOrder, crc};
use nvme_plan::Class;
use std::collections::VecDeque;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Most index entries of an extent, twice as many as the largest one usually has. A job of which little remains makes a
/// short stretch, and the loop has to encode the whole index in one turn.
const ENTRIES_MAX: usize = 2 * (ExtentOrder::LARGEST.bytes() / STRETCH_TARGET) as usize;

/// The result of an attempt to write on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteStep {
    /// The device was given so many bytes.
    Began(usize),
    /// More batches have to come first, or everything is written.
    Nothing,
    /// Memory, a slab or room in the page cache has to come first.
    Waits,
}

pub struct Output {
    partition: PartitionId,
    shard: ShardId,
    largest_extent: ExtentOrder,
    /// The position of the first byte, and of the next run.
    start: u64,
    position: u64,
    /// Bytes of the segments that the pass replaces. It writes about as many at most.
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
    /// No more batches will come.
    is_closed: bool,
    /// The shard had no space for the next extent.
    was_refused: bool,
    in_flight: usize,
}

impl Output {
    /// The output begins at the position `start`, which is where the previous cleaned part of the log ends.
    pub fn new((partition, shard): (PartitionId, ShardId), largest_extent: ExtentOrder, start: u64) -> Output {
        Output {
            partition,
            shard,
            largest_extent,
            start,
            position: start,
            expected: 0,
            extents: Vec::new(),
            queue: VecDeque::new(),
            copied: 0,
            indexed: (0, 0),
            buffer: None,
            is_closed: false,
            was_refused: false,
            in_flight: 0,
        }
    }

    pub fn expect(&mut self, bytes: u64) {
        self.expected = bytes;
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
        let freed = |extent: ExtentState| FreedExtent {
            address: extent.address,
            tenancy: extent.tenancy,
            leases: Default::default(),
        };
        resources.shards.free_later(self.shard, 0, self.extents.drain(..).map(freed).collect());
    }

    fn open_extent(&self) -> Option<&ExtentState> {
        self.extents.last().filter(|extent| !extent.sealed)
    }

    /// Gives the device the next write: `len` bytes of batches, the last ones of an extent, or its index.
    pub fn write_next(&mut self, now: Now, len: usize, resources: &mut Resources) -> Result<WriteStep, PassError> {
        loop {
            if let Some(extent) = self.open_extent()
                && (!resources.shards.is_writable(self.shard, extent.address) || resources.page_cache.is_full())
            {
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
                (Some(extent), Some(run)) if fits(extent, run) => self.index_run(),
                (Some(_), None) if !self.is_closed => return Ok(WriteStep::Nothing),
                (Some(_), _) if self.buffer.is_some() => return Ok(self.write_buffer(now, resources)),
                (Some(_), _) => return Ok(self.write_index(now, resources)),
                (None, Some(_)) => {
                    if !self.take_extent(now, resources)? {
                        return Ok(WriteStep::Waits);
                    }
                }
                (None, None) => return Ok(WriteStep::Nothing),
            }
        }
    }

    /// Takes an extent for the next run. The size of the output is not known in advance, so each new extent is twice as
    /// large as the one before. Returns false if the shard has to get a slab first.
    fn take_extent(&mut self, now: Now, resources: &mut Resources) -> Result<bool, PassError> {
        let run = &self.queue[0].runs[self.indexed.0];
        let holding = |bytes| ExtentOrder::holding(Extent::needed_for(bytes)).unwrap_or(ExtentOrder::LARGEST);
        let doubled = self.extents.last().map_or(ExtentOrder::SMALLEST, |last| last.address.order.next());
        let rest = holding((self.start + self.expected).saturating_sub(self.position));
        let least = holding(run.len as u64);
        let wanted = doubled.min(rest).min(self.largest_extent).max(least);
        let address = match resources.shards.allocate_data(now, self.shard, wanted, least) {
            Ok(address) => address,
            Err(AppendError::Pressure) => return Ok(false),
            // The refusal may be an old one. The shard has just asked again.
            Err(_) if !std::mem::replace(&mut self.was_refused, true) => return Ok(false),
            Err(_) => return Err(PassError::NoSpace),
        };
        self.was_refused = false;
        let (tenancy, position) = (resources.shards.take_tenancy(self.shard), Position(self.position));
        let taken = ExtentTaken { extent: address, tenancy, position, base_offset: run.offsets.start, job: None };
        self.extents.push(Extent::new(self.partition, &taken).state().clone());
        assert!(self.open_extent().is_some_and(|extent| fits(extent, run)), "a run fits an empty extent");
        Ok(true)
    }

    /// Adds the next run to the index of the open extent. Its bytes follow.
    fn index_run(&mut self) {
        let (extent, run) = (self.extents.last_mut().expect("it is open"), &self.queue[0].runs[self.indexed.0]);
        let seed = crc::stretch_seed(self.partition, extent.address.start, extent.tenancy);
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
        let Some(mut buffer) = resources.memory.allocate(len) else { return WriteStep::Waits };
        let entries = std::mem::take(&mut extent.entries);
        encode_blocks(extent.address.start, extent.tenancy, &entries, &mut buffer);
        extent.index = Some(IndexPlace { block: (extent.submitted / BLOCK) as u32, entries: entries.len() as u32 });
        extent.sealed = true;
        self.write(now, buffer, resources)
    }

    /// Writes whole blocks behind those that the last extent has.
    fn write(&mut self, now: Now, buffer: Buffer, resources: &mut Resources) -> WriteStep {
        let (extent, len) = (self.extents.last_mut().expect("an extent was taken"), buffer.len());
        let start: Block = extent.address.range(extent.submitted, extent.submitted + len as u64).start;
        extent.submitted += len as u64;
        let (promise, purpose) = (resources.page_cache.promise(len), Purpose::CleanerWrite(extent.tenancy));
        let writes =
            resources.requests.write(now, Class::Background, start, &buffer.freeze(), promise, |_| purpose.clone());
        self.in_flight += writes as usize;
        WriteStep::Began(len)
    }
}

/// Returns whether the run fits, together with the index blocks that the extent will then need.
fn fits(extent: &ExtentState, run: &BatchRun) -> bool {
    let entries = extent.entries.len() + run.sums.len();
    entries <= ENTRIES_MAX
        && (extent.len + run.len as u64).div_ceil(BLOCK) + index_blocks(entries) <= extent.address.order.blocks()
        && u32::try_from(run.offsets.end.0 - extent.base_offset.0).is_ok()
}

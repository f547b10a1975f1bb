//! One read that somebody waits for: which blocks the device has to deliver, and what becomes of them. Nobody gets bytes
//! whose checksum is wrong.

use crate::api::{AbortedRead, IndexRead, LogEvent, LogSlot, ReadError, ReadPlan, ReadTicket, Stretch};
use crate::damage::FailedRead;
use crate::device::device_requests::{READ_BLOCKS, ReadTarget};
use crate::journal::COMMIT_MAX;
use crate::resources::Resources;
use arena::BufferRef;
use base::{BLOCK_SIZE, BlockRange, Monotonic, Offset, Tenancy};
use nvme_format::index::decode_blocks;
use nvme_format::place::PagePlace;
use nvme_format::{BlockMap, crc};
use nvme_plan::DeviceError;
use std::ops::Range;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Memory that reads leave to appends.
pub const LEFT_TO_APPENDS: usize = 2 * COMMIT_MAX;

/// Who gets the result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// The owner of the store, by an event.
    Client(ReadTicket),
    /// The truncation of this partition.
    Truncation(LogSlot),
    /// The pass of the cleaner, which needs an index or a page.
    Cleaner,
    /// A read of a rolled segment, which needs an index or a page.
    Copy(ReadTicket),
}

/// Several readers may wait for one read.
#[derive(Default)]
pub struct WantedRead {
    readers: Vec<Reader>,
    /// The read has failed if it is not complete by then. Known from the first turn on.
    deadline: Option<Monotonic>,
    /// The stretches after this one that the same request reads.
    followers: Vec<Stretch>,
    /// A request for several stretches has failed. Each gets one of its own, so that only damaged ones fail.
    is_alone: bool,
    /// The bytes so far, if it takes several requests.
    bytes: Vec<u8>,
    /// The page that is being read, and which of its copies.
    page: Option<(PagePlace, usize)>,
}

/// The result of a read, or `None` if it needs another request.
pub type Outcome = Option<Result<BufferRef, ReadError>>;

/// The numbers of the blocks that hold these bytes of an extent.
pub fn numbers_of(bytes: Range<u64>) -> Range<u32> {
    (bytes.start / BLOCK) as u32..bytes.end.div_ceil(BLOCK) as u32
}

/// The blocks of an extent. It holds its bytes until it leaves the quarantine.
pub fn extent_blocks(slot: LogSlot, tenancy: Tenancy, resources: &Resources) -> Option<&BlockMap> {
    let own = resources.partitions.get(slot).and_then(|partition| partition.parts().extent(tenancy));
    let searchable = own.or_else(|| resources.replaced.extent(tenancy)).map(|extent| &extent.state().blocks);
    searchable.or_else(|| resources.space.quarantine().extent(tenancy))
}

impl WantedRead {
    /// Returns whether the reader is the first one.
    pub fn add_reader(&mut self, reader: Reader) -> bool {
        self.readers.push(reader);
        self.readers.len() == 1
    }

    pub fn into_readers(self) -> Vec<Reader> {
        self.readers
    }

    pub fn deadline(&self) -> Option<Monotonic> {
        self.deadline
    }

    pub fn set_deadline(&mut self, deadline: Monotonic) {
        self.deadline = Some(deadline);
    }

    pub fn set_followers(&mut self, followers: Vec<Stretch>) {
        self.followers = followers;
    }

    pub fn take_followers(&mut self) -> Vec<Stretch> {
        std::mem::take(&mut self.followers)
    }

    /// The read shares no further request with others.
    pub fn keep_alone(&mut self) {
        self.is_alone = true;
    }

    pub fn may_share_request(&self) -> bool {
        self.is_fresh() && !self.is_alone
    }

    pub fn set_page(&mut self, place: &PagePlace) {
        self.page.get_or_insert_with(|| (place.clone(), 0));
    }

    /// Returns whether the next request is the first.
    fn is_fresh(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the blocks of the next request, or the result if there is nothing to read.
    pub fn next_blocks(
        &mut self,
        target: &ReadTarget,
        resources: &mut Resources,
    ) -> Result<BlockRange, Result<BufferRef, ReadError>> {
        if let (ReadTarget::Plan(ReadPlan::Aborted(read)), None) = (target, &self.page) {
            self.advance_window(read, None, resources).map_or(Ok(()), Err)?;
        }
        let (blocks, numbers) = self.blocks(target, resources).ok_or(Err(ReadError::Gone))?;
        let next = numbers.start + (self.bytes.len() / BLOCK_SIZE) as u32;
        Ok(blocks.range_at(next, (numbers.end - next).min(READ_BLOCKS)))
    }

    /// A map, and the numbers of the blocks that are wanted from it.
    fn blocks<'a>(&'a self, target: &ReadTarget, resources: &'a Resources) -> Option<(&'a BlockMap, Range<u32>)> {
        let (blocks, numbers) = match (target, &self.page) {
            (_, Some((page, copy))) => (&page.copies[*copy].blocks, 0..page.copies[*copy].blocks.count()),
            (ReadTarget::Plan(ReadPlan::Stretch(stretch)), None) => {
                (extent_blocks(stretch.slot, stretch.tenancy, resources)?, numbers_of(stretch.bytes()))
            }
            (ReadTarget::Plan(ReadPlan::Index(IndexRead { slot, tenancy, place })), None) => {
                (extent_blocks(*slot, *tenancy, resources)?, place.block..place.end() as u32)
            }
            (ReadTarget::Plan(ReadPlan::Aborted(_)) | ReadTarget::Page(_), None) => unreachable!("the page is known"),
        };
        (numbers.end <= blocks.count()).then_some((blocks, numbers))
    }

    /// The device has answered a request for this read alone.
    pub fn on_read(
        &mut self,
        target: &ReadTarget,
        read: Result<BufferRef, DeviceError>,
        resources: &mut Resources,
    ) -> Outcome {
        let Some((_, numbers)) = self.blocks(target, resources) else { return Some(Err(ReadError::Gone)) };
        let len = numbers.len() * BLOCK_SIZE;
        let blocks = match read {
            Ok(blocks) if blocks.len() < len => {
                self.bytes.extend_from_slice(&blocks);
                (self.bytes.len() == len).then(|| Ok(BufferRef::from_vec(std::mem::take(&mut self.bytes))))?
            }
            read => read.map_err(ReadError::Device),
        };
        self.bytes.clear();
        match target {
            ReadTarget::Plan(ReadPlan::Stretch(stretch)) => {
                Some(blocks.and_then(|it| take_stretch(stretch, &it, resources)))
            }
            ReadTarget::Plan(ReadPlan::Index(index)) => Some(blocks.and_then(|it| take_index(index, &it, resources))),
            ReadTarget::Plan(ReadPlan::Aborted(_)) | ReadTarget::Page(_) => self.take_page(target, blocks, resources),
        }
    }

    /// If the first copy is damaged, the second one is read.
    fn take_page(
        &mut self,
        target: &ReadTarget,
        blocks: Result<BufferRef, ReadError>,
        resources: &mut Resources,
    ) -> Outcome {
        let (page, copy) = self.page.take().expect("the page is known");
        let len = |blocks: &BufferRef| page.copies[copy].find_in(blocks).map(<[u8]>::len).ok_or(ReadError::Corrupt);
        match (blocks.and_then(|blocks| Ok(blocks.slice(0..len(&blocks)?))), target) {
            (Err(_), _) if copy == 0 => {
                resources.damage.on_failed_read(FailedRead::Page(page.copies[0].blocks.start()));
                self.page = Some((page, 1));
                None
            }
            (Ok(bytes), ReadTarget::Plan(ReadPlan::Aborted(read))) => {
                self.advance_window(read, Some((&page, &bytes)), resources)
            }
            (result, _) => Some(result),
        }
    }

    fn advance_window(
        &mut self,
        read: &AbortedRead,
        page: Option<(&PagePlace, &[u8])>,
        resources: &mut Resources,
    ) -> Outcome {
        let Some(partition) = resources.partitions.get(read.slot) else { return Some(Err(ReadError::Gone)) };
        match resources.read_cache.aborted_mut().advance(read.slot, partition.transactions(), read.from, page) {
            Ok(Some(next)) => {
                self.page = Some((next, 0));
                None
            }
            Ok(None) => Some(Ok(BufferRef::empty())),
            Err(_) => Some(Err(ReadError::Corrupt)),
        }
    }
}

/// `blocks` begin with the block in which the stretch begins.
#[inline]
pub fn take_stretch(stretch: &Stretch, blocks: &BufferRef, resources: &mut Resources) -> Result<BufferRef, ReadError> {
    let skip = stretch.position as usize % BLOCK_SIZE;
    let bytes = blocks.slice(skip..skip + stretch.len());
    if crc::append_bytes(stretch.seed, &bytes) != stretch.crc {
        return Err(ReadError::Corrupt);
    }
    resources.read_cache.add_stretch(stretch, bytes.clone());
    Ok(bytes)
}

/// Returns a stretch if it is in a cache, and intact there.
pub fn cached_stretch(stretch: &Stretch, resources: &mut Resources) -> Option<BufferRef> {
    let Resources { read_cache, memory, .. } = resources;
    if let Some(bytes) = read_cache.stretch(stretch) {
        return Some(bytes.clone());
    }
    let allocate = |len| memory.allocate_for_read(len, LEFT_TO_APPENDS);
    let blocks = read_cache.blocks_mut().take(stretch.tenancy, numbers_of(stretch.bytes()), allocate)?;
    take_stretch(stretch, &blocks, resources).ok()
}

fn take_index(index: &IndexRead, blocks: &[u8], resources: &mut Resources) -> Result<BufferRef, ReadError> {
    let own = resources.partitions.get(index.slot).and_then(|partition| partition.parts().extent(index.tenancy));
    let extent = own.or_else(|| resources.replaced.extent(index.tenancy)).ok_or(ReadError::Gone)?.state();
    if extent.index != Some(index.place) {
        // The extent has got another index meanwhile. The reader locates its records again.
        return Ok(BufferRef::empty());
    }
    let entries = decode_blocks(extent.blocks.start(), index.tenancy, blocks).map_err(|_| ReadError::Corrupt)?;
    if entries.len() < index.place.entries as usize {
        return Err(ReadError::Corrupt);
    }
    resources.read_cache.add_index(index.tenancy, entries);
    Ok(BufferRef::empty())
}

/// Reports a damaged stretch, once until it can be read again.
pub fn report_unreadable(now: Monotonic, stretch: &Stretch, error: ReadError, resources: &mut Resources) {
    if !resources.read_cache.note_unreadable(now, stretch) {
        return;
    }
    let Some(partition) = resources.partitions.get(stretch.slot) else { return };
    let Some(extent) = partition.parts().extent(stretch.tenancy) else { return };
    let entries = extent.entries(&resources.read_cache);
    let entry =
        entries.and_then(|entries| entries.get(entries.partition_point(|entry| entry.position < stretch.position)));
    let from = extent.offset_at(entry.map_or(0, |entry| entry.offset));
    // The stretch before it may share the bad block. Without the index, the offset is not known.
    let offsets = Offset(from.0 - 1)..if entry.is_some() { from.plus(1) } else { partition.end() };
    resources.damage.on_failed_read(FailedRead::Extent { slot: stretch.slot, tenancy: stretch.tenancy, offsets });
    resources.events.push(LogEvent::Unreadable { partition: partition.id(), from, error });
}

//! Answers the requests for rolled segments. Each step finds its segment anew, so a copy holds no extent.

use super::chunk_reads::{Chunk, ChunkBytes, ChunkReads};
use super::past_producers::PastProducers;
use crate::api::{LogEvent, LogSlot, ReadError, ReadPlan, ReadTicket, SegmentAnswer, SegmentRequest};
use crate::damage::FailedRead;
use crate::device::device_requests::CopyRead;
use crate::lists::archived_list::{Archived, Section};
use crate::partition::Partition;
use crate::partition::extent::STRETCH_MAX;
use crate::partition::layout::log_bytes::LogBytes;
use crate::partition::producer_state::transactions::with_markers;
use crate::partition::tiered::PlacedSegment;
use crate::read::chunks::{from_memory, on_device};
use crate::read::read_scheduler::ReadScheduler;
use crate::read::wanted_read::{LEFT_TO_APPENDS, Reader};
use crate::resources::Resources;
use arena::BufferRef;
use base::{BLOCK_SIZE, Monotonic, Now, Offset, ProducerId, SortedMap};
use nvme_format::place::PagePlace;
use nvme_plan::Completion;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// A request of 256 KiB needs one chunk, with the rest of its last stretch.
const CHUNK_BYTES_MAX: usize = (256 << 10) + STRETCH_MAX as usize + BLOCK_SIZE;
/// Chunks in flight while a commit is, and otherwise.
const BESIDE_COMMITS: usize = 1;
const ALONE: usize = 8;
/// A shorter batch in the tail is copied together with its neighbours, so that an answer has few buffers.
const SHARED_BYTES_MIN: usize = 8 << 10;
/// A turn begins no further step after so many bytes. A section of a list counts for all of them.
const BYTES_A_TURN: usize = 512 << 10;
const MEMORY_RETRY: Duration = Duration::from_millis(1);
/// What was kept for the next request of a copy is dropped after one or two times this.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// A log, the number of its cuts, and the end of a segment.
type SnapshotKey = (LogSlot, u32, Offset);

#[derive(Default)]
pub struct SegmentReads {
    time_max: Duration,
    jobs: VecDeque<Job>,
    chunks: ChunkReads,
    /// The producers of which further pages will be asked for, with the time of their last use.
    snapshots: SortedMap<SnapshotKey, (Monotonic, PastProducers)>,
    /// These leave the memory in slices.
    retired: Vec<PastProducers>,
    /// What is left of `BYTES_A_TURN`.
    budget: usize,
    /// When a job can go on though no request completes.
    due: Option<Monotonic>,
    sweep_at: Option<Monotonic>,
}

struct Job {
    ticket: ReadTicket,
    slot: LogSlot,
    offsets: Range<Offset>,
    request: SegmentRequest,
    /// The number of the log's cuts at the first step.
    cuts: Option<u32>,
    /// The first bytes of the answer.
    bytes: Vec<ChunkBytes>,
    /// The page that the job has asked for last.
    page: Option<PagePlace>,
    /// The result of the last read of a page or an index. `None` while it is under way.
    input: Option<Result<BufferRef, ReadError>>,
    lacks_memory_since: Option<Monotonic>,
}

/// Why a job has no answer.
enum Halt {
    NextTurn,
    Device,
    Memory,
    Index(ReadPlan),
    Page(PagePlace),
    Failed(ReadError),
}

const GONE: Halt = Halt::Failed(ReadError::Gone);

impl SegmentReads {
    pub fn new(time_max: Duration) -> SegmentReads {
        SegmentReads { time_max, ..SegmentReads::default() }
    }

    pub fn add(&mut self, ticket: ReadTicket, slot: LogSlot, offsets: Range<Offset>, request: SegmentRequest) {
        self.jobs.push_back(Job {
            ticket,
            slot,
            offsets,
            request,
            cuts: None,
            bytes: Vec::new(),
            page: None,
            input: Some(Ok(BufferRef::empty())),
            lacks_memory_since: None,
        });
        self.due = Some(Monotonic::ZERO);
    }

    pub fn on_read(&mut self, read: CopyRead, completion: Completion) {
        self.chunks.on_read(read, completion);
        self.due = Some(Monotonic::ZERO);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.due, self.sweep_at, self.retired.first().map(|_| Monotonic::ZERO)])
    }

    pub fn poll(&mut self, now: Now, reads: &mut ReadScheduler, resources: &mut Resources) {
        while let Some((ticket, result)) = reads.take_for_copy() {
            self.jobs.iter_mut().find(|job| job.ticket == ticket).expect("a job waits for it").input = Some(result);
            self.due = Some(Monotonic::ZERO);
        }
        self.sweep(now.monotonic);
        if self.due.take_if(|due| *due <= now.monotonic).is_none() {
            return;
        }
        self.budget = BYTES_A_TURN;
        self.sweep_at.get_or_insert(now.monotonic + KEPT_FOR);
        for _ in 0..self.jobs.len() {
            let mut job = self.jobs.pop_front().expect("it was counted");
            match self.run(now.monotonic, &mut job, reads, resources) {
                Some(result) => resources.events.push(LogEvent::SegmentRead { ticket: job.ticket, result }),
                None => self.jobs.push_back(job),
            }
        }
    }

    /// Drops what abandoned copies have left.
    fn sweep(&mut self, now: Monotonic) {
        self.retired.pop_if(|past| !past.drop_some());
        if self.sweep_at.take_if(|at| *at <= now).is_some() {
            self.chunks.drop_unfinished();
            let unused = self.snapshots.extract_if(.., |_, (used, _)| now.since(*used) >= KEPT_FOR);
            self.retired.extend(unused.map(|(_, (_, past))| past));
            self.sweep_at = (!self.snapshots.is_empty()).then_some(now + KEPT_FOR);
        }
    }

    /// Does a turn's share of a job. Returns the result at the end.
    fn run(
        &mut self,
        now: Monotonic,
        job: &mut Job,
        reads: &mut ReadScheduler,
        resources: &mut Resources,
    ) -> Option<Result<SegmentAnswer, ReadError>> {
        let mut due = Monotonic::ZERO;
        match self.step(now, job, resources) {
            Ok(answer) => return Some(Ok(answer)),
            Err(Halt::Failed(error)) => return Some(Err(error)),
            Err(Halt::Device) => return None,
            Err(Halt::NextTurn) => {}
            Err(Halt::Memory) => {
                if now.since(*job.lacks_memory_since.get_or_insert(now)) >= self.time_max {
                    return Some(Err(ReadError::NoMemory));
                }
                self.chunks.drop_unfinished();
                due = now + MEMORY_RETRY;
            }
            Err(Halt::Index(plan)) => {
                reads.request(plan, Reader::Copy(job.ticket));
                job.input = None;
            }
            Err(Halt::Page(place)) => {
                reads.request_page(&place, Reader::Copy(job.ticket));
                job.page = Some(place);
                job.input = None;
            }
        }
        self.due = Monotonic::earliest([self.due, Some(due)]);
        None
    }

    fn step(&mut self, now: Monotonic, job: &mut Job, resources: &mut Resources) -> Result<SegmentAnswer, Halt> {
        let failure = job.input.as_ref().ok_or(Halt::Device)?.as_ref().err().copied();
        let log = resources.partitions.get(job.slot).ok_or(GONE)?;
        let (_, cuts) = log.parts().revision();
        let is_local_start = job.offsets == (log.local_start()..log.local_start())
            && matches!(job.request, SegmentRequest::Producers { .. });
        if *job.cuts.get_or_insert(cuts) != cuts || !is_local_start && log.placed_segment(job.offsets.clone()).is_none()
        {
            return Err(GONE);
        }
        if let Some(error) = failure.or(resources.journal.has_failed().then_some(ReadError::Stopped)) {
            return Err(Halt::Failed(error));
        }
        match job.request {
            SegmentRequest::Bytes { position, length } => self.bytes(now, job, position, length, resources),
            _ if std::mem::take(&mut self.budget) == 0 => Err(Halt::NextTurn),
            SegmentRequest::Producers { from, count_max } => self.producers(now, job, log, from, count_max.max(1)),
            SegmentRequest::Aborted { from, count_max } => job.aborted(log, from, count_max.max(1)),
        }
    }

    fn bytes(
        &mut self,
        now: Monotonic,
        job: &mut Job,
        position: u64,
        length: usize,
        resources: &mut Resources,
    ) -> Result<SegmentAnswer, Halt> {
        let mut found: usize = job.bytes.iter().map(ChunkBytes::len).sum();
        while found < length {
            if self.budget == 0 {
                return Err(Halt::NextTurn);
            }
            let bytes = self.next_bytes(now, job, position + found as u64, length - found, resources)?;
            self.budget = self.budget.saturating_sub(bytes.len());
            found += bytes.len();
            job.bytes.push(bytes);
        }
        if !job.bytes.iter().all(ChunkBytes::is_read) {
            return Err(Halt::Device);
        }
        let mut buffers = Vec::new();
        for bytes in &job.bytes {
            if let Err(error) = bytes.add_to(&mut buffers) {
                let partition = resources.partitions.get(job.slot).ok_or(GONE)?.id();
                resources.damage.on_failed_read(FailedRead::From { slot: job.slot, offset: bytes.offset() });
                resources.events.push(LogEvent::Unreadable { partition, from: bytes.offset(), error });
                return Err(Halt::Failed(error));
            }
        }
        Ok(SegmentAnswer::Bytes(buffers))
    }

    /// Finds the first of these bytes in memory, or asks the device for them.
    fn next_bytes(
        &mut self,
        now: Monotonic,
        job: &Job,
        position: u64,
        length: usize,
        resources: &mut Resources,
    ) -> Result<ChunkBytes, Halt> {
        let Resources { partitions, read_cache, memory, requests, journal, .. } = resources;
        let segment = partitions.get(job.slot).and_then(|log| log.placed_segment(job.offsets.clone())).ok_or(GONE)?;
        let wanted = positions_of(&segment, position, length.min(CHUNK_BYTES_MAX)).ok_or(GONE)?;
        let extent = segment.log().extent_at(wanted.start).expect("an extent holds each byte of a segment");
        let tenancy = extent.state().tenancy;
        let within = wanted.start - extent.position();
        let unfinished = self.chunks.take_unfinished(tenancy, within, (wanted.end - wanted.start) as usize);
        if let Some(bytes) =
            unfinished.or_else(|| from_tail(segment.log(), wanted.clone()).map(ChunkBytes::from_memory))
        {
            return Ok(bytes);
        }
        if self.chunks.in_flight() >= if journal.commits().any_in_flight() { BESIDE_COMMITS } else { ALONE } {
            return Err(Halt::Device);
        }
        let len_max = if job.lacks_memory_since.is_some() { STRETCH_MAX as usize } else { CHUNK_BYTES_MAX };
        let found = on_device(extent, wanted, len_max, read_cache);
        let (blocks, layout) = found.ok_or_else(|| Halt::Index(extent.index_read(job.slot)))?;
        let first = ((within as usize - layout.wanted.start) / BLOCK_SIZE) as u32;
        let allocate = |len| memory.allocate_spare(len, LEFT_TO_APPENDS);
        let cached = read_cache.blocks_mut().take(tenancy, first..first + blocks.count(), allocate);
        let chunk = match cached.and_then(|cached| Chunk::from_blocks(&layout, cached)) {
            Some(chunk) => chunk,
            None => {
                let into = memory.allocate_for_copy(blocks.bytes() as usize, LEFT_TO_APPENDS).ok_or(Halt::Memory)?;
                self.chunks.read(tenancy, &blocks, layout, into, now + self.time_max, requests)
            }
        };
        memory.note_use();
        Ok(self.chunks.take_new(tenancy, within, chunk))
    }

    fn producers(
        &mut self,
        now: Monotonic,
        job: &Job,
        log: &Partition,
        from: ProducerId,
        count_max: usize,
    ) -> Result<SegmentAnswer, Halt> {
        let (_, cuts) = log.parts().revision();
        let key = (job.slot, cuts, job.offsets.end);
        let (used, past) = self.snapshots.entry(key).or_insert_with(|| (now, PastProducers::new(job.offsets.end)));
        *used = now;
        if let Some(section) = past.next_section(log)
            && !past.add(log, &job.items_of(section)?)
        {
            return Err(Halt::NextTurn);
        }
        let page = past.page(log, from, count_max);
        if matches!(page, SegmentAnswer::Producers { next: None, .. }) {
            self.retired.extend(self.snapshots.remove(&key).map(|(_, past)| past));
        }
        Ok(page)
    }
}

impl Job {
    fn items_of<'a, T: Archived>(&self, section: &'a Section<T>) -> Result<Cow<'a, [T]>, Halt> {
        match (section.items(), &self.input) {
            (Ok(items), _) => Ok(Cow::Borrowed(items)),
            (Err(place), Some(Ok(bytes))) if self.page.as_ref() == Some(place) => {
                section.decode(bytes).map(Cow::Owned).map_err(|_| Halt::Failed(ReadError::Corrupt))
            }
            (Err(place), _) => Err(Halt::Page(place.clone())),
        }
    }

    /// A page ends with its section of the list, or earlier.
    fn aborted(&self, log: &Partition, from: Offset, count_max: usize) -> Result<SegmentAnswer, Halt> {
        let markers = from.max(self.offsets.start)..self.offsets.end;
        let sections = log.transactions().aborted().sections_from(markers.start);
        let mut sections = sections.take_while(|section| section.keys().first < markers.end);
        let items = sections.next().map(|section| self.items_of(section)).transpose()?.unwrap_or_default();
        let found = with_markers(&items, markers.clone());
        let next = found.get(count_max).map(|range| range.last).or_else(|| Some(sections.next()?.keys().first));
        Ok(SegmentAnswer::Aborted { ranges: found.iter().take(count_max).copied().collect(), next })
    }
}

/// The positions in the log of the first of these bytes of a segment, as far as they lie side by side in one extent.
fn positions_of(segment: &PlacedSegment<'_>, mut position: u64, length: usize) -> Option<Range<u64>> {
    for kept in segment.readable() {
        match position.checked_sub(kept.end - kept.start) {
            Some(rest) => position = rest,
            None => return Some(kept.start + position..kept.end.min(kept.start + position + length as u64)),
        }
    }
    None
}

/// The first of these bytes, if the tail has them.
fn from_tail(log: &LogBytes, positions: Range<u64>) -> Option<BufferRef> {
    let piece = log.tail().at_position(positions.start)?;
    let range = (positions.start - piece.position) as usize..(positions.end.min(piece.end()) - piece.position) as usize;
    let shared = piece.ready().filter(|bytes| bytes.len() >= SHARED_BYTES_MIN).map(|bytes| bytes.slice(range));
    shared.or_else(|| from_memory(log, positions))
}

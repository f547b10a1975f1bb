//! Reads from the device (nvme/README.md rule 14). Reads near the end of a log go before others, and few are in flight
//! while a commit is. Nobody gets bytes whose checksum is wrong.

use crate::api::{IndexRead, LogEvent, LogSlot, ReadError, ReadPlan, ReadTicket, Stretch};
use crate::device::device_requests::{Purpose, READ_BLOCKS};
use crate::journal::COMMIT_MAX;
use crate::resources::Resources;
use arena::{Buffer, BufferRef};
use base::{BLOCK_SIZE, Block, BlockRange, IdMap, Monotonic, Now, Tenancy};
use nvme_format::crc;
use nvme_format::index::decode_blocks;
use nvme_plan::{Class, Completion, DeviceError, Geometry, Operation};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Reads in flight in the whole namespace while a commit is. Each core has its share, but at least one.
const BESIDE_COMMITS: usize = 2;
/// Reads in flight of a core that has no commit in flight, or whose device has `Geometry::reads_beside_commits`.
const ALONE: usize = 16;
/// Distance from the end of a log within which a read is a tail read.
const TAIL_BYTES: u64 = 1 << 20;
/// After this many tail reads, another read goes first, so that it is not delayed for ever.
const TAIL_READS_MAX: u32 = 8;
/// Memory that reads leave to appends.
pub const LEFT_TO_APPENDS: usize = 2 * COMMIT_MAX;
/// Time until the next attempt of a read that found no memory. Nothing tells the store when memory is free again.
const MEMORY_RETRY: Duration = Duration::from_millis(1);
/// Least time between two attempts to read a damaged stretch. Without it, a Java consumer that asked again at once had
/// the device read the same blocks 2,750 times a second.
const DAMAGE_RETRY: Duration = Duration::from_millis(50);

/// Who gets the result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// The owner of the store, by an event.
    Client(ReadTicket),
    /// The truncation of this partition.
    Truncation(LogSlot),
    /// The pass of the cleaner, which needs an index.
    Cleaner,
}

/// Several readers may wait for one read.
#[derive(Default)]
struct WantedRead {
    readers: Vec<Reader>,
    /// The bytes so far, if it takes several requests.
    bytes: Vec<u8>,
    /// The read has failed if it is not complete by then. Known from the first turn on.
    deadline: Option<Monotonic>,
}

/// Reads that the device was not given yet.
#[derive(Default)]
struct Queues {
    tail: VecDeque<ReadPlan>,
    others: VecDeque<ReadPlan>,
    /// Tail reads since the last other read.
    tail_reads: u32,
}

impl Queues {
    fn of(&mut self, class: Class) -> &mut VecDeque<ReadPlan> {
        if class == Class::TailRead { &mut self.tail } else { &mut self.others }
    }

    fn next(&self) -> Option<(Class, ReadPlan)> {
        let tail = self.tail.front().map(|plan| (Class::TailRead, *plan));
        let other = self.others.front().map(|plan| (Class::Backlog, *plan));
        if self.tail_reads < TAIL_READS_MAX { tail.or(other) } else { other.or(tail) }
    }

    fn pop(&mut self, class: Class) {
        self.of(class).pop_front();
        self.tail_reads = if class == Class::TailRead { self.tail_reads + 1 } else { 0 };
    }
}

#[derive(Default)]
pub struct ReadScheduler {
    beside_commits: usize,
    /// Time that a read may take, in a queue and in the device.
    time_max: Duration,
    wanted: IdMap<ReadPlan, WantedRead>,
    /// Reads that were requested since the last turn.
    new: Vec<ReadPlan>,
    queues: Queues,
    /// Damaged stretches, by the time of their next attempt.
    delayed: BTreeSet<(Monotonic, ReadPlan)>,
    in_flight: usize,
    next_ticket: u64,
    /// The next read found no memory, and tries again at this time.
    memory_retry: Option<Monotonic>,
    /// Results for truncations.
    for_truncations: Vec<(LogSlot, Result<BufferRef, ReadError>)>,
    for_cleaner: Option<Result<(), ReadError>>,
}

impl ReadScheduler {
    pub fn new(cores: u16, geometry: &Geometry, time_max: Duration) -> ReadScheduler {
        let share = (BESIDE_COMMITS / usize::from(cores)).max(1);
        let beside_commits = if geometry.reads_beside_commits { ALONE } else { share };
        ReadScheduler { beside_commits, time_max, ..ReadScheduler::default() }
    }

    /// Reads for the owner of the store. `LogEvent::ReadDone` brings the bytes. For an index it brings none, but then
    /// `locate` finds more.
    pub fn read(&mut self, plan: ReadPlan, resources: &mut Resources) -> ReadTicket {
        resources.memory.note_use();
        let ticket = ReadTicket(self.next_ticket);
        self.next_ticket += 1;
        if let ReadPlan::Stretch(stretch) = &plan
            && let Some(bytes) = resources.read_cache.stretch(stretch)
        {
            let result = Ok(bytes.clone());
            resources.events.push(LogEvent::ReadDone { ticket, result });
        } else {
            self.request(plan, Reader::Client(ticket));
        }
        ticket
    }

    /// Requests a read of something that is not in the cache.
    pub fn request(&mut self, plan: ReadPlan, reader: Reader) {
        let wanted = self.wanted.entry(plan).or_default();
        if wanted.readers.is_empty() {
            self.new.push(plan);
        }
        wanted.readers.push(reader);
    }

    /// The next result for a truncation.
    pub fn take_for_truncation(&mut self) -> Option<(LogSlot, Result<BufferRef, ReadError>)> {
        self.for_truncations.pop()
    }

    /// The result of the cleaner's read, if it has ended.
    pub fn take_for_cleaner(&mut self) -> Option<Result<(), ReadError>> {
        self.for_cleaner.take()
    }

    /// Returns whether no read waits to be given to the device, and no result for its reader.
    pub fn is_at_rest(&self) -> bool {
        let Queues { tail, others, .. } = &self.queues;
        self.new.is_empty() && tail.is_empty() && others.is_empty() && self.for_truncations.is_empty()
    }

    /// Gives reads to the device, as far as commits and memory allow.
    pub fn poll(&mut self, now: Now, resources: &mut Resources) {
        let has_failed = resources.journal.has_failed();
        for plan in std::mem::take(&mut self.new) {
            match next_attempt(&plan, resources).filter(|at| *at > now.monotonic) {
                Some(at) => _ = self.delayed.insert((at, plan)),
                None => self.queue(now, plan, resources),
            }
        }
        while let Some((at, plan)) = self.delayed.first().copied()
            && (at <= now.monotonic || has_failed)
        {
            self.delayed.pop_first();
            self.queue(now, plan, resources);
        }
        self.end_late_reads(now, resources);
        let limit = if resources.journal.commits().any_in_flight() { self.beside_commits } else { ALONE };
        while self.in_flight < limit {
            let Some((class, plan)) = self.queues.next() else {
                self.memory_retry = None;
                return;
            };
            let exists = is_extent_there(&plan, resources);
            if has_failed || !exists {
                self.queues.of(class).pop_front();
                self.finish(&plan, Err(if exists { ReadError::Stopped } else { ReadError::Gone }), resources);
            } else if !self.submit(now, class, plan, resources) {
                return;
            }
        }
    }

    fn queue(&mut self, now: Now, plan: ReadPlan, resources: &Resources) {
        self.queues.of(class_of(&plan, resources)).push_back(plan);
        if let Some(wanted) = self.wanted.get_mut(&plan) {
            wanted.deadline = Some(now.monotonic + self.time_max);
        }
    }

    /// Gives the first read of a queue to the device. Returns false if there is no memory. Then it stays the first,
    /// since one complete response is better than the beginnings of many.
    fn submit(&mut self, now: Now, class: Class, plan: ReadPlan, resources: &mut Resources) -> bool {
        let wanted = self.wanted.get(&plan).expect("a queued read is wanted");
        let (done, deadline, whole) = ((wanted.bytes.len() / BLOCK_SIZE) as u32, wanted.deadline, plan.range());
        let start = Block(whole.start.0 + u64::from(done));
        let range = BlockRange::new(start, (whole.count - done).min(READ_BLOCKS));
        let buffer = resources.memory.allocate_for_read(range.bytes() as usize, LEFT_TO_APPENDS);
        let Some(into) = buffer else {
            self.memory_retry = Some(now.monotonic + MEMORY_RETRY);
            return false;
        };
        self.memory_retry = None;
        self.queues.pop(class);
        self.in_flight += 1;
        resources.requests.read(class, deadline, Purpose::Read(plan), range, into);
        true
    }

    /// Ends the reads that were not given to the device in time. Each queue is in the order of the deadlines.
    fn end_late_reads(&mut self, now: Now, resources: &mut Resources) {
        let error = match self.memory_retry {
            Some(_) => ReadError::NoMemory,
            None => ReadError::Device(DeviceError::TimedOut),
        };
        for class in [Class::TailRead, Class::Backlog] {
            while let Some(plan) = self.queues.of(class).front().copied() {
                let deadline = self.wanted.get(&plan).and_then(|wanted| wanted.deadline);
                if deadline.is_none_or(|deadline| now.monotonic < deadline) {
                    break;
                }
                self.queues.of(class).pop_front();
                self.finish(&plan, Err(error), resources);
            }
        }
    }

    fn finish(&mut self, plan: &ReadPlan, result: Result<BufferRef, ReadError>, resources: &mut Resources) {
        for reader in self.wanted.remove(plan).unwrap_or_default().readers {
            let result = result.clone();
            match reader {
                Reader::Client(ticket) => resources.events.push(LogEvent::ReadDone { ticket, result }),
                Reader::Truncation(slot) => self.for_truncations.push((slot, result)),
                Reader::Cleaner => self.for_cleaner = Some(result.map(drop)),
            }
        }
    }

    /// A part of a read is complete.
    pub fn on_read(&mut self, now: Now, plan: ReadPlan, completion: Completion, resources: &mut Resources) {
        self.in_flight -= 1;
        let verified = match (completion.result, completion.operation) {
            (Err(error), _) => Err(ReadError::Device(error)),
            (Ok(()), Some(Operation::Read { into, .. })) => match &plan {
                ReadPlan::Stretch(stretch) => take_stretch(stretch, into, resources),
                ReadPlan::Index(index) => {
                    let wanted = self.wanted.get_mut(&plan).expect("a read in flight is wanted");
                    wanted.bytes.extend_from_slice(&into);
                    if (wanted.bytes.len() as u64) < plan.range().bytes() {
                        self.queues.of(class_of(&plan, resources)).push_front(plan);
                        return;
                    }
                    take_index(index, &std::mem::take(&mut wanted.bytes), resources)
                }
            },
            (Ok(()), _) => Err(ReadError::Device(DeviceError::Gone)),
        };
        if let (ReadPlan::Stretch(stretch), Err(error @ (ReadError::Device(_) | ReadError::Corrupt))) =
            (&plan, &verified)
            && *error != ReadError::Device(DeviceError::Gone)
            && resources.read_cache.note_unreadable(now.monotonic, stretch)
        {
            report_unreadable(stretch, *error, resources);
        }
        self.finish(&plan, verified, resources);
    }

    /// When `poll` has something to do though no request completes. A read that found no memory waits for the end of
    /// another, if there is one in flight.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let delayed = self.delayed.first().map(|(at, _)| *at);
        self.memory_retry.filter(|_| self.in_flight == 0).into_iter().chain(delayed).min()
    }
}

fn class_of(plan: &ReadPlan, resources: &Resources) -> Class {
    let Some(partition) = resources.partitions.get(plan.slot()) else { return Class::Backlog };
    let end = partition.bytes().extent(plan.tenancy()).map(|extent| match plan {
        ReadPlan::Stretch(stretch) => extent.position() + u64::from(stretch.position) + u64::from(stretch.length),
        ReadPlan::Index(_) => extent.end(),
    });
    let is_tail = end.is_some_and(|end| end + TAIL_BYTES >= partition.bytes().end());
    if is_tail { Class::TailRead } else { Class::Backlog }
}

/// Returns whether the extent still holds the bytes. It does until it leaves the quarantine.
fn is_extent_there(plan: &ReadPlan, resources: &Resources) -> bool {
    is_searchable(plan.slot(), plan.tenancy(), resources) || resources.shards.is_quarantined(plan.tenancy())
}

/// Returns whether readers can find bytes in the extent.
fn is_searchable(slot: LogSlot, tenancy: Tenancy, resources: &Resources) -> bool {
    resources.partitions.get(slot).is_some_and(|partition| partition.parts().extent(tenancy).is_some())
        || resources.replaced.contains(tenancy)
}

/// When a stretch whose last read has failed may be read again.
fn next_attempt(plan: &ReadPlan, resources: &Resources) -> Option<Monotonic> {
    let ReadPlan::Stretch(stretch) = plan else { return None };
    Some(resources.read_cache.failed_at(stretch.tenancy, stretch.position)? + DAMAGE_RETRY)
}

fn take_stretch(stretch: &Stretch, into: Buffer, resources: &mut Resources) -> Result<BufferRef, ReadError> {
    let skip = stretch.position as usize % BLOCK_SIZE;
    let bytes = into.freeze().slice(skip..skip + stretch.len());
    if crc::append_bytes(stretch.seed, &bytes) != stretch.crc {
        return Err(ReadError::Corrupt);
    }
    resources.read_cache.add_stretch(stretch, bytes.clone());
    Ok(bytes)
}

fn take_index(index: &IndexRead, blocks: &[u8], resources: &mut Resources) -> Result<BufferRef, ReadError> {
    let entries = decode_blocks(index.extent.start, index.tenancy, blocks).map_err(|_| ReadError::Corrupt)?;
    if entries.len() < index.entries as usize {
        return Err(ReadError::Corrupt);
    }
    if !is_searchable(index.slot, index.tenancy, resources) {
        return Err(ReadError::Gone);
    }
    resources.read_cache.add_index(index.tenancy, entries);
    Ok(BufferRef::empty())
}

/// Reports a damaged stretch, once until it can be read again.
fn report_unreadable(stretch: &Stretch, error: ReadError, resources: &mut Resources) {
    let Some(partition) = resources.partitions.get(stretch.slot) else { return };
    let Some(extent) = partition.parts().extent(stretch.tenancy) else { return };
    let entries = extent.entries(&resources.read_cache);
    let entry =
        entries.and_then(|entries| entries.get(entries.partition_point(|entry| entry.position < stretch.position)));
    let from = extent.offset_at(entry.map_or(0, |entry| entry.offset));
    resources.events.push(LogEvent::Unreadable { partition: partition.id(), from, error });
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{SlotToken, Tenancy};
    use nvme_format::{ExtentAddress, ExtentOrder};

    #[test]
    fn tail_reads_go_first_but_others_are_not_delayed_for_ever() {
        let plan = |tenancy| {
            let extent = ExtentAddress { start: Block(0), order: ExtentOrder::SMALLEST };
            ReadPlan::Index(IndexRead {
                slot: LogSlot(SlotToken::from_bits(0)),
                extent,
                tenancy: Tenancy(tenancy),
                block: 0,
                entries: 1,
            })
        };
        let mut queues = Queues::default();
        (0..12).for_each(|number| queues.tail.push_back(plan(number)));
        (0..2).for_each(|number| queues.others.push_back(plan(number)));
        let order = std::iter::from_fn(|| {
            let (class, _) = queues.next()?;
            queues.pop(class);
            Some(if class == Class::TailRead { 't' } else { 'o' })
        });
        assert_eq!(order.collect::<String>(), "ttttttttotttto");
    }
}

//! Gives reads to the device (nvme/README.md rule 14). Reads near the end of a log go before others, and few are in
//! flight while a commit is. Consecutive stretches share a request, because they share blocks.

use super::read_ahead::{ReadAhead, ReadLimits, ResponseBytes, long_read_blocks};
use super::wanted_read::{LEFT_TO_APPENDS, Outcome, Reader, WantedRead, cached_stretch, extent_blocks};
use super::wanted_read::{numbers_of, report_unreadable, take_stretch};
use crate::api::{IndexRead, LogEvent, LogSlot, ReadError, ReadPlan, ReadTicket, Stretch};
use crate::damage::FailedRead;
use crate::device::device_requests::{BlockSpan, Purpose, READ_BLOCKS, ReadTarget};
use crate::resources::Resources;
use arena::BufferRef;
use base::{BLOCK_SIZE, BlockRange, IdMap, Monotonic, Now, Offset, SortedSet};
use nvme_format::place::PagePlace;
use nvme_plan::{Class, Completion, DeviceError, Geometry, Operation};
use std::collections::VecDeque;
use std::time::Duration;

/// Reads in flight in the whole namespace while a commit is. Each core has its share, but at least one.
const BESIDE_COMMITS: usize = 2;
/// Reads in flight of a core that has no commit in flight, or whose device has `Geometry::reads_beside_commits`.
const ALONE: usize = 16;
/// For so long after a commit, the core reads ahead as if the next one were in flight.
const NEXT_COMMIT_WITHIN: Duration = Duration::from_millis(100);
/// Distance from the end of a log within which a read is a tail read.
const TAIL_BYTES: u64 = 1 << 20;
/// After this many tail reads, another read goes first, so that it is not delayed for ever.
const TAIL_READS_MAX: u32 = 8;
/// Time until the next attempt of a read that found no memory. Nothing tells the store when memory is free again.
const MEMORY_RETRY: Duration = Duration::from_millis(1);
/// Least time between two attempts to read a damaged stretch. Without it, a Java consumer that asked again at once had
/// the device read the same blocks 2,750 times a second.
const DAMAGE_RETRY: Duration = Duration::from_millis(50);

/// Reads that the device was not given yet.
#[derive(Default)]
struct Queues {
    tail: VecDeque<ReadTarget>,
    others: VecDeque<ReadTarget>,
    /// Tail reads since the last other read.
    tail_reads: u32,
}

impl Queues {
    fn of(&mut self, class: Class) -> &mut VecDeque<ReadTarget> {
        if class == Class::TailRead { &mut self.tail } else { &mut self.others }
    }

    fn next(&self) -> Option<(Class, ReadTarget)> {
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
    wanted: IdMap<ReadTarget, WantedRead>,
    /// Reads that were requested since the last turn.
    new: Vec<ReadTarget>,
    queues: Queues,
    /// Damaged stretches, by the time of their next attempt.
    delayed: SortedSet<(Monotonic, ReadTarget)>,
    in_flight: usize,
    ahead: ReadAhead,
    /// Stretches that wait for blocks which are being read ahead.
    parked: Vec<Stretch>,
    next_ticket: u64,
    /// The next read found no memory, and tries again at this time.
    memory_retry: Option<Monotonic>,
    /// Results for truncations.
    for_truncations: Vec<(LogSlot, Result<BufferRef, ReadError>)>,
    for_cleaner: Option<Result<BufferRef, ReadError>>,
    for_copies: Vec<(ReadTicket, Result<BufferRef, ReadError>)>,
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
        let ticket = self.new_ticket();
        if let ReadPlan::Stretch(stretch) = &plan
            && let Some(bytes) = cached_stretch(stretch, resources)
        {
            resources.events.push(LogEvent::ReadDone { ticket, result: Ok(bytes) });
        } else {
            self.request(plan, Reader::Client(ticket));
        }
        ticket
    }

    pub fn new_ticket(&mut self) -> ReadTicket {
        self.next_ticket += 1;
        ReadTicket(self.next_ticket - 1)
    }

    /// A response has these records, and some of them are not in the tail of their log.
    pub fn read_ahead(&mut self, now: Now, slot: LogSlot, bytes: ResponseBytes, resources: &Resources) {
        self.ahead.on_response(now.monotonic, slot, bytes, resources);
    }

    /// Blocks were read ahead. The stretches that waited for them go on.
    pub fn on_read_ahead(&mut self, now: Now, span: BlockSpan, completion: Completion, resources: &mut Resources) {
        self.ahead.on_read(now.monotonic, span, completion, resources);
        for stretch in std::mem::take(&mut self.parked) {
            let target = ReadTarget::Plan(ReadPlan::Stretch(stretch));
            if self.ahead.is_reading(&stretch) {
                self.parked.push(stretch);
            } else if let Some(bytes) = cached_stretch(&stretch, resources) {
                self.finish(&target, Ok(bytes), resources);
            } else {
                self.new.push(target);
            }
        }
    }

    /// Requests a read of something that is not in the cache.
    pub fn request(&mut self, plan: ReadPlan, reader: Reader) {
        self.want(ReadTarget::Plan(plan), reader);
    }

    /// Requests a read of a page of a checkpoint. The reader gets its bytes.
    pub fn request_page(&mut self, place: &PagePlace, reader: Reader) {
        self.want(ReadTarget::Page(place.copies[0].blocks.start()), reader).set_page(place);
    }

    fn want(&mut self, target: ReadTarget, reader: Reader) -> &mut WantedRead {
        let wanted = self.wanted.entry(target).or_default();
        if wanted.add_reader(reader) {
            self.new.push(target);
        }
        wanted
    }

    /// The next result for a truncation.
    pub fn take_for_truncation(&mut self) -> Option<(LogSlot, Result<BufferRef, ReadError>)> {
        self.for_truncations.pop()
    }

    /// The result of the cleaner's read, if it has ended.
    pub fn take_for_cleaner(&mut self) -> Option<Result<BufferRef, ReadError>> {
        self.for_cleaner.take()
    }

    /// The next result for a read of a rolled segment.
    pub fn take_for_copy(&mut self) -> Option<(ReadTicket, Result<BufferRef, ReadError>)> {
        self.for_copies.pop()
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
        while self.in_flight + self.ahead.in_flight() < limit {
            let Some((class, plan)) = self.queues.next() else {
                self.memory_retry = None;
                if self.ahead.has_wishes() && !resources.journal.has_ended() {
                    self.submit_ahead(now, resources);
                }
                return;
            };
            let next = self.wanted.get_mut(&plan).expect("a queued read is wanted").next_blocks(&plan, resources);
            match next.and_then(|range| if has_failed { Err(Err(ReadError::Stopped)) } else { Ok(range) }) {
                Ok(range) if self.submit(now, class, range, resources) => {}
                Ok(_) => return,
                Err(result) => {
                    self.queues.of(class).pop_front();
                    self.finish(&plan, result, resources);
                }
            }
        }
    }

    /// A commit cannot overtake the reads that the device has. So the queue is deep only where none is expected.
    fn submit_ahead(&mut self, now: Now, resources: &mut Resources) {
        let commits = resources.journal.commits();
        let expects_commit = !commits.is_idle() || now.monotonic < commits.last_activity() + NEXT_COMMIT_WITHIN;
        let (depth, blocks) = if expects_commit {
            (self.beside_commits, READ_BLOCKS)
        } else if resources.requests.is_drive_busy(now) {
            (ALONE, READ_BLOCKS)
        } else {
            (ALONE, long_read_blocks(ALONE, resources.read_cache.blocks()))
        };
        // In a deep queue, one place stays free for a reader that cannot wait.
        let depth = depth.min(ALONE - 1).saturating_sub(self.in_flight);
        let limits = ReadLimits { blocks, deadline: now.monotonic + self.time_max };
        self.ahead.submit(now.monotonic, depth, limits, resources);
    }

    fn queue(&mut self, now: Now, plan: ReadTarget, resources: &Resources) {
        if let ReadTarget::Plan(ReadPlan::Stretch(stretch)) = plan {
            if self.ahead.is_reading(&stretch) {
                return self.parked.push(stretch);
            }
            self.ahead.on_overtaken(&stretch);
        }
        self.queues.of(class_of(&plan, resources)).push_back(plan);
        if let Some(wanted) = self.wanted.get_mut(&plan) {
            wanted.set_deadline(now.monotonic + self.time_max);
        }
    }

    /// Gives the first read of a queue to the device. Returns false if there is no memory. Then it stays the first,
    /// since one complete response is better than the beginnings of many.
    fn submit(&mut self, now: Now, class: Class, first: BlockRange, resources: &mut Resources) -> bool {
        let target = *self.queues.of(class).front().expect("the read is the first of its queue");
        let (range, followers) = self.with_followers(class, first, resources);
        let buffer = resources.memory.allocate_for_read(range.bytes() as usize, LEFT_TO_APPENDS);
        let Some(into) = buffer else {
            self.memory_retry = Some(now.monotonic + MEMORY_RETRY);
            // There may be memory for a shorter request.
            self.wanted.get_mut(&target).expect("a queued read is wanted").keep_alone();
            return false;
        };
        self.memory_retry = None;
        self.queues.pop(class);
        self.queues.of(class).drain(..followers.len());
        self.in_flight += 1;
        let wanted = self.wanted.get_mut(&target).expect("a queued read is wanted");
        wanted.set_followers(followers);
        resources.requests.read(class, wanted.deadline(), Purpose::Read(target), range, into);
        true
    }

    /// Returns the blocks of the first read of a queue and of the stretches that follow it, in the queue and on the device.
    /// Also returns these stretches.
    fn with_followers(&mut self, class: Class, first: BlockRange, resources: &Resources) -> (BlockRange, Vec<Stretch>) {
        let may_join = |target: &ReadTarget| match (target, &self.wanted[target]) {
            (ReadTarget::Plan(ReadPlan::Stretch(stretch)), wanted) if wanted.may_share_request() => Some(*stretch),
            _ => None,
        };
        let mut stretches = self.queues.of(class).iter().map_while(may_join);
        let (mut range, mut followers) = (first, Vec::new());
        let Some(mut last) = stretches.next() else { return (range, followers) };
        let start = numbers_of(last.bytes()).start;
        let blocks = extent_blocks(last.slot, last.tenancy, resources).expect("the read has found its blocks");
        let contiguous = blocks.range_at(start, READ_BLOCKS.min(resources.requests.transfer_max()));
        for next in stretches {
            let count = numbers_of(next.bytes()).end.saturating_sub(start);
            if next.tenancy != last.tenancy || next.bytes().start != last.bytes().end || count > contiguous.count {
                break;
            }
            range.count = count;
            followers.push(next);
            last = next;
        }
        (range, followers)
    }

    /// Ends the reads that were not given to the device in time. Each queue is in the order of the deadlines.
    fn end_late_reads(&mut self, now: Now, resources: &mut Resources) {
        let error = match self.memory_retry {
            Some(_) => ReadError::NoMemory,
            None => ReadError::Device(DeviceError::TimedOut),
        };
        for class in [Class::TailRead, Class::Backlog] {
            while let Some(plan) = self.queues.of(class).front().copied() {
                let deadline = self.wanted.get(&plan).and_then(WantedRead::deadline);
                if deadline.is_none_or(|deadline| now.monotonic < deadline) {
                    break;
                }
                self.queues.of(class).pop_front();
                self.finish(&plan, Err(error), resources);
            }
        }
    }

    fn finish(&mut self, plan: &ReadTarget, result: Result<BufferRef, ReadError>, resources: &mut Resources) {
        for reader in self.wanted.remove(plan).unwrap_or_default().into_readers() {
            let result = result.clone();
            match reader {
                Reader::Client(ticket) => resources.events.push(LogEvent::ReadDone { ticket, result }),
                Reader::Truncation(slot) => self.for_truncations.push((slot, result)),
                Reader::Copy(ticket) => self.for_copies.push((ticket, result)),
                Reader::Cleaner => self.for_cleaner = Some(result),
            }
        }
    }

    /// A request is complete.
    pub fn on_read(&mut self, now: Now, target: ReadTarget, completion: Completion, resources: &mut Resources) {
        self.in_flight -= 1;
        let read = match (completion.result, completion.operation) {
            (Ok(()), Some(Operation::Read { into, .. })) => Ok(into.freeze()),
            (result, _) => Err(result.err().unwrap_or(DeviceError::Gone)),
        };
        let wanted = self.wanted.get_mut(&target).expect("a read in flight is wanted");
        let followers = wanted.take_followers();
        let (ReadTarget::Plan(ReadPlan::Stretch(first)), false) = (target, followers.is_empty()) else {
            let outcome = wanted.on_read(&target, read, resources);
            return self.go_on(now, target, outcome, resources);
        };
        let start = numbers_of(first.bytes()).start;
        for stretch in std::iter::once(first).chain(followers) {
            let target = ReadTarget::Plan(ReadPlan::Stretch(stretch));
            let skipped = (numbers_of(stretch.bytes()).start - start) as usize * BLOCK_SIZE;
            let outcome =
                read.as_ref().ok().map(|all| take_stretch(&stretch, &all.slice(skipped..all.len()), resources));
            self.wanted.get_mut(&target).expect("a read in flight is wanted").keep_alone();
            self.go_on(now, target, outcome, resources);
        }
    }

    fn go_on(&mut self, now: Now, target: ReadTarget, outcome: Outcome, resources: &mut Resources) {
        let Some(result) = outcome else { return self.queues.of(class_of(&target, resources)).push_front(target) };
        match (target, result.as_ref().err().filter(|error| error.may_be_damage())) {
            (ReadTarget::Plan(ReadPlan::Stretch(stretch)), Some(error)) => {
                report_unreadable(now.monotonic, &stretch, *error, resources);
            }
            (ReadTarget::Plan(ReadPlan::Index(IndexRead { slot, tenancy, .. })), Some(_)) => {
                let offsets = Offset::ZERO..Offset::ZERO;
                resources.damage.on_failed_read(FailedRead::Extent { slot, tenancy, offsets });
            }
            _ => {}
        }
        self.finish(&target, result, resources);
    }

    /// When `poll` has something to do though no request completes. A read that found no memory waits for the end of
    /// another, if there is one in flight.
    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let delayed = self.delayed.first().map(|(at, _)| *at);
        self.memory_retry.filter(|_| self.in_flight + self.ahead.in_flight() == 0).into_iter().chain(delayed).min()
    }
}

fn class_of(target: &ReadTarget, resources: &Resources) -> Class {
    let (slot, tenancy, end) = match target {
        ReadTarget::Plan(ReadPlan::Stretch(stretch)) => (stretch.slot, stretch.tenancy, Some(stretch.bytes().end)),
        ReadTarget::Plan(ReadPlan::Index(index)) => (index.slot, index.tenancy, None),
        ReadTarget::Plan(ReadPlan::Aborted(_)) | ReadTarget::Page(_) => return Class::Backlog,
    };
    let Some(log) = resources.partitions.get(slot).map(|partition| partition.bytes()) else { return Class::Backlog };
    let end = log.extent(tenancy).map(|extent| end.map_or(extent.end(), |end| extent.position() + end));
    if end.is_some_and(|end| end + TAIL_BYTES >= log.end()) { Class::TailRead } else { Class::Backlog }
}

/// When a stretch whose last read has failed may be read again.
fn next_attempt(target: &ReadTarget, resources: &Resources) -> Option<Monotonic> {
    let ReadTarget::Plan(ReadPlan::Stretch(stretch)) = target else { return None };
    Some(resources.read_cache.failed_at(stretch.tenancy, stretch.position)? + DAMAGE_RETRY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tail_reads_go_first_but_others_are_not_delayed_for_ever() {
        let plan = |number| ReadTarget::Page(base::Block(number));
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

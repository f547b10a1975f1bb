//! The state of a simulated device. Each operation takes effect at one time and completes at a later one. Both are
//! chosen when it is submitted. So the order of two overlapping writes does not follow from the order of their
//! completions.

use super::faults::{FaultPlan, InjectedFault};
use super::options::{Overlap, SimOptions};
use crate::cache::Cache;
use crate::check::{EIO, check, range_of, writes};
use crate::medium::{Contents, Medium, written};
use base::{Block, BlockRange, Monotonic, Now, Random, SortedSet};
use nvme_plan::{Completion, DeviceError, DeviceRequest, Geometry, Operation, Promise, Token};
use std::time::Duration;

pub(super) type QueueId = u64;

/// What happens to an operation.
#[derive(Clone, Copy)]
enum Fate {
    Normal,
    Fails(DeviceError),
    /// For `Promise::Flushed`: the write is carried out, and its flush fails.
    Unflushed,
    Dropped,
    Misdirected(Block),
}

struct Operating {
    id: u64,
    /// `None` if the process has ended. The device still carries out the operation.
    queue: Option<QueueId>,
    token: Token,
    deadline: Option<Monotonic>,
    operation: Operation,
    fate: Fate,
    effect_at: Monotonic,
    complete_at: Monotonic,
    applied: bool,
    /// A write with `Promise::Flushed` is in the cache, and its flush is under way.
    flushing: bool,
    /// The operation was reported as timed out, so its completion is not reported.
    abandoned: bool,
    /// For a flush: number of completions that had been returned when it was submitted.
    covers: u64,
}

/// An effect after the completion of an operation.
enum Late {
    Rewrite { start: Block, contents: Vec<Contents>, operation: u64 },
    Deallocate { range: BlockRange, trim: u64, completed_before: Option<u64> },
}

struct LateEffect {
    at: Monotonic,
    late: Late,
}

pub(super) struct State {
    options: SimOptions,
    geometry: Geometry,
    faults: FaultPlan,
    injected: Vec<InjectedFault>,
    cache: Cache,
    gone: bool,
    random: Random,
    operating: Vec<Operating>,
    late: Vec<LateEffect>,
    next_operation: u64,
    next_queue: QueueId,
    reported: u64,
    /// Queues whose next flush fails because a flush of another queue failed. The kernel reports a failed write once
    /// per open file, and each queue has its own.
    untold: SortedSet<QueueId>,
    /// Number of power losses. Queues from before a loss are dead.
    power: u64,
    /// When `SimOptions::one_queue` has transferred all requests so far.
    queue_free_at: Monotonic,
}

impl State {
    pub(super) fn new(options: SimOptions, medium: Medium, random: Random) -> State {
        let geometry = Geometry {
            volatile_write_cache: options.volatile_write_cache,
            durable_writes: options.durable_writes,
            trims: options.trims,
            grows: options.grows,
            transfer_max: options.transfer_max,
            in_flight_max: options.in_flight_max,
            large_folios: options.one_queue.is_none(),
            page_cache: options.one_queue.is_none(),
            reads_beside_commits: options.one_queue.is_some(),
            ..Geometry::of_file(medium.blocks())
        };
        State {
            cache: Cache::new(medium, options.volatile_write_cache),
            options,
            geometry,
            faults: FaultPlan::none(),
            injected: Vec::new(),
            gone: false,
            random,
            operating: Vec::new(),
            late: Vec::new(),
            next_operation: 0,
            next_queue: 0,
            reported: 0,
            untold: SortedSet::new(),
            power: 0,
            queue_free_at: Monotonic::ZERO,
        }
    }

    pub(super) fn geometry(&self) -> &Geometry {
        &self.geometry
    }

    pub(super) fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Returns the faults that happened so far.
    pub(super) fn injected(&self) -> &[InjectedFault] {
        &self.injected
    }

    /// Returns how many times the power was lost. Queues from before a loss are dead.
    pub(super) fn power(&self) -> u64 {
        self.power
    }

    pub(super) fn set_faults(&mut self, faults: FaultPlan) {
        self.faults = faults;
    }

    pub(super) fn set_gone(&mut self, gone: bool) {
        self.gone = gone;
    }

    pub(super) fn flip_bit(&mut self, range: BlockRange, random: &mut Random) -> Option<Block> {
        let block = self.cache.flip_bit(range, random)?;
        self.injected.push(InjectedFault::BitFlip(block));
        Some(block)
    }

    pub(super) fn new_queue(&mut self) -> QueueId {
        self.next_queue += 1;
        self.next_queue
    }

    /// Returns the number of requests in the queue, including those that timed out and whose buffers are still in use.
    fn held(&self, queue: QueueId) -> usize {
        self.operating.iter().filter(|o| o.queue == Some(queue)).count()
    }

    pub(super) fn unreported(&self, queue: QueueId) -> usize {
        self.operating.iter().filter(|o| o.queue == Some(queue) && !o.abandoned).count()
    }

    pub(super) fn submit(&mut self, queue: QueueId, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        if self.held(queue) >= self.geometry.in_flight_max {
            return Err(request);
        }
        self.advance(now.monotonic);
        let checked = check(&request.operation, &self.geometry);
        self.assert_disjoint(&request.operation);
        let cached = matches!(request.operation, Operation::Write { promise, .. } if promise.is_cached());
        let fate = match checked {
            Err(error) => Fate::Fails(error),
            Ok(()) => self.draw_fate(&request.operation),
        };
        let refused = checked.is_err() || self.gone;
        let delay = if refused || cached { Duration::ZERO } else { self.draw_delay(&request.operation) };
        // The flush of a write begins when the write is complete.
        let flush =
            if flushes(&request.operation) && !refused { self.draw_delay(&Operation::Flush) } else { Duration::ZERO };
        let delay = delay + self.time_in_queue(now.monotonic, &request.operation);
        let effect = match request.operation {
            // A flush takes effect at the latest possible moment. Until then, a power loss takes everything that the
            // flush should save.
            Operation::Flush => delay,
            _ => Duration::from_nanos(self.random.below(delay.as_nanos() as u64 + 1)),
        };
        self.next_operation += 1;
        self.operating.push(Operating {
            id: self.next_operation,
            queue: Some(queue),
            token: request.token,
            deadline: request.deadline,
            operation: request.operation,
            fate,
            effect_at: now.monotonic + effect,
            complete_at: now.monotonic + delay + flush,
            applied: false,
            flushing: false,
            abandoned: false,
            covers: self.reported,
        });
        if cached {
            // A cached write is complete when `submit` returns.
            self.advance(now.monotonic);
        }
        Ok(())
    }

    fn assert_disjoint(&self, operation: &Operation) {
        if self.options.overlap == Overlap::Allowed || !writes(operation) {
            return;
        }
        let range = range_of(operation).expect("a write has a range");
        // A commit that timed out is overwritten, although the device may still write it. The last one of the two may
        // win.
        for other in self.operating.iter().filter(|o| writes(&o.operation) && !o.abandoned) {
            let in_flight = match &other.operation {
                // Its padding was written when it was submitted.
                Operation::Write { range, .. } => *range,
                operation => range_of(operation).expect("a write has a range"),
            };
            assert!(!range.overlaps(in_flight), "a write to {range} while {in_flight} is in flight");
        }
    }

    fn draw_fate(&mut self, operation: &Operation) -> Fate {
        let (faults, random) = (&self.faults, &mut self.random);
        if !self.gone && faults.disappears.strikes(random) {
            self.gone = true;
            self.injected.push(InjectedFault::Disappeared);
        }
        if self.gone {
            return Fate::Fails(DeviceError::Gone);
        }
        let (fault, error) = match operation {
            Operation::Read { range, .. }
                if faults.read_error.strikes(random)
                    || faults.bad_blocks.iter().any(|block| range.overlaps(BlockRange::new(*block, 1))) =>
            {
                (InjectedFault::ReadError(*range), DeviceError::Errno(EIO))
            }
            Operation::Flush if faults.flush_error.strikes(random) => {
                (InjectedFault::FlushError, DeviceError::Errno(EIO))
            }
            Operation::Trim { .. } if faults.trim_error.strikes(random) => {
                (InjectedFault::TrimError, DeviceError::Errno(EIO))
            }
            Operation::Grow { .. } if faults.growth_refused.strikes(random) => {
                (InjectedFault::GrowthRefused, DeviceError::NoSpace)
            }
            Operation::Write { .. } | Operation::WriteZeroes { .. } => {
                let range = range_of(operation).expect("a write has a range");
                return self.draw_write_fate(range, flushes(operation));
            }
            _ => return Fate::Normal,
        };
        self.injected.push(fault);
        Fate::Fails(error)
    }

    fn draw_write_fate(&mut self, range: BlockRange, is_flushed: bool) -> Fate {
        let (faults, random) = (&self.faults, &mut self.random);
        if faults.write_error.strikes(random) {
            self.injected.push(InjectedFault::WriteError(range));
            Fate::Fails(DeviceError::Errno(EIO))
        } else if faults.dropped_write.strikes(random) {
            self.injected.push(InjectedFault::DroppedWrite(range));
            Fate::Dropped
        } else if faults.misdirected_write.strikes(random) {
            let start = Block(random.below(self.geometry.blocks - u64::from(range.count) + 1));
            let landed = BlockRange::new(start, range.count);
            self.injected.push(InjectedFault::MisdirectedWrite { meant: range, landed });
            Fate::Misdirected(start)
        } else if is_flushed && faults.flush_error.strikes(random) {
            self.injected.push(InjectedFault::FlushError);
            Fate::Unflushed
        } else {
            Fate::Normal
        }
    }

    fn time_in_queue(&mut self, now: Monotonic, operation: &Operation) -> Duration {
        let Some(queue) = self.options.one_queue else { return Duration::ZERO };
        let transfer = match operation {
            Operation::Read { range, .. } | Operation::Write { range, .. } => {
                Duration::from_nanos(range.bytes() * 1_000_000_000 / queue.bytes_per_second)
            }
            Operation::Trim { .. } => queue.trim,
            _ => Duration::ZERO,
        };
        self.queue_free_at = self.queue_free_at.max(now) + transfer;
        self.queue_free_at.since(now)
    }

    fn draw_delay(&mut self, operation: &Operation) -> Duration {
        let latency = &self.options.latency;
        let base = match operation {
            Operation::Read { .. } => latency.read,
            Operation::Flush => latency.flush,
            _ => latency.write,
        };
        let jitter = Duration::from_nanos(self.random.below(latency.jitter.as_nanos() as u64 + 1));
        let stall = if self.faults.stall.strikes(&mut self.random) {
            self.injected.push(InjectedFault::Stall);
            self.faults.stall_for
        } else if matches!(operation, Operation::Trim { .. }) && self.faults.late_trim.strikes(&mut self.random) {
            self.injected.push(InjectedFault::LateTrim);
            self.faults.trim_late_by
        } else {
            Duration::ZERO
        };
        base + jitter + stall
    }

    /// Carries out all operations and late effects that are due, in the order of their times.
    pub(super) fn advance(&mut self, now: Monotonic) {
        loop {
            let waiting = self.operating.iter().enumerate().filter(|(_, o)| !o.applied && o.effect_at <= now);
            let operation = waiting.min_by_key(|(_, o)| (o.effect_at, o.id)).map(|(index, o)| (o.effect_at, index));
            let waiting = self.late.iter().enumerate().filter(|(_, late)| late.at <= now);
            let late = waiting.min_by_key(|(_, late)| late.at).map(|(index, late)| (late.at, index));
            match (operation, late) {
                (None, None) => break,
                (Some((at, index)), other) if other.is_none_or(|(late_at, _)| at <= late_at) => self.apply(index),
                (_, Some((_, index))) => {
                    let effect = self.late.remove(index);
                    self.apply_late(effect.late);
                }
                (Some(_), None) => unreachable!("an operation without a late effect before it was applied above"),
            }
        }
        // Operations that nobody waits for end when they complete.
        let has_ended = |o: &Operating| (o.queue.is_none() || o.abandoned) && o.applied && o.complete_at <= now;
        while let Some(index) = self.operating.iter().position(has_ended) {
            let ended = self.operating.remove(index);
            self.note_trim_completed(ended.id);
        }
    }

    fn apply(&mut self, index: usize) {
        self.operating[index].applied = true;
        let (id, fate) = (self.operating[index].id, self.operating[index].fate);
        if let Operation::Read { range, .. } = self.operating[index].operation
            && matches!(fate, Fate::Normal)
            && self.faults.bit_rot.strikes(&mut self.random)
            && let Some(block) = self.cache.flip_bit(range, &mut self.random)
        {
            self.injected.push(InjectedFault::BitFlip(block));
        }
        let Operating { complete_at, flushing, .. } = self.operating[index];
        match &mut self.operating[index].operation {
            Operation::Read { range, into } => {
                if matches!(fate, Fate::Normal) {
                    self.cache.read(*range, into);
                }
            }
            Operation::Write { .. } if flushing => self.apply_flush(index, Some(id)),
            Operation::Write { promise: Promise::Flushed, .. } if !matches!(fate, Fate::Fails(_)) => {
                self.apply_write(index);
                // As for any flush, the latest possible moment.
                let written = &mut self.operating[index];
                (written.applied, written.flushing, written.effect_at) = (false, true, complete_at);
            }
            Operation::Write { .. } | Operation::WriteZeroes { .. } => self.apply_write(index),
            Operation::Flush => self.apply_flush(index, None),
            Operation::Evict { .. } => {}
            Operation::Trim { range } => {
                if matches!(fate, Fate::Normal) {
                    let late = Late::Deallocate { range: *range, trim: id, completed_before: None };
                    let delay = self.options.trim_delay.as_nanos() as u64;
                    let at = complete_at + Duration::from_nanos(self.random.below(delay + 1));
                    self.late.push(LateEffect { at, late });
                } else if matches!(fate, Fate::Fails(DeviceError::Errno(EIO))) {
                    self.apply_write(index);
                }
            }
            Operation::Grow { range } => {
                if matches!(fate, Fate::Normal) {
                    self.geometry.blocks = self.geometry.blocks.max(range.end().0);
                    self.cache.grow_to(range.end().0);
                }
            }
        }
    }

    /// If a flush fails, the next flush of every other queue fails too, although it does its work. `own` is the write
    /// that the flush belongs to.
    fn apply_flush(&mut self, index: usize, own: Option<u64>) {
        let Operating { queue, fate, covers, .. } = &mut self.operating[index];
        let untold = queue.is_some_and(|queue| self.untold.remove(&queue));
        if matches!(fate, Fate::Fails(_) | Fate::Unflushed) {
            self.cache.fail_flush();
            self.untold.extend((1..=self.next_queue).filter(|other| Some(*other) != *queue));
            return;
        }
        if untold {
            *fate = Fate::Fails(DeviceError::Errno(EIO));
        }
        self.cache.flush(*covers, own);
    }

    fn apply_write(&mut self, index: usize) {
        let Operating { id, fate, complete_at, ref operation, .. } = self.operating[index];
        let range = range_of(operation).expect("a write has a range");
        let promise = if let Operation::Write { promise, .. } = operation { *promise } else { Promise::Accepted };
        let contents = written(operation);
        match fate {
            Fate::Dropped => {}
            Fate::Fails(DeviceError::Errno(EIO)) => {
                for (index, contents) in (0..).zip(contents) {
                    if self.random.chance(1, 2) {
                        self.cache.write_block(range.start, index, contents, Promise::Accepted, id);
                    }
                }
            }
            // A refused request changes nothing.
            Fate::Fails(_) => {}
            Fate::Misdirected(start) => self.cache.write(start, &contents, promise, id),
            Fate::Normal | Fate::Unflushed => {
                self.cache.write(range.start, &contents, promise, id);
                if self.faults.duplicated_write.strikes(&mut self.random) {
                    self.injected.push(InjectedFault::DuplicatedWrite(range));
                    let delay = self.options.latency.write.as_nanos() as u64 * 8;
                    let at = complete_at + Duration::from_nanos(self.random.below(delay + 1));
                    let late = Late::Rewrite { start: range.start, contents, operation: id };
                    self.late.push(LateEffect { at, late });
                }
            }
        }
    }

    fn apply_late(&mut self, late: Late) {
        match late {
            Late::Rewrite { start, contents, operation } => {
                self.cache.write(start, &contents, Promise::Accepted, operation);
            }
            Late::Deallocate { range, trim, completed_before } => {
                for index in 0..range.count {
                    // A device may erase the blocks long after the trim, but not what was written after the trim
                    // completed.
                    let later = |writer: u64| completed_before.is_some_and(|before| writer > before);
                    let block = range.start.0 + u64::from(index);
                    if !self.cache.last_writer(block).is_some_and(later) {
                        self.cache.write_block(range.start, index, None, Promise::Accepted, trim);
                    }
                }
            }
        }
    }

    /// Returns the earliest completion of the queue that is due.
    pub(super) fn take_completion(&mut self, queue: QueueId, now: Monotonic) -> Option<Completion> {
        let due = self.operating.iter().enumerate().filter(|(_, o)| {
            o.queue == Some(queue) && !o.abandoned && o.applied && (o.complete_at <= now || self.gone)
        });
        if let Some((index, _)) = due.min_by_key(|(_, o)| (o.complete_at, o.id)) {
            let done = self.operating.swap_remove(index);
            return Some(self.complete(done));
        }
        let late = |o: &Operating| o.queue == Some(queue) && !o.abandoned && o.deadline.is_some_and(|at| at <= now);
        let expired = self.operating.iter_mut().filter(|o| late(o)).min_by_key(|o| (o.deadline, o.id))?;
        expired.abandoned = true;
        Some(Completion { token: expired.token, operation: None, result: Err(DeviceError::TimedOut) })
    }

    fn complete(&mut self, done: Operating) -> Completion {
        let result = match done.fate {
            _ if self.gone => Err(DeviceError::Gone),
            Fate::Fails(error) => Err(error),
            Fate::Unflushed => Err(DeviceError::Errno(EIO)),
            Fate::Normal | Fate::Dropped | Fate::Misdirected(_) => Ok(()),
        };
        if result.is_ok() {
            self.reported += 1;
            match &done.operation {
                Operation::Write { .. } | Operation::WriteZeroes { .. } => {
                    let range = range_of(&done.operation).expect("a write has a range");
                    let landed = match done.fate {
                        Fate::Misdirected(start) => BlockRange::new(start, range.count),
                        _ => range,
                    };
                    self.cache.report(landed, done.id, self.reported);
                }
                _ => {}
            }
        }
        self.note_trim_completed(done.id);
        Completion { token: done.token, operation: Some(done.operation), result }
    }

    /// If the operation was a trim, it erases nothing that is written from now on.
    fn note_trim_completed(&mut self, id: u64) {
        for effect in &mut self.late {
            if let Late::Deallocate { trim, completed_before, .. } = &mut effect.late
                && *trim == id
            {
                *completed_before = Some(self.next_operation);
            }
        }
    }

    pub(super) fn next_event(&self, queue: Option<QueueId>) -> Option<Monotonic> {
        let mine = self.operating.iter().filter(|o| !o.abandoned && (queue.is_none() || o.queue == queue));
        mine.map(|o| o.deadline.map_or(o.complete_at, |deadline| deadline.min(o.complete_at))).min()
    }

    /// Marks the operations of a queue whose process has ended. The device still carries them out.
    pub(super) fn orphan(&mut self, queue: QueueId) {
        for operation in self.operating.iter_mut().filter(|o| o.queue == Some(queue)) {
            operation.queue = None;
        }
    }

    /// Ends the requests of processes that have ended, before a new queue is opened. Each is carried out now or never.
    pub(super) fn settle_orphans(&mut self) {
        let mut index = 0;
        while index < self.operating.len() {
            let orphan = &self.operating[index];
            if orphan.queue.is_some() {
                index += 1;
                continue;
            }
            // A write is followed by its flush or not.
            while !self.operating[index].applied && self.random.chance(1, 2) {
                self.apply(index);
            }
            let ended = self.operating.remove(index);
            self.note_trim_completed(ended.id);
        }
    }

    pub(super) fn lose_power(&mut self, random: &mut Random) {
        // Writes in flight may have reached the cache in any order.
        let mut unapplied: Vec<Operating> = std::mem::take(&mut self.operating);
        unapplied.retain(|o| !o.applied && !o.flushing);
        while !unapplied.is_empty() {
            let lost = unapplied.swap_remove(random.below(unapplied.len() as u64) as usize);
            if !matches!(lost.fate, Fate::Normal | Fate::Unflushed) {
                continue;
            }
            if let Operation::Write { range, .. } | Operation::WriteZeroes { range } = lost.operation {
                self.cache.write(range.start, &written(&lost.operation), Promise::Cached, lost.id);
            }
        }
        for effect in std::mem::take(&mut self.late) {
            if random.chance(1, 2) {
                self.apply_late(effect.late);
            }
        }
        self.cache.lose_power(self.options.tear, random, &mut self.injected);
        self.gone = false;
        self.power += 1;
    }
}

/// Returns whether the device flushes behind the operation.
fn flushes(operation: &Operation) -> bool {
    matches!(operation, Operation::Write { promise: Promise::Flushed, .. })
}

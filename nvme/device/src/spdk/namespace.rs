//! The queue pair of one core as a `Namespace`.
#![allow(unsafe_code)]

use super::admin::Admin;
use super::connection::Connection;
use crate::check::{EROFS, check, writes};
use crate::file::offset;
use crate::in_flight::{InFlight, Slot};
use crate::registered::BufferCheck;
use crate::spdk_options::COMMAND_TIMEOUT;
use arena::Dma;
use base::{Monotonic, Now};
use nvme_plan::{Completion, DeviceError, DeviceRequest, Geometry, Namespace, NvmeStatus, Operation, Plan, Promise};
use spdk_sys::{NvmeCommand, NvmeCompletion, NvmeHealth, QueuePair, SpdkError};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Time between two polls of the admin queue, and between two searches for unanswered commands.
const WATCH_INTERVAL: Duration = Duration::from_millis(10);
/// Of a longer time between two polls, only this much counts against the controller. The process may have been stopped.
const WATCH_STEP_MAX: Duration = Duration::from_secs(1);

/// What is known about the request in a slot. The number of the slot is the tag of its commands.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// A Flush command must follow the Write command.
    needs_flush: bool,
    /// The value of `watched` at which the controller counts as lost. `None` for a trim and for a free slot.
    lost_at: Option<Duration>,
}

pub struct SpdkNamespace {
    /// `None` only in `drop`.
    queue: Option<QueuePair>,
    connection: Arc<Connection>,
    geometry: Geometry,
    buffers: BufferCheck,
    in_flight: InFlight,
    progress: Vec<Progress>,
    /// Requests whose write is complete, and whose flush SPDK has not taken yet.
    unflushed: VecDeque<Slot>,
    /// Completions for the next `poll`.
    done: VecDeque<Completion>,
    /// Kept from poll to poll, so that a poll allocates nothing.
    answers: Vec<NvmeCompletion>,
    /// On the first core of the drive only.
    admin: Option<Admin>,
    /// The time for which this queue has been polled.
    watched: Duration,
    last_watch: Monotonic,
}

const EXISTS: &str = "the queue pair exists until the drop";

impl SpdkNamespace {
    pub(crate) fn attach(connection: Arc<Connection>, polls_admin: bool) -> Result<SpdkNamespace, SpdkError> {
        let geometry = connection.geometry();
        let slots = geometry.in_flight_max;
        Ok(SpdkNamespace {
            queue: Some(connection.create_queue()?),
            buffers: connection.buffer_check(),
            connection,
            geometry,
            in_flight: InFlight::new(slots),
            progress: vec![Progress::default(); slots],
            unflushed: VecDeque::with_capacity(slots),
            done: VecDeque::with_capacity(slots),
            answers: Vec::with_capacity(slots),
            admin: polls_admin.then(Admin::default),
            watched: Duration::ZERO,
            last_watch: Monotonic::ZERO,
        })
    }

    /// The newest answer of the drive. Only the queue of its first core has one.
    pub fn health(&self) -> Option<NvmeHealth> {
        self.admin.as_ref()?.health()
    }

    /// The process is about to end. Skips SPDK's teardown if it would wait for a command, such as a late trim.
    pub fn prepare_exit(&self) {
        if self.in_flight.held() > 0 {
            self.connection.controller().abandon();
        }
    }

    /// Gives a request to SPDK. `exchange` sends it.
    fn enqueue(&mut self, mut request: DeviceRequest) -> Result<(), DeviceRequest> {
        self.buffers.assert_registered(&request.operation);
        if self.in_flight() >= self.geometry.in_flight_max {
            return Err(request);
        }
        if let Some(result) = self.answer_at_once(&request.operation) {
            self.done.push_back(Completion { token: request.token, operation: Some(request.operation), result });
            return Ok(());
        }
        let (Some(slot), has_cache) = (self.in_flight.next_slot(), self.geometry.volatile_write_cache) else {
            return Err(request);
        };
        // SAFETY: the buffer is registered, as asserted above. `in_flight` keeps it, at the same address, until the
        // command is complete or the queue pair is destroyed.
        match unsafe { self.queue.as_mut().expect(EXISTS).submit(slot.0, command(&mut request.operation, has_cache)) } {
            Ok(()) => {}
            Err(SpdkError::Full) => return Err(request),
            Err(error) => self.connection.fail(DeviceError::Gone, error),
        }
        self.progress[slot.0 as usize] = Progress {
            needs_flush: has_cache && matches!(request.operation, Operation::Write { promise: Promise::Flushed, .. }),
            lost_at: (!matches!(request.operation, Operation::Trim { .. })).then(|| self.watched + COMMAND_TIMEOUT),
        };
        self.in_flight.hold(request);
        Ok(())
    }

    /// Returns the result of a request that needs no command.
    fn answer_at_once(&self, operation: &Operation) -> Option<Result<(), DeviceError>> {
        match (check(operation, &self.geometry), operation) {
            _ if self.failure().is_some() => Some(Err(DeviceError::Gone)),
            (Err(error), _) => Some(Err(error)),
            _ if self.connection.is_read_only() && writes(operation) => Some(Err(DeviceError::Errno(EROFS))),
            (_, Operation::Flush) if !self.geometry.volatile_write_cache => Some(Ok(())),
            (_, Operation::Evict { .. }) => Some(Ok(())),
            _ => None,
        }
    }

    /// Lets SPDK send commands and take answers. A flush behind a write that has just completed is sent at once.
    fn exchange(&mut self) {
        while self.failure().is_none() {
            match self.queue.as_mut().expect(EXISTS).poll() {
                Ok(answers) => self.answers.extend(answers.iter().rev()),
                Err(error) => return self.connection.fail(DeviceError::Gone, error),
            }
            while let Some(answer) = self.answers.pop() {
                self.on_answer(Slot(answer.tag), NvmeStatus(answer.status));
            }
            if !self.enqueue_flushes() {
                return;
            }
        }
    }

    fn on_answer(&mut self, slot: Slot, status: NvmeStatus) {
        let progress = &mut self.progress[slot.0 as usize];
        if status.0 == 0 && std::mem::take(&mut progress.needs_flush) {
            return self.unflushed.push_back(slot);
        }
        progress.lost_at = None;
        let result = match status {
            NvmeStatus(0) => Ok(()),
            _ if status.is_loss_of_device() => Err(DeviceError::Gone),
            _ => Err(DeviceError::Nvme(status)),
        };
        match result {
            Err(error @ (DeviceError::Gone | DeviceError::Nvme(NvmeStatus::RESERVATION_CONFLICT))) => {
                self.connection.fail(error, status);
            }
            // A failed write stops the store (nvme/README.md rule 6). Skip SPDK's teardown, which may hang.
            Err(_) if stores(self.in_flight.operation(slot)) => self.connection.controller().abandon(),
            _ => {}
        }
        self.done.extend(self.in_flight.release(slot, result));
    }

    /// Returns whether SPDK has taken a flush. Those that it refuses wait for the next poll.
    fn enqueue_flushes(&mut self) -> bool {
        let before = self.unflushed.len();
        while let Some(slot) = self.unflushed.front().filter(|_| self.failure().is_none()) {
            // SAFETY: a flush has no buffer.
            match unsafe { self.queue.as_mut().expect(EXISTS).submit(slot.0, NvmeCommand::Flush) } {
                Ok(()) => _ = self.unflushed.pop_front(),
                Err(SpdkError::Full) => break,
                Err(error) => self.connection.fail(DeviceError::Gone, error),
            }
        }
        self.unflushed.len() < before
    }

    fn watch(&mut self, now: Monotonic) {
        self.watched += now.since(std::mem::replace(&mut self.last_watch, now)).min(WATCH_STEP_MAX);
        if let Some(admin) = &mut self.admin {
            admin.poll(self.watched, &self.connection);
        }
        // A late read keeps its slot until the drive answers. Without this limit, such reads could take all slots.
        if self.progress.iter().any(|progress| progress.lost_at.is_some_and(|at| at <= self.watched)) {
            self.connection.fail(DeviceError::TimedOut, format_args!("a command got no answer in {COMMAND_TIMEOUT:?}"));
        }
    }
}

/// Returns whether records may depend on the operation.
fn stores(operation: &Operation) -> bool {
    matches!(operation, Operation::Write { .. } | Operation::WriteZeroes { .. } | Operation::Flush)
}

/// `has_cache`: the controller has a volatile write cache. Without one, every write is durable.
fn command(operation: &mut Operation, has_cache: bool) -> NvmeCommand<'_> {
    match operation {
        Operation::Read { range, into } => NvmeCommand::Read { at: offset(*range), into },
        Operation::Write { range, bytes, promise } => {
            NvmeCommand::Write { at: offset(*range), from: bytes, fua: has_cache && *promise == Promise::Durable }
        }
        Operation::WriteZeroes { range } => NvmeCommand::WriteZeroes { at: offset(*range), bytes: range.bytes() },
        Operation::Trim { range } => NvmeCommand::Deallocate { at: offset(*range), bytes: range.bytes() },
        Operation::Flush => NvmeCommand::Flush,
        Operation::Evict { .. } | Operation::Grow { .. } => unreachable!("these are answered at once"),
    }
}

impl Namespace for SpdkNamespace {
    fn geometry(&self) -> &Geometry {
        &self.geometry
    }

    fn submit(&mut self, _: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        self.enqueue(request).inspect(|()| self.exchange())
    }

    /// SPDK sends commands only when it is asked for completions. So this asks once, after the last request.
    fn submit_plan(&mut self, _: Now, plan: &mut Plan) -> usize {
        let before = plan.len();
        while let Some(request) = plan.pop_front() {
            if let Err(refused) = self.enqueue(request) {
                plan.push_front(refused);
                break;
            }
        }
        if plan.len() < before {
            self.exchange();
        }
        before - plan.len()
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let is_watch_due = now.monotonic >= self.last_watch + WATCH_INTERVAL;
        if self.done.is_empty() && self.in_flight.held() > 0 || is_watch_due {
            self.exchange();
        }
        if is_watch_due && self.failure().is_none() {
            self.watch(now.monotonic);
        }
        let late = self.in_flight.expire(now.monotonic, budget, completions);
        if late > 0 && self.in_flight.any_timed_out(stores) {
            self.connection.fail(DeviceError::TimedOut, "a write or flush has missed its deadline");
        }
        if let Some(error) = self.failure() {
            self.in_flight.fail_all(error, &mut self.done);
        }
        let count = self.done.len().min(budget - late);
        completions.extend(self.done.drain(..count));
        late + count
    }

    fn in_flight(&self) -> usize {
        self.in_flight.unreported() + self.done.len()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        if !self.done.is_empty() || self.failure().is_some() {
            return (self.in_flight() > 0).then_some(Monotonic::ZERO);
        }
        let watch = (self.admin.is_some() || self.in_flight.held() > 0).then(|| self.last_watch + WATCH_INTERVAL);
        watch.into_iter().chain(self.in_flight.next_deadline()).min()
    }

    fn wakes_loop(&self) -> bool {
        false
    }

    fn failure(&self) -> Option<DeviceError> {
        self.connection.failure()
    }

    fn dma(&self) -> Option<Arc<dyn Dma>> {
        Some(self.connection.dma())
    }
}

impl Drop for SpdkNamespace {
    /// The buffers of unanswered commands stay allocated until the queue pair is destroyed. An abandoned controller may
    /// use them until the process ends, so they are leaked.
    fn drop(&mut self) {
        self.queue = None;
        if self.connection.controller().is_abandoned() {
            std::mem::forget(std::mem::replace(&mut self.in_flight, InFlight::new(0)));
        }
    }
}

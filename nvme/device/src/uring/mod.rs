//! The device for io_uring. Each core has a ring, and only the thread that made it uses it.
//!
//! Each request has at most two entries in the ring, so the ring is never full before the queue is. Reads and writes
//! are first sent with RWF_NOWAIT. If one would have to wait, the kernel returns it. It is then counted as punted and
//! sent again, for a worker thread. Flushes and growths always run in worker threads. A write with
//! `Promise::Flushed` and its flush are a chain of two entries, and the kernel answers once for both.
#![allow(unsafe_code)]

mod setup;
#[cfg(test)]
mod tests;
mod transfer;

pub(crate) use setup::{Refusal, probe};

use crate::check::EIO;
use crate::counts::Counts;
use crate::file::NamespaceFile;
use crate::in_flight::{InFlight, Slot};
use crate::sys;
use base::{Monotonic, Now};
use io_uring::IoUring;
use io_uring::types::{SubmitArgs, Timespec};
use nvme_plan::{Completion, DeviceError, DeviceRequest, Geometry, Namespace, Operation, Plan, Promise};
use rustix::event::EventfdFlags;
use std::collections::VecDeque;
use std::io;
use std::mem;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};
use std::time::{Duration, Instant};
use transfer::{Next, Part, Step, Transfer, Why};

/// How long closing a queue waits for the kernel. After that, the buffers in use are never freed.
const CLOSE_WAIT: Duration = Duration::from_secs(2);
/// Marks the answer to a flush that was linked to a write. The other bits are the slot.
const LINKED_FLUSH: u64 = 1 << 32;

pub struct UringNamespace {
    ring: IoUring,
    file: Arc<NamespaceFile>,
    geometry: Geometry,
    in_flight: InFlight,
    transfers: Vec<Transfer>,
    /// Requests that completed at once: cached writes and refused requests.
    ready: VecDeque<Completion>,
    /// The kernel had no room for entries that are still in the ring.
    backlog: bool,
    /// The file supports RWF_NOWAIT.
    nowait: bool,
    /// The kernel can leave out the answer to a write whose flush follows (Linux 5.17).
    chains: bool,
    /// Number of entries that were put into the ring so far.
    pushed: u64,
    closing: bool,
    /// The kernel signals this when a request completes while the loop sleeps.
    eventfd: OwnedFd,
    counts: Counts,
}

impl UringNamespace {
    /// Makes a queue. Only the calling thread may use it.
    pub(crate) fn attach(file: Arc<NamespaceFile>, worker_cpus: &[usize]) -> io::Result<UringNamespace> {
        let geometry = file.geometry();
        let entries = u32::try_from(geometry.in_flight_max).map_err(|_| io::ErrorKind::InvalidInput)?;
        let ring = setup::build(entries.saturating_mul(2).next_power_of_two())?;
        let flusher = file.flusher()?;
        // Each queue has its own descriptor for flushes. All other requests use the one that the queues share. The ring
        // keeps both open.
        ring.submitter().register_files(&[file.descriptor().as_raw_fd(), flusher.as_raw_fd()])?;
        let placed = setup::place_workers(&ring, worker_cpus);
        let eventfd = rustix::event::eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        ring.submitter().register_eventfd(eventfd.as_raw_fd())?;
        tracing::debug!(
            path = %file.path().display(),
            direct = file.is_direct(),
            kernel_workers_pinned = placed,
            "opened an io_uring queue for the namespace"
        );
        let chains = ring.params().is_feature_skip_cqe_on_success();
        let mut queue = UringNamespace {
            ring,
            in_flight: InFlight::new(geometry.in_flight_max),
            transfers: (0..geometry.in_flight_max).map(|_| Transfer::default()).collect(),
            ready: VecDeque::with_capacity(geometry.in_flight_max),
            file,
            geometry,
            backlog: false,
            nowait: true,
            chains,
            pushed: 0,
            closing: false,
            eventfd,
            counts: Counts::default(),
        };
        // The loop is awake.
        queue.ring.completion().disable_eventfd();
        Ok(queue)
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Returns the descriptor that signals completions while the loop sleeps. Watch it edge-triggered: nobody resets
    /// it, because that would cost a system call per sleep.
    pub fn wake_descriptor(&self) -> BorrowedFd<'_> {
        self.eventfd.as_fd()
    }

    fn take(&mut self, request: DeviceRequest) -> Result<(), DeviceRequest> {
        if self.in_flight.held() + self.ready.len() >= self.geometry.in_flight_max {
            return Err(request);
        }
        self.geometry.blocks = self.file.blocks();
        self.counts.submitted += 1;
        if let Some(result) = self.file.answer_at_once(&self.geometry, &request.operation) {
            self.ready.push_back(Completion { token: request.token, operation: Some(request.operation), result });
            return Ok(());
        }
        let waits = matches!(
            request.operation,
            Operation::Flush
                | Operation::Write { promise: Promise::Flushed, .. }
                | Operation::Evict { .. }
                | Operation::Grow { .. }
        );
        self.counts.worker_operations += u64::from(waits);
        let (slot, operation) = self.in_flight.hold(request);
        self.transfers[slot.0 as usize].begin(operation, self.file.fills());
        self.push(slot);
        Ok(())
    }

    fn push(&mut self, slot: Slot) {
        let (transfer, operation) = (&self.transfers[slot.0 as usize], self.in_flight.operation(slot));
        let user_data = u64::from(slot.0);
        // SAFETY: the entries point to the transfer's pieces and to the request's buffer. Both stay in place until the
        // kernel has answered. If it never does, `drop` does not free them.
        let pushed = unsafe {
            match transfer.next(operation, self.nowait, self.chains) {
                Next::Entry(entry) => {
                    self.pushed += 1;
                    self.ring.submission().push(&entry.user_data(user_data))
                }
                Next::Chain([write, flush]) => {
                    self.transfers[slot.0 as usize].note_chain(self.pushed + 1);
                    self.pushed += 2;
                    let chain = [write.user_data(user_data), flush.user_data(user_data | LINKED_FLUSH)];
                    self.ring.submission().push_multiple(&chain)
                }
            }
        };
        assert!(pushed.is_ok(), "the ring has two entries for every slot of the queue");
    }

    /// Submits new entries to the kernel, and lets it report completions. Entries for which it has no room stay in the
    /// ring until the next call.
    fn enter(&mut self) {
        let pending = {
            let submission = self.ring.submission();
            !submission.is_empty() || submission.taskrun() || submission.cq_overflow()
        };
        if !pending {
            return;
        }
        match self.ring.submit() {
            Ok(_) => {
                let left = self.ring.submission().len() as u64;
                self.backlog = left > 0;
                if left > 0 {
                    self.give_up_cut_chain(left);
                }
            }
            Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EBUSY | libc::EINTR)) => {
                self.backlog = true;
            }
            // The ring is open and its entries are well formed, so any other error is a bug.
            Err(error) => panic!("io_uring_enter failed: {error}"),
        }
    }

    /// Finds a chain that the kernel has cut, and reports it as timed out. The kernel has not taken the last `left`
    /// entries. If it has no memory, it may take a write and leave the flush in the ring. With the next call it begins
    /// the flush without waiting for the write. So the answer to the flush means nothing, and the write has none.
    fn give_up_cut_chain(&mut self, left: u64) {
        let taken = self.pushed - left;
        if let Some(index) = self.transfers.iter_mut().position(|transfer| transfer.cut_behind(taken)) {
            self.in_flight.give_up(Slot(index as u32));
        }
    }

    /// Handles one answer of the kernel. Returns false if there is none.
    fn reap(&mut self, completions: &mut Vec<Completion>) -> bool {
        let Some(answer) = self.ring.completion().next() else { return false };
        let slot = Slot(answer.user_data() as u32);
        let part = if answer.user_data() & LINKED_FLUSH == 0 { Part::First } else { Part::LinkedFlush };
        let transfer = &mut self.transfers[slot.0 as usize];
        if transfer.is_cut() {
            return true;
        }
        let operation = self.in_flight.operation(slot);
        match transfer.answer(operation, part, answer.result()) {
            // After the queue is closed, nobody waits for the rest of a growth.
            Step::Again(Why::NextPart) if self.closing => {
                self.in_flight.release(slot, Err(DeviceError::Errno(EIO)));
            }
            Step::Again(why) => {
                match why {
                    Why::Punted => self.counts.punted += 1,
                    Why::NoNowait => self.nowait = false,
                    Why::Resumed => self.counts.resumed += 1,
                    Why::Interrupted | Why::NextPart => {}
                }
                self.push(slot);
            }
            Step::Finished(result) => {
                let result = result.map_err(|error| sys::device_error(&error, operation));
                if let Operation::Grow { range } = operation {
                    self.file.note_growth(*range, result);
                }
                let completion = self.in_flight.release(slot, result);
                self.counts.late += u64::from(completion.is_none());
                completions.extend(completion);
            }
        }
        true
    }
}

impl Namespace for UringNamespace {
    fn geometry(&self) -> &Geometry {
        &self.geometry
    }

    fn room_to_grow(&self) -> Option<u64> {
        self.file.room_to_grow()
    }

    fn submit(&mut self, _now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        self.take(request)?;
        self.enter();
        Ok(())
    }

    fn submit_plan(&mut self, _now: Now, plan: &mut Plan) -> usize {
        let mut taken = 0;
        while let Some(request) = plan.pop_front() {
            if let Err(refused) = self.take(request) {
                plan.push_front(refused);
                break;
            }
            taken += 1;
        }
        self.enter();
        taken
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let before = completions.len();
        while completions.len() - before < budget
            && let Some(completion) = self.ready.pop_front()
        {
            completions.push(completion);
        }
        // The first call does work that the kernel has put off. The second one submits requests that have to be sent
        // again.
        self.enter();
        while completions.len() - before < budget && self.reap(completions) {}
        self.enter();
        self.geometry.blocks = self.file.blocks();
        let left = budget - (completions.len() - before);
        self.counts.timed_out += self.in_flight.expire(now.monotonic, left, completions) as u64;
        completions.len() - before
    }

    fn in_flight(&self) -> usize {
        self.in_flight.unreported() + self.ready.len()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        let due = self.backlog || !self.ready.is_empty();
        if due { Some(Monotonic::ZERO) } else { self.in_flight.next_deadline() }
    }

    fn announce_sleep(&mut self, sleeping: bool) {
        if sleeping {
            self.ring.completion().enable_eventfd();
            // The loop looks at the completions once more after this. Either it sees a completion then, or the kernel
            // finds the eventfd enabled.
            fence(Ordering::SeqCst);
        } else {
            self.ring.completion().disable_eventfd();
        }
    }
}

impl Drop for UringNamespace {
    fn drop(&mut self) {
        self.closing = true;
        let start = Instant::now();
        let mut rest = Vec::new();
        // Requests that have timed out are not waited for.
        while self.in_flight.unreported() > 0 && start.elapsed() < CLOSE_WAIT {
            let wait = Timespec::from(Duration::from_millis(50));
            let _ = self.ring.submitter().submit_with_args(1, &SubmitArgs::new().timespec(&wait));
            while self.reap(&mut rest) {}
        }
        if self.in_flight.held() > 0 {
            // The kernel may still write into these buffers, so they and their pieces are never freed.
            mem::forget(mem::replace(&mut self.in_flight, InFlight::new(0)));
            mem::forget(mem::take(&mut self.transfers));
        } else {
            // The kernel closes the ring later. Its files would keep the namespace locked until then.
            let _ = self.ring.submitter().unregister_files();
        }
    }
}

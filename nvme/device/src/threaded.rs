//! The device for systems that refuse io_uring. Each queue has a thread that carries out its requests with blocking
//! calls, the most urgent class first. The loop and the thread exchange messages through two bounded channels, which
//! never block the loop. Both engines also have such a queue for their trims (`separate_trims`).
#![allow(unsafe_code)]

use crate::check::range_of;
use crate::counts::Counts;
use crate::file::{FILL_STEP, NamespaceFile, evicted_bytes, offset};
use crate::in_flight::{InFlight, Slot};
use crate::sys;
use crate::wake::{Sleeper, Wake};
use crate::zeroes::zero_pieces;
use base::{BLOCK_SIZE, Monotonic, Now};
use nvme_plan::{Class, Completion, DeviceRequest, Geometry, Namespace, Operation, Promise};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::fs::File;
use std::io::{self, IoSlice};
use std::mem;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread::JoinHandle;

/// The buffer of a request, as the thread sees it.
struct Bytes {
    start: *mut u8,
    len: usize,
}

// SAFETY: the queue keeps the request, and so its buffers, until the thread has answered. Nobody changes the buffer of
// a write meanwhile, and only the thread uses the buffer of a read.
unsafe impl Send for Bytes {}

impl Bytes {
    fn of(bytes: &[u8]) -> Bytes {
        Bytes { start: bytes.as_ptr().cast_mut(), len: bytes.len() }
    }

    /// # Safety
    /// The bytes belong to a write that the thread has not answered yet.
    unsafe fn as_slice(&self) -> &[u8] {
        // SAFETY: as for `Send`, nobody changes the buffer of a write.
        unsafe { std::slice::from_raw_parts(self.start, self.len) }
    }

    /// # Safety
    /// The bytes belong to a read that the thread has not answered yet. The pointer comes from an exclusive borrow.
    unsafe fn as_mut_slice(&mut self) -> &mut [u8] {
        // SAFETY: as for `Send`, only the thread uses the buffer of a read.
        unsafe { std::slice::from_raw_parts_mut(self.start, self.len) }
    }
}

enum Task {
    Write { at: u64, bytes: Bytes, promise: Promise },
    Read { at: u64, into: Bytes },
    Flush,
    Evict { at: u64, bytes: u64 },
    WriteZeroes { at: u64, bytes: u64 },
    Trim { at: u64, bytes: u64 },
    Grow { at: u64, bytes: u64 },
    Fill { at: u64, bytes: u64 },
}

/// `None` if the task is complete, or what is left of it. More urgent tasks run before the rest.
type Outcome = io::Result<Option<Task>>;

struct Job {
    slot: Slot,
    class: Class,
    task: Task,
}

type Answer = (Slot, io::Result<()>);

pub struct ThreadedNamespace {
    file: Arc<NamespaceFile>,
    geometry: Geometry,
    in_flight: InFlight,
    /// Requests that completed at once: cached writes and refused requests.
    ready: VecDeque<Completion>,
    jobs: Option<SyncSender<Job>>,
    answers: Receiver<Answer>,
    sleeper: Arc<Sleeper>,
    thread: Option<JoinHandle<()>>,
    counts: Counts,
}

impl ThreadedNamespace {
    /// Starts the thread on `cpus`, or on any CPU if that is empty. Without a choice it would inherit the data core's
    /// CPU.
    pub(crate) fn start(file: Arc<NamespaceFile>, wake: Option<Wake>, cpus: &[usize]) -> io::Result<ThreadedNamespace> {
        let (medium, flusher) = (file.clone(), file.flusher()?);
        let mut cpus = Some(cpus.to_vec());
        ThreadedNamespace::start_with(file, wake, move |task| {
            if let Some(cpus) = cpus.take().filter(|cpus| !cpus.is_empty()) {
                sys::place_thread(&cpus);
            }
            carry_out(&medium, &flusher, task)
        })
    }

    fn start_with(
        file: Arc<NamespaceFile>,
        wake: Option<Wake>,
        carry_out: impl FnMut(Task) -> Outcome + Send + 'static,
    ) -> io::Result<ThreadedNamespace> {
        let geometry = file.geometry();
        // The channels are as long as the queue, so they are never full.
        let (jobs, next_job) = sync_channel(geometry.in_flight_max);
        let (answer, answers) = sync_channel(geometry.in_flight_max);
        let sleeper = Arc::new(Sleeper::default());
        let seen = sleeper.clone();
        let thread = std::thread::Builder::new()
            .name("pollux-io".into())
            .spawn(move || serve(&next_job, &answer, &seen, wake.as_ref(), carry_out))?;
        Ok(ThreadedNamespace {
            in_flight: InFlight::new(geometry.in_flight_max),
            ready: VecDeque::with_capacity(geometry.in_flight_max),
            file,
            geometry,
            jobs: Some(jobs),
            answers,
            sleeper,
            thread: Some(thread),
            counts: Counts::default(),
        })
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    fn take_answer(&mut self) -> Option<Answer> {
        match self.answers.try_recv() {
            Ok(answer) => Some(answer),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => panic!("the I/O thread has ended while its queue is open"),
        }
    }

    fn finish(&mut self, (slot, result): Answer) -> Option<Completion> {
        let operation = self.in_flight.operation(slot);
        let result = result.map_err(|error| sys::device_error(&error, operation));
        if let Operation::Grow { range } = operation {
            self.file.note_growth(*range, result);
        }
        let completion = self.in_flight.release(slot, result);
        self.counts.late += u64::from(completion.is_none());
        completion
    }
}

/// Runs the thread until the queue is closed and all tasks are done.
fn serve(
    jobs: &Receiver<Job>,
    answers: &SyncSender<Answer>,
    sleeper: &Sleeper,
    wake: Option<&Wake>,
    mut carry_out: impl FnMut(Task) -> Outcome,
) {
    let mut waiting: Vec<Option<(Slot, Task)>> = Vec::new();
    let mut order = BinaryHeap::new();
    let mut arrived = 0u64;
    let mut open = true;
    loop {
        let mut next = if order.is_empty() { jobs.recv().map_err(TryRecvError::from) } else { jobs.try_recv() };
        while let Ok(job) = next {
            let index = job.slot.0 as usize;
            waiting.resize_with(waiting.len().max(index + 1), || None);
            waiting[index] = Some((job.slot, job.task));
            arrived += 1;
            order.push(Reverse((job.class, arrived, index)));
            next = jobs.try_recv();
        }
        open &= next.is_err_and(|error| error == TryRecvError::Empty);
        let Some(Reverse((class, _, index))) = order.pop() else { return };
        let (slot, task) = waiting[index].take().expect("a job in the order waits in its slot");
        let result = match carry_out(task) {
            Ok(Some(rest)) if open => {
                waiting[index] = Some((slot, rest));
                arrived += 1;
                order.push(Reverse((class, arrived, index)));
                continue;
            }
            // After the queue is closed, nobody waits for the rest of a growth.
            Ok(Some(_)) => Err(io::ErrorKind::Interrupted.into()),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        if answers.send((slot, result)).is_err() {
            // The queue was closed without waiting, because a request had timed out.
            return;
        }
        if sleeper.must_wake()
            && let Some(wake) = wake
        {
            wake.wake();
        }
    }
}

fn carry_out(file: &NamespaceFile, flusher: &File, task: Task) -> Outcome {
    let done = match task {
        Task::Write { at, bytes, promise } => {
            // SAFETY: the queue keeps the request until the thread answers.
            let bytes = unsafe { bytes.as_slice() };
            sys::write_pieces(file.descriptor(), &mut [IoSlice::new(bytes)], at, promise == Promise::Durable)?;
            if promise == Promise::Flushed { flusher.sync_data() } else { Ok(()) }
        }
        // SAFETY: the queue keeps the request until the thread answers.
        Task::Read { at, mut into } => file.descriptor().read_exact_at(unsafe { into.as_mut_slice() }, at),
        Task::Flush => flusher.sync_data(),
        Task::Evict { at, bytes } => sys::evict(file.descriptor(), at, bytes),
        Task::WriteZeroes { at, bytes } => sys::write_pieces(file.descriptor(), &mut zero_pieces(bytes), at, false),
        Task::Trim { at, bytes } => sys::trim(file.descriptor(), at, bytes),
        Task::Grow { at, bytes } => {
            sys::allocate(file.descriptor(), at, bytes)?;
            // The growth must survive a power cut once it is complete.
            file.descriptor().sync_data()
        }
        Task::Fill { at, bytes } => {
            let step = bytes.min(FILL_STEP);
            sys::write_pieces(file.descriptor(), &mut zero_pieces(step), at, true)?;
            if step < bytes {
                return Ok(Some(Task::Fill { at: at + step, bytes: bytes - step }));
            }
            file.descriptor().sync_data()
        }
    };
    done.map(|()| None)
}

fn task_of(operation: &mut Operation, fills: bool) -> Task {
    let at = range_of(operation).map_or(0, offset);
    match operation {
        Operation::Write { bytes, promise, .. } => Task::Write { at, bytes: Bytes::of(bytes), promise: *promise },
        Operation::Read { into, .. } => {
            let len = into.len();
            Task::Read { at, into: Bytes { start: into.as_mut_ptr(), len } }
        }
        Operation::Flush => Task::Flush,
        Operation::Evict { from, count } => {
            Task::Evict { at: from.0 * BLOCK_SIZE as u64, bytes: evicted_bytes(*count) }
        }
        Operation::WriteZeroes { range } => Task::WriteZeroes { at, bytes: range.bytes() },
        Operation::Trim { range } => Task::Trim { at, bytes: range.bytes() },
        // For file systems without `fallocate`.
        Operation::Grow { range } if fills => Task::Fill { at, bytes: range.bytes() },
        Operation::Grow { range } => Task::Grow { at, bytes: range.bytes() },
    }
}

impl Namespace for ThreadedNamespace {
    fn geometry(&self) -> &Geometry {
        &self.geometry
    }

    fn room_to_grow(&self) -> Option<u64> {
        self.file.room_to_grow()
    }

    fn submit(&mut self, _now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        if self.in_flight.held() + self.ready.len() >= self.geometry.in_flight_max {
            return Err(request);
        }
        self.geometry.blocks = self.file.blocks();
        self.counts.submitted += 1;
        if let Some(result) = self.file.answer_at_once(&self.geometry, &request.operation) {
            self.ready.push_back(Completion { token: request.token, operation: Some(request.operation), result });
            return Ok(());
        }
        let class = request.class;
        let (slot, operation) = self.in_flight.hold(request);
        let job = Job { slot, class, task: task_of(operation, self.file.fills()) };
        let jobs = self.jobs.as_ref().expect("the channel is open as long as the queue");
        // The channel is as long as the queue, so only a dead thread can refuse.
        assert!(jobs.try_send(job).is_ok(), "the I/O thread has ended while its queue is open");
        Ok(())
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let before = completions.len();
        self.geometry.blocks = self.file.blocks();
        while completions.len() - before < budget {
            if let Some(completion) = self.ready.pop_front() {
                completions.push(completion);
            } else if let Some(answer) = self.take_answer() {
                completions.extend(self.finish(answer));
            } else {
                break;
            }
        }
        self.geometry.blocks = self.file.blocks();
        let left = budget - (completions.len() - before);
        self.counts.timed_out += self.in_flight.expire(now.monotonic, left, completions) as u64;
        completions.len() - before
    }

    fn in_flight(&self) -> usize {
        self.in_flight.unreported() + self.ready.len()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        if self.ready.is_empty() { self.in_flight.next_deadline() } else { Some(Monotonic::ZERO) }
    }

    fn announce_sleep(&mut self, sleeping: bool) {
        self.sleeper.announce(sleeping);
    }
}

impl Drop for ThreadedNamespace {
    fn drop(&mut self) {
        self.jobs = None;
        let thread = self.thread.take();
        if self.in_flight.timed_out() > 0 {
            // The thread may be blocked in the system for ever, and write into the buffers afterwards. So they are
            // never freed.
            mem::forget(mem::replace(&mut self.in_flight, InFlight::new(0)));
        } else if let Some(thread) = thread {
            // The thread finishes its tasks first. A panic in it was reported before.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_options::FileOptions;
    use arena::Arena;
    use base::{Block, BlockRange, CoreId, WallMillis};
    use nvme_plan::{DeviceError, Token};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc::{Sender, channel};
    use std::time::{Duration, Instant};

    fn file(name: &str) -> Arc<NamespaceFile> {
        file_with(name, |_| {})
    }

    fn file_with(name: &str, change: impl FnOnce(&mut FileOptions)) -> Arc<NamespaceFile> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        let mut options = FileOptions { create: Some(64 * BLOCK_SIZE as u64), ..FileOptions::new(&path) };
        change(&mut options);
        let file = NamespaceFile::open(&options).unwrap();
        std::fs::remove_file(&path).unwrap();
        Arc::new(file)
    }

    fn now(nanos: u64) -> Now {
        Now { monotonic: Monotonic(nanos), wall: WallMillis(0) }
    }

    fn read(arena: &Arena, token: u64, class: Class, deadline: Option<u64>) -> DeviceRequest {
        let into = arena.try_allocate(BLOCK_SIZE).unwrap();
        let operation = Operation::Read { range: BlockRange::new(Block(token), 1), into };
        DeviceRequest { token: Token(token), class, deadline: deadline.map(Monotonic), operation }
    }

    /// Makes a queue whose thread announces each read, and then waits for the test.
    fn gated(name: &str) -> (ThreadedNamespace, Sender<()>, Receiver<u64>) {
        let (open, gate) = channel::<()>();
        let (begin, begun) = channel();
        let carry_out = move |task| {
            let Task::Read { at, mut into } = task else { return Ok(None) };
            // When the test is over, the thread must not wait for it any more.
            let _ = begin.send(at / BLOCK_SIZE as u64);
            let _ = gate.recv();
            // SAFETY: the queue holds the request until this task is answered.
            unsafe { into.as_mut_slice() }.fill(1);
            Ok(None)
        };
        (ThreadedNamespace::start_with(file(name), None, carry_out).unwrap(), open, begun)
    }

    #[test]
    fn a_timed_out_read_keeps_its_buffer_until_the_thread_is_done() {
        let (mut queue, open, _begun) = gated("late");
        let arena = Arena::heap(CoreId(0), 1 << 20);
        assert!(queue.submit(now(0), read(&arena, 7, Class::Commit, Some(10))).is_ok());
        let mut completions = Vec::new();
        assert_eq!(queue.poll(now(9), 8, &mut completions), 0);
        assert_eq!(queue.poll(now(10), 8, &mut completions), 1);
        assert_eq!((completions[0].token, completions[0].result), (Token(7), Err(DeviceError::TimedOut)));
        assert!(completions[0].operation.is_none());
        assert_eq!((queue.in_flight(), arena.used_bytes()), (0, BLOCK_SIZE));
        open.send(()).unwrap();
        let start = Instant::now();
        while queue.counts().late == 0 {
            assert_eq!(queue.poll(now(20), 8, &mut completions), 0);
            assert!(start.elapsed() < Duration::from_secs(10));
        }
        assert_eq!(arena.used_bytes(), 0);
    }

    #[test]
    fn closing_does_not_wait_for_a_thread_that_is_stuck() {
        let (mut queue, open, _begun) = gated("stuck");
        let arena = Arena::heap(CoreId(0), 1 << 20);
        assert!(queue.submit(now(0), read(&arena, 1, Class::Commit, Some(1))).is_ok());
        assert_eq!(queue.poll(now(2), 8, &mut Vec::new()), 1);
        drop(queue);
        assert_eq!(arena.used_bytes(), BLOCK_SIZE, "given up, not given back");
        drop(open);
    }

    #[test]
    fn the_most_urgent_class_goes_first() {
        let (mut queue, open, begun) = gated("classes");
        let arena = Arena::heap(CoreId(0), 1 << 20);
        assert!(queue.submit(now(0), read(&arena, 0, Class::Background, None)).is_ok());
        assert_eq!(begun.recv(), Ok(0), "this one holds the thread until all others wait");
        let classes = [Class::Background, Class::CopyOut, Class::Commit, Class::TailRead, Class::Commit];
        for (token, class) in (1..).zip(classes) {
            assert!(queue.submit(now(0), read(&arena, token, class, None)).is_ok());
        }
        for next in [3, 5, 4, 2, 1] {
            open.send(()).unwrap();
            assert_eq!(begun.recv(), Ok(next));
        }
        open.send(()).unwrap();
    }

    #[test]
    fn a_growth_that_is_written_lets_more_urgent_requests_go_first() {
        let (open, gate) = channel::<()>();
        let (begin, begun) = channel();
        let carry_out = move |task| {
            let (at, rest) = match task {
                Task::Fill { at, bytes } => (at, Some(Task::Fill { at: at + FILL_STEP, bytes: bytes - FILL_STEP })),
                Task::Read { at, .. } => (at, None),
                _ => return Ok(None),
            };
            let _ = begin.send(at);
            let _ = gate.recv();
            Ok(rest.filter(|rest| !matches!(rest, Task::Fill { bytes: 0, .. })))
        };
        let file = file_with("fill", |options| options.fallocate = false);
        let end = 64 * BLOCK_SIZE as u64;
        let mut queue = ThreadedNamespace::start_with(file, None, carry_out).unwrap();
        let arena = Arena::heap(CoreId(0), 1 << 20);
        let range = BlockRange::new(Block(64), (3 * FILL_STEP / BLOCK_SIZE as u64) as u32);
        let (token, class, operation) = (Token(1), Class::Background, Operation::Grow { range });
        assert!(queue.submit(now(0), DeviceRequest { token, class, deadline: None, operation }).is_ok());
        assert_eq!(begun.recv(), Ok(end));
        assert!(queue.submit(now(0), read(&arena, 7, Class::Commit, None)).is_ok());
        for next in [7 * BLOCK_SIZE as u64, end + FILL_STEP, end + 2 * FILL_STEP] {
            open.send(()).unwrap();
            assert_eq!(begun.recv(), Ok(next));
        }
        open.send(()).unwrap();
    }

    #[test]
    fn only_a_declared_sleeper_is_woken() {
        let woken = Arc::new(AtomicUsize::new(0));
        let seen = woken.clone();
        let wake = Wake::new(move || {
            seen.fetch_add(1, Ordering::SeqCst);
        });
        let mut queue = ThreadedNamespace::start(file("wake"), Some(wake), &[0]).unwrap();
        let arena = Arena::heap(CoreId(0), 1 << 20);
        let start = Instant::now();
        assert!(queue.submit(now(0), read(&arena, 1, Class::Commit, None)).is_ok());
        while queue.poll(now(0), 1, &mut Vec::new()) == 0 {
            assert!(start.elapsed() < Duration::from_secs(10));
        }
        assert_eq!(woken.load(Ordering::SeqCst), 0);
        queue.announce_sleep(true);
        assert!(queue.submit(now(0), read(&arena, 2, Class::Commit, None)).is_ok());
        while woken.load(Ordering::SeqCst) == 0 {
            assert!(start.elapsed() < Duration::from_secs(10));
            std::thread::yield_now();
        }
        queue.announce_sleep(false);
        assert_eq!(queue.poll(now(0), 1, &mut Vec::new()), 1, "the completion is there before the wake");
    }
}

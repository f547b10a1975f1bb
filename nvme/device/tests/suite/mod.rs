//! The store suite: operations that run on every implementation of `Namespace`, with a model of the expected contents.
//! A rig opens the device and provides the time.

use arena::{Arena, ArenaSize, Buffer, BufferRef};
use base::{BLOCK_SIZE, Block, BlockRange, CoreId, Monotonic, Now, Random, WallMillis};
use nvme_plan::{Class, Completion, DeviceError, DeviceRequest, Namespace, Operation, Plan, Promise, Token};
use pollux_nvme_device::{DeviceOpenOptions, Engine, FileOptions, Medium, open};
use std::time::{Duration, Instant};

/// The source of time. A simulated device jumps to its next event, and a real one is polled until it answers.
pub enum Clock {
    Simulated(Monotonic),
    Real(Instant),
}

pub struct Rig {
    pub namespace: Box<dyn Namespace>,
    pub arena: Arena,
    clock: Clock,
    next_token: u64,
}

impl Rig {
    pub fn simulated(namespace: Box<dyn Namespace>) -> Rig {
        Rig::with(namespace, Clock::Simulated(Monotonic(1)))
    }

    pub fn real(namespace: Box<dyn Namespace>) -> Rig {
        Rig::with(namespace, Clock::Real(Instant::now()))
    }

    fn with(namespace: Box<dyn Namespace>, clock: Clock) -> Rig {
        let size = ArenaSize { bytes: 32 << 20, oversized_max: 0 };
        let arena = Arena::for_device(CoreId(0), size, namespace.dma()).expect("the system has memory");
        Rig { namespace, arena, clock, next_token: 0 }
    }

    pub fn now(&self) -> Now {
        let monotonic = match &self.clock {
            Clock::Simulated(now) => *now,
            Clock::Real(start) => Monotonic(start.elapsed().as_nanos() as u64),
        };
        Now { monotonic, wall: WallMillis(0) }
    }

    pub fn buffer(&self, blocks: u32) -> Buffer {
        self.arena.try_allocate(blocks as usize * BLOCK_SIZE).expect("the arena is large enough for the suite")
    }

    /// Returns a buffer in which each block contains its number and version.
    pub fn pattern(&self, range: BlockRange, version: u64) -> BufferRef {
        let mut buffer = self.buffer(range.count);
        fill(&mut buffer, range.start, version);
        buffer.freeze()
    }

    pub fn request(&mut self, operation: Operation) -> DeviceRequest {
        self.next_token += 1;
        DeviceRequest { token: Token(self.next_token), class: Class::Commit, deadline: None, operation }
    }

    pub fn submit(&mut self, operation: Operation) -> Token {
        let request = self.request(operation);
        let token = request.token;
        let now = self.now();
        assert!(self.namespace.submit(now, request).is_ok(), "the device has room");
        token
    }

    /// Waits for at least one completion.
    pub fn completions(&mut self) -> Vec<Completion> {
        let mut completions = Vec::new();
        let start = Instant::now();
        loop {
            let now = self.now();
            if self.namespace.poll(now, 16, &mut completions) > 0 {
                return completions;
            }
            assert!(self.namespace.in_flight() > 0, "nothing is in flight, so nothing will complete");
            assert!(start.elapsed() < Duration::from_secs(20), "the device does not answer");
            if let Clock::Simulated(now) = &mut self.clock {
                *now = self.namespace.next_deadline().expect("something is in flight").max(*now);
            } else {
                std::thread::yield_now();
            }
        }
    }

    /// Carries out one operation and returns it.
    pub fn run(&mut self, operation: Operation) -> (Operation, Result<(), DeviceError>) {
        let token = self.submit(operation);
        let mut completions = self.completions();
        assert_eq!(completions.len(), 1);
        let completion = completions.remove(0);
        assert_eq!(completion.token, token);
        (completion.operation.expect("only a timed-out request keeps its operation"), completion.result)
    }

    pub fn write(&mut self, range: BlockRange, version: u64, promise: Promise) {
        let bytes = self.pattern(range, version);
        let len = bytes.len();
        let (operation, result) = self.run(Operation::Write { range, bytes, promise });
        assert_eq!(result, Ok(()));
        assert!(matches!(operation, Operation::Write { bytes, .. } if bytes.len() == len), "the buffer comes back");
    }

    pub fn read(&mut self, range: BlockRange) -> Buffer {
        let into = self.buffer(range.count);
        match self.run(Operation::Read { range, into }) {
            (Operation::Read { into, .. }, Ok(())) => into,
            (_, result) => panic!("reading {range}: {result:?}"),
        }
    }
}

pub fn fill(bytes: &mut [u8], start: Block, version: u64) {
    for (index, block) in bytes.chunks_mut(BLOCK_SIZE).enumerate() {
        Random::from_seed(version << 32 ^ (start.0 + index as u64)).fill(block);
    }
}

pub fn range(start: u64, count: u32) -> BlockRange {
    BlockRange::new(Block(start), count)
}

/// Runs all tests of the suite. `open` makes a device with the given number of blocks.
pub fn run_all(open: impl Fn(u64) -> Rig) {
    single_operations(&mut open(64));
    promises(&mut open(64));
    padding_ends_with_its_folio(&mut open(64));
    any_write_replaces_padding(&mut open(64));
    places_outside_are_refused(&mut open(64));
    growth(&mut open(64));
    a_full_device_gives_requests_back(&mut open(2048));
    plans_are_taken_from_the_front(&mut open(2048));
    for seed in 0..3 {
        random_script(&mut open(512), seed);
    }
}

fn single_operations(rig: &mut Rig) {
    assert!(rig.read(range(3, 2)).iter().all(|byte| *byte == 0), "what was never written reads as zeroes");
    rig.write(range(3, 4), 1, Promise::Accepted);
    assert_eq!(&rig.read(range(3, 4))[..], &rig.pattern(range(3, 4), 1)[..]);
    assert_eq!(&rig.read(range(5, 1))[..], &rig.pattern(range(5, 1), 1)[..]);
    assert_eq!(rig.run(Operation::Flush).1, Ok(()));
    assert_eq!(rig.run(Operation::WriteZeroes { range: range(4, 2) }).1, Ok(()));
    assert!(rig.read(range(4, 2)).iter().all(|byte| *byte == 0));
    assert_eq!(&rig.read(range(6, 1))[..], &rig.pattern(range(6, 1), 1)[..], "zeroing leaves the neighbours alone");
    assert_eq!(&rig.read(range(3, 1))[..], &rig.pattern(range(3, 1), 1)[..]);
    let last = range(63, 1);
    rig.write(last, 2, Promise::Accepted);
    assert_eq!(&rig.read(last)[..], &rig.pattern(last, 2)[..]);
    let trimmed = rig.run(Operation::Trim { range: range(3, 1) }).1;
    assert_eq!(trimmed.is_ok(), rig.namespace.geometry().trims, "{trimmed:?}");
}

fn promises(rig: &mut Rig) {
    rig.write(range(8, 2), 3, Promise::Cached);
    for count in [std::num::NonZero::new(9), None] {
        assert_eq!(rig.run(Operation::Evict { from: Block(0), count }).1, Ok(()));
    }
    assert_eq!(&rig.read(range(8, 2))[..], &rig.pattern(range(8, 2), 3)[..], "an eviction loses no unflushed data");
    rig.write(range(1, 3), 4, Promise::Cached);
    assert_eq!(&rig.read(range(1, 3))[..], &rig.pattern(range(1, 3), 4)[..], "a read sees what the cache holds");
    rig.write(range(1, 1), 5, Promise::Accepted);
    assert_eq!(&rig.read(range(1, 1))[..], &rig.pattern(range(1, 1), 5)[..], "and what replaced it");
    assert_eq!(rig.run(Operation::Flush).1, Ok(()));
    let bytes = rig.pattern(range(2, 1), 6);
    let operation = Operation::Write { range: range(2, 1), bytes, promise: Promise::Durable };
    let (_, result) = rig.run(operation);
    assert_eq!(result.is_ok(), rig.namespace.geometry().durable_writes, "{result:?}");
    let expected = if result.is_ok() { 6 } else { 4 };
    assert_eq!(&rig.read(range(2, 1))[..], &rig.pattern(range(2, 1), expected)[..]);
    for version in 7..12 {
        rig.write(range(1, 40), version, Promise::Flushed);
        assert_eq!(&rig.read(range(1, 40))[..], &rig.pattern(range(1, 40), version)[..]);
    }
}

fn padding_ends_with_its_folio(rig: &mut Rig) {
    for block in [31, 32] {
        rig.write(range(block, 1), 1, Promise::Accepted);
    }
    let bytes = rig.pattern(range(15, 3), 2);
    let (_, result) = rig.run(Operation::Write { range: range(15, 3), bytes, promise: Promise::Padded });
    assert_eq!(result.is_ok(), rig.namespace.geometry().large_folios, "{result:?}");
    assert_eq!(rig.read(range(15, 3))[..] == rig.pattern(range(15, 3), 2)[..], result.is_ok());
    assert_eq!(rig.read(range(31, 1)).iter().all(|byte| *byte == 0), result.is_ok());
    assert_eq!(&rig.read(range(32, 1))[..], &rig.pattern(range(32, 1), 1)[..]);
}

fn any_write_replaces_padding(rig: &mut Rig) {
    let first = if rig.namespace.geometry().large_folios { Promise::Padded } else { Promise::Cached };
    rig.write(range(16, 2), 1, first);
    rig.write(range(18, 2), 1, Promise::Accepted);
    rig.write(range(20, 2), 1, Promise::Cached);
    assert_eq!(rig.run(Operation::Flush).1, Ok(()));
    assert_eq!(&rig.read(range(16, 6))[..], &rig.pattern(range(16, 6), 1)[..]);
}

fn places_outside_are_refused(rig: &mut Rig) {
    for outside in [range(64, 1), range(63, 2), range(u64::MAX, 1), range(u64::MAX - 1, 2)] {
        let into = rig.buffer(outside.count);
        let (operation, result) = rig.run(Operation::Read { range: outside, into });
        assert!(matches!(result, Err(DeviceError::Errno(_))), "{outside}: {result:?}");
        assert!(matches!(operation, Operation::Read { into, .. } if into.len() == outside.count as usize * BLOCK_SIZE));
        assert!(rig.run(Operation::WriteZeroes { range: outside }).1.is_err());
    }
}

fn growth(rig: &mut Rig) {
    if !rig.namespace.geometry().grows {
        assert!(rig.run(Operation::Grow { range: range(64, 64) }).1.is_err());
        return;
    }
    assert!(rig.run(Operation::Grow { range: range(65, 64) }).1.is_err(), "growth leaves no gap");
    assert_eq!(rig.run(Operation::Grow { range: range(64, 64) }).1, Ok(()));
    assert_eq!(rig.namespace.geometry().blocks, 128);
    assert!(rig.read(range(60, 40)).iter().all(|byte| *byte == 0));
    rig.write(range(60, 8), 3, Promise::Accepted);
    assert_eq!(&rig.read(range(60, 8))[..], &rig.pattern(range(60, 8), 3)[..]);
}

fn a_full_device_gives_requests_back(rig: &mut Rig) {
    let max = rig.namespace.geometry().in_flight_max;
    let now = rig.now();
    for index in 0..max {
        let into = rig.buffer(1);
        let request = rig.request(Operation::Read { range: range(index as u64, 1), into });
        assert!(rig.namespace.submit(now, request).is_ok());
    }
    assert_eq!(rig.namespace.in_flight(), max);
    let request = rig.request(Operation::Flush);
    let refused = rig.namespace.submit(now, request).expect_err("the device is full");
    assert!(matches!(refused.operation, Operation::Flush));
    let mut done = 0;
    while done < max {
        done += rig.completions().len();
    }
    assert_eq!((done, rig.namespace.in_flight()), (max, 0));
    assert_eq!(rig.run(Operation::Flush).1, Ok(()));
}

fn plans_are_taken_from_the_front(rig: &mut Rig) {
    let max = rig.namespace.geometry().in_flight_max;
    let mut plan = Plan::new();
    for index in 0..max + 3 {
        let range = range(index as u64, 1);
        // A write with a flush takes two entries of a ring, and counts as one request.
        let (bytes, promise) = (rig.pattern(range, 7), Promise::Flushed);
        plan.push_back(rig.request(Operation::Write { range, bytes, promise }));
    }
    let now = rig.now();
    assert_eq!(rig.namespace.submit_plan(now, &mut plan), max);
    assert_eq!(plan.len(), 3);
    let mut done = 0;
    while done < max + 3 {
        for completion in rig.completions() {
            assert_eq!(completion.result, Ok(()));
            done += 1;
        }
        let now = rig.now();
        rig.namespace.submit_plan(now, &mut plan);
    }
    assert_eq!(&rig.read(range(max as u64 + 2, 1))[..], &rig.pattern(range(max as u64 + 2, 1), 7)[..]);
}

/// SPDK splits them, and needs a request of its pool for each part. The device must have 260 MiB.
pub fn a_full_queue_of_the_largest_transfers(rig: &mut Rig) {
    let geometry = rig.namespace.geometry().clone();
    let first = range(1, geometry.transfer_max);
    rig.write(first, 8, Promise::Flushed);
    assert!(rig.read(first)[..] == rig.pattern(first, 8)[..]);
    for index in 0..geometry.in_flight_max as u64 {
        rig.submit(Operation::WriteZeroes { range: range(1 + index * u64::from(first.count), first.count) });
    }
    while rig.namespace.in_flight() > 0 {
        assert!(rig.completions().iter().all(|completion| completion.result.is_ok()));
    }
    assert!(rig.read(first).iter().all(|byte| *byte == 0));
}

/// Compares random reads, writes, zeroes and flushes with a model. Several are in flight, but no write overlaps another
/// one, because the store never does that either.
fn random_script(rig: &mut Rig, seed: u64) {
    let mut random = Random::from_seed(seed);
    let mut model = Medium::new(rig.namespace.geometry().blocks);
    let mut in_flight: Vec<(Token, BlockRange)> = Vec::new();
    for version in 0..400u64 {
        while in_flight.len() > random.below(12) as usize {
            check_completions(rig, &model, &mut in_flight);
        }
        let chosen = range(random.below(480), 1 + random.below(32) as u32);
        if in_flight.iter().any(|(_, other)| other.overlaps(chosen)) {
            continue;
        }
        let operation = match random.below(10) {
            0 => Operation::Flush,
            1 => {
                model.write(chosen.start, &vec![0; chosen.bytes() as usize]);
                Operation::WriteZeroes { range: chosen }
            }
            2..=5 => {
                let bytes = rig.pattern(chosen, version);
                model.write(chosen.start, &bytes);
                let promise = match random.below(5) {
                    0 if rig.namespace.geometry().durable_writes => Promise::Durable,
                    1 => Promise::Cached,
                    2 => Promise::Flushed,
                    _ => Promise::Accepted,
                };
                Operation::Write { range: chosen, bytes, promise }
            }
            _ => Operation::Read { range: chosen, into: rig.buffer(chosen.count) },
        };
        let token = rig.submit(operation);
        in_flight.push((token, chosen));
    }
    while !in_flight.is_empty() {
        check_completions(rig, &model, &mut in_flight);
    }
    for start in (0..model.blocks()).step_by(64) {
        assert_eq!(&rig.read(range(start, 64))[..], &model.read_range(range(start, 64))[..]);
    }
}

fn check_completions(rig: &mut Rig, model: &Medium, in_flight: &mut Vec<(Token, BlockRange)>) {
    for completion in rig.completions() {
        assert_eq!(completion.result, Ok(()));
        let index = in_flight.iter().position(|(token, _)| *token == completion.token);
        in_flight.swap_remove(index.expect("each token completes once"));
        if let Some(Operation::Read { range, into }) = completion.operation {
            assert_eq!(&into[..], &model.read_range(range)[..], "{range}");
        }
    }
}

/// Uses io_uring, unless the system refuses it.
pub fn uring_here() -> Option<Engine> {
    let folder = tempfile::tempdir().unwrap();
    let file = FileOptions { create: Some(BLOCK_SIZE as u64), ..FileOptions::new(folder.path().join("probe")) };
    match open(&DeviceOpenOptions::File { file, engine: Engine::Uring }) {
        Ok(_) => Some(Engine::Uring),
        Err(error) => {
            println!("skipped: {error}");
            None
        }
    }
}

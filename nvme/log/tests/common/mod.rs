//! A node on the simulated device: one store and one device queue for each core, the slab pool, and simulated time.

mod copies;

use arena::{Arena, ArenaSize};
use base::*;
use batch::{BatchBuilder, BatchProducer, Batches, CheckedBatch, EndTransaction};
use nvme_device::sim::SimDisk;
use nvme_device::spdk::SimDrive;
use nvme_device::{DeviceOpenOptions, QueueOptions};
use nvme_format::Superblock;
use nvme_plan::{Class, Completion, DeviceRequest, Namespace, Operation, Plan, Promise};
use pollux_nvme_log::*;
use std::time::Duration;

pub const START: Now = Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1_700_000_000_000) };

/// With these, a simulation of less than a second clears all the time.
pub const EAGER_CLEARING: ClearingOptions =
    ClearingOptions { delay: Duration::from_micros(500), bytes_per_second_min: 4 << 30 };

pub fn advance(now: Now, by: Duration) -> Now {
    Now { monotonic: now.monotonic + by, wall: WallMillis(now.wall.0 + by.as_millis() as i64) }
}

/// Moves the time to the next completion of the device, or a little forward.
pub fn tick(now: &mut Now, disk: &SimDisk) {
    let next = disk.next_event().unwrap_or(now.monotonic + Duration::from_micros(100));
    let step = next.since(now.monotonic).clamp(Duration::from_micros(1), Duration::from_millis(5));
    let before = now.monotonic.millis();
    now.monotonic = now.monotonic + step;
    now.wall = WallMillis(now.wall.0 + (now.monotonic.millis() - before) as i64);
}

pub fn arena(queue: &dyn Namespace, core: CoreId, bytes: usize) -> Arena {
    Arena::for_device(core, ArenaSize { bytes, oversized_max: OVERSIZED_MAX }, queue.dma()).expect("memory")
}

pub fn submit(queue: &mut dyn Namespace, now: Now, plan: &mut Plan) -> bool {
    while let Some(request) = plan.pop_front() {
        if let Err(request) = queue.submit(now, request) {
            plan.push_front(request);
            return queue.in_flight() > 0;
        }
    }
    true
}

pub fn format(disk: &SimDisk, cpus: u16, bytes_max: u64, random: &mut Random, now: &mut Now) -> Superblock {
    let mut queue = disk.open();
    let mut options = FormatOptions::new("pollux-test-cluster-00", NodeId(1), Uuid(42), cpus);
    options.bytes_max = bytes_max;
    let arena = arena(&queue, CoreId(0), 16 << 20);
    let mut formatting = Formatting::new(options, queue.geometry(), arena, random).expect("it fits");
    let mut plan = Plan::new();
    let mut completions = Vec::new();
    for _ in 0..1_000_000 {
        if let Some(result) = formatting.poll(&mut plan) {
            return result.expect("formatted");
        }
        submit(&mut queue, *now, &mut plan);
        tick(now, disk);
        queue.poll(*now, usize::MAX, &mut completions);
        for completion in completions.drain(..) {
            formatting.on_completion(completion);
        }
    }
    panic!("the format does not end");
}

/// What stands between the store and the simulated disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    Direct,
    /// The device for SPDK, over the fake.
    Spdk {
        is_fabrics: bool,
    },
}

/// Makes the queue of a core.
type Attach = Box<dyn Fn(CoreId) -> Box<dyn Namespace>>;

impl Driver {
    fn connect(self, disk: &SimDisk) -> Attach {
        let disk = disk.clone();
        let Driver::Spdk { is_fabrics } = self else { return Box::new(move |_| Box::new(disk.open())) };
        let drive = SimDrive::new(&disk, |_| {});
        let device = nvme_device::open(&DeviceOpenOptions::Spdk(drive.options(is_fabrics))).expect("it connects");
        Box::new(move |core| drive.timed(device.attach(&QueueOptions { core, ..Default::default() }).expect("a queue")))
    }
}

pub struct Core {
    pub store: Store,
    /// The store's memory.
    pub arena: Arena,
    pub queue: Box<dyn Namespace>,
    pub plan: Plan,
    completions: Vec<Completion>,
    pub events: Vec<LogEvent>,
}

pub struct Node {
    pub disk: SimDisk,
    pub cores: Vec<Core>,
    pub slab_pool: SlabPool,
    pub superblock_writer: SuperblockWriter,
    pub report: RecoveryReport,
    pub superblock: Superblock,
    pub view: Option<SavedView>,
    pub now: Now,
    /// A turn begins at this time, even if the device completes nothing.
    pub wakes_at: Option<Monotonic>,
    /// Number of blocks that the device had to fill with zeroes.
    pub zeroed: u64,
    /// Number of writes of core 0 that bypassed the page cache.
    pub uncached: usize,
    /// The writes of core 0 with `Promise::Padded`.
    pub padded: Vec<BlockRange>,
    /// The writes of core 0 in the order of their submission.
    pub writes: Vec<(Class, BlockRange)>,
    /// Bytes that core 0 has read and written in the background.
    pub background_bytes: u64,
    /// Bytes that core 0 has read.
    pub read_bytes: u64,
    /// Bytes that all cores have read and written.
    pub moved_bytes: u64,
}

pub fn options(cores: u16) -> OpenOptions {
    let store = StoreOptions { zero_ahead: false, ..StoreOptions::default() };
    OpenOptions { cores, store, boot: Uuid(1), accept_loss: false }
}

/// Opens the namespace. Returns `None` if that takes more than `steps` turns.
pub fn try_open(
    disk: &SimDisk,
    options: &OpenOptions,
    random: &mut Random,
    now: &mut Now,
    steps: usize,
) -> Option<Result<Node, OpenError>> {
    try_open_through(Driver::Direct, disk, options, random, now, steps)
}

pub fn try_open_through(
    driver: Driver,
    disk: &SimDisk,
    options: &OpenOptions,
    random: &mut Random,
    now: &mut Now,
    steps: usize,
) -> Option<Result<Node, OpenError>> {
    run_opening(driver, |opening| opening, disk, options, random, now, steps)
}

pub fn open_member(
    disk: &SimDisk,
    options: &OpenOptions,
    random: &mut Random,
    now: &mut Now,
) -> Result<Node, OpenError> {
    run_opening(Driver::Direct, Opening::for_member, disk, options, random, now, 1_000_000).expect("the opening ends")
}

fn run_opening(
    driver: Driver,
    adjust: fn(Opening) -> Opening,
    disk: &SimDisk,
    options: &OpenOptions,
    random: &mut Random,
    now: &mut Now,
    steps: usize,
) -> Option<Result<Node, OpenError>> {
    let attach = driver.connect(disk);
    let mut queue = attach(CoreId(0));
    let arena = arena(&*queue, CoreId(0), 20 << 20);
    let seed = Random::from_seed(random.next_u64());
    let mut opening = adjust(Opening::new(options.clone(), queue.geometry(), arena, seed));
    let mut plan = Plan::new();
    let mut completions = Vec::new();
    for _ in 0..steps {
        match opening.poll(*now, &mut plan) {
            Some(Err(error)) => return Some(Err(error)),
            Some(Ok(opened)) => {
                assert!(plan.is_empty() && queue.in_flight() == 0);
                return Some(Ok(Node::from_opened(disk, &attach, opened, options, random, *now)));
            }
            None => {}
        }
        submit(&mut *queue, *now, &mut plan);
        tick(now, disk);
        queue.poll(*now, usize::MAX, &mut completions);
        for completion in completions.drain(..) {
            opening.on_completion(*now, completion);
        }
    }
    None
}

pub fn open(disk: &SimDisk, options: &OpenOptions, random: &mut Random, now: &mut Now) -> Node {
    match try_open(disk, options, random, now, 1_000_000) {
        Some(Ok(node)) => node,
        Some(Err(error)) => panic!("the namespace does not open: {error}"),
        None => panic!("the opening does not end"),
    }
}

fn deliver_replies(now: Now, slab_pool: &mut SlabPool, cores: &mut [Core]) {
    while let Some((core, reply)) = slab_pool.take_reply() {
        cores[usize::from(core.0)].store.on_slab_reply(now, reply);
    }
}

pub fn checked(bytes: &[u8]) -> CheckedBatch<'_> {
    CheckedBatch::check(bytes).expect("a good batch").0
}

impl Node {
    fn from_opened(
        disk: &SimDisk,
        attach: &Attach,
        opened: Opened,
        options: &OpenOptions,
        random: &mut Random,
        now: Now,
    ) -> Node {
        let mut cores = Vec::new();
        for seed in opened.seeds {
            let queue = attach(seed.core);
            let arena = arena(&*queue, seed.core, options.store.tail_cache + (20 << 20));
            let seed_random = Random::from_seed(random.next_u64());
            cores.push(Core {
                store: Store::from_seed(seed, options.store.clone(), arena.clone(), seed_random),
                arena,
                queue,
                plan: Plan::new(),
                completions: Vec::new(),
                events: Vec::new(),
            });
        }
        Node {
            disk: disk.clone(),
            cores,
            slab_pool: opened.slab_pool,
            superblock_writer: SuperblockWriter::new(opened.superblock.clone()),
            report: opened.report,
            superblock: opened.superblock,
            view: opened.view,
            now,
            wakes_at: None,
            zeroed: 0,
            uncached: 0,
            padded: Vec::new(),
            writes: Vec::new(),
            background_bytes: 0,
            read_bytes: 0,
            moved_bytes: 0,
        }
    }

    pub fn store(&mut self) -> &mut Store {
        &mut self.cores[0].store
    }

    /// Returns the core that has a partition, and its slot there.
    pub fn find(&self, id: PartitionId) -> Option<(usize, LogSlot)> {
        self.cores.iter().enumerate().find_map(|(index, core)| Some((index, core.store.find(id)?)))
    }

    /// Gives every core and the device one turn.
    pub fn turn(&mut self) {
        self.submit_requests();
        self.complete_requests();
    }

    /// The first half of a turn: the cores work, and the device gets their requests.
    pub fn submit_requests(&mut self) {
        let now = self.now;
        let Node { cores, slab_pool, superblock_writer, zeroed, writes, .. } = self;
        for core in cores.iter_mut() {
            core.store.poll(now, &mut core.plan, &mut core.events);
            core.store.poll_background(now, &mut core.plan, &mut core.events);
            let owed = core.store.needs_another_turn();
            while let Some(request) = core.store.take_slab_request() {
                assert!(owed, "the owner may sleep now, though {request:?} is waiting");
                slab_pool.on_request(now, request);
            }
        }
        for index in 0..cores.len() {
            if let Some(next) = cores[index].store.take_drive_turn() {
                cores[usize::from(next.0)].store.on_drive_turn();
            }
        }
        deliver_replies(now, slab_pool, cores);
        slab_pool.poll(now, &mut cores[0].plan);
        superblock_writer.poll(now, &mut cores[0].plan);
        let is_uncached = |request: &&DeviceRequest| matches!(request.operation, Operation::Write { promise, .. } if !promise.is_cached());
        self.uncached += cores[0].plan.iter().filter(is_uncached).count();
        self.padded.extend(cores[0].plan.iter().filter_map(|request| match request.operation {
            Operation::Write { range, promise: Promise::Padded, .. } => Some(range),
            _ => None,
        }));
        writes.extend(cores[0].plan.iter().filter_map(|request| match request.operation {
            Operation::Write { range, .. } | Operation::WriteZeroes { range } => Some((request.class, range)),
            _ => None,
        }));
        for request in cores[0].plan.iter() {
            if let Operation::Read { range, .. } = request.operation {
                self.read_bytes += range.bytes();
            }
        }
        for request in cores[0].plan.iter().filter(|request| request.class == Class::Background) {
            if let Operation::Read { range, .. } | Operation::Write { range, .. } = request.operation {
                self.background_bytes += range.bytes();
            }
        }
        for core in cores.iter_mut() {
            let zeroes = |request: &DeviceRequest| match request.operation {
                Operation::WriteZeroes { range } => u64::from(range.count),
                _ => 0,
            };
            *zeroed += core.plan.iter().map(zeroes).sum::<u64>();
            let bytes = |request: &DeviceRequest| match request.operation {
                Operation::Read { range, .. } | Operation::Write { range, .. } => range.bytes(),
                _ => 0,
            };
            self.moved_bytes += core.plan.iter().map(bytes).sum::<u64>();
            submit(&mut *core.queue, now, &mut core.plan);
            self.moved_bytes -= core.plan.iter().map(bytes).sum::<u64>();
        }
    }

    /// The second half of a turn: time passes, and the cores get the completions.
    pub fn complete_requests(&mut self) {
        let wakes_at = self.wakes_at.filter(|at| *at > self.now.monotonic);
        tick(&mut self.now, &self.disk);
        self.now.monotonic = wakes_at.map_or(self.now.monotonic, |at| at.min(self.now.monotonic));
        let now = self.now;
        let Node { cores, slab_pool, superblock_writer, .. } = self;
        for core in cores.iter_mut() {
            core.queue.poll(now, usize::MAX, &mut core.completions);
            for completion in core.completions.drain(..) {
                if SlabPool::owns(completion.token) {
                    slab_pool.on_completion(now, &completion);
                } else if SuperblockWriter::owns(completion.token) {
                    superblock_writer.on_completion(&completion).expect("the superblock is written");
                } else {
                    core.store.on_completion(now, completion, &mut core.events);
                }
            }
        }
    }

    pub fn turns(&mut self, count: usize) {
        for _ in 0..count {
            self.turn();
        }
    }

    /// Gives a turn. If nothing is under way then, time passes until the next deadline, as in a loop that sleeps.
    pub fn turn_and_sleep(&mut self, until: Monotonic) {
        self.turns(2);
        deliver_replies(self.now, &mut self.slab_pool, &mut self.cores);
        let is_active =
            |core: &Core| core.queue.in_flight() > 0 || core.store.needs_another_turn() || !core.store.is_at_rest();
        if !self.cores.iter().any(is_active) {
            let deadlines = self.cores.iter().map(|core| core.store.next_deadline());
            let next = deadlines.chain([self.slab_pool.next_deadline()]).flatten().fold(until, Monotonic::min);
            self.now = advance(self.now, next.max(self.now.monotonic).since(self.now.monotonic));
        }
    }

    pub fn pass_time(&mut self, time: Duration) {
        let until = self.now.monotonic + time;
        while self.now.monotonic < until {
            self.turn_and_sleep(until);
        }
    }

    /// Gives turns until all appended records are durable, and at least one.
    pub fn settle(&mut self) {
        for _ in 0..200_000 {
            self.turn();
            let settled = self.cores.iter().all(|Core { store, .. }| {
                let is_durable = |slot| store.partition(slot).durable_end() == store.partition(slot).end();
                store.slots().all(|(slot, _)| is_durable(slot)) && !store.needs_another_turn()
            });
            if settled {
                return;
            }
        }
        panic!("the store does not settle");
    }

    /// Creates a partition on core 0. Gives turns as long as the store refuses with `Pressure`.
    pub fn create(&mut self, number: u128, config: LogConfig) -> LogSlot {
        for _ in 0..100_000 {
            let now = self.now;
            match self.store().create(now, partition(number), 0, config.clone()) {
                Err(ChangeError::Pressure) => self.turn(),
                other => return other.expect("created"),
            }
        }
        panic!("the pressure does not end");
    }

    /// Appends on core 0. Gives turns as long as the store refuses with `Pressure`.
    pub fn append(&mut self, slot: LogSlot, batch: &[u8], epoch: i32) -> Result<Appended, AppendError> {
        for _ in 0..100_000 {
            let now = self.now;
            let mode = AppendMode::Leader { epoch: LeaderEpoch(epoch) };
            match self.store().append_batch(now, slot, &checked(batch), mode) {
                Err(AppendError::Pressure) => self.turn(),
                other => return other,
            }
        }
        panic!("the pressure does not end");
    }

    /// Reads a whole log as a consumer does, with at most `max` bytes in a fetch.
    pub fn read_all(&mut self, core: usize, slot: LogSlot, upper: Offset, max: usize) -> Vec<u8> {
        let mut all = Vec::new();
        let mut from = self.cores[core].store.partition(slot).local_start();
        while let Some(bytes) = self.fetch(core, slot, from, upper, max) {
            let last = Batches::new(&bytes).last().expect("a batch").expect("a good one");
            let first = Batches::new(&bytes).next().expect("a batch").expect("a good one");
            assert!(first.header().last_offset() >= from, "the first batch contains the offset");
            from = last.header().next_offset();
            all.extend_from_slice(&bytes);
        }
        all
    }

    /// Fetches once, with all the reads that this takes.
    pub fn fetch(&mut self, core: usize, slot: LogSlot, from: Offset, upper: Offset, max: usize) -> Option<Vec<u8>> {
        loop {
            let now = self.now;
            let store = &mut self.cores[core].store;
            let parts = match store.locate(now, slot, from, upper, max) {
                Located::Nothing => return None,
                Located::OutOfRange => panic!("{from} is out of range"),
                Located::NeedsRead(plan) => {
                    let ticket = store.read(plan);
                    self.wait_read(core, ticket).expect("it can be read");
                    continue;
                }
                Located::Found(parts, ..) => parts,
            };
            let mut bytes = Vec::new();
            for part in parts {
                match part {
                    Part::Memory(part) => bytes.extend_from_slice(&part),
                    Part::Device(stretch) => {
                        let ticket = self.cores[core].store.read_leased(stretch);
                        bytes.extend_from_slice(&self.wait_read(core, ticket).expect("it can be read"));
                    }
                }
            }
            assert!(!bytes.is_empty());
            return Some(bytes);
        }
    }

    /// Returns the aborted transactions that overlap these offsets, in the order of their markers.
    pub fn aborted(&mut self, core: usize, slot: LogSlot, mut offsets: std::ops::Range<Offset>) -> Vec<AbortedRange> {
        let mut found: Vec<AbortedRange> = Vec::new();
        let start = offsets.start;
        while !offsets.is_empty() {
            match self.cores[core].store.aborted_known_until(slot, offsets.clone()) {
                Ok(end) => {
                    let ranges = self.cores[core].store.aborted(slot, offsets.start..end);
                    found.extend(
                        ranges.into_iter().filter(|range| offsets.start == start || range.first >= offsets.start),
                    );
                    offsets.start = end;
                }
                Err(plan) => {
                    let ticket = self.cores[core].store.read(plan);
                    self.wait_read(core, ticket).expect("the pages can be read");
                }
            }
        }
        found.sort_by_key(|range| range.last);
        found
    }

    pub fn wait_read(&mut self, core: usize, ticket: ReadTicket) -> Result<Vec<u8>, ReadError> {
        for _ in 0..100_000 {
            let done = self.cores[core]
                .events
                .iter()
                .position(|event| matches!(event, LogEvent::ReadDone { ticket: done, .. } if *done == ticket));
            if let Some(index) = done {
                let LogEvent::ReadDone { result, .. } = self.cores[core].events.remove(index) else { unreachable!() };
                return result.map(|bytes| bytes.to_vec());
            }
            self.turn();
        }
        panic!("a read does not end");
    }

    /// Kills the process. The device keeps its data and the requests in flight.
    pub fn kill(self) -> (SimDisk, Now) {
        (self.disk.clone(), self.now)
    }
}

/// Returns the stretch that a reader at offset `from` needs.
pub fn stretch(node: &mut Node, slot: LogSlot, from: i64) -> Stretch {
    loop {
        let now = node.now;
        let upper = node.store().partition(slot).end();
        match node.store().locate(now, slot, Offset(from), upper, 1) {
            Located::NeedsRead(ReadPlan::Stretch(stretch)) => return stretch,
            Located::NeedsRead(plan) => {
                let ticket = node.store().read(plan);
                node.wait_read(0, ticket).expect("it can be read");
            }
            Located::Found(parts, ..) => match parts.into_iter().next() {
                Some(Part::Device(stretch)) => return stretch,
                other => panic!("{from} is in memory: {other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }
}

pub fn partition(number: u128) -> PartitionId {
    PartitionId { topic: TopicId(Uuid(1000 + number)), index: PartitionIndex((number % 3) as i32) }
}

/// Makes a batch of random bytes.
pub fn batch(random: &mut Random, records: usize, value: usize, at: WallMillis) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    fill(&mut builder, random, records, value, at);
    builder.build()
}

fn fill(builder: &mut BatchBuilder, random: &mut Random, records: usize, value: usize, at: WallMillis) {
    let mut bytes = vec![0; value];
    for number in 0..records {
        random.fill(&mut bytes);
        builder.append(WallMillis(at.0 + number as i64), None, Some(&bytes), &[]);
    }
}

pub fn producer_batch(
    random: &mut Random,
    records: usize,
    value: usize,
    at: WallMillis,
    (id, epoch, sequence): (i64, i16, i32),
    transactional: bool,
) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    let base_sequence = Some(Sequence(sequence));
    builder.producer(BatchProducer { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence });
    builder.transactional(transactional);
    fill(&mut builder, random, records, value, at);
    builder.build()
}

pub fn marker(id: i64, epoch: i16, committed: bool, at: WallMillis) -> Vec<u8> {
    let end = EndTransaction { committed, coordinator_epoch: 3 };
    end.build(ProducerId(id), ProducerEpoch(epoch), at).build()
}

/// Returns the batch as it is in the log.
pub fn stamped(batch: &[u8], base: Offset, epoch: i32) -> Vec<u8> {
    let mut bytes = batch.to_vec();
    batch::stamp_offset(&mut bytes, base, LeaderEpoch(epoch));
    bytes
}

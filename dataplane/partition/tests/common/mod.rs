//! What the tests do with a `Node`: they build batches, send commands, and wait for the outcomes.

mod node;

pub use node::*;

use arena::BufferRef;
use base::*;
use batch::{BatchBuilder, BatchProducer, Batches};
use handoff::*;
use nvme_device::sim::SimDisk;
use nvme_log::StoreOptions;
use std::cell::Cell;
use std::time::Duration;

thread_local! {
    /// Numbers the requests of a test.
    static NEXT_REQUEST: Cell<u32> = const { Cell::new(0) };
}

impl Node {
    pub fn new(mib: u64, seed: u64) -> Node {
        Node::with_store(mib, seed, store_options())
    }

    pub fn with_store(mib: u64, seed: u64, options: StoreOptions) -> Node {
        let (disk, mut now) = (new_disk(mib, seed), START);
        format(&disk, &mut now);
        Node::open(&disk, seed, now, &broker(&[]), options)
    }

    /// Ends the process. Writes that are in flight may reach the device or not.
    pub fn kill(self) -> (SimDisk, Now) {
        (self.disk, self.now)
    }

    pub fn turns(&mut self, count: usize) {
        (0..count).for_each(|_| self.turn());
    }

    pub fn pass(&mut self, step: Duration) {
        pass(&mut self.now, step);
        self.turn();
    }

    pub fn request_id(&mut self) -> PendingRequestId {
        NEXT_REQUEST.set(NEXT_REQUEST.get() + 1);
        PendingRequestId { core: CORE, slot: NEXT_REQUEST.get(), generation: 0 }
    }

    /// Runs turns until there is an outcome for which `wanted` is true, and takes it.
    pub fn wait<T>(&mut self, what: &str, mut wanted: impl FnMut(&Outcome) -> bool, take: impl Fn(Outcome) -> T) -> T {
        for _ in 0..200_000 {
            if let Some(found) = self.outcomes.iter().position(&mut wanted) {
                return take(self.outcomes.remove(found));
            }
            self.turn();
        }
        panic!("{what} does not come");
    }

    /// Runs turns until `take` finds something.
    pub fn wait_for<T>(&mut self, mut take: impl FnMut(&mut Node) -> Option<T>) -> T {
        for _ in 0..200_000 {
            if let Some(found) = take(self) {
                return found;
            }
            self.turn();
        }
        panic!("it does not come");
    }

    pub fn produce_command(&mut self, acks: Acks, entries: Vec<(PartitionId, Option<Vec<u8>>)>) -> Produce {
        let entry = |(index, (partition, records)): (usize, (PartitionId, Option<Vec<u8>>))| ProduceEntry {
            index: EntryIndex(index as u32),
            partition,
            records: records.map(|bytes| BufferRef::from_vec(bytes).into_parcel()),
            restore_at: None,
        };
        Produce {
            request_id: self.request_id(),
            acks,
            is_sampled: false,
            version: 11,
            transactional_id: None,
            deadline: self.now.monotonic + Duration::from_secs(30),
            entries: entries.into_iter().enumerate().map(entry).collect(),
            answers: Vec::new(),
        }
    }

    pub fn produce_async(&mut self, acks: Acks, partition: PartitionId, batch: Vec<u8>) -> PendingRequestId {
        let command = self.produce_command(acks, vec![(partition, Some(batch))]);
        let request_id = command.request_id;
        self.send(Command::Produce(command));
        request_id
    }

    pub fn produced(&mut self, request_id: PendingRequestId) -> Vec<Produced> {
        self.wait(
            "an answer to produce",
            |outcome| matches!(outcome, Outcome::Produced { request_id: its, .. } if *its == request_id),
            |outcome| match outcome {
                Outcome::Produced { last: true, mut entries, .. } => {
                    entries.sort_by_key(|produced| produced.index);
                    entries
                }
                other => panic!("{other:?}"),
            },
        )
    }

    pub fn produce(
        &mut self,
        acks: Acks,
        partition: PartitionId,
        batch: Vec<u8>,
    ) -> Result<AppendedBatch, ProduceError> {
        let request_id = self.produce_async(acks, partition, batch);
        self.produced(request_id).remove(0).result
    }

    pub fn fetch_command(&mut self, entries: Vec<FetchEntry>, wait: bool) -> Fetch {
        Fetch {
            request_id: self.request_id(),
            reader: ReaderKind::Consumer(Isolation::ReadUncommitted),
            read_from: ReadFrom::Leader,
            follower: None,
            bytes_max: 50 << 20,
            ready_max: base::limits::RESPONSE_WINDOW as u32,
            ranges_max: 512,
            delayed_since: None,
            has_bytes: false,
            wait,
            bytes_min: 1,
            entries,
        }
    }

    pub fn fetched(&mut self, request_id: PendingRequestId) -> Vec<FetchedPartition> {
        self.wait(
            "an answer to fetch",
            |outcome| matches!(outcome, Outcome::Fetched { request_id: its, .. } if *its == request_id),
            |outcome| match outcome {
                Outcome::Fetched { entries, .. } => entries,
                other => panic!("{other:?}"),
            },
        )
    }

    pub fn fetch(&mut self, partition: PartitionId, offset: i64, bytes_max: u32) -> Result<FetchedRecords, FetchError> {
        let command = self.fetch_command(vec![entry(partition, offset, bytes_max)], false);
        let request_id = command.request_id;
        self.send(Command::Fetch(command));
        self.fetched(request_id).remove(0).result
    }

    /// Gives the ready bytes of an answer back. Only the ranges that name its bytes are left.
    pub fn give_back(&mut self, mut records: FetchedRecords) -> FetchedRecords {
        let ready: usize = records.ready.drain(..).map(|piece| piece.len()).sum();
        let again = records.again.take();
        assert_eq!(again.map_or(0, |again| again.length as usize), ready);
        records.rest.splice(0..0, again);
        records
    }

    /// Reads more bytes of an answer.
    pub fn window(&mut self, stretches: Vec<StoredRange>, bytes_max: u32) -> Result<WindowRead, FetchError> {
        let request_id = self.request_id();
        self.send(Command::ReadWindow(ReadWindow { request_id, ranges: stretches, bytes_max, pieces: Vec::new() }));
        self.wait(
            "a window",
            |outcome| matches!(outcome, Outcome::Window { request_id: its, .. } if *its == request_id),
            |outcome| match outcome {
                Outcome::Window { result, .. } => result,
                other => panic!("{other:?}"),
            },
        )
    }

    /// Reads all bytes of an answer, at most `step` bytes at a time.
    pub fn whole(&mut self, records: FetchedRecords, step: u32) -> Vec<u8> {
        let mut bytes: Vec<u8> = records.ready.iter().flat_map(|piece| piece.to_vec()).collect();
        let mut rest = records.rest;
        while !rest.is_empty() {
            let window = self.window(rest, step).expect("it can be read");
            let length: usize = window.pieces.iter().map(|(piece, _)| piece.len()).sum();
            assert!(length > 0 && length <= step as usize);
            for (piece, again) in &window.pieces {
                assert_eq!(again.length as usize, piece.len());
                bytes.extend_from_slice(piece);
            }
            rest = window.rest;
        }
        assert_eq!(bytes.len(), records.bytes as usize);
        bytes
    }

    /// Fetches all records from `offset` to the end of the log.
    pub fn consume(&mut self, partition: PartitionId, mut offset: i64, bytes_max: u32) -> Vec<u8> {
        let mut all = Vec::new();
        loop {
            let records = self.fetch(partition, offset, bytes_max).expect("it can be fetched");
            if records.bytes == 0 {
                return all;
            }
            let first_batch = records.first_batch as usize;
            let bytes = self.whole(records, 100_000);
            let mut batches = Batches::new(&bytes);
            let mut next = offset;
            for (number, view) in (&mut batches).enumerate() {
                let view = view.expect("a good batch");
                view.check_crc().expect("a good CRC");
                if number == 0 {
                    assert_eq!(view.size(), first_batch);
                    assert!(view.base_offset().0 <= offset && view.last_offset().0 >= offset);
                }
                next = view.next_offset().0;
            }
            assert!(next > offset, "a fetch makes progress");
            all.extend_from_slice(&bytes[..bytes.len() - batches.rest().len()]);
            offset = next;
        }
    }
}

pub fn partition(number: u128) -> PartitionId {
    PartitionId { topic: TopicId(Uuid(1000 + number)), index: PartitionIndex(0) }
}

pub fn entry(partition: PartitionId, offset: i64, bytes_max: u32) -> FetchEntry {
    FetchEntry {
        index: EntryIndex(0),
        partition,
        current_epoch: None,
        last_fetched_epoch: None,
        offset: Offset(offset),
        log_start: Offset(-1),
        bytes_max: Some(bytes_max),
    }
}

/// A batch of records with values of `size` bytes and timestamps from `at` on.
pub fn builder(records: usize, size: usize, at: i64) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    for number in 0..records {
        let value: Vec<u8> = (0..size).map(|i| (i * 7 + number + at as usize) as u8).collect();
        builder.append(WallMillis(at + number as i64), Some(b"key"), Some(&value), &[]);
    }
    builder
}

pub fn batch(records: usize, size: usize) -> Vec<u8> {
    builder(records, size, START.wall.0).build()
}

pub fn producer_batch(records: usize, id: i64, epoch: i16, sequence: i32) -> Vec<u8> {
    let mut builder = builder(records, 20, START.wall.0);
    let base_sequence = Some(Sequence(sequence));
    builder.producer(BatchProducer { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence });
    builder.build()
}

pub fn stamped(batch: &[u8], base: i64, epoch: i32) -> Vec<u8> {
    let mut bytes = batch.to_vec();
    batch::stamp_offset(&mut bytes, Offset(base), LeaderEpoch(epoch));
    bytes
}

/// Caches that are so small that almost all reads go to the device.
pub fn tight() -> StoreOptions {
    StoreOptions { tail_cache: 64 << 10, read_cache: 0, index_cache: 1 << 10, ..store_options() }
}

pub fn tight_node(seed: u64) -> Node {
    Node::with_store(96, seed, tight())
}

//! Reads and writes the four copies of the superblock.
//!
//! Every update writes two copies, flushes, writes the other two, and flushes again. So at any moment two equal copies
//! of either the old or the new superblock are on the medium.

use crate::device::io_batch::IoBatch;
use arena::Arena;
use base::{BlockRange, Now};
use nvme_format::Superblock;
use nvme_format::region::superblock_candidates;
use nvme_format::superblock::{
    CopyBlocks, FlushMethod, SuperblockReading, choose, copies_named_at_start, media_format, read,
};
use nvme_plan::{Class, Completion, DeviceError, DeviceRequest, Geometry, Operation, Plan, Promise, Token};
use std::collections::VecDeque;
use std::time::Duration;

/// A write or flush of the superblock that takes longer has failed (nvme/README.md rule 6).
const DEADLINE: Duration = Duration::from_secs(30);
/// Marks the writer's requests. The tokens of a store on the same queue never have this number.
const TOKEN: Token = Token(u64::MAX - 1);

/// The two pairs in which the copies are written.
const PAIRS: [[usize; 2]; 2] = [[0, 1], [2, 3]];

/// Finds the superblock of a namespace that is being opened or formatted.
pub struct SuperblockSearch {
    blocks: u64,
    /// The places that were read, and the results of reading the four copies there.
    read: Vec<(CopyBlocks, [usize; 4])>,
}

impl SuperblockSearch {
    /// Asks for all places where a format may have put the copies.
    pub fn new(blocks: u64, io: &mut IoBatch) -> SuperblockSearch {
        let mut search = SuperblockSearch { blocks, read: Vec::new() };
        search.read_places(superblock_candidates(blocks), io);
        search
    }

    fn read_places(&mut self, places: Vec<CopyBlocks>, io: &mut IoBatch) {
        for copies in places {
            self.read.push((copies, copies.map(|block| io.read_copy(BlockRange::new(block, 1)))));
        }
    }

    /// Asks for further places, which the copies at the start of the namespace name. Returns false if there are none.
    pub fn follow_start(&mut self, io: &mut IoBatch) -> bool {
        let Some((_, [first, _, second, _])) = self.read.first().copied() else { return false };
        let mut named = copies_named_at_start([first, second].map(|copy| io.result(copy)));
        named.retain(|copies| {
            self.read.iter().all(|(read, _)| read != copies) && copies.iter().all(|block| block.0 < self.blocks)
        });
        let found = !named.is_empty();
        self.read_places(named, io);
        found
    }

    /// Returns what the copies say, for each of the places that were read.
    pub fn readings<'a>(&'a self, io: &'a IoBatch) -> impl Iterator<Item = (CopyBlocks, SuperblockReading)> {
        self.read.iter().map(|(copies, results)| (*copies, read(results.map(|result| io.result(result)))))
    }

    /// A copy that the device cannot read counts as damaged. If the other copies are not enough, this returns the
    /// device's error, because another attempt may succeed.
    pub fn choose(&self, io: &IoBatch) -> Result<SuperblockReading, DeviceError> {
        match choose(self.blocks, self.readings(io)).1 {
            found @ (SuperblockReading::Present { .. } | SuperblockReading::Newer(_)) => Ok(found),
            other => io.copy_error().map_or(Ok(other), Err),
        }
    }

    /// Returns the oldest media format among the copies in the places that `choose` takes.
    pub fn media_format(&self, io: &IoBatch) -> Option<u32> {
        let (_, results) = self.read.get(choose(self.blocks, self.readings(io)).0)?;
        results.iter().enumerate().filter_map(|(copy, result)| media_format(io.result(*result), copy)).min()
    }
}

/// Reads the superblock, and writes nothing. So a node can see whose namespace it has before it opens it.
pub struct SuperblockProbe {
    io: IoBatch,
    search: SuperblockSearch,
}

impl SuperblockProbe {
    pub fn new(geometry: &Geometry, arena: Arena) -> SuperblockProbe {
        let mut io = IoBatch::new(arena, geometry);
        SuperblockProbe { search: SuperblockSearch::new(geometry.blocks, &mut io), io }
    }

    /// Continues as far as possible without waiting for the device.
    pub fn poll(&mut self, plan: &mut Plan) -> Option<Result<SuperblockReading, DeviceError>> {
        loop {
            match self.io.poll(plan) {
                Err(error) => return Some(Err(error)),
                Ok(false) => return None,
                Ok(true) if self.search.follow_start(&mut self.io) => {}
                Ok(true) => return Some(self.search.choose(&self.io)),
            }
        }
    }

    pub fn on_completion(&mut self, completion: Completion) {
        self.io.on_completion(completion);
    }
}

/// Writes all copies, one pair after the other.
pub fn write_superblock(superblock: &Superblock, io: &mut IoBatch) {
    for pair in PAIRS {
        for copy in pair {
            io.write(superblock.map.superblock_copies()[copy], superblock.encode(copy));
        }
        io.flush();
    }
}

/// Updates the superblock while the node runs. The first core of the drive has the only writer.
pub struct SuperblockWriter {
    superblock: Superblock,
    /// What is left of the update under way.
    steps: VecDeque<Operation>,
    in_flight: bool,
}

impl SuperblockWriter {
    /// `superblock` is what the medium holds.
    pub fn new(superblock: Superblock) -> SuperblockWriter {
        SuperblockWriter { superblock, steps: VecDeque::new(), in_flight: false }
    }

    /// Returns whether an update is under way. Until it ends, the copies differ.
    pub fn is_updating(&self) -> bool {
        self.in_flight || !self.steps.is_empty()
    }

    /// Begins to store the method. Returns false if that is not possible now, because an update is under way or memory
    /// is short.
    pub fn store_flush_method(&mut self, method: FlushMethod, arena: &Arena) -> bool {
        let next = Superblock { sequence: self.superblock.sequence + 1, flush: method, ..self.superblock.clone() };
        self.superblock.flush == method || self.begin_update(next, arena)
    }

    /// The epoch of the drive. During an update, it may not be durable yet.
    pub fn epoch(&self) -> u64 {
        self.superblock.epoch()
    }

    /// As `store_flush_method`, for a higher epoch.
    pub fn store_epoch(&mut self, epoch: u64, arena: &Arena) -> bool {
        self.begin_update(self.superblock.with_epoch(epoch), arena)
    }

    fn begin_update(&mut self, next: Superblock, arena: &Arena) -> bool {
        if self.is_updating() {
            return false;
        }
        let copies = next.map.superblock_copies();
        let mut steps = VecDeque::new();
        for pair in PAIRS {
            for copy in pair {
                let Some(bytes) = arena.copy(&next.encode(copy)) else { return false };
                let range = BlockRange::new(copies[copy], 1);
                steps.push_back(Operation::Write { range, bytes, promise: Promise::Accepted });
            }
            steps.push_back(Operation::Flush);
        }
        (self.superblock, self.steps) = (next, steps);
        true
    }

    /// Sends the next request of an update. There is never more than one on its way.
    pub fn poll(&mut self, now: Now, plan: &mut Plan) {
        if self.in_flight {
            return;
        }
        let Some(operation) = self.steps.pop_front() else { return };
        self.in_flight = true;
        let (class, deadline) = (Class::Background, Some(now.monotonic + DEADLINE));
        plan.push_back(DeviceRequest { token: TOKEN, class, deadline, operation });
    }

    /// Returns whether the writer sent the request with this token.
    pub fn owns(token: Token) -> bool {
        token == TOKEN
    }

    /// Takes a completion. A failed write stops the namespace (nvme/README.md rule 6).
    pub fn on_completion(&mut self, completion: &Completion) -> Result<(), DeviceError> {
        completion.result?;
        self.in_flight = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{CoreId, Monotonic, NodeId, Uuid, WallMillis};
    use nvme_format::region::{FormatPlan, RING_DEFAULT, RegionMap};
    use nvme_format::superblock::Generation;

    #[test]
    fn an_update_flushes_each_pair_before_it_writes_the_next() {
        let plan =
            FormatPlan { blocks: 1 << 14, blocks_max: 1 << 14, cpus: 1, ring_bytes: RING_DEFAULT, slab_bytes: None };
        let superblock = Superblock {
            sequence: 7,
            namespace: Uuid(1),
            directory: Uuid(2),
            cluster: "cluster".into(),
            node: NodeId(1),
            map: RegionMap::compute(plan).expect("large enough"),
            blocks: 1 << 14,
            generation: Generation(3),
            first_sequence: 10,
            cores: 1,
            boot: Uuid::ZERO,
            flush: FlushMethod::Unknown,
            lanes_written: 0,
            ring_blocks_max: 256,
        };
        let copies = superblock.map.superblock_copies();
        let arena = Arena::heap(CoreId(0), 1 << 20);
        let now = Now { monotonic: Monotonic::ZERO, wall: WallMillis(0) };
        let mut writer = SuperblockWriter::new(superblock);
        assert!(writer.store_flush_method(FlushMethod::DurableWrite, &arena));
        assert!(!writer.store_flush_method(FlushMethod::WriteThenFlush, &arena), "one update at a time");
        let mut written = Vec::new();
        while writer.is_updating() {
            let mut plan = Plan::new();
            writer.poll(now, &mut plan);
            writer.poll(now, &mut plan);
            let request = plan.pop_front().expect("an update has a next step");
            assert!(plan.is_empty(), "one request at a time");
            written.push(match &request.operation {
                Operation::Write { range, .. } => Some(range.start),
                _ => None,
            });
            let completion = Completion { token: request.token, operation: Some(request.operation), result: Ok(()) };
            writer.on_completion(&completion).expect("the write succeeded");
        }
        let [first, second, third, fourth] = copies.map(Some);
        assert_eq!(written, [first, second, None, third, fourth, None]);
        assert!(writer.store_flush_method(FlushMethod::DurableWrite, &arena) && !writer.is_updating());
    }
}

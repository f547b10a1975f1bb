//! Reads the journal of one lane: finds the commits that count, and decides whether the journal ends or is damaged
//! (nvme/README.md rules 3 and 4).

use arena::BufferRef;
use base::{BLOCK_SIZE, Block, BlockRange, LaneId};
use nvme_format::Superblock;
use nvme_format::decisions::{JournalDecision, JournalFinding, judge_journal};
use nvme_format::journal::{CommitKind, CommitOrigin, FoundCommit, JoinedPlace, JournalRecords, first_link};
use nvme_format::record::JournalRecordView;
use nvme_format::root::Root;
use std::ops::Range;

/// Blocks of one read. They are enough for several device commands at a time.
const CHUNK_BLOCKS: u64 = 1024;
/// How far behind a missing commit the scan looks for a later one. It is the whole ring, unless that is very large.
const SEARCH_BLOCKS: u64 = 256 * 1024 * 1024 / BLOCK_SIZE as u64;

/// Reads a lane's ring from the oldest commit that a shard still needs.
pub struct JournalScan {
    origin: CommitOrigin,
    ring: Block,
    ring_blocks: u64,
    /// Blocks that were read and are still needed. The first is at position `from`.
    bytes: Vec<u8>,
    from: u64,
    /// Position at which the scan has read the whole ring.
    limit: u64,
    next: NextCommit,
    /// While the scan searches for a commit behind a missing one: the position where it looks next.
    search: Option<u64>,
    /// The first header that this search has found. The scan goes on there if that one or a later one shows damage.
    first_later: Option<NextCommit>,
    /// The sequence of the last commit that has shown damage, or 0. The scan must get that far again.
    witness: u64,
    /// Accepted commits that the caller has not taken yet.
    commits: Vec<Commit<Vec<u8>>>,
    damages: Vec<JournalDamage>,
    /// The positions of each commit that the scan has looked for in vain, and of the block that may confirm it.
    missed: Vec<Range<u64>>,
    /// Sequence up to which the commits say that the lane was durable.
    durable: u64,
    stopped_cleanly: bool,
    done: bool,
}

/// An accepted commit. Inside the scan its bytes are a `Vec`, so that the scan can go to another thread.
pub struct Commit<Bytes = BufferRef> {
    sequence: u64,
    /// Its records.
    bytes: Bytes,
    /// How often the scan has found damage before it.
    damages_before: usize,
}

/// Commits that are missing although a later commit says that they were durable, or that lie before such a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalDamage {
    pub lane: LaneId,
    /// The first missing commit.
    pub sequence: u64,
    /// The first commit after the missing ones whose header is intact. If the scan ends at the missing ones, this is
    /// the commit that has shown earlier damage.
    pub resumed_at: u64,
}

/// Where the next commit must be, and what it must contain.
#[derive(Clone, Copy, Debug)]
struct NextCommit {
    sequence: u64,
    /// Where the commit begins if it starts a new block.
    position: u64,
    /// Where its short header lies if it shares a block with the previous commit.
    joined: Option<JoinedPlace>,
    /// CRC of the header before it. Unknown behind damage.
    previous: Option<u32>,
}

impl NextCommit {
    /// A commit that the search has found behind damage.
    fn resuming_at(found: &FoundCommit) -> NextCommit {
        let joined = found.joined_place();
        let position = found.header.position + u64::from(joined.is_some());
        NextCommit { sequence: found.header.sequence, position, joined, previous: None }
    }

    /// The position of the first block in which it may lie.
    fn first_block(&self) -> u64 {
        self.joined.map_or(self.position, |(position, _)| position)
    }
}

impl JournalScan {
    /// `roots` are those of the checkpoints from which the shards are recovered.
    pub fn new<'a>(superblock: &Superblock, lane: LaneId, roots: impl Iterator<Item = &'a Root>) -> JournalScan {
        let oldest = roots.filter(|root| root.lane == lane).min_by_key(|root| root.next_sequence);
        let next = match oldest {
            Some(root) => NextCommit {
                sequence: root.next_sequence,
                position: root.position,
                joined: None,
                previous: Some(root.previous),
            },
            None => NextCommit {
                sequence: superblock.first_sequence,
                position: 0,
                joined: None,
                previous: Some(first_link(superblock.generation)),
            },
        };
        JournalScan {
            origin: CommitOrigin { namespace: superblock.namespace, generation: superblock.generation, lane },
            ring: superblock.map.ring(lane),
            ring_blocks: superblock.map.ring_blocks,
            bytes: Vec::new(),
            from: next.position,
            limit: next.position + superblock.map.ring_blocks,
            next,
            search: None,
            first_later: None,
            witness: 0,
            commits: Vec::new(),
            damages: Vec::new(),
            missed: Vec::new(),
            durable: next.sequence - 1,
            stopped_cleanly: false,
            done: false,
        }
    }

    /// Returns the blocks that the scan needs next, or `None` if it has ended.
    pub fn next_read(&self) -> Option<BlockRange> {
        let at = self.read_until();
        let place = at % self.ring_blocks;
        let count = CHUNK_BLOCKS.min(self.ring_blocks - place).min(self.limit - at).max(1);
        (!self.done).then(|| BlockRange::new(Block(self.ring.0 + place), count as u32))
    }

    /// Takes the blocks that `next_read` named.
    pub fn take(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        while !self.done && self.step() {}
        if !self.done && self.read_until() >= self.limit {
            self.done = judge_journal(JournalFinding::NothingLeft) == JournalDecision::End;
        }
        if self.done && self.next.sequence < self.witness {
            self.damages.push(JournalDamage {
                lane: self.origin.lane,
                sequence: self.next.sequence,
                resumed_at: self.witness,
            });
        }
    }

    /// The commits that the scan has accepted since the last call.
    pub fn take_commits(&mut self) -> Vec<Commit> {
        let shared = |Commit { sequence, bytes, damages_before }| Commit {
            sequence,
            bytes: BufferRef::from_vec(bytes),
            damages_before,
        };
        self.commits.drain(..).map(shared).collect()
    }

    /// The last commit that the journal confirms as flushed. Commits after it may name extent writes that were lost.
    pub fn confirmed(&self) -> u64 {
        self.durable
    }

    pub fn damages(&self) -> &[JournalDamage] {
        &self.damages
    }

    /// Returns whether the scan has looked at this block in vain for a commit, or for the marker that follows a missing one.
    pub fn has_missed(&self, block: Block) -> bool {
        let mut positions = self.missed.iter().cloned().flatten();
        positions.any(|position| self.ring.0 + position % self.ring_blocks == block.0)
    }

    pub fn stopped_cleanly(&self) -> bool {
        self.stopped_cleanly
    }

    /// Returns the highest sequence that the lane has used.
    pub fn last_sequence(&self) -> u64 {
        self.next.sequence - 1
    }

    fn read_until(&self) -> u64 {
        self.from + (self.bytes.len() / BLOCK_SIZE) as u64
    }

    fn blocks(&self, position: u64, count: u64) -> Option<&[u8]> {
        let at = position.checked_sub(self.from)? as usize * BLOCK_SIZE;
        self.bytes.get(at..at + count as usize * BLOCK_SIZE)
    }

    /// Examines one commit or block. Returns false if more blocks have to be read first.
    fn step(&mut self) -> bool {
        match self.search {
            None => self.read_next_commit(),
            Some(position) => self.search_later_commit(position),
        }
    }

    fn read_next_commit(&mut self) -> bool {
        let next = self.next.position;
        let mut joined = None;
        if let Some((position, at)) = self.next.joined {
            let Some(block) = self.blocks(position, 1) else { return false };
            joined = self.origin.commit_at(position, block, at);
        }
        let found = match joined {
            Some(joined) => Some(joined),
            None => {
                let Some(block) = self.blocks(next, 1) else { return false };
                self.origin.commit_at(next, block, 0)
            }
        };
        let found = found.filter(|FoundCommit { header, .. }| {
            header.sequence == self.next.sequence
                && self.next.previous.is_none_or(|previous| header.previous == previous)
                && header.position % self.ring_blocks + u64::from(header.blocks) <= self.ring_blocks
                && header.position + header.written_blocks() <= self.limit
        });
        let mut commit = None;
        if let Some(found) = found {
            let Some(bytes) = self.blocks(found.header.position, found.header.written_blocks()) else { return false };
            commit = found.payload(bytes).ok().map(|payload| (found, payload.to_vec()));
        }
        let finding = match &commit {
            Some(_) => JournalFinding::NextCommit,
            None => JournalFinding::NoNextCommit { after_stop: self.stopped_cleanly },
        };
        match (judge_journal(finding), commit) {
            (JournalDecision::Accept, Some((found, payload))) => self.accept(found, payload),
            (JournalDecision::Search, _) => {
                let end = found.map_or(next + 1, |found| found.header.position + found.header.written_blocks());
                self.missed.push(next..end + 1);
                self.search = Some(self.next.first_block());
            }
            _ => self.done = true,
        }
        true
    }

    fn accept(&mut self, found: FoundCommit, bytes: Vec<u8>) {
        let header = found.header;
        debug_assert_eq!(header.sequence, self.next.sequence, "replay is in order");
        self.durable = self.durable.max(header.flushed);
        self.stopped_cleanly = header.kind == CommitKind::Stop;
        let position = header.position + u64::from(header.blocks);
        self.next = NextCommit {
            sequence: header.sequence + 1,
            position,
            joined: found.place_of_joiner(),
            previous: Some(found.link),
        };
        self.commits.push(Commit { sequence: header.sequence, bytes, damages_before: self.damages.len() });
        self.forget_before(self.next.first_block());
    }

    fn search_later_commit(&mut self, position: u64) -> bool {
        let missing = self.next.sequence;
        let mut first = None;
        let mut witness = None;
        let finding = if position >= (self.next.position + SEARCH_BLOCKS).min(self.limit) {
            JournalFinding::NothingLeft
        } else {
            let Some(block) = self.blocks(position, 1) else { return false };
            let mut later =
                self.origin.commits_in(position, block).filter(|found| found.header.sequence > missing).peekable();
            first = later.peek().map(NextCommit::resuming_at);
            witness = later.map(|found| found.header).find(|header| header.flushed >= missing);
            JournalFinding::LaterBlock { confirms: witness.is_some() }
        };
        self.first_later = self.first_later.or(first);
        match (judge_journal(finding), witness) {
            (JournalDecision::Search, _) => {
                self.search = Some(position + 1);
                self.forget_before(position);
            }
            (JournalDecision::ReportDamage, Some(header)) => {
                self.durable = self.durable.max(header.flushed);
                self.witness = self.witness.max(header.sequence);
                self.resume_after_damage();
            }
            _ => self.done = true,
        }
        true
    }

    fn resume_after_damage(&mut self) {
        let next = self.first_later.take().expect("a later commit has shown the damage");
        self.damages.push(JournalDamage {
            lane: self.origin.lane,
            sequence: self.next.sequence,
            resumed_at: next.sequence,
        });
        self.next = next;
        self.search = None;
        if next.first_block() < self.from {
            // The search has forgotten that commit, so the scan reads it again.
            self.bytes.clear();
            self.from = next.first_block();
        }
    }

    fn forget_before(&mut self, position: u64) {
        let count = position.min(self.read_until()) - self.from;
        if count >= CHUNK_BLOCKS {
            self.bytes.drain(..count as usize * BLOCK_SIZE);
            self.from += count;
        }
    }
}

impl Commit {
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    pub fn damages_before(&self) -> usize {
        self.damages_before
    }

    pub fn bytes(&self) -> &BufferRef {
        &self.bytes
    }

    /// Iterates over the records. A malformed one ends the iteration.
    pub fn records(&self) -> impl Iterator<Item = JournalRecordView<'_>> {
        JournalRecords::new(&self.bytes).map_while(Result::ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{NodeId, ShardId, Uuid};
    use nvme_format::Generation;
    use nvme_format::journal::{COMMIT_HEADER_SIZE, CommitHeader, SHORT_HEADER_SIZE};
    use nvme_format::region::{FormatPlan, RegionMap};
    use nvme_format::superblock::FlushMethod;

    const RING_BLOCKS: u64 = 4 * CHUNK_BLOCKS;
    const RING_BYTES: u64 = RING_BLOCKS * BLOCK_SIZE as u64;

    /// A ring in memory, and the next commit that it takes.
    struct Ring {
        superblock: Superblock,
        bytes: Vec<u8>,
        sequence: u64,
        position: u64,
        previous: u32,
    }

    impl Ring {
        fn new() -> Ring {
            let plan =
                FormatPlan { blocks: 1 << 17, blocks_max: 1 << 17, cpus: 1, ring_bytes: RING_BYTES, slab_bytes: None };
            let superblock = Superblock {
                sequence: 2,
                namespace: Uuid(1),
                directory: Uuid(2),
                cluster: "cluster".into(),
                node: NodeId(1),
                map: RegionMap::compute(plan).expect("large enough"),
                blocks: 1 << 17,
                generation: Generation(3),
                first_sequence: 10,
                cores: 1,
                boot: Uuid::ZERO,
                flush: FlushMethod::Unknown,
                lanes_written: 0,
                ring_blocks_max: RING_BLOCKS,
            };
            let previous = first_link(superblock.generation);
            Ring { superblock, bytes: vec![0; RING_BYTES as usize], sequence: 10, position: 0, previous }
        }

        /// The header of the next commit, whose records are `len` zeroes. It confirms all commits up to `durable`.
        fn header(&self, len: usize, durable: u64) -> CommitHeader {
            CommitHeader {
                kind: CommitKind::Records,
                namespace: self.superblock.namespace,
                lane: LaneId(0),
                generation: self.superblock.generation,
                sequence: self.sequence,
                position: self.position,
                blocks: 1,
                payload_len: len as u32,
                payload_crc: nvme_format::crc::crc32c(&vec![0; len]),
                previous: self.previous,
                flushed: durable,
            }
        }

        fn commit(&mut self, kind: CommitKind, blocks: u32, durable: u64) {
            let header = CommitHeader { kind, blocks, ..self.header(0, durable) };
            let at = (self.position % RING_BLOCKS) as usize * BLOCK_SIZE;
            self.previous = header.encode(&mut self.bytes[at..at + BLOCK_SIZE]);
            (self.sequence, self.position) = (self.sequence + 1, self.position + u64::from(blocks));
        }

        /// Lets a commit join the last one, whose records end at the index `at` of the ring. Returns its own end.
        fn join(&mut self, at: usize, len: usize, durable: u64) -> usize {
            let header = CommitHeader { position: self.position - 1, ..self.header(len, durable) };
            let end = at + SHORT_HEADER_SIZE + len;
            self.previous = header.encode_short(&mut self.bytes[at..]);
            self.sequence += 1;
            self.position = end.div_ceil(BLOCK_SIZE) as u64;
            end
        }

        fn damage(&mut self, position: usize) {
            self.bytes[position * BLOCK_SIZE + 20] ^= 1;
        }

        fn scan(&self, roots: &[Root]) -> JournalScan {
            let mut scan = JournalScan::new(&self.superblock, LaneId(0), roots.iter());
            while let Some(range) = scan.next_read() {
                let at = (range.start.0 - self.superblock.map.ring(LaneId(0)).0) as usize * BLOCK_SIZE;
                scan.take(&self.bytes[at..at + range.bytes() as usize]);
            }
            scan
        }
    }

    fn sequences(scan: &JournalScan) -> Vec<u64> {
        scan.commits.iter().map(|commit| commit.sequence).collect()
    }

    #[test]
    fn a_journal_ends_where_no_commit_follows() {
        let mut ring = Ring::new();
        assert_eq!(ring.scan(&[]).last_sequence(), 9);
        ring.commit(CommitKind::Records, 3, 9);
        ring.commit(CommitKind::Marker, 1, 10);
        let scan = ring.scan(&[]);
        assert_eq!((sequences(&scan), scan.damages().len(), scan.stopped_cleanly()), (vec![10, 11], 0, false));
        assert_eq!(scan.confirmed(), 10, "nothing confirms the marker itself");
        ring.commit(CommitKind::Stop, 1, 11);
        assert!(ring.scan(&[]).stopped_cleanly());
    }

    #[test]
    fn a_missing_commit_is_damage_only_if_a_later_one_confirms_it() {
        let mut ring = Ring::new();
        for durable in [9, 9, 10, 10] {
            ring.commit(CommitKind::Records, 2, durable);
        }
        ring.damage(2);
        let scan = ring.scan(&[]);
        assert_eq!((sequences(&scan), scan.damages()), (vec![10], &[][..]), "all of them were in flight");
        ring.commit(CommitKind::Records, 1, 13);
        let scan = ring.scan(&[]);
        let damage = JournalDamage { lane: LaneId(0), sequence: 11, resumed_at: 12 };
        assert_eq!((sequences(&scan), scan.damages()), (vec![10, 12, 13, 14], &[damage][..]));
    }

    #[test]
    fn a_scan_goes_back_to_the_first_commit_after_damage_however_far_the_search_went() {
        let mut ring = Ring::new();
        for _ in 0..30 {
            ring.commit(CommitKind::Records, 100, 9);
        }
        ring.commit(CommitKind::Marker, 1, 39);
        ring.damage(100);
        ring.damage(500);
        let scan = ring.scan(&[]);
        let damage = |sequence| JournalDamage { lane: LaneId(0), sequence, resumed_at: sequence + 1 };
        assert_eq!(scan.damages(), [damage(11), damage(15)]);
        assert_eq!(sequences(&scan), Vec::from_iter((10..=40).filter(|sequence| ![11, 15].contains(sequence))));
    }

    #[test]
    fn a_journal_does_not_just_end_before_the_commit_that_has_shown_damage() {
        let mut ring = Ring::new();
        for durable in [9, 10, 10, 10, 11] {
            ring.commit(CommitKind::Records, 1, durable);
        }
        ring.damage(1);
        ring.damage(3);
        let scan = ring.scan(&[]);
        let damage = |sequence| JournalDamage { lane: LaneId(0), sequence, resumed_at: sequence + 1 };
        assert_eq!((sequences(&scan), scan.damages()), (vec![10, 12], &[damage(11), damage(13)][..]));
    }

    #[test]
    fn damage_among_joined_commits_costs_only_those_that_it_hits() {
        let mut ring = Ring::new();
        ring.commit(CommitKind::Records, 1, 9);
        let second = ring.join(COMMIT_HEADER_SIZE, 8, 9);
        let third = ring.join(second, BLOCK_SIZE, 9);
        ring.join(third, 8, 9);
        let with_flip = |ring: &mut Ring, at: usize| {
            ring.bytes[at] ^= 1;
            let scan = ring.scan(&[]);
            ring.bytes[at] ^= 1;
            (sequences(&scan), Vec::from_iter(scan.damages().iter().map(|it| (it.sequence, it.resumed_at))))
        };
        assert_eq!(sequences(&ring.scan(&[])), [10, 11, 12, 13]);
        assert_eq!(with_flip(&mut ring, BLOCK_SIZE), (vec![10, 11], vec![]), "nothing confirms them");
        ring.commit(CommitKind::Records, 1, 9);
        ring.join(2 * BLOCK_SIZE + COMMIT_HEADER_SIZE, 8, 13);
        for (places, hit) in [([0, 127], 10), ([128, second - 1], 11), ([second, BLOCK_SIZE], 12), ([third; 2], 13)] {
            let others = Vec::from_iter((10..=15).filter(|sequence| *sequence != hit));
            places
                .into_iter()
                .for_each(|at| assert_eq!(with_flip(&mut ring, at), (others.clone(), vec![(hit, hit + 1)])));
        }
    }

    #[test]
    fn a_scan_follows_the_journal_over_the_end_of_the_ring() {
        let mut ring = Ring::new();
        ring.commit(CommitKind::Records, RING_BLOCKS as u32 - 56, 9);
        let root = Root {
            namespace: Uuid(1),
            shard: ShardId(0),
            slot: 0,
            checkpoint: 1,
            generation: Generation(3),
            lane: LaneId(0),
            next_sequence: ring.sequence,
            position: ring.position,
            previous: ring.previous,
            next_version: 1,
            next_tenancy: 1,
            directory: None,
        };
        ring.commit(CommitKind::Records, 50, 10);
        ring.commit(CommitKind::Wrap, 6, 11);
        ring.commit(CommitKind::Records, 10, 12);
        assert_eq!(sequences(&ring.scan(&[root])), [11, 12, 13]);
    }
}

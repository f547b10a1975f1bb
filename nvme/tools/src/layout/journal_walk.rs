//! Reads the journal of one lane for the tools (nvme/README.md rules 3 and 4).
//!
//! `nvme/log` has its own code for this. They are separate on purpose: `check` compares the two results.

use crate::access::overlay::Overlay;
use crate::access::source::READ_BLOCKS;
use crate::error::BlockReadError;
use crate::layout::image::ShardImage;
use base::{BLOCK_SIZE, Block, LaneId};
use nvme_format::journal::{CommitHeader, CommitKind, CommitOrigin, FoundCommit, JoinedPlace, first_link};
use nvme_format::superblock::Superblock;

/// How far behind a missing commit the walk looks for a later one.
const SEARCH_BLOCKS: u64 = 256 * 1024 * 1024 / BLOCK_SIZE as u64;

/// What the walk found.
pub(crate) struct JournalWalk {
    pub first_sequence: u64,
    pub commits: u64,
    pub next_sequence: u64,
    pub next_position: u64,
    /// Sequence up to which the commits say that the lane was durable.
    pub durable: u64,
    pub gaps: Vec<JournalGap>,
    /// The sequence of the last commit that has shown a gap, or 0. The walk must get that far again.
    witness: u64,
    pub end: JournalEnd,
    /// The first bad block. The walk takes such blocks for damaged ones.
    pub bad_block: Option<BlockReadError>,
}

/// Commits that are missing although a later commit says that they were durable, or that lie before such a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JournalGap {
    /// The first missing commit, and its position in the ring.
    pub sequence: u64,
    pub position: u64,
    /// The first commit behind the gap. If the walk ends in the gap, this is the commit that has shown an earlier gap.
    pub resumed_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalEnd {
    /// No commit of this generation follows.
    Quiet,
    /// The last run stopped cleanly.
    Stopped,
    /// Damaged or unconnected commits follow. No commit says that they were durable.
    InFlight {
        sequence: u64,
    },
    /// The walk has read the whole ring.
    WholeRing,
    Unreadable(BlockReadError),
}

impl JournalEnd {
    /// The name in reports and dumps.
    pub fn name(self) -> &'static str {
        match self {
            JournalEnd::Quiet => "quiet",
            JournalEnd::Stopped => "stopped",
            JournalEnd::InFlight { .. } => "in flight",
            JournalEnd::WholeRing => "whole ring",
            JournalEnd::Unreadable(_) => "unread",
        }
    }
}

/// Called with the header and the records of each accepted commit.
pub(crate) type VisitCommit<'a> = &'a mut dyn FnMut(&CommitHeader, &[u8]);

/// Reads the lane from the oldest commit that a shard needs.
pub(crate) fn walk(
    source: &mut Overlay,
    superblock: &Superblock,
    lane: LaneId,
    shards: &[ShardImage],
    visit: VisitCommit<'_>,
) -> JournalWalk {
    let roots = shards.iter().filter_map(ShardImage::usable).map(|(root, _)| root);
    let oldest = roots.filter(|root| root.lane == lane).min_by_key(|root| root.next_sequence);
    let (sequence, position, previous) = match oldest {
        Some(root) => (root.next_sequence, root.position, root.previous),
        None => (superblock.first_sequence, 0, first_link(superblock.generation)),
    };
    let mut walk = JournalWalk {
        first_sequence: sequence,
        commits: 0,
        next_sequence: sequence,
        next_position: position,
        durable: sequence.saturating_sub(1),
        gaps: Vec::new(),
        witness: 0,
        end: JournalEnd::WholeRing,
        bad_block: None,
    };
    let origin = CommitOrigin { namespace: superblock.namespace, generation: superblock.generation, lane };
    let mut ring = Ring { source, superblock, origin, cached_from: 0, cached: Vec::new(), bad_block: None };
    if let Err(error) = read_commits(&mut ring, &mut walk, previous, visit) {
        walk.end = JournalEnd::Unreadable(error);
    }
    if walk.next_sequence < walk.witness {
        walk.gaps.push(JournalGap {
            sequence: walk.next_sequence,
            position: walk.next_position,
            resumed_at: walk.witness,
        });
    }
    walk.bad_block = ring.bad_block;
    walk
}

fn read_commits(
    ring: &mut Ring<'_>,
    walk: &mut JournalWalk,
    previous: u32,
    visit: VisitCommit<'_>,
) -> Result<(), BlockReadError> {
    let limit = walk.next_position.saturating_add(ring.blocks());
    let mut previous = Some(previous);
    let mut stopped = false;
    let mut shared: Option<JoinedPlace> = None;
    loop {
        let mut candidate = shared.map(|(position, at)| ring.commit_at(position, at)).transpose()?.flatten();
        if candidate.is_none() {
            if walk.next_position >= limit {
                return Ok(());
            }
            candidate = ring.commit_at(walk.next_position, 0)?;
        }
        if let Some(found) = next_commit(ring, walk, candidate, limit, previous, visit)? {
            let header = found.header;
            walk.commits += 1;
            walk.durable = walk.durable.max(header.flushed);
            walk.next_sequence = header.sequence + 1;
            walk.next_position = header.position + u64::from(header.blocks);
            previous = Some(found.link);
            shared = found.place_of_joiner();
            stopped = header.kind == CommitKind::Stop;
            continue;
        }
        let from = shared.map_or(walk.next_position, |(position, _)| position);
        let has_begun = candidate.is_some_and(|found| found.header.sequence >= walk.next_sequence);
        let Some(later) = search_behind_gap(ring, walk, has_begun, from..limit)? else {
            if walk.end == JournalEnd::Quiet && stopped {
                walk.end = JournalEnd::Stopped;
            }
            return Ok(());
        };
        let sequence = walk.next_sequence;
        let resumed_at = later.header.sequence;
        let position = candidate.map_or(walk.next_position, |found| found.header.position);
        walk.gaps.push(JournalGap { sequence, position: position.min(later.header.position), resumed_at });
        shared = later.joined_place();
        previous = None;
        walk.next_sequence = resumed_at;
        walk.next_position = later.header.position + u64::from(shared.is_some());
    }
}

/// Returns the candidate if it is whole and continues the chain.
fn next_commit(
    ring: &mut Ring<'_>,
    walk: &JournalWalk,
    candidate: Option<FoundCommit>,
    limit: u64,
    previous: Option<u32>,
    visit: VisitCommit<'_>,
) -> Result<Option<FoundCommit>, BlockReadError> {
    let Some(found @ FoundCommit { header, .. }) = candidate else { return Ok(None) };
    let position = header.position;
    let written = header.written_blocks();
    let continues = header.sequence == walk.next_sequence
        && previous.is_none_or(|previous| previous == header.previous)
        && position % ring.blocks() + u64::from(header.blocks) <= ring.blocks()
        && position + written <= limit;
    if !continues {
        return Ok(None);
    }
    let Ok(payload) = found.payload(ring.bytes(position, written)?) else { return Ok(None) };
    visit(&header, payload);
    Ok(Some(found))
}

/// Returns the first commit after a missing one, if any later commit says that the missing one was
/// durable. Otherwise the journal ends here, and `walk.end` says how.
fn search_behind_gap(
    ring: &mut Ring<'_>,
    walk: &mut JournalWalk,
    has_begun: bool,
    positions: std::ops::Range<u64>,
) -> Result<Option<FoundCommit>, BlockReadError> {
    let missing = walk.next_sequence;
    walk.end = if has_begun { JournalEnd::InFlight { sequence: missing } } else { JournalEnd::Quiet };
    let until = (walk.next_position + SEARCH_BLOCKS).min(positions.end);
    let mut first_later = None;
    for position in positions.start..until {
        let commits = ring.origin.commits_in(position, ring.bytes(position, 1)?);
        for found @ FoundCommit { header, .. } in commits.filter(|found| found.header.sequence > missing) {
            first_later.get_or_insert(found);
            if header.flushed >= missing {
                walk.durable = walk.durable.max(header.flushed);
                walk.witness = walk.witness.max(header.sequence);
                return Ok(first_later);
            }
            walk.end = JournalEnd::InFlight { sequence: missing };
        }
    }
    Ok(None)
}

/// The ring of the lane, read in larger pieces.
struct Ring<'a> {
    source: &'a mut Overlay,
    superblock: &'a Superblock,
    origin: CommitOrigin,
    cached_from: u64,
    cached: Vec<u8>,
    bad_block: Option<BlockReadError>,
}

impl Ring<'_> {
    fn blocks(&self) -> u64 {
        self.superblock.map.ring_blocks
    }

    /// Returns `count` blocks from a position on. They do not extend beyond the end of the ring.
    fn bytes(&mut self, position: u64, count: u64) -> Result<&[u8], BlockReadError> {
        let cached = position >= self.cached_from
            && (position + count - self.cached_from) * BLOCK_SIZE as u64 <= self.cached.len() as u64;
        if !cached {
            let place = position % self.blocks();
            let fetch = READ_BLOCKS.max(count).min(self.blocks() - place);
            let start = Block(self.superblock.map.ring(self.origin.lane).0 + place);
            self.cached = self.source.read(start, fetch).or_else(|_| self.read_one_by_one(start, fetch))?;
            self.cached_from = position;
        }
        let at = (position - self.cached_from) as usize * BLOCK_SIZE;
        Ok(&self.cached[at..at + count as usize * BLOCK_SIZE])
    }

    /// A bad block becomes zeroes.
    fn read_one_by_one(&mut self, start: Block, count: u64) -> Result<Vec<u8>, BlockReadError> {
        let mut bytes = Vec::new();
        for block in (start.0..start.0 + count).map(Block) {
            match self.source.read(block, 1) {
                Ok(mut read) => bytes.append(&mut read),
                Err(error @ BlockReadError::Device { .. }) if self.source.ensure_readable().is_ok() => {
                    self.bad_block.get_or_insert(error);
                    bytes.extend([0; BLOCK_SIZE]);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(bytes)
    }

    fn commit_at(&mut self, position: u64, at: usize) -> Result<Option<FoundCommit>, BlockReadError> {
        Ok(self.origin.commit_at(position, self.bytes(position, 1)?, at))
    }
}

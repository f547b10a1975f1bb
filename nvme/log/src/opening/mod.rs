//! Opens a namespace and recovers it (nvme/README.md rules 2 to 4).
//!
//! `Opening` goes through the steps in the order of `Step`. The modules here each do one of them. All decisions about
//! damage are in `nvme_format::decisions`. An opening may crash at any point and start again: nothing that it needs is
//! overwritten before the superblock names the new generation.

mod block_reads;
mod checkpoints;
mod duplicates;
mod import_guard;
mod journal_scan;
mod lost_pages;
mod placement;
mod publishing;
mod recovered_shard;
mod report;
mod root_check;
mod write_check;

pub use import_guard::ImportGuard;
pub use journal_scan::JournalDamage;
pub use lost_pages::PageSubstitute;
pub use report::{OpenError, Opened, RecoveryReport};

use crate::config::StoreOptions;
use crate::device::io_batch::IoBatch;
use crate::device::superblocks::{SuperblockSearch, write_superblock};
use crate::journal::ring_zeroes::{FirstZeroes, was_written};
use arena::Arena;
use base::{Block, BlockRange, LaneId, Monotonic, Now, Random, Uuid};
use checkpoints::CheckpointLoader;
use journal_scan::JournalScan;
use nvme_format::region::RegionMap;
use nvme_format::superblock::{MEDIA_FORMAT, SuperblockReading};
use nvme_format::{Generation, Superblock};
use nvme_plan::{Completion, Geometry, Plan};
use publishing::Publishing;
use recovered_shard::{RecoveredShard, RecoveredShards};
use root_check::RootCheck;
use std::collections::BTreeMap;
use write_check::WriteCheck;

const CHOSEN: &str = "the superblock was chosen in an earlier step";
/// Each generation leaves out this many sequences, so that it never reuses one of a lost commit.
const SEQUENCES_SKIPPED: u64 = 1 << 16;

#[derive(Clone, Debug)]
pub struct OpenOptions {
    /// Number of data cores of this run.
    pub cores: u16,
    pub store: StoreOptions,
    /// The host's boot id.
    pub boot: Uuid,
    /// Give up what cannot be read, as `pollux repair --accept-loss` says.
    pub accept_loss: bool,
}

pub struct Opening {
    options: OpenOptions,
    geometry: Geometry,
    arena: Arena,
    /// The generation of the new run.
    generation: Generation,
    io: IoBatch,
    step: Step,
    /// When the step began.
    began: Option<Monotonic>,
    superblock: Option<Superblock>,
    /// The rings of the lanes below this number have been written completely at least once.
    lanes_written: u16,
    /// Blocks at the front of each other ring that this opening has filled with zeroes.
    ring_written: u64,
    shards: RecoveredShards,
    scans: Vec<JournalScan>,
    publishing: Option<Publishing>,
    report: RecoveryReport,
    substitutes: Vec<PageSubstitute>,
    is_of_member: bool,
}

/// What the opening waits for, with the state that only this step needs.
enum Step {
    Start,
    Superblocks(SuperblockSearch),
    /// A killed process may have left writes in the device's cache. They are flushed before anything is based on them.
    FirstFlush,
    Roots,
    Checkpoints(CheckpointLoader),
    /// For each read, the index of its scan.
    Journal(Vec<(usize, usize)>),
    Replay,
    WriteCheck(WriteCheck),
    RootCheck(RootCheck),
    /// The stores write their data and checkpoints. The superblock of the new generation follows them.
    Publishing(Box<Superblock>),
    SuperblockUpdate,
    /// The front of each new ring is filled before the first commit.
    RingZeroes(FirstZeroes),
    Done,
}

impl Step {
    /// The name in `RecoveryReport::steps`.
    fn name(&self) -> &'static str {
        match self {
            Step::Start => "start",
            Step::Superblocks(_) => "superblocks",
            Step::FirstFlush => "first flush",
            Step::Roots => "roots",
            Step::Checkpoints(_) => "checkpoints",
            Step::Journal(_) => "journal",
            Step::Replay => "replay",
            Step::WriteCheck(_) => "write check",
            Step::RootCheck(_) => "root check",
            Step::Publishing(_) => "copy-out and checkpoints",
            Step::SuperblockUpdate => "superblock update",
            Step::RingZeroes(_) | Step::Done => "zeroes for the journal",
        }
    }
}

impl Opening {
    /// For simulators: the new generation follows from the seed of `random`.
    pub fn new(options: OpenOptions, geometry: &Geometry, arena: Arena, mut random: Random) -> Opening {
        let bits = u128::from(random.next_u64()) << 64 | u128::from(random.next_u64());
        Opening::with_generation(options, geometry, arena, Generation(bits))
    }

    /// No earlier run may have had this generation, and no client may be able to guess it (nvme/README.md rule 3).
    pub fn with_generation(options: OpenOptions, geometry: &Geometry, arena: Arena, generation: Generation) -> Opening {
        Opening {
            io: IoBatch::new(arena.clone(), geometry),
            geometry: geometry.clone(),
            options,
            arena,
            // Zero means that the namespace was never opened.
            generation: Generation(generation.0.max(1)),
            step: Step::Start,
            began: None,
            superblock: None,
            lanes_written: 0,
            ring_written: 0,
            shards: RecoveredShards::new(),
            scans: Vec::new(),
            publishing: None,
            report: RecoveryReport::default(),
            substitutes: Vec::new(),
            is_of_member: false,
        }
    }

    /// For a repair: the new run has these in the place of lost pages.
    pub fn with_substitutes(self, substitutes: Vec<PageSubstitute>) -> Opening {
        Opening { substitutes, ..self }
    }

    /// For a node whose partitions may have other replicas: the opening goes on if both checkpoints of a shard are
    /// damaged. It still fails if the device cannot read them, because a later attempt may succeed.
    pub fn for_member(self) -> Opening {
        Opening { is_of_member: true, ..self }
    }

    /// Continues as far as possible without waiting for the device. Returns the result at the end.
    pub fn poll(&mut self, now: Now, plan: &mut Plan) -> Option<Result<Opened, OpenError>> {
        loop {
            let ready = match (self.io.poll(plan), &mut self.publishing) {
                (Ok(true), Some(publishing)) if matches!(self.step, Step::Publishing(_)) => publishing.poll(now, plan),
                (ready, _) => ready.map_err(OpenError::Device),
            };
            match ready {
                Err(error) => return Some(Err(error)),
                Ok(false) => return None,
                Ok(true) => {}
            }
            let name = self.step.name();
            let next = self.advance(now);
            self.note_time(name, now);
            match next {
                Err(error) => return Some(Err(error)),
                Ok(Step::Done) => return Some(Ok(self.finish())),
                Ok(step) => self.step = step,
            }
        }
    }

    pub fn on_completion(&mut self, now: Now, completion: Completion) {
        let rest = match &mut self.publishing {
            Some(publishing) => publishing.on_completion(now, completion),
            None => Some(completion),
        };
        if let Some(completion) = rest {
            self.io.on_completion(completion);
        }
    }

    fn note_time(&mut self, step: &'static str, now: Now) {
        let took = now.monotonic.since(self.began.unwrap_or(now.monotonic));
        match self.report.steps.last_mut() {
            Some((name, sum)) if *name == step => *sum += took,
            _ if took.is_zero() => {}
            _ => self.report.steps.push((step, took)),
        }
        self.began = Some(now.monotonic);
    }

    /// Takes the results of the present step, and begins the next one.
    fn advance(&mut self, now: Now) -> Result<Step, OpenError> {
        Ok(match std::mem::replace(&mut self.step, Step::Done) {
            Step::Start => Step::Superblocks(SuperblockSearch::new(self.geometry.blocks, &mut self.io)),
            Step::Superblocks(mut search) => {
                if search.follow_start(&mut self.io) {
                    return Ok(Step::Superblocks(search));
                }
                self.take_superblock(search.choose(&self.io).map_err(OpenError::Device)?)?;
                self.report.raised_from = search.media_format(&self.io).filter(|format| *format < MEDIA_FORMAT);
                self.io.flush();
                Step::FirstFlush
            }
            Step::FirstFlush => self.read_roots(),
            Step::Roots => {
                self.count_written_lanes();
                let loader = CheckpointLoader::new(self.superblock(), self.geometry.blocks, self.io.result(0));
                self.load(loader)?
            }
            Step::Checkpoints(loader) => self.load(loader)?,
            Step::Journal(reads) => {
                for (scan, result) in reads {
                    self.scans[scan].take(self.io.result(result));
                }
                self.judge_unread_blocks()?;
                self.read_journal()
            }
            Step::Replay => self.replay()?,
            Step::WriteCheck(check) => self.take_write_check(&check)?,
            Step::RootCheck(check) => self.go_on_with_roots(check)?,
            Step::Publishing(next) => self.update_superblock(*next),
            Step::SuperblockUpdate => self.fill_rings(self.first_zeroes(now), now),
            Step::RingZeroes(zeroes) => self.fill_rings(zeroes, now),
            Step::Done => Step::Done,
        })
    }

    fn superblock(&self) -> &Superblock {
        self.superblock.as_ref().expect(CHOSEN)
    }

    fn take_superblock(&mut self, reading: SuperblockReading) -> Result<(), OpenError> {
        let (superblock, differing) = match reading {
            SuperblockReading::Present { superblock, differing } => (*superblock, differing),
            SuperblockReading::Unreadable => return Err(OpenError::Unreadable),
            SuperblockReading::Newer(newer) => return Err(OpenError::Newer(newer)),
            SuperblockReading::Empty => return Err(OpenError::NotFormatted),
        };
        ensure_fits(&superblock, self.geometry.blocks, self.options.cores)?;
        self.report.previous_boot = superblock.boot;
        self.report.first = superblock.generation == Generation::default();
        (self.superblock, self.report.rewritten_superblocks) = (Some(superblock), differing);
        Ok(())
    }

    fn read_roots(&mut self) -> Step {
        self.io.clear();
        self.io.forget_copy_error();
        let map = self.superblock().map;
        if self.report.first {
            return Step::Replay;
        }
        self.io.read_copy(BlockRange::new(map.roots, u32::from(self.superblock().shards()) * 2));
        for lane in self.uncertain_lanes() {
            self.io.read_copy(BlockRange::new(Block(map.ring(lane).0 + map.ring_blocks - 1), 1));
        }
        Step::Roots
    }

    /// Returns the lanes that the last run used and whose rings may have blocks that were never written.
    fn uncertain_lanes(&self) -> impl Iterator<Item = LaneId> + use<> {
        let superblock = self.superblock();
        (superblock.lanes_written..superblock.cores).map(LaneId)
    }

    /// Looks at the last block of each uncertain ring. Those are the results behind the roots.
    fn count_written_lanes(&mut self) {
        let last_blocks = (1..).map(|result| self.io.result(result));
        let written = self.uncertain_lanes().zip(last_blocks).take_while(|(_, block)| was_written(block)).count();
        self.lanes_written = self.superblock().lanes_written + written as u16;
    }

    /// Reads what the loader needs next. At the end, takes the shards from it and begins to read the journal.
    fn load(&mut self, mut loader: CheckpointLoader) -> Result<Step, OpenError> {
        if loader.read_next(&mut self.io, &self.substitutes) {
            return Ok(Step::Checkpoints(loader));
        }
        // Another attempt may be able to read what this one would give up.
        if let Some(error) = self.io.copy_error().filter(|_| loader.has_loss() && !self.options.accept_loss) {
            return Err(OpenError::Device(error));
        }
        self.shards = loader.finish(self.options.accept_loss || self.is_of_member, &mut self.report)?;
        if !self.scans.is_empty() {
            // The journal was read before. Only the shards had to be loaded again.
            return Ok(Step::Replay);
        }
        let roots = || self.shards.values().filter_map(RecoveredShard::root);
        let scan = |lane| JournalScan::new(self.superblock(), LaneId(lane), roots());
        self.scans = (0..self.superblock().cores).map(scan).collect();
        self.io.forget_copy_error();
        Ok(self.read_journal())
    }

    fn read_journal(&mut self) -> Step {
        self.io.clear();
        let mut reads = Vec::new();
        for (index, scan) in self.scans.iter().enumerate() {
            reads.extend(scan.next_read().map(|range| (index, self.io.read_copy(range))));
        }
        if reads.is_empty() { Step::Replay } else { Step::Journal(reads) }
    }

    /// A block that the device cannot read matters only in the place of a commit. Another attempt may be able to read it.
    fn judge_unread_blocks(&mut self) -> Result<(), OpenError> {
        let is_missed = |(block, _): &(Block, _)| self.scans.iter().any(|scan| scan.has_missed(*block));
        // A scan may have tried a block twice.
        let unread: BTreeMap<Block, _> = self.io.unread().iter().copied().collect();
        let (needed, unused): (Vec<_>, Vec<_>) = unread.into_iter().partition(is_missed);
        if let Some(&(block, error)) = needed.first().filter(|_| !self.options.accept_loss) {
            return Err(OpenError::CommitUnreadable { block, error });
        }
        self.report.unread_commits = needed.into_iter().map(|(block, _)| block).collect();
        self.report.unread_unused = unused.into_iter().map(|(block, _)| block).collect();
        Ok(())
    }

    /// Applies the journal to the shards, then checks extent writes that may have been lost with the power.
    fn replay(&mut self) -> Result<Step, OpenError> {
        let damages = || self.scans.iter().flat_map(JournalScan::damages);
        self.report.damages = damages().copied().collect();
        self.report.commits = self.scans.iter().map(|scan| scan.commits().len() as u64).sum();
        let stopped = self.scans.iter().all(JournalScan::stopped_cleanly);
        self.report.clean = self.report.first || stopped && self.report.damages.is_empty();
        let cores = self.superblock().cores.max(1);
        for scan in &self.scans {
            let last_damage = scan.damages().last().map(|damage| damage.resumed_at);
            for commit in scan.commits() {
                let behind_damage = last_damage.is_some_and(|resumed_at| commit.sequence() >= resumed_at);
                for view in commit.records() {
                    if let Some(shard) = self.shards.get_mut(&view.shard) {
                        shard.replay(&view.record, commit, behind_damage);
                    }
                }
            }
        }
        for (id, shard) in &mut self.shards {
            let last_damage = damages().rfind(|damage| damage.lane.0 == id.0 % cores);
            shard.finish_replay(last_damage.map(|damage| damage.resumed_at));
        }
        self.io.clear();
        // A device without a volatile cache may have lost them too, with the page cache.
        let check = WriteCheck::new(&self.scans, &self.shards, self.geometry.blocks, &mut self.io);
        if check.is_empty() { self.check_roots() } else { Ok(Step::WriteCheck(check)) }
    }

    fn take_write_check(&mut self, check: &WriteCheck) -> Result<Step, OpenError> {
        let lost = check.lost(&self.io);
        if lost.is_empty() {
            return self.check_roots();
        }
        for (scan, sequence) in lost {
            self.report.rejected.push((self.scans[scan].lane(), sequence));
            self.scans[scan].reject_from(sequence);
        }
        // The rejected commits were applied to the shards already: load those again.
        Ok(self.read_roots())
    }

    fn check_roots(&mut self) -> Result<Step, OpenError> {
        let map = self.superblock().map;
        let check = RootCheck::new(&self.shards, map, self.geometry.blocks, &mut self.report.older_checkpoints);
        self.go_on_with_roots(check)
    }

    fn go_on_with_roots(&mut self, mut check: RootCheck) -> Result<Step, OpenError> {
        if check.read_next(&mut self.io) {
            return Ok(Step::RootCheck(check));
        }
        let map = self.superblock().map;
        check.write_again(&mut self.shards, &mut self.io, map);
        self.publish()
    }

    /// Makes the stores of the new run, which write everything under a new generation.
    fn publish(&mut self) -> Result<Step, OpenError> {
        let last = self.scans.iter().map(JournalScan::last_sequence).max().unwrap_or(0);
        let superblock = self.superblock();
        let map = divided(superblock, self.options.cores)?.enlarged_to(self.options.store.bytes_max);
        let written = u64::from(self.lanes_written) * superblock.map.ring_blocks / map.ring_blocks;
        let mut next = Superblock {
            sequence: superblock.sequence + 1,
            generation: self.generation,
            first_sequence: last.max(superblock.first_sequence) + SEQUENCES_SKIPPED,
            cores: self.options.cores,
            boot: self.options.boot,
            lanes_written: written.min(map.lanes.into()) as u16,
            map,
            ring_blocks_max: superblock.ring_blocks_max.max(superblock.map.ring_blocks),
            ..superblock.clone()
        };
        let mut shards = std::mem::take(&mut self.shards);
        if self.is_of_member {
            shards.values_mut().filter(|shard| shard.root().is_none()).for_each(RecoveredShard::suspect_all);
            self.report.has_unknown_loss = shards.values().any(|it| it.root().is_none() || it.has_loss_guard());
        }
        if !self.report.damages.is_empty() {
            duplicates::remove_deleted_copies(&mut shards);
        }
        self.report.undone_imports = import_guard::undo_imports(&mut shards, self.superblock());
        let report = &self.report;
        let damaged = [report.damages.len(), report.older_checkpoints.len(), report.unreadable_shards.len()] != [0; 3];
        let mut placement = placement::place(shards, self.superblock(), &mut next, self.geometry.blocks, damaged)?;
        if report.has_unknown_loss {
            placement::add_loss_guards(&mut placement);
        }
        if next.map.roots != map.roots {
            self.io.zero(next.map.roots, 2 * u64::from(next.map.shards));
        }
        let (options, arena) = (&self.options.store, &self.arena);
        let publishing = Publishing::new(&next, &self.geometry, options, placement, arena);
        self.publishing = Some(publishing);
        Ok(Step::Publishing(Box::new(next)))
    }

    /// Writes the superblock of the new run. Before that, writes the old one to the copies that differ from it, so that
    /// the update begins with four equal copies.
    fn update_superblock(&mut self, next: Superblock) -> Step {
        let blocks = self.publishing.as_ref().map_or(next.blocks, Publishing::blocks);
        let next = Superblock { blocks, ..next };
        let superblock = self.superblock.replace(next.clone()).expect(CHOSEN);
        for &copy in &self.report.rewritten_superblocks {
            self.io.write(superblock.map.superblock_copies()[copy], superblock.encode(copy));
        }
        self.io.flush();
        write_superblock(&next, &mut self.io);
        Step::SuperblockUpdate
    }

    /// Nothing refers to the contents of the rings any more, because the superblock names a new generation.
    fn first_zeroes(&self, now: Now) -> FirstZeroes {
        let superblock = self.superblock();
        let zeroes = self.options.store.zeroes_ahead(&self.geometry);
        let new = if zeroes { superblock.lanes_written..superblock.cores } else { 0..0 };
        let rings = new.map(|lane| superblock.map.ring(LaneId(lane))).collect();
        FirstZeroes::new(now, rings, superblock.map.ring_blocks, self.report.first)
    }

    fn fill_rings(&mut self, mut zeroes: FirstZeroes, now: Now) -> Step {
        if zeroes.write_next(now, &mut self.io) {
            return Step::RingZeroes(zeroes);
        }
        self.ring_written = zeroes.written();
        Step::Done
    }

    fn finish(&mut self) -> Opened {
        let (superblock, report) = (self.superblock().clone(), std::mem::take(&mut self.report));
        let publishing = self.publishing.take().expect("the stores were made in an earlier step");
        publishing.finish(superblock, report, self.ring_written)
    }
}

/// Fails if the device has fewer `blocks` than the superblock records, or if its journal is too small for the `cores`.
pub fn ensure_fits(superblock: &Superblock, blocks: u64, cores: u16) -> Result<(), OpenError> {
    if blocks < superblock.blocks {
        return Err(OpenError::Shrank { before: superblock.blocks, now: blocks });
    }
    divided(superblock, cores).map(drop)
}

/// Returns the map in which each core has a ring.
fn divided(superblock: &Superblock, cores: u16) -> Result<RegionMap, OpenError> {
    let map = superblock.map;
    let divided = map.divided(cores, superblock.ring_blocks_max.max(map.ring_blocks));
    divided.ok_or(OpenError::TooManyCores { cores, most: map.cores_max() })
}

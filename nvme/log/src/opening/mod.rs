//! Opens a namespace and recovers it (nvme/README.md rules 2 to 4).
//!
//! `Opening` goes through the steps in the order of `Step`. The modules here each do one of them. All decisions about
//! damage are in `nvme_format::decisions`. An opening may crash at any point and start again: nothing that it needs is
//! overwritten before the superblock names the new generation.

mod block_reads;
mod checkpoints;
mod duplicates;
mod import_guard;
mod journal_copy;
mod journal_scan;
mod lane_job;
mod lane_replay;
mod lost_pages;
mod placement;
mod publishing;
mod recovered_shard;
mod replayed_shard;
mod report;
mod root_check;
mod write_check;

pub use import_guard::ImportGuard;
pub use journal_scan::JournalDamage;
pub use lane_job::{LANE_JOB_BYTES, LaneJob, LaneResult, LaneRun};
pub use lost_pages::PageSubstitute;
pub use report::{OpenError, Opened, RecoveryReport};

use crate::config::StoreOptions;
use crate::device::io_batch::IoBatch;
use crate::device::superblocks::{SuperblockSearch, write_superblock};
use crate::journal::ring_zeroes::{FirstZeroes, was_written};
use arena::Arena;
use base::{Block, BlockRange, LaneId, Monotonic, Now, Random, SortedMap, Uuid};
use journal_copy::JournalCopy;
use lane_replay::ReplayInput;
use nvme_format::region::RegionMap;
use nvme_format::superblock::{MEDIA_FORMAT, SuperblockReading};
use nvme_format::{Generation, Superblock};
use nvme_plan::{Completion, Geometry, Plan};
use publishing::Publishing;
use recovered_shard::RecoveredShards;
use std::collections::VecDeque;
use std::sync::Arc;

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
    /// The jobs of the present step that have not begun, and the number of those without a result.
    jobs: VecDeque<LaneJob>,
    unfinished: usize,
    /// The job that the opening runs itself. `None` also if the caller runs the jobs.
    run: Option<LaneRun>,
    lends_jobs: bool,
    results: SortedMap<LaneId, LaneResult>,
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
    /// A job for each lane loads its checkpoints and replays its journal.
    Replay,
    /// Roots that may not have been flushed are written again. The copies follow them.
    RootWrites(Box<Superblock>, Vec<LaneJob>),
    /// Jobs copy inline batches to their extents.
    CopyOut(Box<Superblock>),
    /// The stores write their indexes and checkpoints. The superblock of the new generation follows them.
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
            Step::Replay => "replay",
            Step::RootWrites(..) => "root check",
            Step::CopyOut(_) => "copy-out",
            Step::Publishing(_) => "checkpoints",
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
            jobs: VecDeque::new(),
            unfinished: 0,
            run: None,
            lends_jobs: false,
            results: SortedMap::new(),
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

    /// The caller runs the jobs of the lanes, for example on all cores. Otherwise the opening runs one after the other.
    pub fn lending_jobs(self) -> Opening {
        Opening { lends_jobs: true, ..self }
    }

    /// The jobs for which `poll` waits. No request of the opening is in flight meanwhile.
    pub fn take_jobs(&mut self) -> Vec<LaneJob> {
        self.jobs.drain(..).collect()
    }

    /// After a job has failed, the opening needs no further results.
    pub fn on_job_done(&mut self, result: LaneResult) {
        self.unfinished = if result.has_failed() { 0 } else { self.unfinished.saturating_sub(1) };
        self.report.read_bytes += result.read_bytes;
        self.results.insert(result.lane, result);
    }

    fn begin_jobs(&mut self, jobs: impl IntoIterator<Item = LaneJob>) {
        self.jobs = jobs.into_iter().collect();
        self.unfinished = self.jobs.len();
    }

    /// Returns whether the step has all its results.
    fn run_jobs(&mut self, plan: &mut Plan) -> bool {
        while self.unfinished > 0 && !self.lends_jobs {
            let next = || self.jobs.pop_front().expect("a job is unfinished").begin(&self.geometry, self.arena.clone());
            let Some(result) = self.run.get_or_insert_with(next).poll(plan) else { break };
            self.run = None;
            self.on_job_done(result);
        }
        self.unfinished == 0
    }

    /// Continues as far as possible without waiting for the device. Returns the result at the end.
    pub fn poll(&mut self, now: Now, plan: &mut Plan) -> Option<Result<Opened, OpenError>> {
        loop {
            if !self.run_jobs(plan) {
                return None;
            }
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
        if let Some(run) = &mut self.run {
            return run.on_completion(completion);
        }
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
                self.begin_replay()
            }
            Step::Replay => self.take_lanes()?,
            Step::RootWrites(next, copies) => {
                self.begin_jobs(copies);
                Step::CopyOut(next)
            }
            Step::CopyOut(next) => {
                std::mem::take(&mut self.results).into_values().try_for_each(|result| result.replayed.map(drop))?;
                Step::Publishing(next)
            }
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
        self.report.clean = true;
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

    fn begin_replay(&mut self) -> Step {
        let input = Arc::new(ReplayInput {
            superblock: self.superblock().clone(),
            blocks: self.geometry.blocks,
            roots: self.io.result(0).to_vec(),
            root_error: self.io.copy_error(),
            substitutes: std::mem::take(&mut self.substitutes),
            accept_loss: self.options.accept_loss,
            is_of_member: self.is_of_member,
        });
        self.io.clear();
        self.begin_jobs((0..input.superblock.cores).map(|lane| LaneJob::replay(LaneId(lane), Arc::clone(&input))));
        Step::Replay
    }

    /// Joins what the lanes have replayed.
    fn take_lanes(&mut self) -> Result<Step, OpenError> {
        let (mut shards, mut last, mut copies, mut roots) = (RecoveredShards::new(), 0, Vec::new(), Vec::new());
        for (lane, result) in std::mem::take(&mut self.results) {
            let mut replayed = *result.replayed?.expect("the job was a replay");
            shards.extend(replayed.shards.into_iter().map(|shard| (shard.id, shard.open())));
            last = last.max(replayed.last_sequence);
            copies.push((lane, replayed.copy));
            roots.append(&mut replayed.roots);
            report::add_lane(&mut self.report, replayed.report);
        }
        let map = self.superblock().map;
        roots.iter().for_each(|root| self.io.write(map.root(root.shard, usize::from(root.slot)), root.encode()));
        if !roots.is_empty() {
            self.io.flush();
        }
        self.publish(shards, last, copies)
    }

    /// Makes the stores of the new run, which write everything under a new generation. `last` is the highest sequence
    /// that the last run has used.
    fn publish(
        &mut self,
        mut shards: RecoveredShards,
        last: u64,
        mut copies: Vec<(LaneId, JournalCopy)>,
    ) -> Result<Step, OpenError> {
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
        if self.is_of_member {
            shards.values_mut().filter(|shard| shard.newest.is_none()).for_each(recovered_shard::suspect_all);
            self.report.has_unknown_loss = shards.values().any(|it| it.newest.is_none() || it.has_loss_guard());
        }
        for (shard, id) in duplicates::remove_older_copies(&mut shards, !self.report.damages.is_empty()) {
            let lane = usize::from(shard.0 % self.superblock().cores);
            copies[lane].1.retain(|partition, _| partition != id);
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
        let partitions = placement.cores.iter().flat_map(|(_, partitions)| partitions);
        let partitions: SortedMap<_, _> = partitions.map(|(partition, _)| (partition.id(), partition)).collect();
        let exists =
            |id, tenancy| partitions.get(&id).is_some_and(|partition| partition.parts().extent(tenancy).is_some());
        copies.iter_mut().for_each(|(_, copy)| copy.retain(exists));
        copies.retain(|(_, copy)| !copy.is_empty());
        let (options, arena) = (&self.options.store, &self.arena);
        let publishing = Publishing::new(&next, &self.geometry, options, placement, arena);
        self.publishing = Some(publishing);
        Ok(Step::RootWrites(Box::new(next), copies.into_iter().map(|(lane, copy)| LaneJob::copy(lane, copy)).collect()))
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

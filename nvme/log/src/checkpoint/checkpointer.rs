//! Decides when a core writes a checkpoint, and frees what the older ones took (nvme/RECOVERY.md#checkpoints).

use super::checkpoint_storage::CheckpointStorage;
use super::pace::Pace;
use super::phase::CheckpointPhase;
use super::round::{Progress, Round, Scope, Stored};
use super::saved_view::{SavedView, ViewPages};
use crate::api::{BlockClass, LogEvent, LogSlot, SpaceLevel};
use crate::journal::RingShare;
use crate::partition::stored::release_pages;
use crate::resources::Resources;
use crate::space::core_space::SPACE_RETRY;
use crate::space::reserves::CheckpointBlocks;
use base::{BlockRange, Monotonic, Now, ShardId, SortedSet, Uuid};
use nvme_format::record::{JournalRecord, JournalRecordView};
use nvme_format::region::RegionMap;
use nvme_format::root::Root;
use std::time::Duration;

/// A round begins when this part of the ring was written since the last one.
const RING_PART: u64 = 4;
/// All blobs are written again when their blocks have this many times their bytes.
const SPARSE: u64 = 4;
const SPARSE_FROM: u64 = 1024 * 1024;
/// While the namespace is exhausted, rounds that only free space follow each other after this time.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(5);
/// Two rounds themselves add so many blocks to the journal: a commit each.
const IDLE_BLOCKS: u64 = 2;
/// Ranges of older checkpoints that one turn frees.
const FREED_A_TURN: usize = 512;

/// The newest root of a shard.
#[derive(Clone, Copy, Debug)]
pub struct NewestRoot {
    pub checkpoint: u64,
    pub slot: u8,
}

impl Default for NewestRoot {
    fn default() -> NewestRoot {
        NewestRoot { checkpoint: 0, slot: 1 }
    }
}

pub struct Checkpointer {
    namespace: Uuid,
    map: RegionMap,
    shard: ShardId,
    newest: NewestRoot,
    storage: CheckpointStorage,
    view: ViewPages,
    /// Rounds that are to begin, however little was written to the ring.
    wanted: u8,
    /// Rounds that are to begin too, but at their usual pace. The first of two writes all blobs.
    renewals: u8,
    /// The scope of the next round, if the owner has chosen one.
    scope: Option<Scope>,
    round: Option<Round>,
    /// The number of blobs of the last round.
    last_blobs: u64,
    /// When the round goes on though no request completes.
    resumes_at: Option<Monotonic>,
    /// Position of the ring where the last published round started.
    last_start: u64,
    /// What is left to do after that round: blocks to free, and partitions whose pages may leave the memory.
    unused: Vec<BlockRange>,
    paged: Vec<LogSlot>,
    /// The end of the journal when rounds were last begun to free space, and when the next ones may begin.
    reclaimed_at: u64,
    next_reclaim: Monotonic,
    /// No round begins, because the scrub reads or repairs a place of the checkpoint.
    is_held_off: bool,
    /// No round begins, because a partition is leaving this core.
    awaits_move: bool,
    /// What the scrub has found damaged, and the rounds with all blobs that have to end until it is replaced.
    damaged: SortedSet<BlockClass>,
    rewrites: u8,
}

impl Checkpointer {
    /// The first round starts at once: one of the shard's two roots is still from before the opening.
    pub fn new(namespace: Uuid, map: RegionMap, shard: ShardId, newest: NewestRoot, view: ViewPages) -> Checkpointer {
        Checkpointer {
            namespace,
            map,
            shard,
            newest,
            storage: CheckpointStorage::default(),
            view,
            wanted: 1,
            renewals: 0,
            scope: None,
            round: None,
            last_blobs: 0,
            resumes_at: None,
            last_start: 0,
            unused: Vec::new(),
            paged: Vec::new(),
            reclaimed_at: 0,
            next_reclaim: Monotonic::ZERO,
            is_held_off: false,
            awaits_move: false,
            damaged: SortedSet::new(),
            rewrites: 0,
        }
    }

    pub fn newest(&self) -> NewestRoot {
        self.newest
    }

    pub fn storage(&self) -> &CheckpointStorage {
        &self.storage
    }

    pub fn storage_mut(&mut self) -> &mut CheckpointStorage {
        &mut self.storage
    }

    pub fn view(&self) -> &ViewPages {
        &self.view
    }

    /// The next checkpoint has this view, and begins soon.
    pub fn save_view(&mut self, view: SavedView) {
        self.view.queue(view);
        self.request();
    }

    /// Asks for a checkpoint, however little was written to the ring.
    pub fn request(&mut self) {
        self.wanted = self.wanted.max(1);
    }

    /// Asks for the checkpoint of a clean stop. No renewal follows it.
    pub fn request_last(&mut self) {
        self.renewals = 0;
        self.request();
    }

    /// Asks for two rounds after which no earlier blob or commit is needed. Returns the number of the second checkpoint.
    pub fn renew(&mut self) -> u64 {
        self.renewals = 2;
        self.newest.checkpoint + 2 + u64::from(self.is_running())
    }

    /// A round that has begun goes on.
    pub fn hold_off_rounds(&mut self, is_held_off: bool) {
        self.is_held_off = is_held_off;
    }

    pub fn hold_off_for_move(&mut self, awaits_move: bool) {
        self.awaits_move = awaits_move;
        self.round.iter_mut().for_each(Round::hurry);
    }

    /// Whether nothing reads or changes the stored states.
    pub fn is_between_rounds(&self) -> bool {
        self.round.is_none() && !self.is_tidying() && !self.is_held_off
    }

    /// Asks for two rounds that begin from now on. Returns the number of the second checkpoint.
    pub fn request_two(&mut self) -> u64 {
        self.wanted = 2;
        self.newest.checkpoint + 2 + u64::from(self.is_running())
    }

    /// Replaces all blobs, both directories and both roots, as soon as there is space. `LogEvent::Repaired` follows.
    pub fn rewrite_all(&mut self, damaged: BlockClass) {
        self.damaged.insert(damaged);
        self.rewrites = 2;
        self.wanted = 2;
    }

    /// An extent has given these blocks up without a journal record. Two rounds follow, and then the blocks are free.
    pub fn retire(&mut self, blocks: BlockRange) {
        assert!(!self.is_running(), "the next checkpoint does not name the blocks");
        self.storage.retire_blocks(blocks);
        self.wanted = 2;
    }

    /// A page of the saved view is lost. The view is only a cache, so the next checkpoints have none.
    pub fn drop_view(&mut self) {
        self.view.forget(&mut self.storage);
        self.rewrite_all(BlockClass::Page);
    }

    /// An opening chooses which blobs its checkpoint writes.
    pub fn begin_run(&mut self, rewrites_all: bool) {
        self.scope = Some(if rewrites_all { Scope::All } else { Scope::Changed });
    }

    /// The namespace is exhausted. Two rounds find the true size of the state, and free what older checkpoints hold. They
    /// are of no use while nothing has changed.
    pub fn reclaim(&mut self, now: Now, resources: &Resources) {
        let position = resources.journal.mark().position;
        if now.monotonic >= self.next_reclaim && !self.is_busy() && position > self.reclaimed_at + IDLE_BLOCKS {
            self.wanted = 2;
            self.reclaimed_at = position;
            self.next_reclaim = now.monotonic + RECLAIM_INTERVAL;
        }
    }

    /// The opening is complete. It has found the blocks of the last run's checkpoints free.
    pub fn forget_older_run(&mut self, resources: &mut Resources) {
        self.storage.publish();
        self.tell_reserves(resources);
    }

    /// Returns whether a checkpoint is being written.
    pub fn is_running(&self) -> bool {
        self.round.is_some()
    }

    pub fn phase(&self) -> Option<CheckpointPhase> {
        self.round.as_ref().map(Round::phase)
    }

    /// Returns whether a checkpoint is wanted or being written.
    pub fn is_busy(&self) -> bool {
        self.wanted > 0 || self.round.is_some() || self.is_tidying()
    }

    /// Returns whether `poll` has nothing to do until its deadline comes or the journal takes more.
    #[inline]
    pub fn is_at_rest(&self) -> bool {
        !self.is_busy() || (self.round.as_ref().is_some_and(Round::is_pausing) && self.wanted == 0)
    }

    fn is_tidying(&self) -> bool {
        !self.unused.is_empty() || !self.paged.is_empty()
    }

    /// When `poll` has something to do though no request completes.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let may_go_on =
            self.is_tidying() || (self.wanted + self.renewals > 0 && !self.is_held_off && !self.awaits_move);
        if self.round.is_some() { self.resumes_at } else { may_go_on.then_some(Monotonic::ZERO) }
    }

    #[inline]
    pub fn poll(&mut self, now: Now, resources: &mut Resources) {
        while let Some(slot) = resources.stale_blobs.pop() {
            self.round.iter_mut().for_each(|round| round.on_stale(slot));
        }
        if self.is_tidying() {
            return self.tidy(resources);
        }
        let position = resources.journal.mark().position;
        let (_, ring) = resources.journal.ring_use();
        // What was written during a slow checkpoint is freed only by the second one after it. Producers may be
        // stopped by then, so that their appends never ask for that checkpoint.
        let is_urgent = self.wanted > 0 || resources.journal.is_under_pressure();
        if self.round.is_none() {
            let is_due = is_urgent || self.renewals > 0 || (position - self.last_start) * RING_PART >= ring;
            if !is_due || self.is_held_off || self.awaits_move {
                return;
            }
            let round = self.begin_round(resources);
            self.round = Some(round.with_pace(Pace::new(now.monotonic, position, ring, self.last_blobs)));
        }
        if is_urgent || resources.space.level() != SpaceLevel::Plenty {
            self.round.iter_mut().for_each(Round::hurry);
        }
        if let Some(round) = self.round.take_if(|round| round.is_due(now.monotonic, position)) {
            self.advance(now, round, resources);
        }
    }

    fn advance(&mut self, now: Now, mut round: Round, resources: &mut Resources) {
        let stored = Stored { storage: &mut self.storage, view: &mut self.view };
        let progress = round.advance(now, stored, resources);
        resources.space.set_checkpoint_stuck(progress == Progress::Stuck);
        self.resumes_at = match progress {
            Progress::Continues => Some(now.monotonic),
            Progress::Pauses => round.next_due(),
            Progress::Waits | Progress::Stuck | Progress::Done => Some(now.monotonic + SPACE_RETRY),
        };
        match progress {
            Progress::Done => self.publish(round, resources),
            _ => self.round = Some(round),
        }
        self.tell_reserves(resources);
    }

    /// Tells the reserves what the checkpoints take now.
    pub fn tell_reserves(&self, resources: &mut Resources) {
        let written = self.round.as_ref().map_or(0, Round::blocks);
        let is_partial = self.round.as_ref().is_some_and(|round| round.scope() != Scope::All);
        let unused: u64 = self.unused.iter().map(|range| u64::from(range.count)).sum();
        let CheckpointBlocks { held, freed_next, .. } = self.storage.blocks();
        let blocks = CheckpointBlocks { held: held + unused, freed_next: freed_next + unused, written, is_partial };
        resources.space.reserves_mut().set_checkpoints(blocks);
    }

    fn begin_round(&mut self, resources: &mut Resources) -> Round {
        self.wanted = self.wanted.saturating_sub(1);
        let scope = self.scope.take().unwrap_or_else(|| self.choose_scope(resources));
        self.renewals = self.renewals.saturating_sub(1);
        let start = resources.journal.mark_for_replay();
        let slot = 1 - self.newest.slot;
        let root = Root {
            namespace: self.namespace,
            shard: self.shard,
            slot,
            checkpoint: self.newest.checkpoint + 1,
            generation: start.generation,
            lane: start.lane,
            next_sequence: start.next_sequence,
            position: start.position,
            previous: start.previous,
            next_version: 0,
            next_tenancy: 0,
            directory: None,
        };
        Round::new(scope, start, root, self.map.root(self.shard, usize::from(slot)), resources)
    }

    /// A round that keeps unchanged blobs may free no block. So it needs more space, unless there is too little for all
    /// blobs anyway.
    fn choose_scope(&self, resources: &Resources) -> Scope {
        let (bytes, of_blocks) = self.storage.fill();
        let (free, reserves) = (resources.space.free_blocks(), resources.space.reserves());
        if free < reserves.whole_checkpoint() {
            Scope::Changed
        } else if self.rewrites > 0
            || self.renewals == 2
            || free < reserves.for_partial_checkpoint()
            || of_blocks > SPARSE_FROM.max(bytes * SPARSE)
        {
            Scope::All
        } else {
            Scope::ChangedAndShared
        }
    }

    /// A write or flush of the checkpoint is complete.
    pub fn on_written(&mut self) {
        self.round.as_mut().expect("a round waits for its requests").on_written();
    }

    /// The root is durable. Frees what neither the new nor the previous checkpoint needs, of the ring and of the blocks.
    fn publish(&mut self, round: Round, resources: &mut Resources) {
        let start = round.start();
        let durable = resources.journal.commits().durable();
        assert!(start.next_sequence <= durable + 1, "the commits before a checkpoint are durable");
        assert!(self.last_start <= start.position, "the ring is trimmed to the older of the two roots");
        self.last_blobs = round.blobs();
        self.newest = NewestRoot { checkpoint: self.newest.checkpoint + 1, slot: 1 - self.newest.slot };
        self.unused = self.storage.publish();
        self.rewrites = self.rewrites.saturating_sub(u8::from(round.scope() == Scope::All));
        if self.rewrites == 0 {
            resources
                .events
                .extend(std::mem::take(&mut self.damaged).into_iter().map(|class| LogEvent::Repaired { class }));
        }
        self.paged = round.into_paged();
        self.tidy(resources);
        resources.journal.ring_mut().trim(self.last_start);
        self.last_start = start.position;
        let Resources { journal, memory, partitions, events, .. } = resources;
        events.extend(self.view.on_published().map(|metadata_offset| LogEvent::ViewSaved { metadata_offset }));
        let record = JournalRecord::CheckpointPublished { sequence: start.next_sequence - 1, root: self.newest.slot };
        let record = JournalRecordView { shard: self.shard, record };
        if journal.reserve(record.encoded_len(), RingShare::Internal, memory, partitions).is_ok() {
            journal.stage_notice(&record);
        }
    }

    fn tidy(&mut self, resources: &mut Resources) {
        let ranges = self.unused.drain(self.unused.len().saturating_sub(FREED_A_TURN)..);
        ranges.for_each(|range| resources.space.free_written(range, &mut resources.requests));
        for _ in 0..FREED_A_TURN / 8 {
            let partition = self.paged.last().and_then(|slot| resources.partitions.get_mut(*slot));
            if partition.is_some_and(release_pages) || self.paged.pop().is_none() {
                break;
            }
        }
        resources.backpressure.on_freed();
        self.tell_reserves(resources);
    }
}

//! One checkpoint of a core, from its first blob to the flush of its root (nvme/README.md rule 8).
//!
//! A round notes the place of the next commit, and writes a blob for each partition that changed. Meanwhile the
//! partitions go on: a blob may contain changes from after that place, and a replay skips them. The directory follows,
//! and when everything is flushed, the root.

use super::checkpoint_storage::CheckpointStorage;
use super::pace::Pace;
use super::phase::CheckpointPhase;
use super::saved_view::ViewPages;
use super::visit::{Visit, VisitStep};
use super::writer::{SLICE, Writer};
use crate::api::LogSlot;
use crate::journal::ring::JournalMark;
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::space::reserves::Claimant;
use base::{BLOCK_SIZE, Block, BlockRange, Monotonic, Now, PartitionId, SortedMap, Tenancy};
use nvme_format::crc;
use nvme_format::directory::{Directory, DirectoryEntry};
use nvme_format::pages::encode_page;
use nvme_format::place::BlobPlace;
use nvme_format::root::Root;
use std::collections::VecDeque;
use std::ops::Range;

/// What a look at a partition, a blob and a replaced page count for in the budget of a turn beside their bytes.
const LOOK_WEIGHT: usize = 64;
const BLOB_WEIGHT: usize = 1024;
const REPLACED_PAGE_WEIGHT: usize = 256;
/// Entries in one part of a directory.
const PART_ENTRIES: usize = 1024;
/// Partitions whose extents one turn looks at.
const WAITS_A_TURN: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Blobs,
    /// The extents to which the blobs refer are being written.
    Extents,
    View,
    Directory,
    /// Blobs and directory are being written.
    Body,
    /// The root follows when they are flushed.
    BodyFlush,
    RootWrite,
    RootFlush,
}

/// Which blobs a round writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Those of changed partitions, for an opening or a core without room for more. A later round adds what is missing.
    Changed,
    /// Also a second copy of each blob that the checkpoint before has too.
    ChangedAndShared,
    /// All of them. The checkpoint shares no blob with the one before.
    All,
}

/// How far a turn has brought the round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The next turn can go on.
    Continues,
    /// A request has to complete, or blocks have to come.
    Waits,
    /// The next blob is not due yet.
    Pauses,
    /// The namespace has no space for the checkpoint.
    Stuck,
    /// The root is durable.
    Done,
}

/// What a round changes beside the resources of the store.
pub struct Stored<'a> {
    pub storage: &'a mut CheckpointStorage,
    pub view: &'a mut ViewPages,
}

/// Blobs that are written together.
#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    blobs: Vec<(LogSlot, PartitionId, Range<usize>)>,
}

pub struct Round {
    phase: Phase,
    scope: Scope,
    /// A replay starts here.
    start: JournalMark,
    /// It lacks the directory and the numbers.
    root: Root,
    root_block: Block,
    writer: Writer,
    /// The next partition to look at. `None` when all were looked at.
    next: Option<LogSlot>,
    /// Partitions that need another blob.
    again: VecDeque<LogSlot>,
    visit: Option<Visit>,
    chunk: Chunk,
    /// For each partition, the bytes of its extents that must be on the device before its blob is valid.
    waits: SortedMap<LogSlot, Vec<(Tenancy, u64)>>,
    /// Partitions with pages, which may leave the memory when they are written.
    paged: Vec<LogSlot>,
    directory: Directory,
    /// The last partition that the directory has.
    listed: Option<LogSlot>,
    /// The blocks of the blobs and of the directory so far.
    blocks: u64,
    /// The number of blobs so far.
    blobs: u64,
    /// `None` lets the round run at full speed.
    pace: Option<Pace>,
    /// The next blob was not due at the last `advance`.
    is_pausing: bool,
}

impl From<NoSpace> for Progress {
    fn from(why: NoSpace) -> Progress {
        if why == NoSpace::Full { Progress::Stuck } else { Progress::Waits }
    }
}

impl Round {
    /// `root` will be written to `root_block`.
    pub fn new(scope: Scope, start: JournalMark, root: Root, root_block: Block, resources: &Resources) -> Round {
        Round {
            phase: Phase::Blobs,
            scope,
            start,
            directory: Directory { shard: root.shard, ..Directory::default() },
            root,
            root_block,
            writer: Writer::default(),
            next: resources.partitions.iter().next().map(|(slot, _)| slot),
            again: VecDeque::new(),
            visit: None,
            chunk: Chunk::default(),
            waits: SortedMap::new(),
            paged: Vec::new(),
            listed: None,
            blocks: 0,
            blobs: 0,
            pace: None,
            is_pausing: false,
        }
    }

    pub fn with_pace(self, pace: Pace) -> Round {
        Round { pace: Some(pace), ..self }
    }

    /// Lets the rest of the round run at full speed.
    pub fn hurry(&mut self) {
        self.pace = None;
    }

    pub fn is_pausing(&self) -> bool {
        self.is_pausing
    }

    /// Returns false while a pause lasts.
    pub fn is_due(&self, now: Monotonic, journal_position: u64) -> bool {
        !self.is_pausing || self.blobs < self.blobs_due(now, journal_position)
    }

    /// When a pause ends at the latest.
    pub fn next_due(&self) -> Option<Monotonic> {
        self.pace.map(|pace| pace.next_due(self.blobs))
    }

    fn blobs_due(&self, now: Monotonic, journal_position: u64) -> u64 {
        self.pace.map_or(u64::MAX, |pace| pace.blobs_due(now, journal_position))
    }

    pub fn scope(&self) -> Scope {
        self.scope
    }

    pub fn phase(&self) -> CheckpointPhase {
        match (self.phase, self.visit.as_ref().map(Visit::has_snapshot)) {
            (Phase::Blobs, Some(false)) => CheckpointPhase::ListPages,
            (Phase::Blobs, Some(true)) => CheckpointPhase::ProducerPages,
            (Phase::Blobs, None) => CheckpointPhase::Blobs,
            (Phase::Extents, _) => CheckpointPhase::Extents,
            (Phase::View, _) => CheckpointPhase::View,
            (Phase::Directory, _) => CheckpointPhase::Directory,
            (Phase::Body, _) => CheckpointPhase::Body,
            (Phase::BodyFlush, _) => CheckpointPhase::BodyFlush,
            (Phase::RootWrite, _) => CheckpointPhase::RootWrite,
            (Phase::RootFlush, _) => CheckpointPhase::RootFlush,
        }
    }

    pub fn start(&self) -> JournalMark {
        self.start
    }

    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    pub fn blobs(&self) -> u64 {
        self.blobs
    }

    pub fn into_paged(self) -> Vec<LogSlot> {
        self.paged
    }

    /// A write or flush of the checkpoint is complete.
    pub fn on_written(&mut self) {
        self.writer.on_written();
    }

    /// The partition has lost bytes that its blob may wait for. Then this round writes another blob.
    pub fn on_stale(&mut self, slot: LogSlot) {
        self.visit.iter_mut().filter(|visit| visit.slot() == slot).for_each(Visit::on_stale);
        if self.waits.remove(&slot).is_some() {
            assert!(matches!(self.phase, Phase::Blobs | Phase::Extents), "no blob waits later");
            self.again.push_back(slot);
            self.phase = Phase::Blobs;
        }
    }

    /// Does a turn's share of the work. It looks at no further partition when it has all blobs that are due.
    pub fn advance(&mut self, now: Now, mut stored: Stored<'_>, resources: &mut Resources) -> Progress {
        let blobs_due = self.blobs_due(now.monotonic, resources.journal.mark().position);
        self.is_pausing = false;
        let mut budget = SLICE;
        loop {
            let is_submitted = self.writer.poll(now, &mut budget, resources);
            if budget == 0 {
                return Progress::Continues;
            }
            if !is_submitted {
                return Progress::Waits;
            }
            if self.blobs >= blobs_due && self.visit.is_none() && self.next.is_some() {
                self.is_pausing = true;
                return Progress::Pauses;
            }
            if let Err(progress) = self.step(now, &mut budget, &mut stored, resources) {
                return progress;
            }
        }
    }

    /// Returns an error if the turn ends here.
    fn step(
        &mut self,
        now: Now,
        budget: &mut usize,
        stored: &mut Stored<'_>,
        resources: &mut Resources,
    ) -> Result<(), Progress> {
        if stored.storage.retire_replaced() {
            *budget = budget.saturating_sub(REPLACED_PAGE_WEIGHT);
            return Ok(());
        }
        let is_journaled = resources.journal.commits().durable() + 1 >= self.start.next_sequence;
        let phase = self.phase;
        self.phase = match phase {
            Phase::Blobs if self.write_blob(now, budget, stored.storage, resources)? => Phase::Extents,
            Phase::Extents if self.extents_are_written(resources)? => {
                stored.view.begin();
                stored.storage.retire_directory();
                Phase::View
            }
            Phase::View if stored.view.store_next(now, &mut self.writer, stored.storage, &mut resources.space)? => {
                self.directory.view = stored.view.place().cloned();
                Phase::Directory
            }
            Phase::Directory if self.write_directory(now, budget, stored.storage, resources)? => Phase::Body,
            Phase::Blobs | Phase::Extents | Phase::View | Phase::Directory => phase,
            _ if !self.writer.is_idle() || !is_journaled => return Err(Progress::Waits),
            Phase::Body => {
                self.writer.flush(now, resources);
                Phase::BodyFlush
            }
            Phase::BodyFlush => {
                self.root.next_version = resources.numbers.next_version();
                self.root.next_tenancy = resources.numbers.next_tenancy();
                self.writer.to(BlockRange::new(self.root_block, 1).into(), self.root.encode());
                Phase::RootWrite
            }
            Phase::RootWrite => {
                self.writer.flush(now, resources);
                Phase::RootFlush
            }
            Phase::RootFlush => return Err(Progress::Done),
        };
        Ok(())
    }

    /// Does a step towards the next blob. Returns whether all blobs are queued.
    fn write_blob(
        &mut self,
        now: Now,
        budget: &mut usize,
        storage: &mut CheckpointStorage,
        resources: &mut Resources,
    ) -> Result<bool, Progress> {
        let is_last = self.visit.is_none() && self.next.is_none() && self.again.is_empty();
        if self.chunk.bytes.len() >= SLICE || is_last {
            self.write_chunk(now, storage, resources)?;
            return Ok(is_last);
        }
        let Some(visit) = &mut self.visit else {
            *budget = budget.saturating_sub(LOOK_WEIGHT);
            self.visit = self.next_to_visit(storage, resources).map(Visit::new);
            return Ok(false);
        };
        match visit.step(now, budget, &mut self.writer, storage, resources) {
            VisitStep::Continues => {}
            VisitStep::Waits => return Err(Progress::Waits),
            VisitStep::Gone => self.visit = None,
            VisitStep::Done(blob) => {
                *budget = budget.saturating_sub(BLOB_WEIGHT + blob.len());
                let visit = self.visit.take().expect("it has ended");
                self.add_blob(visit, &blob, storage);
            }
        }
        Ok(false)
    }

    /// Looks at one partition. Returns it if it needs a blob.
    fn next_to_visit(&mut self, storage: &CheckpointStorage, resources: &Resources) -> Option<LogSlot> {
        let Some(next) = self.next else { return self.again.pop_front() };
        let mut partitions = resources.partitions.iter_from(Some(next));
        let found = partitions.next();
        self.next = partitions.next().map(|(slot, _)| slot);
        let (slot, partition) = found?;
        let copies = storage.state(slot).map_or(0, |state| state.copies.len());
        let is_kept = match self.scope {
            Scope::Changed => copies > 0,
            Scope::ChangedAndShared => copies > 1,
            Scope::All => false,
        };
        (partition.is_changed() || !is_kept).then_some(slot)
    }

    fn add_blob(&mut self, visit: Visit, blob: &[u8], storage: &CheckpointStorage) {
        self.blobs += 1;
        let slot = visit.slot();
        let state = storage.state(slot).expect("the visit has told its pages");
        if !state.pages.is_empty() {
            self.paged.push(slot);
        }
        let Some(waits) = visit.into_waits() else { return self.again.push_back(slot) };
        if !waits.is_empty() {
            self.waits.insert(slot, waits);
        }
        let Chunk { bytes, blobs } = &mut self.chunk;
        blobs.push((slot, state.id, bytes.len()..bytes.len() + blob.len()));
        bytes.extend_from_slice(blob);
    }

    fn write_chunk(
        &mut self,
        now: Now,
        storage: &mut CheckpointStorage,
        resources: &mut Resources,
    ) -> Result<(), NoSpace> {
        let Chunk { bytes, blobs } = &mut self.chunk;
        if blobs.is_empty() {
            return Ok(());
        }
        resources.space.ensure(now, Claimant::Checkpoint, bytes.len().div_ceil(BLOCK_SIZE) as u64)?;
        let crcs: Vec<u32> = blobs.iter().map(|(.., range)| crc::crc32c(&bytes[range.clone()])).collect();
        let blocks = self.writer.chunk(now, bytes, &mut resources.space)?;
        self.blocks += u64::from(blocks.count());
        let places = blobs.drain(..).zip(crcs).map(|((slot, id, range), crc)| {
            let blocks = blocks.holding(range.start as u64..range.end as u64);
            (slot, id, BlobPlace { blocks, at: (range.start % BLOCK_SIZE) as u16, len: range.len() as u32, crc })
        });
        storage.set_blobs(places.collect(), self.scope == Scope::ChangedAndShared);
        Ok(())
    }

    /// Returns whether the extents hold all bytes to which the blobs refer. Asks for copy-outs of those that are
    /// missing.
    fn extents_are_written(&mut self, resources: &mut Resources) -> Result<bool, Progress> {
        let mut written = Vec::new();
        for (slot, waits) in self.waits.iter().take(WAITS_A_TURN) {
            let log = resources.partitions.get(*slot).map(|partition| partition.bytes());
            let is_missing = |(tenancy, until): &(Tenancy, u64)| {
                log.and_then(|log| log.extent(*tenancy)).is_some_and(|it| it.written() < *until)
            };
            if waits.iter().any(is_missing) { resources.copy_outs.push(*slot) } else { written.push(*slot) }
        }
        written.iter().for_each(|slot| _ = self.waits.remove(slot));
        match (self.waits.is_empty(), written.is_empty()) {
            (true, _) => Ok(true),
            (false, true) => Err(Progress::Waits),
            (false, false) => Err(Progress::Continues),
        }
    }

    /// Lists the next partition, or writes a part of the directory. Returns whether all of it is queued.
    fn write_directory(
        &mut self,
        now: Now,
        budget: &mut usize,
        storage: &mut CheckpointStorage,
        resources: &mut Resources,
    ) -> Result<bool, NoSpace> {
        if self.directory.entries.len() >= PART_ENTRIES {
            let part = encode_page::<DirectoryEntry>(self.directory.entries.iter());
            let place = self.write_part(now, part, storage, resources)?;
            self.directory.parts.push(place);
            self.directory.entries.clear();
        } else if let Some((slot, state)) = storage.state_after(self.listed) {
            *budget = budget.saturating_sub(4 * LOOK_WEIGHT);
            self.listed = Some(slot);
            if resources.partitions.get(slot).is_none() {
                storage.remove(slot);
            } else if !state.copies.is_empty() {
                self.directory.entries.push(DirectoryEntry { id: state.id, copies: state.copies.clone() });
            }
        } else {
            let Directory { parts, entries, view, .. } = &self.directory;
            if !parts.is_empty() || !entries.is_empty() || view.is_some() {
                self.directory.scrub = resources.damage.place_after_restart(&resources.partitions);
                self.root.directory = Some(self.write_part(now, self.directory.encode(), storage, resources)?);
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn write_part(
        &mut self,
        now: Now,
        mut bytes: Vec<u8>,
        storage: &mut CheckpointStorage,
        resources: &mut Resources,
    ) -> Result<BlobPlace, NoSpace> {
        let (len, crc) = (bytes.len() as u32, crc::crc32c(&bytes));
        let place = BlobPlace { blocks: self.writer.chunk(now, &mut bytes, &mut resources.space)?, at: 0, len, crc };
        self.blocks += u64::from(place.blocks.count());
        storage.add_to_directory(place.clone());
        Ok(place)
    }
}

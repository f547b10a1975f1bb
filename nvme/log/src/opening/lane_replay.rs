//! Recovers the shards of one lane: loads their checkpoints, and replays the journal while it reads it. It writes
//! nothing. Its memory is that of the shards' state, however long the journal is.

use super::checkpoints::CheckpointLoader;
use super::journal_copy::JournalCopy;
use super::journal_scan::JournalScan;
use super::lost_pages::PageSubstitute;
use super::recovered_shard::RecoveredShard;
use super::replayed_shard::{ReplayedShard, ReplayedShards};
use super::report::{OpenError, RecoveryReport};
use super::root_check::RootCheck;
use super::write_check::WriteCheck;
use crate::device::io_batch::IoBatch;
use crate::partition::parcel::PartitionParcel;
use base::{Block, LaneId, SortedMap};
use nvme_format::Superblock;
use nvme_format::root::Root;
use std::sync::Arc;

/// What all lanes of an opening start from.
pub struct ReplayInput {
    pub superblock: Superblock,
    /// The size of the namespace.
    pub blocks: u64,
    /// The root blocks of all shards, two for each.
    pub roots: Vec<u8>,
    /// Why a root block could not be read.
    pub root_error: Option<nvme_plan::DeviceError>,
    pub substitutes: Vec<PageSubstitute>,
    pub accept_loss: bool,
    pub is_of_member: bool,
}

pub struct ReplayedLane {
    pub shards: Vec<RecoveredShard<PartitionParcel>>,
    pub copy: JournalCopy,
    /// Roots that may not have been flushed, and have to be written again.
    pub roots: Vec<Root>,
    /// The highest sequence that the lane has used.
    pub last_sequence: u64,
    /// It has only what concerns this lane.
    pub report: RecoveryReport,
}

pub struct LaneReplay {
    input: Arc<ReplayInput>,
    lane: LaneId,
    step: Step,
    shards: ReplayedShards,
    writes: WriteCheck,
    /// The commits from this one on are discarded, because data that they refer to was lost with the power.
    rejected_from: u64,
    last_sequence: u64,
    report: RecoveryReport,
}

enum Step {
    Start,
    Checkpoints(CheckpointLoader),
    /// A read of the scan is in flight.
    Journal(Box<JournalScan>),
    WriteCheck,
    RootCheck(RootCheck),
}

impl LaneReplay {
    pub fn new(input: Arc<ReplayInput>, lane: LaneId) -> LaneReplay {
        LaneReplay {
            input,
            lane,
            step: Step::Start,
            shards: ReplayedShards::new(),
            writes: WriteCheck::default(),
            rejected_from: u64::MAX,
            last_sequence: 0,
            report: RecoveryReport::default(),
        }
    }

    /// Takes the results of the last reads, and asks for the next ones. Returns the lane at the end.
    pub fn advance(&mut self, io: &mut IoBatch) -> Result<Option<ReplayedLane>, OpenError> {
        let ReplayInput { superblock, blocks, roots, .. } = &*self.input;
        self.step = match std::mem::replace(&mut self.step, Step::Start) {
            Step::Start => {
                io.forget_copy_error();
                self.load(CheckpointLoader::new(superblock, *blocks, roots, self.lane), io)?
            }
            Step::Checkpoints(loader) => self.load(loader, io)?,
            Step::Journal(mut scan) => {
                scan.take(io.result(0));
                self.judge_unread_blocks(&scan, io)?;
                self.replay(&mut scan);
                self.read_journal(scan, io)
            }
            Step::WriteCheck => self.check_writes(io),
            Step::RootCheck(mut check) => {
                if !check.read_next(io) {
                    let roots = check.roots_to_write(&mut self.shards);
                    return Ok(Some(self.finish(roots)));
                }
                Step::RootCheck(check)
            }
        };
        Ok(None)
    }

    /// Reads what the loader needs next. At the end, takes the shards from it and begins to read the journal.
    fn load(&mut self, mut loader: CheckpointLoader, io: &mut IoBatch) -> Result<Step, OpenError> {
        let ReplayInput { substitutes, accept_loss, is_of_member, root_error, .. } = &*self.input;
        if loader.read_next(io, substitutes) {
            return Ok(Step::Checkpoints(loader));
        }
        // Another attempt may be able to read what this one would give up.
        if let Some(error) = root_error.or(io.copy_error()).filter(|_| loader.has_loss() && !accept_loss) {
            return Err(OpenError::Device(error));
        }
        self.shards = loader.finish(*accept_loss || *is_of_member, &mut self.report)?;
        self.report.commits = 0;
        self.writes = WriteCheck::default();
        io.forget_copy_error();
        Ok(self.read_journal(Box::new(self.new_scan()), io))
    }

    fn new_scan(&self) -> JournalScan {
        JournalScan::new(&self.input.superblock, self.lane, self.shards.values().filter_map(ReplayedShard::root))
    }

    fn read_journal(&mut self, scan: Box<JournalScan>, io: &mut IoBatch) -> Step {
        io.clear();
        if let Some(range) = scan.next_read() {
            io.read_copy(range);
            return Step::Journal(scan);
        }
        self.shards.values_mut().for_each(|shard| shard.finish_replay(scan.damages()));
        self.last_sequence = scan.last_sequence();
        self.report.damages = scan.damages().to_vec();
        self.report.clean = scan.stopped_cleanly() && scan.damages().is_empty() && self.report.rejected.is_empty();
        // A device without a volatile cache may have lost writes too, with the page cache.
        self.writes.begin(&self.shards, self.input.blocks);
        Step::WriteCheck
    }

    fn replay(&mut self, scan: &mut JournalScan) {
        for commit in scan.take_commits().iter().filter(|commit| commit.sequence() < self.rejected_from) {
            self.report.commits += 1;
            for view in commit.records() {
                self.writes.note(commit.sequence(), &view);
                if let Some(shard) = self.shards.get_mut(&view.shard) {
                    shard.replay(&view.record, commit);
                }
            }
        }
        self.writes.confirm(scan.confirmed());
        self.shards.values_mut().for_each(ReplayedShard::drop_batches);
    }

    /// A block that the device cannot read matters only in the place of a commit. Another attempt may be able to read it.
    fn judge_unread_blocks(&mut self, scan: &JournalScan, io: &IoBatch) -> Result<(), OpenError> {
        // A scan may have tried a block twice.
        let unread: SortedMap<Block, _> = io.unread().iter().copied().collect();
        let (needed, unused): (Vec<_>, Vec<_>) = unread.into_iter().partition(|(block, _)| scan.has_missed(*block));
        if let Some(&(block, error)) = needed.first().filter(|_| !self.input.accept_loss) {
            return Err(OpenError::CommitUnreadable { block, error });
        }
        self.report.unread_commits = needed.into_iter().map(|(block, _)| block).collect();
        self.report.unread_unused = unused.into_iter().map(|(block, _)| block).collect();
        Ok(())
    }

    fn check_writes(&mut self, io: &mut IoBatch) -> Step {
        if self.writes.read_next(io) {
            return Step::WriteCheck;
        }
        if let Some(sequence) = self.writes.lost() {
            // The rejected commits were applied to the shards already, so everything begins again.
            self.report.rejected.push((self.lane, sequence));
            self.rejected_from = sequence;
            self.shards.clear();
            return Step::Start;
        }
        let ReplayInput { superblock, blocks, .. } = &*self.input;
        Step::RootCheck(RootCheck::new(&self.shards, superblock.map, *blocks, &mut self.report.older_checkpoints))
    }

    fn finish(&mut self, roots: Vec<Root>) -> ReplayedLane {
        let scan = self.new_scan();
        let (shards, unwritten): (_, Vec<_>) =
            std::mem::take(&mut self.shards).into_values().map(ReplayedShard::finish).unzip();
        let copy = JournalCopy::new(scan, unwritten.into_iter().flatten().collect());
        ReplayedLane {
            shards,
            copy,
            roots,
            last_sequence: self.last_sequence,
            report: std::mem::take(&mut self.report),
        }
    }
}

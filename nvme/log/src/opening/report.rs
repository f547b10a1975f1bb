//! The result of an opening: what it found in the namespace, or why it failed.

use super::journal_scan::JournalDamage;
use crate::api::StopReason;
use crate::checkpoint::saved_view::SavedView;
use crate::seed::StoreSeed;
use crate::space::slab_pool::SlabPool;
use base::{Block, BlockRange, LaneId, Offset, PartitionId, ShardId, Uuid};
use nvme_format::Superblock;
use nvme_format::superblock::{MEDIA_FORMAT, NewerFormat};
use nvme_plan::DeviceError;
use std::fmt;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    #[error("the namespace is empty: it has to be formatted first")]
    NotFormatted,
    #[error(
        "the namespace has no intact superblock, and nothing was changed: put the right file or a copy of it there; \
         `pollux check` shows what this one holds; `pollux replace-device` gives the node an empty namespace"
    )]
    Unreadable,
    #[error(transparent)]
    Newer(NewerFormat),
    #[error(
        "{cores} cores are configured, but the namespace is too small: its journal has room for {most}; set cores to {most} \
         or fewer, or format a larger namespace"
    )]
    TooManyCores { cores: u16, most: u16 },
    #[error(
        "the namespace is too full for the checkpoints of {cores} cores, and nothing was changed: start with at most {most} \
         cores, and delete some records first"
    )]
    NoRoomForCores { cores: u16, most: u16 },
    #[error(
        "the namespace had {before} blocks and now has {now}: it shrank, and nothing was changed; restore its size, or \
         restore a copy of it (`pollux check` shows what this one holds)"
    )]
    Shrank { before: u64, now: u64 },
    #[error("no checkpoint of shard {shard} can be read: `pollux repair` shows which records would be lost")]
    ShardUnreadable { shard: ShardId },
    #[error(
        "partition {partition} has records in {blocks}, which have another owner too, and nothing was changed, because one \
         would overwrite the other: `pollux check` names both; restore a copy of the namespace, or get an empty one \
         with `pollux replace-device`"
    )]
    TwoOwners { partition: PartitionId, blocks: BlockRange },
    /// The reserves prevent this, except in a namespace that an older release could not open either.
    #[error(
        "the namespace has no room for the checkpoint with which every start begins: raise data.size, or enlarge the file \
         system or the device"
    )]
    NoRoom,
    #[error(
        "cannot read block {} of the namespace, where the journal goes on: {error}; if another start fails too, check the \
         device and its health; `pollux repair` shows which records would be lost",
        block.0
    )]
    CommitUnreadable { block: Block, error: DeviceError },
    #[error(
        "the device has returned other bytes for a second read of the journal, and no record was changed; if another start \
         fails too, check the device and its health"
    )]
    JournalChanged,
    #[error("cannot recover the namespace: {0}; if another start fails too, check the device and its health")]
    Device(DeviceError),
    #[error("{0}")]
    Stopped(StopReason),
}

/// An opened namespace.
pub struct Opened {
    pub superblock: Superblock,
    /// One for each core, which makes its store from the seed on its own thread.
    pub seeds: Vec<StoreSeed>,
    pub slab_pool: SlabPool,
    pub report: RecoveryReport,
    /// The view of the cluster's metadata that was saved last.
    pub view: Option<SavedView>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The last run ended with a clean stop.
    pub clean: bool,
    /// The namespace was opened for the first time since its format.
    pub first: bool,
    /// The host's boot id at the last start.
    pub previous_boot: Uuid,
    /// Number of commits that were replayed.
    pub commits: u64,
    /// Bytes that the opening has read from the journal and from checkpoints.
    pub read_bytes: u64,
    pub partitions: usize,
    /// Partitions that may have lost records, and the first offset that may be lost.
    pub suspects: Vec<(PartitionId, Offset)>,
    /// Copies of the superblock that were unreadable, damaged or old. The opening has written them again.
    pub rewritten_superblocks: Vec<usize>,
    pub damages: Vec<JournalDamage>,
    /// Unreadable blocks of the journal that may hold commits. Only `OpenOptions::accept_loss` gives them up.
    pub unread_commits: Vec<Block>,
    /// Unreadable blocks of the journal that the opening did not need.
    pub unread_unused: Vec<Block>,
    /// Shards whose newest checkpoint could not be used. They were recovered from the previous one.
    pub older_checkpoints: Vec<ShardId>,
    /// Shards without any readable checkpoint.
    pub unreadable_shards: Vec<ShardId>,
    /// Partitions may be missing, because this opening or an earlier one has given up a shard. Each partition that a
    /// store creates is suspect, until `LogRepairs::end_unknown_loss`.
    pub has_unknown_loss: bool,
    /// Lanes whose last commits were discarded, and the first of these commits. Data that they refer to was lost with
    /// the power, and none of them had been acknowledged.
    pub rejected: Vec<(LaneId, u64)>,
    /// The media format that the namespace had, if the opening has raised it.
    pub raised_from: Option<u32>,
    /// Partitions whose import did not end. The opening has removed the imported records (nvme/README.md rule 18).
    pub undone_imports: Vec<PartitionId>,
    /// Time that each step of the opening took.
    pub steps: Vec<(&'static str, Duration)>,
}

/// Adds what the replay of a lane has found.
pub(super) fn add_lane(report: &mut RecoveryReport, mut lane: RecoveryReport) {
    report.clean &= lane.clean;
    report.commits += lane.commits;
    report.damages.append(&mut lane.damages);
    report.unread_commits.append(&mut lane.unread_commits);
    report.unread_unused.append(&mut lane.unread_unused);
    report.older_checkpoints.append(&mut lane.older_checkpoints);
    report.unreadable_shards.append(&mut lane.unreadable_shards);
    report.rejected.append(&mut lane.rejected);
}

impl RecoveryReport {
    /// Returns the warning for the operator if the opening has raised the media format.
    pub fn upgrade_warning(&self) -> Option<impl fmt::Display> {
        self.raised_from.map(|from| {
            format!(
                "raised the media format of the namespace from {from} to {MEDIA_FORMAT}; there is no way back: older \
                 releases of Pollux cannot open it any more"
            )
        })
    }
}

//! Makes sure that the roots in use survive a power cut, before the previous ones are overwritten.
//!
//! A process that was killed may have written a root without flushing it. Such a root is written once more. If that
//! write is torn by a power cut, the next opening needs the previous checkpoint, so its extents are kept until then.

use super::checkpoints::{decode_directory, directory_range};
use super::recovered_shard::RecoveredShards;
use crate::device::io_batch::IoBatch;
use base::ShardId;
use nvme_format::decisions::{CheckpointState, RootDecision, judge_root};
use nvme_format::region::RegionMap;

pub struct RootCheck {
    /// Shards whose root may not have been flushed, and the result of reading the previous checkpoint's directory.
    unconfirmed: Vec<(ShardId, Option<usize>)>,
}

impl RootCheck {
    /// Asks for the directories of the previous checkpoints that may be needed. Adds the shards to `older` whose newest
    /// checkpoint is lost, as the journal shows.
    pub fn new(shards: &RecoveredShards, io: &mut IoBatch, older: &mut Vec<ShardId>) -> RootCheck {
        let mut unconfirmed = Vec::new();
        for (id, shard) in shards {
            let state = shard.previous_root().map_or(CheckpointState::Unreadable, |_| CheckpointState::Unread);
            match (judge_root(shard.flushed_checkpoint(), state), shard.previous_root()) {
                (RootDecision::ReportNewerLost, _) if !older.contains(id) => older.push(*id),
                (RootDecision::ReadPrevious, Some(previous)) => {
                    unconfirmed.push((*id, directory_range(previous).map(|range| io.read(range))));
                }
                _ => {}
            }
        }
        RootCheck { unconfirmed }
    }

    pub fn is_empty(&self) -> bool {
        self.unconfirmed.is_empty()
    }

    /// Writes the unconfirmed roots once more, unless there is no previous checkpoint to go back to.
    pub fn write_again(self, shards: &mut RecoveredShards, io: &mut IoBatch, map: RegionMap, blocks: u64) {
        let mut roots = Vec::new();
        for (id, read) in self.unconfirmed {
            let shard = shards.get_mut(&id).expect("a shard that was checked");
            let (Some(root), Some(previous)) = (shard.root().copied(), shard.previous_root()) else { continue };
            let storage = match read {
                Some(read) => decode_directory(previous, io.result(read), map, blocks).map(|it| it.storage),
                None => Some(Vec::new()),
            };
            let state = if storage.is_some() { CheckpointState::Partial } else { CheckpointState::Unreadable };
            if judge_root(shard.flushed_checkpoint(), state) == RootDecision::WriteAgain {
                shard.keep_previous(storage.unwrap_or_default());
                roots.push(root);
            }
        }
        io.clear();
        for root in &roots {
            io.write(map.root(root.shard, usize::from(root.slot)), root.encode());
        }
        if !roots.is_empty() {
            io.flush();
        }
    }
}

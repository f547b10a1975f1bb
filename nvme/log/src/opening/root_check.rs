//! Makes sure that the roots in use survive a power cut, before the previous ones are overwritten.
//!
//! A process that was killed may have written a root without flushing it. Such a root is written once more. If that
//! write is torn by a power cut, the next opening needs the previous checkpoint, so its blocks are kept until then.

use super::block_reads::BlockReads;
use super::replayed_shard::{ReplayedShards, blocks_of};
use crate::device::io_batch::IoBatch;
use base::ShardId;
use nvme_format::checkpoint::{CheckpointReader, state_of};
use nvme_format::decisions::{CheckpointState, RootDecision, judge_root};
use nvme_format::region::RegionMap;
use nvme_format::root::Root;

pub struct RootCheck {
    /// Shards whose root may not have been flushed, and the reader of the previous checkpoint.
    unconfirmed: Vec<(ShardId, CheckpointReader)>,
    reads: BlockReads,
}

impl RootCheck {
    /// Adds the shards to `older` whose newest checkpoint is lost, as the journal shows. The namespace has `blocks`.
    pub fn new(shards: &ReplayedShards, map: RegionMap, blocks: u64, older: &mut Vec<ShardId>) -> RootCheck {
        let mut unconfirmed = Vec::new();
        for (id, shard) in shards {
            let state = shard.previous_root().map_or(CheckpointState::Unreadable, |_| CheckpointState::Unread);
            match (judge_root(shard.flushed_checkpoint(), state), shard.previous_root()) {
                (RootDecision::ReportNewerLost, _) if !older.contains(id) => older.push(*id),
                (RootDecision::ReadPrevious, Some(previous)) => {
                    unconfirmed.push((*id, CheckpointReader::new(previous, map, blocks)));
                }
                _ => {}
            }
        }
        RootCheck { unconfirmed, reads: BlockReads::default() }
    }

    /// Takes the results of the last reads of the previous checkpoints, and asks for the next ones. Returns false if there
    /// are none.
    pub fn read_next(&mut self, io: &mut IoBatch) -> bool {
        for (_, reader) in self.unconfirmed.iter_mut().filter(|_| !self.reads.is_empty()) {
            reader.take(|place| self.reads.blocks_of(place, io));
        }
        io.clear();
        self.reads = BlockReads::new(self.unconfirmed.iter().flat_map(|(_, reader)| reader.next_reads()), io);
        !self.reads.is_empty()
    }

    /// Returns the unconfirmed roots, unless there is no previous checkpoint to go back to.
    pub fn roots_to_write(self, shards: &mut ReplayedShards) -> Vec<Root> {
        let mut roots = Vec::new();
        for (id, reader) in self.unconfirmed {
            let shard = shards.get_mut(&id).expect("a shard that was checked");
            let (Some(root), Some(previous)) = (shard.root().cloned(), shard.previous_root()) else { continue };
            let checkpoint = reader.finish();
            if judge_root(shard.flushed_checkpoint(), state_of(&checkpoint)) == RootDecision::WriteAgain {
                shard.hold(blocks_of(previous, &checkpoint.unwrap_or_default()));
                roots.push(root);
            }
        }
        roots
    }
}

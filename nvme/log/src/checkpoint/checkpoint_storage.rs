//! The extents in which a shard's checkpoints lie, and the shard's two roots. An extent is kept as long as one of the
//! two roots needs it.

use base::{Block, ShardId};
use nvme_format::ExtentAddress;
use std::collections::{BTreeSet, VecDeque};

#[derive(Clone, Debug)]
pub struct CheckpointStorage {
    shard: ShardId,
    extents: BTreeSet<ExtentAddress>,
    /// The extents that the last two checkpoints need. An opening begins with those of the one that it has loaded.
    published: VecDeque<BTreeSet<ExtentAddress>>,
    /// Number of the newest checkpoint.
    checkpoint: u64,
    /// Which of the two root blocks holds the newest root.
    root_slot: u8,
}

impl CheckpointStorage {
    /// The storage of a shard whose newest checkpoint takes these extents.
    pub fn new(shard: ShardId, extents: BTreeSet<ExtentAddress>, checkpoint: u64, root_slot: u8) -> CheckpointStorage {
        let published = VecDeque::from([extents.clone()]);
        CheckpointStorage { shard, extents, published, checkpoint, root_slot }
    }

    pub fn shard(&self) -> ShardId {
        self.shard
    }

    pub fn extents(&self) -> &BTreeSet<ExtentAddress> {
        &self.extents
    }

    /// Returns the number of the newest checkpoint, and the slot of its root.
    pub fn newest(&self) -> (u64, u8) {
        (self.checkpoint, self.root_slot)
    }

    pub fn bytes(&self) -> u64 {
        self.extents.iter().map(|extent| extent.order.bytes()).sum()
    }

    /// Returns the extent that holds a block of a checkpoint.
    pub fn extent_of(&self, block: Block) -> ExtentAddress {
        let found = self.extents.iter().rev().find(|extent| extent.start <= block);
        *found.expect("a blob lies in the shard's storage")
    }

    pub fn add(&mut self, extent: ExtentAddress) {
        self.extents.insert(extent);
    }

    /// The root of a new checkpoint is durable. It needs these extents.
    pub fn publish(&mut self, extents: BTreeSet<ExtentAddress>) {
        (self.checkpoint, self.root_slot) = (self.checkpoint + 1, 1 - self.root_slot);
        self.published.push_back(extents);
        if self.published.len() > 2 {
            self.published.pop_front();
        }
    }

    /// Removes and returns the extents that no published checkpoint needs.
    pub fn take_unused(&mut self) -> Vec<ExtentAddress> {
        let needed = |extent: &ExtentAddress| self.published.iter().any(|extents| extents.contains(extent));
        let unused: Vec<ExtentAddress> = self.extents.iter().filter(|extent| !needed(extent)).copied().collect();
        unused.iter().for_each(|extent| _ = self.extents.remove(extent));
        unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nvme_format::ExtentOrder;

    #[test]
    fn an_extent_is_kept_while_one_of_the_last_two_checkpoints_needs_it() {
        let extent = |start| ExtentAddress { start: Block(start), order: ExtentOrder::SMALLEST };
        let mut storage = CheckpointStorage::new(ShardId(0), BTreeSet::new(), 7, 1);
        for (start, unused) in [(100, vec![]), (200, vec![]), (300, vec![extent(100)]), (400, vec![extent(200)])] {
            storage.add(extent(start));
            storage.publish(BTreeSet::from([extent(start)]));
            assert_eq!(storage.take_unused(), unused);
        }
        assert_eq!(storage.newest(), (11, 1));
        assert_eq!((storage.extent_of(Block(305)), storage.bytes()), (extent(300), 2 * 64 * 1024));
        storage.add(extent(500));
        assert_eq!(storage.take_unused(), [extent(500)], "of a checkpoint that was given up");
    }
}

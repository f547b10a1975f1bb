//! The superblock and the checkpoints as they are on the medium, before anything opens the namespace.

use crate::access::overlay::Overlay;
use crate::error::{BlockReadError, ToolError};
use crate::layout::checkpoint_image::CheckpointImage;
use base::{BLOCK_SIZE, Block, ColdSort, ShardId};
use nvme_format::blob::PartitionBlob;
use nvme_format::decisions::{CheckpointDecision, CheckpointState, WhichCheckpoint, choose_checkpoint};
use nvme_format::region::superblock_candidates;
use nvme_format::root::{Root, RootReading};
use nvme_format::superblock::{Superblock, SuperblockReading, choose, copies_named_at_start, media_format, read};
use nvme_format::zeroes::is_zeroes;

/// One copy of the superblock, compared with the superblock that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyState {
    Equal,
    Zeroes,
    Differs,
    Unreadable(BlockReadError),
}

pub(crate) struct Superblocks {
    pub superblock: Superblock,
    pub copies: Vec<(Block, CopyState)>,
    /// The oldest media format among the copies.
    pub media_format: Option<u32>,
}

/// Finds the superblock in the same way as an opening.
pub(crate) fn superblocks(source: &mut Overlay) -> Result<Superblocks, ToolError> {
    let blocks = source.blocks();
    // Stands for a copy that the device cannot read. It must not look like an empty one.
    let nothing = vec![0xFF; BLOCK_SIZE];
    let start = [Block(0), Block(1)].map(|block| source.read(block, 1).unwrap_or(nothing.clone()));
    let mut places = copies_named_at_start([&start[0], &start[1]]);
    places.retain(|places| places.iter().all(|place| place.0 < blocks));
    places.extend(superblock_candidates(blocks));
    let mut looked_at = Vec::with_capacity(places.len());
    for places in places {
        let copies = places.map(|place| source.read(place, 1));
        looked_at.push((places, copies));
    }
    source.ensure_readable()?;
    let readings = looked_at.iter().map(|(places, copies)| {
        let copies = [0, 1, 2, 3].map(|copy| copies[copy].as_deref().unwrap_or(&nothing));
        (*places, read(copies))
    });
    let (superblock, differing, (places, copies)) = match choose(blocks, readings) {
        (index, SuperblockReading::Present { superblock, differing }) => (*superblock, differing, &looked_at[index]),
        (_, SuperblockReading::Empty) => return Err(ToolError::NotFormatted),
        (_, SuperblockReading::Unreadable) => return Err(ToolError::Unreadable),
        (_, SuperblockReading::Newer(newer)) => return Err(ToolError::Newer(newer)),
    };
    let state = |copy: usize| match (&copies[copy], differing.contains(&copy)) {
        (Err(error), _) => CopyState::Unreadable(*error),
        (Ok(_), false) => CopyState::Equal,
        (Ok(block), true) if is_zeroes(block) => CopyState::Zeroes,
        (Ok(_), true) => CopyState::Differs,
    };
    let media_format = (0..copies.len()).filter_map(|copy| media_format(copies[copy].as_ref().ok()?, copy)).min();
    let copies = places.iter().enumerate().map(|(copy, place)| (*place, state(copy))).collect();
    Ok(Superblocks { superblock, copies, media_format })
}

/// One of a shard's two root blocks.
pub(crate) enum SlotState {
    Empty,
    Unreadable,
    /// Written by an earlier run, or by an opening that did not end.
    OtherGeneration(Root),
    Current(Root, Box<CheckpointImage>),
}

pub(crate) struct ShardImage {
    pub shard: ShardId,
    pub slots: [SlotState; 2],
}

impl ShardImage {
    /// Returns the roots of the current generation and their checkpoints, newest first.
    pub fn current(&self) -> Vec<(&Root, &CheckpointImage)> {
        let mut current: Vec<_> = self
            .slots
            .iter()
            .filter_map(|slot| match slot {
                SlotState::Current(root, checkpoint) => Some((root, &**checkpoint)),
                _ => None,
            })
            .collect();
        current.cold_sort_by_key(|(root, _)| std::cmp::Reverse(root.checkpoint));
        current
    }

    /// Returns the checkpoint from which an opening would recover the shard.
    pub fn usable(&self) -> Option<(&Root, &CheckpointImage)> {
        let current = self.current();
        let state = |index: usize| current.get(index).map_or(CheckpointState::Unreadable, |(_, image)| image.state());
        match choose_checkpoint(state(0), state(1), false) {
            CheckpointDecision::Use(which) | CheckpointDecision::UsePartial(which) => {
                current.get(usize::from(which == WhichCheckpoint::Previous)).copied()
            }
            _ => None,
        }
    }
}

/// Reads the superblock, and the roots and checkpoints of all shards.
pub(crate) fn load(source: &mut Overlay) -> Result<(Superblock, Vec<ShardImage>), ToolError> {
    let superblock = superblocks(source)?.superblock;
    let shards = shards(source, &superblock)?;
    Ok((superblock, shards))
}

/// Returns the partitions of the checkpoints from which an opening would recover.
pub(crate) fn partitions(shards: &[ShardImage]) -> impl Iterator<Item = &PartitionBlob> {
    shards.iter().filter_map(ShardImage::usable).flat_map(|(_, checkpoint)| checkpoint.partitions())
}

/// Reads the roots and checkpoints of all shards.
pub(crate) fn shards(source: &mut Overlay, superblock: &Superblock) -> Result<Vec<ShardImage>, ToolError> {
    let map = superblock.map;
    // A namespace that was never opened has no shard yet.
    let count = superblock.shards().max(1);
    let roots = source.read(map.roots, u64::from(count) * 2)?;
    let mut images = Vec::with_capacity(usize::from(count));
    for (number, pair) in roots.as_chunks::<{ 2 * BLOCK_SIZE }>().0.iter().enumerate() {
        let shard = ShardId(number as u16);
        let mut slot = |slot: u8| {
            let block = &pair[usize::from(slot) * BLOCK_SIZE..][..BLOCK_SIZE];
            match Root::read(block, superblock.namespace, shard, slot) {
                RootReading::Empty => SlotState::Empty,
                RootReading::Unreadable => SlotState::Unreadable,
                RootReading::Present(root) if root.generation != superblock.generation => {
                    SlotState::OtherGeneration(root)
                }
                RootReading::Present(root) => {
                    let checkpoint = CheckpointImage::load(source, &root, map);
                    SlotState::Current(root, Box::new(checkpoint))
                }
            }
        };
        images.push(ShardImage { shard, slots: [slot(0), slot(1)] });
    }
    Ok(images)
}

//! Tells what each block holds. Checks that every block has at most one owner, and lies where data may be.

use crate::access::overlay::Overlay;
use crate::access::source::BlockSource;
use crate::error::ToolError;
use crate::layout::image::{self, ShardImage};
use crate::report::{Finding, Severity};
use base::{BLOCK_SIZE, Block, BlockRange, ColdSort, Offset, PartitionId, ShardId};
use nvme_format::BlockMap;
use nvme_format::index::IndexEntry;
use nvme_format::region::RegionMap;
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Partition(PartitionId),
    Checkpoint(ShardId),
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Owner::Partition(id) => write!(f, "partition {id}"),
            Owner::Checkpoint(shard) => write!(f, "the checkpoint of shard {shard}"),
        }
    }
}

struct Claim {
    blocks: BlockRange,
    owner: Owner,
}

/// Returns what the checkpoints refer to from which an opening would recover, in the order of the blocks.
fn claims(shards: &[ShardImage]) -> Vec<Claim> {
    let mut claims = Vec::new();
    for image in shards {
        let Some((root, checkpoint)) = image.usable() else { continue };
        let places = root.directory.iter().chain(checkpoint.contents().into_iter().flat_map(|all| all.places()));
        let mut ranges: Vec<BlockRange> = places.flat_map(|place| place.blocks.ranges()).collect();
        // Small blobs share their blocks.
        ranges.cold_sort_by_key(|range| range.start);
        ranges.dedup_by(|next, kept| {
            let overlaps = next.start < kept.end();
            if overlaps {
                kept.count = (next.end().max(kept.end()).0 - kept.start.0) as u32;
            }
            overlaps
        });
        claims.extend(ranges.into_iter().map(|blocks| Claim { blocks, owner: Owner::Checkpoint(image.shard) }));
        for blob in checkpoint.partitions() {
            let ranges = blob.all_extents().flat_map(|extent| extent.blocks.ranges());
            claims.extend(ranges.map(|blocks| Claim { blocks, owner: Owner::Partition(blob.id) }));
        }
    }
    claims.cold_sort_by_key(|claim| claim.blocks.start);
    claims
}

/// Finds blocks that are claimed twice, and claims of impossible places. `blocks` is the size of the namespace.
pub(crate) fn check(map: RegionMap, blocks: u64, shards: &[ShardImage], findings: &mut Vec<Finding>) {
    let claims = claims(shards);
    for (number, claim) in claims.iter().enumerate() {
        if !map.is_for_data(claim.blocks, blocks) {
            let text = format!("it claims {}, where no data can be", claim.blocks);
            findings.push(Finding::new(Severity::Damage, claim.owner.to_string(), text));
        }
        for next in claims[number + 1..].iter().take_while(|next| next.blocks.start < claim.blocks.end()) {
            let text = format!("{} belong to {}, but {} to {}", claim.blocks, claim.owner, next.blocks, next.owner);
            findings.push(Finding::new(Severity::Damage, "two owners", text));
        }
    }
}

/// Names all owners of the blocks for which an opening has refused a partition.
pub(crate) fn name_owners(refused: PartitionId, blocks: BlockRange, shards: &[ShardImage]) -> Vec<Finding> {
    let mut claims = claims(shards);
    claims.retain(|claim| claim.blocks.overlaps(blocks));
    // Perhaps only the journal has the claim.
    if !claims.iter().any(|claim| claim.owner == Owner::Partition(refused)) {
        claims.push(Claim { blocks, owner: Owner::Partition(refused) });
    }
    let finding = |Claim { blocks, owner }| {
        let finding = Finding::new(Severity::Damage, "two owners", format!("{owner} has data in {blocks}"));
        match owner {
            Owner::Partition(id) => finding.at(id, Offset::ZERO),
            Owner::Checkpoint(_) => finding,
        }
    };
    claims.into_iter().map(finding).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BlockKind {
    Records,
    Index,
    /// A root, a directory, a blob or a page.
    Checkpoint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredBlock {
    pub block: Block,
    pub kind: BlockKind,
    /// `None` for the block of a checkpoint, which partitions may share.
    pub partition: Option<PartitionId>,
}

/// Lists the blocks of both checkpoints, and those of the records and indexes that the newest usable one names, in
/// order. It only reads. If a node uses the namespace meanwhile, the list may be incomplete or out of date.
pub fn stored_blocks(source: impl BlockSource + 'static) -> Result<Vec<StoredBlock>, ToolError> {
    const BLOCK: u64 = BLOCK_SIZE as u64;
    let (superblock, shards) = image::load(&mut Overlay::new(source))?;
    let mut found = Vec::new();
    let mut add = |blocks: &BlockMap, kind, partition| {
        let blocks = blocks.ranges().flat_map(|range| range.start.0..range.end().0).map(Block);
        found.extend(blocks.map(|block| StoredBlock { block, kind, partition }));
    };
    for (root, checkpoint) in shards.iter().flat_map(ShardImage::current) {
        add(&BlockRange::new(superblock.map.root(root.shard, root.slot.into()), 1).into(), BlockKind::Checkpoint, None);
        for place in root.directory.iter().chain(checkpoint.contents().into_iter().flat_map(|all| all.places())) {
            add(&place.blocks, BlockKind::Checkpoint, None);
        }
    }
    for blob in image::partitions(&shards) {
        for extent in blob.all_extents() {
            // The last stretch of an active extent is in the blob.
            let closed = extent.entries.iter().map(IndexEntry::end).rfind(|end| *end <= extent.submitted);
            let len = if extent.sealed { extent.len } else { closed.unwrap_or(0) / BLOCK * BLOCK };
            add(&extent.blocks.holding(0..len), BlockKind::Records, Some(blob.id));
            let index = extent.index.map_or(0..0, |place| u64::from(place.block) * BLOCK..place.end() * BLOCK);
            add(&extent.blocks.holding(index), BlockKind::Index, Some(blob.id));
        }
    }
    found.cold_sort_by_key(|stored| stored.block);
    found.dedup_by_key(|stored| stored.block);
    Ok(found)
}

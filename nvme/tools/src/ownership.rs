//! Checks that every block has at most one owner, and lies where data may be.

use crate::image::ShardImage;
use crate::report::{Finding, Severity};
use base::{BlockRange, Offset, PartitionId, ShardId};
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
        ranges.sort_by_key(|range| range.start);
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
    claims.sort_by_key(|claim| claim.blocks.start);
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

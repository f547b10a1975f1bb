//! Checks that every slab belongs to one shard, and every block to one extent.

use crate::image::ShardImage;
use crate::report::{Finding, Severity};
use base::ShardId;
use nvme_format::region::RegionMap;
use nvme_format::{ExtentAddress, SlabId};
use std::collections::BTreeMap;

/// An extent, and the partition or checkpoint that claims it.
struct Claim {
    extent: ExtentAddress,
    shard: ShardId,
    owner: String,
}

/// Finds slabs and extents that are claimed twice, and extents in impossible places. `blocks` is the size of the
/// namespace.
pub(crate) fn check(map: RegionMap, blocks: u64, shards: &[ShardImage], findings: &mut Vec<Finding>) {
    let mut slabs: BTreeMap<SlabId, ShardId> = BTreeMap::new();
    let mut claims: Vec<Claim> = Vec::new();
    for image in shards {
        let Some((_, checkpoint)) = image.usable() else { continue };
        let Ok(directory) = &checkpoint.directory else { continue };
        let shard = image.shard;
        for slab in &directory.slabs {
            if let Some(other) = slabs.insert(*slab, shard) {
                let text = format!("it belongs to both shard {other} and shard {shard}");
                findings.push(Finding::new(Severity::Damage, format!("slab {slab}"), text));
            }
        }
        let storage = directory.storage.iter().map(|extent| (*extent, format!("the checkpoint of shard {shard}")));
        let data = checkpoint
            .partitions()
            .flat_map(|blob| blob.all_extents().map(|extent| (extent.address, format!("partition {}", blob.id))));
        claims.extend(storage.chain(data).map(|(extent, owner)| Claim { extent, shard, owner }));
    }
    for claim in &claims {
        check_place(map, blocks, &slabs, claim, findings);
    }
    claims.sort_by_key(|claim| claim.extent.start);
    for (number, claim) in claims.iter().enumerate() {
        let overlapping = claims[number + 1..].iter().take_while(|next| next.extent.start < claim.extent.whole().end());
        for next in overlapping {
            let text = format!(
                "{} belong to {}, but {} to {}",
                claim.extent.whole(),
                claim.owner,
                next.extent.whole(),
                next.owner
            );
            findings.push(Finding::new(Severity::Damage, "two owners", text));
        }
    }
}

fn check_place(
    map: RegionMap,
    blocks: u64,
    slabs: &BTreeMap<SlabId, ShardId>,
    claim: &Claim,
    findings: &mut Vec<Finding>,
) {
    let range = claim.extent.whole();
    let slab = map.slab_of(claim.extent.start);
    let last = map.slab_of(base::Block(range.end().0 - 1));
    let mut say = |text: String| {
        findings.push(Finding::new(Severity::Damage, claim.owner.clone(), format!("its extent ({range}) {text}")));
    };
    match (slab, last) {
        (Some(slab), Some(last)) if slab == last && range.end().0 <= blocks => match slabs.get(&slab) {
            Some(owner) if *owner == claim.shard => {}
            Some(owner) => {
                say(format!("is in slab {slab}, which belongs to shard {owner} and not to shard {}", claim.shard))
            }
            None => say(format!("is in slab {slab}, which belongs to no shard")),
        },
        _ => say("is not in any slab".into()),
    }
    if range.overlaps(map.end_copies()) {
        say("overlaps copies of the superblock".into());
    }
}

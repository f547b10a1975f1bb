//! Damage inside checkpoints. An unreadable blob affects only its partition, and blocks with two owners are refused.

use crate::common;

use base::*;
use common::damage::*;
use common::*;
use nvme_device::Medium;
use nvme_format::directory::Directory;
use nvme_format::place::BlobPlace;
use nvme_format::root::Root;
use nvme_log::{AppendError, OpenError};
use pollux_nvme_tools::*;

/// Damages the blob of a partition in every checkpoint that contains the partition.
fn damage_blobs(medium: &mut Medium, id: PartitionId) {
    let (shard, _) = blob_of(medium, id);
    let mut copies: Vec<_> = roots(medium, shard).iter().flat_map(|root| copies_of(medium, root, id)).collect();
    copies.sort_by_key(|copy| (copy.blocks.start(), copy.at));
    copies.dedup();
    assert!(copies.len() >= 2, "a blob exists twice");
    copies.iter().for_each(|copy| flip_in(medium, copy));
}

#[test]
fn an_unreadable_blob_affects_only_its_partition() {
    // The journal does not mention the first partition any more, but mentions the second. The third case is a node that
    // stopped cleanly.
    for (number, clean) in [(0, false), (9, false), (9, true)] {
        let node = history(80, 2);
        let state = node.state();
        let medium = if clean { node.stop() } else { node.kill() };
        let id = partition(number);
        let mut damaged = medium.clone();
        damage_blobs(&mut damaged, id);
        let (report, opened) = agreed(&damaged);
        assert_eq!(report.status, CheckStatus::Suspect, "{report}");
        assert_eq!(report.suspects.len(), 1, "{report}");
        let mut node = opened.expect("it opens");
        for was in &state {
            let found = node.state().into_iter().find(|(other, ..)| *other == was.0).expect("it is kept");
            if was.0 == id {
                assert_eq!(found.3, Some(Offset(0)));
                assert!(clean || number == 0 || found.2 == was.2, "its offsets are known from the journal: {found:?}");
            } else {
                assert_eq!(&found, was);
            }
        }
        let (core, slot) = node.find(id);
        let bytes = batch(&mut Random::from_seed(4), 1, 500, node.now.wall);
        assert_eq!(node.append(core, slot, &bytes, 50), Err(AppendError::Suspect));
        node.read(partition(8), Offset(0)).expect("another one of it is read");
        // The partition stays suspect after another start.
        let (report, _) = agreed(&node.stop());
        assert_eq!(report.suspects.len(), 1, "{report}");
        let (done, _) = repaired(&damaged);
        assert_eq!(done.losses.len(), 1, "{done}");
    }
}

#[test]
fn an_opening_refuses_records_in_the_blocks_of_a_checkpoint_and_changes_nothing() {
    let medium = history(81, 2).stop();
    let (shard, blob) = blob_of(&medium, partition(9));
    let (other, _) = blob_of(&medium, partition(8));
    let blocks = roots(&medium, other).remove(0).directory.expect("a directory").blocks.range_at(0, 1);
    let mut damaged = medium.clone();
    forge(&mut damaged, shard, blob.id, |blob| {
        let rest = blob.extents[0].blocks.split_off(1);
        blob.extents[0].blocks = [blocks].into_iter().chain(rest.ranges()).collect();
    });
    let (report, opened) = agreed(&damaged);
    assert_eq!(opened.err(), Some(OpenError::TwoOwners { partition: blob.id, blocks }));
    assert_eq!(report.status, CheckStatus::Damaged, "{report}");
    for owner in [format!("partition {}", blob.id), format!("the checkpoint of shard {other}")] {
        assert!(report.to_string().contains(&format!("two owners: {owner} has data")), "{report}");
    }
    let disk = disk_of(&damaged);
    assert!(try_open(&disk, 2).is_err());
    assert!(disk.seen() == damaged, "a refused namespace is as it was");
    let refused = plan_repair(damaged, RepairOptions::default());
    assert!(matches!(refused, Err(ToolError::Refused(OpenError::TwoOwners { .. }))));
}

/// Copies the directory of a checkpoint to other blocks, and lets the root name them.
fn move_directory(medium: &mut Medium, root: &Root, to: Block) {
    let place = root.directory.clone().expect("a directory");
    let bytes: Vec<u8> = place.blocks.ranges().flat_map(|range| medium.read_range(range)).collect();
    if to.0 < medium.blocks() {
        medium.write(to, &bytes);
    }
    let blocks = BlockRange::new(to, place.blocks.count()).into();
    write_root(medium, &Root { directory: Some(BlobPlace { blocks, ..place }), ..root.clone() });
}

#[test]
fn an_impossible_directory_counts_as_unreadable() {
    let medium = history(82, 1).stop();
    let (shard, _) = blob_of(&medium, partition(9));
    type Forgery = fn(&mut Medium, &Root);
    let forgeries: [Forgery; 5] = [
        |medium, root| forge_directory(medium, root, |directory| directory.shard = ShardId(7)),
        |medium, root| forge_directory(medium, root, |directory| directory.entries[0].copies.clear()),
        |medium, root| {
            let blob_as_part = |directory: &mut Directory| directory.parts.push(directory.entries[0].copies[0].clone());
            forge_directory(medium, root, blob_as_part);
        },
        |medium, root| move_directory(medium, root, superblock(medium).map.root(ShardId(8), root.slot.into())),
        |medium, root| move_directory(medium, root, Block(medium.blocks())),
    ];
    for (number, forgery) in forgeries.into_iter().enumerate() {
        let mut damaged = medium.clone();
        let current = roots(&medium, shard);
        forgery(&mut damaged, &current[0]);
        let (report, opened) = agreed(&damaged);
        assert_eq!(report.status, CheckStatus::Recoverable, "{number}: {report}");
        assert!(opened.is_ok_and(|node| node.report.older_checkpoints == vec![shard]), "{number}");
        current[1..].iter().for_each(|root| forgery(&mut damaged, root));
        assert_eq!(agreed(&damaged).1.err(), Some(OpenError::ShardUnreadable { shard }), "{number}");
    }
}

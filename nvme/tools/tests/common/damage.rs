//! Finds, changes and damages checkpoints and journals, and compares checks, openings and repairs.

use super::*;
use nvme_format::blob::{ExtentState, PartitionBlob};
use nvme_format::checkpoint::{Checkpoint, CheckpointReader};
use nvme_format::directory::Directory;
use nvme_format::journal::CommitHeader;
use nvme_format::place::BlobPlace;
use nvme_format::root::{Root, RootReading};
use nvme_format::superblock::{Superblock, SuperblockReading, read};
use nvme_format::{crc, region};
use pollux_nvme_tools::*;

pub fn checked(medium: &Medium) -> CheckReport {
    check_source(medium.clone(), CheckOptions::default(), &mut |_| {}).expect("it can be checked")
}

/// Runs a check and an opening, and compares their results.
pub fn agreed(medium: &Medium) -> (CheckReport, Result<Node, OpenError>) {
    let report = checked(medium);
    let opened = try_open(&disk_of(medium), 2);
    match &opened {
        Err(error) => {
            assert!(!report.prediction.opens, "{report}");
            assert_eq!(report.prediction.error, Some(format!("the namespace cannot be opened: {error}")));
        }
        Ok(node) => {
            let found = &node.report;
            assert!(report.prediction.opens, "{report}");
            assert_eq!(report.prediction.clean, found.clean);
            assert_eq!(report.prediction.commits, found.commits);
            assert_eq!(report.prediction.partitions, found.partitions);
            let rejected: Vec<_> = found.rejected.iter().map(|(lane, sequence)| (lane.0, *sequence)).collect();
            assert_eq!(report.prediction.rejected, rejected);
            let mut suspects: Vec<_> = node
                .state()
                .into_iter()
                .filter_map(|(id, _, end, from)| {
                    from.map(|from| SuspectPartition { partition: id.to_string(), from: from.0, end: end.0 })
                })
                .collect();
            let mut predicted = report.suspects.clone();
            predicted.sort_by(|a, b| a.partition.cmp(&b.partition));
            suspects.sort_by(|a, b| a.partition.cmp(&b.partition));
            assert_eq!(predicted, suspects, "{report}");
        }
    }
    (report, opened)
}

pub fn superblock(medium: &Medium) -> Superblock {
    for copies in region::superblock_candidates(medium.blocks()) {
        let blocks = copies.map(|copy| medium.read_range(BlockRange::new(copy, 1)));
        if let SuperblockReading::Present { superblock, .. } = read([&blocks[0], &blocks[1], &blocks[2], &blocks[3]]) {
            return *superblock;
        }
    }
    panic!("no superblock");
}

/// Returns the current roots of a shard, newest first.
pub fn roots(medium: &Medium, shard: ShardId) -> Vec<Root> {
    let superblock = superblock(medium);
    let mut roots: Vec<Root> = (0..2)
        .filter_map(|slot| {
            let block = medium.read_range(BlockRange::new(superblock.map.root(shard, slot), 1));
            match Root::read(&block, superblock.namespace, shard, slot as u8) {
                RootReading::Present(root) if root.generation == superblock.generation => Some(root),
                _ => None,
            }
        })
        .collect();
    roots.sort_by_key(|root| std::cmp::Reverse(root.checkpoint));
    roots
}

pub fn checkpoint_of(medium: &Medium, root: &Root) -> Checkpoint {
    let mut reader = CheckpointReader::new(root, superblock(medium).map, medium.blocks());
    while reader.next_reads().next().is_some() {
        reader.take(|place| place.blocks.ranges().flat_map(|range| medium.read_range(range)).collect());
    }
    reader.finish().expect("a directory")
}

pub fn blobs(medium: &Medium, root: &Root) -> Vec<PartitionBlob> {
    checkpoint_of(medium, root).blobs.into_iter().map(|blob| blob.expect("a blob")).collect()
}

/// Returns the places of a partition's blob in one checkpoint.
pub fn copies_of(medium: &Medium, root: &Root, id: PartitionId) -> Vec<BlobPlace> {
    let entries = checkpoint_of(medium, root).directory.entries;
    entries.into_iter().filter(|entry| entry.id == id).flat_map(|entry| entry.copies).collect()
}

/// Flips one bit of a blob, a page or a directory.
pub fn flip_in(medium: &mut Medium, place: &BlobPlace) {
    let byte = usize::from(place.at) + place.len as usize / 2;
    flip(medium, place.blocks.range_at((byte / BLOCK_SIZE) as u32, 1).start.0, byte % BLOCK_SIZE);
}

/// Returns where the extent's block with this number lies.
pub fn block_in(extent: &ExtentState, number: u64) -> u64 {
    extent.blocks.range_at(number as u32, 1).start.0
}

/// Returns the shard of a partition, and its newest blob.
pub fn blob_of(medium: &Medium, id: PartitionId) -> (ShardId, PartitionBlob) {
    let shards = (0..superblock(medium).shards()).map(ShardId);
    let found = shards.flat_map(|shard| {
        let root = roots(medium, shard).into_iter().next();
        root.into_iter().flat_map(move |root| blobs(medium, &root)).map(move |blob| (shard, blob))
    });
    found.into_iter().find(|(_, blob)| blob.id == id).expect("it is in a checkpoint")
}

/// Returns all commits of the current generation in a lane's ring, by position.
pub fn commits(medium: &Medium, lane: LaneId) -> Vec<CommitHeader> {
    let superblock = superblock(medium);
    let ring = superblock.map.ring(lane);
    let mut found = Vec::new();
    for block in 0..superblock.map.ring_blocks {
        let bytes = medium.read_range(BlockRange::new(Block(ring.0 + block), 1));
        if let Ok((header, _)) = CommitHeader::decode(&bytes)
            && header.generation == superblock.generation
        {
            found.push(header);
        }
    }
    found.sort_by_key(|header| header.sequence);
    found
}

pub fn block_of(medium: &Medium, header: &CommitHeader) -> u64 {
    let map = superblock(medium).map;
    map.ring(header.lane).0 + header.position % map.ring_blocks
}

pub fn passing_time() -> impl FnMut() -> Now {
    let mut now = START;
    move || {
        now.monotonic = now.monotonic + std::time::Duration::from_micros(200);
        now
    }
}

/// Repairs a copy, and checks that everything else is as before.
pub fn repaired(medium: &Medium) -> (RepairReport, Medium) {
    let before = checked(medium);
    let planned = plan_repair(medium.clone(), RepairOptions::default()).expect("a plan");
    assert!(!planned.report.accepted);
    let disk = disk_of(medium);
    let done =
        repair_device(&mut disk.open(), &mut passing_time(), &planned, nvme_format::Generation(99)).expect("repaired");
    assert_eq!(done.losses, planned.report.losses);
    assert!(done.accepted && done.audit.len() > done.losses.len());
    let after = disk.seen();
    let (report, opened) = agreed(&after);
    assert!(report.suspects.is_empty() && report.prediction.clean, "{report}");
    let mut node = opened.expect("it opens");
    for suspect in &before.suspects {
        let (id, _, end, _) =
            node.state().into_iter().find(|(id, ..)| id.to_string() == suspect.partition).expect("it is kept");
        assert_eq!(end.0, suspect.end);
        let (core, slot) = node.find(id);
        let bytes = batch(&mut Random::from_seed(4), 1, 500, node.now.wall);
        assert_eq!(node.append(core, slot, &bytes, 50).expect("it takes appends again").first, end);
    }
    (done, after)
}

/// Changes one partition in the newest checkpoint of a shard. All checksums are right afterwards.
pub fn forge(medium: &mut Medium, shard: ShardId, id: PartitionId, change: impl FnOnce(&mut PartitionBlob)) {
    let root = roots(medium, shard).remove(0);
    let mut blob = blobs(medium, &root).into_iter().find(|blob| blob.id == id).expect("it is there");
    // The lists have the items of the other pages.
    blob.pages.retain(|page| page.list.is_read_on_demand());
    change(&mut blob);
    let place = store_forgery(medium, &root, 0, blob.encode());
    forge_directory(medium, &root, |directory| {
        directory.entries.iter_mut().find(|entry| entry.id == id).expect("it is there").copies = vec![place];
    });
}

/// Changes the directory of a checkpoint. All checksums are right afterwards.
pub fn forge_directory(medium: &mut Medium, root: &Root, change: impl FnOnce(&mut Directory)) {
    let mut directory = Directory { parts: Vec::new(), ..checkpoint_of(medium, root).directory };
    change(&mut directory);
    let directory = Some(store_forgery(medium, root, 1, directory.encode()));
    write_root(medium, &Root { directory, ..root.clone() });
}

pub fn write_root(medium: &mut Medium, root: &Root) {
    medium.write(superblock(medium).map.root(root.shard, usize::from(root.slot)), &root.encode());
}

/// Writes the first or the second forgery of a root to unused blocks near the end of the namespace.
fn store_forgery(medium: &mut Medium, root: &Root, number: u64, mut bytes: Vec<u8>) -> BlobPlace {
    let (len, crc) = (bytes.len() as u32, crc::crc32c(&bytes));
    bytes.resize(bytes.len().next_multiple_of(BLOCK_SIZE), 0);
    let number = u64::from(root.shard.0) * 4 + u64::from(root.slot) * 2 + number;
    let range = BlockRange::new(Block(medium.blocks() - 64 * (number + 1)), (bytes.len() / BLOCK_SIZE) as u32);
    assert!(medium.read_range(range).iter().all(|byte| *byte == 0), "nothing uses {range}");
    medium.write(range.start, &bytes);
    BlobPlace { blocks: range.into(), at: 0, len, crc }
}

/// Replaces the first block of an extent by that of another.
pub fn share_first_block(extent: &mut ExtentState, other: &ExtentState) {
    let rest = extent.blocks.split_off(1);
    extent.blocks = [other.blocks.range_at(0, 1)].into_iter().chain(rest.ranges()).collect();
}

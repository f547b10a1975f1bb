//! Damages namespaces in every way. `check` must predict what the next start finds, and `repair` must make the
//! namespace usable.

use crate::common;

use base::*;
use common::damage::*;
use common::*;
use nvme_device::Medium;
use nvme_format::blob::PartitionBlob;
use nvme_format::journal::CommitHeader;
use nvme_log::{AppendError, Durability, LogConfig, OpenError, ReadError};
use pollux_nvme_tools::*;

#[test]
fn a_clean_namespace_is_clean_and_a_killed_one_recoverable() {
    for (seed, cores) in [(1, 1), (2, 2)] {
        let node = history(seed, cores);
        let state = node.state();
        let killed = node.disk.seen();
        let stopped = node.stop();
        let (report, opened) = agreed(&stopped);
        assert_eq!(report.status, CheckStatus::Clean, "{report}");
        assert_eq!(opened.expect("it opens").state(), state);
        let (report, opened) = agreed(&killed);
        assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
        assert_eq!(report.findings.len(), 1, "{report}");
        assert!(report.batches > 50 && report.extents > 10 && report.stretches > 50, "{report}");
        assert_eq!(opened.expect("it opens").state(), state);
        assert!(plan_repair(killed, RepairOptions::default()).expect("a plan").report.losses.is_empty());
    }
}

#[test]
fn progress_ends_where_it_says_and_quick_reads_no_extent() {
    let medium = history(4, 1).stop();
    let mut steps = Vec::new();
    let options = CheckOptions { quick: false };
    let report = check_source(medium.clone(), options, &mut |progress| steps.push(progress)).expect("checked");
    assert!(steps.len() as u64 > report.batches, "it advances within a partition");
    assert!(steps.is_sorted_by_key(|step| step.done_bytes));
    let last = steps.last().expect("there was progress");
    assert_eq!(last.done_bytes, last.all_bytes);
    let quick = check_source(medium, CheckOptions { quick: true }, &mut |_| panic!("none")).expect("checked");
    assert_eq!((quick.status, quick.batches), (CheckStatus::Clean, 0));
}

#[test]
fn new_empty_and_foreign_namespaces_are_distinguished() {
    let disk = format(64, 2, &mut Random::from_seed(6));
    let (report, _) = agreed(&disk.seen());
    assert_eq!(report.status, CheckStatus::Clean, "{report}");
    let empty = Medium::new(1 << 14);
    assert!(matches!(check_source(empty.clone(), CheckOptions::default(), &mut |_| {}), Err(ToolError::NotFormatted)));
    let mut foreign = empty;
    foreign.write(Block(0), &[7; BLOCK_SIZE]);
    assert!(matches!(check_source(foreign.clone(), CheckOptions::default(), &mut |_| {}), Err(ToolError::Unreadable)));
    assert!(matches!(plan_repair(foreign, RepairOptions::default()), Err(ToolError::Unreadable)));
}

#[test]
fn a_damaged_durable_commit_makes_partitions_suspect_until_repair() {
    let mut breaks = 0;
    let mut with_suspects = 0;
    for seed in 10..12 {
        let medium = history(seed, 2).kill();
        let lane = LaneId((seed % 2) as u16);
        let all = commits(&medium, lane);
        let first = checked(&medium).lanes[usize::from(lane.0)].first_sequence;
        let stated = all.iter().map(|header| header.flushed).max().expect("commits");
        let needed: Vec<_> =
            all.iter().filter(|header| header.sequence >= first && header.sequence <= stated).collect();
        for header in [needed[0], needed[needed.len() / 2], needed[needed.len() - 1]] {
            // Damage the header, and the records if there are any.
            let byte = if breaks % 2 == 0 { 20 } else { 300.min(127 + header.payload_len as usize) };
            let mut damaged = medium.clone();
            flip(&mut damaged, block_of(&medium, header), byte);
            let (report, opened) = agreed(&damaged);
            assert_eq!(report.lanes[usize::from(lane.0)].breaks, 1, "{report}");
            breaks += 1;
            let mut node = opened.expect("it opens");
            if report.suspects.is_empty() {
                assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
                continue;
            }
            with_suspects += 1;
            assert_eq!(report.status, CheckStatus::Suspect, "{report}");
            let (id, ..) = node.state().into_iter().find(|(.., from)| from.is_some()).expect("a suspect");
            let (core, slot) = node.find(id);
            let bytes = batch(&mut Random::from_seed(4), 1, 500, node.now.wall);
            assert_eq!(node.append(core, slot, &bytes, 50), Err(AppendError::Suspect));
            let (done, _) = repaired(&damaged);
            assert_eq!(done.losses.len(), report.suspects.len());
        }
    }
    assert!(breaks == 6 && with_suspects >= 3, "{breaks} {with_suspects}");
}

#[test]
fn check_and_repair_name_a_partition_whose_creation_is_damaged() {
    // With `Cache`, the commits of the appends do not confirm the creation.
    for durability in [Durability::Flush, Durability::Cache] {
        let mut random = Random::from_seed(12);
        let mut node = try_open_with(&format(64, 2, &mut random), 1, durability).expect("it opens");
        // A checkpoint follows the opening. It must not have the partition.
        node.turns(2000);
        let creation = commits(&node.disk.seen(), LaneId(0)).len();
        let slot = node.create(0, partition(0), LogConfig::default());
        node.turn();
        for _ in 0..3 {
            let bytes = batch(&mut random, 1, 500, node.now.wall);
            node.append(0, slot, &bytes, 0).expect("appended");
            node.turns(3);
        }
        node.turns(2000);
        let mut medium = node.kill();
        let all = commits(&medium, LaneId(0));
        assert_eq!(all[creation + 1].flushed < all[creation].sequence, durability == Durability::Cache);
        let block = block_of(&medium, &all[creation]);
        flip(&mut medium, block, 20);
        let (report, _) = agreed(&medium);
        assert_eq!(report.status, CheckStatus::Suspect, "{report}");
        let lost = Loss::Records { partition: partition(0).to_string(), from: 0, end: 3 };
        assert_eq!(repaired(&medium).0.losses, [lost]);
    }
}

#[test]
fn both_readers_report_a_second_hole_that_no_commit_confirms() {
    let mut random = Random::from_seed(13);
    let mut node = open(&format(64, 2, &mut random), 1);
    let slot = node.create(0, partition(0), LogConfig::default());
    for _ in 0..5 {
        let bytes = batch(&mut random, 1, 10, node.now.wall);
        node.append(0, slot, &bytes, 0).expect("appended");
        node.settle();
    }
    let mut medium = node.kill();
    // The last four commits are rewritten as if they had been in flight together. The last one confirms only the first.
    let last = *commits(&medium, LaneId(0)).last_chunk::<4>().expect("enough commits");
    let (first, mut previous) = (last[0].sequence, last[0].previous);
    for (header, flushed) in last.into_iter().zip([first - 1, first - 1, first - 1, first]) {
        let block = Block(block_of(&medium, &header));
        let mut bytes = medium.read_range(BlockRange::new(block, 1));
        previous = CommitHeader { flushed, previous, ..header }.encode(&mut bytes);
        medium.write(block, &bytes);
    }
    assert_eq!(checked(&medium).lanes[0].breaks, 0);
    for header in [&last[0], &last[2]] {
        let block = block_of(&medium, header);
        flip(&mut medium, block, 20);
    }
    let (report, _) = agreed(&medium);
    assert_eq!((report.status, report.lanes[0].breaks), (CheckStatus::Suspect, 2), "{report}");
    assert!(!report.to_string().contains("the journal ends here"), "{report}");
}

#[test]
fn a_torn_last_commit_is_not_damage() {
    let mut node = history(20, 1);
    // The process dies before another commit can confirm this append.
    let (core, slot) = node.find(partition(9));
    let before = node.state();
    let bytes = batch(&mut Random::from_seed(8), 1, 9_000, node.now.wall);
    node.append(core, slot, &bytes, 9).expect("appended");
    while node.stores[core].partition(slot).durable_end() < node.stores[core].partition(slot).end() {
        node.turn();
    }
    let medium = node.kill();
    let last = *commits(&medium, LaneId(0)).last().expect("a commit");
    assert!(last.flushed < last.sequence);
    let (whole, _) = agreed(&medium);
    assert_eq!(whole.status, CheckStatus::Recoverable, "{whole}");
    for (block, byte) in [(0, 90), (0, 3000), (u64::from(last.blocks) - 1, 5)] {
        let mut torn = medium.clone();
        flip(&mut torn, block_of(&medium, &last) + block, byte);
        let (report, opened) = agreed(&torn);
        assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
        assert_eq!(opened.expect("it opens").state(), before);
        let end = if byte == 90 { "quiet" } else { "in flight" };
        assert_eq!(report.lanes[0].end, end, "{report}");
    }
}

#[test]
fn a_duplicated_commit_is_ignored() {
    let medium = history(21, 1).kill();
    let all = commits(&medium, LaneId(0));
    let (old, last) = (all[all.len() / 2], all[all.len() - 1]);
    let bytes = medium.read_range(BlockRange::new(Block(block_of(&medium, &old)), old.blocks));
    let mut doubled = medium.clone();
    doubled.write(Block(block_of(&medium, &last) + u64::from(last.blocks)), &bytes);
    let (report, opened) = agreed(&doubled);
    assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
    assert_eq!(opened.expect("it opens").state(), open(&disk_of(&medium), 1).state());
}

#[test]
fn a_shard_survives_one_damaged_checkpoint_but_not_two() {
    let medium = history(30, 2).kill();
    let state = open(&disk_of(&medium), 2).state();
    let (shard, _) = blob_of(&medium, partition(9));
    let map = superblock(&medium).map;
    let current = roots(&medium, shard);
    for root in &current {
        for block in
            [map.root(shard, usize::from(root.slot)), root.directory.as_ref().expect("a directory").blocks.start()]
        {
            let mut damaged = medium.clone();
            flip(&mut damaged, block.0, 70);
            let (report, opened) = agreed(&damaged);
            assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
            assert!(report.findings.iter().any(|f| f.place.starts_with(&format!("shard {shard}"))), "{report}");
            assert_eq!(opened.expect("it opens").state(), state);
        }
    }
    let mut damaged = medium.clone();
    for root in &current {
        flip(&mut damaged, map.root(shard, usize::from(root.slot)).0, 70);
    }
    let (report, opened) = agreed(&damaged);
    assert_eq!(opened.err(), Some(OpenError::ShardUnreadable { shard }));
    assert_eq!(report.status, CheckStatus::Damaged, "{report}");
    let (done, after) = repaired(&damaged);
    assert!(done.losses.contains(&Loss::Shard { shard: shard.0 }), "{done}");
    // Other shards are not affected.
    let lost: Vec<_> = blobs(&medium, &current[0]).into_iter().map(|blob| blob.id).collect();
    let kept = open(&disk_of(&after), 2).state();
    for partition in state.iter().filter(|(id, ..)| !lost.contains(id)) {
        assert!(kept.contains(partition), "{partition:?} of {kept:?}");
    }
}

#[test]
fn superblock_copies_are_replaced_until_too_few_agree() {
    let medium = history(40, 1).stop();
    let copies = superblock(&medium).map.superblock_copies();
    for bad in [vec![0], vec![3], vec![0, 2], vec![1, 2]] {
        let mut damaged = medium.clone();
        for copy in &bad {
            flip(&mut damaged, copies[*copy].0, 33);
        }
        let (report, opened) = agreed(&damaged);
        assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
        assert_eq!(report.findings.len(), bad.len(), "{report}");
        let healed = opened.expect("it opens").stop();
        assert_eq!(checked(&healed).status, CheckStatus::Clean);
    }
    let mut damaged = medium.clone();
    for copy in [0, 1, 2] {
        flip(&mut damaged, copies[copy].0, 33);
    }
    let refused = check_source(damaged.clone(), CheckOptions::default(), &mut |_| {});
    assert!(matches!(refused, Err(ToolError::Unreadable)));
    assert!(matches!(plan_repair(damaged.clone(), RepairOptions::default()), Err(ToolError::Unreadable)));
    let disk = disk_of(&damaged);
    let planned = plan_repair(medium, RepairOptions::default()).expect("a plan");
    let refused = repair_device(&mut disk.open(), &mut passing_time(), &planned, nvme_format::Generation(1));
    assert!(matches!(refused, Err(ToolError::Unreadable)));
    assert_eq!(disk.seen(), damaged, "nothing is written over what cannot be read");
}

#[test]
fn a_damaged_stretch_is_reported_and_cannot_be_read() {
    let medium = history(50, 1).stop();
    let (_, blob) = blob_of(&medium, partition(0));
    let extent = blob.extents.iter().max_by_key(|extent| extent.len).expect("it has extents");
    let mut damaged = medium.clone();
    flip(&mut damaged, block_in(extent, 3), 100);
    let (report, opened) = agreed(&damaged);
    assert_eq!(report.status, CheckStatus::Damaged, "{report}");
    let named: Vec<_> = report.findings.iter().collect();
    assert_eq!(named.len(), 1, "{report}");
    assert_eq!(named[0].partition, Some(partition(0).to_string()));
    let from = Offset(named[0].from.expect("an offset"));
    let mut node = opened.expect("it opens");
    assert_eq!(node.read(partition(0), from).err(), Some((from, ReadError::Corrupt)));
    // A replica may have the record, so a repair does not give it up.
    assert!(plan_repair(damaged, RepairOptions::default()).expect("a plan").report.losses.is_empty());
    let (core, slot) = node.find(partition(0));
    let last = Offset(node.stores[core].partition(slot).end().0 - 1);
    let kept = blob.extents.iter().map(|it| Offset(it.base_offset.0 - 1)).find(|it| *it > from).unwrap_or(last);
    node.stores[core].set_log_start(slot, kept).expect("it is in the log");
    assert!(node.stores[core].partition(slot).extents().any(|it| it.state().tenancy == extent.tenancy));
    let trimmed = node.stop();
    let report = checked(&trimmed);
    assert_eq!(report.status, CheckStatus::Clean, "deleted records are no loss: {report}");
    assert!(!export_all(trimmed).expect("an export passes them")[&partition(0)].is_empty());
}

#[test]
fn a_damaged_index_block_is_reported_and_loses_no_records() {
    let medium = history(51, 1).stop();
    let ids = (0..10).map(partition);
    let indexed = ids.map(|id| blob_of(&medium, id).1).find_map(|blob| {
        let extent = blob.extents.iter().find(|extent| extent.index.is_some())?;
        Some((blob.id, extent.clone()))
    });
    let (id, extent) = indexed.expect("some extent is closed and has its index written");
    let place = extent.index.expect("it was looked for");
    let mut damaged = medium.clone();
    flip(&mut damaged, block_in(&extent, u64::from(place.block)), 60);
    let (report, opened) = agreed(&damaged);
    assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
    assert_eq!(report.findings.len(), 1, "{report}");
    assert!(report.findings[0].text.contains("index"), "{report}");
    let mut node = opened.expect("it opens");
    let (core, slot) = node.find(id);
    let from = node.stores[core].partition(slot).log_start().max(extent.base_offset);
    assert_eq!(node.read(id, from).err(), Some((from, ReadError::Corrupt)));
    node.turns(1000);
    assert!(node.read(id, from).is_ok(), "the first reader has made the node build the index again");
}

#[test]
fn space_with_two_owners_is_damage() {
    let medium = history(60, 2).stop();
    let all: Vec<_> = (0..10).map(|number| blob_of(&medium, partition(number))).collect();
    // Two partitions of the same shard, then of different shards.
    for same in [true, false] {
        let pair = all.iter().flat_map(|a| all.iter().map(move |b| (a, b))).find(|((a, one), (b, other))| {
            one.id != other.id && (a == b) == same && !one.extents.is_empty() && !other.extents.is_empty()
        });
        let ((_, victim), (shard, thief)) = pair.expect("the history has such a pair");
        let steal = |blob: &mut PartitionBlob| share_first_block(&mut blob.extents[0], &victim.extents[0]);
        let mut damaged = medium.clone();
        forge(&mut damaged, *shard, thief.id, steal);
        let (report, _) = agreed(&damaged);
        assert_eq!(report.status, CheckStatus::Damaged, "{report}");
        for id in [victim.id, thief.id] {
            let names = |finding: &Finding| finding.place == "two owners" && finding.partition == Some(id.to_string());
            assert!(report.findings.iter().any(names), "{report}");
        }
        let refused = plan_repair(damaged, RepairOptions::default());
        assert!(matches!(refused, Err(ToolError::Refused(OpenError::TwoOwners { .. }))));

        // A suspect partition may have freed the blocks in a commit that is lost. So the other one keeps them.
        let mut damaged = medium.clone();
        forge(&mut damaged, *shard, thief.id, |blob| {
            steal(blob);
            blob.suspect = Some(blob.end);
        });
        let (report, _) = agreed(&damaged);
        assert_eq!(report.status, CheckStatus::Suspect, "{report}");
        let [suspect] = &report.suspects[..] else { panic!("{report}") };
        assert!(suspect.partition == thief.id.to_string() && suspect.from < suspect.end, "{report}");
        repaired(&damaged);
    }
}

#[test]
fn contradictions_are_found_even_if_all_checksums_are_right() {
    let medium = history(61, 1).stop();
    let (shard, blob) = blob_of(&medium, partition(9));
    assert!(blob.segments.len() > 1 && !blob.epochs.is_empty());
    type Forgery = fn(&mut PartitionBlob);
    let forgeries: [(Forgery, &str); 4] = [
        (|blob| blob.segments[1].position.0 += 7, "within a batch"),
        (|blob| blob.epochs[0].epoch.0 += 100, "epoch"),
        (|blob| blob.extents[0].base_offset.0 += 1, ""),
        (|blob| blob.high_watermark.0 = blob.end.0 + 1, "high watermark"),
    ];
    for (change, text) in forgeries {
        let mut damaged = medium.clone();
        forge(&mut damaged, shard, blob.id, change);
        let report = checked(&damaged);
        assert_eq!(report.status, CheckStatus::Damaged, "{report}");
        assert!(report.findings.iter().any(|finding| finding.text.contains(text)), "{report}");
    }
}

/// A shard that uses its previous checkpoint needs more of the journal than other shards of its lane. Damage in that
/// part does not concern partitions whose newer checkpoint is complete.
#[test]
fn damage_before_a_checkpoint_makes_no_partition_suspect() {
    let medium = history(31, 1).kill();
    let (shard, _) = blob_of(&medium, partition(9));
    let map = superblock(&medium).map;
    let [newest, older] = &roots(&medium, shard)[..] else { panic!("two checkpoints") };
    let mut between = commits(&medium, LaneId(0));
    between.retain(|header| (older.next_sequence..newest.next_sequence).contains(&header.sequence));
    let header = between[between.len() / 2];
    let mut damaged = medium.clone();
    flip(&mut damaged, map.root(shard, usize::from(newest.slot)).0, 70);
    flip(&mut damaged, block_of(&medium, &header), 20);
    let (report, opened) = agreed(&damaged);
    assert_eq!((report.status, report.lanes[0].breaks), (CheckStatus::Suspect, 1), "{report}");
    let own: Vec<String> = blobs(&medium, newest).iter().map(|blob| blob.id.to_string()).collect();
    assert!(report.suspects.iter().all(|suspect| own.contains(&suspect.partition)), "{report}");
    let whole = open(&disk_of(&medium), 1).state();
    let opened = opened.expect("it opens").state();
    for partition in whole.iter().filter(|(id, ..)| !own.contains(&id.to_string())) {
        assert!(opened.contains(partition), "{partition:?}");
    }
}

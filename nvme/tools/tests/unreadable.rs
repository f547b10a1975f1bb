//! Records that cannot be read any more. A repair with `extents` gives up exactly these, and clients can use the
//! records before and behind them.

use crate::common;

use base::*;
use common::damage::*;
use common::*;
use nvme_device::Medium;
use nvme_device::sim::FaultPlan;
use nvme_format::blob::{ExtentState, PartitionBlob};
use nvme_log::{LogConfig, OpenError};
use nvme_plan::{DeviceError, Geometry, NvmeStatus};
use pollux_nvme_tools::*;
use std::ops::Range;
use std::time::Duration;

const EXTENTS: RepairOptions = RepairOptions { extents: true };

/// Returns the offsets and the bytes of all batches of a partition.
pub fn batches(node: &mut Node, id: PartitionId) -> Vec<(Range<i64>, Vec<u8>)> {
    let (core, slot) = node.find(id);
    let start = node.stores[core].partition(slot).log_start();
    let (bytes, _) = node.read(id, start).expect("it can be read");
    let views = batch::Batches::new(&bytes).map(|view| view.expect("a good batch"));
    views.map(|view| (view.base_offset().0..view.next_offset().0, view.bytes().to_vec())).collect()
}

/// Repairs a copy. Only the records that the plan names are missing, and the log goes on.
pub fn gives_up(medium: &Medium, damaged: &Medium, id: PartitionId, ends_log: bool) {
    let mut before = open(&disk_of(medium), 2);
    let whole = batches(&mut before, id);
    let (core, slot) = before.find(id);
    let end = before.stores[core].partition(slot).end();
    let report = checked(damaged);
    assert_eq!(report.status, CheckStatus::Damaged, "{report}");
    let planned = plan_repair(damaged.clone(), EXTENTS).expect("a plan");
    let [Loss::Offsets { partition, from, to, ends_log: ends }] = &planned.report.losses[..] else {
        panic!("{planned:?}")
    };
    assert_eq!((partition, *ends), (&id.to_string(), ends_log), "{planned:?}");
    assert!(planned.report.left.is_empty(), "{planned:?}");
    assert!(report.findings.iter().all(|finding| finding.from >= Some(*from) && finding.from < Some(*to)), "{report}");

    let disk = disk_of(damaged);
    let done =
        repair_device(&mut disk.open(), &mut passing_time(), &planned, nvme_format::Generation(99)).expect("repaired");
    assert_eq!((done.accepted, &done.losses), (true, &planned.report.losses));
    let after = disk.seen();
    let (report, opened) = agreed(&after);
    assert_eq!(report.status, CheckStatus::Clean, "{report}");
    let known = GivenUpOffsets { partition: partition.clone(), from: *from, to: *to };
    assert_eq!(report.given_up, if ends_log { vec![] } else { vec![known] }, "{report}");
    assert!(plan_repair(after.clone(), EXTENTS).expect("a plan").report.losses.is_empty(), "once is enough");

    let left: Vec<_> = whole.iter().filter(|(range, _)| range.end <= *from || range.start >= *to).cloned().collect();
    assert!(left.len() < whole.len() && !left.is_empty());
    let mut node = opened.expect("it opens");
    assert_eq!(batches(&mut node, id), left);
    let (core, slot) = node.find(id);
    let end = if ends_log { Offset(*from) } else { end };
    let bytes = batch(&mut Random::from_seed(4), 1, 500, node.now.wall);
    assert_eq!(node.append(core, slot, &bytes, 50).expect("it takes appends").first, end);
    node.settle();
    // The loss is in the journal, and in the next checkpoint.
    for medium in [node.disk.seen(), node.stop()] {
        let mut node = open(&disk_of(&medium), 2);
        assert_eq!(batches(&mut node, id)[..left.len()], left[..]);
    }
}

fn extents_of(medium: &Medium) -> Vec<(PartitionBlob, ExtentState)> {
    let blobs = (0..10).map(|number| blob_of(medium, partition(number)).1);
    blobs.flat_map(|blob| blob.extents.clone().into_iter().map(move |extent| (blob.clone(), extent))).collect()
}

fn stretches(extent: &ExtentState) -> usize {
    extent.entries.len() + extent.index.map_or(0, |place| place.entries as usize)
}

#[test]
fn an_unreadable_stretch_leaves_a_gap_in_the_log() {
    for seed in [50, 51] {
        let medium = history(seed, 1).stop();
        let all = extents_of(&medium);
        let chosen =
            all.iter().filter(|(blob, extent)| stretches(extent) > 4 && extent.sealed && blob.log_start == Offset(0));
        let (blob, extent) = chosen.max_by_key(|(_, extent)| extent.len).expect("a large extent");
        let mut damaged = medium.clone();
        flip(&mut damaged, block_in(extent, extent.len / 2 / BLOCK_SIZE as u64), 100);
        gives_up(&medium, &damaged, blob.id, false);
    }
}

/// Damages the index of an extent, and the length of its first batch. Then nothing leads to its other batches.
fn lose_extent(medium: &mut Medium, extent: &ExtentState) {
    flip(medium, block_in(extent, extent.index.expect("it is full").block.into()), 60);
    flip(medium, extent.blocks.start().0, 8);
}

#[test]
fn an_extent_without_an_index_and_a_first_batch_is_given_up_whole() {
    let (medium, blob) = long_log(1 << 30);
    let mut damaged = medium.clone();
    lose_extent(&mut damaged, &blob.extents[0]);
    let (_, lost) = repaired(&damaged);
    assert!(matches!(&lost[..], [lost] if *lost == (0..blob.extents[1].base_offset.0)), "{lost:?}");
}

/// One partition with small batches, many in each stretch. Its last extent takes appends.
fn log_of_small_batches() -> (Medium, PartitionBlob) {
    let mut random = Random::from_seed(7);
    let mut node = open(&format(16, 2, &mut random), 2);
    let slot = node.create(1, partition(0), LogConfig::default());
    for number in 0..300 {
        let bytes = batch(&mut random, 2, [100, 300, 1500][number % 3], node.now.wall);
        node.append(1, slot, &bytes, 0).expect("appended");
    }
    node.settle();
    let medium = node.stop();
    let blob = blob_of(&medium, partition(0)).1;
    (medium, blob)
}

#[test]
fn a_bad_block_costs_only_the_batches_that_overlap_it() {
    const BLOCK: u64 = BLOCK_SIZE as u64;
    let (medium, blob) = log_of_small_batches();
    let whole = batches(&mut open(&disk_of(&medium), 1), blob.id);
    let [sealed, active] = &blob.extents[..] else { panic!("{:?}", blob.extents) };
    let index = u64::from(sealed.index.expect("it is written").block);
    let blocks = [0, 1, 2, 3, 20, index - 1, index].map(|block| (sealed, block));
    for (extent, block) in blocks.into_iter().chain([(active, 0), (active, 5)]) {
        let bad = extent.position.0 + block * BLOCK..extent.position.0 + extent.len.min((block + 1) * BLOCK);
        let mut position = 0;
        let mut expected = whole.clone();
        expected.retain(|(_, bytes)| {
            position += bytes.len() as u64;
            bad.is_empty() || position <= bad.start || position - bytes.len() as u64 >= bad.end
        });
        let range = BlockRange::new(Block(block_in(extent, block)), 1);
        let mut damaged = medium.clone();
        damaged.write(range.start, &[0x5A; BLOCK_SIZE]);
        let (after, lost) = repaired(&damaged);
        let (report, opened) = agreed(&after);
        assert_eq!(report.status, CheckStatus::Clean, "block {block}: {report}");
        assert!(batches(&mut opened.expect("it opens"), blob.id) == expected, "block {block}: {lost:?} are lost");
        assert_eq!(lost.iter().flat_map(Range::clone).count(), 2 * (whole.len() - expected.len()), "block {block}");

        let status = |_, has_block| if has_block { 0x281 } else { 0 };
        let unreadable = Failing { medium: medium.clone(), block: range, since: None, status };
        let losses = |plan: Result<RepairPlan, ToolError>| plan.expect("a plan").report.losses;
        assert_eq!(losses(plan_repair(unreadable, EXTENTS)), losses(plan_repair(damaged, EXTENTS)), "block {block}");
    }
}

#[test]
fn unreadable_records_at_the_end_shorten_the_log() {
    let medium = history(52, 1).stop();
    let at_end = (0..10).map(|number| blob_of(&medium, partition(number)).1).find_map(|blob| {
        let extent = blob.extents.last()?.clone();
        // The last batch, or the first piece of a large one, is in the extent.
        let last = extent.entries.last().filter(|last| last.end() == extent.len)?.offset;
        let first = extent.entries.iter().find(|entry| entry.offset == last).copied()?;
        let tail = blob.tail.first().map_or(u64::MAX, |part| part.position.0);
        let on_device = extent.position.0 + u64::from(first.position) < tail;
        (stretches(&extent) > 1 && first.position > 0 && on_device).then_some((blob, extent, first))
    });
    let (blob, extent, last) = at_end.expect("a log that ends with a closed stretch");
    let mut damaged = medium.clone();
    flip(&mut damaged, block_in(&extent, u64::from(last.position) / BLOCK_SIZE as u64), BLOCK_SIZE - 1);
    gives_up(&medium, &damaged, blob.id, true);
}

/// A device with a fault that begins at the first read of one block. `status` gets the time since then, and whether a
/// read has that block. It returns the NVMe status of the read.
struct Failing {
    medium: Medium,
    block: BlockRange,
    since: Option<Duration>,
    status: fn(Duration, bool) -> u16,
}

impl BlockSource for Failing {
    fn geometry(&self) -> Geometry {
        BlockSource::geometry(&self.medium)
    }

    fn read_blocks(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError> {
        let has_block = range.overlaps(self.block);
        self.since = self.since.or(has_block.then_some(Duration::ZERO));
        match self.since.map_or(0, |since| (self.status)(since, has_block)) {
            0 => self.medium.read_blocks(range),
            status => Err(DeviceError::Nvme(NvmeStatus(status))),
        }
    }

    fn wait(&mut self, time: Duration) {
        self.since = self.since.map(|since| since + time);
    }
}

#[test]
fn a_repair_gives_up_only_blocks_that_stay_unreadable_while_others_can_be_read() {
    const INTERNAL_ERROR: u16 = 0x006;
    let medium = history(50, 1).stop();
    let all = extents_of(&medium);
    let (_, extent) = all.iter().filter(|(_, extent)| extent.sealed).max_by_key(|(_, extent)| extent.len).expect("one");
    let block = BlockRange::new(Block(block_before_end(extent, extent.len / 2)), 1);
    let losses = |status| {
        let source = Failing { medium: medium.clone(), block, since: None, status };
        plan_repair(source, EXTENTS).ok().map(|plan| plan.report.losses.len())
    };
    assert_eq!(losses(|_, has_block| if has_block { 0x281 } else { 0 }), Some(1), "Unrecovered Read Error");
    assert_eq!(losses(|_, has_block| if has_block { INTERNAL_ERROR } else { 0 }), Some(1), "a bad block of a target");
    assert_eq!(losses(|_, has_block| if has_block { 0x021 } else { 0 }), None, "Command Interrupted");
    assert_eq!(losses(|since, has_block| if has_block && since.as_secs() < 2 { INTERNAL_ERROR } else { 0 }), Some(0));
    assert_eq!(losses(|_, _| INTERNAL_ERROR), None, "the device reads nothing");
    // A repair reads the superblock many times.
    let status = |since: Duration, has_block| {
        assert!(since.as_secs() < 3, "it pauses for one block again and again");
        if has_block { 0x281 } else { 0 }
    };
    let source = Failing { medium, block: BlockRange::new(Block(0), 1), since: None, status };
    assert!(plan_repair(source, EXTENTS).expect("three copies are enough").report.losses.is_empty());
}

#[test]
fn a_repair_gives_up_a_block_of_the_journal_only_in_the_place_of_a_commit() {
    let mut node = history(50, 1);
    let (core, slot) = node.find(partition(0));
    let bytes = batch(&mut Random::from_seed(4), 1, 500, node.now.wall);
    node.append(core, slot, &bytes, 50).expect("appended");
    node.settle();
    node.turns(100);
    let medium = node.kill();
    let all = commits(&medium, LaneId(0));
    let last = block_of(&medium, all.last().expect("a marker"));
    let records = block_of(&medium, all.iter().rfind(|header| header.payload_len > 500).expect("the append"));
    let failing = |block| {
        let status = |_, has_block| if has_block { 0x281 } else { 0 };
        Failing { medium: medium.clone(), block: BlockRange::new(Block(block), 1), since: None, status }
    };
    let plan = |block| plan_repair(failing(block), RepairOptions::default()).expect("a plan");
    let status = |block| check_source(failing(block), CheckOptions::default(), &mut |_| ()).expect("checked").status;
    assert_eq!((status(last + 3), status(records)), (CheckStatus::Recoverable, CheckStatus::Damaged));
    assert_eq!(plan(last + 3).report.losses, []);
    assert_eq!(plan(last + 1).report.losses, [Loss::Commit { block: last + 1 }]);
    let planned = plan(records);
    let is_of_append =
        |loss: &Loss| matches!(loss, Loss::Records { partition: id, .. } if *id == partition(0).to_string());
    assert!(planned.report.losses.iter().any(is_of_append), "{planned:?}");
    let disk = disk_of(&medium);
    disk.set_faults(FaultPlan { bad_blocks: vec![Block(records)], ..FaultPlan::none() });
    assert!(matches!(try_open(&disk, 1), Err(OpenError::CommitUnreadable { block, .. }) if block == Block(records)));
    repair_device(&mut disk.open(), &mut passing_time(), &planned, nvme_format::Generation(99)).expect("repaired");
    assert!(open(&disk, 1).state().iter().all(|(.., suspect)| suspect.is_none()));
}

/// One partition with 60 batches of three records. Small batches share stretches, and segments begin inside them.
fn long_log(segment_bytes: u64) -> (Medium, PartitionBlob) {
    let mut random = Random::from_seed(segment_bytes);
    // In a small namespace, the log has several extents.
    let mut node = open(&format(32, 2, &mut random), 1);
    let slot = node.create(0, partition(0), LogConfig { segment_bytes, ..LogConfig::default() });
    for number in 0..60 {
        let bytes = batch(&mut random, 3, [300, 2000, 10_000, 30_000][number % 4], node.now.wall);
        node.append(0, slot, &bytes, 0).expect("appended");
        node.settle();
    }
    let medium = node.stop();
    let blob = blob_of(&medium, partition(0)).1;
    (medium, blob)
}

/// Returns the repaired medium, and the offsets that the repair names.
fn repaired(damaged: &Medium) -> (Medium, Vec<Range<i64>>) {
    let (plan, disk) = (plan_repair(damaged.clone(), EXTENTS).expect("a plan"), disk_of(damaged));
    let done =
        repair_device(&mut disk.open(), &mut passing_time(), &plan, nvme_format::Generation(99)).expect("repaired");
    let offsets = |loss: &Loss| match loss {
        Loss::Offsets { from, to, .. } => *from..*to,
        other => panic!("{other}"),
    };
    (disk.seen(), done.losses.iter().map(offsets).collect())
}

/// The block with the byte at this distance from the end of the extent's data.
fn block_before_end(extent: &ExtentState, distance: u64) -> u64 {
    block_in(extent, (extent.len - distance) / BLOCK_SIZE as u64)
}

#[test]
fn a_repair_that_shortens_the_log_keeps_the_records_behind_an_earlier_gap() {
    let (medium, blob) = long_log(1 << 30);
    let mut expected = batches(&mut open(&disk_of(&medium), 1), blob.id);
    let mut damaged = medium.clone();
    flip(&mut damaged, blob.extents[0].blocks.start().0, 100);
    flip(&mut damaged, block_before_end(blob.extents.last().expect("an extent"), 40_000), 100);
    let (medium, lost) = repaired(&damaged);
    assert!(lost.len() == 2 && lost[1].end == blob.end.0, "{lost:?}");
    expected.retain(|(offsets, _)| !lost.iter().any(|lost| lost.contains(&offsets.start)));
    assert!(batches(&mut open(&disk_of(&medium), 1), blob.id) == expected, "only {lost:?} are missing");
}

/// A follower truncates wherever its leader says.
#[test]
fn a_log_can_be_truncated_before_in_and_behind_records_that_were_given_up() {
    for (segment_bytes, loses_extent) in [(1 << 30, false), (20_000, false), (1 << 30, true), (20_000, true)] {
        let (mut damaged, blob) = long_log(segment_bytes);
        let extent = blob.extents.iter().find(|extent| extent.len > 200_000).expect("a large extent");
        if loses_extent {
            lose_extent(&mut damaged, extent);
        } else {
            (2..30).for_each(|step| damaged.write(Block(block_before_end(extent, step * 4096)), &[0x5A; BLOCK_SIZE]));
        }
        let (medium, lost) = repaired(&damaged);
        let [lost] = &lost[..] else { panic!("{lost:?}") };
        let whole = batches(&mut open(&disk_of(&medium), 1), blob.id);
        for to in ((lost.start - 3).max(0)..=lost.end + 6).step_by(3) {
            let case = format!("at {to}, with {lost:?} given up and segments of {segment_bytes} bytes");
            let mut node = open(&disk_of(&medium), 1);
            let ((_, slot), now) = (node.find(blob.id), node.now);
            node.stores[0].truncate(now, slot, Offset(to)).expect("it is in the log");
            node.turns(2000);
            let bytes = batch(&mut Random::from_seed(4), 1, 500, node.now.wall);
            assert_eq!(node.stores[0].partition(slot).end(), Offset(to), "{case}");
            node.append(0, slot, &bytes, 1).expect("it takes appends");
            let (report, opened) = agreed(&node.stop());
            assert_eq!(report.status, CheckStatus::Clean, "{case}: {report}");
            let mut found = batches(&mut opened.expect("it opens"), blob.id);
            assert_eq!(found.pop().map(|(offsets, _)| offsets), Some(to..to + 1), "{case}");
            assert!(found.iter().eq(whole.iter().filter(|(offsets, _)| offsets.end <= to)), "{case}");
        }
    }
}

#[test]
fn without_space_for_new_indexes_a_repair_gives_up_more() {
    let mut random = Random::from_seed(8);
    let mut node = open(&format(16, 2, &mut random), 1);
    let (slot, wall) = (node.create(0, partition(0), LogConfig::default()), node.now.wall);
    // Markers may take the blocks that records must leave.
    for bytes in [batch(&mut random, 1, 100_000, wall), batch(&mut random, 1, 4000, wall), marker(1, true, wall)] {
        while node.append(0, slot, &bytes, 0).is_ok() {}
    }
    let mut medium = node.stop();
    let blob = blob_of(&medium, partition(0)).1;
    let (damaged, intact) = blob.extents.split_at(blob.extents.len() - 2);
    for extent in damaged {
        flip(&mut medium, block_in(extent, extent.index.expect("it is full").block.into()), 60);
    }
    let (after, lost) = repaired(&medium);
    assert!(matches!(&lost[..], [lost] if *lost == (0..intact[0].base_offset.0)), "{lost:?}");
    assert_eq!(checked(&after).status, CheckStatus::Clean);
}

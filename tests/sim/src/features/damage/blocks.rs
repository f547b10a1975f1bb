//! Damages the blocks of a node's device, and looks for damage that is left.

use crate::multi_node::{World, index_of};
use base::{Block, BlockRange, NodeId, PartitionId, Random};
use nvme_device::Medium;
use nvme_device::sim::SimDisk;
use nvme_tools::{BlockKind, CheckOptions, CheckReport, Severity, StoredBlock};
use workloads::tier::DOOMED;
use workloads::{Checked, Violation};

/// So many new blocks are tried for one that makes a replica suspect.
const JOURNAL_TRIES: usize = 4;
/// Many blocks are nearly empty. So many flipped bits are likely to hit what is there.
const FLIPS_MAX: u64 = 400;

pub fn disk_of(world: &World, node: NodeId, drive: usize) -> &SimDisk {
    &world.broker(node).drives[drive].disk
}

fn unreadable(node: NodeId, error: &nvme_tools::ToolError) -> Violation {
    Violation(format!("the device of node {node} cannot be read: {error}"))
}

fn check(world: &World, node: NodeId, drive: usize, options: CheckOptions) -> Checked<CheckReport> {
    nvme_tools::check_source(disk_of(world, node, drive).seen(), options, &mut |_| {})
        .map_err(|error| unreadable(node, &error))
}

/// The same `pattern` a second time undoes the damage.
fn garble(disk: &SimDisk, block: Block, pattern: u64) {
    let mut random = Random::from_seed(pattern);
    for _ in 0..=random.below(FLIPS_MAX) {
        disk.flip_bit(BlockRange::new(block, 1), &mut random);
    }
}

/// Returns whether other replicas have all that this node stores of a partition, and will keep it.
fn has_other_copies(world: &World, id: PartitionId, node: NodeId) -> bool {
    let metadata = world.observer.metadata();
    let is_committed = world.observer.marks_of(id, node).is_some_and(|marks| marks.high_watermark == marks.end);
    is_committed && !metadata.allows_unclean_elections(id) && metadata.topic_name(id) != DOOMED
}

/// Damages up to `count` of the wanted blocks. Returns whether there was one.
pub fn damage_blocks(
    world: &mut World,
    node: NodeId,
    count: usize,
    random: &mut Random,
    is_wanted: impl Fn(&StoredBlock) -> bool,
) -> Checked<bool> {
    let mut blocks = Vec::new();
    for drive in 0..world.scenario.drive_count(node) {
        let stored = nvme_tools::stored_blocks(disk_of(world, node, drive).seen());
        blocks.extend(stored.map_err(|error| unreadable(node, &error))?.into_iter().map(|block| (drive, block)));
    }
    blocks.retain(|(_, it)| is_wanted(it) && it.partition.is_none_or(|id| has_other_copies(world, id, node)));
    world.machines[index_of(node)].expect_damage();
    let count = count.min(blocks.len());
    for _ in 0..count {
        let (drive, StoredBlock { block, kind, partition }) =
            blocks.swap_remove(random.below(blocks.len() as u64) as usize);
        let partition = partition.map(|id| world.observer.metadata().name(id));
        tracing::info!(node = node.0, drive, partition, "FAULT damages {block:?} of {kind:?}");
        garble(disk_of(world, node, drive), block, random.next_u64());
        world.observer.situations().count(&format!("damaged blocks of {kind:?}"));
    }
    Ok(count > 0)
}

pub fn is_in_log(block: &StoredBlock, id: PartitionId) -> bool {
    block.partition == Some(id) && block.kind != BlockKind::Checkpoint
}

/// Damages a block that a dead node has written since `before`, so that its next start finds suspect replicas.
pub fn damage_journal(
    world: &mut World,
    node: NodeId,
    drive: usize,
    before: &Medium,
    random: &mut Random,
) -> Checked<()> {
    let mut blocks = disk_of(world, node, drive).seen().changed_since(before);
    for _ in 0..JOURNAL_TRIES.min(blocks.len()) {
        let block = blocks.swap_remove(random.below(blocks.len() as u64) as usize);
        let pattern = random.next_u64();
        garble(disk_of(world, node, drive), block, pattern);
        let suspects = check(world, node, drive, CheckOptions { quick: true })?.suspects;
        if !suspects.is_empty() {
            tracing::info!(node = node.0, ?suspects, "FAULT damages {block:?} of the journal");
            world.machines[index_of(node)].expect_damage();
            world.observer.on_data_lost(node);
            world.observer.situations().raise("suspect replicas", suspects.len() as u64);
            break;
        }
        garble(disk_of(world, node, drive), block, pattern);
    }
    Ok(())
}

/// What `pollux check` would report as lost or in doubt.
pub fn remaining_damage(world: &World, node: NodeId) -> Checked<Option<String>> {
    let mut findings = Vec::new();
    for drive in 0..world.scenario.drive_count(node) {
        findings.extend(check(world, node, drive, CheckOptions { quick: false })?.findings);
    }
    let serious = findings.into_iter().find(|finding| finding.severity > Severity::Recoverable);
    Ok(serious.map(|finding| format!("node {node} has damage in {}: {}", finding.place, finding.text)))
}

//! The blocks that small commits take in the journal.

use crate::common::*;
use base::SortedSet;
use base::*;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::time::Duration;

const RECORDS: u32 = 1000;
const VALUE_BYTES: usize = 1024;
const PAUSE: Duration = Duration::from_micros(250);

/// Appends 4,000 records a second while another core writes 2 MiB a day. Returns the bytes of the ring for each byte of a
/// value, and the longest wait of a record.
fn journal_bytes(durability: Durability, wear_budget: Option<u64>) -> (f64, Duration) {
    let (random, mut now) = (&mut Random::from_seed(1), START);
    let disk = SimDisk::new(SimOptions::new((1 << 30) / BLOCK_SIZE as u64), Random::from_seed(1));
    format(&disk, 2, 0, random, &mut now);
    let mut options = options(2);
    options.store = StoreOptions { durability, wear_budget, ..options.store };
    let mut node = open(&disk, &options, random, &mut now);
    let slot = node.create(1, LogConfig::default());
    report_wear(&mut node.cores[1].store, 2 << 20);
    report_wear(node.store(), 0);
    node.settle();
    node.writes.clear();
    let bytes = batch(random, 1, VALUE_BYTES, START.wall);
    let began = node.now.monotonic;
    let mut longest = Duration::ZERO;
    loop {
        let log = node.cores[0].store.partition(slot);
        let (sent, durable) = (log.end().0 as u32, log.durable_end().0 as u32);
        if durable == RECORDS {
            break;
        }
        longest = longest.max(node.now.monotonic.since(began).saturating_sub(PAUSE * durable));
        if sent < RECORDS && began + PAUSE * sent <= node.now.monotonic {
            node.append(slot, &bytes, 0).expect("appended");
        }
        node.wakes_at = Some(node.now.monotonic + PAUSE / 5);
        node.turn();
    }
    let commits = node.writes.iter().filter(|(class, _)| *class == nvme_plan::Class::Commit);
    let blocks = Vec::from_iter(commits.flat_map(|(_, range)| range.start.0..range.end().0));
    // The page cache takes the repeated writes of a block.
    let count = if durability == Durability::Cache { SortedSet::from_iter(&blocks).len() } else { blocks.len() };
    let (disk, mut now) = node.kill();
    let node = open(&disk, &options, random, &mut now);
    let (core, slot) = node.find(partition(1)).expect("recovered");
    assert_eq!(node.cores[core].store.partition(slot).end(), Offset(RECORDS.into()));
    ((count * BLOCK_SIZE) as f64 / (RECORDS as usize * VALUE_BYTES) as f64, longest)
}

#[test]
fn cached_commits_share_blocks_and_do_not_wait() {
    let (bytes, longest) = journal_bytes(Durability::Cache, None);
    assert!(bytes < 1.25 && longest < Duration::from_millis(1), "{bytes} {longest:?}");
}

#[test]
fn flushed_commits_wait_for_more_records_only_above_the_budget_of_the_drive() {
    for budget in [None, Some(3 << 20)] {
        let (bytes, longest) = journal_bytes(Durability::Flush, budget);
        assert!(bytes > 1.5 && longest < Duration::from_millis(2), "{bytes} {longest:?}");
    }
    let (bytes, longest) = journal_bytes(Durability::Flush, Some(1 << 20));
    assert!(bytes < 1.35 && longest < Duration::from_millis(7), "{bytes} {longest:?}");
}

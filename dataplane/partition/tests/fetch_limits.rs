//! How many records a core answers with, and how little memory it takes for that.

use crate::common::*;
use base::*;
use handoff::*;
use nvme_device::sim::{FaultPlan, PerMillion};
use nvme_log::StoreOptions;

const P: fn(u128) -> PartitionId = partition;

/// A fetch of the partitions 1 to `count` from their start.
fn behind(node: &mut Node, count: u32, limit: u32) -> Fetch {
    let entry = |index| FetchEntry { index: EntryIndex(index), ..entry(P(u128::from(index) + 1), 0, limit) };
    node.fetch_command((0..count).map(entry).collect(), false)
}

fn answers(node: &mut Node, command: Fetch) -> Vec<FetchedRecords> {
    let request_id = command.request_id;
    node.send(Command::Fetch(command));
    let mut answers = node.fetched(request_id);
    answers.sort_by_key(|fetched| fetched.index);
    answers.into_iter().map(|fetched| fetched.result.expect("it is read")).collect()
}

fn ready_bytes(records: &FetchedRecords) -> usize {
    records.ready.iter().map(|piece| piece.len()).sum()
}

/// Gives each of the partitions 1 to `count` so many batches of 9 KB. Returns the bytes of each log.
fn fill(node: &mut Node, count: u128, batches: i64) -> Vec<u8> {
    let bytes = batch(1, 9000);
    for number in 1..=count {
        node.lead(P(number), 0, &[]);
        for offset in 0..batches {
            let acks = if offset % 50 == 49 { Acks::All } else { Acks::None };
            let request_id = node.produce_async(acks, P(number), bytes.clone());
            if acks == Acks::All {
                node.produced(request_id);
            }
        }
    }
    node.turns(200);
    (0..batches).flat_map(|offset| stamped(&bytes, offset, 0)).collect()
}

#[test]
fn records_beyond_the_ready_bytes_that_the_session_allows_are_named() {
    let mut node = Node::new(64, 23);
    let log = fill(&mut node, 3, 1);
    let command = Fetch { has_bytes: true, ready_max: 10_000, ..behind(&mut node, 3, 1 << 20) };
    let found = answers(&mut node, command);
    assert_eq!(found.iter().map(ready_bytes).collect::<Vec<_>>(), [log.len(), log.len(), 0]);
    for records in found {
        assert_eq!(records.first_batch as usize, log.len());
        assert!(node.whole(records, 1 << 20) == log);
    }
    // If an earlier part has records, a first batch that does not fit is left out.
    let command = Fetch { has_bytes: true, bytes_max: 100, ..behind(&mut node, 1, 1 << 20) };
    assert_eq!(answers(&mut node, command)[0].bytes, 0);
}

/// However much a client asks for, an answer has one window of bytes, and a limited number of ranges.
#[test]
fn a_backlog_on_the_device_is_named_in_a_limited_number_of_ranges() {
    let mut node = Node::with_store(96, 9, StoreOptions { index_cache: 1 << 20, ..tight() });
    let log = fill(&mut node, 6, 200);
    let command = Fetch { bytes_min: 40 << 20, ..behind(&mut node, 6, 40 << 20) };
    let ranges_max = command.ranges_max as usize;
    let found = answers(&mut node, command);
    assert!(found.iter().map(ready_bytes).sum::<usize>() <= limits::RESPONSE_WINDOW + 9100);
    assert!(found.iter().map(|records| records.rest.len()).sum::<usize>() <= ranges_max + 6);
    for records in found {
        assert!(node.whole(records, 1 << 20) == log);
    }
}

#[test]
fn a_fetch_reads_as_many_indexes_as_its_minimum_needs() {
    let mut node = tight_node(10);
    let log = fill(&mut node, 1, 800);
    let at_once = node.fetch(P(1), 0, 6 << 20).expect("it is read").bytes;
    assert!(at_once < 5 << 20, "without a minimum, {at_once} bytes end before an index that is not in memory");
    let command = Fetch { bytes_min: 6 << 20, ..behind(&mut node, 1, 6 << 20) };
    let records = answers(&mut node, command).remove(0);
    assert!(records.bytes >= 6 << 20);
    assert!(log.starts_with(&node.whole(records, 1 << 20)));
}

#[test]
fn an_index_that_cannot_be_read_ends_the_answer() {
    let mut node = Node::with_store(96, 11, StoreOptions { read_cache: 8 << 20, ..tight() });
    fill(&mut node, 1, 800);
    // This leaves the first indexes and the first records in memory.
    let cached = node.fetch(P(1), 0, 6 << 20).expect("it is read").bytes;
    node.disk.set_faults(FaultPlan { read_error: PerMillion::ALWAYS, ..FaultPlan::none() });
    let command = Fetch { bytes_min: 6 << 20, ..behind(&mut node, 1, 6 << 20) };
    assert_eq!(answers(&mut node, command)[0].bytes, cached);
    assert_eq!(node.partitions.pending(), 0);
}

//! Blobs and pages exist twice. One damaged copy costs no records, and `check` reports it.

use crate::common::damage::*;
use crate::common::*;
use crate::files::{file_of, lines, name_of};
use base::*;
use nvme_device::Medium;
use nvme_format::blob::PartitionBlob;
use nvme_format::pages::{StateList, StatePage};
use nvme_format::place::BlobPlace;
use nvme_log::LogConfig;
use pollux_nvme_tools::*;

/// More than one page holds.
const ABORTED: usize = 2200;

/// A stopped node whose partition 0 has lists in pages. Also returns the blob of that partition.
fn with_pages() -> (Medium, PartitionBlob) {
    let mut random = Random::from_seed(90);
    let mut node = open(&format(64, 2, &mut random), 1);
    let slot = node.create(0, partition(0), LogConfig { segment_bytes: 1000, ..LogConfig::default() });
    for number in 0..ABORTED as i32 {
        let at = node.now.wall;
        node.append(0, slot, &transactional(&mut random, 1, number * 2, at), 0).expect("appended");
        node.append(0, slot, &marker(1, false, at), 0).expect("appended");
    }
    node.settle();
    node.checkpoint();
    let medium = node.stop();
    let blob = blob_of(&medium, partition(0)).1;
    (medium, blob)
}

fn page_of(blob: &PartitionBlob, list: StateList) -> &StatePage {
    blob.pages.iter().find(|page| page.list == list).unwrap_or_else(|| panic!("no page of {list:?}"))
}

fn damaged<'a>(medium: &Medium, copies: impl IntoIterator<Item = &'a BlobPlace>) -> Medium {
    let mut damaged = medium.clone();
    copies.into_iter().for_each(|copy| flip_in(&mut damaged, copy));
    damaged
}

/// Checks that the damaged copy is the only finding, and that the newest checkpoint is used. Returns the opened node.
fn costs_nothing(medium: &Medium, copy: &BlobPlace, id: PartitionId) -> Node {
    let damaged = damaged(medium, [copy]);
    let (report, opened) = agreed(&damaged);
    assert_eq!(report.status, CheckStatus::Recoverable, "{report}");
    let [finding] = &report.findings[..] else { panic!("{report}") };
    assert!(finding.text.contains(&format!("({})", copy.blocks)), "{report}");
    assert_eq!(finding.partition, Some(id.to_string()));
    assert!(plan_repair(damaged, RepairOptions::default()).expect("a plan").report.losses.is_empty());
    opened.expect("it opens")
}

#[test]
fn one_damaged_copy_of_a_blob_costs_no_records() {
    let node = history(91, 2);
    let (state, medium) = (node.state(), node.stop());
    let copies = |id| copies_of(&medium, &roots(&medium, blob_of(&medium, id).0)[0], id);
    let id = (0..10).map(partition).find(|id| copies(*id).len() == 2).expect("a blob that did not change");
    for copy in copies(id) {
        assert_eq!(costs_nothing(&medium, &copy, id).state(), state);
    }
}

#[test]
fn one_damaged_copy_of_a_page_costs_no_records() {
    let (medium, blob) = with_pages();
    assert_eq!(checked(&medium).status, CheckStatus::Clean, "{}", checked(&medium));
    for list in [StateList::Segments, StateList::Aborted, StateList::History] {
        for copy in &page_of(&blob, list).place.copies {
            let state = costs_nothing(&medium, copy, blob.id).state();
            assert_eq!(state, [(blob.id, Offset(0), blob.end, None)]);
        }
    }
}

#[test]
fn a_page_without_an_intact_copy_is_reported() {
    let (medium, blob) = with_pages();
    let without = |list| damaged(&medium, &page_of(&blob, list).place.copies);
    let (report, _) = agreed(&without(StateList::Segments));
    assert_eq!((report.status, report.suspects.len()), (CheckStatus::Suspect, 1), "{report}");
    // An opening does not read these.
    for (list, name) in [(StateList::Aborted, "aborted transactions"), (StateList::History, "earlier states")] {
        let report = check_source(without(list), CheckOptions { quick: true }, &mut |_| {}).expect("checked");
        assert_eq!(report.status, CheckStatus::Damaged, "{report}");
        assert!(matches!(&report.findings[..], [finding] if finding.text.contains(name)), "{report}");
    }
}

/// Repairs a copy with `extents`.
fn repaired_copy(damaged: &Medium) -> (RepairReport, Medium) {
    let (plan, disk) =
        (plan_repair(damaged.clone(), RepairOptions { extents: true }).expect("a plan"), disk_of(damaged));
    let done = repair_device(&mut disk.open(), &mut passing_time(), &plan, nvme_format::Generation(99));
    (done.expect("repaired"), disk.seen())
}

#[test]
fn a_repair_replaces_pages_without_an_intact_copy() {
    let (medium, blob) = with_pages();
    let aborted = |medium: &Medium| {
        let lines = lines(&name_of(&file_of(medium)), "partitions").into_iter();
        lines.filter(|line| line.kind == "aborted").map(|line| line.to_json()).collect::<Vec<_>>()
    };
    let lost = [StateList::Aborted, StateList::History].map(|list| page_of(&blob, list));
    let mut damaged = damaged(&medium, lost.iter().flat_map(|page| &page.place.copies));
    let (done, after) = repaired_copy(&damaged);
    assert!(done.losses.is_empty() && done.left.is_empty(), "{done}");
    assert_eq!(done.to_string().matches("replaced without a loss").count(), 2, "{done}");
    let (report, opened) = agreed(&after);
    assert_eq!(report.status, CheckStatus::Clean, "{report}");
    assert!(aborted(&after) == aborted(&medium));
    // This cut lies in a transaction that the lost part of the history was about.
    let mut node = opened.expect("it opens");
    let ((core, slot), now) = (node.find(blob.id), node.now);
    node.stores[core].truncate(now, slot, Offset(32)).expect("it is in the log");
    node.turns(5000);
    let log = node.stores[core].partition(slot);
    assert_eq!(log.end(), Offset(32));
    assert_eq!(log.producers().get(ProducerId(1)).and_then(|state| state.transaction), Some(Offset(30)));

    flip(&mut damaged, blob.extents[0].blocks.start().0, 100);
    let (done, _) = repaired_copy(&damaged);
    assert!(
        matches!(&done.left[..], [left] if left.contains("aborted transactions")),
        "a marker may be missing: {done}"
    );
}

#[test]
fn a_dump_has_the_aborted_transactions_of_pages() {
    let (medium, blob) = with_pages();
    let copies = &page_of(&blob, StateList::Aborted).place.copies;
    let dumped = |copies: &[BlobPlace]| lines(&name_of(&file_of(&damaged(&medium, copies))), "partitions");
    let aborted = dumped(&copies[..1]).into_iter().filter(|line| line.kind == "aborted");
    let markers = (0..ABORTED as i64).map(|number| Some(number * 3 + 2));
    assert!(aborted.map(|line| line.to_json()["last"].as_i64()).eq(markers));
    assert_eq!(dumped(copies).iter().filter(|line| line.kind == "fault").count(), 1);
}

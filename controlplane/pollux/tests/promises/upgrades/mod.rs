//! Opens the data directory of every released media format, and compares all that it holds. Also writes such
//! directories (`tests/golden/README.md`).

mod contents;
mod filling;
mod full;
mod group_features;
mod newer_format;
mod paged;
mod requests;
mod workload;

use super::executable::{Executable, LAYOUTS, store_folder};
use super::stored::{Ending, FurtherEntries, StoredDirectory, copy_of};
use crate::common::records::one_record;
use crate::common::{Running, until};
use batch::Batches;
use nvme_format::superblock::MEDIA_FORMAT;
use requests::{READ_UNCOMMITTED, fetch, init_producer, produce};
use std::path::Path;
use workload::{IDEMPOTENT, OPEN, TIERING_FROM, TRANSACTIONS_FROM, Workload};

/// The first media format in which commits share blocks.
const SHARED_BLOCKS_FROM: u32 = 6;
const RAISED: &str = "raised the media format";

/// Returns all that a node holds, after its open transaction has ended.
fn settled_contents(node: &Running, format: u32) -> Vec<String> {
    let mut client = node.client();
    if format >= TRANSACTIONS_FROM {
        contents::abort_open_transaction(&mut client);
    }
    contents::contents(&mut client, format)
}

fn assert_same(found: &[String], expected: &[String]) {
    let missing: Vec<_> = expected.iter().filter(|line| !found.contains(line)).collect();
    let added: Vec<_> = found.iter().filter(|line| !expected.contains(line)).collect();
    assert!(found == expected, "missing: {missing:#?}\nnot expected: {added:#?}");
}

/// Checks that the node knows the idempotent producer, and that it appends after the stored records.
fn assert_work_goes_on(node: &Running) {
    let mut client = node.client();
    let end = fetch(&mut client, IDEMPOTENT, 0, 0, READ_UNCOMMITTED).high_watermark;
    let stored = fetch(&mut client, IDEMPOTENT, 0, end - 1, READ_UNCOMMITTED).records.expect("records");
    let last = Batches::new(&stored).last().expect("a batch").expect("a whole batch");
    let mut again = last.bytes().to_vec();
    batch::stamp_offset(&mut again, base::Offset::ZERO, base::LeaderEpoch(-1));
    assert_eq!(produce(&mut client, IDEMPOTENT, 0, &again, None), last.base_offset().0, "a repeated batch");
    assert_eq!(produce(&mut client, IDEMPOTENT, 0, &one_record(b"new"), None), end);
    assert!(init_producer(&mut client, None).producer_id > last.producer().expect("a producer").id.0);
}

/// Two cores have written each stored directory. A list in `log.dirs` changes nothing but a warning.
fn assert_opens_whole(stored: StoredDirectory, cores: usize) {
    let (pollux, data) = (Executable::current(), stored.unpack());
    let path = data.path().to_str().expect("text");
    let dumped = pollux.run(&["dump", path, "superblock"]).out;
    assert!(dumped.contains(&format!(" media_format={}\n", stored.format)), "{stored:?}: {dumped}");
    let checked = pollux.run(&["check", path]);
    assert_eq!(checked.code, i32::from(stored.ending == Ending::Killed), "{stored:?}: {}", checked.out);

    let further = FurtherEntries::new();
    let identity = || std::fs::read(data.path().join("controlplane/meta.properties")).expect("read");
    let before = identity();
    let mut node = pollux.spawn(&["start", &further.option(data.path())], data.path(), cores).ready();
    assert_same(&settled_contents(&node, stored.format), &stored.expected());
    assert_work_goes_on(&node);
    node.stop();
    assert!(further.are_untouched() && identity() == before && node.log().contains("`pollux drive add`"));
    let (log, is_older) = (node.log(), stored.format < MEDIA_FORMAT);
    let warning = format!("{RAISED} of the namespace from {} to {MEDIA_FORMAT}; there is no way back", stored.format);
    assert_eq!(log.contains(&warning), is_older, "{log}");
    assert_eq!(log.contains(RAISED), is_older, "{log}");
    let checked = pollux.run(&["check", path]);
    assert_eq!(checked.code, 0, "{stored:?}: {}", checked.out);
}

#[test]
fn every_format_opens_whole_after_a_clean_stop() {
    (1..=MEDIA_FORMAT).for_each(|format| assert_opens_whole(StoredDirectory { format, ending: Ending::Stopped }, 1));
}

#[test]
fn every_format_opens_whole_after_a_kill() {
    (1..=MEDIA_FORMAT).for_each(|format| assert_opens_whole(StoredDirectory { format, ending: Ending::Killed }, 1));
}

#[test]
fn every_format_opens_whole_with_more_cores() {
    (1..=MEDIA_FORMAT).for_each(|format| assert_opens_whole(StoredDirectory { format, ending: Ending::Killed }, 3));
}

#[test]
fn the_oldest_and_the_newest_format_open_whole_beside_added_drives() {
    for stored in [1, MEDIA_FORMAT].map(|format| StoredDirectory { format, ending: Ending::Killed }) {
        let (pollux, data, further) = (Executable::current(), stored.unpack(), FurtherEntries::new());
        let log_dirs = further.option(data.path());
        let added = pollux.run(&["drive", "add", &log_dirs, "--set=size=64MiB", "--set=lane_ring=4MiB"]);
        assert!(added.out.contains("has 3 drives"), "{}", added.log);
        let mut node = pollux.spawn(&["start", &log_dirs], data.path(), 1).ready();
        assert_same(&settled_contents(&node, stored.format), &stored.expected());
        assert_work_goes_on(&node);
        node.stop();
    }
}

#[test]
fn a_tool_that_raises_the_format_says_so() {
    let (pollux, data) = (Executable::current(), StoredDirectory { format: 1, ending: Ending::Stopped }.unpack());
    let (path, segment) = (data.path().to_str().expect("text"), data.path().join("segment"));
    let segment = segment.to_str().expect("text");
    let exported = pollux.run(&["export", path, "plain-0", segment]);
    assert!(exported.code == 0 && !exported.log.contains(RAISED), "{}", exported.log);
    let imported = pollux.run(&["import", path, "late-1", segment]);
    assert!(imported.code == 0 && imported.log.contains(RAISED), "{}", imported.log);
}

#[test]
fn an_export_says_that_it_lacks_the_remote_records() {
    let data = StoredDirectory { format: TIERING_FROM, ending: Ending::Killed }.unpack();
    let segment = data.path().join("segment");
    let exported = Executable::current().run(&[Path::new("export"), data.path(), Path::new("tiered-0"), &segment]);
    assert!(exported.code == 0 && exported.log.contains("only in the object store"), "{}", exported.log);
    assert_eq!(Batches::new(&std::fs::read(segment).expect("exported")).count(), 1);
}

/// Lets a release write a data directory. Returns what that release reads from it.
fn write_directory(
    release: &Executable,
    data: &Path,
    StoredDirectory { format, ending }: StoredDirectory,
    aborts: usize,
) -> Vec<String> {
    let cores = std::thread::available_parallelism().map_or(1, |cpus| cpus.get().min(2));
    if format >= TIERING_FROM {
        std::fs::create_dir(store_folder(data, LAYOUTS[usize::from(ending == Ending::Killed)])).expect("created");
    }
    let mut node = release.start(data, cores);
    Workload::first_run(&node, format, aborts);
    node.stop();
    // Only cached commits share blocks.
    let durability = if format >= SHARED_BLOCKS_FROM { &["durability=cache"][..] } else { &[] };
    let mut node = release.clone().with(durability).start(data, cores);
    Workload::second_run(&node, format);
    let has_setting = |lines: &Vec<String>| lines.iter().any(|line| line.starts_with("setting of 1:"));
    let before =
        until("the broker's setting", || Some(contents::contents(&mut node.client(), format)).filter(has_setting));
    ending.end(&mut node);
    // The release reads a copy, to show what the end of the open transaction changes. It may change nothing else.
    let copy = copy_of(data);
    let mut node = release.start(copy.path(), 1);
    let after = settled_contents(&node, format);
    assert_work_goes_on(&node);
    node.stop();
    let changing = ["partition", "transaction", "marker", "aborted"].map(|kind| format!("{kind} {OPEN}"));
    let stays = |line: &&String| !changing.iter().any(|start| line.starts_with(start));
    let [kept, written] = [&after, &before].map(|lines| lines.iter().filter(stays).cloned().collect::<Vec<_>>());
    assert_same(&kept, &written);
    after
}

/// Without the two variables, this executable writes a directory, and nothing is stored.
#[test]
fn a_release_reads_the_directory_that_it_has_written() {
    let Some(release) = std::env::var_os("GOLDEN_EXECUTABLE") else {
        let (data, stored) =
            (tempfile::tempdir().expect("a folder"), StoredDirectory { format: MEDIA_FORMAT, ending: Ending::Killed });
        write_directory(&Executable::current(), data.path(), stored, paged::ABORTS_FOR_A_TRIAL);
        return;
    };
    let format = std::env::var("GOLDEN_FORMAT").ok().and_then(|text| text.parse().ok());
    let format = format.expect("GOLDEN_FORMAT is the media format of GOLDEN_EXECUTABLE");
    let both = [Ending::Stopped, Ending::Killed].map(|ending| StoredDirectory { format, ending });
    assert!(!both.iter().all(StoredDirectory::exists), "they exist, and the directory of a release is never replaced");
    for stored in both.into_iter().filter(|stored| !stored.exists()) {
        let data = tempfile::tempdir().expect("a folder");
        let expected = write_directory(&Executable::at(&release), data.path(), stored, paged::ABORTS_FOR_A_PAGE);
        stored.store(data.path(), &expected);
    }
}

//! A completely full namespace of each media format opens with every record, with any number of cores. Also writes such
//! directories (`tests/golden/README.md`).

use super::assert_same;
use super::contents::{partitions, summary};
use super::filling::{BULK, EMPTY, SMALL_NODE, batch_of, commits, fill, fill_completely, takers, write_state};
use crate::common::{Running, until};
use crate::promises::executable::Executable;
use crate::promises::stored::{Ending, StoredDirectory, copy_of};
use base::BLOCK_SIZE;
use harness::topics::{change_setting, delete_topic, prepare_topic};
use nvme_format::superblock::MEDIA_FORMAT;
use serde_json::Value;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use tempfile::TempDir;

/// A full directory, and what a client reads from it.
struct FullDirectory {
    data: TempDir,
    expected: Vec<String>,
}

impl FullDirectory {
    fn stored(format: u32, ending: Ending) -> FullDirectory {
        let stored = StoredDirectory { format, ending };
        FullDirectory { data: stored.unpack(), expected: stored.expected() }
    }

    /// Lets a release fill a namespace on two cores.
    fn write(release: Executable, format: u32, ending: Ending) -> FullDirectory {
        let data = tempfile::tempdir().expect("a folder");
        let mut node = release.with(&SMALL_NODE).start(data.path(), 2);
        write_state(&node, format);
        fill_completely(&node);
        let expected = summary(&mut node.client());
        ending.end(&mut node);
        FullDirectory { data, expected }
    }

    fn start(&self, cores: usize) -> Running {
        let node = Executable::current().with(&SMALL_NODE).start(self.data.path(), cores);
        assert_same(&summary(&mut node.client()), &self.expected);
        node
    }

    /// The first run takes what space the start has gained, and is killed. The second one makes room.
    fn assert_opens_twice(mut self, [first, second]: [usize; 2], make_room: fn(&Running)) {
        let mut node = self.start(first);
        fill(&node);
        self.expected = summary(&mut node.client());
        node.kill();
        let mut node = self.start(second);
        make_room(&node);
        assert_takes_writes(&node);
        node.stop();
        assert_tool(self.data.path(), &["check"], 0);
    }
}

fn delete_bulk(node: &Running) {
    delete_topic(node.address(), BULK).expect("deleted");
}

fn expire_bulk(node: &Running) {
    change_setting(node.address(), BULK, "retention.ms", "1").expect("changed");
}

fn assert_takes_writes(node: &Running) {
    let (mut client, batch) = (node.client(), batch_of(20_000).build());
    let mut waiting = partitions(&mut client);
    waiting.retain(|(topic, _)| topic != BULK && topic != EMPTY);
    until("room for a batch in each partition", || {
        let served = takers(&mut client, &waiting, &batch);
        waiting.retain(|partition| !served.contains(partition));
        waiting.is_empty().then_some(())
    });
    until("room for offsets", || commits(&mut client, "after").then_some(()));
}

/// Returns the output and the log of the tool.
fn assert_tool(data: &Path, words: &[&str], code: i32) -> String {
    let outcome = Executable::current().run(&[&[words[0], data.to_str().expect("text")], &words[1..]].concat());
    let text = outcome.out + &outcome.log;
    assert_eq!(outcome.code, code, "{words:?}: {text}");
    text
}

#[test]
fn every_older_format_opens_full_with_more_cores_after_a_kill() {
    for format in 1..MEDIA_FORMAT {
        FullDirectory::stored(format, Ending::FullKilled).assert_opens_twice([16, 1], delete_bulk);
    }
}

#[test]
fn every_older_format_opens_full_with_fewer_cores_after_a_clean_stop() {
    for format in 1..MEDIA_FORMAT {
        FullDirectory::stored(format, Ending::FullStopped).assert_opens_twice([1, 16], expire_bulk);
    }
}

/// Without the two variables, this executable fills a directory, and nothing is stored.
#[test]
fn a_release_fills_a_namespace() {
    let Some(release) = std::env::var_os("GOLDEN_EXECUTABLE") else {
        let full = FullDirectory::write(Executable::current(), MEDIA_FORMAT, Ending::FullKilled);
        let copy = FullDirectory { data: copy_of(full.data.path()), expected: full.expected.clone() };
        copy.assert_opens_twice([1, 2], expire_bulk);
        return full.assert_opens_twice([16, 2], delete_bulk);
    };
    let format = std::env::var("GOLDEN_FORMAT").ok().and_then(|text| text.parse().ok());
    let format = format.expect("GOLDEN_FORMAT is the media format of GOLDEN_EXECUTABLE");
    for ending in [Ending::FullStopped, Ending::FullKilled] {
        let stored = StoredDirectory { format, ending };
        assert!(!stored.exists(), "{stored:?} exists, and the directory of a release is never replaced");
        let full = FullDirectory::write(Executable::at(&release), format, ending);
        stored.store(full.data.path(), &full.expected);
    }
}

/// Overwrites the first block of a partition's first extent.
fn damage_first_block(data: &Path, partition: &str) {
    let lines = assert_tool(data, &["dump", "partitions", "--json"], 0);
    let (topic, index) = partition.rsplit_once('-').expect("a partition");
    let is_first = |line: &Value| {
        let is_of_index = line["partition"].as_str().is_some_and(|id| id.ends_with(&format!("-{index}")));
        line["kind"] == "extent" && line["topic"] == topic && is_of_index
    };
    let extent = lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).find(is_first).expect("an extent");
    let position = extent["block"].as_u64().unwrap_or_else(|| panic!("{extent}")) * BLOCK_SIZE as u64;
    let namespace = File::options().write(true).open(data.join("namespace")).expect("opened");
    namespace.write_all_at(&[0x5A; BLOCK_SIZE], position).expect("written");
}

/// The tools open a namespace with one core.
#[test]
fn the_tools_work_on_a_full_namespace_that_ran_with_several_cores() {
    // Unlike later ones, the directory of format 3 has room for a new partition after its upgrade.
    let mut full = FullDirectory::stored(3, Ending::FullKilled);
    let data = full.data.path().to_owned();
    let mut node = full.start(4);
    prepare_topic(node.address(), EMPTY, 1, &[("retention.ms", "-1")]).expect("created");
    fill(&node);
    full.expected = summary(&mut node.client());
    node.kill();

    let segment = data.join("segment").to_str().expect("text").to_owned();
    assert_tool(&data, &["export", "bulk-0", &segment], 0);
    let refusal = assert_tool(&data, &["import", "empty-0", &segment], 4);
    assert!(refusal.contains("nothing was imported") && refusal.contains("full"), "{refusal}");
    damage_first_block(&data, "wide-0");
    let repaired = assert_tool(&data, &["repair", "--extents", "--accept-loss"], 0);
    assert!(repaired.contains("records with offsets 0 to ") && !repaired.contains("no space"), "{repaired}");
    assert_tool(&data, &["check"], 0);

    let mut node = Executable::current().with(&SMALL_NODE).start(&data, 4);
    let changed: Vec<String> =
        summary(&mut node.client()).into_iter().filter(|it| !full.expected.contains(it)).collect();
    assert!(matches!(&changed[..], [line] if line.starts_with("partition wide-0 ")), "{changed:?}");
    delete_bulk(&node);
    assert_takes_writes(&node);
    node.stop();
    assert_tool(&data, &["import", "empty-0", &segment], 0);
}

/// The journal of this namespace has four rings, however many CPUs the host has.
#[test]
fn a_namespace_starts_with_more_cores_than_it_was_formatted_for() {
    let (pollux, data) = (Executable::current(), tempfile::tempdir().expect("a folder"));
    let mut node = pollux.start(data.path(), 2);
    write_state(&node, MEDIA_FORMAT);
    let expected = summary(&mut node.client());
    node.kill();
    assert!(assert_tool(data.path(), &["dump", "superblock"], 0).contains(" cores=2 "));
    let mut node = pollux.start(data.path(), 16);
    assert_same(&summary(&mut node.client()), &expected);
    assert_takes_writes(&node);
    node.stop();
    assert!(assert_tool(data.path(), &["dump", "superblock"], 0).contains(" cores=16 "));
    assert_tool(data.path(), &["check"], 0);
}

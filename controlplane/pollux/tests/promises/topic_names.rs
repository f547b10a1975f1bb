//! The tools of a stopped node know each topic by its name, also one that was created just before a crash.

use super::executable::Executable;
use crate::common::records::one_record;
use crate::common::until;
use harness::topics::{delete_topic, prepare_topic};
use perf::client::produce_request;
use perf::loads::produce::{PRODUCE_VERSION, check_produced};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The topics `old` and `reused` are in the saved view. Just before the kill, `reused` gets another id, and `young` is
/// created. Each topic has as many records as its name has letters.
fn killed_directory(pollux: &Executable) -> TempDir {
    let data = tempfile::tempdir().expect("a folder");
    let mut node = pollux.start(data.path(), 1);
    for topic in ["old", "reused"] {
        prepare_topic(node.address(), topic, 2, &[]).expect("created");
    }
    // With this one, the metadata log gets a snapshot.
    prepare_topic(node.address(), "wide", 40, &[]).expect("created");
    until("a snapshot", || latest_snapshot(data.path()));
    node.stop();
    let mut node = pollux.start(data.path(), 1);
    delete_topic(node.address(), "reused").expect("deleted");
    for topic in ["old", "reused", "young"] {
        prepare_topic(node.address(), topic, 2, &[]).expect("it is there");
        for _ in 0..topic.len() {
            let request = produce_request(topic, 0, one_record(b"value").into(), -1, crate::common::PATIENCE);
            check_produced(&node.client().call(PRODUCE_VERSION, &request).expect("answered")).expect("stored");
        }
    }
    node.kill();
    data
}

/// The number of batches that `pollux dump` shows in the first partition of a topic, and what the tool has logged.
fn batches(pollux: &Executable, data: &Path, topic: &str) -> (usize, String) {
    let dumped = pollux.run(&["dump", data.to_str().expect("text"), &format!("{topic}-0"), "--json"]);
    assert_eq!(dumped.code, 0, "{}", dumped.log);
    let is_batch =
        |line: &&str| line.contains("\"kind\":\"batch\"") && line.contains(&format!("\"topic\":\"{topic}\""));
    (dumped.out.lines().filter(is_batch).count(), dumped.log)
}

fn metadata_files(data: &Path, extension: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(data.join("controlplane/__cluster_metadata-0")).expect("a folder");
    let paths = files.map(|file| file.expect("an entry").path());
    let mut paths: Vec<PathBuf> = paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect();
    paths.sort();
    paths
}

/// The snapshot at offset 0 does not count, because it has no topics.
fn latest_snapshot(data: &Path) -> Option<PathBuf> {
    metadata_files(data, "checkpoint")
        .pop()
        .filter(|path| !path.ends_with("00000000000000000000-0000000000.checkpoint"))
}

#[test]
fn names_come_from_the_metadata_log_and_else_from_the_saved_view() {
    let pollux = Executable::current();
    let folder = killed_directory(&pollux);
    let (data, path) = (folder.path(), folder.path().to_str().expect("text"));
    let newest_segment = metadata_files(data, "log").pop().expect("a segment");
    let mut segment = fs::File::options().append(true).open(&newest_segment).expect("opened");
    segment.write_all(b"the start of a batch").expect("written");
    let torn = fs::read(&newest_segment).expect("read");
    for topic in ["old", "reused", "young"] {
        assert_eq!(batches(&pollux, data, topic), (topic.len(), String::new()), "{topic}");
    }
    let file = format!("{path}/segment");
    for words in [["export", path, "young-0", &file], ["import", path, "young-1", &file]] {
        let outcome = pollux.run(&words);
        assert!(outcome.code == 0 && outcome.out.contains("\"topic\":\"young\""), "{}", outcome.log);
    }
    assert!(fs::read(&newest_segment).expect("read") == torn, "the tools do not change the metadata log");

    assert_eq!(batches(&pollux, &data.join("namespace"), "old"), (3, String::new()));
    fs::write(latest_snapshot(data).expect("a snapshot of the state"), "damaged").expect("written");
    let (count, log) = batches(&pollux, data, "old");
    assert!(count == 3 && log.contains("the names of topics come from the namespace"), "{log}");
}

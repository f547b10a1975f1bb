//! A node with tiered storage, and the files of stores.

use crate::common::{PATIENCE, Running, until};
use crate::promises::stored::golden_folder;
use client::{ClientConfig, Cluster, Properties};
use harness::process::{self, FinishedProcess};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

pub struct TieredNode {
    running: Running,
    /// Commands run here. The store is `store`.
    folder: TempDir,
}

impl TieredNode {
    pub fn start(layout: &str) -> TieredNode {
        TieredNode::start_with(layout, &[])
    }

    pub fn start_with(layout: &str, more: &[&str]) -> TieredNode {
        let folder = tempfile::tempdir().unwrap();
        let store = format!("tier.store={}", folder.path().join("store").display());
        let settings = [
            &store,
            &format!("tier.layout={layout}"),
            "remote.log.storage.system.enable=true",
            "rlmm.config.remote.log.metadata.topic.num.partitions=3",
            "remote.log.manager.task.interval.ms=50",
            "log.retention.check.interval.ms=50",
            "log.initial.task.delay.ms=0",
        ];
        let settings = [&settings[..], more].concat();
        fs::write(folder.path().join("server.properties"), settings.join("\n")).unwrap();
        let node = TieredNode { running: Running::start(&folder.path().join("data"), &settings).ready(), folder };
        until("the topic of the metadata", || node.run("tier check", "").success.then_some(()));
        node
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn cluster(&self) -> Cluster {
        let properties = Properties::read(None, &[format!("bootstrap.servers={}", self.running.address())]).unwrap();
        Cluster::connect(&ClientConfig::new(properties).unwrap()).unwrap()
    }

    pub fn run(&self, line: &str, input: &str) -> FinishedProcess {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.args(line.split_whitespace()).current_dir(self.folder.path());
        command.env_clear().env("POLLUX_BOOTSTRAP_SERVER", self.running.address().to_string());
        if line.starts_with("tier") {
            command.args(["--config", "server.properties"]);
        }
        process::run(command, line, input.as_bytes(), PATIENCE).unwrap()
    }

    #[track_caller]
    pub fn text(&self, line: &str) -> String {
        let finished = self.run(line, "");
        assert!(finished.success, "{line}: {finished:?}");
        finished.out
    }

    #[track_caller]
    pub fn json(&self, line: &str, code: i32) -> Value {
        let finished = self.run(&format!("{line} --json"), "");
        assert_eq!(finished.code, Some(code), "{line}: {finished:?}");
        serde_json::from_str(&finished.out).unwrap_or_else(|_| panic!("{line}: {finished:?}"))
    }

    #[track_caller]
    pub fn refuses(&self, line: &str, code: i32, words: &str) {
        let finished = self.run(line, "a record\n");
        assert!(finished.code == Some(code) && finished.err.contains(words), "{line}: {finished:?}");
    }

    /// Copies Kafka's segments of the topic `txn` (tests/golden/README.md) into a folder.
    pub fn add_sample(&self, name: &str) {
        let sample = golden_folder().join("tier/kafka");
        for file in files(&sample) {
            copy(&file, &self.path(name).join(file.strip_prefix(&sample).unwrap()));
        }
    }

    /// The object of the segment with this base offset.
    #[track_caller]
    pub fn object(&self, folder: &str, base: i64, suffix: &str) -> PathBuf {
        let is_it = |name: &str| name.starts_with(&format!("{base:020}-")) && name.ends_with(&format!(".{suffix}"));
        files(&self.path(folder)).into_iter().find(|file| is_it(&file.file_name().unwrap().to_string_lossy())).unwrap()
    }
}

/// Sorted, from all levels.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect();
    found.sort();
    found
}

pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to.parent().unwrap()).unwrap();
    fs::copy(from, to).unwrap();
}

/// A second call repairs the file.
pub fn flip_last_byte(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(file, bytes).unwrap();
}

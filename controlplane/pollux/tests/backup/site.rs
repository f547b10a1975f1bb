//! A node, and the commands that work on it.

use crate::common::{PATIENCE, Running};
use client::records::{Reader, ReaderOptions, Record};
use client::{ClientConfig, Cluster, OffsetSpec, Properties, TopicPartition, partition_offsets};
use harness::process::{self, FinishedProcess};
use serde_json::Value;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

pub struct Site {
    pub running: Running,
    /// Commands run here, so the sites of a test find the same `store`.
    pub folder: PathBuf,
    settings: Vec<String>,
    data: TempDir,
}

/// What a consumer of committed records sees in a partition.
#[derive(Debug, PartialEq, Eq)]
pub struct Content {
    pub offsets: Range<i64>,
    pub records: Vec<Record>,
}

impl Site {
    pub fn start(folder: &Path, settings: &[&str]) -> Site {
        let data = tempfile::tempdir().unwrap();
        let few = [
            "offsets.topic.num.partitions=2",
            "transaction.state.log.num.partitions=2",
            "share.coordinator.state.topic.num.partitions=2",
        ];
        let quick = ["log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=50"];
        let settings = [&few, &quick, settings].concat();
        let running = Running::start(data.path(), &settings).ready();
        Site { running, folder: folder.to_owned(), settings: settings.iter().map(|it| it.to_string()).collect(), data }
    }

    pub fn data(&self) -> &Path {
        self.data.path()
    }

    /// Starts the ended node again, at the same address.
    pub fn start_again(&mut self) {
        self.start_with(|_| true);
    }

    /// As `start_again`, but only with the chosen settings.
    pub fn start_with(&mut self, is_chosen: fn(&&str) -> bool) {
        let settings: Vec<&str> = self.settings.iter().map(String::as_str).filter(is_chosen).collect();
        self.running = Running::start_on(self.data.path(), self.running.port, self.running.metrics, &settings).ready();
    }

    pub fn cluster(&self) -> Cluster {
        let properties = Properties::read(None, &[format!("bootstrap.servers={}", self.running.address())]).unwrap();
        Cluster::connect(&ClientConfig::new(properties).unwrap()).unwrap()
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
        command.args(line.split_whitespace()).current_dir(&self.folder);
        command.env_clear().env("POLLUX_BOOTSTRAP_SERVER", self.running.address().to_string());
        command
    }

    pub fn run(&self, line: &str, input: &str) -> FinishedProcess {
        process::run(self.command(line), line, input.as_bytes(), PATIENCE).unwrap()
    }

    #[track_caller]
    pub fn text(&self, line: &str) -> String {
        let finished = self.run(line, "");
        assert!(finished.success, "{line}: {finished:?}");
        finished.out
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{line} --json"))).unwrap()
    }

    #[track_caller]
    pub fn refuses(&self, line: &str, code: i32, words: &str) {
        let finished = self.run(line, "");
        let has_words = finished.err.contains(words) || finished.out.contains(words);
        assert!(finished.code == Some(code) && has_words, "{line}: {finished:?}");
    }

    /// Sends each number as a record.
    #[track_caller]
    pub fn produce(&self, topic_and_options: &str, numbers: Range<u32>) {
        let lines: String = numbers.map(|number| format!("{number:0100}\n")).collect();
        let finished = self.run(&format!("produce {topic_and_options}"), &lines);
        assert!(finished.success, "{finished:?}");
    }

    /// Each partition of a topic. The records have no topic, so that those of two topics can be compared.
    pub fn content(&self, topic: &str) -> Vec<Content> {
        self.read(topic, true)
    }

    pub fn read(&self, topic: &str, read_committed: bool) -> Vec<Content> {
        let cluster = &mut self.cluster();
        let partitions = cluster.topic(topic).unwrap().topic_partitions();
        let end = if read_committed { OffsetSpec::StableEnd } else { OffsetSpec::End };
        let [starts, ends] = [OffsetSpec::Start, end].map(|it| partition_offsets(cluster, &partitions, it).unwrap());
        let content = |partition: &TopicPartition| {
            let offsets = starts[partition]..ends[partition];
            let mut reader = Reader::new(ReaderOptions { read_committed, ..Default::default() });
            reader.assign(topic, partition.partition, offsets.start, Some(offsets.end));
            let mut records = Vec::new();
            crate::common::until("the end of the partition", || {
                reader.fetch(cluster, Duration::from_millis(100)).unwrap();
                records
                    .extend(std::iter::from_fn(|| reader.take().unwrap()).map(|it| Record { topic: "".into(), ..it }));
                reader.is_done().then_some(())
            });
            Content { offsets, records }
        };
        partitions.iter().map(content).collect()
    }

    /// The topic, partition and offset of each offset of a group.
    pub fn offsets(&self, group: &str) -> Vec<(String, i32, i64)> {
        let offsets = admin_client::group_details(&mut self.cluster(), group).unwrap().offsets.into_iter();
        offsets.filter_map(|it| Some((it.topic, it.partition, it.offset?))).collect()
    }
}

/// The kinds of the findings of a restore point.
pub fn kinds(point: &Value) -> Vec<&str> {
    point["findings"].as_array().unwrap().iter().map(|finding| finding["kind"].as_str().unwrap()).collect()
}

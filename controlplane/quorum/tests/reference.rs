//! Exchanges files with Apache Kafka. Its tools and its broker read files that Pollux wrote, and Pollux reads those of
//! the broker. The tests need Java and KAFKA_LIBS, the folder of Apache Kafka's jars. The metadata shell also needs
//! KAFKA_SHELL_LIBS.

use crate::common;

use base::{LeaderEpoch, NodeId, Now, Offset, Random, Uuid};
use bytes::{BufMut, Bytes, BytesMut};
use common::{Model, at};
use harness::NodeProcess;
use harness::cluster::Product;
use harness::java::quick_options;
use pollux_quorum::MetadataDirectory;
use pollux_quorum::{
    Config, DirectoryReader, DiskJob, FileName, Folder, KRaftVersionRange, MetaProperties, Quorum, QuorumEvent,
    QuorumFormatOptions, QuorumOutputs, ReplicaKey, StateFile, StateName, Voter, VoterEndpoint, VoterSet,
    format_directory, read_meta,
};
use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use wire::Message;
use wire::messages::{FeatureLevelRecord, NoOpRecord};

const TOPICS: usize = 3;

fn libs() -> Option<String> {
    let libs = std::env::var("KAFKA_LIBS").ok().filter(|libs| !libs.is_empty());
    if libs.is_none() {
        println!("skipped: KAFKA_LIBS names no folder of Apache Kafka's jars");
    }
    libs.map(|libs| format!("{libs}/*"))
}

/// Runs a tool of Kafka, and returns its output. An error means that the tool has not started, or not ended in time.
fn java_within(patience: Duration, libs: &str, class: &str, args: &[&str]) -> harness::Result<String> {
    let mut command = Command::new("java");
    command.args(quick_options()).args(["-cp", libs, class]).args(args);
    let finished = harness::process::run(command, class, b"", patience)?;
    assert!(finished.success, "{class} {args:?}: {}{}", finished.out, finished.err);
    Ok(finished.out)
}

fn java(libs: &str, class: &str, args: &[&str]) -> String {
    java_within(Duration::from_secs(180), libs, class, args).unwrap()
}

fn dump(libs: &str, file: &Path) -> String {
    let file = file.to_str().unwrap();
    let args = ["--cluster-metadata-decoder", "--files", file];
    java(libs, "org.apache.kafka.tools.DumpLogSegments", &args)
}

fn free_port() -> u16 {
    harness::free_ports(1).unwrap()[0]
}

/// Encodes a metadata record: frame version 1, api key, version, body.
fn framed(api_key: u8, version: u8, body: Bytes) -> Bytes {
    let mut out = BytesMut::new();
    out.put_slice(&[1, api_key, version]);
    out.put_slice(&body);
    out.freeze()
}

fn feature(name: &str, level: i16) -> Bytes {
    let record = FeatureLevelRecord { name: name.into(), feature_level: level, ..Default::default() };
    framed(12, 0, record.to_bytes(0).unwrap())
}

fn no_op() -> Bytes {
    framed(20, 0, NoOpRecord::default().to_bytes(0).unwrap())
}

fn features() -> Vec<Bytes> {
    vec![feature("metadata.version", 33), feature("eligible.leader.replicas.version", 1)]
}

/// A quorum with a real directory, on one thread.
struct Node {
    files: MetadataDirectory,
    quorum: Quorum,
    jobs: VecDeque<DiskJob>,
    model: Model,
}

impl Node {
    fn load(path: &Path, controller_port: u16) -> Node {
        let files = MetadataDirectory::open(path).unwrap();
        let meta = read_meta(&files).unwrap().expect("formatted");
        let local = ReplicaKey { id: meta.node_id, directory: Some(meta.directory_id) };
        let mut config = Config::voter(&meta.cluster_id, local, vec![controller(controller_port)]);
        config.log.segment_bytes = 6000;
        let (quorum, _) = Quorum::load(config, &files, at(0), Random::from_seed(3)).unwrap();
        let mut node = Node { files, quorum, jobs: VecDeque::new(), model: Model::default() };
        let out = node.quorum.poll(at(0));
        node.settle(out, at(0));
        node
    }

    fn settle(&mut self, out: QuorumOutputs, now: Now) {
        let mut todo = VecDeque::from([out]);
        while let Some(out) = todo.pop_front() {
            assert_eq!(out.fault, None);
            self.jobs.extend(out.jobs);
            out.deliveries.into_iter().for_each(|d| self.model.take(d));
            for read in out.reads {
                let event: QuorumEvent = self.files.read(read);
                todo.push_back(self.quorum.handle(event, now));
            }
            if todo.is_empty()
                && let Some(job) = self.jobs.pop_front()
            {
                let event = self.files.run(job);
                todo.push_back(self.quorum.handle(event, now));
            }
        }
    }

    fn append(&mut self, records: Vec<Bytes>, now: Now) {
        self.quorum.append(self.quorum.epoch(), records, now).unwrap();
        let out = self.quorum.poll(now);
        self.settle(out, now);
    }

    fn snapshot(&mut self, now: Now) {
        let (id, time) = self.model.last.unwrap();
        let records = self.model.records.clone();
        let mut file = self.quorum.begin_snapshot(id, time, now).unwrap();
        file.append(&records);
        self.quorum.finish_snapshot(file);
        let out = self.quorum.poll(now);
        self.settle(out, now);
        assert_eq!(self.model.snapshots_written.last(), Some(&id));
    }
}

fn controller(port: u16) -> VoterEndpoint {
    VoterEndpoint { listener: "CONTROLLER".into(), host: "127.0.0.1".into(), port }
}

fn format_here(path: &Path, port: u16) {
    let mut random = Random::from_seed(port.into());
    let directory_id = Uuid::random(&mut random);
    let voter = Voter {
        key: ReplicaKey { id: NodeId(1), directory: Some(directory_id) },
        endpoints: vec![controller(port)],
        versions: KRaftVersionRange::OURS,
    };
    let options = QuorumFormatOptions {
        cluster_id: Uuid::random(&mut random).to_string(),
        node_id: NodeId(1),
        directory_id,
        voters: VoterSet::new([voter]),
        bootstrap: features(),
    };
    MetadataDirectory::open(path).unwrap().run_steps(&format_directory(&options, at(0))).unwrap();
}

fn partition_files(path: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        fs::read_dir(path.join("__cluster_metadata-0")).unwrap().map(|e| e.unwrap().path()).collect();
    files.sort();
    files
}

#[test]
fn kafka_dump_log_reads_files_of_pollux() {
    let Some(libs) = libs() else { return };
    let dir = tempfile::tempdir().unwrap();
    format_here(dir.path(), 19093);
    let mut node = Node::load(dir.path(), 19093);
    node.append(features(), at(10));
    for n in 0..200u64 {
        node.append(vec![no_op(), no_op()], at(20 + n));
    }
    node.snapshot(at(300));
    node.append(vec![no_op()], at(301));
    let (mut logs, mut indexes, mut snapshots) = (0, 0, 0);
    for file in partition_files(dir.path()) {
        let name = file.file_name().unwrap().to_str().unwrap();
        let text = match FileName::parse(Folder::Partition, name) {
            Some(FileName::Log(base)) => {
                logs += 1;
                let text = dump(&libs, &file);
                if base == Offset(0) {
                    for expected in
                        ["LeaderChange", "KRaftVersion", "KRaftVoters", "FEATURE_LEVEL_RECORD", "NO_OP_RECORD"]
                    {
                        assert!(text.contains(expected), "{expected} is not in {text}");
                    }
                }
                text
            }
            Some(FileName::Index(_) | FileName::TimeIndex(_)) => {
                indexes += 1;
                dump(&libs, &file)
            }
            Some(FileName::Snapshot(_)) => {
                snapshots += 1;
                let text = dump(&libs, &file);
                assert!(text.contains("SnapshotHeader") && text.contains("SnapshotFooter"), "{text}");
                text
            }
            _ => continue,
        };
        for complaint in ["isvalid: false", "Mismatches", "Exception", "non-consecutive", "out of order", "invalid"] {
            assert!(!text.contains(complaint), "{name}: {text}");
        }
    }
    assert!(logs >= 3 && indexes == 2 * logs && snapshots == 2, "{logs} {indexes} {snapshots}");
}

/// The newest jar of the shell is of version 4.3.0, which cannot read the metadata of 4.4. So the class path has the
/// jars of 4.4 first, and then those of 4.3.0 for the classes that 4.4 has moved.
#[test]
fn kafka_metadata_shell_reads_a_snapshot_of_pollux() {
    let Some(libs) = libs() else { return };
    let Some(shell) = std::env::var("KAFKA_SHELL_LIBS").ok().filter(|libs| !libs.is_empty()) else {
        println!("skipped: KAFKA_SHELL_LIBS names no folder of kafka-shell's jars");
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    format_here(dir.path(), 19094);
    let mut node = Node::load(dir.path(), 19094);
    node.append(features(), at(10));
    node.snapshot(at(20));
    let id = node.quorum.latest_snapshot().unwrap();
    let file = dir.path().join("__cluster_metadata-0").join(FileName::Snapshot(id).to_string());
    let args = ["--snapshot", file.to_str().unwrap(), "ls", "/image/features"];
    let libs = format!("{libs}:{shell}/*");
    let read = || java_within(Duration::from_secs(30), &libs, "org.apache.kafka.shell.MetadataShell", &args);
    // On a busy machine, a race between the shell's own threads makes it wait for ever in one of five runs.
    let text = (0..5).fold(read(), |result, _| result.or_else(|_| read())).unwrap();
    assert!(text.contains("finalized_eligible.leader.replicas.version"), "{text}");
}

/// Apache Kafka in combined mode: broker and controller in one process.
struct Broker {
    process: NodeProcess,
    libs: String,
    port: u16,
}

impl Broker {
    fn properties(path: &Path, port: u16, controller: u16) -> PathBuf {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
             controller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             controller.quorum.bootstrap.servers=127.0.0.1:{controller}\nlog.dirs={}\noffsets.topic.replication.factor=1\n\
             metadata.log.max.record.bytes.between.snapshots=2000\n",
            path.join("data").display()
        );
        let file = path.join("server.properties");
        fs::write(&file, text).unwrap();
        file
    }

    fn start(libs: &str, path: &Path, port: u16, controller: u16) -> Broker {
        let properties = Broker::properties(path, port, controller);
        let mut command = Command::new("java");
        command.args(quick_options()).args(["-Xmx512m", "-cp", libs, "kafka.Kafka"]).arg(properties);
        let process = NodeProcess::launch(&mut command, Product::Kafka, &path.join("broker.log")).unwrap();
        let listens = || std::net::TcpStream::connect(("127.0.0.1", port)).ok();
        process.wait_for("the broker", Duration::from_secs(60), listens).unwrap();
        Broker { process, libs: libs.to_owned(), port }
    }

    fn topics(&self, args: &[&str]) -> String {
        let server = format!("127.0.0.1:{}", self.port);
        let args = [&["--bootstrap-server", &server], args].concat();
        java(&self.libs, "org.apache.kafka.tools.TopicCommand", &args)
    }

    fn stop(mut self) {
        self.process.stop().unwrap();
    }
}

#[test]
fn pollux_and_apache_kafka_take_turns_with_one_directory() {
    let Some(libs) = libs() else { return };
    let dir = tempfile::tempdir().unwrap();
    let (port, controller_port) = (free_port(), free_port());
    let properties = Broker::properties(dir.path(), port, controller_port);
    let args = ["format", "--standalone", "-t", common::CLUSTER, "-c", properties.to_str().unwrap()];
    java(&libs, "kafka.tools.StorageTool", &args);
    let broker = Broker::start(&libs, dir.path(), port, controller_port);
    for n in 0..TOPICS {
        broker.topics(&["--create", "--topic", &format!("theirs{n}"), "--partitions", "5"]);
    }
    broker.stop();

    let data = dir.path().join("data");
    let end = {
        let mut node = Node::load(&data, controller_port);
        assert_eq!(node.quorum.state(), StateName::Leader);
        assert_eq!(node.quorum.epoch(), LeaderEpoch(2));
        assert_eq!(node.model.snapshots_loaded.len(), 1, "Kafka's snapshot is loaded");
        let records = &node.model.records;
        let holds = |text: &str| records.iter().any(|r| r.windows(text.len()).any(|w| w == text.as_bytes()));
        assert!((0..TOPICS).all(|n| holds(&format!("theirs{n}"))), "Kafka's topics are delivered");
        assert_eq!(node.quorum.bootstrap_records().len(), 6, "Kafka's formatting tool has left six records");
        node.append(vec![no_op()], at(1));
        node.quorum.log_end()
    };

    // Kafka starts again with the records that Pollux has appended, and still has its topics.
    let broker = Broker::start(&libs, dir.path(), port, controller_port);
    let listed = broker.topics(&["--list"]);
    assert!((0..TOPICS).all(|n| listed.contains(&format!("theirs{n}"))), "{listed}");
    broker.stop();
    let node = Node::load(&data, controller_port);
    assert!(node.quorum.log_end().offset > end.offset);
    assert_eq!(node.quorum.epoch(), LeaderEpoch(4));
}

#[test]
fn apache_kafka_runs_with_files_of_pollux() {
    let Some(libs) = libs() else { return };
    let dir = tempfile::tempdir().unwrap();
    let (port, controller_port) = (free_port(), free_port());
    let data = dir.path().join("data");
    fs::create_dir_all(&data).unwrap();
    format_here(&data, controller_port);
    {
        let mut node = Node::load(&data, controller_port);
        node.append(features(), at(10));
        for n in 0..200u64 {
            node.append(vec![no_op(), no_op()], at(20 + n));
        }
        node.model.records.truncate(2);
        node.snapshot(at(300));
        node.append(vec![no_op()], at(301));
    }
    let broker = Broker::start(&libs, dir.path(), port, controller_port);
    broker.topics(&["--create", "--topic", "ours", "--partitions", "2"]);
    assert!(broker.topics(&["--list"]).contains("ours"));
    broker.stop();
    let node = Node::load(&data, controller_port);
    assert_eq!(node.quorum.epoch(), LeaderEpoch(3));
    assert!(node.model.records.iter().any(|r| r.windows(4).any(|w| w == b"ours")));
    let files = node.files.list().unwrap();
    assert!(files.iter().any(|(f, _)| *f == FileName::State(StateFile::QuorumState)));
    let meta: MetaProperties = read_meta(&node.files).unwrap().unwrap();
    assert_eq!(meta.node_id, NodeId(1));
}

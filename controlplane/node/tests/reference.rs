//! Exchanges metadata directories with Apache Kafka: each starts from a directory that the other has written. The tests
//! need Java, and the folder with Kafka's jars in `KAFKA_LIBS`.

use crate::common;

use base::{NodeId, Now, WallMillis};
use common::disk::MemoryDisk;
use common::plane::Plane;
use common::{World, options};
use harness::NodeProcess;
use harness::cluster::Product;
use harness::java::quick_options;
use pollux_node::{ControlPlaneEvent, ExitReason};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use wire::messages::CreateTopicsRequest;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

const PATIENCE: Duration = Duration::from_secs(120);
const TOPICS: usize = 3;

fn libs() -> Option<String> {
    let libs = std::env::var("KAFKA_LIBS").ok().filter(|libs| !libs.is_empty());
    if libs.is_none() {
        println!("skipped: KAFKA_LIBS names no folder of Apache Kafka's jars");
    }
    libs.map(|libs| format!("{libs}/*"))
}

fn java(libs: &str, class: &str, args: &[&str]) -> Result<String, String> {
    let output =
        Command::new("java").args(quick_options()).args(["-cp", libs, class]).args(args).output().expect("java runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(text) } else { Err(format!("{text}{}", String::from_utf8_lossy(&output.stderr))) }
}

fn free_port() -> u16 {
    harness::free_ports(1).unwrap()[0]
}

/// A broker of Apache Kafka that runs on a directory.
struct Apache {
    process: NodeProcess,
    bootstrap: String,
}

impl Apache {
    fn properties(dir: &Path) -> (PathBuf, String) {
        let (port, controller) = (free_port(), free_port());
        let path = dir.join("server.properties");
        let data = dir.join("data");
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:{controller}\nlog.dirs={}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\noffsets.topic.replication.factor=1\n\
             metadata.log.max.record.bytes.between.snapshots=2000\n",
            data.display()
        );
        fs::write(&path, text).unwrap();
        (path, format!("127.0.0.1:{port}"))
    }

    fn start(libs: &str, dir: &Path) -> Apache {
        let (properties, bootstrap) = Apache::properties(dir);
        Apache::start_with(libs, dir, &properties, bootstrap)
    }

    fn start_with(libs: &str, dir: &Path, properties: &Path, bootstrap: String) -> Apache {
        let mut command = Command::new("java");
        command.args(quick_options()).args(["-Xmx512m", "-cp", libs, "kafka.Kafka"]).arg(properties);
        let process = NodeProcess::launch(&mut command, Product::Kafka, &dir.join("broker.log")).unwrap();
        Apache { process, bootstrap }
    }

    /// Runs a tool again until it succeeds, because the broker may still be starting.
    fn tool(&mut self, libs: &str, class: &str, args: &[&str]) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let all: Vec<&str> =
                ["--bootstrap-server", &self.bootstrap].into_iter().chain(args.iter().copied()).collect();
            match java(libs, class, &all) {
                Ok(text) => return text,
                Err(text) => {
                    self.process.ensure_no_crash().unwrap();
                    let log = self.process.tail();
                    assert!(Instant::now() < deadline, "{class} {args:?}: {text}\n{log}");
                }
            }
        }
    }

    fn stop(mut self) {
        self.process.stop().unwrap();
    }
}

fn now() -> Now {
    Now { monotonic: base::Monotonic(1), wall: WallMillis(1_800_000_000_000) }
}

#[test]
fn pollux_starts_with_the_metadata_of_kafka() {
    let Some(libs) = libs() else { return };
    let dir = tempfile::tempdir().unwrap();
    let (properties, bootstrap) = Apache::properties(dir.path());
    let properties_path = properties.to_str().unwrap();
    let format = ["format", "--standalone", "-t", common::CLUSTER, "-c", properties_path];
    java(&libs, "kafka.tools.StorageTool", &format).unwrap();
    let mut apache = Apache::start_with(&libs, dir.path(), &properties, bootstrap);
    for number in 0..TOPICS {
        let name = format!("topic-{number}");
        let args = ["--create", "--topic", &name, "--partitions", "4", "--config", "retention.ms=12345"];
        apache.tool(&libs, "org.apache.kafka.tools.TopicCommand", &args);
    }
    let args = ["--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "message.max.bytes=2000000"];
    apache.tool(&libs, "org.apache.kafka.tools.ConfigCommand", &args);
    apache.stop();

    let disk = MemoryDisk::read_from(&dir.path().join("data"));
    let snapshots = disk.names().filter(|name| name.ends_with(".checkpoint")).count();
    assert!(snapshots > 1, "Apache wrote a snapshot of its own");
    let meta = quorum::read_meta(&disk.files).unwrap().expect("it is formatted");
    let mut world = World::start(options(&[]), disk, now()).expect("a directory of one voter");
    // Partitions are assigned to a directory id. The data directory has the same id as the metadata directory.
    let mut plane = Plane::new(1);
    plane.hello.drives[0].id = meta.directory_id;
    world.connect(plane);
    world.settle();
    world.pass(Duration::from_secs(12));
    let status = world.status();
    assert!(status.ready, "{status:?} {:?}", world.end);
    assert_eq!((status.topics, status.partitions, status.offline_partitions), (TOPICS, 4 * TOPICS, 0));
    let assignment = world.plane().assignment("topic-1", 3).clone();
    assert_eq!(
        (assignment.leader, assignment.config),
        (Some(NodeId(1)), vec![("retention.ms".to_owned(), "12345".to_owned())])
    );
    // The broker's stored settings are in force, and the cluster can be changed.
    let topic = CreatableTopic { name: "more".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let answer = world.ask(7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    let configs = answer.topics[0].configs.as_ref().unwrap();
    let largest = configs.iter().find(|config| config.name == "max.message.bytes").unwrap();
    assert_eq!((answer.topics[0].error_code, largest.value.as_deref()), (0, Some("2000000")));
}

#[test]
fn the_error_names_a_feature_level_that_is_not_supported() {
    let Some(libs) = libs() else { return };
    let dir = tempfile::tempdir().unwrap();
    let (properties, bootstrap) = Apache::properties(dir.path());
    let properties_path = properties.to_str().unwrap();
    let format = ["format", "--standalone", "-t", common::CLUSTER, "-c", properties_path];
    // Kafka then takes a metadata.version that is not released yet.
    let unstable = std::fs::read_to_string(&properties).unwrap() + "\nunstable.feature.versions.enable=true\n";
    std::fs::write(&properties, unstable).unwrap();
    java(&libs, "kafka.tools.StorageTool", &format).unwrap();
    let new = World::start(options(&[]), MemoryDisk::read_from(&dir.path().join("data")), now()).unwrap();
    assert!(matches!(&new.end, Some(ExitReason::Fault(why)) if why.contains("was formatted with")), "{:?}", new.end);
    let mut apache = Apache::start_with(&libs, dir.path(), &properties, bootstrap);
    apache.tool(&libs, "org.apache.kafka.tools.TopicCommand", &["--create", "--topic", "t"]);
    apache.stop();
    let mut used = World::start(options(&[]), MemoryDisk::read_from(&dir.path().join("data")), now()).unwrap();
    used.connect(Plane::new(1));
    used.settle();
    assert!(matches!(&used.end, Some(ExitReason::Refused(why)) if why.contains("metadata.version")), "{:?}", used.end);
}

#[test]
fn kafka_starts_with_the_metadata_of_pollux() {
    let Some(libs) = libs() else { return };
    let dir = tempfile::tempdir().unwrap();
    let small = options(&["metadata.log.max.record.bytes.between.snapshots=1000"]);
    let mut world = World::start(small, common::formatted(), now()).unwrap();
    world.connect(Plane::new(1));
    world.settle();
    for number in 0..TOPICS {
        let config =
            CreatableTopicConfig { name: "retention.ms".into(), value: Some("12345".into()), ..Default::default() };
        let topic = CreatableTopic {
            name: format!("topic-{number}").into(),
            num_partitions: 4,
            replication_factor: 1,
            configs: vec![config],
            ..Default::default()
        };
        let answer = world.ask(7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
        assert_eq!(answer.topics[0].error_code, 0);
    }
    assert!(world.status().latest_snapshot.is_some_and(|at| at > 0));
    world.event(ControlPlaneEvent::Stop);
    world.settle();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.end, Some(ExitReason::Stopped));

    world.disk.write_to(&dir.path().join("data"));
    let mut apache = Apache::start(&libs, dir.path());
    let text = apache.tool(&libs, "org.apache.kafka.tools.TopicCommand", &["--describe"]);
    for number in 0..TOPICS {
        let line = text.lines().find(|line| line.contains(&format!("Topic: topic-{number}\t")));
        let line = line.unwrap_or_else(|| panic!("topic-{number} is not in {text}"));
        assert!(line.contains("PartitionCount: 4") && line.contains("retention.ms=12345"), "{line}");
    }
    apache.tool(&libs, "org.apache.kafka.tools.TopicCommand", &["--create", "--topic", "more"]);
    let text = apache.tool(&libs, "org.apache.kafka.tools.MetadataQuorumCommand", &["describe", "--status"]);
    assert!(text.contains("LeaderId:") && text.contains(common::CLUSTER), "{text}");
    apache.stop();
}

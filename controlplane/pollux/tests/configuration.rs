//! Nodes that are configured as operators of Kafka do it: by a `server.properties`, by variables, or by a short file.

use crate::common::records::{is_final_response, one_record, read};
use crate::common::{PATIENCE, Running, ports, until};
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use harness::topics::prepare_topic;
use perf::client::{Connection, produce_request};
use perf::committed::CommittedReader;
use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;
use tempfile::TempDir;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{
    DescribeConfigsRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, JoinGroupRequest,
    MetadataRequest, OffsetCommitRequest, ProduceRequest, SyncGroupRequest,
};

const TOPIC: &str = "orders";
/// The name of the group, and the transactional id.
const NAME: &str = "billing";
/// The resource type of DescribeConfigs for a broker.
const BROKER: i8 = 4;
/// Keeps a node small, and away from the default port for metrics. It changes nothing that these tests look at.
const SMALL: [&str; 6] = ["--set", "size=256MiB", "--set", "lane_ring=8MiB", "--set", "metrics=off"];

/// The executable, with `folder` as its working directory and `home` in it as its home. It has no other variables.
fn pollux(folder: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.current_dir(folder).args(words).args(SMALL).stdin(Stdio::null());
    command.env_clear().env("HOME", folder.join("home"));
    command.envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));
    command
}

fn folder_with(name: &str, text: &str) -> TempDir {
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join(name), text).expect("written");
    folder
}

/// Starts a node whose configuration names `port`, and waits until it is ready.
fn start(command: &mut Command, port: u16) -> Running {
    start_until(command, port, "ready bootstrap")
}

fn start_until(command: &mut Command, port: u16, logged: &str) -> Running {
    let node = Running::spawn(command, port, 0);
    node.wait_for(logged, || node.log().find(logged));
    node
}

impl Running {
    fn setting(&self, node_id: i32, name: &str) -> String {
        let resource = DescribeConfigsResource {
            resource_type: BROKER,
            resource_name: node_id.to_string().as_str().into(),
            configuration_keys: Some(vec![name.into()]),
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let answer = self.client().call(4, &request).expect("answered");
        answer.results[0].configs[0].value.as_deref().expect("a value").to_owned()
    }

    fn cluster_id(&self) -> String {
        let metadata = self.client().call(12, &MetadataRequest::default()).expect("answered");
        metadata.cluster_id.as_deref().expect("an id").to_owned()
    }

    fn log_after_stop(mut self) -> String {
        self.stop();
        self.log()
    }

    fn assert_serves_a_producer_a_group_and_a_transaction(&self) {
        prepare_topic(self.address(), TOPIC, 1, &[]).expect("the topic is there");
        let client = &mut self.client();
        produce(client, &produce_request(TOPIC, 0, one_record(b"plain").into(), -1, PATIENCE));
        join_and_commit(client);
        commit_a_transaction(client);
        let mut reader = CommittedReader::new(self.address(), TOPIC, 1).expect("it accepts");
        let mut values = Vec::new();
        until("the committed records", || {
            reader.read(|record| values.push(record.value.expect("a value").to_vec())).expect("a fetch");
            (values.len() >= 2).then_some(())
        });
        assert_eq!(values, [&b"plain"[..], b"in a transaction"]);
    }
}

fn produce(client: &mut Connection, request: &ProduceRequest) {
    let code = until("a final response to a produce request", || {
        let answer = client.call(12, request).expect("answered");
        Some(answer.responses[0].partition_responses[0].error_code).filter(|code| is_final_response(*code))
    });
    assert_eq!(code, 0);
}

fn find_coordinator(client: &mut Connection, key_type: i8) {
    let request = FindCoordinatorRequest { key_type, coordinator_keys: vec![NAME.into()], ..Default::default() };
    until("a coordinator", || {
        (client.call(4, &request).expect("answered").coordinators[0].error_code == 0).then_some(())
    });
}

fn join_and_commit(client: &mut Connection) {
    find_coordinator(client, 0);
    let mut join = JoinGroupRequest {
        group_id: NAME.into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }],
        ..Default::default()
    };
    let generation_id = until("a place in the group", || {
        let answer = client.call(5, &join).expect("answered");
        join.member_id = answer.member_id;
        (answer.error_code == 0).then_some(answer.generation_id)
    });
    let member_id = join.member_id;
    let sync = SyncGroupRequest { group_id: NAME.into(), generation_id, member_id, ..Default::default() };
    assert_eq!(client.call(3, &sync).expect("answered").error_code, 0);
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 1, ..Default::default() }];
    let commit = OffsetCommitRequest {
        group_id: NAME.into(),
        generation_id_or_member_epoch: generation_id,
        member_id: sync.member_id,
        topics: vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    assert_eq!(client.call(8, &commit).expect("answered").topics[0].partitions[0].error_code, 0);
}

fn commit_a_transaction(client: &mut Connection) {
    find_coordinator(client, 1);
    let transactional_id = Some(NAME.into());
    let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 60_000, ..Default::default() };
    let producer =
        until("a producer id", || Some(client.call(4, &init).expect("answered")).filter(|it| it.error_code == 0));
    let mut batch = BatchBuilder::new();
    batch.transactional(true).producer(BatchProducer {
        id: ProducerId(producer.producer_id),
        epoch: ProducerEpoch(producer.producer_epoch),
        base_sequence: Some(Sequence(0)),
    });
    let now = WallMillis(UNIX_EPOCH.elapsed().expect("a clock past 1970").as_millis() as i64);
    batch.append(now, None, Some(b"in a transaction"), &[]);
    let request = produce_request(TOPIC, 0, batch.build().into(), -1, PATIENCE);
    produce(client, &ProduceRequest { transactional_id: init.transactional_id, ..request });
    let end = EndTxnRequest {
        transactional_id: NAME.into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed: true,
        ..Default::default()
    };
    assert_eq!(client.call(5, &end).expect("answered").error_code, 0);
}

#[test]
fn a_server_properties_of_kafka_gives_a_working_node() {
    let (port, controller) = ports();
    let text = format!(
        "process.roles=broker,controller\r\n\
         node.id=5\r\n\
         controller.quorum.voters=5@localhost:{controller}\r\n\
         controller.listener.names=CONTROLLER\r\n\
         listeners=PLAINTEXT://127.0.0.1:{port},\\\r\n    CONTROLLER://127.0.0.1:{controller}\r\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\r\n\
         log.dirs=first,second\r\n\
         offsets.topic.replication.factor=1\r\n\
         group.initial.rebalance.delay.ms=0\r\n\
         zookeeper.connect=localhost:2181\r\n"
    );
    let folder = folder_with("server.properties", &text);
    let mut command = pollux(folder.path(), &["start", "--config", "server.properties"]);
    let node = start(command.env("KAFKA_NUM_PARTITIONS", "6"), port);
    node.assert_serves_a_producer_a_group_and_a_transaction();
    let [first, second] = ["first", "second"].map(|name| folder.path().canonicalize().unwrap().join(name));
    assert_eq!(node.setting(5, "log.dirs"), format!("{},{}", first.display(), second.display()));
    assert_eq!(node.setting(5, "num.partitions"), "1");
    let log = node.log_after_stop();
    for warning in ["server.properties:11: unknown setting zookeeper", "KAFKA_NUM_PARTITIONS"] {
        assert_eq!(log.matches(warning).count(), 1, "{warning} in {log}");
    }
    assert!(first.join("namespace").is_file() && second.join("namespace").is_file());
    assert!(!folder.path().join("pollux-data").exists());
}

#[test]
fn variables_alone_give_a_working_node() {
    const CLUSTER: &str = "-AECAwQFBgcICQoLDA0ODw";
    let (port, controller) = ports();
    let folder = TempDir::new().expect("a folder");
    let mut command = pollux(folder.path(), &["start", "--env"]);
    command
        .env("CLUSTER_ID", CLUSTER)
        .env("KAFKA_NODE_ID", "7")
        .env("KAFKA_LISTENERS", format!("HOST://127.0.0.1:{port},CONTROLLER://:{controller}"))
        .env("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "CONTROLLER:PLAINTEXT,HOST:PLAINTEXT")
        .env("KAFKA_CONTROLLER_QUORUM_VOTERS", format!("7@broker:{controller}"))
        .env("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0")
        .env("KAFKA_LOG_DIRS", "~/logs")
        .env("KAFKA_HEAP_OPTS", "-Xmx1G")
        .env("KAFKA_PORT", "tcp://10.0.0.1:9092");
    let node = start(&mut command, port);
    node.assert_serves_a_producer_a_group_and_a_transaction();
    let metadata = node.client().call(12, &MetadataRequest::default()).expect("answered");
    assert_eq!(metadata.cluster_id.as_deref(), Some(CLUSTER));
    assert_eq!(metadata.brokers[0].node_id, 7);
    assert!(!node.log_after_stop().contains("KAFKA_"));
    assert!(folder.path().join("home/logs/namespace").is_file() && !folder.path().join("~").exists());

    let refused = command.env("CLUSTER_ID", "AAECAwQFBgcICQoLDA0ODw").stderr(Stdio::piped()).output().expect("it runs");
    assert_eq!(refused.status.code(), Some(78));
    assert!(String::from_utf8_lossy(&refused.stderr).contains(&format!("belongs to the cluster {CLUSTER}")));
}

#[test]
fn a_new_node_reads_as_kafka_and_an_old_one_keeps_its_reading() {
    let (port, controller) = ports();
    let folder = TempDir::new().expect("a folder");
    // A superblock has no room for all of it, and ends within a character.
    let cluster = format!("shop: a=b\\c{}", "é".repeat(40));
    let mut command = pollux(folder.path(), &["start", "--env"]);
    command
        .env("CLUSTER_ID", &cluster)
        .env("KAFKA_LISTENERS", format!("PLAINTEXT://:{port},CONTROLLER://0.0.0.0:{controller}"))
        .env("KAFKA_ADVERTISED_LISTENERS", format!("PLAINTEXT://127.0.0.1:{port}"))
        .env("KAFKA_CFG_NUM_PARTITIONS", "6");
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    let takes = |host: std::net::IpAddr| [port, controller].map(|port| TcpStream::connect((host, port)).is_ok());
    let node = start(&mut command, port);
    assert_eq!(node.cluster_id(), cluster);
    assert_eq!(node.setting(1, "num.partitions"), "6");
    assert_eq!(takes(Ipv4Addr::LOCALHOST.into()), [true; 2]);
    assert_eq!(takes(Ipv6Addr::LOCALHOST.into()), [has_ipv6; 2]);
    assert!(node.log_after_stop().matches("(IPv4 and IPv6)").count() == 2 || !has_ipv6);

    fs::remove_file(folder.path().join("pollux-data/controlplane/kafka-reading")).expect("the format has written it");
    let node = start(&mut command, port);
    assert_eq!(node.cluster_id(), cluster);
    assert_eq!(node.setting(1, "num.partitions"), "1");
    assert_eq!(takes(Ipv6Addr::LOCALHOST.into()), [false; 2]);
    assert_eq!(node.log_after_stop().matches("KAFKA_CFG_NUM_PARTITIONS: this variable is ignored").count(), 1);
}

#[test]
fn new_nodes_join_a_cluster_that_has_stored_another_spelling_of_its_id() {
    const WRITTEN: &str = "abcdefghijklmnopqrstuv";
    const OTHER: &str = "AAECAwQFBgcICQoLDA0ODw";
    const STORED: &str = "abcdefghijklmnopqrstug";
    let (port, controller) = ports();
    let folder = TempDir::new().expect("a folder");
    let said = |command: &mut Command| {
        let output = command.output().expect("it runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    assert!(said(&mut pollux(folder.path(), &["format", "--cluster-id", STORED])).contains(STORED));
    let listeners = format!("--set=listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    let mut founder = pollux(folder.path(), &["start", "--env", &listeners]);
    let is_refused = |command: &mut Command| said(command).contains("correct or remove");
    assert!(is_refused(founder.env("KAFKA_CLUSTER_ID", OTHER)));
    let mut first = start(founder.env("CLUSTER_ID", OTHER).args(["--cluster-id", WRITTEN]), port);
    assert_eq!(first.cluster_id(), STORED);

    let port = ports().0;
    let broker = |word: &str, id: &str| {
        let mut command = pollux(folder.path(), &[word, "--env", "--listen", &port.to_string()]);
        command
            .env("CLUSTER_ID", WRITTEN)
            .env("KAFKA_NODE_ID", id)
            .env("KAFKA_LOG_DIRS", format!("node-{id}"))
            .env("KAFKA_PROCESS_ROLES", "broker")
            .env("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", format!("127.0.0.1:{controller}"));
        if word == "start" {
            command.arg(format!("--data=node-{id}"));
        }
        command
    };
    assert!(
        said(broker("start", "2").env("CLUSTER_ID", format!("{OTHER}==")))
            .contains("the controllers have another cluster id")
    );
    assert_eq!(start(&mut broker("start", "2"), port).cluster_id(), STORED);
    assert!(said(&mut broker("format", "3")).contains(&format!("formatted node-3 for cluster {STORED}")));
    let refusal = said(broker("format", "4").env_remove("KAFKA_LOG_DIRS"));
    assert!(refusal.contains("holds the data of node 1") && !refusal.contains("delete"), "{refusal}");

    // An older release ignored this variable.
    let adopter = start(broker("start", "5").env("CLUSTER_ID", "shop"), port);
    assert_eq!(adopter.cluster_id(), STORED);
    assert!(adopter.log_after_stop().contains("the node keeps that id"));
    start(broker("start", "3").env("CLUSTER_ID", "shop"), port).stop();
    assert!(said(broker("format", "6").env("CLUSTER_ID", "shop").args(["-t", STORED])).contains(STORED));
    assert!(!is_refused(
        pollux(folder.path(), &["doctor", "--env", "--set=directory=node-6"]).env("CLUSTER_ID", "shop")
    ));
    for id in ["2", "3", "5", "6"] {
        assert!(is_refused(broker("start", id).env("CLUSTER_ID", "bank")), "{id}");
    }
    first.stop();
    fs::remove_file(folder.path().join("pollux-data/controlplane/kafka-reading")).expect("the format has written it");
    assert!(said(pollux(folder.path(), &["doctor", "--env"]).env("CLUSTER_ID", "shop")).contains("keeps that id"));
}

#[test]
fn a_node_that_waits_for_its_cluster_id_answers_probes_and_signals() {
    let (metrics, controller) = ports();
    let folder = TempDir::new().expect("a folder");
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command
        .current_dir(&folder)
        .args(["start", "--env", "--listen", &ports().0.to_string(), &format!("--set=metrics={metrics}")])
        .env("CLUSTER_ID", "shop")
        .env("KAFKA_PROCESS_ROLES", "broker")
        .env("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", format!("127.0.0.1:{controller}"));
    let mut node = start_until(&mut command, metrics, "waits until a controller confirms");
    let mut probe = TcpStream::connect(node.address()).expect("it accepts");
    probe.write_all(b"GET /ready HTTP/1.1\r\n\r\n").expect("sent");
    assert!(std::io::read_to_string(probe).expect("answered").contains("503"));
    node.stop();
    assert!(!folder.path().join("pollux-data/controlplane").exists());
}

#[test]
fn the_tier_tools_read_variables_as_the_stored_node_does() {
    for (reading, has_escapes) in [("reading=kafka", true), ("reading=legacy", false)] {
        let folder = TempDir::new().expect("a folder");
        assert!(pollux(folder.path(), &["format", "--set", reading]).output().expect("it runs").status.success());
        // Without a store, the command ends before it connects.
        let mut check = pollux(folder.path(), &["tier", "check", "--env"]);
        let output = check.env("KAFKA_SSL_KEY_PASSWORD", r"a\u").output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(said.contains(r"KAFKA_SSL_KEY_PASSWORD: \u needs"), has_escapes, "{said}");
    }
}

#[test]
fn a_file_that_sets_only_listen_gives_a_working_node() {
    let port = ports().0;
    let folder = folder_with("node.toml", &format!("[network]\nlisten = {port}\n"));
    let mut node = start(&mut pollux(folder.path(), &["start", "--config", "node.toml"]), port);
    node.assert_serves_a_producer_a_group_and_a_transaction();
    node.stop();
}

#[test]
fn a_node_stays_in_its_directory_when_log_dirs_changes() {
    let port = ports().0;
    let text = |log_dirs: &str| format!("listeners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={log_dirs}\n");
    let folder = folder_with("server.properties", &text("new"));
    assert!(pollux(folder.path(), &["format"]).output().expect("it runs").status.success());
    let node = start(&mut pollux(folder.path(), &["start", "--config", "server.properties"]), port);
    assert_eq!(node.setting(1, "log.dirs"), "./pollux-data");
    prepare_topic(node.address(), TOPIC, 1, &[]).expect("the topic is there");
    produce(&mut node.client(), &produce_request(TOPIC, 0, one_record(b"kept").into(), -1, PATIENCE));

    // A new start would choose this directory. The processes that the supervisor restarts must not.
    assert!(pollux(folder.path(), &["format", "--data", "other"]).output().expect("it runs").status.success());
    fs::write(folder.path().join("server.properties"), text("other")).expect("written");
    for (part, killed) in ["dataplane", "controlplane"].map(|part| (part, node.kill_part(part))) {
        until("a new process", || node.part(part).filter(|pid| *pid != killed));
    }
    let mut client = until("the new data plane", || Connection::open(node.address(), PATIENCE).ok());
    assert_eq!(read(&mut client, TOPIC, 0, 0), Ok(vec![(0, b"kept".to_vec())]));
    assert_eq!(node.setting(1, "log.dirs"), "./pollux-data");
    assert_eq!(node.log_after_stop().matches("keeps using ./pollux-data").count(), 1);
    assert!(!folder.path().join("new").exists());
}

#[test]
fn every_command_refuses_the_logs_of_kafka_and_leaves_them_alone() {
    for file in ["meta.properties", "orders-0/00000000000000000000.log"] {
        let folder = folder_with("server.properties", "log.dirs=logs\n");
        let path = folder.path().join("logs").join(file);
        fs::create_dir_all(path.parent().expect("a folder")).expect("created");
        fs::write(path, "").expect("written");
        for command in ["start", "format", "dataplane", "controlplane", "doctor"] {
            let output = pollux(folder.path(), &[command, "--config", "server.properties"]).output().expect("it runs");
            let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert!(!output.status.success() && said.contains("migration.md"), "{command}: {said}");
        }
        assert_eq!(fs::read_dir(folder.path().join("logs")).expect("a folder").count(), 1);
    }
}

//! Nodes that are configured as operators of Kafka do it: by a `server.properties`, by variables, or by a short file.

use crate::common::records::{is_final_response, one_record, read};
use crate::common::{PATIENCE, Running, ports, until};
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use harness::topics::prepare_topic;
use perf::client::{Connection, produce_request};
use perf::committed::CommittedReader;
use std::fs;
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

const ACCEPT: &str = "--accept-new-settings";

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
    let node = Running::spawn(command, port, 0);
    node.wait_for("the node to be ready", || node.log().find("ready bootstrap"));
    node
}

/// The log of a command that has to refuse its configuration.
#[track_caller]
fn refusal(command: &mut Command) -> String {
    let mut refused = Running::spawn(command, 0, 0);
    assert_eq!(refused.wait_for_failure(), 78);
    refused.log()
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
fn a_new_node_reads_as_kafka_and_an_old_one_after_consent() {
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

    // Release 0.1.0 has written neither file.
    for file in ["controlplane/kafka-reading", "last-start"] {
        fs::remove_file(folder.path().join("pollux-data").join(file)).expect("the start has written it");
    }
    let told = refusal(command.env("KAFKA_BROKER_RACK", r"a\\b"));
    for change in
        ["KAFKA_CFG_NUM_PARTITIONS takes effect", "backslash in KAFKA_BROKER_RACK", "PLAINTEXT also takes IPv6"]
    {
        assert!(told.contains(change) && told.contains(ACCEPT), "{told}");
    }
    let told = refusal(command.env("KAFKA_CFG_LOG_DIR", "elsewhere"));
    assert!(told.contains("add --data ./pollux-data"), "{told}");
    let mut node = start(command.env_remove("KAFKA_CFG_LOG_DIR").arg(ACCEPT), port);
    assert_eq!(node.cluster_id(), cluster);
    assert_eq!(node.setting(1, "broker.rack"), r"a\b");
    node.stop();
    assert!(folder.path().join("pollux-data/controlplane/kafka-reading").exists());
}

#[test]
fn no_empty_node_starts_where_a_variable_that_was_ignored_names_another_directory() {
    let folder = TempDir::new().expect("a folder");
    assert!(pollux(folder.path(), &["format", "--data", "old"]).output().expect("it runs").status.success());
    fs::remove_file(folder.path().join("old/controlplane/kafka-reading")).expect("the format has written it");
    for words in [&["start", ACCEPT][..], &["start", "--wait-for-format"], &["start", "--nodes=2"], &["format"]] {
        let mut command = pollux(folder.path(), words);
        let told = refusal(command.arg("--env").env("KAFKA_LOG_DIR", "old").env("KAFKA_CFG_LOG_DIRS", "new"));
        assert!(told.contains("Add --data old"), "{told}");
    }
    assert!(!folder.path().join("new").exists());
}

#[test]
fn a_start_that_forgets_its_settings_is_refused_until_the_change_is_accepted() {
    const RETENTION: &str = "--set=log.retention.ms=-1";
    let port = ports().0;
    let listen = format!("--listen={port}");
    let folder = folder_with("server.properties", "log.dirs=data\nnum.partitions=3\n");
    let node = |word: &str, options: &[&str]| {
        let mut command = pollux(folder.path(), &[word, "--data=data", &listen]);
        command.args(options).env("KAFKA_LOG_CLEANUP_POLICY", "compact");
        command
    };
    let all = ["--config=server.properties", "--env", RETENTION];
    assert!(node("format", &all[..1]).output().expect("it runs").status.success());
    assert!(refusal(&mut node("start", &[])).contains("server.properties (--config)"));
    start(&mut node("start", &all), port).stop();

    let names = ["server.properties (--config)", "KAFKA_LOG_CLEANUP_POLICY (--env)", "--set log.retention.ms"];
    for (forgotten, name) in all.into_iter().zip(names) {
        let options = Vec::from_iter(all.into_iter().filter(|option| *option != forgotten));
        for word in ["start", "dataplane", "controlplane"] {
            let told = refusal(&mut node(word, &options));
            assert!(
                told.contains(ACCEPT) && names.map(|one| told.contains(one)) == names.map(|one| one == name),
                "{told}"
            );
        }
    }
    assert!(refusal(node("start", &all).env_remove("KAFKA_LOG_CLEANUP_POLICY")).contains(names[1]));
    let doctor = pollux(folder.path(), &["doctor", all[0], RETENTION]).output().expect("it runs");
    assert!(!doctor.status.success() && String::from_utf8_lossy(&doctor.stdout).contains(names[1]), "{doctor:?}");
    let found = folder.path().join("data/pollux.toml");
    fs::write(&found, "").expect("written");
    assert!(refusal(&mut node("start", &all[1..])).contains(names[0]), "a file that nobody names replaces none");
    fs::remove_file(found).expect("removed");

    // Another file and another retention are no mistake.
    fs::write(folder.path().join("other.properties"), "log.retention.hours=1000\n").expect("written");
    start(&mut node("start", &["--config=other.properties", "--env"]), port).stop();
    start(&mut node("start", &[ACCEPT]), port).stop();
    start(&mut node("start", &[]), port).stop();
}

#[test]
fn a_start_that_forgets_its_security_is_refused_also_in_the_directory_of_an_older_release() {
    let folder = TempDir::new().expect("a folder");
    let secured = [
        "format",
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=listeners=SSL://127.0.0.1:0",
        "--set=listener.name.ssl.ssl.client.auth=required",
    ];
    assert!(pollux(folder.path(), &secured).output().expect("it runs").status.success());
    let mut command = pollux(folder.path(), &["start", "--listen=0"]);
    let keys = "--set authorizer.class.name; --set listener.name.ssl.ssl.client.auth; --set listeners";
    assert!(refusal(&mut command).contains(keys));

    let data = folder.path().join("pollux-data");
    fs::write(data.join("last-start"), "{").expect("written");
    assert!(refusal(&mut command).contains("is damaged"));
    fs::remove_file(data.join("last-start")).expect("removed");
    fs::create_dir(data.join("audit")).expect("created");
    fs::write(data.join("tier-store"), "s3://a").expect("written");
    assert!(refusal(&mut command).contains("as its audit log shows; tiered storage"));
}

#[test]
fn neither_a_related_key_in_the_file_nor_an_empty_file_replaces_what_is_forgotten() {
    let port = ports().0;
    let listen = format!("--listen={port}");
    let text = "log.retention.hours=720\nlistener.name.other.ssl.client.auth=required\n";
    let options = ["--set=log.retention.hours=-1", "--set=listener.name.plaintext.ssl.client.auth=required"];
    let folder = folder_with("server.properties", text);
    let node = |options: &[&str]| {
        pollux(folder.path(), &[&["start", &listen, "--config=server.properties"], options].concat())
    };
    let write = |text: &str| fs::write(folder.path().join("server.properties"), text).expect("written");
    start(&mut node(&options), port).stop();
    assert!(refusal(&mut node(&options[1..])).contains("--set log.retention.hours"));
    assert!(refusal(&mut node(&options[..1])).contains("--set listener.name.plaintext.ssl.client.auth"));
    let shorter = ["--set=log.retention.hours=200", options[1]];
    start(&mut node(&[shorter[0], shorter[1], "--set=log.retention.ms=-1"]), port).stop();
    assert!(refusal(&mut node(&shorter)).contains("--set log.retention.ms"));
    start(&mut node(&[&options[..], &[ACCEPT]].concat()), port).stop();
    write("# generated\n\n");
    assert!(refusal(&mut node(&options)).contains("server.properties, which has none"));
    write("log.retention.ms=-1\nssl.client.auth=required\n");
    start(&mut node(&[]), port).stop();
}

#[test]
fn a_server_of_an_older_release_does_not_start_with_the_defaults() {
    let port = ports().0;
    let listen = format!("--listen={port}");
    let text = format!("advertised.listeners=PLAINTEXT://broker.example:{port}\nlog.retention.ms=-1\n");
    let folder = folder_with("server.properties", &text);
    let configured = ["start", &listen, "--config=server.properties"];
    start(&mut pollux(folder.path(), &configured), port).stop();
    fs::remove_file(folder.path().join("pollux-data/last-start")).expect("removed");
    assert!(refusal(&mut pollux(folder.path(), &["start", &listen])).contains("broker.example"));
    start(&mut pollux(folder.path(), &configured), port).stop();
}

#[test]
fn a_new_node_joins_with_the_cluster_id_as_it_is_written() {
    const CLUSTER: &str = "abcdefghijklmnopqrstuv";
    let (port, controller) = ports();
    let folder = TempDir::new().expect("a folder");
    let listeners = format!("--set=listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    let mut founder = pollux(folder.path(), &["start", "--env", &listeners]);
    let mut first = start(founder.env("CLUSTER_ID", "overridden").args(["--cluster-id", CLUSTER]), port);
    assert_eq!(first.cluster_id(), CLUSTER);

    let port = ports().0;
    let broker = |word: &str, id: &str| {
        let mut command = pollux(folder.path(), &[word, "--env", "--listen", &port.to_string()]);
        command
            .env("CLUSTER_ID", CLUSTER)
            .env("KAFKA_NODE_ID", id)
            .env("KAFKA_LOG_DIRS", format!("node-{id}"))
            .env("KAFKA_PROCESS_ROLES", "broker")
            .env("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", format!("127.0.0.1:{controller}"));
        command
    };
    assert!(refusal(&mut broker("start", "2")).contains("./pollux-data holds a node"));
    assert_eq!(start(broker("start", "2").arg("--data=node-2"), port).cluster_id(), CLUSTER);
    let formatted = broker("format", "3").output().expect("it runs").stdout;
    assert!(String::from_utf8_lossy(&formatted).contains(&format!("formatted node-3 for cluster {CLUSTER}")));
    let told = refusal(broker("format", "4").env_remove("KAFKA_LOG_DIRS"));
    assert!(told.contains("holds the data of node 1") && !told.contains("delete"), "{told}");
    for other in ["abcdefghijklmnopqrstug", "shop"] {
        let told = refusal(broker("start", "3").env("CLUSTER_ID", other));
        assert!(told.contains(&format!("the cluster {CLUSTER}: set CLUSTER_ID to that id")), "{told}");
    }
    first.stop();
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
    let mut command = pollux(folder.path(), &["start", "--config", "server.properties"]);
    assert!(refusal(&mut command).contains("./pollux-data holds a node"));
    fs::write(folder.path().join("server.properties"), text("./pollux-data")).expect("written");
    let mut node = start(&mut command, port);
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
    node.stop();
    assert!(!folder.path().join("new").exists());
}

#[test]
fn a_restarted_process_does_not_go_on_without_the_file_that_the_start_has_found() {
    let port = ports().0;
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("pollux.toml");
    fs::write(&file, format!("[network]\nlisten = {port}\n")).expect("written");
    let mut node = start(&mut pollux(folder.path(), &["start", "--data=."]), port);
    fs::remove_file(file).expect("removed");
    node.kill_part("controlplane");
    assert_eq!(node.wait_for_failure(), 78);
    assert!(node.log().contains("reading the configuration"));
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

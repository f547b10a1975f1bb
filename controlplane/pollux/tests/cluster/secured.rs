//! TLS and SASL between nodes, on controller listeners, and in `pollux perf`.

use super::{CLUSTER_ID, describe_quorum};
use crate::common::{PATIENCE, Running, ports, until};
use harness::secured_run::tls_file;
use perf::client::{CallError, ClientSecurity, Connection, api_versions_request};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use wire::messages::DescribeQuorumRequest;

fn module(password: &str) -> String {
    format!(
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=node password={password};"
    )
}

fn trust() -> String {
    format!("ssl.truststore.location={}", tls_file("ca.pem"))
}

fn scram(password: &str) -> Vec<String> {
    vec!["security.protocol=SASL_SSL".into(), "sasl.mechanism=SCRAM-SHA-256".into(), trust(), module(password)]
}

fn tls_only() -> Vec<String> {
    vec!["security.protocol=SSL".into(), trust()]
}

fn connect(port: u16, properties: &[String]) -> Result<Connection, CallError> {
    let security = ClientSecurity::from_pairs(properties.iter().filter_map(|it| it.split_once('='))).unwrap();
    Connection::open_secured(SocketAddr::from(([127, 0, 0, 1], port)), PATIENCE, &security)
}

/// Formats and starts a node, all of whose listeners have this protocol.
fn start(data: &Path, protocol: &str, own: &[&str]) -> Running {
    let shared = [
        &format!("listener.security.protocol.map=PLAINTEXT:{protocol},CONTROLLER:{protocol}"),
        "inter.broker.listener.name=PLAINTEXT",
        &format!("ssl.keystore.location={}", tls_file("node.pem")),
        &trust(),
        "sasl.enabled.mechanisms=SCRAM-SHA-256",
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
        "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
        &format!("listener.name.plaintext.scram-sha-256.{}", module("secret")),
        &format!("listener.name.controller.scram-sha-256.{}", module("secret")),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:node;User:CN=node,O=Pollux",
        "durability=cache",
    ];
    let set = [&shared, own].concat();
    let line = format!("format --cluster-id {CLUSTER_ID} --add-scram=SCRAM-SHA-256=[name=node,password=secret]");
    let output = super::command(&line, data).args(set.iter().map(|it| format!("--set={it}"))).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    Running::start(data, &set)
}

fn lone_controller(data: &Path, port: u16, protocol: &str, own: &[&str]) -> Running {
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{port}");
    let listeners = format!("listeners=CONTROLLER://127.0.0.1:{port}");
    start(data, protocol, &[&["process.roles=controller", &voters, &listeners], own].concat()).ready()
}

/// Returns all that it has printed, as an error if it has failed.
fn perf(node: &Running, line: &str, properties: &[String]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.arg("perf").args(line.split(' ')).args(["--topic=t", &format!("--bootstrap-server={}", node.address())]);
    let output = command.arg("--command-property").args(properties).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[test]
fn two_voters_found_a_cluster_with_scram_and_replicate_while_all_logins_are_renewed() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = ports();
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{first},2@127.0.0.1:{second}");
    let nodes = ["id=1", "id=2"].map(|id| {
        start(
            &folder.path().join(id),
            "SASL_SSL",
            &[id, &voters, "min.insync.replicas=2", "connections.max.reauth.ms=1300"],
        )
    });
    let nodes = nodes.map(Running::ready);
    let mut at_controller = connect(first, &scram("secret")).unwrap();
    let run = |line| perf(&nodes[0], line, &scram("secret")).unwrap();
    run("produce --create-topic --partitions=2 --replication-factor=2 --num-records=20 --record-size=500000");
    // The second record is due after the producer's login has expired.
    let printed = run("produce --num-records=2 --throughput=0.7 --record-size=100");
    assert!(!printed.contains("is opened again"), "{printed}");
    assert!(run("consume").contains(", 22, "));
    run("end-to-end --num-records=10 --record-size=100");
    run("produce --num-records=10 --record-size=100 --acks=0");
    for node in &nodes {
        until("a renewed login of the follower", || (node.metric("reauthentications_total") > 0).then_some(()));
    }
    assert!(at_controller.call(3, &api_versions_request()).is_ok(), "it renews its expired login");
    let error = perf(&nodes[0], "consume", &scram("guess")).unwrap_err();
    assert!(error.contains("SASL_AUTHENTICATION_FAILED") && !error.contains("guess"), "{error}");
}

#[test]
fn a_controller_serves_no_stranger_and_strangers_make_room_for_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let port = ports().0;
    let controller = lone_controller(&folder.path().join("data"), port, "SASL_SSL", &[]);
    let mut stranger = connect(port, &tls_only()).unwrap();
    assert_eq!(stranger.call(3, &api_versions_request()).unwrap().error_code, 0);
    assert!(matches!(stranger.call(0, &DescribeQuorumRequest::default()), Err(CallError::Closed)));
    assert!(connect(port, &scram("guess")).is_err());
    assert!(controller.metrics().contains("\npollux_controller_logins_failed_total 2\n"));

    // With 200 descriptors, the listener takes 100 connections, and 50 strangers.
    let mut earlier = connect(port, &scram("secret")).unwrap();
    let process = format!("--pid={}", controller.part("controlplane").unwrap());
    assert!(Command::new("prlimit").args([&process, "--nofile=200"]).status().unwrap().success());
    let _silent: Vec<TcpStream> = (0..120).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    assert_eq!(describe_quorum(&mut connect(port, &scram("secret")).unwrap()).leader_id, 1);
    assert_eq!(describe_quorum(&mut earlier).leader_id, 1);
}

#[test]
fn a_controller_knows_peers_by_their_certificates_and_renews_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let port = ports().0;
    let store = folder.path().join("store.pem");
    std::fs::copy(tls_file("expired.pem"), &store).unwrap();
    let location = format!("listener.name.controller.ssl.keystore.location={}", store.display());
    let _controller =
        lone_controller(&folder.path().join("data"), port, "SSL", &[&location, "ssl.client.auth=required"]);
    let error_code = |name: &str| {
        let properties = [tls_only(), vec![format!("ssl.keystore.location={}", tls_file(name))]].concat();
        Some(connect(port, &properties).ok()?.call(0, &DescribeQuorumRequest::default()).ok()?.error_code)
    };
    assert_eq!(error_code("node.pem"), None);
    std::fs::copy(tls_file("node.pem"), &store).unwrap();
    let denied = wire::ErrorCode::ClusterAuthorizationFailed.code();
    assert!(error_code("node.pem").is_some_and(|code| code != denied));
    assert_eq!([error_code("alice.pem"), error_code("stranger.pem")], [Some(denied), None]);
}

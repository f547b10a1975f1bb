//! Who may found a cluster, who may join one, and the roles of nodes.

use super::{CLUSTER_ID, assert_refused, assert_succeeds, create_topic, flags, metadata, pollux, values, write};
use crate::common::{Running, ports, signal, until};
use crate::promises::executable::Executable;
use rustix::process::Signal;

/// The settings of node 1 of two controllers, as static voters and as bootstrap servers.
fn quorums() -> [String; 2] {
    let (own, other) = ports();
    let listeners = format!("--set=listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{own}");
    [
        format!("{listeners} --set=controller.quorum.voters=1@127.0.0.1:{own},2@127.0.0.1:{other}"),
        format!("{listeners} --set=controller.quorum.bootstrap.servers=127.0.0.1:{own},127.0.0.1:{other}"),
    ]
}

#[test]
fn a_start_never_creates_a_voter() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path();
    let [fixed, dynamic] = quorums();
    for command in ["start", "controlplane", "dataplane", &format!("start --cluster-id {CLUSTER_ID}")] {
        assert_refused(&format!("{command} {fixed}"), data, "a start never formats a voter");
    }
    for (settings, advice) in [(&fixed, "a start never formats a voter"), (&dynamic, "give its id with --cluster-id")] {
        let doctor = pollux(&format!("doctor {settings}"), data);
        assert!(doctor.success && doctor.out.contains(advice), "it works before the format: {doctor:?}");
    }
    assert_refused(&format!("start {dynamic}"), data, "give its id with --cluster-id");

    assert_succeeds(&format!("format {fixed} --cluster-id {CLUSTER_ID}"), data);
    assert_succeeds(&format!("doctor {fixed}"), data);
    assert_refused("start --listen 127.0.0.1:0", data, "the settings name no other node");
    let (only_itself, _) = fixed.rsplit_once(',').unwrap();
    assert_refused(&format!("start {only_itself}"), data, "the settings name no other node");
    assert_refused(&format!("start {fixed} --cluster-id AAECAwQFBgcICQoLDA0ODw"), data, "belongs to the cluster");
    std::fs::remove_dir_all(data.join("controlplane")).unwrap();
    assert_refused(&format!("start {dynamic} --cluster-id {CLUSTER_ID}"), data, "has other data of a node");
}

#[test]
fn a_format_with_unclear_voters_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let [fixed, dynamic] = quorums();
    let second = format!("2@127.0.0.1:2:{CLUSTER_ID}");
    for (arguments, reason) in [
        (fixed.clone(), "the same --cluster-id"),
        (dynamic.clone(), "needs --initial-controllers"),
        ("--no-initial-controllers".to_owned(), "name no other node"),
        (format!("{fixed} --standalone"), "give only one"),
        (
            "-s --set=process.roles=broker --set=controller.quorum.bootstrap.servers=localhost:1".to_owned(),
            "for a controller",
        ),
        (format!("{fixed} --initial-controllers {second}"), "give only one"),
        (format!("{dynamic} --initial-controllers {second}"), "node 1 is no controller"),
        (format!("{dynamic} --initial-controllers 1@127.0.0.1:1:{CLUSTER_ID},{second}"), "1 and 2 share"),
    ] {
        assert_refused(&format!("format {arguments}"), &data, reason);
    }
    assert!(pollux("format --initial-controllers 1@127.0.0.1:1", &data).err.contains("ID@HOST:PORT:DIRECTORY-ID"));
    assert!(!data.exists());
}

#[test]
fn a_lone_node_stays_alone_whatever_its_settings_say() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    assert_succeeds("format", &data);
    assert_refused("start --nodes 3 --listen 127.0.0.1:0", &data, "--nodes 1");
    let (own, other) = ports();
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{own},2@127.0.0.1:{other}");
    let mut node = Running::start(&data, &[&voters]).ready();
    assert!(std::net::TcpListener::bind(("127.0.0.1", own)).is_ok(), "it binds no controller port");
    node.stop();
    assert!(node.log().contains("controller.quorum.voters is ignored"));
}

#[test]
fn a_broker_joins_a_node_that_is_only_a_controller() {
    let folder = tempfile::tempdir().unwrap();
    let [controllers, brokers] = ["controller", "broker"].map(|name| folder.path().join(name));
    let port = ports().0;
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{port}");
    let shared = [&voters, "controller.listener.names=QUORUM"];
    let listeners = format!("listeners=QUORUM://127.0.0.1:{port}");
    let set = [&shared[..], &["process.roles=controller", &listeners]].concat();
    assert_succeeds(&format!("format --cluster-id {CLUSTER_ID} {}", flags(&set)), &controllers);
    assert_succeeds(&format!("doctor {}", flags(&set)), &controllers);
    assert_refused(&format!("dataplane {}", flags(&set)), &controllers, "has no data plane");
    let mut controller = Running::start(&controllers, &set).ready();
    assert_eq!(controller.part("dataplane"), None);
    assert!(!controllers.join("namespace").exists());

    let first = controller.kill_part("controlplane");
    until("a new control plane", || controller.part("controlplane").filter(|pid| *pid != first));
    let set = [&shared[..], &["process.roles=broker", "id=2"]].concat();
    let mut broker = Running::start_with_flags(&brokers, &["--cluster-id", CLUSTER_ID], &set).ready();
    assert_eq!(metadata(&mut broker.client()).cluster_id.as_deref(), Some(CLUSTER_ID));
    assert_eq!(create_topic(&mut broker.client()).replica_nodes, [2]);
    assert_eq!(values(write(&mut [broker.client()], b"a")), [b"a"]);
    broker.stop();
    controller.stop();
}

#[test]
fn a_lone_node_needs_no_free_controller_port() {
    let folder = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listeners = format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{}", taken.local_addr().unwrap());
    assert_succeeds(&format!("doctor --set=listeners={listeners}"), folder.path());
}

#[test]
fn a_node_that_may_be_meant_to_join_says_that_it_stays_alone() {
    let folder = tempfile::tempdir().unwrap();
    let server = format!("controller.quorum.bootstrap.servers=localhost:{}", ports().0);
    let mut node =
        Running::start_with_flags(&folder.path().join("data"), &["--cluster-id", CLUSTER_ID], &[&server]).ready();
    node.stop();
    assert!(node.log().contains("founds a cluster of its own"));
}

#[test]
fn a_broker_whose_id_another_node_has_taken_stops_for_good() {
    let folder = tempfile::tempdir().unwrap();
    let port = ports().0;
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{port}");
    let start = |name: &str, own: [&str; 2]| {
        let set = [&own[..], &[&voters, "broker.heartbeat.interval.ms=200", "broker.session.timeout.ms=1500"]].concat();
        Running::start_with_flags(&folder.path().join(name), &["--cluster-id", CLUSTER_ID], &set).ready()
    };
    let _controller = start("voter", ["process.roles=controller", &format!("listeners=CONTROLLER://127.0.0.1:{port}")]);
    let mut first = start("first", ["process.roles=broker", "id=2"]);
    let paused = first.part("controlplane").unwrap();
    signal(paused, Signal::STOP);
    let mut second = start("second", ["process.roles=broker", "id=2"]);
    signal(paused, Signal::CONT);
    assert_eq!(first.wait_for_failure(), 78);
    assert!(first.log().contains("give each node its own node.id"));
    second.stop();
}

#[test]
fn a_broker_says_that_its_voters_name_a_port_for_clients() {
    let folder = tempfile::tempdir().unwrap();
    let other = Running::start(&folder.path().join("other"), &[]).ready();
    let set = [&format!("controller.quorum.voters=1@127.0.0.1:{}", other.port), "process.roles=broker", "id=2"];
    let broker = Running::start_with_flags(&folder.path().join("broker"), &["--cluster-id", CLUSTER_ID], &set);
    until("the warning", || broker.log().contains("may be mixed up").then_some(()));
}

#[test]
fn the_health_check_warns_of_too_few_brokers_for_a_new_topic() {
    let folder = tempfile::tempdir().unwrap();
    let node = Running::start(&folder.path().join("data"), &["default.replication.factor=3"]).ready();
    let health = Executable::current().run(&["cluster", "health", "-b", &node.address().to_string()]);
    assert!(health.code == 0 && health.out.contains("needs 3 brokers, but the cluster has 1"), "{}", health.out);
}

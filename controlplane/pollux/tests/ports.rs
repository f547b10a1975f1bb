//! A node on a TAP port, and the kernel's TCP as its client. Each test has a network namespace of its own.

use crate::common::{PATIENCE, Running, signal, until};
use harness::network_namespace::NetworkNamespace;
use harness::topics::prepare_topic;
use perf::client::{Connection, fetch_request};
use perf::producer_test::produce_one_by_one;
use rustix::process::Signal;
use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use wire::messages::MetadataRequest;

const NODE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)), 9092);
const SETTINGS: [&str; 5] = [
    "listen=\":9092\"",
    "listener_ports=PLAINTEXT:data",
    "port.data.device=tap:tap0",
    "port.data.addresses=10.0.0.2/24",
    "durability=cache",
];

/// Moves this thread into a new namespace that has the interface tap0. None if the test cannot run.
fn enter_namespace() -> Option<NetworkNamespace> {
    let made = NetworkNamespace::new().and_then(|namespace| {
        namespace.run("ip tuntap add dev tap0 mode tap multi_queue")?;
        Ok(namespace)
    });
    let namespace = made.inspect_err(|_| println!("skipped: a TAP port needs root, iproute2 and /dev/net/tun")).ok()?;
    namespace.run("ip address add 10.0.0.1/24 dev tap0").unwrap();
    namespace.run("ip link set tap0 up").unwrap();
    namespace.enter().unwrap();
    Some(namespace)
}

fn start(data: &Path, more: &[&str]) -> Running {
    Running::start(data, &[&SETTINGS, more].concat()).ready()
}

/// A client whose first request was answered.
fn served_client() -> Connection {
    let mut client = Connection::open(NODE, PATIENCE).unwrap();
    let brokers = client.call(12, &MetadataRequest::default()).unwrap().brokers;
    assert_eq!((&*brokers[0].host, brokers[0].port), ("10.0.0.2", 9092), "a wildcard advertises the port's address");
    client
}

fn tool(name: &str, data: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.arg(name).arg(data).args(words);
    command
}

fn text_of(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_node_on_a_port_serves_on_all_cores_and_shows_its_connections() {
    let Some(_namespace) = enter_namespace() else { return };
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let mut node = start(&data, &["cores=2"]);
    // The chance that all of them belong to one core is 1 in 2^31.
    let mut clients: Vec<Connection> = (0..32).map(|_| served_client()).collect();
    let listed = text_of(tool("connections", &data, &["--json", "--peer", "10.0.0.1"]).output().unwrap());
    let rows: Vec<inspect::ConnectionRow> = listed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(rows.len(), clients.len(), "{listed}");
    let is_open = |row: &inspect::ConnectionRow| row.state == "ESTABLISHED" && row.round_trip_micros.is_some();
    assert!(rows.iter().all(|row| is_open(row) && row.local == NODE && row.receive_window > 0), "{listed}");
    assert!([0, 1].iter().all(|core| rows.iter().any(|row| row.core == *core)), "{listed}");
    let table =
        text_of(tool("connections", &data, &["--tcp-port", &rows[0].peer.port().to_string()]).output().unwrap());
    let starts: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().take(3).collect()).collect();
    assert_eq!(starts, [["STATE", "LOCAL", "PEER"], ["ESTABLISHED", "10.0.0.2:9092", &rows[0].peer.to_string()]]);

    prepare_topic(NODE, "orders", 1, &[]).unwrap();
    produce_one_by_one(NODE, &["--topic", "orders", "--connections", "4", "--num-records", "200"]).unwrap();
    // Some of these clients are on the core of the partition, and some are not.
    for client in &mut clients {
        let answer = client.call(11, &fetch_request("orders", 0, 0, 1 << 20, Duration::ZERO)).unwrap();
        let partition = &answer.responses[0].partitions[0];
        assert!(partition.high_watermark == 200 && partition.records.as_ref().unwrap().len() > 200 << 10);
    }
    assert_eq!(node.metric("connections_moved_total"), 0);
    for name in ["port_received_frames_total", "port_sent_frames_total", "tcp_connections"] {
        until(name, || (node.metric(name) >= 32).then_some(()));
    }
    node.stop();
    let refused = tool("connections", &data, &[]).output().unwrap();
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("running node"));
}

#[test]
fn tcpdump_reads_the_capture_of_one_connection() {
    if Command::new("tcpdump").arg("--version").output().is_err() {
        return println!("skipped: tcpdump is not installed");
    }
    let Some(_namespace) = enter_namespace() else { return };
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (folder.path().join("data"), folder.path().join("frames.pcap"));
    let mut node = start(&data, &["cores=1"]);
    let mut chosen = served_client();
    let listed = text_of(tool("connections", &data, &["--json"]).output().unwrap());
    let port = serde_json::from_str::<inspect::ConnectionRow>(&listed).unwrap().peer.port().to_string();
    let mut capture = tool("capture", &data, &["--tcp-port", &port, "--output"]);
    let mut capture = capture.arg(&file).stderr(Stdio::piped()).spawn().unwrap();
    let (mut messages, mut said) = (BufReader::new(capture.stderr.take().unwrap()), String::new());
    messages.read_line(&mut said).unwrap();
    assert!(said.starts_with("capturing"), "{said}");
    let _other = served_client();
    chosen.call(12, &MetadataRequest::default()).unwrap();
    signal(capture.id(), Signal::INT);
    messages.read_to_string(&mut said).unwrap();
    assert!(capture.wait().unwrap().success(), "{said}");

    let mut tcpdump = Command::new("tcpdump");
    let dump = text_of(tcpdump.args(["-n", "-r", "-"]).stdin(std::fs::File::open(&file).unwrap()).output().unwrap());
    let (client, server) = (format!("10.0.0.1.{port}"), "10.0.0.2.9092");
    for direction in [format!("{client} > {server}: Flags [P.]"), format!("{server} > {client}: Flags [P.]")] {
        assert!(dump.contains(&direction), "{dump}");
    }
    assert!(dump.lines().all(|line| line.contains(&client)), "{dump}");
    assert!(said.contains(&format!("{} frames captured, 0 dropped", dump.lines().count())), "{said}");
    node.stop();
}

#[test]
fn the_log_and_the_metrics_show_the_link_and_a_duplicate_address() {
    let Some(namespace) = enter_namespace() else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut node = start(&folder.path().join("data"), &["cores=1"]);
    let mut client = served_client();
    let lines = |words: &str| node.log().lines().filter(|line| line.contains(words) && line.contains("data")).count();
    let is = |up: u64| node.metric("port_links_up") == up && node.metric("port_links_down") == 1 - up;
    until("the first state", || is(1).then_some(()));
    namespace.run("ip link set tap0 down").unwrap();
    until("link down", || (is(0) && lines("link is down") == 1).then_some(()));
    namespace.run("ip link set tap0 up").unwrap();
    until("link up", || (is(1) && lines("link is up") == 1).then_some(()));
    assert_eq!(node.metric("port_link_losses_total"), 1);
    client.call(12, &MetadataRequest::default()).expect("the connection has outlived the loss of the link");

    // The kernel takes the node's address, and announces it when its interface gets another MAC address. It may have
    // answered a probe of the node before, so both of its MAC addresses begin alike.
    namespace.inside(|| Ok(std::fs::write("/proc/sys/net/ipv4/conf/tap0/arp_notify", "1")?)).unwrap();
    namespace.run("ip link set tap0 address 02:00:00:00:77:01").unwrap();
    namespace.run("ip address add 10.0.0.2/24 dev tap0").unwrap();
    namespace.run("ip link set tap0 address 02:00:00:00:77:02").unwrap();
    until("the conflict", || (lines("other=02:00:00:00:77:") > 0).then_some(()));
    assert!(node.metric("port_address_conflicts_total") > 0);
    node.stop();
}

#[test]
fn a_silent_client_learns_that_the_data_plane_has_died_or_stopped() {
    let Some(_namespace) = enter_namespace() else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut node = start(&folder.path().join("data"), &["cores=1"]);
    let silent_client = || {
        let client = TcpStream::connect(NODE).unwrap();
        client.set_read_timeout(Some(PATIENCE)).unwrap();
        // One core accepts in order, so it has the silent client when it has answered a later one.
        served_client();
        client
    };
    let mut client = silent_client();
    node.kill_part("dataplane");
    assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    node.wait_ready();
    let mut client = silent_client();
    node.stop();
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
}

#[test]
fn a_missing_device_ends_the_start_with_its_name() {
    let Some(_namespace) = enter_namespace() else { return };
    let folder = tempfile::tempdir().unwrap();
    let settings = SETTINGS.map(|set| if set.ends_with("tap0") { "port.data.device=tap:absent" } else { set });
    let mut node = Running::start(&folder.path().join("data"), &settings);
    node.wait_for_failure();
    assert!(node.log().contains("tap:absent cannot be used"), "{}", node.log());
}

//! A node on a bond of two TAP devices, which a bridge of the kernel joins.

use crate::common::{PATIENCE, Running, until};
use harness::network_namespace::NetworkNamespace;
use perf::client::Connection;
use std::net::SocketAddr;
use wire::messages::MetadataRequest;

const SETTINGS: [&str; 8] = [
    "listen=\":9092\"",
    "listener_ports=PLAINTEXT:data",
    "port.data.device=tap:tap0",
    "port.data.second_device=tap:tap1",
    "port.data.bond=active-backup",
    "port.data.addresses=10.0.0.2/24",
    "durability=cache",
    "cores=1",
];

/// Moves this thread into a new namespace that has the bridge. None if the test cannot run.
fn enter_namespace() -> Option<NetworkNamespace> {
    let made = NetworkNamespace::new().and_then(|namespace| {
        namespace.run("ip link add name switch address 02:00:00:00:00:01 up type bridge")?;
        for tap in ["tap0", "tap1"] {
            namespace.run(&format!("ip tuntap add dev {tap} mode tap multi_queue"))?;
            namespace.run(&format!("ip link set {tap} master switch up"))?;
        }
        Ok(namespace)
    });
    let namespace = made.inspect_err(|_| println!("skipped: this bond needs root, a bridge and /dev/net/tun")).ok()?;
    namespace.run("ip address add 10.0.0.1/24 dev switch").unwrap();
    namespace.enter().unwrap();
    Some(namespace)
}

#[test]
fn a_connection_outlives_each_member_and_the_log_and_the_metrics_show_them() {
    let Some(namespace) = enter_namespace() else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut node = Running::start(&folder.path().join("data"), &SETTINGS).ready();
    let mut client = Connection::open(SocketAddr::from(([10, 0, 0, 2], 9092)), PATIENCE).unwrap();
    let are_up = |up: u64| node.metric("port_members_up") == up && node.metric("port_members_down") == 2 - up;
    for (tap, member) in [("tap0", "member=\"device\""), ("tap1", "member=\"second_device\"")] {
        until("both members", || are_up(2).then_some(()));
        namespace.run(&format!("ip link set {tap} down")).unwrap();
        let is_logged = || node.log().lines().any(|line| line.contains("has no link") && line.contains(member));
        until("the loss of a member", || (are_up(1) && is_logged()).then_some(()));
        client.call(12, &MetadataRequest::default()).expect("the connection goes on");
        namespace.run(&format!("ip link set {tap} up")).unwrap();
    }
    assert_eq!((node.metric("port_member_losses_total"), node.metric("port_link_losses_total")), (2, 0));
    // A broker of a cluster gives up its leaderships by this gauge.
    namespace.run("ip link set tap0 down").unwrap();
    namespace.run("ip link set tap1 down").unwrap();
    until("the loss of the link", || (are_up(0) && node.metric("port_links_down") == 1).then_some(()));
    node.stop();
}

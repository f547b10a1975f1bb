//! Each example of `hw-configs` starts a node that serves a record. The tests replace only what this machine lacks: the
//! directory, sizes, CPUs, host names and devices.

use super::{Host, TOPIC, connect, try_write, values, write};
use crate::common::records::create_topic;
use crate::common::{Running, until};
use harness::topics::{creation, replicated};
use std::path::Path;
use std::process::Command;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../hw-configs");
const VALUE: &[u8] = b"a record";

fn command(host: &Host, file: &str, subcommand: &str, node: &str, settings: &str) -> Command {
    let mut command = host.command(subcommand, node, settings);
    command.arg("--config").arg(Path::new(FOLDER).join(file));
    command
}

fn assert_serves(host: &Host, file: &str, settings: &str, address: &str) {
    let mut node = host.spawn(command(host, file, "start", "node", settings)).ready();
    let mut client = connect(address);
    create_topic(&mut client, TOPIC, 1);
    write(&mut client, 0, VALUE);
    assert_eq!(values(&mut client, 0), [VALUE]);
    node.stop();
}

#[test]
fn each_file_has_a_test() {
    let names = std::fs::read_dir(FOLDER).unwrap().map(|entry| entry.unwrap().file_name());
    for name in names.filter(|name| name.as_encoded_bytes().ends_with(b".toml")) {
        assert!(include_str!("hw_configs.rs").contains(&format!("{name:?}")), "add a test for {name:?} to {}", file!());
    }
}

#[test]
fn laptop() {
    let Some(host) = Host::enter() else { return };
    assert_serves(&host, "laptop.toml", "cores=1", "127.0.0.1:9092");
}

#[test]
fn server_example() {
    let Some(host) = Host::enter() else { return };
    assert_serves(&host, "server-example.toml", "cores=1", "127.0.0.1:9092");
}

fn start_member(host: &Host, file: &str, id: u8, settings: &str) -> Running {
    let command = |subcommand| command(host, file, subcommand, &format!("node-{id}"), settings);
    let formatted = command("format").args(["--cluster-id", "cG9sbHV4LXRlc3QtMDAwMA"]).output().unwrap();
    assert!(formatted.status.success(), "{}", String::from_utf8_lossy(&formatted.stderr));
    host.spawn(command("start"))
}

fn assert_cluster_serves(addresses: [&str; 3]) {
    let mut clients = addresses.map(connect);
    let request = replicated(creation(TOPIC, 1, &[]), -1);
    let created = until("three brokers for the topic", || {
        clients[0].call(7, &request).unwrap().topics.pop().filter(|topic| topic.error_code == 0)
    });
    assert_eq!(created.replication_factor, 3);
    let leader = until("a leader", || clients.iter_mut().position(|client| try_write(client, 0, VALUE) == 0));
    assert_eq!(values(&mut clients[leader], 0)[0], VALUE);
}

#[test]
fn cluster_member() {
    let Some(host) = Host::enter() else { return };
    let voters = "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.2:9093,3@127.0.0.3:9093";
    let _nodes = [1, 2, 3].map(|id| {
        let settings = format!("id={id} cores=1 listen=127.0.0.{id}:9092 metrics=127.0.0.{id}:9644 {voters}");
        start_member(&host, "cluster-member.toml", id, &settings)
    });
    assert_cluster_serves(["127.0.0.1:9092", "127.0.0.2:9092", "127.0.0.3:9092"]);
}

/// TAP devices on a bridge stand in for the cards, and files for the drives.
#[test]
fn bare_metal() {
    let Some(host) = Host::enter() else { return };
    host.run("ip link add name switch up address 02:00:00:00:00:01 type bridge");
    host.run("ip address add 10.20.0.1/24 dev switch");
    for id in 1..=3 {
        host.run(&format!("ip address add 10.1.0.1{id}/32 dev lo"));
        host.run(&format!("ip tuntap add dev card{id} mode tap"));
        host.run(&format!("ip link set card{id} master switch up"));
    }
    let _nodes = [1, 2, 3].map(|id| {
        let settings = format!("cores=1 device=auto port.data.device=tap:card{id} metrics=127.0.0.{id}:9644");
        start_member(&host, &format!("bare-metal/node-{id}.toml"), id, &settings)
    });
    assert_cluster_serves(["10.20.0.11:9092", "10.20.0.12:9092", "10.20.0.13:9092"]);
}

#[test]
fn test_namespaces() {
    let Some(host) = Host::enter_with_dpdk() else { return };
    host.run("ip link add name veth0 type veth peer name veth1");
    host.run("ethtool -K veth1 tx off tso off gso off");
    host.run("ip address add 10.0.0.1/24 dev veth1");
    // Both ends are in one namespace here, so the kernel must not answer at the node's end.
    host.run("ip link set veth0 arp off addrgenmode none");
    host.run("ip link set veth0 up");
    host.run("ip link set veth1 up");
    assert_serves(&host, "test-namespaces.toml", "", "10.0.0.2:9092");
}

/// virtio-net has no profile.
#[test]
fn test_qemu() {
    let Some(host) = Host::enter_with_dpdk() else { return };
    let card = host.plug_in("iavf", "10.0.0.1/24", 1500);
    assert_serves(&host, "test-qemu.toml", &format!("port.data.device={}", card.address), "10.0.0.2:9092");
}

#[test]
fn server_one_card() {
    let Some(host) = Host::enter_with_dpdk() else { return };
    let card = host.plug_in("bnxt", "192.0.2.1/24", 1500);
    let settings = format!("cores=1 port.data.device={}", card.address);
    assert_serves(&host, "server-one-card.toml", &settings, "192.0.2.10:9092");
}

/// A file stands in for the drive. The port `inside` only starts, because a kernel may lack VLANs.
#[test]
fn server_two_cards() {
    let Some(host) = Host::enter_with_dpdk() else { return };
    let inside = host.plug_in("mlx5", "10.20.0.1/16", 9000).address;
    let outside = host.plug_in("ice", "192.0.2.1/24", 1500).address;
    // The port allows only clients behind its gateway.
    host.run("ip address add 198.51.100.1/32 dev lo");
    host.run("ip route add 192.0.2.11 dev ice src 198.51.100.1");
    let settings = format!("cores=1 device=auto port.inside.device={inside} port.outside.device={outside}");
    assert_serves(&host, "server-two-cards.toml", &settings, "192.0.2.11:9093");
}

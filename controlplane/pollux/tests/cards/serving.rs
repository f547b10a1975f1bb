//! Records pass through each card unchanged, and outlive the loss of the card.

use super::fake_cards::{DRIVERS, FakeCard, Order};
use super::{Host, TOPIC, connect, values, write};
use crate::common::records::create_topic;
use crate::common::{Running, until};
use batch::{Batches, Records};
use perf::client::{Connection, fetch_request};
use std::time::Duration;

const NODE: &str = "10.0.0.2:9092";
/// The partitions below this one get one short record each, and this one gets the long records.
const BULK: i32 = 40;

fn start(host: &Host, card: &FakeCard, more: &str) -> Running {
    let port = format!("listen=:9092 listener_ports=PLAINTEXT:data port.data.device={}", card.address);
    host.spawn(host.command("start", "node", &format!("{port} durability=cache {more}"))).ready()
}

/// Bytes that differ with the seed and do not repeat, so that a misplaced piece shows.
fn value(seed: usize, len: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        bytes.extend_from_slice(&(seed << 32 | bytes.len()).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes());
    }
    bytes
}

/// The response makes the longest chains of buffers: each batch is just long enough to be read in place.
fn assert_fetches_many_partitions(client: &mut Connection) {
    let short = |partition: i32| value(partition as usize, 2048 + 45 * partition as usize);
    let fetch = |partition| fetch_request(TOPIC, partition, 0, 1 << 20, Duration::ZERO);
    (0..BULK).for_each(|partition| write(client, partition, &short(partition)));
    let mut request = fetch(0);
    request.topics[0].partitions =
        (0..BULK).flat_map(|partition| fetch(partition).topics.remove(0).partitions).collect();
    let partitions = client.call(11, &request).unwrap().responses.remove(0).partitions;
    assert_eq!(partitions.len(), BULK as usize);
    for partition in partitions {
        let bytes = partition.records.unwrap();
        let batch = Batches::new(&bytes).next().unwrap().unwrap();
        let record = Records::new(batch.body(), 1).next().unwrap().unwrap();
        assert!(record.value.unwrap() == short(partition.partition_index));
    }
}

/// The firmware answers no question during the transfer.
fn assert_serves(card: &FakeCard, address: &str) {
    card.order(Order::HoldFirmware);
    until("a question to the firmware", || card.is_firmware_asked().then_some(()));
    let mut client = connect(address);
    create_topic(&mut client, TOPIC, BULK + 1);
    let long: Vec<Vec<u8>> = (1..=10).map(|index| value(index, index * 90_000)).collect();
    long.iter().for_each(|value| write(&mut client, BULK, value));
    assert!(values(&mut client, BULK) == long);
    assert_fetches_many_partitions(&mut client);
    card.order(Order::ReleaseFirmware);
}

/// gve gets each frame as one copy, and mlx5 joins segments itself.
fn assert_ends_clean(mut node: Running, driver: &str) {
    let (name, least) =
        if driver == "gve" { ("port_sent_frames_total", 500) } else { ("port_external_bytes_total", 1 << 20) };
    until(name, || (node.metric(name) >= least).then_some(()));
    until("joined segments", || (driver == "mlx5" || node.metric("tcp_joined_segments_total") > 0).then_some(()));
    assert_eq!(node.metric("port_send_errors_total"), 0);
    assert_eq!(node.metric("port_passed_frames_total"), 0);
    node.stop();
    assert!(!node.log().contains("fake card:"));
}

#[test]
fn a_node_serves_checked_records_on_each_card() {
    for driver in DRIVERS {
        let Some(host) = Host::enter_with_dpdk() else { return };
        let (mtu, more) = match driver {
            "mlx5" => (1500, "cores=1 port.data.large_receive_offload=true"),
            "ena" => (9000, "cores=1 physical_addresses=true"),
            "gve" => (8896, "cores=2"),
            _ => (1500, "cores=1"),
        };
        // The kernel finds a node with IPv6 only through multicast.
        let (kernel, ours, address) = match driver {
            "iavf" => ("fd00::1/64 nodad", "fd00::2/64", "[fd00::2]:9092"),
            _ => ("10.0.0.1/24", "10.0.0.2/24", NODE),
        };
        println!("on {driver}");
        let card = host.plug_in(driver, kernel, mtu);
        let node = start(&host, &card, &format!("port.data.addresses={ours} port.data.mtu={mtu} {more}"));
        assert_serves(&card, address);
        assert_ends_clean(node, driver);
    }
}

/// A fault of a fake card ends with its process, so the restarted data plane can serve the records again.
fn assert_outlives(driver: &str, fault: Order, reason: &str) {
    let Some(host) = Host::enter_with_dpdk() else { return };
    let card = host.plug_in(driver, "10.0.0.1/24", 1500);
    let mut node = start(&host, &card, "cores=1 port.data.addresses=10.0.0.2/24");
    let mut client = connect(NODE);
    create_topic(&mut client, TOPIC, 1);
    let acknowledged: Vec<Vec<u8>> = (0..8).map(|seed| value(seed, 100_000)).collect();
    acknowledged.iter().for_each(|value| write(&mut client, 0, value));
    assert!(values(&mut client, 0) == acknowledged);
    let first = node.part("dataplane").unwrap();
    node.process.allow_restarts("dataplane", &[harness::EXIT_DEVICE_LOST]);
    card.order(fault);
    until("the message", || node.log().contains(&format!("port data is lost: {reason}")).then_some(()));
    until("the next data plane", || node.part("dataplane").filter(|next| *next != first));
    node.wait_ready();
    assert!(values(&mut connect(NODE), 0) == acknowledged);
    node.stop();
    assert!(!node.log().contains("fake card:"));
}

#[test]
fn a_reset_restarts_the_data_plane() {
    assert_outlives("bnxt", Order::Reset, "its device was reset");
    assert_outlives("ena", Order::UnreportedReset, "its device was reset");
}

#[test]
fn a_removal_restarts_the_data_plane() {
    assert_outlives("mlx5", Order::Remove, "its device was removed");
}

#[test]
fn a_stall_restarts_the_data_plane() {
    assert_outlives("ice", Order::Stall, "its device has accepted no frame");
}

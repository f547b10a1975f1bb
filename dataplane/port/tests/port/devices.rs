//! The ports `tap` and `dpdk` against the kernel. Each test runs in a process and a network namespace of its own.

use crate::conversation::{ADDRESSES, NOW, configure_kernel, converse_on_all, options, wait_for_link};
use crate::frames::{burst, envelope};
use crate::namespace::{is_in_namespace, shell, wait_for};
use arena::{Arena, ArenaSize};
use base::{CoreId, DmaAddresses};
use packet::{Envelope, PayloadPiece, TcpHeader};
use pollux_port::{OpenPorts, Port, PortLoss, PortOptions};
use std::os::unix::fs::FileExt;

/// The interfaces `ours` and `kernel`.
fn add_veth(mtu: u16, queues: usize) {
    let both = format!("mtu {mtu} numrxqueues {queues} numtxqueues {queues}");
    shell(&format!(
        "ip link add ours {both} type veth peer name kernel {both}; ethtool -K kernel tx off tso off gso off
         echo 1 >/proc/sys/net/ipv6/conf/ours/disable_ipv6; ip link set ours up; ip link set kernel up"
    ));
}

/// The queues of all ports, core by core, and an arena from which they can send.
pub(crate) fn open(ports: &[PortOptions], cores: usize) -> (Vec<Box<dyn Port>>, Arena) {
    let ports = OpenPorts::open(ports, cores, &[], DmaAddresses::Virtual).unwrap();
    let arena =
        Arena::for_device(CoreId(0), ArenaSize { bytes: 1 << 20, oversized_max: 8192 }, ports.dma(None)).unwrap();
    let seeds = ports.into_seeds();
    seeds[0][0].withhold_reserve(&arena);
    (seeds.into_iter().flatten().map(|seed| seed.start().unwrap()).collect(), arena)
}

/// Gives the interface `kernel` its addresses, runs several connections, and takes the link down.
fn talk_to_kernel(device: &str, mtu: u16, cores: usize) -> (Vec<Box<dyn Port>>, usize) {
    let (mut ports, arena) = open(&[options(device, mtu)], cores);
    configure_kernel(&mut ports);
    let longest = converse_on_all(&mut ports, &arena, &ADDRESSES);
    assert_eq!(arena.used_bytes(), 0);
    shell("ip link set kernel down");
    wait_for_link(&mut ports, false);
    (ports, longest)
}

#[test]
fn tap_carries_long_segments_in_both_directions() {
    if is_in_namespace(false) {
        shell("ip tuntap add kernel mode tap multi_queue");
        let (ports, longest) = talk_to_kernel("tap:kernel", 1500, 2);
        assert!(longest > 1500 && ports[0].counts().segmented > 0);
        let mac = ports[0].facts().mac;
        drop(ports);
        assert_eq!(open(&[options("tap:kernel", 1500)], 1).0[0].facts().mac, mac);
    }
}

#[test]
fn a_deleted_tap_device_is_a_loss() {
    if is_in_namespace(false) {
        shell("ip tuntap add kernel mode tap multi_queue");
        let (mut ports, _) = open(&[options("tap:kernel", 1500)], 2);
        for (command, loss) in [("ip link set kernel down", None), ("ip link delete kernel", Some(PortLoss::Removed))] {
            shell(command);
            for port in &mut ports {
                burst(&mut **port, NOW);
                assert_eq!(port.loss(), loss);
            }
        }
    }
}

#[test]
fn a_refusal_says_what_to_do() {
    if is_in_namespace(false) {
        let refusal = |device, cores| {
            OpenPorts::open(&[options(device, 9000)], cores, &[], DmaAddresses::Virtual).unwrap_err().to_string()
        };
        assert!(refusal("tap:absent", 1).contains("ip tuntap add absent"));
        shell("ip tuntap add single mode tap");
        assert!(refusal("tap:single", 2).contains("multi_queue"));
        let _first = open(&[options("tap:single", 1500)], 1);
        assert!(refusal("tap:single", 1).contains("another process"));
        let advice = if cfg!(feature = "dpdk") { "ip link set single mtu 9000" } else { "--features dpdk" };
        assert!(refusal("af_packet:single", 1).contains(advice));
        shell("ip link set lo up; ip address add 10.0.0.2/32 dev lo");
        assert!(refusal("tap:single", 1).contains("the kernel has the address 10.0.0.2"));
    }
}

#[test]
fn af_packet_with_two_queues_passes_frames_to_their_owners() {
    if is_in_namespace(true) {
        add_veth(1500, 1);
        let (ports, _) = talk_to_kernel("af_packet:ours", 1500, 2);
        assert!(ports.iter().any(|port| port.counts().passed > 0));
        assert!(ports.iter().all(|port| port.counts().external_bytes == 0));
    }
}

#[test]
fn af_packet_carries_jumbo_frames() {
    if is_in_namespace(true) {
        add_veth(9000, 1);
        let (ports, longest) = talk_to_kernel("af_packet:ours", 9000, 1);
        assert!(longest == 8960 && ports[0].counts().external_bytes > 0);
    }
}

#[test]
fn af_xdp_gets_each_frame_as_one_copy() {
    if !std::fs::read_to_string("/proc/net/protocols").is_ok_and(|protocols| protocols.contains("\nXDP ")) {
        println!("skipped: the kernel has no AF_XDP");
    } else if is_in_namespace(true) {
        add_veth(3000, 2);
        let (ports, longest) = talk_to_kernel("af_xdp:ours", 3000, 2);
        assert!(longest == 2960 && ports.iter().all(|port| port.counts().external_bytes == 0));
    }
}

/// Two ports are the ends of one cable. The test changes the bytes behind the port's back, after it has taken them.
#[test]
fn a_long_piece_is_read_in_place_and_then_released() {
    if is_in_namespace(true) {
        add_veth(9000, 1);
        let (mut ports, arena) = open(&[options("af_packet:ours", 9000), options("af_packet:kernel", 9000)], 1);
        wait_for_link(&mut ports, true);
        let buffer = arena.copy(&[1; 4095]).unwrap();
        let payload = [PayloadPiece::Shared(&buffer, 0..2048), PayloadPiece::Shared(&buffer, 2048..4095)];
        let [from, to] = [0, 1].map(|index| (ports[index].facts().mac, ADDRESSES[0].0));
        let headers = Envelope { vlan: Some(100), ..envelope(from, to) }.tcp(&TcpHeader::default(), &payload);
        assert!(ports[0].send(&headers.frame(&payload)));
        let expected = [headers.frame(&[]).to_vec(), vec![2; 2048], vec![1; 2047]].concat();
        let memory = std::fs::File::options().write(true).open("/proc/self/mem").unwrap();
        memory.write_all_at(&[2; 4095], buffer.as_ptr().addr() as u64).unwrap();
        drop(buffer);
        assert!(ports[0].held_bytes() == 2048 && arena.used_bytes() > 0);
        ports[0].flush(NOW);
        assert_eq!((ports[0].held_bytes(), arena.used_bytes(), ports[0].next_deadline()), (0, 0, None));
        let (frame, _) = wait_for("the frame", || burst(&mut *ports[1], NOW).pop());
        assert!(frame == expected, "the frame has its tag, the changed long piece, and a copy of the short one");
    }
}

#[test]
fn a_deleted_interface_is_a_loss() {
    if is_in_namespace(true) {
        add_veth(1500, 1);
        let (mut ports, _) = open(&[options("af_packet:ours", 1500)], 1);
        wait_for_link(&mut ports, true);
        assert_eq!(ports[0].loss(), None);
        shell("ip link delete ours");
        assert_eq!(wait_for("the loss of the port", || ports[0].loss()), PortLoss::Removed);
    }
}

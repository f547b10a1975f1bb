//! The ports `tap` and `dpdk` against the kernel. Each test runs in a process and a network namespace of its own.

use crate::frames::{burst, envelope, pattern, segment};
use arena::{Arena, ArenaSize};
use base::{CoreId, Monotonic};
use packet::{Envelope, Flow, Mac, PayloadPiece, Seq, TcpFlags, TcpHeader, TcpOptions, ip_header_len};
use pollux_port::{OpenPorts, Port, PortOptions};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::{Duration, Instant};

const KERNEL_MAC: Mac = Mac([2, 0, 0, 0, 0, 1]);
/// The addresses of the kernel and of the port, for each version of IP.
const ADDRESSES: [(&str, &str); 2] = [("10.0.0.1", "10.0.0.2"), ("fd00::1", "fd00::2")];
const NOW: Monotonic = Monotonic::ZERO;
const PATIENCE: Duration = Duration::from_secs(30);
const INSIDE: &str = "POLLUX_TEST_IN_NAMESPACE";

/// Outside, runs the calling test again in a new namespace, and returns false.
fn is_in_namespace(needs_dpdk: bool) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let name = std::thread::current().name().unwrap().to_owned();
    let works = |script| {
        Command::new("unshare").args(["-n", "sh", "-c", script]).output().is_ok_and(|run| run.status.success())
    };
    let probe = if needs_dpdk { "ip link add type veth && ethtool veth0" } else { "ip tuntap add tap0 mode tap" };
    if needs_dpdk && !cfg!(feature = "dpdk") {
        println!("skipped: {name} needs the feature `dpdk`");
    } else if !works(probe) {
        println!("skipped: {name} needs root, and `{probe}` in a network namespace");
    } else {
        let mut again = Command::new("unshare");
        let run = again
            .arg("-n")
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", &name, "--nocapture"])
            .env(INSIDE, "1");
        let run = run.output().unwrap();
        let output = String::from_utf8_lossy(&[run.stdout, run.stderr].concat()).into_owned();
        assert!(run.status.success() && output.contains("1 passed"), "{output}");
        output.lines().filter(|line| line.contains("skipped: ")).for_each(|line| println!("{line}"));
    }
    false
}

fn shell(script: &str) {
    let run = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(run.status.success(), "{script}: {}", String::from_utf8_lossy(&run.stderr));
}

fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::yield_now();
    }
}

/// The interfaces `ours` and `kernel`.
fn add_veth(mtu: u16, queues: usize) {
    let both = format!("mtu {mtu} numrxqueues {queues} numtxqueues {queues}");
    shell(&format!(
        "ip link add ours {both} type veth peer name kernel {both}; ethtool -K kernel tx off tso off gso off
         echo 1 >/proc/sys/net/ipv6/conf/ours/disable_ipv6; ip link set ours up; ip link set kernel up"
    ));
}

fn options(device: &str, mtu: u16) -> PortOptions {
    PortOptions { device: device.to_owned(), mtu, addresses: ADDRESSES.map(|(_, ours)| ours.parse().unwrap()).to_vec() }
}

/// The queues of all ports, core by core, and an arena from which they can send.
fn open(ports: &[PortOptions], cores: usize) -> (Vec<Box<dyn Port>>, Arena) {
    let ports = OpenPorts::open(ports, cores, None).unwrap();
    let arena = Arena::for_device(CoreId(0), ArenaSize { bytes: 1 << 20, oversized_max: 1 }, ports.dma(None)).unwrap();
    (ports.into_seeds().into_iter().flatten().map(|seed| seed.start().unwrap()).collect(), arena)
}

/// Just enough of TCP for a link that loses nothing.
struct Connection<'a> {
    ports: &'a mut [Box<dyn Port>],
    owner: usize,
    envelope: Envelope,
    header: TcpHeader,
}

impl Connection<'_> {
    fn send(&mut self, payload: &[PayloadPiece<'_>], segment_size: Option<u16>) {
        let port = &mut self.ports[self.owner];
        let headers = match port.facts().offloads.checksum {
            true => self.envelope.tcp_offloaded(&self.header, payload, segment_size),
            false => self.envelope.tcp(&self.header, payload),
        };
        assert!(port.send(&headers.frame(payload)));
        port.flush(NOW);
        self.header.seq.0 += payload.iter().map(|piece| piece.bytes().len() as u32).sum::<u32>();
    }

    /// The segments of this connection that have arrived. Only its owner may see them.
    fn receive(&mut self) -> Vec<(TcpHeader, Vec<u8>)> {
        let mut segments = Vec::new();
        for (index, port) in self.ports.iter_mut().enumerate() {
            for (header, payload) in burst(&mut **port, NOW).iter().filter_map(segment) {
                if (header.source_port, header.destination_port)
                    == (self.header.destination_port, self.header.source_port)
                {
                    assert_eq!(index, self.owner);
                    segments.push((header, payload.to_vec()));
                }
            }
        }
        segments
    }
}

/// Connects to the kernel, and sends four frames of payload each way. Returns the longest payload that arrived.
fn converse(ports: &mut [Box<dyn Port>], arena: &Arena, (kernel, ours): (&str, &str), source_port: u16) -> usize {
    let (facts, listener) = (ports[0].facts(), TcpListener::bind((kernel, 0)).unwrap());
    let envelope = envelope((facts.mac, ours), (KERNEL_MAC, kernel));
    let flow = Flow { local: (envelope.source, source_port).into(), remote: listener.local_addr().unwrap() };
    let owner = ports.iter().position(|port| port.owns(&flow)).unwrap();
    let mss = facts.mtu - ip_header_len(envelope.source) as u16 - 20;
    let plain =
        TcpHeader { source_port, destination_port: flow.remote.port(), window: u16::MAX, ..TcpHeader::default() };
    let options = TcpOptions { mss: Some(mss), ..TcpOptions::default() };
    let mut connection =
        Connection { ports, owner, envelope, header: TcpHeader { flags: TcpFlags::SYN, options, ..plain } };
    // The kernel may not have finished bringing the link up, so the SYN is repeated.
    let mut repeat_at = Instant::now();
    let (answer, _) = wait_for("the SYN-ACK", || {
        if Instant::now() >= repeat_at {
            connection.send(&[], None);
            repeat_at += Duration::from_millis(200);
        }
        connection.receive().pop()
    });
    connection.header =
        TcpHeader { flags: TcpFlags::ACK, seq: Seq(1), ack: Seq(answer.seq.0.wrapping_add(1)), ..plain };
    let buffer = arena.copy(&pattern(4 * usize::from(mss))).unwrap();
    let step = if facts.offloads.segmentation { buffer.len() } else { mss.into() };
    for at in (0..buffer.len()).step_by(step) {
        let payload = [PayloadPiece::Borrowed(&buffer[at..at + 7]), PayloadPiece::Shared(&buffer, at + 7..at + step)];
        connection.send(&payload, facts.offloads.segmentation.then_some(mss));
    }
    listener.set_nonblocking(true).unwrap();
    let (mut stream, _) = wait_for("the connection", || listener.accept().ok());
    let mut bytes = vec![0; buffer.len()];
    stream.set_read_timeout(Some(PATIENCE)).and_then(|()| stream.read_exact(&mut bytes)).unwrap();
    assert!(bytes == *buffer);
    stream.write_all(&bytes).unwrap();
    let (mut echoed, mut longest) = (Vec::new(), 0);
    wait_for("the echo", || {
        for (header, payload) in connection.receive() {
            if header.seq == connection.header.ack && !payload.is_empty() {
                connection.header.ack.0 = header.seq.0.wrapping_add(payload.len() as u32);
                connection.send(&[], None);
                longest = longest.max(payload.len());
                echoed.extend(payload);
            }
        }
        (echoed.len() >= bytes.len()).then_some(())
    });
    assert!(echoed == bytes);
    longest
}

/// Gives the interface `kernel` its addresses, runs several connections, and takes the link down.
fn talk_to_kernel(device: &str, mtu: u16, cores: usize) -> (Vec<Box<dyn Port>>, usize) {
    let (mut ports, arena) = open(&[options(device, mtu)], cores);
    let mac = ports[0].facts().mac;
    shell(&format!(
        "ip link set kernel address {KERNEL_MAC} up; ip address add 10.0.0.1/24 dev kernel
         ip address add fd00::1/64 dev kernel nodad
         for ours in 10.0.0.2 fd00::2; do ip neighbor add $ours lladdr {mac} dev kernel; done"
    ));
    wait_for("the link", || ports.iter_mut().all(|port| port.is_link_up()).then_some(()));
    let longest = (0..16).map(|index| converse(&mut ports, &arena, ADDRESSES[index % 2], 1000 + index as u16)).max();
    assert!(ports.iter().all(|port| port.counts().sent > 0 && port.counts().send_errors == 0));
    assert_eq!(arena.used_bytes(), 0);
    shell("ip link set kernel down");
    wait_for("the loss of the link", || ports.iter_mut().all(|port| !port.is_link_up()).then_some(()));
    (ports, longest.unwrap())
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
fn a_refusal_says_what_to_do() {
    if is_in_namespace(false) {
        let refusal = |device, cores| OpenPorts::open(&[options(device, 9000)], cores, None).unwrap_err().to_string();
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
        wait_for("the link", || ports.iter_mut().all(|port| port.is_link_up()).then_some(()));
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

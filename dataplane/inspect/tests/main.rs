//! The tools and the server over a real socket. The test's thread plays two cores with a simulated port.

use base::Monotonic;
use packet::{Arp, Envelope, Mac, OutgoingFrame, PayloadPiece, TcpHeader};
use pollux_inspect::*;
use port::{Port, SegmentFaults, SimCard, SimSegment};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const PATIENCE: Duration = Duration::from_secs(20);
const NOW: Monotonic = Monotonic(5_000_000_000);
const PEER: Mac = Mac([2, 0, 0, 0, 0, 1]);
const NODE: Mac = Mac([2, 0, 0, 0, 0, 2]);
/// Connections of each core.
const CONNECTIONS: usize = 5000;

struct Node {
    path: PathBuf,
    _socket: InspectionSocket,
    cores: Vec<(ConnectionLister, Box<dyn Port>)>,
    peer: Box<dyn Port>,
    _folder: tempfile::TempDir,
}

/// A capture on another thread.
struct Tool {
    is_to_end: Arc<AtomicBool>,
    thread: JoinHandle<(Result<CaptureTotals, InspectionError>, Vec<u8>)>,
}

impl Node {
    fn new() -> Node {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ports.sock");
        let segment = SimSegment::new(1, SegmentFaults::default());
        let mut server = InspectionServer::new(vec!["data".into()], || NOW);
        let cores = segment.attach(SimCard { queues: 2, ..SimCard::plain(NODE) }).into_iter().map(|port| {
            let (lister, mut hooks) = server.add_core();
            (lister, hooks.remove(0).around(port))
        });
        let (cores, peer) = (cores.collect(), segment.attach(SimCard::plain(PEER)).remove(0));
        Node { _socket: server.start(&path, || ()).unwrap(), path, cores, peer, _folder: folder }
    }

    fn turn(&mut self) {
        self.peer.flush(NOW);
        self.peer.receive(NOW, 64);
        self.peer.release();
        for (core, (lister, port)) in self.cores.iter_mut().enumerate() {
            port.receive(NOW, 64);
            port.release();
            port.flush(NOW);
            let allocations = allocation_counter::measure(|| {
                // Every other index is unused.
                lister.poll(|ListingPlace { first, count, .. }, add| {
                    assert!(count <= 64);
                    (first.div_ceil(2)..CONNECTIONS).take(count).for_each(|slot| add(2 * slot, row(core, slot)));
                });
            });
            assert_eq!(allocations.count_total, 0);
        }
    }

    fn until(&mut self, mut is_done: impl FnMut() -> bool) {
        let began = Instant::now();
        while !is_done() {
            assert!(began.elapsed() < PATIENCE, "the tool does not get on");
            self.turn();
            thread::yield_now();
        }
    }

    fn join<T>(&mut self, thread: JoinHandle<T>) -> T {
        self.until(|| thread.is_finished());
        thread.join().unwrap()
    }

    fn client(&self) -> InspectionClient {
        InspectionClient::connect(&self.path).unwrap()
    }

    /// Returns when the capture has begun or failed. The tool then calls `stall`.
    fn capture(&mut self, options: CaptureOptions, mut stall: impl FnMut() + Send + 'static) -> Tool {
        let (client, [has_begun, is_to_end]) = (self.client(), <[Arc<AtomicBool>; 2]>::default());
        let (begun, end) = (Arc::clone(&has_begun), Arc::clone(&is_to_end));
        let thread = thread::spawn(move || {
            let mut file = Vec::new();
            let totals = client.capture(options, &mut file, || {
                begun.store(true, Ordering::SeqCst);
                stall();
                end.load(Ordering::SeqCst)
            });
            (totals, file)
        });
        self.until(|| has_begun.load(Ordering::SeqCst) || thread.is_finished());
        Tool { is_to_end, thread }
    }

    fn end(&mut self, tool: Tool) -> (Result<CaptureTotals, InspectionError>, Vec<u8>) {
        tool.is_to_end.store(true, Ordering::SeqCst);
        self.join(tool.thread)
    }

    /// Sends a segment from the peer to the node, and one back. Returns both frames.
    fn exchange(&mut self, peer: &str, vlan: Option<u16>, payload: &[u8]) -> [Vec<u8>; 2] {
        let peer: SocketAddr = peer.parse().unwrap();
        let own: IpAddr = if peer.is_ipv4() { "10.0.0.2" } else { "fd00::2" }.parse().unwrap();
        let ends = [(PEER, peer), (NODE, SocketAddr::new(own, 9092))];
        [(ends[0], ends[1]), (ends[1], ends[0])].map(|((source_mac, from), (destination_mac, to))| {
            let envelope = Envelope { source_mac, destination_mac, vlan, source: from.ip(), destination: to.ip() };
            let header = TcpHeader { source_port: from.port(), destination_port: to.port(), ..TcpHeader::default() };
            let (first, second) = payload.split_at(payload.len() / 2);
            let pieces = [PayloadPiece::Borrowed(first), PayloadPiece::Borrowed(second)];
            let headers = envelope.tcp(&header, &pieces);
            let port = if source_mac == PEER { &mut self.peer } else { &mut self.cores[0].1 };
            assert!(port.send(&headers.frame(&pieces)));
            self.turn();
            headers.frame(&pieces).to_vec()
        })
    }

    fn send_arp(&mut self) -> Vec<u8> {
        let (sender, target) = (Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 2));
        let arp = Arp { is_request: true, sender_mac: PEER, sender, target_mac: Mac::default(), target };
        let frame = arp.frame(Mac::BROADCAST, None);
        assert!(self.peer.send(&OutgoingFrame::whole(&frame)));
        self.turn();
        frame
    }
}

fn row(core: usize, slot: usize) -> ConnectionRow {
    ConnectionRow {
        core: core as u16,
        local: SocketAddr::from(([10, 0, 0, 2], 9092)),
        peer: SocketAddr::from(([10, 0, 1, core as u8], 10_000 + slot as u16)),
        state: "ESTABLISHED".into(),
        round_trip_micros: None,
        retransmissions: slot as u64,
        congestion_window: 0,
        send_window: 0,
        receive_window: 0,
        unacknowledged: 0,
        unread: 0,
    }
}

fn everything() -> CaptureOptions {
    CaptureOptions { port: None, filter: ConnectionFilter::default(), snap_length: SNAP_LENGTH_MAX }
}

/// Of each record: the seconds since 1970, the frame's whole length, and its kept bytes.
fn records(file: &[u8]) -> Vec<(u64, usize, &[u8])> {
    assert_eq!((&file[..8], &file[20..24]), (&[0x4d, 0x3c, 0xb2, 0xa1, 2, 0, 4, 0][..], &[1, 0, 0, 0][..]));
    let (mut rest, mut records) = (&file[24..], Vec::new());
    while let Some((header, after)) = rest.split_first_chunk::<16>() {
        let word = |index: usize| u32::from_le_bytes(header.as_chunks().0[index]) as usize;
        records.push((word(0) as u64, word(3), &after[..word(2)]));
        rest = &after[word(2)..];
    }
    assert!(rest.is_empty());
    records
}

fn sorted_frames(file: &[u8]) -> Vec<Vec<u8>> {
    sorted(records(file).into_iter().map(|(_, _, frame)| frame.to_vec()).collect())
}

fn sorted(mut frames: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    frames.sort();
    frames
}

#[test]
fn the_list_has_the_chosen_connections_of_all_cores() {
    let mut node = Node::new();
    let mut list = |peer: Option<&str>, tcp_port| {
        let (client, peer) = (node.client(), peer.map(|peer| peer.parse().unwrap()));
        node.join(thread::spawn(move || client.connections(ConnectionFilter { peer, tcp_port }).unwrap()))
    };
    let all: Vec<_> = (0..2).flat_map(|core| (0..CONNECTIONS).map(move |slot| row(core, slot))).collect();
    assert!(list(None, None) == all && list(None, Some(9092)) == all);
    assert_eq!(list(None, Some(10_007)), [row(0, 7), row(1, 7)]);
    assert_eq!(list(Some("10.0.1.1/32"), Some(10_007)), [row(1, 7)]);
}

#[test]
fn a_capture_without_a_filter_has_each_frame_once() {
    let mut node = Node::new();
    node.exchange("10.0.0.1:999", None, b"too early for the capture");
    let tool = node.capture(everything(), || ());
    let mut sent = vec![node.send_arp()];
    sent.extend((1000..1010).flat_map(|port| node.exchange(&format!("10.0.0.1:{port}"), None, &[7; 100])));
    let (totals, file) = node.end(tool);
    assert_eq!(totals.unwrap(), CaptureTotals { captured: 21, dropped: 0 });
    assert_eq!(sorted_frames(&file), sorted(sent));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    assert!(records(&file).iter().all(|(seconds, ..)| now.abs_diff(*seconds) < 2 * PATIENCE.as_secs()));
}

#[test]
fn a_filter_chooses_both_directions_of_connections() {
    let mut node = Node::new();
    for (network, vlan, chosen, others) in [
        ("10.0.0.0/24", None, "10.0.0.1:1000", ["10.0.0.1:1001", "10.0.1.1:1000"]),
        ("fd00::1/128", Some(7), "[fd00::1]:1000", ["[fd00::3]:1000", "10.0.0.1:1000"]),
    ] {
        let filter = ConnectionFilter { peer: Some(network.parse().unwrap()), tcp_port: Some(1000) };
        let tool = node.capture(CaptureOptions { port: Some("data".into()), filter, snap_length: 90 }, || ());
        node.send_arp();
        let _ = others.map(|other| node.exchange(other, vlan, &[1; 200]));
        let frames = node.exchange(chosen, vlan, &[2; 200]);
        let (_, file) = node.end(tool);
        assert_eq!(sorted_frames(&file), sorted(frames.iter().map(|frame| frame[..90].to_vec()).collect()));
        assert!(records(&file).iter().all(|(_, len, _)| *len == frames[0].len()));
    }
}

#[test]
fn frames_for_a_tool_that_does_not_read_are_dropped_and_counted() {
    const EXCHANGES: u64 = 5000;
    let mut node = Node::new();
    let (release, released) = mpsc::channel::<()>();
    let tool = node.capture(everything(), move || while released.recv().is_ok() {});
    (0..EXCHANGES).for_each(|_| drop(node.exchange("10.0.0.1:1000", None, &[3; 1400])));
    drop(release);
    let (totals, file) = node.end(tool);
    let CaptureTotals { captured, dropped } = totals.unwrap();
    assert!(dropped > 0 && (8 << 20..10 << 20).contains(&file.len()), "{dropped} dropped, {} bytes", file.len());
    assert_eq!((captured + dropped, records(&file).len() as u64), (2 * EXCHANGES, captured));
}

#[test]
fn one_capture_runs_at_a_time_and_a_dead_tool_ends_it() {
    let mut node = Node::new();
    let unknown = node.capture(CaptureOptions { port: Some("other".into()), ..everything() }, || ());
    assert!(node.end(unknown).0.unwrap_err().to_string().contains(r#"name one of ["data"]"#));
    let first = node.capture(everything(), || ());
    let second = node.capture(everything(), || ());
    assert!(node.end(second).0.unwrap_err().to_string().contains("another capture is running"));
    node.end(first).0.unwrap();
    let client = node.client();
    let full_disk = thread::spawn(move || client.capture(everything(), &mut &mut [0u8; 0][..], || false));
    assert!(matches!(node.join(full_disk), Err(InspectionError::Output(_))));
    let began = Instant::now();
    while let next = node.capture(everything(), || ())
        && node.end(next).0.is_err()
    {
        assert!(began.elapsed() < PATIENCE, "the capture of the dead tool goes on");
    }
}

//! Two stacks get the same bursts, and only one of them can join segments. Nothing that a peer or the application sees
//! may differ. `POLLUX_TCP_SEEDS` sets how many seeds run, and `POLLUX_TCP_FIRST` the first one.

use crate::transfer::{Equipment, address, pick};
use arena::Arena;
use base::{CoreId, Monotonic, Random};
use packet::{
    Burst, ETHERNET_HEADER, Envelope, EthernetFrame, EthernetPayload, Icmp, Mac, PayloadPiece, ReceivedFrame, Seq,
    TcpFlags, TcpHeader, TcpOptions, TcpSegment, Timestamps,
};
use pollux_tcp::{ConnectionId, ConnectionInfo, Stack, StackCounts, StackEvent, StackOptions};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

const SEEDS: u64 = 300;
const TURNS: usize = 30;
const NODE: u8 = 2;
const NODE_PORT: u16 = 9092;
const MSS: u16 = 600;

struct Frames {
    frames: Vec<Vec<u8>>,
    is_checked: bool,
}

impl Burst for Frames {
    fn count(&self) -> usize {
        self.frames.len()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        ReceivedFrame { bytes: &self.frames[index], is_checked: self.is_checked }
    }
}

impl Frames {
    /// A padded frame means the same, but is never joined. Padding could mend a frame that is too short.
    fn pad(&mut self) {
        self.frames.iter_mut().filter(|frame| EthernetFrame::decode(frame).is_some()).for_each(|frame| frame.push(0));
    }
}

/// All that a stack shows in one turn.
#[derive(Debug, PartialEq)]
struct Shown {
    counts: StackCounts,
    connections: Vec<(ConnectionId, ConnectionInfo)>,
    events: Vec<StackEvent>,
    deadline: Option<Monotonic>,
    sent: Vec<Vec<u8>>,
    reads: Vec<Result<Vec<u8>, ErrorKind>>,
}

struct Node {
    stack: Stack,
    accepted: Vec<ConnectionId>,
    /// Chooses what the application does.
    random: Random,
}

impl Node {
    fn listener() -> SocketAddr {
        SocketAddr::from(([0; 4], NODE_PORT))
    }

    fn new(options: &StackOptions, seed: u64) -> Node {
        let mut stack = Stack::new(options.clone(), Arena::heap(CoreId(0), 1 << 20), Monotonic::ZERO);
        stack.listen(Node::listener()).unwrap();
        Node { stack, accepted: Vec::new(), random: Random::from_seed(seed) }
    }

    fn turn(&mut self, now: Monotonic, burst: &Frames) -> Shown {
        let Node { stack, accepted, random } = self;
        stack.on_burst(now, burst);
        stack.on_time(now);
        accepted.extend(std::iter::from_fn(|| stack.accept(Node::listener())).map(|(id, _)| id));
        let mut reads = Vec::new();
        for id in accepted.iter() {
            let mut bytes = vec![0; pick(random, &[0, 700, 30_000, 30_000])];
            if !bytes.is_empty() {
                let count = stack.receive(*id, burst, &mut bytes).map_err(|error| error.kind());
                reads.push(count.map(|count| bytes[..count].to_vec()));
            }
        }
        stack.end_burst(burst);
        for id in accepted.iter() {
            let room = stack.send_room(*id, pick(random, &[0, 0, 50, 6000])).unwrap_or(0);
            stack.send_copied(*id, &vec![1; room]);
        }
        if let Some(id) = accepted.pop_if(|_| random.chance(1, 100)) {
            stack.close(id);
        }
        let mut sent = Vec::new();
        stack.transmit(now, &mut sent);
        Shown {
            counts: StackCounts { joined_segments: 0, ..stack.counts() },
            connections: stack.connections(0).collect(),
            events: std::iter::from_fn(|| stack.next_event()).collect(),
            deadline: stack.next_deadline(),
            sent,
            reads,
        }
    }
}

/// A client that heeds no window, and begins each burst with what the node has not acknowledged.
struct Peer {
    envelope: Envelope,
    /// The header of its next segment.
    header: TcpHeader,
    /// The end of what the node has sent.
    heard: Seq,
}

impl Peer {
    /// Some peers have the same TCP port and the same sequence numbers.
    fn new(random: &mut Random, host: u8, node: &StackOptions) -> Peer {
        let is_ipv6 = random.chance(1, 2);
        let envelope = Envelope {
            source_mac: Mac([2, 0, 0, 0, 0, host]),
            destination_mac: node.mac,
            vlan: node.vlan,
            source: address(host, is_ipv6),
            destination: address(NODE, is_ipv6),
        };
        let header = TcpHeader {
            source_port: 40_000 + random.below(8) as u16,
            destination_port: NODE_PORT,
            seq: Seq(pick(random, &[7, u32::MAX - 5000])),
            flags: TcpFlags::ACK,
            window: 20_000,
            options: TcpOptions { timestamps: random.chance(2, 3).then(Timestamps::default), ..TcpOptions::default() },
            ..TcpHeader::default()
        };
        Peer { envelope, header, heard: Seq(0) }
    }

    fn frame(&self, header: &TcpHeader, payload: &[u8]) -> Vec<u8> {
        let payload = [PayloadPiece::Borrowed(payload)];
        self.envelope.tcp(header, &payload).frame(&payload).to_vec()
    }

    fn syn(&self, sack_permitted: bool) -> Vec<u8> {
        let options = TcpOptions { mss: Some(MSS), window_scale: Some(0), sack_permitted, ..self.header.options };
        self.frame(&TcpHeader { flags: TcpFlags::SYN, options, ..self.header }, &[])
    }

    fn hear(&mut self, segment: &TcpSegment<'_>) {
        let end = segment.header.seq + segment.sequence_len();
        if segment.header.flags.has(TcpFlags::SYN) {
            self.header.ack = end;
            self.heard = end;
        } else if end.after(self.heard) > 0 {
            self.heard = end;
        }
        self.header.seq = segment.header.ack;
        self.header.options.sack = Default::default();
    }

    fn change_header(&mut self, random: &mut Random) {
        let before = |seq: Seq, bytes: u64| Seq(seq.0.wrapping_sub(bytes as u32));
        let header = &mut self.header;
        match (random.below(8), &mut header.options.timestamps) {
            (0, _) => header.window = pick(random, &[0, 1000, 20_000, 30_000]),
            (1, _) => header.ack = before(self.heard, random.below(2000)),
            (2, _) => header.seq = before(header.seq, random.below(500)),
            (3, _) => header.options.sack = [(before(self.heard, 2000), self.heard)].into_iter().collect(),
            (4, _) => header.options.sack = Default::default(),
            (5, Some(timestamps)) => timestamps.value = timestamps.value.wrapping_add_signed(pick(random, &[-1, 2, 3])),
            _ => header.ack = self.heard,
        }
    }

    fn next_frame(&mut self, random: &mut Random) -> Vec<u8> {
        if random.chance(1, 6) {
            self.change_header(random);
        }
        let flag = match random.below(2000) {
            0 => pick(random, &[TcpFlags::FIN, TcpFlags::FIN, TcpFlags::RST, TcpFlags::SYN]),
            1..4 => return self.too_big(),
            4..200 => TcpFlags::PSH,
            _ => TcpFlags::default(),
        };
        let mut payload = vec![0; pick(random, &[0, 9, 45, 101, 288, 288, 288, 288])];
        random.fill(&mut payload);
        let frame = self.frame(&TcpHeader { flags: TcpFlags::ACK | flag, ..self.header }, &payload);
        self.header.seq = self.header.seq + payload.len() as u64;
        frame
    }

    fn too_big(&self) -> Vec<u8> {
        let Envelope { source, destination, .. } = self.envelope;
        let back = Envelope { source: destination, destination: source, vlan: None, ..self.envelope };
        let header = TcpHeader {
            source_port: NODE_PORT,
            destination_port: self.header.source_port,
            seq: self.header.ack,
            ..TcpHeader::default()
        };
        let sent = back.tcp(&header, &[]).frame(&[]).to_vec();
        self.envelope.icmp(&Icmp::TooBig { mtu: 552, quoted: &sent[ETHERNET_HEADER..] })
    }
}

/// Loses, duplicates, reorders, corrupts or cuts one of the frames.
fn add_fault(random: &mut Random, frames: &mut Vec<Vec<u8>>) {
    let [index, other] = [(); 2].map(|()| random.below(frames.len() as u64) as usize);
    let at = random.below(frames[index].len().min(120) as u64) as usize;
    match random.below(6) {
        0 => drop(frames.remove(index)),
        1 => frames.insert(other, frames[index].clone()),
        2 => frames.swap(index, other),
        3 => frames[index].truncate(at + 60),
        _ => frames[index][at] ^= 1 << random.below(8),
    }
}

fn some_burst(random: &mut Random, peers: &mut [Peer]) -> Frames {
    let mut frames = Vec::new();
    let row = pick(random, &[1, 2, 8]);
    for _ in 0..pick(random, &[1, 2, 8, 16]) {
        let peer = &mut peers[random.below(peers.len() as u64) as usize];
        frames.extend((0..row).map(|_| peer.next_frame(random)));
    }
    while !frames.is_empty() && random.chance(1, 3) {
        add_fault(random, &mut frames);
    }
    Frames { frames, is_checked: random.chance(1, 4) }
}

fn deliver(frame: &[u8], peers: &mut [Peer]) {
    let EthernetPayload::Ip(packet) = EthernetFrame::decode(frame).unwrap().payload else { return };
    let segment = TcpSegment::decode(&packet).filter(|segment| !segment.header.flags.has(TcpFlags::RST));
    let peer = peers.iter_mut().find(|peer| peer.envelope.source == packet.destination);
    if let Some((peer, segment)) = peer.zip(segment) {
        peer.hear(&segment);
    }
}

/// Returns the counts of the stack that joins.
fn run_seed(seed: u64) -> StackCounts {
    let random = &mut Random::from_seed(seed);
    let options = StackOptions {
        vlan: pick(random, &[None, Some(7)]),
        receive_buffer: pick(random, &[4096, 100_000]),
        receive_budget: pick(random, &[16_384, 400_000]),
        ..Equipment::plain(NODE).options
    };
    let [mut joining, mut single] = [(); 2].map(|()| Node::new(&options, !seed));
    let mut peers: Vec<Peer> = (0..pick(random, &[1, 2, 5])).map(|at| Peer::new(random, 10 + at, &options)).collect();
    let syns = peers.iter().map(|peer| peer.syn(random.chance(2, 3))).collect();
    let mut burst = Frames { frames: syns, is_checked: false };
    let mut now = Monotonic::ZERO;
    for turn in 0..TURNS {
        now = now + Duration::from_micros(pick(random, &[10, 10, 1000, 6000, 100_000]));
        let shown = joining.turn(now, &burst);
        burst.pad();
        assert_eq!(shown, single.turn(now, &burst), "seed {seed}, turn {turn}");
        shown.sent.iter().for_each(|frame| deliver(frame, &mut peers));
        burst = some_burst(random, &mut peers);
    }
    assert_eq!(single.stack.counts().joined_segments, 0);
    joining.stack.counts()
}

#[test]
fn joined_segments_have_the_same_effects_as_single_ones() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect(name));
    let first = number("POLLUX_TCP_FIRST", 1);
    let seeds = number("POLLUX_TCP_SEEDS", SEEDS);
    let counts: Vec<StackCounts> = (first..first + seeds).map(run_seed).collect();
    let total = |count: fn(&StackCounts) -> u64| counts.iter().map(count).sum::<u64>();
    let totals = [
        ("joined", total(|counts| counts.joined_segments)),
        ("found damaged", total(|counts| counts.invalid_frames)),
        ("dropped for memory", total(|counts| counts.memory_drops)),
        ("retransmissions", total(|counts| counts.retransmissions)),
    ];
    println!("{seeds} seeds from {first}: {totals:?}");
    assert!(seeds < SEEDS || totals.iter().all(|(_, total)| *total > seeds), "some events are too rare");
}

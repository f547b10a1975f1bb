//! Any frames that a TCP stack with open connections may receive.

use crate::depth::reached;
use crate::frames::{
    NODE_MAC, NODE_PORT, PEER_PORT, frames_of_each_kind, ip_packet, mend_checksums, tcp_frame, to_node,
};
use crate::memory::bounded;
use arena::Arena;
use base::{CongestionControl, CoreId, Monotonic};
use packet::{
    ETHERNET_HEADER, Envelope, EthernetFrame, Flow, Icmp, Offloads, Seq, TcpFlags, TcpHeader, TcpOptions, TcpSegment,
    Timestamps,
};
use std::net::SocketAddr;
use std::time::Duration;
use tcp::{ConnectionId, Stack, StackOptions};

/// An input is a list of steps of this size. Each begins with an action and an argument.
const STEP: usize = 16;
const STEPS_MAX: usize = 300;
const MTU: u16 = 1500;
const BUDGET: usize = 32 << 10;
/// Two clients have connected, one with all options over IPv6, and one without options. The node connects to the third.
/// The fourth is free for new handshakes.
const PEERS: usize = 4;

/// The actions.
const SEGMENT: u8 = 0;
const SACK: u8 = 1;
const DAMAGED_SEGMENT: u8 = 2;
const OTHER_FRAME: u8 = 3;
const TOO_BIG: u8 = 4;
const WAIT: u8 = 5;
const READ: u8 = 6;
const WRITE: u8 = 7;
const END: u8 = 8;
const TURN: u8 = 9;
/// Consecutive segments with one header, which the stack may join. One of them may be damaged.
const RUN: u8 = 10;
const ACTIONS: u8 = 11;
const RUN_SEGMENTS: usize = 4;

/// What a peer has learned from the node's segments. A step gives its numbers relative to these, so most are plausible.
#[derive(Clone, Copy, Default)]
struct Peer {
    id: Option<ConnectionId>,
    /// The node's last acknowledgment, the end of what it has sent, and its last timestamp.
    expected: Seq,
    sent: Seq,
    timestamp: u32,
}

struct Bench {
    stack: Stack,
    now: Monotonic,
    memory: Arena,
    peers: [Peer; PEERS],
    burst: Vec<Vec<u8>>,
    other_frames: Vec<Vec<u8>>,
}

fn envelope(peer: usize) -> Envelope {
    to_node(peer == 0)
}

fn header(peer: usize) -> TcpHeader {
    TcpHeader {
        source_port: PEER_PORT + peer as u16,
        destination_port: NODE_PORT,
        window: 9000,
        ..TcpHeader::default()
    }
}

impl Bench {
    fn new() -> Bench {
        let options = StackOptions {
            mac: NODE_MAC,
            mtu: MTU,
            offloads: Offloads::default(),
            vlan: None,
            addresses: ["10.0.0.2/24", "fd00::2/64"].map(|network| network.parse().expect("a network")).to_vec(),
            gateways: vec![[10, 0, 0, 1].into()],
            allowed: None,
            speaks_for_port: true,
            secret: [1; 16],
            congestion_control: CongestionControl::Cubic,
            backlog: 2,
            receive_buffer: 128 << 10,
            send_buffer: BUDGET,
            receive_budget: BUDGET,
            send_budget: BUDGET,
        };
        let (now, memory) = (Monotonic(1_000_000_000), Arena::heap(CoreId(0), 256 << 10));
        let (stack, other_frames) = (Stack::new(options, memory.clone(), now), frames_of_each_kind(None));
        let mut bench = Bench { stack, now, memory, peers: Default::default(), burst: Vec::new(), other_frames };
        bench.stack.listen(SocketAddr::from(([0; 4], NODE_PORT))).expect("the port is free");
        let Envelope { source, destination, .. } = envelope(2);
        let flow = Flow { local: (destination, NODE_PORT).into(), remote: (source, header(2).source_port).into() };
        bench.peers[2].id = bench.stack.connect(now, flow);
        for flags in [TcpFlags::SYN, TcpFlags::ACK] {
            for peer in 0..2 {
                bench.step(segment(peer, flags, 0, 0, 0));
            }
            bench.turn(0);
        }
        assert!(bench.peers[..3].iter().all(|peer| peer.id.is_some()), "the connections are open");
        bench
    }

    fn step(&mut self, [action, argument, rest @ ..]: [u8; STEP]) {
        let word = |at: usize| u16::from_le_bytes([rest[at], rest[at + 1]]);
        let (index, size) = (usize::from(argument) % PEERS, usize::from(word(0)));
        let (peer, action) = (self.peers[index], action % ACTIONS);
        let near = |seq: Seq, at| Seq(seq.0.wrapping_add_signed((word(at) as i16).into()));
        match (action, peer.id) {
            (SEGMENT | SACK | DAMAGED_SEGMENT | RUN, _) => {
                let (flags, seq, ack) = (TcpFlags(rest[2]), near(peer.expected, 4), near(peer.sent, 6));
                let mut options = TcpOptions { mss: Some(1000 ^ word(10)), ..TcpOptions::default() };
                if index != 1 {
                    let value = (self.now.millis() as u32).wrapping_add_signed((rest[3] as i8).into());
                    options.timestamps = Some(Timestamps { value, echo: peer.timestamp });
                    (options.sack_permitted, options.window_scale) = (true, Some(2 ^ rest[12]));
                }
                if action == SACK {
                    options.sack = [(near(peer.sent, 10), near(peer.sent, 12))].into_iter().collect();
                }
                let header = TcpHeader { flags, seq, ack, window: 9000 ^ word(8), options, ..header(index) };
                if action == RUN {
                    return self.add_run(index, header, size % usize::from(MTU), &rest[10..]);
                }
                let frame = tcp_frame(&envelope(index), &header, &vec![argument; size % 9000]);
                self.add_frame(frame, if action == DAMAGED_SEGMENT { &rest[10..] } else { &[] });
            }
            (OTHER_FRAME, _) => {
                self.add_frame(self.other_frames[usize::from(argument) % self.other_frames.len()].clone(), &rest);
            }
            (TOO_BIG, _) => {
                let (to, TcpHeader { source_port, destination_port, .. }) = (envelope(index), header(index));
                let back = Envelope { source: to.destination, destination: to.source, ..to };
                let ports = TcpHeader { source_port: destination_port, destination_port: source_port, ..header(index) };
                let quoted = tcp_frame(&back, &TcpHeader { seq: near(peer.sent, 6), ..ports }, &[]);
                self.burst.push(to.icmp(&Icmp::TooBig { mtu: size as u32, quoted: &quoted[ETHERNET_HEADER..] }));
            }
            (WAIT, _) => self.wait(Duration::from_micros((size as u64) << (argument % 20))),
            (READ, _) => self.turn(size),
            (WRITE, Some(id)) => {
                let room = self.stack.send_room(id, size).unwrap_or(0);
                match self.memory.copy(&vec![0; room]).filter(|_| argument < 128) {
                    Some(shared) => self.stack.send(id, shared),
                    None => self.stack.send_copied(id, &vec![0; room]),
                }
            }
            (END, Some(id)) if size % 2 == 0 => self.stack.finish(id),
            (END, Some(id)) => {
                self.stack.close(id);
                self.peers[index].id = None;
            }
            _ => self.turn(0),
        }
    }

    /// `changes` apply to the third frame.
    fn add_run(&mut self, peer: usize, mut header: TcpHeader, len: usize, changes: &[u8]) {
        header.options = TcpOptions { timestamps: header.options.timestamps, ..TcpOptions::default() };
        for index in 0..RUN_SEGMENTS {
            let frame = tcp_frame(&envelope(peer), &header, &vec![index as u8; len]);
            self.add_frame(frame, if index == 2 { changes } else { &[] });
            header.seq = header.seq + len as u64;
        }
    }

    /// `changes` are pairs of a position in the frame and the bits that flip there.
    fn add_frame(&mut self, mut frame: Vec<u8>, changes: &[u8]) {
        for [at, bits] in changes.as_chunks().0 {
            let at = usize::from(*at) % frame.len().min(128);
            frame[at] ^= bits;
        }
        mend_checksums(&mut frame);
        self.burst.push(frame);
    }

    /// Hands the burst to the stack. Each connection reads at most so many bytes.
    fn turn(&mut self, read_max: usize) {
        let burst = std::mem::take(&mut self.burst);
        self.stack.on_burst(self.now, &burst[..]);
        self.stack.on_time(self.now);
        while let Some((id, flow)) = self.stack.accept(SocketAddr::from(([0; 4], NODE_PORT))) {
            let peer = self.peers.get_mut(usize::from(flow.remote.port().wrapping_sub(PEER_PORT)));
            peer.map_or(Some(id), |peer| peer.id.replace(id)).inspect(|unwanted| self.stack.close(*unwanted));
        }
        for id in self.peers.iter().filter_map(|peer| peer.id).filter(|_| read_max > 0) {
            if let Ok(1..) = self.stack.receive(id, &burst[..], &mut vec![0; read_max]) {
                reached();
            }
        }
        self.stack.end_burst(&burst[..]);
        while self.stack.next_event().is_some() {}
        let mut sent = Vec::new();
        self.stack.transmit(self.now, &mut sent);
        sent.iter().for_each(|frame| self.check_sent(frame));
        let counts = self.stack.counts();
        assert!(counts.waiting_bytes as usize <= BUDGET, "{counts:?}");
        assert!(counts.unacknowledged_bytes <= BUDGET as u64 + counts.connections * 4 * u64::from(MTU), "{counts:?}");
    }

    fn check_sent(&mut self, frame: &[u8]) {
        assert!(EthernetFrame::decode(frame).is_some() && frame.len() <= ETHERNET_HEADER + usize::from(MTU));
        let Some(packet) = ip_packet(frame) else { return };
        assert!(packet.has_valid_checksum());
        let Some(segment) = TcpSegment::decode(&packet) else { return };
        let TcpHeader { destination_port, seq, ack, flags, options, .. } = segment.header;
        let peer = self.peers.get_mut(usize::from(destination_port.wrapping_sub(PEER_PORT)));
        if let Some(peer) = peer.filter(|_| !flags.has(TcpFlags::RST)) {
            let end = seq + segment.sequence_len();
            if flags.has(TcpFlags::SYN) || end.after(peer.sent) > 0 {
                peer.sent = end;
            }
            (peer.expected, peer.timestamp) = (ack, options.timestamps.unwrap_or_default().value);
        }
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        for _ in 0..1000 {
            self.turn(0);
            match self.stack.next_deadline().filter(|at| *at <= end) {
                Some(at) => self.now = self.now.max(at),
                None => return self.now = end,
            }
        }
        panic!("the stack never rests");
    }

    fn finish(mut self) {
        self.turn(0);
        self.peers.iter_mut().filter_map(|peer| peer.id.take()).for_each(|id| self.stack.close(id));
        self.wait(Duration::from_secs(200));
        let counts = self.stack.counts();
        let held = (counts.connections, counts.unacknowledged_bytes, counts.waiting_bytes, self.memory.used_bytes());
        assert_eq!(held, (0, 0, 0, 0), "nothing is left when all connections are closed");
    }
}

/// Frames, calls of the application, and waits, in any order.
pub fn tcp_stack(data: &[u8]) {
    // A step may add a frame of 9000 bytes to the burst.
    bounded(data, 9200 / STEP as u64, 1 << 20, || {
        let mut bench = Bench::new();
        data.as_chunks().0.iter().take(STEPS_MAX).for_each(|step| bench.step(*step));
        bench.finish();
    });
}

/// How many segments the stack joins for this input of `tcp_stack`.
pub fn joined_segments(data: &[u8]) -> u64 {
    let mut bench = Bench::new();
    data.as_chunks().0.iter().for_each(|step| bench.step(*step));
    bench.stack.counts().joined_segments
}

fn call(action: u8, argument: usize, size: u16) -> [u8; STEP] {
    let mut step = [0; STEP];
    (step[0], step[1]) = (action, argument as u8);
    step[2..4].copy_from_slice(&size.to_le_bytes());
    step
}

fn segment(peer: usize, flags: TcpFlags, seq: i16, len: u16, ack: i16) -> [u8; STEP] {
    let mut step = call(SEGMENT, peer, len);
    step[4] = flags.0;
    step[6..8].copy_from_slice(&seq.to_le_bytes());
    step[8..10].copy_from_slice(&ack.to_le_bytes());
    step
}

/// For each peer: data in and out of order, runs, losses in both directions, a closed window, and each way to end.
pub fn tcp_stack_seeds() -> Vec<Vec<u8>> {
    let (turn, read, wait) = (call(TURN, 0, 0), call(READ, 0, 5000), call(WAIT, 4, 20_000));
    let mut seeds = Vec::new();
    for peer in 0..PEERS {
        let data = |seq, len, ack| segment(peer, TcpFlags::ACK, seq, len, ack);
        let with = |mut step: [u8; STEP], action, at: usize, words: &[i16]| {
            step[0] = action;
            words.iter().flat_map(|word| word.to_le_bytes()).zip(&mut step[at..]).for_each(|(byte, to)| *to = byte);
            step
        };
        let sack = |left, right| with(data(0, 0, -7000), SACK, 12, &[left, right]);
        let run = |seq, damage| with(data(seq, 900, 0), RUN, 12, &[damage]);
        let syn = segment(peer, if peer == 2 { TcpFlags::SYN | TcpFlags::ACK } else { TcpFlags::SYN }, 0, 0, 0);
        let (write, fin) = (call(WRITE, peer, 8000), segment(peer, TcpFlags::FIN | TcpFlags::ACK, 0, 10, 0));
        let open = [call(OTHER_FRAME, 1, 0), turn, syn, turn, data(0, 500, 0), read];
        let middles: [&[[u8; STEP]]; 6] = [
            &[run(0, 0), read, write, turn, run(0, 0), run(3600, 0x0130), turn, run(900, 0), run(0, 0), read],
            &[data(3000, 900, 0), data(1000, 5000, 0), turn, data(0, 1200, 0), read, data(-100, 8000, 0), turn],
            &[write, turn, sack(-6000, -5000), sack(-4000, -1000), turn, wait, sack(-8000, -7500), write, wait],
            &[
                write,
                turn,
                with(data(0, 1300, -2000), TOO_BIG, 0, &[]),
                turn,
                data(0, 0, -7000),
                data(0, 0, -7000),
                wait,
            ],
            &[
                write,
                turn,
                with(data(0, 0, -3000), SEGMENT, 10, &[9000]),
                turn,
                write,
                wait,
                data(0, 0, 0),
                write,
                turn,
            ],
            &[data(0, 8000, 0), data(8000, 8000, 0), data(16_000, 8900, 0), turn, data(0, 8000, 0), turn, read, read],
        ];
        let ends: [&[[u8; STEP]]; 4] = [
            &[call(END, peer, 0), turn, fin, read, syn, turn, data(0, 10, 0), read],
            &[fin, read, call(END, peer, 1), turn, data(0, 0, 0), turn],
            &[with(data(0, 100, 0), DAMAGED_SEGMENT, 12, &[0x0140]), turn, segment(peer, TcpFlags::RST, 0, 0, 0), read],
            &[
                call(OTHER_FRAME, 4 * peer, 0),
                call(OTHER_FRAME, 4 * peer + 2, 0),
                call(OTHER_FRAME, 3 + 5 * peer, 0),
                wait,
            ],
        ];
        seeds.extend(middles.iter().flat_map(|middle| ends.map(|end| [&open[..], middle, end].concat().concat())));
    }
    seeds
}

//! The load of the tests: clients send block after block, and a server on Pollux's TCP sends each one back. A connection
//! that ends, or a wrong byte, fails the test.

use arena::Arena;
use base::{CongestionControl, CoreId, Monotonic};
use packet::Flow;
use pollux_port::{Port, PortFacts};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;
use tcp::{ConnectionId, Stack, StackEvent, StackOptions};

pub(super) const SERVER: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, 2), 9092));
const BLOCK: usize = 2500;
const MIB: usize = 1 << 20;

/// What a client has sent and got back.
#[derive(Debug, Default)]
pub(super) struct Progress {
    sent: usize,
    echoed: usize,
    /// When the client began to send the block that it waits for.
    waits_since: Monotonic,
    longest_wait: Duration,
}

impl Progress {
    /// The next block, if the last one is back.
    pub(super) fn next_block(&mut self, now: Monotonic) -> Vec<u8> {
        if !self.is_idle() {
            return Vec::new();
        }
        self.waits_since = now;
        self.sent += BLOCK;
        (self.echoed..self.sent).map(byte_at).collect()
    }

    pub(super) fn on_echo(&mut self, now: Monotonic, bytes: &[u8]) {
        assert!(bytes.iter().copied().eq((self.echoed..self.echoed + bytes.len()).map(byte_at)), "a wrong echo");
        self.echoed += bytes.len();
        assert!(self.echoed <= self.sent, "too long an echo");
        if !bytes.is_empty() {
            self.longest_wait = self.longest_wait.max(now.since(self.waits_since));
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.echoed == self.sent
    }

    pub(super) fn blocks(&self) -> usize {
        self.echoed / BLOCK
    }

    /// The longest wait for an echo since the last call.
    pub(super) fn take_longest_wait(&mut self) -> Duration {
        std::mem::take(&mut self.longest_wait)
    }
}

fn byte_at(position: usize) -> u8 {
    (position % 251) as u8
}

/// The bytes that a call on a non-blocking connection has read.
pub(super) fn bytes_read(result: io::Result<usize>) -> usize {
    match result {
        Ok(len @ 1..) => len,
        Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
        other => panic!("a connection has ended: {other:?}"),
    }
}

struct Stream {
    id: ConnectionId,
    unsent: Vec<u8>,
    /// None on the server.
    progress: Option<Progress>,
}

struct Core {
    port: Box<dyn Port>,
    stack: Stack,
    streams: Vec<Stream>,
}

/// One stack for each queue of a port. It serves, and can also be a client.
pub(super) struct Host {
    cores: Vec<Core>,
    address: SocketAddr,
    /// The clients begin no further block.
    pub(super) is_resting: bool,
}

impl Host {
    pub(super) fn new(now: Monotonic, ports: Vec<Box<dyn Port>>, address: SocketAddr, vlan: Option<u16>) -> Host {
        let core = |(index, port): (usize, Box<dyn Port>)| {
            let PortFacts { mac, mtu, offloads } = port.facts();
            let options = StackOptions {
                mac,
                mtu,
                offloads,
                vlan,
                addresses: vec![format!("{}/24", address.ip()).parse().unwrap()],
                gateways: Vec::new(),
                allowed: None,
                speaks_for_port: index == 0,
                secret: [index as u8; 16],
                congestion_control: CongestionControl::Cubic,
                backlog: 64,
                receive_buffer: MIB,
                send_buffer: MIB,
                receive_budget: MIB,
                send_budget: MIB,
            };
            let mut stack = Stack::new(options, Arena::heap(CoreId(0), 2 * MIB), now);
            stack.listen(address).unwrap();
            Core { port, stack, streams: Vec::new() }
        };
        Host { cores: ports.into_iter().enumerate().map(core).collect(), address, is_resting: false }
    }

    pub(super) fn first_port(&self) -> &dyn Port {
        &*self.cores[0].port
    }

    /// Opens a connection to the server, on the one core that owns it.
    pub(super) fn connect(&mut self, now: Monotonic, source_port: u16) {
        let flow = Flow { local: (self.address.ip(), source_port).into(), remote: SERVER };
        let mut owners = self.cores.iter_mut().filter(|core| core.port.owns(&flow));
        let (Some(core), None) = (owners.next(), owners.next()) else { panic!("{flow:?} needs one owner") };
        let id = core.stack.connect(now, flow).unwrap();
        core.streams.push(Stream { id, unsent: Vec::new(), progress: Some(Progress::default()) });
    }

    pub(super) fn clients(&mut self) -> impl Iterator<Item = &mut Progress> {
        self.cores.iter_mut().flat_map(|core| &mut core.streams).filter_map(|stream| stream.progress.as_mut())
    }

    pub(super) fn turn(&mut self, now: Monotonic) {
        for core in &mut self.cores {
            core.receive(now, self.address);
            core.send(now, self.is_resting);
        }
    }
}

impl Core {
    fn receive(&mut self, now: Monotonic, listener: SocketAddr) {
        self.port.receive(now, 32);
        self.stack.on_burst(now, &*self.port);
        self.stack.on_time(now);
        while let Some((id, _)) = self.stack.accept(listener) {
            self.streams.push(Stream { id, unsent: Vec::new(), progress: None });
        }
        while let Some(event) = self.stack.next_event() {
            assert!(matches!(event, StackEvent::News(_, news) if !news.over), "{event:?}");
        }
        let mut bytes = [0; BLOCK];
        for stream in &mut self.streams {
            let len = bytes_read(self.stack.receive(stream.id, &*self.port, &mut bytes));
            match &mut stream.progress {
                Some(progress) => progress.on_echo(now, &bytes[..len]),
                None => stream.unsent.extend_from_slice(&bytes[..len]),
            }
        }
        self.stack.end_burst(&*self.port);
        self.port.release();
    }

    fn send(&mut self, now: Monotonic, is_resting: bool) {
        for stream in &mut self.streams {
            if let Some(progress) = stream.progress.as_mut().filter(|_| !is_resting) {
                stream.unsent.append(&mut progress.next_block(now));
            }
            if !stream.unsent.is_empty()
                && let Ok(room @ 1..) = self.stack.send_room(stream.id, stream.unsent.len())
            {
                self.stack.send_copied(stream.id, &stream.unsent[..room]);
                stream.unsent.drain(..room);
            }
        }
        self.stack.transmit(now, &mut *self.port);
        self.port.flush(now);
        self.stack.set_held_by_port(self.port.held_bytes());
    }
}

//! A client and a server on one simulated segment, with a virtual clock.

use super::host::{Equipment, Host, address};
use super::stream::Direction;
use base::Monotonic;
use packet::Flow;
use pollux_tcp::StackCounts;
use port::{SegmentFaults, SimSegment};
use std::net::SocketAddr;
use std::time::Duration;

pub const CLIENT: u8 = 1;
pub const SERVER: u8 = 2;
pub const SERVER_PORT: u16 = 9092;
/// What a turn takes at least.
const TURN: Duration = Duration::from_micros(1);

pub struct Pair {
    segment: SimSegment,
    client: Host,
    server: Host,
    now: Monotonic,
    next_port: u16,
    /// How often a stream had something to do.
    wakeups: usize,
}

impl Pair {
    pub fn new(seed: u64, faults: SegmentFaults, client: Equipment, server: Equipment) -> Pair {
        // The initial sequence numbers depend on the time.
        let (segment, now) = (SimSegment::new(seed, faults), Monotonic(seed % 1000 * 1_000_000_007));
        let (client, mut server) = (Host::new(now, &segment, client, seed), Host::new(now, &segment, server, !seed));
        server.listen(SocketAddr::from(([0; 4], SERVER_PORT)));
        Pair { segment, client, server, now, next_port: 10_000, wakeups: 0 }
    }

    pub fn now(&self) -> Monotonic {
        self.now
    }

    pub fn segment(&self) -> &SimSegment {
        &self.segment
    }

    pub fn wakeups(&self) -> usize {
        self.wakeups
    }

    /// Of the client, and of the server.
    pub fn counts(&self) -> [StackCounts; 2] {
        [self.client.counts(), self.server.counts()]
    }

    pub fn connect(&mut self, is_ipv6: bool, up: Direction, down: Direction) {
        self.next_port += 1;
        let local = SocketAddr::new(address(CLIENT, is_ipv6), self.next_port);
        let remote = SocketAddr::new(address(SERVER, is_ipv6), SERVER_PORT);
        self.server.expect(self.next_port, down, up);
        self.client.connect(self.now, Flow { local, remote }, up, down);
    }

    /// Gives a turn to each host that asks for one. Then moves the clock to the next deadline, but not beyond `end`.
    fn step(&mut self, end: Monotonic) {
        for host in [&mut self.client, &mut self.server] {
            if host.deadline().is_some_and(|at| at <= self.now) {
                self.wakeups += host.turn(self.now);
            }
        }
        let next = [self.client.deadline(), self.server.deadline()].into_iter().flatten().fold(end, Monotonic::min);
        self.now = next.max(self.now + TURN);
    }

    pub fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step(end);
        }
    }

    /// Runs until only so many connections are unfinished, and returns how long that took.
    pub fn run_until_left(&mut self, left: usize, time_max: Duration) -> Duration {
        let (began, mut last_turn) = (self.now, self.now);
        while self.client.unfinished().max(self.server.unfinished()) > left {
            let describe = || format!("client: {}\nserver: {}", self.client.describe(), self.server.describe());
            assert!(self.now < began + time_max, "the transfers take more than {time_max:?}\n{}", describe());
            last_turn = self.now;
            self.step(began + time_max);
        }
        last_turn.since(began)
    }

    /// Waits for the end of TIME-WAIT, and checks that neither a connection nor memory is left.
    pub fn finish(mut self) {
        self.run_for(Duration::from_secs(200));
        self.client.assert_holds_nothing();
        self.server.assert_holds_nothing();
    }
}

//! The producers of the model. They share a host on the switch, and their own work takes no time.

use crate::conditions::requests::append;
use crate::multi_node::fabric::BROKER_PORT;
use crate::multi_node::probe::{Call, Outcome};
use crate::multi_node::rack::{PRODUCERS, client_address};
use crate::multi_node::{World, take_frame, true_wall};
use crate::port_network::{ClientHost, PortPeer};
use base::{Monotonic, NodeId, Random};
use bytes::{Bytes, BytesMut};
use net::sim::PeerState;
use packet::Flow;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;
use workloads::{Checked, Violation};

const FIRST_SOURCE_PORT: u16 = 40_000;
const VALUE_BYTES: usize = 1024;
/// A request that takes longer ends the run.
const LATENCY_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub enum Load {
    /// Each connection keeps so many requests open.
    Saturating(usize),
    /// So many requests in a second, at the times of a Poisson process. No request waits for an answer.
    Scheduled(f64),
}

#[derive(Clone, Copy, Debug)]
pub struct Answer {
    pub due_at: Monotonic,
    pub answered_at: Monotonic,
}

/// It writes to one partition.
struct Connection {
    peer: PortPeer,
    call: Call,
    request: Bytes,
    inbound: BytesMut,
    /// When each open request was due.
    open: VecDeque<Monotonic>,
}

impl Connection {
    fn send(&mut self, due_at: Monotonic) {
        self.peer.write(&self.request);
        self.open.push_back(due_at);
    }

    fn receive(&mut self, now: Monotonic, answers: &mut Vec<Answer>) -> Checked<()> {
        self.inbound.extend_from_slice(&self.peer.read(usize::MAX));
        while let Some(frame) = take_frame(&mut self.inbound) {
            match (self.call.read_response(&frame)?, self.open.pop_front()) {
                (Outcome::Served(_), Some(due_at)) => answers.push(Answer { due_at, answered_at: now }),
                (outcome, _) => return Err(Violation(format!("a producer has got {outcome:?}"))),
            }
        }
        if self.peer.state() == PeerState::Open { Ok(()) } else { Err(Violation("a connection has ended".to_owned())) }
    }
}

pub struct Producers {
    host: ClientHost,
    connections: Vec<Connection>,
    random: Random,
}

impl Producers {
    /// Opens a connection for each pair of a partition and its leader.
    pub fn connect(
        world: &mut World,
        topic: &str,
        targets: impl Iterator<Item = (i32, NodeId)>,
        random: Random,
    ) -> Producers {
        let now = world.time();
        let host = world.rack.as_mut().expect("the brokers have ports").add_client_host(now, PRODUCERS);
        let connect = |((partition, leader), source_port)| {
            let local = SocketAddr::new(client_address(PRODUCERS), source_port);
            let remote = SocketAddr::new(world.fabric.name_server().address_of(leader), BROKER_PORT);
            let peer = host.connect(now, Flow { local, remote }).expect("the source port is free");
            let call = Call::new(leader, None, append(topic, partition, &[7; VALUE_BYTES], true_wall(now)));
            Connection { peer, request: call.frame(), call, inbound: BytesMut::new(), open: VecDeque::new() }
        };
        let connections = targets.zip(FIRST_SOURCE_PORT..).map(connect).collect();
        Producers { host, connections, random }
    }

    pub fn connections(&self) -> usize {
        self.connections.len()
    }

    /// Sends so many requests, and waits for all. Returns the answers in their order.
    pub fn run(&mut self, world: &mut World, load: Load, requests: usize) -> Checked<Vec<Answer>> {
        let mut answers = Vec::with_capacity(requests);
        let mut unsent = requests;
        let mut due_at = world.time();
        let mut last_answer_at = world.time();
        loop {
            let now = world.time();
            if self.host.next_deadline().is_some_and(|at| at <= now) && self.host.turn(now) > 0 {
                let before = answers.len();
                let mut waiting = self.connections.iter_mut().filter(|connection| !connection.open.is_empty());
                waiting.try_for_each(|connection| connection.receive(now, &mut answers))?;
                if answers.len() > before {
                    last_answer_at = now;
                }
            }
            if answers.len() == requests {
                return Ok(answers);
            }
            if now.since(last_answer_at) > LATENCY_MAX {
                return Err(Violation(format!("the producers have got no answer for {LATENCY_MAX:?}")));
            }
            let unsent_before = unsent;
            match load {
                Load::Saturating(depth) => self.fill(now, depth, &mut unsent),
                Load::Scheduled(rate) => {
                    while unsent > 0 && due_at <= now {
                        let index = self.random.below(self.connections.len() as u64) as usize;
                        self.connections[index].send(due_at);
                        unsent -= 1;
                        due_at = due_at + self.some_gap(rate);
                    }
                }
            }
            if unsent < unsent_before {
                self.host.turn(now);
            }
            let next_send = (unsent > 0 && due_at > now).then_some(due_at);
            let next = Monotonic::earliest([self.host.next_deadline(), next_send]).unwrap_or(now + LATENCY_MAX);
            world.step(next.max(Monotonic(now.0 + 1)))?;
        }
    }

    fn fill(&mut self, now: Monotonic, depth: usize, unsent: &mut usize) {
        for connection in &mut self.connections {
            while *unsent > 0 && connection.open.len() < depth {
                connection.send(now);
                *unsent -= 1;
            }
        }
    }

    /// The gaps of a Poisson process have an exponential distribution.
    fn some_gap(&mut self, rate: f64) -> Duration {
        const STEPS: u64 = 1 << 32;
        let uniform = (1 + self.random.below(STEPS)) as f64 / STEPS as f64;
        Duration::from_secs_f64(uniform.ln().abs() / rate)
    }
}

//! Several control planes on a network without delay. Node N has the host `node-N`, and logs in under that name.

use super::disk::MemoryDisk;
use super::peer::{decode_request, response_frame};
use super::plane::Plane;
use super::{CLUSTER, TryFromKind, World, options};
use base::{NodeId, Now, Principal, SortedMap, SortedSet, Uuid};
use bytes::Bytes;
use pollux_node::{
    ControlPlaneEvent, ControlPlaneOptions, InitialVoter, NetworkEvent, NetworkWork, PeerKind, SocketId,
    format_member_steps,
};
use std::time::Duration;
use wire::messages::CreateTopicsRequest;
use wire::messages::create_topics_request::CreatableTopic;
use wire::{Request, RequestKind, ResponseKind};

pub const STATIC_VOTERS: &str = "controller.quorum.voters=1@node-1:9093,2@node-2:9093,3@node-3:9093";
pub const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers=node-1:9093,node-2:9093,node-3:9093";

/// Plays the inter-broker listeners of the data planes.
pub trait BrokerListeners {
    fn accepts(&mut self, from: i32, to: i32) -> bool;
    /// `None` if the request stays unanswered.
    fn answer(&mut self, from: i32, to: i32, request: RequestKind) -> Option<ResponseKind>;
    /// Sees each request to a controller, and may change it.
    fn pass_on(&mut self, from: i32, frame: Bytes) -> Bytes;
}

#[derive(Default)]
pub struct Cluster {
    pub nodes: SortedMap<i32, World>,
    /// Frames from and to these nodes are lost.
    pub cut_off: SortedSet<i32>,
    pub now: Now,
    /// Without this, the data planes have no listeners.
    pub brokers: Option<Box<dyn BrokerListeners>>,
    /// The broker to which each such socket leads.
    broker_ends: SortedMap<(i32, SocketId), i32>,
    /// The other end of each socket.
    ends: SortedMap<(i32, SocketId), (i32, SocketId)>,
    accepted: u64,
}

/// Nodes 1 to 3 are broker and controller, and the others only brokers, unless `settings` say otherwise.
pub fn member_options(id: i32, settings: &[&str]) -> ControlPlaneOptions {
    let controller = format!("CONTROLLER://node-{id}:9093");
    let (roles, listeners) = match settings.contains(&"process.roles=controller") {
        true => ("process.roles=controller", format!("listeners={controller}")),
        false if id <= 3 && !settings.contains(&"process.roles=broker") => {
            ("process.roles=broker,controller", format!("listeners=PLAINTEXT://node-{id}:9092,{controller}"))
        }
        false => ("process.roles=broker", format!("listeners=PLAINTEXT://node-{id}:9092")),
    };
    let own = [&format!("node.id={id}"), roles, &listeners];
    ControlPlaneOptions { node: NodeId(id), ..options(&[&own[..], settings].concat()) }
}

pub fn member_disk(id: i32, voters: &[InitialVoter]) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    disk.files.apply(&format_member_steps(
        CLUSTER,
        NodeId(id),
        Uuid(0x5000 + id as u128),
        voters,
        &Default::default(),
        Now::default(),
    ));
    disk
}

/// The disk of node 1, whose cluster begins with these records.
pub fn disk_with(records: &[image::MetadataRecord]) -> MemoryDisk {
    let format = quorum::QuorumFormatOptions {
        cluster_id: CLUSTER.to_owned(),
        node_id: NodeId(1),
        directory_id: Uuid(0x5001),
        voters: Default::default(),
        bootstrap: records.iter().map(image::MetadataRecord::encode).collect(),
    };
    let mut disk = MemoryDisk::default();
    disk.files.apply(&quorum::format_directory(&format, Now::default()));
    disk
}

pub fn plane_of(id: i32) -> Plane {
    let mut plane = Plane::new(1);
    plane.hello.node_id = NodeId(id);
    plane.hello.drives[0].id = Uuid(0x7000 + id as u128);
    plane
}

pub fn replicated(name: &str) -> CreateTopicsRequest {
    let topic = CreatableTopic { name: name.into(), num_partitions: 3, replication_factor: 3, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() }
}

impl Cluster {
    /// Three ready nodes with the topic "orders". `settings` include `STATIC_VOTERS` or `BOOTSTRAP_SERVERS`.
    pub fn of_three(settings: &[&str]) -> Cluster {
        let voter = |id: i32| InitialVoter {
            node: NodeId(id),
            directory_id: Uuid(0x5000 + id as u128),
            listener: "CONTROLLER".to_owned(),
            host: format!("node-{id}"),
            port: 9093,
        };
        let voters: Vec<_> = (1..=3).filter(|_| !settings.contains(&STATIC_VOTERS)).map(voter).collect();
        let mut cluster = Cluster::default();
        for id in 1..=3 {
            cluster.start(id, member_options(id, settings), member_disk(id, &voters)).connect(plane_of(id));
        }
        assert!(cluster.until_ready() < Duration::from_millis(500));
        assert_eq!(cluster.ask(2, 7, &replicated("orders")).topics[0].error_code, 0);
        cluster
    }

    pub fn start(&mut self, host: i32, options: ControlPlaneOptions, disk: MemoryDisk) -> &mut World {
        // The time is the seed of the node.
        self.now.monotonic.0 += 1;
        self.nodes.insert(host, World::start(options, disk, self.now).expect("the node starts"));
        self.node(host)
    }

    pub fn kill(&mut self, id: i32) -> World {
        for (_, socket) in self.ends.keys().copied().filter(|(node, _)| *node == id).collect::<Vec<_>>() {
            self.carry(id, NetworkWork::Close { socket });
        }
        self.nodes.remove(&id).expect("the node runs")
    }

    pub fn node(&mut self, id: i32) -> &mut World {
        let world = self.nodes.get_mut(&id).expect("the node runs");
        world.now = self.now;
        world
    }

    pub fn controller(&self) -> Option<i32> {
        let mut reachable = self.nodes.iter().filter(|(id, _)| !self.cut_off.contains(id));
        reachable.find(|(_, world)| world.end.is_none() && world.status().active_controller).map(|(id, _)| *id)
    }

    /// How many partitions of "orders" a node leads, as the data plane of `witness` knows it.
    pub fn led_by(&mut self, leader: i32, witness: i32) -> usize {
        let plane = self.node(witness).plane();
        (0..3).filter(|index| plane.assignment("orders", *index).leader == Some(NodeId(leader))).count()
    }

    pub fn ask<R: Request>(&mut self, node: i32, version: i16, request: &R) -> R::Response
    where
        R::Response: TryFromKind,
    {
        let id = self.node(node).forward(version, request);
        self.until(|cluster| cluster.node(node).plane().answers.contains_key(&id));
        R::Response::from_kind(self.node(node).answer(id, R::API, version).expect("an answer"))
    }

    pub fn until_ready(&mut self) -> Duration {
        self.until(|cluster| cluster.nodes.values().all(|world| world.node.is_ready_and_current()))
    }

    pub fn pass(&mut self, time: Duration) {
        let end = self.now.monotonic + time;
        self.until(|cluster| cluster.now.monotonic >= end);
    }

    /// Goes from deadline to deadline. Returns how long it took.
    #[track_caller]
    pub fn until(&mut self, mut is_done: impl FnMut(&mut Cluster) -> bool) -> Duration {
        let start = self.now.monotonic;
        for _ in 0..100_000 {
            while self.step() {}
            let took = self.now.monotonic.since(start);
            if is_done(self) {
                return took;
            }
            assert!(took < Duration::from_secs(60), "the condition does not come true");
            let deadlines = self.nodes.iter().filter_map(|(id, world)| Some((world.node.next_deadline()?, *id)));
            let (at, id) = deadlines.min().expect("a node has a timer");
            self.now.monotonic = self.now.monotonic.max(at);
            self.now.wall.0 = (self.now.monotonic.0 / 1_000_000) as i64;
            self.node(id).event(ControlPlaneEvent::Time);
        }
        panic!("a deadline stays in the past");
    }

    fn step(&mut self) -> bool {
        let mut has_work = false;
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            has_work |= self.node(id).step();
            while let Some(work) = self.node(id).network.pop_front() {
                self.carry(id, work);
                has_work = true;
            }
        }
        has_work
    }

    fn carry(&mut self, from: i32, work: NetworkWork) {
        let closed = |socket| NetworkEvent::Closed { socket, reason: "closed".to_owned() };
        let (to, event) = match work {
            NetworkWork::Connect { socket, peer: PeerKind::Broker, host, .. } => {
                let to = host.trim_start_matches("node-").parse().ok();
                match to.filter(|to| self.brokers.as_mut().is_some_and(|brokers| brokers.accepts(from, *to))) {
                    Some(to) => _ = self.broker_ends.insert((from, socket), to),
                    None => self.node(from).event(ControlPlaneEvent::Network(closed(socket))),
                }
                return;
            }
            NetworkWork::Send { socket, frame } if self.broker_ends.contains_key(&(from, socket)) => {
                let (head, request) = decode_request(&frame);
                let brokers = self.brokers.as_mut().expect("one has accepted");
                if let Some(response) = brokers.answer(from, self.broker_ends[&(from, socket)], request) {
                    let frame = response_frame(head, &response);
                    self.node(from).event(ControlPlaneEvent::Network(NetworkEvent::Frame { socket, frame }));
                }
                return;
            }
            NetworkWork::Connect { socket, host, .. } => {
                let to = host.trim_start_matches("node-").parse().expect("the host of a node");
                if !self.nodes.contains_key(&to) {
                    return self.node(from).event(ControlPlaneEvent::Network(closed(socket)));
                }
                self.accepted += 1;
                let accepted = SocketId::Accepted(self.accepted);
                self.ends.extend([((from, socket), (to, accepted)), ((to, accepted), (from, socket))]);
                (to, NetworkEvent::Accepted { socket: accepted, listener: "CONTROLLER".to_owned(), peer_host: host })
            }
            NetworkWork::Send { socket, frame } => {
                let Some(&(to, socket)) = self.ends.get(&(from, socket)) else { return };
                let frame = match (&mut self.brokers, socket) {
                    (Some(brokers), SocketId::Accepted(_)) => brokers.pass_on(from, frame),
                    _ => frame,
                };
                (to, NetworkEvent::Frame { socket, frame })
            }
            NetworkWork::AvoidAddress { .. } => return,
            NetworkWork::Close { socket } => {
                self.broker_ends.remove(&(from, socket));
                let Some((to, socket)) = self.ends.remove(&(from, socket)) else { return };
                self.ends.remove(&(to, socket));
                (to, closed(socket))
            }
        };
        if !self.cut_off.contains(&from) && !self.cut_off.contains(&to) {
            self.node(to).event(ControlPlaneEvent::Network(event.clone()));
            if let NetworkEvent::Accepted { socket, .. } = event {
                let principal = Principal::user(&format!("node-{from}"));
                self.node(to).event(ControlPlaneEvent::Network(NetworkEvent::Authenticated { socket, principal }));
            }
        }
    }
}

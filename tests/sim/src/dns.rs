//! The addresses of the nodes, their name server, and what a process remembers of its answers.

use base::{Monotonic, NodeId, SortedMap, Work};
use names::{KnownName, ip_literal};
use offload::{InlineOffload, Job, JobClass, JobToken, Offload};
use replication::LookupJob;
use std::any::Any;
use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use workloads::Situations;

pub const FAILED_LOOKUPS: &str = "lookups that failed";
pub const STALE_LOOKUPS: &str = "lookups with an old address";

pub fn host_name(node: NodeId) -> String {
    format!("node-{}.invalid", node.0)
}

pub fn node_named(host: &str) -> Option<NodeId> {
    host.strip_prefix("node-")?.strip_suffix(".invalid")?.parse().ok().map(NodeId)
}

/// The address of a node until it moves.
pub fn first_address(node: NodeId) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, node.0 as u8).into()
}

struct WrongAnswer {
    /// Without any, the lookup fails.
    addresses: Vec<IpAddr>,
    until: Monotonic,
}

#[derive(Default)]
struct Zone {
    time: Monotonic,
    moved: SortedMap<NodeId, IpAddr>,
    wrong_answers: SortedMap<NodeId, WrongAnswer>,
    situations: Situations,
}

/// A clone is another handle to it.
#[derive(Clone, Default)]
pub struct NameServer(Rc<RefCell<Zone>>);

impl NameServer {
    pub fn set_time(&self, time: Monotonic) {
        self.0.borrow_mut().time = time;
    }

    /// The true address, whatever a lookup says.
    pub fn address_of(&self, node: NodeId) -> IpAddr {
        self.0.borrow().moved.get(&node).copied().unwrap_or(first_address(node))
    }

    pub fn node_at(&self, address: IpAddr) -> Option<NodeId> {
        let IpAddr::V4(v4) = address else { return None };
        let first_owner = NodeId(v4.octets()[3].into());
        self.0.borrow().moved.keys().copied().chain([first_owner]).find(|node| self.address_of(*node) == address)
    }

    pub fn move_node(&self, node: NodeId, address: IpAddr) {
        self.0.borrow_mut().moved.insert(node, address);
    }

    /// Without any address, the lookups of the node's name fail.
    pub fn answer_wrongly(&self, node: NodeId, addresses: Vec<IpAddr>, until: Monotonic) {
        self.0.borrow_mut().wrong_answers.insert(node, WrongAnswer { addresses, until });
    }

    /// Panics at an unknown name, which nobody has a reason to dial.
    pub fn look_up(&self, host: &str) -> Vec<IpAddr> {
        if let Some(literal) = ip_literal(host) {
            return vec![literal];
        }
        let node = node_named(host).unwrap_or_else(|| panic!("no node has the name {host}"));
        let address = self.address_of(node);
        let zone = &mut *self.0.borrow_mut();
        let Some(wrong) = zone.wrong_answers.get(&node).filter(|it| zone.time < it.until) else { return vec![address] };
        zone.situations.count(if wrong.addresses.is_empty() { FAILED_LOOKUPS } else { STALE_LOOKUPS });
        wrong.addresses.clone()
    }

    pub fn take_situations(&self) -> Situations {
        std::mem::take(&mut self.0.borrow_mut().situations)
    }
}

/// Stands in for `names::Resolver` in one process. It has the real rules, but a lookup takes no time. Clones share what
/// they know.
#[derive(Clone)]
pub struct SimResolver {
    server: NameServer,
    known: Rc<RefCell<SortedMap<String, KnownName>>>,
}

impl SimResolver {
    pub fn new(server: NameServer) -> SimResolver {
        SimResolver { server, known: Rc::default() }
    }

    /// At least one address, in the order in which to try them.
    pub fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let time = self.server.0.borrow().time;
        let mut known = self.known.borrow_mut();
        let name = known.entry(host.to_owned()).or_default();
        if name.begins_lookup(time) {
            name.on_result(time, Ok(self.server.look_up(host).into_iter().map(|ip| SocketAddr::new(ip, 0)).collect()));
        }
        name.addresses(port).map_err(io::Error::other)
    }

    pub fn on_failed(&self, host: &str, address: SocketAddr) {
        if let Some(name) = self.known.borrow_mut().get_mut(host) {
            name.on_failed(address);
        }
    }

    /// The process has ended.
    pub fn forget(&self) {
        self.known.borrow_mut().clear();
    }
}

/// The helper threads of a data core. No lookup gets past them to the system's resolver.
pub struct ResolvingOffload {
    pub helpers: InlineOffload,
    pub resolver: SimResolver,
}

impl Offload for ResolvingOffload {
    fn submit(&mut self, class: JobClass, token: JobToken, mut work: Box<dyn Work>) -> Result<(), Box<dyn Work>> {
        if let Some(LookupJob { lookup, found }) = (work.as_mut() as &mut dyn Any).downcast_mut() {
            let host = &lookup.advertised.host;
            lookup.failed.iter().for_each(|address| self.resolver.on_failed(host, *address));
            *found = Some(self.resolver.addresses(host, lookup.advertised.port));
        }
        self.helpers.submit(class, token, work)
    }

    fn poll(&mut self, budget: usize, finished: &mut Vec<Job>) -> usize {
        self.helpers.poll(budget, finished)
    }

    fn in_flight(&self) -> usize {
        self.helpers.in_flight()
    }
}

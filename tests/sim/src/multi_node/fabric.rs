//! The network between the hosts, as TCP shows it. Each direction of a connection keeps its order. A lost packet stalls
//! its direction until it is sent again, so connections overtake each other.

use super::cuts::{Cut, Cuts, Scope, Way, begins_request};
pub use super::host::Host;
use crate::dns::{NameServer, node_named};
use crate::scenario::pick;
use base::{Monotonic, NodeId, Random, SortedMap};
use bytes::Bytes;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use wire::ApiKey;
use workloads::{Situations, some_time};

pub const BROKER_PORT: u16 = 9092;
pub const CONTROLLER_PORT: u16 = 9093;
/// The pause before a retransmission doubles from the first to the second of these.
const RETRANSMISSION_MIN: Duration = Duration::from_millis(200);
pub const RETRANSMISSION_MAX: Duration = Duration::from_millis(1600);

pub const VACANT_ADDRESSES: &str = "connections to an address that its node had left";
pub const WRONG_NODES: &str = "connections that reached another node than the named one";
pub const LATE_FROM_CLIENTS: &str = "requests that arrived after their client had given up";
pub const LATE_FROM_NODES: &str = "requests that arrived after their node had given up";
/// The end of the connection follows so much later, so that the receiver has time to carry the request out.
const RESET_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// The requests for which a client calls `Fabric::may_hold`.
    OfClients,
    BetweenNodes(ApiKey),
}

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct End(pub u64);

impl End {
    fn has_dialed(self) -> bool {
        self.0.is_multiple_of(2)
    }

    fn other(self) -> End {
        End(self.0 ^ 1)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Packet {
    Open {
        from: Host,
        port: u16,
    },
    Data(Bytes),
    /// The other end is closed. Earlier bytes can still be read.
    Finish,
    Reset,
}

impl Packet {
    fn begins_request(&self, api: ApiKey) -> bool {
        matches!(self, Packet::Data(bytes) if begins_request(bytes, api))
    }
}

#[derive(Debug)]
pub struct Delivery {
    pub host: Host,
    pub end: End,
    pub packet: Packet,
}

#[derive(Clone, Copy, Debug)]
pub struct Weather {
    /// The time of one way.
    pub delay: Duration,
    pub jitter: Duration,
    /// One packet in so many is lost.
    pub loss: Option<u64>,
}

/// The packets on their way from one end of a connection.
#[derive(Debug)]
struct Direction {
    from: Host,
    to: Host,
    port: u16,
    packets: VecDeque<(Monotonic, Packet)>,
    retransmission: Duration,
    is_closed: bool,
    /// Set while the first packet is a held request.
    held_until: Option<Monotonic>,
}

impl Direction {
    /// The sender gives up. Only the held request stays on its way.
    fn abandon(&mut self, held_until: Monotonic) {
        self.packets.truncate(1);
        self.packets.push_back((held_until + RESET_DELAY, Packet::Reset));
        self.is_closed = true;
    }

    fn begins_broker_request(&self, api: ApiKey) -> bool {
        let Some((_, packet)) = self.packets.front() else { return false };
        let is_between_nodes = matches!((self.from, self.to), (Host::Node(_), Host::Node(_)));
        is_between_nodes && self.port == BROKER_PORT && packet.begins_request(api)
    }
}

pub struct Fabric {
    random: Random,
    weather: Weather,
    now: Monotonic,
    /// By their sending ends.
    directions: SortedMap<End, Direction>,
    /// When the first packet of each direction arrives.
    arrivals: BinaryHeap<Reverse<(Monotonic, End)>>,
    resets: VecDeque<Delivery>,
    cuts: Rc<RefCell<Cuts>>,
    /// Each waits for its request.
    holds: Vec<(Traffic, Duration)>,
    name_server: NameServer,
    misled_clients: Vec<End>,
    situations: Situations,
    next_end: u64,
}

impl Fabric {
    pub fn new(weather: Weather, name_server: NameServer, random: Random) -> Fabric {
        Fabric {
            random,
            weather,
            now: Monotonic::ZERO,
            directions: SortedMap::new(),
            arrivals: BinaryHeap::new(),
            resets: VecDeque::new(),
            cuts: Rc::default(),
            holds: Vec::new(),
            name_server,
            misled_clients: Vec::new(),
            situations: Situations::default(),
            next_end: 0,
        }
    }

    /// What addresses, names and holds have led to.
    pub fn take_situations(&mut self) -> Situations {
        let mut situations = self.name_server.take_situations();
        situations.add(&std::mem::take(&mut self.situations));
        situations
    }

    pub fn set_weather(&mut self, weather: Weather) {
        self.weather = weather;
    }

    pub fn cut(&mut self, cut: Cut) {
        self.cut_in(Scope::All, cut);
    }

    pub fn cut_in(&mut self, scope: Scope, cut: Cut) {
        self.cuts.borrow_mut().add(self.now, scope, cut);
    }

    pub fn cuts(&self) -> Rc<RefCell<Cuts>> {
        Rc::clone(&self.cuts)
    }

    /// Ends a cut before its time.
    pub fn lift(&mut self, cut: Cut) {
        self.cuts.borrow_mut().lift(cut);
    }

    /// Loses the packets in which one broker begins a request of this API to another. Other connections go on.
    pub fn stall_between_brokers(&mut self, api: Option<ApiKey>) {
        self.cuts.borrow_mut().stalled_api = api;
    }

    /// Names a connection that is not open yet.
    pub fn new_end(&mut self) -> End {
        let end = End(self.next_end);
        self.next_end += 2;
        end
    }

    pub fn connect(&mut self, from: Host, to: Host, port: u16) -> End {
        let end = self.new_end();
        self.open(end, from, to, port);
        end
    }

    fn open(&mut self, end: End, from: Host, to: Host, port: u16) {
        let direction = |from, to| Direction {
            from,
            to,
            port,
            packets: VecDeque::new(),
            retransmission: RETRANSMISSION_MIN,
            is_closed: false,
            held_until: None,
        };
        self.directions.insert(end, direction(from, to));
        self.directions.insert(end.other(), direction(to, from));
        self.send(end, Packet::Open { from, port });
    }

    /// Does nothing if the end is closed.
    pub fn send(&mut self, end: End, packet: Packet) {
        self.may_hold_between_nodes(end, &packet);
        let Some(direction) = self.directions.get_mut(&end).filter(|direction| !direction.is_closed) else { return };
        if let (Some(until), Packet::Finish | Packet::Reset) = (direction.held_until, &packet) {
            return direction.abandon(until);
        }
        // The handshake takes three ways.
        let ways = if matches!(packet, Packet::Open { .. }) { 3 } else { 1 };
        let at = self.now + self.weather.delay * ways + some_time(&mut self.random, self.weather.jitter);
        let at = direction.held_until.map_or(at, |until| until.max(at));
        if direction.packets.is_empty() {
            self.arrivals.push(Reverse((at, end)));
        }
        direction.is_closed = matches!(packet, Packet::Finish | Packet::Reset);
        direction.packets.push_back((at, packet));
    }

    /// Resets a connection at both ends at once. The packets on their way are lost, except a held request of `end`.
    pub fn abort(&mut self, end: End) {
        if let Some(direction) = self.directions.get_mut(&end)
            && let Some(until) = direction.held_until
        {
            direction.abandon(until);
            return self.resets.push_back(Delivery { host: direction.from, end, packet: Packet::Reset });
        }
        for end in [end, end.other()] {
            let direction = self.directions.remove(&end);
            self.resets.extend(direction.map(|direction| Delivery {
                host: direction.from,
                end,
                packet: Packet::Reset,
            }));
        }
    }

    pub fn abort_all_of(&mut self, host: Host) {
        let ends: Vec<End> = self.directions.iter().filter(|(_, one)| one.from == host).map(|(end, _)| *end).collect();
        ends.into_iter().for_each(|end| self.abort(end));
    }

    /// A host has lost power. Its peers notice that only if they send something after it is back. Bytes that it
    /// has sent may still arrive.
    pub fn silence(&mut self, host: Host, until: Monotonic) {
        for direction in self.directions.values_mut().filter(|direction| direction.from == host) {
            let has_left = self.random.chance(3, 4);
            direction.packets.retain(|(_, packet)| has_left && !matches!(packet, Packet::Finish | Packet::Reset));
            direction.is_closed = false;
            direction.held_until.take_if(|_| !has_left);
        }
        self.cut(Cut { from: None, to: Some(host), port: None, until });
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.resets.is_empty() { self.arrivals.peek().map(|Reverse((at, _))| *at) } else { Some(self.now) }
    }

    /// Advances the time, and returns the next packet that has arrived.
    pub fn poll(&mut self, now: Monotonic) -> Option<Delivery> {
        self.now = now;
        self.name_server.set_time(now);
        let mut delivery = self.resets.pop_front();
        while delivery.is_none() && self.next_deadline()? <= now {
            let Reverse((_, end)) = self.arrivals.pop()?;
            delivery = self.try_delivery(end);
        }
        delivery
    }

    fn try_delivery(&mut self, end: End) -> Option<Delivery> {
        let direction = self.directions.get_mut(&end)?;
        let (due, _) = *direction.packets.front()?;
        if self.now < due {
            self.arrivals.push(Reverse((due, end)));
            return None;
        }
        let cuts = self.cuts.borrow();
        let way =
            Way { from: direction.from, to: direction.to, port: direction.port, is_from_dialer: end.has_dialed() };
        let needs_way_back = matches!(direction.packets.front()?.1, Packet::Open { .. });
        let is_lost = cuts.block(self.now, way)
            || (needs_way_back && cuts.block(self.now, way.back()))
            || cuts.stalled_api.is_some_and(|api| direction.begins_broker_request(api))
            || self.weather.loss.is_some_and(|one_in| self.random.chance(1, one_in));
        if is_lost {
            self.arrivals.push(Reverse((self.now + direction.retransmission, end)));
            direction.retransmission = RETRANSMISSION_MAX.min(direction.retransmission * 2);
            return None;
        }
        direction.retransmission = RETRANSMISSION_MIN;
        let (_, packet) = direction.packets.pop_front()?;
        self.arrivals.extend(direction.packets.front().map(|(at, _)| Reverse((*at, end))));
        if direction.held_until.take().is_some() && direction.is_closed {
            self.situations.count(if matches!(direction.from, Host::Node(_)) {
                LATE_FROM_NODES
            } else {
                LATE_FROM_CLIENTS
            });
        }
        let host = direction.to;
        if matches!(packet, Packet::Finish | Packet::Reset) {
            self.directions.remove(&end);
            self.directions.remove(&end.other());
        }
        Some(Delivery { host, end: end.other(), packet })
    }
}

/// Connections to names and addresses. They reach the node that has the address at that time.
impl Fabric {
    pub fn name_server(&self) -> &NameServer {
        &self.name_server
    }

    /// Connects as a client does, which remembers no lookup.
    pub fn dial(&mut self, from: Host, host: &str, port: u16) -> End {
        let end = self.new_end();
        let address = match &self.name_server.look_up(host)[..] {
            [] => {
                self.refuse(end, from);
                return end;
            }
            [only] => *only,
            several => pick(&mut self.random, several),
        };
        self.dial_address(end, from, SocketAddr::new(address, port));
        if self.note_wrong_node(end, host) {
            self.misled_clients.push(end);
        }
        end
    }

    /// An address without a node stays silent, or a router refuses the connection.
    pub fn dial_address(&mut self, end: End, from: Host, address: SocketAddr) {
        if let Some(node) = self.name_server.node_at(address.ip()) {
            return self.open(end, from, Host::Node(node), address.port());
        }
        self.situations.count(VACANT_ADDRESSES);
        if self.random.chance(1, 2) {
            self.refuse(end, from);
        }
    }

    fn refuse(&mut self, end: End, host: Host) {
        self.resets.push_back(Delivery { host, end, packet: Packet::Reset });
    }

    /// Returns whether a connection to this host name has reached another node.
    pub fn note_wrong_node(&mut self, end: End, host: &str) -> bool {
        let is_wrong = node_named(host).zip(self.peer_of(end)).is_some_and(|(named, peer)| Host::Node(named) != peer);
        self.situations.count_if(is_wrong, WRONG_NODES);
        is_wrong
    }

    pub fn peer_of(&self, end: End) -> Option<Host> {
        self.directions.get(&end).map(|direction| direction.to)
    }

    /// Resets the connections that a stale lookup has led from a client to another node.
    pub fn abort_misled_clients(&mut self) {
        std::mem::take(&mut self.misled_clients).into_iter().for_each(|end| self.abort(end));
    }

    /// A node has left its address. Its peers hear nothing more until their connections are reset at `noticed_at`.
    pub fn vacate(&mut self, node: NodeId, noticed_at: Monotonic) {
        let host = Host::Node(node);
        self.directions.retain(|_, direction| direction.to != host);
        for (end, direction) in self.directions.iter_mut().filter(|(_, direction)| direction.from == host) {
            direction.packets = [(noticed_at, Packet::Reset)].into();
            direction.held_until = None;
            direction.is_closed = true;
            self.arrivals.push(Reverse((noticed_at, *end)));
        }
    }
}

/// Requests that the network keeps for seconds, as a proxy or a router may. They arrive although their sender has given up.
impl Fabric {
    /// The next request of this kind takes so long.
    pub fn hold_next(&mut self, traffic: Traffic, time: Duration) {
        self.holds.push((traffic, time));
    }

    /// Holds no further request. Returns when the last held one arrives.
    pub fn end_holds(&mut self) -> Monotonic {
        self.holds.clear();
        self.directions.values().filter_map(|direction| direction.held_until).fold(self.now, Monotonic::max)
    }

    /// The checks of the client's next request allow that it arrives late.
    pub fn may_hold(&mut self, end: End) {
        self.hold_if_wanted(end, Traffic::OfClients);
    }

    /// How much longer the network keeps a request from this end.
    pub fn held_for(&self, end: End) -> Option<Duration> {
        Some(self.directions.get(&end)?.held_until?.max(self.now).since(self.now))
    }

    fn may_hold_between_nodes(&mut self, end: End, packet: &Packet) {
        let is_wanted =
            |traffic: &Traffic| matches!(traffic, Traffic::BetweenNodes(api) if packet.begins_request(*api));
        if let Some(traffic) = self.holds.iter().map(|(traffic, _)| *traffic).find(is_wanted)
            && end.has_dialed()
            && self.directions.get(&end).is_some_and(|direction| matches!(direction.from, Host::Node(_)))
        {
            self.hold_if_wanted(end, traffic);
        }
    }

    fn hold_if_wanted(&mut self, end: End, traffic: Traffic) {
        if let Some(index) = self.holds.iter().position(|(wanted, _)| *wanted == traffic)
            && let Some(direction) = self.directions.get_mut(&end).filter(|direction| direction.packets.is_empty())
        {
            let (_, lasts) = self.holds.remove(index);
            tracing::info!(from = ?direction.from, to = ?direction.to, ?traffic, ?lasts, "FAULT holds a request");
            direction.held_until = Some(self.now + lasts);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_held_request_outlives_its_connection() {
        let weather = Weather { delay: Duration::from_millis(1), jitter: Duration::ZERO, loss: None };
        let mut fabric = Fabric::new(weather, NameServer::default(), Random::from_seed(1));
        let at = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let dialed = fabric.connect(Host::Client(0), Host::Node(NodeId(1)), BROKER_PORT);
        fabric.poll(at(1)).unwrap();
        fabric.hold_next(Traffic::OfClients, Duration::from_secs(9));
        fabric.may_hold(dialed);
        fabric.send(dialed, Packet::Data("held".into()));
        fabric.send(dialed, Packet::Data("next".into()));
        fabric.abort(dialed);
        let mut arrived = |time| std::iter::from_fn(|| Some(fabric.poll(time)?.packet)).collect::<Vec<_>>();
        assert_eq!(arrived(at(9)), [Packet::Reset], "the sender's own end is closed");
        assert_eq!(arrived(at(10)), [Packet::Data("held".into())]);
        assert_eq!(arrived(at(20)), [Packet::Reset]);
    }

    #[test]
    fn a_cut_stalls_one_direction_and_loses_no_bytes() {
        let weather = Weather { delay: Duration::from_millis(1), jitter: Duration::from_millis(5), loss: None };
        let mut fabric = Fabric::new(weather, NameServer::default(), Random::from_seed(1));
        let [near, far] = [1, 2].map(|id| Host::Node(NodeId(id)));
        let at = |seconds| Monotonic::ZERO + Duration::from_secs(seconds);
        let data = |text: &'static str| Packet::Data(text.into());
        let dialed = fabric.connect(near, far, BROKER_PORT);
        let accepted = fabric.poll(at(1)).unwrap().end;
        fabric.cut(Cut { from: Some(near), to: Some(far), port: None, until: at(3) });
        fabric.send(dialed, data("first"));
        fabric.send(dialed, data("second"));
        fabric.send(accepted, data("back"));
        fabric.connect(far, near, BROKER_PORT);
        let mut arrived = |time| std::iter::from_fn(|| Some(fabric.poll(time)?.packet)).collect::<Vec<_>>();
        assert_eq!(arrived(at(2)), [data("back")], "a handshake needs both directions");
        assert_eq!(arrived(at(3)), [data("first"), data("second"), Packet::Open { from: far, port: BROKER_PORT }]);
    }
}

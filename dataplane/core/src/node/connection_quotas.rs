//! Kafka's limits on connections: their number, their number from one address, and their rate. Core 0 asks here before
//! a core serves a client. A client above a limit on the number or the rate waits, in the system's queue or here. A
//! client whose address has reached its limit is refused: if it waited, that address could keep all other clients out.
//! The same holds for an address above its own rate (`address_rates.rs`).
//!
//! In a cluster with several listeners, the one between the brokers has only its own limits. So clients cannot keep
//! followers out.

use crate::mesh::message::NewClient;
use crate::node::address_rates::AddressRates;
use crate::node::host_limits::HostLimits;
use access::{QuotaWindows, Quotas};
use base::{ListenerId, Monotonic, SortedMap};
use settings::BrokerSettings;
use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// One connection in the unit of `Bucket::level`, which is a rate per second times nanoseconds.
const ONE: u64 = 1_000_000_000;

/// A limit on new connections, as Kafka measures it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Rate {
    per_second: u64,
    /// New connections that may come at once after a quiet time.
    burst: u64,
}

/// The limits of the node, or of one listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Limits {
    connections: Option<usize>,
    rate: Option<Rate>,
}

/// The limits that the settings of the node define.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ConnectionLimits {
    node: Limits,
    per_ip: Option<usize>,
    per_ip_overrides: HashMap<IpAddr, usize>,
    per_host_overrides: SortedMap<String, usize>,
    /// By listener id.
    listeners: Vec<Limits>,
    /// The listener between the brokers, unless it is the only one.
    inter_broker: Option<ListenerId>,
    windows: QuotaWindows,
}

impl ConnectionLimits {
    /// `listeners` are the names of the listeners in the order of their ids.
    pub(crate) fn from_settings<'a>(settings: &BrokerSettings, listeners: impl IntoIterator<Item = &'a str>) -> Self {
        let typed = settings.typed();
        let number = |name: &str| settings.value(name).and_then(settings::Value::as_integer).unwrap_or(1).max(1) as u64;
        // Kafka averages the rate over all windows except the current one.
        let window = number("quota.window.num").saturating_sub(1).max(1) * number("quota.window.size.seconds");
        // With a rate of zero, Kafka still accepts about one client a second, so that an operator can correct the
        // setting.
        let rate =
            |per_second: u64| Rate { per_second: per_second.max(1), burst: per_second.saturating_mul(window).max(1) };
        let limits = |connections: Option<i64>, per_second: Option<i64>| Limits {
            connections: connections.and_then(limit),
            rate: per_second.and_then(limit).map(|per_second| rate(per_second as u64)),
        };
        let of_listener = |name: &str| {
            let own = |setting: &str| settings.listener_integer(name, setting);
            limits(own("max.connections"), own("max.connection.creation.rate"))
        };
        let mut per_ip_overrides = HashMap::new();
        let mut per_host_overrides = SortedMap::new();
        for (host, count) in settings.connections_per_ip() {
            let count = count.max(0) as usize;
            match names::ip_literal(&host) {
                Some(ip) => per_ip_overrides.insert(ip.to_canonical(), count),
                None => per_host_overrides.insert(host, count),
            };
        }
        let listeners: Vec<&str> = listeners.into_iter().collect();
        let between_brokers = settings.cluster().inter_broker_listener;
        let inter_broker = listeners.iter().position(|name| *name == between_brokers).filter(|_| listeners.len() > 1);
        ConnectionLimits {
            inter_broker: inter_broker.map(|at| ListenerId(at as u16)),
            node: limits(Some(typed.max_connections.into()), Some(typed.max_connection_creation_rate.into())),
            per_ip: limit(typed.max_connections_per_ip.into()),
            per_ip_overrides,
            per_host_overrides,
            windows: QuotaWindows::of(settings),
            listeners: listeners.into_iter().map(of_listener).collect(),
        }
    }

    fn listener(&self, listener: ListenerId) -> Limits {
        self.listeners.get(usize::from(listener.0)).copied().unwrap_or_default()
    }
}

/// Kafka uses the largest number for "no limit".
fn limit(value: i64) -> Option<usize> {
    (value < i64::from(i32::MAX)).then_some(value.max(0) as usize)
}

/// A token bucket: how many connections may come now. The rate fills it.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    level: u64,
    filled_at: Monotonic,
}

impl Bucket {
    fn full(rate: Rate, now: Monotonic) -> Bucket {
        Bucket { level: rate.burst.saturating_mul(ONE), filled_at: now }
    }

    fn fill(&mut self, rate: Rate, now: Monotonic) {
        let nanos = u64::try_from(now.since(self.filled_at).as_nanos()).unwrap_or(u64::MAX);
        let gained = nanos.saturating_mul(rate.per_second);
        self.level = self.level.saturating_add(gained).min(rate.burst.saturating_mul(ONE));
        self.filled_at = now;
    }

    /// When there is a token for the next connection.
    fn ready_at(&self, rate: Rate) -> Monotonic {
        let missing = ONE.saturating_sub(self.level);
        self.filled_at + Duration::from_nanos(missing.div_ceil(rate.per_second))
    }
}

/// The connections of the node, or of one listener, that count towards its limits.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    open: usize,
    bucket: Option<Bucket>,
}

impl Usage {
    fn refill(&mut self, limits: Limits, now: Monotonic) {
        self.bucket = limits.rate.map(|rate| {
            let mut bucket = self.bucket.unwrap_or_else(|| Bucket::full(rate, now));
            bucket.fill(rate, now);
            bucket
        });
    }

    fn is_below_count(&self, limits: Limits) -> bool {
        limits.connections.is_none_or(|most| self.open < most)
    }

    fn is_below_rate(&self) -> bool {
        self.bucket.is_none_or(|bucket| bucket.level >= ONE)
    }

    fn add(&mut self) {
        self.open += 1;
        if let Some(bucket) = &mut self.bucket {
            bucket.level = bucket.level.saturating_sub(ONE);
        }
    }
}

/// `S` identifies a client's stream.
#[derive(Debug)]
pub(crate) struct ConnectionQuotas<S> {
    limits: ConnectionLimits,
    node: Usage,
    /// By listener id.
    listeners: Vec<Usage>,
    by_ip: HashMap<IpAddr, usize>,
    hosts: HostLimits,
    address_rates: AddressRates<NewClient<S>>,
    waiting: VecDeque<NewClient<S>>,
    /// By listener id: the listener accepts no clients for now.
    paused: Vec<bool>,
    has_other_brokers: bool,
}

impl<S> ConnectionQuotas<S> {
    pub(crate) fn new(listeners: usize) -> ConnectionQuotas<S> {
        ConnectionQuotas {
            limits: ConnectionLimits::default(),
            node: Usage::default(),
            listeners: vec![Usage::default(); listeners],
            by_ip: HashMap::new(),
            hosts: HostLimits::default(),
            address_rates: AddressRates::new(),
            waiting: VecDeque::new(),
            paused: vec![false; listeners],
            has_other_brokers: false,
        }
    }

    /// Sets new limits. Connections above them stay open.
    pub(crate) fn set_limits(&mut self, limits: ConnectionLimits) {
        self.address_rates.set_windows(limits.windows);
        self.hosts.set(&limits.per_host_overrides);
        self.limits = limits;
    }

    pub(crate) fn hosts(&mut self) -> &mut HostLimits {
        &mut self.hosts
    }

    pub(crate) fn next_lookup_at(&self) -> Option<Monotonic> {
        self.hosts.next_deadline()
    }

    pub(crate) fn set_address_quotas(&mut self, quotas: &Quotas) {
        self.address_rates.set_quotas(quotas);
    }

    pub(crate) fn set_broker_count(&mut self, brokers: usize) {
        self.has_other_brokers = brokers > 1;
    }

    /// Adds a new client, which waits here until `next_admitted` returns it.
    pub(crate) fn add(&mut self, now: Monotonic, client: NewClient<S>) {
        match client.peer.filter(|_| !self.is_exempt(client.listener)) {
            Some(peer) => self.waiting.extend(self.address_rates.admit(now, peer.ip(), client)),
            None => self.waiting.push_back(client),
        }
    }

    /// The connection of a served client has ended.
    pub(crate) fn on_ended(&mut self, listener: ListenerId, peer: Option<SocketAddr>) {
        self.node.open = self.node.open.saturating_sub(1);
        let usage = &mut self.listeners[usize::from(listener.0)];
        usage.open = usage.open.saturating_sub(1);
        let Some(ip) = peer.map(|peer| peer.ip().to_canonical()) else { return };
        if let Some(count) = self.by_ip.get_mut(&ip) {
            *count -= 1;
            if *count == 0 {
                self.by_ip.remove(&ip);
            }
        }
    }

    /// A waiting client has gone.
    pub(crate) fn forget(&mut self, has_gone: impl Fn(&S) -> bool) {
        self.waiting.retain(|client| !has_gone(&client.stream));
        self.address_rates.forget(|client| has_gone(&client.stream));
    }

    /// The next waiting client that there is room for. It is an error if the client's address has reached its limit.
    pub(crate) fn next_admitted(&mut self, now: Monotonic) -> Option<Result<NewClient<S>, NewClient<S>>> {
        if let Some(client) = self.address_rates.next_refused(now) {
            return Some(Err(client));
        }
        let at = (0..self.waiting.len()).find(|at| self.has_room(now, self.waiting[*at].listener))?;
        let client = self.waiting.remove(at)?;
        Some(if self.admit(client.listener, client.peer) { Ok(client) } else { Err(client) })
    }

    /// Whether a client waits or a listener is paused.
    pub(crate) fn is_restrained(&self) -> bool {
        !self.waiting.is_empty() || self.paused.contains(&true) || self.address_rates.has_delayed()
    }

    /// Whether a listener must start (true) or stop (false) to accept clients. `None` if nothing changes.
    pub(crate) fn change_of(&mut self, now: Monotonic, listener: ListenerId) -> Option<bool> {
        let waits = self.waiting.iter().any(|waiting| waiting.listener == listener);
        let opens = !waits && self.has_room(now, listener);
        let was_paused = std::mem::replace(&mut self.paused[usize::from(listener.0)], !opens);
        (was_paused == opens).then_some(opens)
    }

    /// When the limits on the rate admit the next client, if the limits on the number do.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        if !self.is_restrained() {
            return None;
        }
        let ready = |usage: &Usage, limits: Limits| match (usage.bucket, limits.rate) {
            (Some(bucket), Some(rate)) => bucket.ready_at(rate),
            _ => Monotonic::ZERO,
        };
        let node = self.node.is_below_count(self.limits.node).then(|| ready(&self.node, self.limits.node));
        let listeners = (0..self.paused.len()).filter(|at| self.paused[*at]).filter_map(|at| {
            let limits = self.limits.listener(ListenerId(at as u16));
            let usage = &self.listeners[at];
            let node = if self.is_exempt(ListenerId(at as u16)) { Monotonic::ZERO } else { node? };
            usage.is_below_count(limits).then(|| ready(usage, limits).max(node))
        });
        listeners.chain(self.address_rates.next_deadline()).min()
    }

    fn is_exempt(&self, listener: ListenerId) -> bool {
        self.has_other_brokers && self.limits.inter_broker == Some(listener)
    }

    fn has_room(&mut self, now: Monotonic, listener: ListenerId) -> bool {
        let (node, own) = (self.limits.node, self.limits.listener(listener));
        self.node.refill(node, now);
        let usage = &mut self.listeners[usize::from(listener.0)];
        usage.refill(own, now);
        let listener_has = usage.is_below_count(own) && usage.is_below_rate();
        listener_has && (self.is_exempt(listener) || self.node.is_below_count(node) && self.node.is_below_rate())
    }

    /// Counts a new client. False if its address has reached its limit. Such a client counts towards the rate, too.
    fn admit(&mut self, listener: ListenerId, peer: Option<SocketAddr>) -> bool {
        self.node.add();
        self.listeners[usize::from(listener.0)].add();
        let Some(ip) = peer.map(|peer| peer.ip().to_canonical()) else { return true };
        let own = self.limits.per_ip_overrides.get(&ip).copied().or_else(|| self.hosts.limit_of(ip));
        let most = own.or(self.limits.per_ip).filter(|_| !self.is_exempt(listener));
        let count = self.by_ip.entry(ip).or_insert(0);
        *count += 1;
        let is_refused = most.is_some_and(|most| *count > most);
        if is_refused {
            self.on_ended(listener, peer);
        }
        !is_refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use settings::SettingTexts;

    const PLAIN: ListenerId = ListenerId(0);
    const OTHER: ListenerId = ListenerId(1);

    fn limits(more: &[(&str, &str)]) -> ConnectionLimits {
        let minimal = [("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")];
        let texts = minimal.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let settings = BrokerSettings::from_file(&SettingTexts::from_iter(texts)).unwrap();
        ConnectionLimits::from_settings(&settings, ["PLAIN", "OTHER"])
    }

    /// What becomes of a new client.
    #[derive(PartialEq, Eq, Debug)]
    enum Admission {
        Serve,
        Wait,
        Refuse,
    }

    impl ConnectionQuotas<u32> {
        fn on_client(&mut self, now: Monotonic, stream: u32, listener: ListenerId, peer: SocketAddr) -> Admission {
            self.add(now, NewClient { stream, listener, peer: Some(peer) });
            match self.next_admitted(now) {
                Some(Ok(client)) if client.stream == stream => Admission::Serve,
                Some(Err(client)) if client.stream == stream => Admission::Refuse,
                None => Admission::Wait,
                other => panic!("{other:?}"),
            }
        }
    }

    fn quotas(more: &[(&str, &str)]) -> ConnectionQuotas<u32> {
        let mut quotas = ConnectionQuotas::new(2);
        quotas.set_limits(limits(more));
        quotas
    }

    fn peer(text: &str) -> SocketAddr {
        format!("{text}:1000").parse().unwrap()
    }

    fn at(millis: u64) -> Monotonic {
        Monotonic(1_000_000_000 + millis * 1_000_000)
    }

    #[test]
    fn clients_cannot_keep_other_brokers_out() {
        let mut quotas = quotas(&[
            ("listeners", "PLAIN://:1,OTHER://:2"),
            ("listener.security.protocol.map", "PLAIN:PLAINTEXT,OTHER:PLAINTEXT,C:PLAINTEXT"),
            ("inter.broker.listener.name", "OTHER"),
            ("max.connections", "1"),
            ("max.connections.per.ip", "1"),
            ("max.connection.creation.rate", "0"),
        ]);
        assert_eq!(quotas.on_client(at(0), 1, PLAIN, peer("10.0.0.1")), Admission::Serve);
        assert_eq!(quotas.change_of(at(0), OTHER), Some(false), "a lone node has only clients");
        quotas.set_broker_count(3);
        assert_eq!(quotas.change_of(at(0), OTHER), Some(true));
        assert_eq!(quotas.on_client(at(0), 2, PLAIN, peer("10.0.0.2")), Admission::Wait);
        assert_eq!(quotas.on_client(at(0), 3, OTHER, peer("10.0.0.1")), Admission::Serve);
    }

    #[test]
    fn without_limits_every_client_is_served() {
        let mut quotas = quotas(&[]);
        for client in 0..10_000 {
            assert_eq!(quotas.on_client(at(0), client, PLAIN, peer("10.0.0.1")), Admission::Serve);
        }
        assert_eq!(quotas.change_of(at(0), PLAIN), None);
        assert!(!quotas.is_restrained() && quotas.next_deadline().is_none());
    }

    #[test]
    fn at_max_connections_clients_wait_until_a_connection_ends() {
        let mut quotas = quotas(&[("max.connections", "2")]);
        assert_eq!(quotas.on_client(at(0), 1, PLAIN, peer("10.0.0.1")), Admission::Serve);
        assert_eq!(quotas.change_of(at(0), PLAIN), None);
        assert_eq!(quotas.on_client(at(0), 2, PLAIN, peer("10.0.0.2")), Admission::Serve);
        assert_eq!(quotas.change_of(at(0), PLAIN), Some(false), "at the limit, clients wait in the system's queue");
        assert_eq!(
            quotas.on_client(at(0), 3, PLAIN, peer("10.0.0.3")),
            Admission::Wait,
            "the system had accepted it already"
        );
        assert_eq!(quotas.on_client(at(0), 4, OTHER, peer("10.0.0.3")), Admission::Wait);
        assert!(quotas.next_admitted(at(10_000)).is_none() && quotas.next_deadline().is_none(), "time changes nothing");
        quotas.on_ended(PLAIN, Some(peer("10.0.0.1")));
        let client = quotas.next_admitted(at(1)).unwrap().unwrap();
        assert_eq!((client.stream, client.listener), (3, PLAIN), "in order");
        assert!(quotas.next_admitted(at(1)).is_none());
        quotas.forget(|stream| *stream == 4);
        assert_eq!(quotas.change_of(at(1), PLAIN), None);
        quotas.on_ended(PLAIN, Some(peer("10.0.0.3")));
        assert_eq!(quotas.change_of(at(1), PLAIN), Some(true));
        assert!(!quotas.is_restrained());
    }

    #[test]
    fn only_the_address_that_has_reached_its_limit_is_refused() {
        let overrides = "10.0.0.7:1,[::1]:0,not-an-address:5";
        let mut quotas = quotas(&[("max.connections.per.ip", "2"), ("max.connections.per.ip.overrides", overrides)]);
        let mut connect = |ip: &str| quotas.on_client(at(0), 0, PLAIN, peer(ip));
        assert_eq!(
            [connect("10.0.0.1"), connect("10.0.0.1"), connect("10.0.0.1")],
            [Admission::Serve, Admission::Serve, Admission::Refuse]
        );
        assert_eq!([connect("[::ffff:10.0.0.1]"), connect("10.0.0.2")], [Admission::Refuse, Admission::Serve]);
        assert_eq!(
            [connect("10.0.0.7"), connect("10.0.0.7"), connect("[::1]")],
            [Admission::Serve, Admission::Refuse, Admission::Refuse]
        );
        quotas.on_ended(PLAIN, Some(peer("10.0.0.1")));
        assert_eq!(quotas.on_client(at(0), 0, PLAIN, peer("10.0.0.1")), Admission::Serve);
        for ip in ["10.0.0.1", "10.0.0.1", "10.0.0.2", "10.0.0.7"] {
            quotas.on_ended(PLAIN, Some(peer(ip)));
        }
        assert!(quotas.by_ip.is_empty() && quotas.node.open == 0, "refused clients are not counted: {quotas:?}");
    }

    #[test]
    fn a_rate_admits_a_burst_and_then_single_clients() {
        let window = [("quota.window.num", "3"), ("quota.window.size.seconds", "2")];
        let mut quotas = quotas(&[&[("max.connection.creation.rate", "10")], &window[..]].concat());
        for client in 0..40 {
            assert_eq!(quotas.on_client(at(0), client, PLAIN, peer("10.0.0.1")), Admission::Serve, "{client}");
        }
        assert_eq!(quotas.on_client(at(0), 40, PLAIN, peer("10.0.0.1")), Admission::Wait);
        assert_eq!(quotas.change_of(at(0), PLAIN), Some(false));
        assert_eq!(quotas.next_deadline(), Some(at(100)));
        assert!(quotas.next_admitted(at(99)).is_none());
        assert_eq!(quotas.next_admitted(at(100)).unwrap().unwrap().stream, 40);
        assert_eq!((quotas.change_of(at(100), PLAIN), quotas.next_deadline()), (None, Some(at(200))));
        assert_eq!(quotas.change_of(at(200), PLAIN), Some(true));
        // After a quiet time, the burst is possible again, and no more than that.
        let served = (0..100).filter(|n| quotas.on_client(at(60_000), *n, PLAIN, peer("10.0.0.1")) == Admission::Serve);
        assert_eq!(served.count(), 40);
    }

    #[test]
    fn an_address_above_its_rate_is_closed_after_its_throttle_time_and_keeps_nobody_out() {
        let mut rates = Quotas::default();
        rates.apply(&[("ip".into(), None)], &[("connection_creation_rate".into(), 2.0)]);
        rates.apply(&[("ip".into(), Some("10.0.0.2".into()))], &[("connection_creation_rate".into(), 50.0)]);
        let mut quotas = quotas(&[("quota.window.num", "3")]);
        quotas.set_address_quotas(&rates);
        assert!((0..4).all(|n| quotas.on_client(at(0), n, PLAIN, peer("10.0.0.1")) == Admission::Serve));
        assert_eq!(quotas.on_client(at(0), 4, PLAIN, peer("[::ffff:10.0.0.1]")), Admission::Wait);
        assert_eq!(quotas.change_of(at(0), PLAIN), None, "the listener stays open");
        assert!((0..100).all(|n| quotas.on_client(at(0), n, PLAIN, peer("10.0.0.2")) == Admission::Serve));
        assert_eq!(quotas.on_client(at(0), 5, PLAIN, peer("10.0.0.3")), Admission::Serve);
        assert_eq!(quotas.next_deadline(), Some(at(500)));
        assert_eq!(quotas.next_admitted(at(500)).unwrap().unwrap_err().stream, 4);
        assert_eq!(quotas.on_client(at(500), 6, PLAIN, peer("10.0.0.1")), Admission::Serve, "4 was not counted");
        assert!(!quotas.is_restrained());
        (0..100).for_each(|stream| {
            quotas.add(at(500), NewClient { stream, listener: PLAIN, peer: Some(peer("10.0.0.1")) })
        });
        let closed_early = std::iter::from_fn(|| quotas.next_admitted(at(500))?.err()).count();
        assert_eq!(closed_early, 84, "few take places in the waiting rooms");
    }

    #[test]
    fn a_listener_can_have_its_own_limits() {
        let own =
            [("listener.name.plain.max.connections", "1"), ("listener.name.other.max.connection.creation.rate", "0")];
        let mut quotas = quotas(&own);
        assert_eq!(quotas.on_client(at(0), 1, PLAIN, peer("10.0.0.1")), Admission::Serve);
        assert_eq!(quotas.on_client(at(0), 2, PLAIN, peer("10.0.0.1")), Admission::Wait);
        assert_eq!(quotas.on_client(at(0), 3, OTHER, peer("10.0.0.1")), Admission::Serve);
        assert_eq!(quotas.on_client(at(0), 4, OTHER, peer("10.0.0.1")), Admission::Wait);
        assert_eq!((quotas.change_of(at(0), PLAIN), quotas.change_of(at(0), OTHER)), (Some(false), Some(false)));
        assert_eq!(quotas.next_deadline(), Some(at(1_000)), "a rate of zero is one a second");
        quotas.set_limits(limits(&[]));
        assert_eq!(quotas.next_admitted(at(1)).unwrap().unwrap().stream, 2, "new limits apply at once");
    }
}

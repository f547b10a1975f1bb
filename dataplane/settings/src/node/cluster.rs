//! The place of a node in its cluster, as Kafka's settings describe it: its roles, the quorum, and the listeners on
//! which nodes reach each other. `cluster_rules.rs` checks these settings.

use crate::check::host_and_port;
use crate::node::listener_list::{Listener, parse_list};
use crate::values_by_name::ValuesByName;
use base::NodeId;
use std::fmt;
use std::net::IpAddr;

pub(crate) const ROLES: &str = "process.roles";
pub(crate) const VOTERS: &str = "controller.quorum.voters";
pub(crate) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// An address whose host may be a name. An address of IPv6 has no brackets here.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct HostAndPort {
    pub host: String,
    pub port: u16,
}

impl HostAndPort {
    /// Reads `HOST:PORT`.
    pub fn parse(text: &str) -> Option<HostAndPort> {
        let (host, port) = host_and_port(text);
        Some(HostAndPort { host: host?.to_owned(), port: port? })
    }

    fn of(listener: &Listener) -> HostAndPort {
        HostAndPort { host: listener.host.clone(), port: listener.port }
    }
}

impl fmt::Display for HostAndPort {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HostAndPort { host, port } = self;
        if host.contains(':') { write!(out, "[{host}]:{port}") } else { write!(out, "{host}:{port}") }
    }
}

/// A listener on which a controller serves other nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerListener {
    pub name: String,
    /// An empty host means all addresses of the machine.
    pub bind: HostAndPort,
    /// What other nodes connect to. The host is never empty or a wildcard.
    pub advertised: HostAndPort,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterSettings {
    /// `process.roles` has `broker`, or the node has no peers and a listener for clients.
    pub is_broker: bool,
    /// `process.roles` has `controller`, or the node has no peers.
    pub is_controller: bool,
    /// `controller.quorum.voters`.
    pub voters: Vec<(NodeId, HostAndPort)>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<HostAndPort>,
    /// The first of `controller.listener.names`, in capitals. The node reaches controllers on this listener.
    pub controller_listener_name: String,
    /// The controller listeners that `listeners` has, in the order of `controller.listener.names`.
    pub controller_listeners: Vec<ControllerListener>,
    /// The name of the listener on which the node reaches other brokers, in capitals.
    pub inter_broker_listener: String,
    /// The quorum settings name another node.
    pub has_peers: bool,
}

impl ClusterSettings {
    /// Leaves out invalid listeners.
    pub(crate) fn read(node: NodeId, settings: ValuesByName<'_>) -> ClusterSettings {
        let has_role = |role: &str| settings.list(ROLES).iter().any(|given| given == role);
        let voters: Vec<_> = settings.list(VOTERS).iter().filter_map(|entry| parse_voter(entry)).collect();
        let servers: Vec<_> =
            settings.list(BOOTSTRAP_SERVERS).iter().filter_map(|text| HostAndPort::parse(text)).collect();
        let own = OwnListeners {
            open: parse_list(settings, "listeners", &mut Vec::new()),
            advertised: parse_list(settings, "advertised.listeners", &mut Vec::new()),
        };
        let has_peers = match servers.as_slice() {
            _ if !voters.is_empty() => voters.iter().any(|voter| voter.0 != node || *voter != voters[0]),
            [] => false,
            [only] => !has_role("controller") || !own.has_host(&only.host),
            _ => true,
        };
        let names: Vec<_> = settings.list("controller.listener.names").iter().map(|name| name.to_uppercase()).collect();
        let as_voter = voters.iter().find(|(id, _)| *id == node).map(|(_, address)| address);
        let listener = |(at, name): (usize, &String)| own.for_controller(name, as_voter.filter(|_| at == 0));
        let inter_broker =
            settings.text("inter.broker.listener.name").or(settings.text("security.inter.broker.protocol"));
        ClusterSettings {
            is_broker: has_role("broker") || (!has_peers && own.open.iter().any(|listener| !listener.controller)),
            is_controller: has_role("controller") || !has_peers,
            controller_listener_name: names.first().cloned().unwrap_or_default(),
            controller_listeners: names.iter().enumerate().filter_map(listener).collect(),
            inter_broker_listener: inter_broker.unwrap_or_default().to_uppercase(),
            voters,
            bootstrap_servers: servers,
            has_peers,
        }
    }

    /// The address of a node in `controller.quorum.voters`.
    pub fn voter(&self, node: NodeId) -> Option<&HostAndPort> {
        self.voters.iter().find(|(id, _)| *id == node).map(|(_, address)| address)
    }
}

fn parse_voter(entry: &str) -> Option<(NodeId, HostAndPort)> {
    let (id, address) = entry.split_once('@')?;
    Some((NodeId(id.trim().parse().ok()?), HostAndPort::parse(address)?))
}

/// Whether only this machine can reach the host. No name is looked up.
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

pub(crate) fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
}

struct OwnListeners {
    open: Vec<Listener>,
    advertised: Vec<Listener>,
}

impl OwnListeners {
    fn hosts(&self) -> impl Iterator<Item = &str> {
        self.advertised.iter().chain(&self.open).map(|listener| listener.host.as_str())
    }

    /// Whether the settings show that this host is the node's own. No name is looked up.
    fn has_host(&self, host: &str) -> bool {
        is_loopback(host) || self.hosts().any(|own| own.eq_ignore_ascii_case(host))
    }

    fn for_controller(&self, name: &str, as_voter: Option<&HostAndPort>) -> Option<ControllerListener> {
        let among = |listeners: &[Listener]| listeners.iter().find(|one| one.name == name).map(HostAndPort::of);
        let bind = among(&self.open)?;
        let mut advertised = among(&self.advertised).or(as_voter.cloned()).unwrap_or_else(|| bind.clone());
        if is_wildcard(&advertised.host) {
            advertised.host = self.hosts().find(|host| !is_wildcard(host)).unwrap_or("localhost").to_owned();
        }
        Some(ControllerListener { name: name.to_owned(), bind, advertised })
    }
}

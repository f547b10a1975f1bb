//! A network namespace for each node, and one with the router between them. The clients run beside the router, so they
//! reach every node whichever links are cut. A node may have a host name, move to another address, or have a card.

use crate::Result;
use crate::host::wiring::port_settings;
use crate::network_namespace::NetworkNamespace;
use base::SortedSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::FileExt;
use tempfile::NamedTempFile;

/// The interface of `Network::add_port`.
const TAP: &str = "tap0";
/// The interface of `Network::add_card`.
const CARD: &str = "card0";

/// How nodes and clients find the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Addressing {
    Ipv4,
    Ipv6,
    NamesOnIpv4,
    NamesOnIpv6,
}

impl Addressing {
    fn is_ipv6(self) -> bool {
        matches!(self, Addressing::Ipv6 | Addressing::NamesOnIpv6)
    }

    fn has_names(self) -> bool {
        matches!(self, Addressing::NamesOnIpv4 | Addressing::NamesOnIpv6)
    }

    /// An address in the network of a node's card, and the length of its prefix. The router is host 1, and the node 2.
    fn card_address(self, id: i32, host: u8) -> (IpAddr, u8) {
        match self.is_ipv6() {
            false => (Ipv4Addr::new(10, 35, id as u8, host).into(), 24),
            true => (Ipv6Addr::new(0xfd35, id as u16, 0, 0, 0, 0, 0, host.into()).into(), 64),
        }
    }

    /// The router has the number 0. At first, each node has its id as its number.
    fn address(self, number: u16) -> IpAddr {
        let [high, low] = number.to_be_bytes();
        match self {
            Addressing::Ipv4 | Addressing::NamesOnIpv4 => Ipv4Addr::new(10, 36 + high, low, 2).into(),
            Addressing::Ipv6 | Addressing::NamesOnIpv6 => Ipv6Addr::new(0xfd36, 0, 0, 0, 0, 0, number, 2).into(),
        }
    }

    /// The command that gives an interface an address at once.
    fn assignment(self, number: u16, interface: &str) -> String {
        let flag = if self.is_ipv6() { "nodad" } else { "" };
        format!("ip address add {} dev {interface} {flag}", self.address(number))
    }
}

/// One direction between two nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Link {
    pub from: i32,
    pub to: i32,
}

struct Host {
    namespace: NetworkNamespace,
    /// For `Addressing::address`.
    number: u16,
    /// The address of the port on its card.
    card: Option<IpAddr>,
}

pub struct Network {
    addressing: Addressing,
    router: NetworkNamespace,
    hosts: Vec<Host>,
    /// Stands for `/etc/hosts` if the nodes have names.
    names: Option<NamedTempFile>,
}

impl Network {
    /// Also moves the calling thread into the router's namespace. This needs root.
    pub fn enter_new(count: i32, addressing: Addressing) -> Result<Network> {
        let router = NetworkNamespace::new()?;
        router.enter()?;
        // Nobody answers at an address that no node has.
        if addressing.is_ipv6() {
            std::fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1")?;
            std::fs::write("/proc/sys/net/ipv6/conf/default/accept_dad", "0")?;
            router.run("ip route add blackhole ::/0")?;
        } else {
            std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
            router.run("ip route add blackhole 0.0.0.0/0")?;
        }
        let names = addressing.has_names().then(NamedTempFile::new).transpose()?;
        let mut network = Network { addressing, router, hosts: Vec::new(), names };
        for id in 1..=count {
            let namespace = NetworkNamespace::new()?;
            network
                .router
                .run(&format!("ip link add node{id} type veth peer name uplink netns {}", namespace.path()))?;
            network.router.run(&addressing.assignment(0, &format!("node{id}")))?;
            network.router.run(&format!("ip link set node{id} up"))?;
            namespace.run("ip link set uplink up")?;
            network.hosts.push(Host { namespace, number: id as u16, card: None });
            network.attach(id)?;
        }
        Ok(network)
    }

    fn host(&self, id: i32) -> &Host {
        &self.hosts[id as usize - 1]
    }

    /// Gives a node its address and its routes, and points its name there.
    fn attach(&self, id: i32) -> Result<()> {
        let Host { namespace, number, .. } = self.host(id);
        let gateway = self.addressing.address(0);
        namespace.run(&self.addressing.assignment(*number, "uplink"))?;
        namespace.run(&format!("ip route replace {gateway} dev uplink"))?;
        namespace.run(&format!("ip route replace default via {gateway}"))?;
        self.router.run(&format!("ip route add {} dev node{id}", self.address(id)))?;
        let Some((file, name)) = self.names.as_ref().zip(self.name(id)) else { return Ok(()) };
        // The file is mounted, so it must change in place. All lines have the same length.
        let line = format!("{:<40}{name:<20}\n", self.address(id));
        Ok(file.as_file().write_all_at(line.as_bytes(), (id as u64 - 1) * line.len() as u64)?)
    }

    /// Moves a stopped node to the address with this number. Returns the number that it has left.
    pub fn move_node(&mut self, id: i32, number: u16) -> Result<u16> {
        self.router.run(&format!("ip route del {}", self.address(id)))?;
        self.host(id).namespace.run("ip address flush dev uplink scope global")?;
        let left = std::mem::replace(&mut self.hosts[id as usize - 1].number, number);
        self.attach(id)?;
        Ok(left)
    }

    pub fn address(&self, id: i32) -> IpAddr {
        self.addressing.address(self.host(id).number)
    }

    pub fn name(&self, id: i32) -> Option<String> {
        self.names.as_ref().map(|_| format!("node-{id}.test"))
    }

    /// The words before a command that runs in the namespace of a node.
    pub fn prefix(&self, id: i32) -> Vec<String> {
        let mut words = self.host(id).namespace.prefix();
        if let Some(names) = &self.names {
            let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
            words.extend(["unshare", "--mount", "sh", "-c", script].map(str::to_owned));
            words.push(names.path().display().to_string());
        }
        words
    }

    /// With these options, a Java client knows the names, and looks one up for each connection.
    pub fn java_options(&self) -> Option<String> {
        let names = self.names.as_ref()?;
        Some(format!("-Djdk.net.hosts.file={} -Dsun.net.inetaddr.ttl=0", names.path().display()))
    }

    /// The router drops the packets, and tells nobody.
    pub fn cut(&self, links: &[Link]) -> Result<()> {
        self.change_rules("add", links)
    }

    pub fn mend(&self, links: &[Link]) -> Result<()> {
        self.change_rules("del", links)
    }

    /// The router drops all packets that match one of these expressions of nftables, also those of the clients. All
    /// expressions take effect at the same moment.
    pub fn drop_packets(&self, expressions: &[String]) -> Result<()> {
        let mut line = "nft add table inet faults".to_owned();
        for hook in ["input", "postrouting"] {
            line += &format!("; add chain inet faults {hook} {{ type filter hook {hook} priority 0; }}");
            line.extend(expressions.iter().map(|matching| format!("; add rule inet faults {hook} {matching} drop")));
        }
        self.router.run(&line).map(drop)
    }

    /// Undoes `drop_packets`.
    pub fn pass_packets(&self) -> Result<()> {
        self.router.run("nft delete table inet faults").map(drop)
    }

    /// Gives a node a TAP device beside its uplink, which the clients reach through the node's kernel. Returns the
    /// address of the port, and the settings of Pollux that put `listener` on it. This works only with IPv4.
    pub fn add_port(&self, id: i32, listener: &str) -> Result<(IpAddr, Vec<String>)> {
        let namespace = &self.host(id).namespace;
        let [gateway, address] = [1, 2].map(|host| Ipv4Addr::new(10, 35, id as u8, host));
        namespace.inside(|| Ok(std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?))?;
        namespace.run(&format!("ip tuntap add dev {TAP} mode tap multi_queue"))?;
        namespace.run(&format!("ip address add {gateway}/24 dev {TAP}"))?;
        // Like a switch, the kernel tells nobody while the link is down.
        namespace.run("ip route add blackhole 10.35.0.0/16")?;
        self.set_port_link(id, true)?;
        self.router.run(&format!("ip route add {address} via {} dev node{id} onlink", self.address(id)))?;
        Ok((address.into(), port_settings(&[listener], &format!("tap:{TAP}"), address.into(), gateway.into())))
    }

    /// Gives a node a second link to the router, which Pollux drives through af_packet. The node's kernel has no address
    /// there, and no route to any card.
    pub fn add_card(&mut self, id: i32) -> Result<()> {
        if self.names.is_some() {
            return Err("a node with a host name cannot have a card".into());
        }
        let namespace = &self.host(id).namespace;
        let (gateway, prefix) = self.addressing.card_address(id, 1);
        self.router.run(&format!("ip link add card{id} type veth peer name {CARD} netns {}", namespace.path()))?;
        // With offloads, a veth pair passes on frames of 64 KiB without checksums, which no card would deliver.
        self.router.run(&format!("ethtool -K card{id} tx off tso off gso off"))?;
        self.router.run(&format!("ip address add {gateway}/{prefix} dev card{id}"))?;
        self.router.run(&format!("ip link set card{id} up"))?;
        namespace.disable_ipv6(CARD)?;
        namespace.run(&format!("ip link set {CARD} up"))?;
        let cards = if self.addressing.is_ipv6() { "fd35::/16" } else { "10.35.0.0/16" };
        namespace.run(&format!("ip route add unreachable {cards}"))?;
        self.hosts[id as usize - 1].card = Some(self.addressing.card_address(id, 2).0);
        Ok(())
    }

    /// Where clients and other brokers reach a node.
    pub fn broker_address(&self, id: i32) -> IpAddr {
        self.host(id).card.unwrap_or_else(|| self.address(id))
    }

    /// The settings of Pollux that put `listener` on the node's card, if it has one.
    pub fn card_settings(&self, id: i32, listener: &str) -> Vec<String> {
        let (gateway, _) = self.addressing.card_address(id, 1);
        let settings = |address| port_settings(&[listener], &format!("af_packet:{CARD}"), address, gateway);
        self.host(id).card.map(settings).unwrap_or_default()
    }

    /// From now on, the router drops this share of all packets at random.
    pub fn lose_packets(&self, percent: u8) -> Result<()> {
        self.drop_packets(&[format!("numgen random mod 100 < {percent}")])
    }

    /// Plugs in or pulls the cable of a node's port.
    pub fn set_port_link(&self, id: i32, is_up: bool) -> Result<()> {
        self.host(id).namespace.run(&format!("ip link set {TAP} {}", if is_up { "up" } else { "down" })).map(drop)
    }

    fn change_rules(&self, verb: &str, links: &[Link]) -> Result<()> {
        for link in links {
            let [from, to] =
                [link.from, link.to].map(|id| SortedSet::from([self.address(id), self.broker_address(id)]));
            let family = if self.addressing.is_ipv6() { "-6" } else { "-4" };
            for (from, to) in from.iter().flat_map(|from| to.iter().map(move |to| (from, to))) {
                self.router.run(&format!("ip {family} rule {verb} from {from} to {to} blackhole"))?;
            }
        }
        Ok(())
    }
}

/// Every set of cut links between three nodes: 7 sets, or 63 if a link may be cut in only one direction.
pub fn all_cuts(one_way: bool) -> Vec<Vec<Link>> {
    let links = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)].map(|(from, to)| Link { from, to });
    let units: Vec<&[Link]> = links.chunks(if one_way { 1 } else { 2 }).collect();
    let chosen =
        |bits: u32| (0..units.len()).filter(|at| bits >> at & 1 == 1).flat_map(|at| units[at].to_vec()).collect();
    (1..1 << units.len()).map(chosen).collect()
}

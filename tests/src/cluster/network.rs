//! A network namespace for each node, and one with the router between them. The clients run beside the router, so they
//! reach every node whichever links are cut.

use crate::Result;
use crate::node::network_namespace::NetworkNamespace;
use std::net::Ipv4Addr;

/// One direction between two nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Link {
    pub from: i32,
    pub to: i32,
}

pub(super) struct Network {
    router: NetworkNamespace,
    nodes: Vec<NetworkNamespace>,
}

impl Network {
    /// Also moves the calling thread into the router's namespace. This needs root.
    pub(super) fn enter_new(count: i32) -> Result<Network> {
        let router = NetworkNamespace::new()?;
        router.enter()?;
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        let mut nodes = Vec::new();
        for id in 1..=count {
            let node = NetworkNamespace::new()?;
            router.run(&format!("ip link add node{id} type veth peer name uplink netns {}", node.path()))?;
            router.run(&format!("ip address add 10.36.{id}.1/24 dev node{id}"))?;
            router.run(&format!("ip link set node{id} up"))?;
            node.run(&format!("ip address add {}/24 dev uplink", Network::address(id)))?;
            node.run("ip link set uplink up")?;
            node.run(&format!("ip route add default via 10.36.{id}.1"))?;
            nodes.push(node);
        }
        Ok(Network { router, nodes })
    }

    pub(super) fn address(id: i32) -> Ipv4Addr {
        Ipv4Addr::new(10, 36, id as u8, 2)
    }

    /// The words before a command that runs in the namespace of a node.
    pub(super) fn prefix(&self, id: i32) -> Vec<String> {
        self.nodes[id as usize - 1].prefix()
    }

    /// The router drops the packets, and tells nobody.
    pub(super) fn cut(&self, links: &[Link]) -> Result<()> {
        self.change_rules("add", links)
    }

    pub(super) fn mend(&self, links: &[Link]) -> Result<()> {
        self.change_rules("del", links)
    }

    fn change_rules(&self, verb: &str, links: &[Link]) -> Result<()> {
        for link in links {
            let [from, to] = [link.from, link.to].map(Network::address);
            self.router.run(&format!("ip rule {verb} from {from} to {to} blackhole"))?;
        }
        Ok(())
    }
}

/// Every set of cut links between three nodes: 7 sets, or 63 if a link may be cut in only one direction.
pub(super) fn all_cuts(one_way: bool) -> Vec<Vec<Link>> {
    let links = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)].map(|(from, to)| Link { from, to });
    let units: Vec<&[Link]> = links.chunks(if one_way { 1 } else { 2 }).collect();
    let chosen =
        |bits: u32| (0..units.len()).filter(|at| bits >> at & 1 == 1).flat_map(|at| units[at].to_vec()).collect();
    (1..1 << units.len()).map(chosen).collect()
}

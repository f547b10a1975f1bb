//! Connects a node to its clients by a virtual link instead of the loopback interface.
//!
//! The clients use the kernel's TCP in one network namespace. The node has another namespace, and a veth pair joins the
//! two. A TAP device needs no pair: the node reads and writes its frames, and the clients use its interface. Each node
//! has its own link and its own IP network, so that many can run at once.

use crate::error::Result;
use crate::network_namespace::NetworkNamespace;
use crate::process::prefixed;
use clap::{Args, ValueEnum};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// How a node sends and receives the frames of its link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum LinkDriver {
    /// The kernel's TCP, on a veth pair
    Kernel,
    /// Our TCP and DPDK's af_packet driver, on a veth pair
    AfPacket,
    /// Our TCP and DPDK's af_xdp driver, on a veth pair
    AfXdp,
    /// Our TCP on a TAP device
    Tap,
}

/// Prints the name that the command line and the setting `device` use.
impl fmt::Display for LinkDriver {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.to_possible_value().expect("no driver is hidden").get_name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WiringOptions {
    pub driver: LinkDriver,
    pub mtu: u16,
}

/// The options with which a test program puts all its nodes of Pollux behind links.
#[derive(Args, Clone, Copy, Debug)]
pub struct WiringArguments {
    /// Reach Pollux from another network namespace, through this driver (needs root)
    #[arg(long, value_enum, global = true)]
    over: Option<LinkDriver>,
    /// The MTU of that link
    #[arg(long, default_value_t = 1500, global = true, requires = "over")]
    mtu: u16,
}

static OF_PROGRAM: OnceLock<WiringOptions> = OnceLock::new();

impl WiringArguments {
    pub fn is_set(self) -> bool {
        self.over.is_some()
    }

    /// With `--over`, moves this program into a new network namespace, and gives each later node of Pollux a link. Call
    /// it once, before the program starts threads.
    pub fn apply(self) -> Result<()> {
        let Some(driver) = self.over else { return Ok(()) };
        NetworkNamespace::new()?.enter()?;
        OF_PROGRAM.set(WiringOptions { driver, mtu: self.mtu }).expect("it is called once");
        Ok(())
    }
}

impl WiringOptions {
    /// What `--over` has chosen for the whole program.
    pub fn of_program() -> Option<WiringOptions> {
        OF_PROGRAM.get().copied()
    }
}

/// One end of a link.
#[derive(Debug)]
pub struct LinkEnd {
    pub namespace: NetworkNamespace,
    pub interface: String,
    pub address: Ipv4Addr,
}

impl LinkEnd {
    /// Turns checksum and segmentation offload on or off for the frames that the kernel sends from this end.
    pub fn set_offloads(&self, on: bool) -> Result<()> {
        let state = if on { "on" } else { "off" };
        self.namespace.run(&format!("ethtool -K {} tx {state} tso {state} gso {state}", self.interface)).map(drop)
    }

    /// Lets the kernel handle the frames that arrive at this end on one CPU (receive packet steering). Otherwise it
    /// handles them on the CPU of their sender, which no other host could do.
    pub fn receive_on_cpu(&self, cpu: usize) -> Result<()> {
        // /sys shows the interfaces of the network namespace in which it was mounted.
        let setting = format!("/sys/class/net/{}/queues/rx-0/rps_cpus", self.interface);
        let mut command = prefixed(&self.namespace.prefix(), "unshare".as_ref());
        command.args(["--mount", "sh", "-c", &format!("mount -t sysfs sysfs /sys && echo {:x} >{setting}", 1 << cpu)]);
        if command.status()?.success() { Ok(()) } else { Err(format!("cannot write {setting}").into()) }
    }

    fn bring_up(&self, mtu: u16) -> Result<()> {
        self.namespace.disable_ipv6(&self.interface)?;
        self.namespace.run(&format!("ip link set {} mtu {mtu} up", self.interface)).map(drop)
    }

    fn give_address_to_kernel(&self) -> Result<()> {
        self.namespace.run(&format!("ip address add {}/24 dev {}", self.address, self.interface)).map(drop)
    }
}

/// The link of one node. It is removed with this value.
#[derive(Debug)]
pub struct Wiring {
    options: WiringOptions,
    clients: LinkEnd,
    node: LinkEnd,
}

impl Wiring {
    /// The clients are in the namespace of the calling thread, which must not be that of the host. `cores` is the
    /// number of the node's data cores.
    pub fn new(options: WiringOptions, cores: usize) -> Result<Wiring> {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let [high, low] = number.to_be_bytes();
        let end = |namespace, name: &str, host| LinkEnd {
            namespace,
            interface: format!("{name}{number}"),
            address: Ipv4Addr::new(10, high, low, host),
        };
        let here = NetworkNamespace::current;
        let (clients, node) = match options.driver {
            LinkDriver::Tap => (end(here()?, "tap", 1), end(here()?, "tap", 2)),
            _ => (end(here()?, "clients", 1), end(NetworkNamespace::new()?, "node", 2)),
        };
        let wiring = Wiring { options, clients, node };
        wiring.connect(cores)?;
        Ok(wiring)
    }

    fn connect(&self, cores: usize) -> Result<()> {
        let Wiring { options: WiringOptions { driver, mtu }, clients, node } = self;
        if *driver == LinkDriver::Tap {
            clients.namespace.run(&format!("ip tuntap add dev {} mode tap multi_queue", clients.interface))?;
        } else {
            // af_xdp binds a socket to each queue of the interface. af_packet spreads the frames of one queue.
            let count = if *driver == LinkDriver::AfXdp { cores } else { 1 };
            let queues = format!("numtxqueues {count} numrxqueues {count}");
            let peer = format!("name {} {queues} netns {}", node.interface, node.namespace.path());
            clients.namespace.run(&format!("ip link add name {} {queues} type veth peer {peer}", clients.interface))?;
            // With offloads, a veth pair passes on frames of 64 KiB without checksums, which no card would deliver.
            clients.set_offloads(false)?;
            node.bring_up(*mtu)?;
        }
        // If the kernel had the address of a port, it would reset the connections of the clients.
        if *driver == LinkDriver::Kernel {
            node.give_address_to_kernel()?;
            node.namespace.run(&format!("ip route add default via {}", clients.address))?;
        }
        clients.bring_up(*mtu)?;
        clients.give_address_to_kernel()
    }

    pub fn clients(&self) -> &LinkEnd {
        &self.clients
    }

    pub fn node(&self) -> &LinkEnd {
        &self.node
    }

    /// Whether the node runs its own TCP.
    pub(crate) fn is_port(&self) -> bool {
        self.options.driver != LinkDriver::Kernel
    }

    /// The settings of Pollux that put these listeners on the link.
    pub fn settings(&self, listeners: &[&str]) -> Vec<String> {
        if !self.is_port() {
            return Vec::new();
        }
        let device = format!("{}:{}", self.options.driver, self.node.interface);
        let mut settings = port_settings(listeners, &device, self.node.address.into(), self.clients.address.into());
        settings.push(format!("port.data.mtu={}", self.options.mtu));
        settings
    }
}

/// The settings of Pollux that put these listeners on a port named `data`.
pub(crate) fn port_settings(listeners: &[&str], device: &str, address: IpAddr, gateway: IpAddr) -> Vec<String> {
    let entries: Vec<String> = listeners.iter().map(|listener| format!("{listener}:data")).collect();
    vec![
        format!("listener_ports={}", entries.join(",")),
        format!("port.data.device={device}"),
        format!("port.data.addresses={address}/{}", if address.is_ipv4() { 24 } else { 64 }),
        format!("port.data.gateways={gateway}"),
    ]
}

impl Drop for Wiring {
    fn drop(&mut self) {
        // If this fails, the link ends with the namespace of the clients.
        let _ = self.clients.namespace.run(&format!("ip link delete {}", self.clients.interface));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn only_a_node_that_uses_the_kernel_gives_it_its_address() {
        let Some(clients) = NetworkNamespace::new().ok().filter(|made| made.run("ethtool --version").is_ok()) else {
            return println!("skipped: links between network namespaces need root, iproute2 and ethtool");
        };
        let wire = |driver| clients.inside(|| Wiring::new(WiringOptions { driver, mtu: 9000 }, 1)).unwrap();
        let (kernel, port) = (wire(LinkDriver::Kernel), wire(LinkDriver::AfPacket));
        let listen = |end: &LinkEnd| end.namespace.inside(|| Ok(TcpListener::bind((end.address, 0))?));
        let listener = listen(kernel.node()).unwrap();
        clients.inside(|| Ok(TcpStream::connect(listener.local_addr()?)?)).unwrap();
        assert_eq!(listener.accept().unwrap().1.ip(), kernel.clients().address);

        let shown = port.node().namespace.run(&format!("ip address show dev {}", port.node().interface)).unwrap();
        assert!(shown.contains("mtu 9000") && !shown.contains("inet"), "{shown}");
        let set = [port.settings(&["PLAINTEXT"]), vec![format!("listen={}:9092", port.node().address)]].concat();
        assert_eq!(settings::NodeConfig::laptop(&set).unwrap().ports[0].mtu, 9000);
        drop((kernel, port));
        assert!(!clients.run("ip link").unwrap().contains("clients"));
    }
}

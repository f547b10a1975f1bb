//! The arguments of `pollux configure`.

use base::IpNetwork;
use clap::{ArgGroup, Args};
use settings::HostAndPort;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

/// The data directory of the packaged service.
pub(super) const SERVICE_DIRECTORY: &str = "/var/lib/pollux";

#[derive(Args, Debug, Clone)]
#[command(group = ArgGroup::new("devices").args(["cards", "drives"]).multiple(true).required(true))]
pub struct ConfigureArgs {
    /// The network card for clients and replication, by PCI address or interface name. Name two for a bond.
    #[arg(long = "card", value_name = "CARD", value_delimiter = ',', requires = "addresses")]
    pub(super) cards: Vec<String>,
    /// How two cards form one link. lacp needs a switch that aggregates them.
    #[arg(long, value_name = "MODE", value_parser = ["active-backup", "lacp"], requires = "cards")]
    pub(super) bond: Option<String>,
    /// An address for the card, such as 10.20.0.11/24. Clients and brokers are told the first one.
    #[arg(long = "address", value_name = "ADDRESS/PREFIX", value_delimiter = ',', requires = "cards")]
    pub(super) addresses: Vec<IpNetwork>,
    /// The router of the card's network, at most one for each IP version.
    #[arg(long = "gateway", value_name = "ADDRESS", value_delimiter = ',', requires = "cards")]
    pub(super) gateways: Vec<IpAddr>,
    /// The VLAN id of the card's frames.
    #[arg(long, value_name = "ID", requires = "cards")]
    pub(super) vlan: Option<u16>,
    /// The longest IP packet in the card's network, if that is not 1500 bytes.
    #[arg(long, value_name = "BYTES", requires = "cards")]
    pub(super) mtu: Option<u16>,
    /// Let only these networks connect to the card. A member of a cluster also admits the card's own networks.
    #[arg(long, value_name = "ADDRESS/PREFIX", value_delimiter = ',', requires = "cards")]
    pub(super) allow: Vec<IpNetwork>,
    /// The NVMe drives for the records, by PCI address or block device. Without one, the records lie in a file.
    #[arg(long = "drive", value_name = "DRIVE", value_delimiter = ',')]
    pub(super) drives: Vec<String>,
    /// The id of each drive's namespace [default: that of the block device, or the only one, or 1].
    #[arg(long, value_name = "ID", requires = "drives", value_parser = clap::value_parser!(u32).range(1..i64::from(u32::MAX)))]
    pub(super) namespace: Option<u32>,
    /// The address for clients [default: port 9092 on each address of the card].
    #[arg(long, value_name = "HOST:PORT", required_unless_present = "cards", value_parser = printable)]
    pub(super) listen: Option<String>,
    /// The id of this node. A member of a cluster needs it, and a lone node gets 1 without it.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    pub(super) id: Option<i32>,
    /// The controllers of the cluster, as ID@HOST:PORT with commas between them. Name addresses of the hosts' kernels.
    /// A node whose id is not among them is only a broker.
    #[arg(long, value_name = "VOTERS", value_delimiter = ',', requires = "id")]
    pub(super) controllers: Vec<Controller>,
    /// The number of data cores [default: the physical cores on the NUMA nodes of the devices, less an eighth].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) cores: Option<u16>,
    /// The data directory, as an absolute path.
    #[arg(long, value_name = "DIR", default_value = SERVICE_DIRECTORY, value_parser = absolute)]
    pub(super) data: String,
    /// For a host that cannot have an IOMMU. The node and its devices can then overwrite all memory of the host.
    #[arg(long)]
    pub(super) physical_addresses: bool,
    /// The file to write [default: the standard output].
    #[arg(long, short, value_name = "FILE")]
    pub(super) output: Option<PathBuf>,
    /// Replace that file if it exists.
    #[arg(long, requires = "output")]
    pub(super) overwrite: bool,
}

impl ConfigureArgs {
    pub(super) fn node_id(&self) -> i32 {
        self.id.unwrap_or(1)
    }

    /// This node's entry among the controllers.
    pub(super) fn own_controller(&self) -> Option<&Controller> {
        self.controllers.iter().find(|controller| controller.id == self.node_id())
    }
}

/// An entry of `controller.quorum.voters`.
#[derive(Clone, Debug)]
pub(super) struct Controller {
    id: i32,
    address: HostAndPort,
}

impl Controller {
    /// `None` if the host is a name.
    pub(super) fn ip_address(&self) -> Option<IpAddr> {
        self.address.host.parse().ok()
    }
}

impl FromStr for Controller {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Controller, &'static str> {
        let parse = |(id, address): (&str, &str)| {
            Some(Controller { id: id.parse().ok()?, address: HostAndPort::parse(address)? })
        };
        text.split_once('@').and_then(parse).ok_or("write ID@HOST:PORT, such as 1@10.1.0.11:9093")
    }
}

impl fmt::Display for Controller {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}@{}", self.id, self.address)
    }
}

/// A line feed would add a line to the file.
fn printable(text: &str) -> Result<String, &'static str> {
    if text.contains(char::is_control) { Err("remove the control characters") } else { Ok(text.to_owned()) }
}

fn absolute(text: &str) -> Result<String, &'static str> {
    if text.starts_with('/') { printable(text) } else { Err("give a path that begins with a slash") }
}

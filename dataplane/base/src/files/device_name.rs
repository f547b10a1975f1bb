//! The name of the device that holds a node's namespace: the setting `data.device`.

use crate::NodeId;
use crate::SortedMap;
use std::fmt;
use std::net::IpAddr;
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;
use std::str::FromStr;

/// Most bytes of an NVMe Qualified Name (NVMe Base Specification 2.0, 4.5).
const NQN_MAX: usize = 223;
/// The port of NVMe over TCP, by IANA.
const NVME_PORT: &str = "4420";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceName {
    /// A file or a block device, used through the kernel.
    Path(PathBuf),
    /// An NVMe namespace, used through SPDK.
    Nvme(TransportId),
}

impl DeviceName {
    /// Returns whether this is a device and not a file. A missing path in /dev is a device that is away.
    pub fn is_raw(&self) -> bool {
        let DeviceName::Path(path) = self else { return true };
        match std::fs::metadata(path) {
            Ok(found) => found.file_type().is_block_device(),
            Err(_) => {
                let path = std::fs::read_link(path).unwrap_or_else(|_| path.clone());
                path.starts_with("/dev") && !path.starts_with("/dev/shm")
            }
        }
    }
}

impl FromStr for DeviceName {
    type Err = String;

    fn from_str(text: &str) -> Result<DeviceName, String> {
        let is_key = |word: &str| matches!(word.to_lowercase().split_once([':', '=']), Some(("trtype" | "traddr", _)));
        if text.split_whitespace().any(is_key) {
            return text.parse().map(DeviceName::Nvme);
        }
        match pci_address(text) {
            Some(address) => Err(format!("name a PCI device as \"trtype:PCIe traddr:{address} ns:1\"")),
            None if text.is_empty() => Err("the name of the device is empty".to_owned()),
            None => Ok(DeviceName::Path(text.into())),
        }
    }
}

impl fmt::Display for DeviceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeviceName::Path(path) => path.display().fmt(f),
            DeviceName::Nvme(id) => id.fmt(f),
        }
    }
}

/// The addresses at which the PCI devices of a process read and write its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DmaAddresses {
    /// An IOMMU translates them, and keeps the devices from all other memory.
    Virtual,
    /// For a host without an IOMMU (controlplane/pollux/docs/bare-metal.md#without-an-iommu).
    Physical,
}

/// An NVMe controller and one of its namespaces, written as for SPDK's own tools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransportId {
    controller: String,
    namespace: Option<u32>,
    host_nqn: Option<String>,
    /// Physical ones are written as `iova:pa`. So a tool learns of them from the data directory.
    addresses: DmaAddresses,
}

const PCIE: &str = "trtype:PCIe traddr:";

impl TransportId {
    /// A namespace of the controller with this PCI address. `None` is its first one.
    pub fn of_pci(address: &str, namespace: Option<u32>) -> TransportId {
        TransportId {
            controller: format!("{PCIE}{address}"),
            namespace,
            host_nqn: None,
            addresses: DmaAddresses::Virtual,
        }
    }

    /// The part that names the controller. All spellings of one address give the same text.
    pub fn controller(&self) -> &str {
        &self.controller
    }

    /// `None` over fabrics.
    pub fn pci_address(&self) -> Option<&str> {
        self.controller.strip_prefix(PCIE)
    }

    /// `None` on PCIe.
    pub fn subsystem_nqn(&self) -> Option<&str> {
        self.controller.split_once(" subnqn:").map(|(_, nqn)| nqn)
    }

    pub fn namespace(&self) -> Option<u32> {
        self.namespace
    }

    /// The name by which a target admits this host. If neither the id nor `for_node` gave one, that of node 1.
    pub fn host_nqn(&self) -> String {
        self.host_nqn.clone().unwrap_or_else(|| nqn_of(NodeId(1)))
    }

    pub fn addresses(&self) -> DmaAddresses {
        self.addresses
    }

    /// Sets the kind of DMA addresses. A controller over TCP does no DMA, so its id stays the same.
    pub fn with_addresses(self, addresses: DmaAddresses) -> TransportId {
        if self.pci_address().is_some() { TransportId { addresses, ..self } } else { self }
    }

    /// Adds the node's fixed host NQN, if the id needs one and has none.
    pub fn for_node(mut self, node: NodeId) -> TransportId {
        if self.pci_address().is_none() {
            self.host_nqn.get_or_insert_with(|| nqn_of(node));
        }
        self
    }
}

/// The UUID begins with "pollux" in ASCII, and ends with the node's id in decimal digits.
fn nqn_of(node: NodeId) -> String {
    format!("nqn.2014-08.org.nvmexpress:uuid:706f6c6c-7578-4000-8000-{:012}", node.0)
}

/// Returns the address with its domain, as Linux writes it.
fn pci_address(text: &str) -> Option<String> {
    let (place, function) = text.split_once('.')?;
    let numbers = place.split(':').chain([function]).map(|digits| u32::from_str_radix(digits, 16).ok());
    let (domain, bus, device, function) = match numbers.collect::<Option<Vec<_>>>()?[..] {
        [bus, device, function] => (0, bus, device, function),
        [domain, bus, device, function] => (domain, bus, device, function),
        _ => return None,
    };
    (bus < 256 && device < 32 && function < 8).then(|| format!("{domain:04x}:{bus:02x}:{device:02x}.{function}"))
}

fn nqn(text: &str) -> Result<String, String> {
    let is_valid = text.starts_with("nqn.") && text.len() <= NQN_MAX && !text.contains(char::is_control);
    is_valid.then(|| text.to_owned()).ok_or(format!("an NQN begins with \"nqn.\" and has at most {NQN_MAX} bytes"))
}

fn parse_transport(text: &str) -> Result<TransportId, String> {
    let mut values = SortedMap::new();
    for word in text.split_whitespace() {
        let (key, value) = word.split_once([':', '=']).ok_or(format!("{word} is not KEY:VALUE"))?;
        if values.insert(key.to_lowercase(), value).is_some() {
            return Err(format!("{key} appears twice"));
        }
    }
    let mut take = |key: &str| values.remove(key).ok_or(format!("{key} is missing"));
    let namespace = take("ns")?.parse().ok().filter(|number| (1..u32::MAX).contains(number));
    let (namespace, address) = (Some(namespace.ok_or("ns is a number from 1")?), take("traddr")?);
    let id = match take("trtype")?.to_lowercase().as_str() {
        "pcie" => {
            let addresses = match take("iova").unwrap_or("va").to_lowercase().as_str() {
                "va" => DmaAddresses::Virtual,
                "pa" => DmaAddresses::Physical,
                _ => return Err("iova is va for virtual addresses, or pa for physical ones".to_owned()),
            };
            let address = pci_address(address).ok_or("traddr is not a PCI address")?;
            TransportId::of_pci(&address, namespace).with_addresses(addresses)
        }
        "tcp" => {
            let address: IpAddr = address.parse().map_err(|_| "traddr is not an IP address")?;
            let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
            if take("adrfam").is_ok_and(|given| !given.eq_ignore_ascii_case(family)) {
                return Err(format!("adrfam contradicts traddr, which is {family}"));
            }
            let port: u16 = take("trsvcid").unwrap_or(NVME_PORT).parse().map_err(|_| "trsvcid is not a port")?;
            let subsystem = nqn(take("subnqn")?)?;
            let controller = format!("trtype:TCP adrfam:{family} traddr:{address} trsvcid:{port} subnqn:{subsystem}");
            let host_nqn = take("hostnqn").ok().map(nqn).transpose()?;
            TransportId { controller, namespace, host_nqn, addresses: DmaAddresses::Virtual }
        }
        _ => return Err("trtype is PCIe or TCP".to_owned()),
    };
    values.keys().next().map_or(Ok(id), |key| Err(format!("{key} has no meaning here")))
}

impl FromStr for TransportId {
    type Err = String;

    fn from_str(text: &str) -> Result<TransportId, String> {
        parse_transport(text).map_err(|reason| {
            format!(
                "invalid transport id: {reason}; write \"trtype:PCIe traddr:0000:01:00.0 ns:1\" or \"trtype:TCP \
                 traddr:192.0.2.1 trsvcid:4420 subnqn:NQN ns:1\""
            )
        })
    }
}

impl fmt::Display for TransportId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.controller)?;
        self.namespace.iter().try_for_each(|number| write!(f, " ns:{number}"))?;
        if self.addresses == DmaAddresses::Physical {
            f.write_str(" iova:pa")?;
        }
        self.host_nqn.iter().try_for_each(|nqn| write!(f, " hostnqn:{nqn}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_back_as_it_is_shown() {
        for (text, shown, is_raw) in [
            ("/dev/shm/a b", "/dev/shm/a b", false),
            ("/dev/nvme99n1", "/dev/nvme99n1", true),
            ("ns=2 TRTYPE=pcie traddr=A:0.1", "trtype:PCIe traddr:0000:0a:00.1 ns:2", true),
            ("iova:PA trtype:PCIe traddr:1:0.0 ns:1", "trtype:PCIe traddr:0000:01:00.0 ns:1 iova:pa", true),
            (
                "trtype:tcp traddr:::1 subnqn:nqn.a:b hostnqn:nqn.c ns:1",
                "trtype:TCP adrfam:IPv6 traddr:::1 trsvcid:4420 subnqn:nqn.a:b ns:1 hostnqn:nqn.c",
                true,
            ),
        ] {
            let name: DeviceName = text.parse().unwrap();
            assert_eq!((name.to_string().as_str(), name.is_raw()), (shown, is_raw));
            assert_eq!(shown.parse(), Ok(name));
        }
    }

    #[test]
    fn a_mistake_in_a_transport_id_is_not_taken_for_a_file() {
        for (text, reason) in [
            ("0000:01:00.0", "trtype:PCIe"),
            ("traddr:01:00.0 ns:1", "trtype is missing"),
            ("trtype:PCIe traddr:01:00.0", "ns is missing"),
            ("trtype:PCIe traddr:01:00.0 ns:0", "from 1"),
            ("trtype:PCIe traddr:01:00.0 ns:1 ns:2", "twice"),
            ("trtype:PCIe traddr:01:00.8 ns:1", "not a PCI address"),
            ("trtype:PCIe traddr:01:00.0 ns:1 trsvcid:1", "no meaning"),
            ("trtype:PCIe traddr:01:00.0 ns:1 iova:yes", "or pa"),
            ("trtype:TCP traddr:10.0.0.1 subnqn:nqn.a ns:1 iova:pa", "no meaning"),
            ("trtype:RDMA traddr:10.0.0.1 ns:1", "PCIe or TCP"),
            ("trtype:TCP traddr:10.0.0.1 subnqn:x ns:1", "NQN begins"),
        ] {
            assert!(text.parse::<DeviceName>().is_err_and(|error| error.contains(reason)), "{text}");
        }
    }
}

//! What Linux tells about CPUs, PCI devices and network interfaces in /sys and /proc. A missing file means that the
//! host lacks the feature.

use crate::directories::real_path;
use port::CardFamily;
use settings::Cores;
use std::fs;
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};

const ONLINE_CPUS: &str = "sys/devices/system/cpu/online";
/// The folder with the counts of hugepages, below that of the host or of a NUMA node.
pub const HUGEPAGE_COUNTS: &str = "hugepages/hugepages-2048kB";
const PCI_DEVICES: &str = "sys/bus/pci/devices";
/// The beginning of the PCI class of Ethernet controllers.
const ETHERNET_CLASS: &str = "0x0200";
/// The beginning of the PCI class of NVMe controllers.
const NVME_CLASS: &str = "0x0108";

/// The kinds of PCI devices that Pollux can drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PciKind {
    NetworkCard,
    Drive,
}

impl PciKind {
    pub fn name(self) -> &'static str {
        match self {
            PciKind::NetworkCard => "network card",
            PciKind::Drive => "NVMe drive",
        }
    }
}

/// Each is the number of its bit in Linux.
#[derive(Clone, Copy, Debug)]
pub enum Capability {
    DacReadSearch = 2,
    NetAdmin = 12,
    NetRaw = 13,
    IpcLock = 14,
    SysRawIo = 17,
    SysAdmin = 21,
}

pub struct HostFiles {
    /// The folder that has `sys` and `proc`.
    root: PathBuf,
}

impl HostFiles {
    pub fn new(root: &Path) -> HostFiles {
        HostFiles { root: root.to_owned() }
    }

    pub fn text(&self, path: &str) -> Option<String> {
        Some(fs::read_to_string(self.root.join(path)).ok()?.trim().to_owned())
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The mount point of /etc/fstab that would have this real path, if nothing is mounted there.
    pub fn missing_mount(&self, path: &Path) -> Option<PathBuf> {
        let places = |file: &str, column: usize| -> Option<Vec<PathBuf>> {
            let text = self.text(file)?;
            let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
            Some(
                lines
                    .filter_map(|line| Some(line.split_whitespace().nth(column)?.replace("\\040", " ").into()))
                    .collect(),
            )
        };
        let mounted = places("proc/self/mountinfo", 4)?;
        let planned =
            places("etc/fstab", 1)?.into_iter().filter(|place| place.is_absolute() && place.parent().is_some());
        planned.map(|place| real_path(&place)).find(|place| path.starts_with(place) && !mounted.contains(place))
    }

    /// The CPUs that a node could use: those of this process, and those that `cores` names.
    pub fn usable_cpus(&self, cores: &Cores) -> Vec<usize> {
        let status = self.text("proc/self/status").unwrap_or_default();
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).map(parse_cpus);
        let is_allowed = |cpu: &u16| allowed.as_ref().is_none_or(|allowed| allowed.contains(cpu));
        let is_named = |cpu: &u16| matches!(cores, Cores::Cpus(cpus) if cpus.contains(cpu));
        self.cpus(ONLINE_CPUS).into_iter().filter(|cpu| is_named(cpu) || is_allowed(cpu)).map(usize::from).collect()
    }

    pub fn online_cpus(&self) -> Vec<usize> {
        self.cpus(ONLINE_CPUS).into_iter().map(usize::from).collect()
    }

    /// The CPUs on which the kernel runs only the threads that ask for them.
    pub fn isolated_cpus(&self) -> Vec<u16> {
        self.cpus("sys/devices/system/cpu/isolated")
    }

    /// `None` if the kernel does not scale the frequency of this CPU.
    pub fn governor(&self, cpu: usize) -> Option<String> {
        self.text(&format!("sys/devices/system/cpu/cpu{cpu}/cpufreq/scaling_governor"))
    }

    pub fn is_intel(&self) -> bool {
        self.text("proc/cpuinfo").is_some_and(|text| text.contains("GenuineIntel"))
    }

    /// Reads `free_hugepages` or `nr_hugepages` for pages of 2 MiB, in the folder of the host or of a NUMA node.
    pub fn hugepages(&self, folder: &str, name: &str) -> u64 {
        self.text(&format!("{folder}/{HUGEPAGE_COUNTS}/{name}")).and_then(|count| count.parse().ok()).unwrap_or(0)
    }

    /// Whether this process may run on each CPU of the host.
    pub fn allows_all_cpus(&self) -> bool {
        self.usable_cpus(&Cores::Auto).len() == self.cpus(ONLINE_CPUS).len()
    }

    /// The bytes of 2 MiB pages that the cgroups of this process still allow it. `None` without a limit.
    pub fn hugepage_allowance(&self) -> Option<u64> {
        let groups = self.text("proc/self/cgroup").unwrap_or_default();
        let paths = groups.lines().filter_map(|line| line.splitn(3, ':').nth(2));
        let versions = [("", "max", "current"), ("/hugetlb", "limit_in_bytes", "usage_in_bytes")];
        let left = |folder: &Path, (mount, limit, used): (&str, &str, &str)| {
            let file = |name| format!("sys/fs/cgroup{mount}{}/hugetlb.2MB.{name}", folder.display());
            let bytes = |name| self.text(&file(name))?.parse::<u64>().ok();
            Some(bytes(limit)?.saturating_sub(bytes(used).unwrap_or(0)))
        };
        let folders = paths.flat_map(|path| Path::new(path).ancestors());
        folders.flat_map(|folder| versions.map(|version| left(folder, version))).flatten().min()
    }

    pub fn exists(&self, path: &str) -> bool {
        self.root.join(path).exists()
    }

    /// Whether this process has all these capabilities. True if the host does not tell.
    pub fn has_capabilities(&self, capabilities: &[Capability]) -> bool {
        let status = self.text("proc/self/status").unwrap_or_default();
        let bits = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
        bits.is_none_or(|bits| capabilities.iter().all(|capability| bits >> *capability as u32 & 1 == 1))
    }

    /// The names in a folder, sorted.
    pub fn names(&self, path: &str) -> Vec<String> {
        let entries = fs::read_dir(self.root.join(path)).into_iter().flatten().flatten();
        let mut names: Vec<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    /// Reads a list of CPUs such as `0-3,8`.
    pub fn cpus(&self, path: &str) -> Vec<u16> {
        parse_cpus(&self.text(path).unwrap_or_default())
    }

    /// The addresses of the network cards.
    pub fn network_cards(&self) -> Vec<String> {
        let is_card = |address: &String| self.pci_kind(address) == Some(PciKind::NetworkCard);
        self.names(PCI_DEVICES).into_iter().filter(is_card).collect()
    }

    /// The addresses of the NVMe drives.
    pub fn drives(&self) -> Vec<String> {
        self.names(PCI_DEVICES).into_iter().filter(|address| self.pci_kind(address) == Some(PciKind::Drive)).collect()
    }

    /// `None` if the device is missing, or is of another kind.
    pub fn pci_kind(&self, address: &str) -> Option<PciKind> {
        let class = self.pci_text(address, "class")?;
        let kinds = [(ETHERNET_CLASS, PciKind::NetworkCard), (NVME_CLASS, PciKind::Drive)];
        kinds.into_iter().find(|(start, _)| class.starts_with(start)).map(|(_, kind)| kind)
    }

    /// `None` unless the device is a network card that Pollux knows.
    pub fn card_family(&self, address: &str) -> Option<&'static CardFamily> {
        let id = |name| u16::from_str_radix(self.pci_text(address, name)?.strip_prefix("0x")?, 16).ok();
        let family = CardFamily::of_pci_ids(id("vendor")?, id("device")?);
        family.filter(|_| self.pci_kind(address) == Some(PciKind::NetworkCard))
    }

    /// `None` on a host with only one NUMA node, where the file holds -1.
    pub fn pci_numa_node(&self, address: &str) -> Option<usize> {
        self.pci_text(address, "numa_node")?.parse().ok()
    }

    /// The kernel's interfaces of a card: the folder below that of the card, and the name.
    fn card_interfaces(&self, address: &str) -> Vec<(String, String)> {
        // The interface of a virtio card belongs to a device between the two.
        let between = self.pci_names(address, "").into_iter().filter(|name| name.starts_with("virtio"));
        let folders = between.map(|name| format!("{name}/net")).chain(["net".to_owned()]);
        let of_folder = |folder: String| {
            self.pci_names(address, &folder).into_iter().map(move |name| (format!("{folder}/{name}"), name))
        };
        folders.flat_map(of_folder).collect()
    }

    /// The address of the card that has this interface of the kernel.
    pub fn card_of_interface(&self, interface: &str) -> Option<String> {
        let has_it = |address: &String| self.card_interfaces(address).iter().any(|(_, name)| name == interface);
        self.network_cards().into_iter().find(has_it)
    }

    /// An interface of this card that carries addresses of the kernel.
    pub fn used_interface(&self, address: &str) -> Option<String> {
        let is_used = |(folder, name): &(String, String)| {
            // A bond, a bridge or a VLAN lies above the interface.
            let has_upper = self.pci_names(address, folder).iter().any(|link| link.starts_with("upper_"));
            has_upper || self.routes_through(name) || self.has_global_ipv6(name)
        };
        self.card_interfaces(address).into_iter().find(is_used).map(|(_, name)| name)
    }

    pub fn pci_text(&self, address: &str, name: &str) -> Option<String> {
        self.text(&format!("{PCI_DEVICES}/{address}/{name}"))
    }

    pub fn pci_names(&self, address: &str, folder: &str) -> Vec<String> {
        self.names(&format!("{PCI_DEVICES}/{address}/{folder}"))
    }

    /// The last part of the target of a link, such as `driver`.
    pub fn pci_link(&self, address: &str, name: &str) -> Option<String> {
        let target = fs::read_link(self.root.join(format!("{PCI_DEVICES}/{address}/{name}"))).ok()?;
        Some(target.file_name()?.to_string_lossy().into_owned())
    }

    pub fn is_denied(&self, path: &str) -> bool {
        use rustix::fs::Access;
        rustix::fs::access(self.root.join(path), Access::READ_OK | Access::WRITE_OK) == Err(rustix::io::Errno::ACCESS)
    }

    /// The rows of a table in /proc/net, as words. These tables are of the network namespace of this process.
    fn network_table(&self, name: &str) -> Vec<Vec<String>> {
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect();
        self.text(&format!("proc/net/{name}")).unwrap_or_default().lines().map(words).collect()
    }

    pub fn has_interface(&self, interface: &str) -> bool {
        let is_it = |word: &String| word.split(':').next() == Some(interface);
        self.network_table("dev").iter().any(|row| row.first().is_some_and(is_it))
    }

    /// Whether the kernel routes IPv4 through this interface. It does so for the network of each address there.
    pub fn routes_through(&self, interface: &str) -> bool {
        self.network_table("route").iter().any(|row| row.first().is_some_and(|name| name == interface))
    }

    /// Whether the kernel has a global IPv6 address on this interface.
    fn has_global_ipv6(&self, interface: &str) -> bool {
        let is_it =
            |row: &Vec<String>| matches!(&row[..], [_, _, _, scope, _, name] if scope == "00" && name == interface);
        self.network_table("if_inet6").iter().any(is_it)
    }

    /// The addresses that the kernel has on any interface.
    pub fn kernel_addresses(&self) -> Vec<IpAddr> {
        let (mut addresses, mut leaf) = (Vec::new(), None);
        // The routes to an address follow its line.
        for row in self.network_table("fib_trie") {
            match row.join(" ").as_str() {
                "/32 host LOCAL" => addresses.extend(leaf),
                line => leaf = line.strip_prefix("|-- ").map_or(leaf, |address| address.parse::<IpAddr>().ok()),
            }
        }
        let ipv6 = |row: &Vec<String>| Some(Ipv6Addr::from_bits(u128::from_str_radix(row.first()?, 16).ok()?));
        addresses.extend(self.network_table("if_inet6").iter().filter_map(ipv6).map(IpAddr::V6));
        addresses
    }
}

/// Reads a list such as "0-3,8".
pub fn parse_cpus(list: &str) -> Vec<u16> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    list.trim().split(',').filter_map(range).flatten().collect()
}

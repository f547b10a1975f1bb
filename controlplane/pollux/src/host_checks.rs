//! Checks whether the host is ready for a configuration that bypasses the kernel. Each finding says what to do.

use crate::host_files::{HostFiles, PciKind};
use base::DeviceName;
use settings::{Cores, NodeConfig, PortDeviceName, PortSettings};
use std::fmt;

const VFIO: &str = "vfio-pci";
/// vfio also accepts these drivers in the IOMMU group of a device, because they do no DMA.
const HARMLESS_DRIVERS: [&str; 4] = [VFIO, "pci-stub", "pcieport", "shpchp"];
const HUGEPAGE: u64 = 2 << 20;
/// The folder with the counts of these pages, below that of the host or of a NUMA node.
const HUGEPAGE_COUNTS: &str = "hugepages/hugepages-2048kB";
/// Hugepages that a node needs besides its budgets, and that each core needs besides its two reserves
/// (nvme/SPDK.md).
const NODE_BYTES: u64 = 64 << 20;
const CORE_BYTES: u64 = 36 << 20;
/// One reserve holds the largest request. That of the log is so much larger, and has a least size.
const LOG_RESERVE_EXTRA: u64 = 2 << 20;
const LOG_RESERVE_MIN: u64 = 64 << 20;
/// The queue pair of a card has so many frame buffers. Each has at least 2 KiB, and DPDK's header.
const QUEUE_BUFFERS: u64 = 4096;
const BUFFER_MIN: u64 = 2048;
const BUFFER_HEADER: u64 = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Severity {
    Fine,
    /// The node works, but more slowly than it could.
    Slow,
    /// The node does not start, or cannot serve its clients.
    Obstacle,
}

#[derive(Debug)]
pub struct HostFinding {
    severity: Severity,
    subject: String,
    text: String,
}

impl HostFinding {
    /// What `start_obstacles` has found.
    pub fn of_start(obstacles: Vec<String>) -> Vec<HostFinding> {
        let finding = |severity, text| HostFinding { severity, subject: "start".to_owned(), text };
        if obstacles.is_empty() {
            return vec![finding(Severity::Fine, "the CPUs, addresses and data of the node are usable".to_owned())];
        }
        obstacles.into_iter().map(|text| finding(Severity::Obstacle, text)).collect()
    }

    pub fn is_obstacle(&self) -> bool {
        self.severity == Severity::Obstacle
    }
}

impl fmt::Display for HostFinding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match self.severity {
            Severity::Fine => "ok",
            Severity::Slow => "advice",
            Severity::Obstacle => "PROBLEM",
        };
        write!(out, "{word:8}{}: {}", self.subject, self.text)
    }
}

/// Runs all checks.
pub fn check_host(host: &HostFiles, config: &NodeConfig) -> Vec<HostFinding> {
    let cards = config.ports.iter().filter_map(|port| match &port.device {
        PortDeviceName::Pci(address) => Some((address.as_str(), PciKind::NetworkCard)),
        _ => None,
    });
    let drive = match &config.data.device {
        Some(DeviceName::Nvme(id)) => id.pci_address().map(|address| (address, PciKind::Drive)),
        _ => None,
    };
    let checks = HostChecks { host, config, devices: cards.chain(drive).collect() };
    let finding = |subject: &str, (severity, text)| HostFinding { severity, subject: subject.to_owned(), text };
    let mut findings = vec![finding("hugepages", checks.hugepages()), finding("IOMMU", checks.iommu())];
    for &(address, kind) in &checks.devices {
        findings.push(finding(&format!("vfio binding of {address}"), checks.binding(address, kind)));
        findings.push(finding(&format!("NUMA placement of {address}"), checks.placement(address)));
    }
    findings.extend([finding("isolated cores", checks.isolation()), finding("CPU governor", checks.governor())]);
    for port in &config.ports {
        let subject = format!("port {}", port.name);
        findings.extend(checks.port(port).into_iter().map(|verdict| finding(&subject, verdict)));
    }
    findings
}

type Verdict = (Severity, String);

struct HostChecks<'a> {
    host: &'a HostFiles,
    config: &'a NodeConfig,
    /// The addresses of the PCI devices that the configuration names, and what it takes them for.
    devices: Vec<(&'a str, PciKind)>,
}

impl HostChecks<'_> {
    /// The CPUs that data cores may get.
    fn data_cpus(&self) -> Vec<u16> {
        match &self.config.node.cores {
            Cores::Cpus(cpus) => cpus.clone(),
            Cores::Auto | Cores::Count(_) => self.host.cpus("sys/devices/system/cpu/online"),
        }
    }

    fn free_hugepages(&self, folder: &str) -> u64 {
        let count = self.host.text(&format!("{folder}/{HUGEPAGE_COUNTS}/free_hugepages"));
        count.and_then(|count| count.parse().ok()).unwrap_or(0)
    }

    fn needed_hugepages(&self) -> u64 {
        let cores = match self.config.node.cores {
            Cores::Auto => self.data_cpus().len().saturating_sub(1).max(1),
            Cores::Count(count) => count.into(),
            Cores::Cpus(ref cpus) => cpus.len(),
        };
        let (network, ports) = (&self.config.network, &self.config.ports);
        let buffers = ports.iter().map(|port| QUEUE_BUFFERS * (BUFFER_MIN.max(port.mtu.into()) + BUFFER_HEADER));
        let request = self.config.broker.value("socket.request.max.bytes").and_then(settings::Value::as_integer);
        let request = request.map_or(0, i64::unsigned_abs);
        let reserves = request + (request + LOG_RESERVE_EXTRA).max(LOG_RESERVE_MIN);
        let of_core = CORE_BYTES + reserves + buffers.sum::<u64>();
        let sent = if ports.is_empty() { 0 } else { network.unacknowledged_budget };
        let budgets = [network.receive_budget, network.copy_out_window, network.tail_cache, network.read_cache, sent];
        budgets.into_iter().fold(NODE_BYTES + of_core * cores as u64, u64::saturating_add).div_ceil(HUGEPAGE)
    }

    fn hugepages(&self) -> Verdict {
        let (free, needed) = (self.free_hugepages("sys/kernel/mm"), self.needed_hugepages());
        let found = format!("{free} pages of 2 MiB are free");
        if self.devices.is_empty() {
            return (
                Severity::Fine,
                format!("{found}; only a PCI device needs them, and the configuration names none"),
            );
        }
        let found = format!("{found}, and the node needs about {needed}");
        if free >= needed {
            return (Severity::Fine, found);
        }
        let total = self.host.text("proc/sys/vm/nr_hugepages").and_then(|count| count.parse::<u64>().ok());
        let wanted = total.unwrap_or(0) + needed - free;
        let advice = format!("run `sysctl vm.nr_hugepages={wanted}`, and put that into /etc/sysctl.d");
        (Severity::Obstacle, format!("{found}; unless the node runs already, {advice}"))
    }

    fn iommu(&self) -> Verdict {
        if !self.host.names("sys/class/iommu").is_empty() {
            return (Severity::Fine, "enabled".to_owned());
        }
        let is_intel = self.host.text("proc/cpuinfo").is_some_and(|text| text.contains("GenuineIntel"));
        let advice = match is_intel {
            true => "enable VT-d in the firmware, and add intel_iommu=on to the kernel's command line",
            false => "enable it in the firmware (AMD-Vi, or the SMMU of ARM)",
        };
        match self.devices.is_empty() {
            true => (Severity::Fine, format!("none; before you give Pollux a PCI device, {advice}")),
            false => (Severity::Obstacle, format!("none, but vfio needs one; {advice}")),
        }
    }

    fn binding(&self, address: &str, kind: PciKind) -> Verdict {
        let obstacle = |text| (Severity::Obstacle, text);
        let bind = |address: &str| format!("run `driverctl set-override {address} {VFIO}`");
        if self.host.pci_text(address, "class").is_none() {
            return obstacle("the host has no such device; correct the address (see `lspci -D`)".to_owned());
        }
        // To take a bridge, a graphics card or a USB controller from its driver could stop the host.
        if self.host.pci_kind(address) != Some(kind) {
            let kind = kind.name();
            return obstacle(format!(
                "this device is no {kind}; leave it alone, and correct the address (see `lspci -D`)"
            ));
        }
        let driver = self.host.pci_link(address, "driver").unwrap_or_else(|| "none".to_owned());
        if driver != VFIO {
            return obstacle(format!("its driver is {driver}; {}. The kernel then loses the device", bind(address)));
        }
        let Some(group) = self.host.pci_link(address, "iommu_group") else {
            return obstacle("it is in no IOMMU group; enable the IOMMU".to_owned());
        };
        for other in self.host.pci_names(address, "iommu_group/devices") {
            if let Some(driver) = self.host.pci_link(&other, "driver").filter(|it| !HARMLESS_DRIVERS.contains(&&**it)) {
                let advice = match self.host.pci_kind(&other) {
                    Some(kind) => {
                        format!("if the host does not need that {}, {}; or use another slot", kind.name(), bind(&other))
                    }
                    None => "use another slot".to_owned(),
                };
                return obstacle(format!(
                    "{other} is in its IOMMU group {group} and has the driver {driver}; {advice}"
                ));
            }
        }
        if self.host.is_denied(&format!("dev/vfio/{group}")) {
            return obstacle(format!("this user may not open /dev/vfio/{group}; change its owner with a udev rule"));
        }
        (Severity::Fine, format!("{VFIO}, IOMMU group {group}"))
    }

    fn placement(&self, address: &str) -> Verdict {
        // The file holds -1 if the host has only one NUMA node.
        let Some(node) = self.host.pci_text(address, "numa_node").and_then(|text| text.parse::<u16>().ok()) else {
            return (Severity::Fine, "the host names no NUMA node for it".to_owned());
        };
        let folder = format!("sys/devices/system/node/node{node}");
        let near = self.host.cpus(&format!("{folder}/cpulist"));
        let far: Vec<u16> = self.data_cpus().into_iter().filter(|cpu| !near.contains(cpu)).collect();
        let (free, needed) = (self.free_hugepages(&folder), self.needed_hugepages());
        let advice = if !far.is_empty() {
            format!("the CPUs {far:?} are on another one; set cores to some of {near:?}")
        } else if free < needed {
            format!("only {free} of {needed} hugepages are free there; raise /{folder}/{HUGEPAGE_COUNTS}/nr_hugepages")
        } else {
            return (Severity::Fine, format!("NUMA node {node}, like the data cores and their hugepages"));
        };
        (Severity::Slow, format!("it is on NUMA node {node}, but {advice}"))
    }

    fn isolation(&self) -> Verdict {
        let isolated = self.host.cpus("sys/devices/system/cpu/isolated");
        let Cores::Cpus(cpus) = &self.config.node.cores else {
            let advice = "for the lowest latency, list them in cores and isolate them";
            return (Severity::Slow, format!("the configuration does not name the CPUs of the data cores; {advice}"));
        };
        let (all, shared) = (cpu_list(cpus.iter()), cpu_list(cpus.iter().filter(|cpu| !isolated.contains(cpu))));
        // A process does not get isolated CPUs unless it asks for them.
        let start = "start the node with all CPUs in its affinity mask (taskset, or CPUAffinity of systemd)";
        if shared.is_empty() {
            return (Severity::Fine, format!("the CPUs {all} are isolated; {start}"));
        }
        let options = format!("isolcpus={all} nohz_full={all} rcu_nocbs={all}");
        let advice = format!("add `{options}` to the kernel's command line, and {start}");
        (Severity::Slow, format!("other programs may interrupt the data cores on the CPUs {shared}; {advice}"))
    }

    fn governor(&self) -> Verdict {
        let of_cpu =
            |cpu| Some((cpu, self.host.text(&format!("sys/devices/system/cpu/cpu{cpu}/cpufreq/scaling_governor"))?));
        let governors: Vec<(u16, String)> = self.data_cpus().into_iter().filter_map(of_cpu).collect();
        let slow: Vec<&(u16, String)> = governors.iter().filter(|(_, governor)| governor != "performance").collect();
        let Some((_, governor)) = slow.first() else {
            let found = if governors.is_empty() { "the kernel does not scale the frequency" } else { "performance" };
            return (Severity::Fine, found.to_owned());
        };
        let cpus = cpu_list(slow.iter().map(|(cpu, _)| cpu));
        let advice = format!("run `cpupower -c {cpus} frequency-set -g performance`");
        (Severity::Slow, format!("{governor} lowers the frequency of the CPUs {cpus}; {advice}"))
    }

    /// The kernel must keep out of the traffic of a port. It would reset connections that it does not know.
    fn port(&self, port: &PortSettings) -> Vec<Verdict> {
        let taken = self.host.kernel_addresses();
        let own = port.addresses.iter().map(|network| network.address()).filter(|address| taken.contains(address));
        let mut obstacles: Vec<String> =
            own.map(|own| format!("the kernel has the address {own} too; remove it with `ip address del`")).collect();
        match (&port.device, port.device.interface()) {
            (_, Some(name)) if !self.host.has_interface(name) => {
                obstacles.push(format!("this network namespace has no interface {name}; create it, or correct device"));
            }
            (PortDeviceName::AfPacket(name) | PortDeviceName::AfXdp(name), _) => {
                if self.host.routes_through(name) {
                    obstacles.push(format!("the kernel uses {name} for IPv4; run `ip address flush dev {name}`"));
                }
                if self.host.text(&format!("proc/sys/net/ipv6/conf/{name}/disable_ipv6")).as_deref() == Some("0") {
                    let advice = format!("run `sysctl net/ipv6/conf/{name}/disable_ipv6=1`");
                    obstacles.push(format!("the kernel uses {name} for IPv6; {advice}"));
                }
            }
            _ => {}
        }
        if obstacles.is_empty() {
            return vec![(Severity::Fine, format!("the kernel leaves the addresses on {} to the node", port.device))];
        }
        obstacles.into_iter().map(|text| (Severity::Obstacle, text)).collect()
    }
}

/// CPUs as the kernel's command line takes them.
fn cpu_list<'a>(cpus: impl Iterator<Item = &'a u16>) -> String {
    cpus.map(u16::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use perf::nodes::scratch_folder;

    const CARD: &str = "sys/bus/pci/devices/0000:3b:00.0";
    const NODE_PAGES: &str = "sys/devices/system/node/node1/hugepages/hugepages-2048kB/free_hugepages";
    const PAGES: &str = "sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages";

    /// A host that is ready for `SETTINGS`. A text that begins with `>` is the target of a link, and `-` is no file.
    const READY: &[(&str, &str)] = &[
        (PAGES, "1000"),
        (NODE_PAGES, "1000"),
        ("proc/sys/vm/nr_hugepages", "1000"),
        ("proc/cpuinfo", "vendor_id : GenuineIntel"),
        ("sys/class/iommu/dmar0", ""),
        ("CARD/class", "0x020000"),
        ("sys/bus/pci/devices/0000:3b:00.1/class", "0x020000"),
        ("CARD/numa_node", "1"),
        ("CARD/driver", ">../../drivers/vfio-pci"),
        ("CARD/iommu_group", ">../../../../kernel/iommu_groups/7"),
        ("sys/kernel/iommu_groups/7/devices/0000:3b:00.0", ""),
        ("sys/kernel/iommu_groups/7/devices/0000:3b:00.1", ""),
        ("sys/devices/system/node/node1/cpulist", "4-7"),
        ("sys/devices/system/cpu/online", "0-7"),
        ("sys/devices/system/cpu/isolated", "2,5-6"),
        ("sys/devices/system/cpu/cpu5/cpufreq/scaling_governor", "performance"),
        ("proc/net/dev", "Inter-|   Receive\n veth0: 1 2\n  eth0:123456789 2"),
        ("proc/net/route", "Iface Destination\neth0 00000000"),
        ("proc/net/fib_trie", "|-- 10.0.0.2\n /32 universe UNICAST\n|-- 10.0.0.9\n /32 host LOCAL"),
        ("proc/sys/net/ipv6/conf/veth0/disable_ipv6", "1"),
    ];
    const SETTINGS: [&str; 5] = [
        "cores=[5, 6]",
        "listen=:9092",
        "listener_ports=PLAINTEXT:a",
        "port.a.device=0000:3b:00.0",
        "port.a.addresses=['10.0.0.2/24', 'fd00::2/64']",
    ];

    /// The findings that are not fine, on a ready host with these changes.
    fn complaints(files: &[(&str, &str)], settings: &[&str]) -> Vec<String> {
        let root = scratch_folder("host").unwrap();
        let unchanged = READY.iter().filter(|(path, _)| files.iter().all(|(changed, _)| changed != path));
        for (path, text) in unchanged.chain(files).filter(|(_, text)| *text != "-") {
            let path = root.path().join(path.replace("CARD", CARD));
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            match text.strip_prefix('>') {
                Some(target) => std::os::unix::fs::symlink(target, path).unwrap(),
                None => std::fs::write(path, format!("{text}\n")).unwrap(),
            }
        }
        let kept =
            SETTINGS.iter().filter(|old| settings.iter().all(|new| new.split('=').next() != old.split('=').next()));
        let config = NodeConfig::laptop(&kept.chain(settings).map(|text| (*text).to_owned()).collect::<Vec<_>>());
        let findings = check_host(&HostFiles::new(root.path()), &config.unwrap());
        findings.iter().filter(|finding| finding.severity != Severity::Fine).map(ToString::to_string).collect()
    }

    #[test]
    fn a_ready_host_gets_no_complaint() {
        assert_eq!(complaints(&[], &[]), [""; 0]);
        let without_pci = [(PAGES, "0"), ("sys/class/iommu/dmar0", "-")];
        assert_eq!(complaints(&without_pci, &["port.a.device=af_packet:veth0"]), [""; 0]);
    }

    #[test]
    fn each_fault_of_the_host_gets_one_finding_with_its_remedy() {
        let governor = "sys/devices/system/cpu/cpu6/cpufreq/scaling_governor";
        for (file, start, remedy) in [
            ((PAGES, "52"), "PROBLEM hugepages", "vm.nr_hugepages=1316"),
            (("sys/class/iommu/dmar0", "-"), "PROBLEM IOMMU", "intel_iommu=on"),
            (("CARD/class", "-"), "PROBLEM vfio", "lspci -D"),
            (("CARD/driver", ">../ice"), "PROBLEM vfio", "driverctl set-override 0000:3b:00.0 vfio-pci"),
            (("CARD/iommu_group", "-"), "PROBLEM vfio", "enable the IOMMU"),
            (("sys/bus/pci/devices/0000:3b:00.1/driver", ">../ice"), "PROBLEM vfio", "set-override 0000:3b:00.1"),
            (("sys/devices/system/node/node1/cpulist", "4-5"), "advice  NUMA", "[6] are on another one"),
            ((NODE_PAGES, "10"), "advice  NUMA", "node1/hugepages/hugepages-2048kB/nr_hugepages"),
            (("sys/devices/system/cpu/isolated", ""), "advice  isolated", "isolcpus=5,6"),
            ((governor, "powersave"), "advice  CPU governor", "cpupower -c 6 "),
            (("proc/net/fib_trie", "|-- 10.0.0.2\n /24 link UNICAST\n /32 host LOCAL"), "PROBLEM port a", "10.0.0.2"),
            (("proc/net/if_inet6", "fd000000000000000000000000000002 02 40 00 80 eth0"), "PROBLEM port a", "fd00::2"),
        ] {
            let found = complaints(&[file], &[]);
            assert!(
                matches!(&found[..], [one] if one.starts_with(start) && one.contains(remedy)),
                "{file:?}: {found:?}"
            );
        }
    }

    #[test]
    fn only_a_network_card_or_a_drive_is_ever_to_be_rebound() {
        let neighbour = "sys/bus/pci/devices/0000:3b:00.1";
        let (class, driver) = (format!("{neighbour}/class"), format!("{neighbour}/driver"));
        for (files, remedy) in [
            ([("CARD/class", "0x060000"), ("CARD/driver", "-")], "is no network card"),
            ([("CARD/class", "0x010802"), ("CARD/driver", ">../nvme")], "is no network card"),
            ([(&class[..], "0x0c0330"), (&driver[..], ">../xhci_hcd")], "use another slot"),
        ] {
            let found = complaints(&files, &[]);
            assert!(matches!(&found[..], [one] if one.contains(remedy) && !one.contains("driverctl")), "{found:?}");
        }
    }

    #[test]
    fn the_kernel_must_leave_an_interface_alone() {
        let ipv6 = [("proc/sys/net/ipv6/conf/veth0/disable_ipv6", "0")];
        for (files, device, remedy) in [
            (&ipv6[..], "af_packet:veth0", "disable_ipv6=1"),
            (&[], "af_xdp:eth0", "ip address flush dev eth0"),
            (&[], "tap:veth", "no interface veth"),
        ] {
            let found = complaints(files, &[&format!("port.a.device={device}")]);
            assert!(matches!(&found[..], [one] if one.contains(remedy)), "{device}: {found:?}");
        }
    }

    #[test]
    fn the_drive_and_unnamed_cpus_are_checked_too() {
        let found = complaints(&[], &["device=trtype:PCIe traddr:0000:01:00.0 ns:1", "cores=2"]).join("\n");
        for part in ["vfio binding of 0000:01:00.0", "[0, 1, 2, 3] are on another one", "list them in cores"] {
            assert!(found.contains(part), "{found}");
        }
    }
}

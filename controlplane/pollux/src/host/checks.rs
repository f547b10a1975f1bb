//! Checks whether the host is ready for a configuration that bypasses the kernel. Each finding says what to do.

use crate::host::cards::{CardChecks, used_by_host};
use crate::host::dma::{DmaChecks, needs_vfio};
use crate::host::files::{HUGEPAGE_COUNTS, HostFiles, PciKind};
use crate::host::finding::{HostFinding, Severity, Verdict};
use crate::host::layout::{Layout, describe_budgets, room_in_memory};
use base::DeviceName;
use port::{DpdkContents, card_pool_bytes};
use settings::{Cores, NetworkOptions, NodeConfig, PortDeviceName, PortSettings};
use std::fs;
use std::os::unix::fs::FileTypeExt;

/// A node with so many data cores should have a drive of its own.
const SERVER_CORES: usize = 16;
pub(super) const HUGEPAGE: u64 = 2 << 20;
/// A core's share of each budget is rounded up to whole pages, which takes at most so many more.
const ROUNDING_PAGES: u64 = 3;
/// Hugepages that a node needs besides its budgets, and that each core needs besides its two reserves
/// (controlplane/pollux/docs/bare-metal.md#hugepages).
const NODE_BYTES: u64 = 64 << 20;
const CORE_BYTES: u64 = 36 << 20;
/// One reserve holds the largest request. That of the log is so much larger, and has a least size.
const LOG_RESERVE_EXTRA: u64 = 2 << 20;
const LOG_RESERVE_MIN: u64 = 64 << 20;

/// Runs all checks. `dpdk` is None if the executable was built without it.
pub fn check_host(host: &HostFiles, config: &NodeConfig, dpdk: Option<&DpdkContents>) -> Vec<HostFinding> {
    let checks = HostChecks::new(host, config);
    let finding = HostFinding::new;
    let mut findings = Vec::from_iter(checks.layout.as_ref().map(|layout| finding("layout", layout.describe_cpus())));
    findings.push(finding("memory", describe_budgets(&checks.budgets(checks.cores()))));
    findings.extend(checks.few_cpus().map(|verdict| finding("layout", verdict)));
    findings.extend(checks.file_on_server().map(|verdict| finding("drive", verdict)));
    findings.push(finding("hugepages", checks.hugepages()));
    findings.extend(checks.of_devices(dpdk));
    for (address, _) in &checks.devices {
        findings.push(finding(&format!("NUMA placement of {address}"), checks.placement(address)));
    }
    findings.extend([finding("isolated cores", checks.isolation()), finding("CPU governor", checks.governor())]);
    for port in &config.ports {
        let subject = format!("port {}", port.name);
        findings.extend(checks.port(port).into_iter().map(|verdict| finding(&subject, verdict)));
    }
    findings
}

/// The memory budgets of a node that starts now with so many data cores.
pub fn budgets_on(host: &HostFiles, config: &NodeConfig, cores: usize) -> NetworkOptions {
    HostChecks::without_layout(host, config).budgets(cores)
}

/// The hugepages to reserve for a node with so many data cores, whose budgets are those of `config`.
pub(super) fn hugepages_to_reserve(host: &HostFiles, config: &NodeConfig, cores: usize) -> u64 {
    HostChecks::without_layout(host, config).hugepages_for(cores) + cores as u64 * ROUNDING_PAGES
}

/// The likely reasons why a port did not open.
pub fn device_obstacles(host: &HostFiles, config: &NodeConfig, dpdk: Option<&DpdkContents>) -> Vec<HostFinding> {
    let checks = HostChecks::new(host, config);
    // The failed start has taken some pages itself, so any other number would mislead.
    let pages =
        (checks.free_hugepages("sys/kernel/mm") == 0).then(|| HostFinding::new("hugepages", checks.hugepages()));
    pages.into_iter().chain(checks.of_devices(dpdk)).filter(HostFinding::is_obstacle).collect()
}

/// Why a start must not open the devices. DPDK would open them, and they would then do harm.
pub fn start_refusal(host: &HostFiles, config: &NodeConfig) -> Option<String> {
    let checks = HostChecks::without_layout(host, config);
    let needless = checks.on_vfio().find_map(|(address, _)| checks.dma().needless_physical_addresses(address));
    needless.map(str::to_owned).or_else(|| checks.devices.iter().find_map(|(address, _)| used_by_host(host, address)))
}

struct HostChecks<'a> {
    host: &'a HostFiles,
    config: &'a NodeConfig,
    /// The addresses of the PCI devices that the configuration names, and what it takes them for.
    devices: Vec<(&'a str, PciKind)>,
    layout: Option<Layout>,
}

impl<'a> HostChecks<'a> {
    fn new(host: &'a HostFiles, config: &'a NodeConfig) -> HostChecks<'a> {
        HostChecks { layout: Layout::new(host, &config.node.cores), ..HostChecks::without_layout(host, config) }
    }

    fn without_layout(host: &'a HostFiles, config: &'a NodeConfig) -> HostChecks<'a> {
        let of_ports = config.ports.iter().flat_map(PortSettings::devices);
        let cards = of_ports.filter_map(|device| Some((device.pci_address()?, PciKind::NetworkCard)));
        let mut devices: Vec<(&str, PciKind)> = cards.collect();
        for device in &config.data.devices {
            // Two namespaces may share a controller.
            if let DeviceName::Nvme(id) = device
                && let Some(address) = id.pci_address()
                && !devices.contains(&(address, PciKind::Drive))
            {
                devices.push((address, PciKind::Drive));
            }
        }
        HostChecks { host, config, devices, layout: None }
    }

    fn dma(&self) -> DmaChecks<'a> {
        DmaChecks { host: self.host, addresses: self.config.node.dma_addresses }
    }

    /// The devices that need vfio-pci.
    fn on_vfio(&self) -> impl Iterator<Item = (&'a str, PciKind)> {
        self.devices.iter().copied().filter(|(address, kind)| needs_vfio(self.host, address, *kind))
    }

    /// What decides whether the devices open.
    fn of_devices(&self, dpdk: Option<&DpdkContents>) -> Vec<HostFinding> {
        let on_vfio: Vec<&str> = self.on_vfio().map(|(address, _)| address).collect();
        let mut findings = vec![HostFinding::new("IOMMU", self.dma().iommu(&on_vfio))];
        for (address, kind) in self.on_vfio() {
            findings.push(HostFinding::new(&format!("vfio binding of {address}"), self.dma().binding(address, kind)));
        }
        let cards = CardChecks { host: self.host, dpdk };
        let of_virtual = |driver| Vec::from_iter(cards.missing_driver(driver).map(|text| (Severity::Obstacle, text)));
        for device in self.config.ports.iter().flat_map(PortSettings::devices) {
            let verdicts = match device {
                PortDeviceName::Pci(at) if self.host.pci_kind(at) == Some(PciKind::NetworkCard) => cards.of_card(at),
                PortDeviceName::AfPacket(_) => of_virtual("af_packet"),
                PortDeviceName::AfXdp(_) => of_virtual("af_xdp"),
                PortDeviceName::Pci(_) | PortDeviceName::Tap(_) => Vec::new(),
            };
            findings.extend(verdicts.into_iter().map(|verdict| HostFinding::new(&format!("device {device}"), verdict)));
        }
        findings
    }

    /// The CPUs that data cores may get.
    fn data_cpus(&self) -> Vec<u16> {
        match &self.config.node.cores {
            Cores::Cpus(cpus) => cpus.clone(),
            Cores::Auto | Cores::Count(_) => self.host.cpus("sys/devices/system/cpu/online"),
        }
    }

    fn free_hugepages(&self, folder: &str) -> u64 {
        self.host.hugepages(folder, "free_hugepages")
    }

    /// Each drive has a data core, even if these then share CPUs.
    fn cores(&self) -> usize {
        self.cpus().max(self.config.data.drives.used.len())
    }

    fn few_cpus(&self) -> Option<Verdict> {
        let (cpus, drives) = (self.cpus(), self.config.data.drives.used.len());
        let text = format!("{drives} drives need a data core each, and these share {cpus} CPUs; give cores more CPUs");
        (cpus < drives).then_some((Severity::Slow, text))
    }

    fn cpus(&self) -> usize {
        match self.config.node.cores {
            Cores::Auto => self.layout.as_ref().map_or(1, |layout| layout.plan.data.len()),
            Cores::Count(count) => count.into(),
            Cores::Cpus(ref cpus) => cpus.len(),
        }
    }

    fn file_on_server(&self) -> Option<Verdict> {
        let devices = &self.config.data.devices;
        let is_file = |device: &DeviceName| match device {
            DeviceName::Path(path) => !fs::metadata(path).is_ok_and(|it| it.file_type().is_block_device()),
            DeviceName::Nvme(_) => false,
        };
        let is_file = devices.is_empty() || devices.iter().any(is_file);
        let advice = "the records lie in a file, so each commit needs a flush, even with power-loss protection; name a raw drive in data.device";
        (is_file && self.cores() >= SERVER_CORES).then(|| (Severity::Slow, advice.to_owned()))
    }

    /// Budgets in hugepages grow only into pages that are free and that the node does not need otherwise. A node with
    /// given cores or a part of the CPUs leaves those to other programs.
    fn budgets(&self, cores: usize) -> NetworkOptions {
        if self.devices.is_empty() {
            return self.config.network.for_cores(cores, room_in_memory());
        }
        let allowed = self.host.hugepage_allowance().unwrap_or(u64::MAX) / HUGEPAGE;
        let free = self.free_hugepages("sys/kernel/mm").min(allowed);
        let spare = free.saturating_sub(self.hugepages_for(cores)) * HUGEPAGE;
        let room = match self.config.node.cores {
            Cores::Auto if self.host.allows_all_cpus() => {
                spare.saturating_sub(cores as u64 * ROUNDING_PAGES * HUGEPAGE)
            }
            Cores::Auto | Cores::Count(_) | Cores::Cpus(_) => 0,
        };
        self.config.network.for_cores(cores, room)
    }

    fn needed_hugepages(&self) -> u64 {
        self.hugepages_for(self.cores())
    }

    /// The hugepages that a node with so many cores needs at least.
    fn hugepages_for(&self, cores: usize) -> u64 {
        let (network, ports) = (&self.config.network, &self.config.ports);
        let devices = ports.iter().flat_map(|port| port.devices().map(move |device| (port, device)));
        let buffers = devices.map(|(port, device)| {
            let family = device.pci_address().and_then(|address| self.host.card_family(address));
            card_pool_bytes(family, port.mtu, port.large_receive_offload) as u64
        });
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

    fn placement(&self, address: &str) -> Verdict {
        let Some(node) = self.host.pci_numa_node(address) else {
            return (Severity::Fine, "the host names no NUMA node for it".to_owned());
        };
        let folder = format!("sys/devices/system/node/node{node}");
        let near = self.host.cpus(&format!("{folder}/cpulist"));
        let far: Vec<u16> = self.data_cpus().into_iter().filter(|cpu| !near.contains(cpu)).collect();
        let (free, mut needed) = (self.free_hugepages(&folder), self.needed_hugepages());
        // Each of several drives has its own cores, so it needs only some of them and their pages nearby.
        let has_own_cores = self.config.data.drives.used.len() > 1 && self.devices.contains(&(address, PciKind::Drive));
        let cpus = self.data_cpus().len();
        if has_own_cores {
            needed = needed * (cpus - far.len()) as u64 / cpus.max(1) as u64;
        }
        let advice = if has_own_cores && far.len() == cpus {
            format!("no data core is there; add some of {near:?} to cores")
        } else if !has_own_cores && !far.is_empty() {
            format!("the CPUs {far:?} are on another one; set cores to some of {near:?}")
        } else if free < needed {
            format!("only {free} of {needed} hugepages are free there; raise /{folder}/{HUGEPAGE_COUNTS}/nr_hugepages")
        } else {
            return (Severity::Fine, format!("NUMA node {node}, like the data cores and their hugepages"));
        };
        (Severity::Slow, format!("it is on NUMA node {node}, but {advice}"))
    }

    fn isolation(&self) -> Verdict {
        let isolated = self.host.isolated_cpus();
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
        let of_cpu = |cpu: u16| Some((cpu, self.host.governor(cpu.into())?));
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
        obstacles.extend(port.devices().flat_map(|device| self.interface_obstacles(device)));
        if obstacles.is_empty() {
            let devices = port.devices().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
            return vec![(Severity::Fine, format!("the kernel leaves the addresses on {devices} to the node"))];
        }
        obstacles.into_iter().map(|text| (Severity::Obstacle, text)).collect()
    }

    fn interface_obstacles(&self, device: &PortDeviceName) -> Vec<String> {
        let mut obstacles = Vec::new();
        match (device, device.interface()) {
            (_, Some(name)) if !self.host.has_interface(name) => {
                obstacles.push(format!(
                    "this network namespace has no interface {name}; create it, or correct its name in the port"
                ));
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
        obstacles
    }
}

/// CPUs as the kernel's command line takes them.
fn cpu_list<'a>(cpus: impl Iterator<Item = &'a u16>) -> String {
    cpus.map(u16::to_string).collect::<Vec<_>>().join(",")
}

//! Checks whether a process can drive PCI devices through vfio-pci, with an IOMMU or without one.

use crate::host::files::{Capability, HostFiles, PciKind};
use crate::host::finding::{Severity, Verdict};
use crate::host::namespaces::{block_devices, format_obstacle};
use base::DmaAddresses;

pub(super) const VFIO: &str = "vfio-pci";
/// vfio also accepts these drivers in the IOMMU group of a device, because they do no DMA.
const HARMLESS_DRIVERS: [&str; 4] = [VFIO, "pci-stub", "pcieport", "shpchp"];
/// vfio takes a device without an IOMMU only if this file holds Y.
pub(super) const NO_IOMMU_SWITCH: &str = "sys/module/vfio/parameters/enable_unsafe_noiommu_mode";
/// A process needs these to read its physical addresses, and to open vfio without an IOMMU.
const CAPABILITIES: [Capability; 4] =
    [Capability::DacReadSearch, Capability::IpcLock, Capability::SysAdmin, Capability::SysRawIo];
const NEEDLESS: &str = "the host has an IOMMU, which protects its memory; remove physical_addresses";

pub(super) struct DmaChecks<'a> {
    pub(super) host: &'a HostFiles,
    pub(super) addresses: DmaAddresses,
}

impl DmaChecks<'_> {
    /// Behind an IOMMU, a device would reach no memory at a physical address.
    pub(super) fn needless_physical_addresses(&self, address: &str) -> Option<&'static str> {
        (self.addresses == DmaAddresses::Physical && self.has_iommu(address)).then_some(NEEDLESS)
    }

    fn has_iommu(&self, address: &str) -> bool {
        let is_invented = self.host.pci_text(address, "iommu_group/name").as_deref() == Some("vfio-noiommu");
        self.host.pci_link(address, "iommu_group").is_some() && !is_invented
    }

    pub(super) fn is_iommu_enabled(&self) -> bool {
        !self.host.names("sys/class/iommu").is_empty()
    }

    /// The other devices in the IOMMU group of this one whose drivers keep vfio from opening the group, each with the
    /// reason and what to do.
    pub(super) fn group_obstacles(&self, address: &str) -> Vec<(String, String)> {
        let Some(group) = self.host.pci_link(address, "iommu_group") else { return Vec::new() };
        let obstacle = |other: String| {
            let driver = self.host.pci_link(&other, "driver").filter(|it| !HARMLESS_DRIVERS.contains(&&**it))?;
            let advice = match self.host.pci_kind(&other) {
                Some(kind) => {
                    format!("if the host does not need that {}, {}; or use another slot", kind.name(), bind(&other))
                }
                None => "use another slot".to_owned(),
            };
            let text = format!("{other} is in its IOMMU group {group} and has the driver {driver}; {advice}");
            Some((other, text))
        };
        let members = self.host.pci_names(address, "iommu_group/devices").into_iter();
        members.filter(|other| other != address).filter_map(obstacle).collect()
    }

    /// `on_vfio` has the addresses of the devices that need vfio-pci.
    pub(super) fn iommu(&self, on_vfio: &[&str]) -> Verdict {
        if self.addresses == DmaAddresses::Physical {
            return self.physical_addresses(on_vfio);
        }
        if self.is_iommu_enabled() {
            return (Severity::Fine, "enabled".to_owned());
        }
        let advice = match self.host.is_intel() {
            true => "enable VT-d in the firmware, and add intel_iommu=on to the kernel's command line",
            false => "enable it in the firmware (AMD-Vi, or the SMMU of ARM)",
        };
        let advice = format!(
            "{advice}. A cloud machine may have none: then set physical_addresses \
             (controlplane/pollux/docs/bare-metal.md#without-an-iommu)"
        );
        match on_vfio.is_empty() {
            true => (Severity::Fine, format!("none; before you give Pollux a device on {VFIO}, {advice}")),
            false => (Severity::Obstacle, format!("none, but vfio needs one; {advice}")),
        }
    }

    fn physical_addresses(&self, on_vfio: &[&str]) -> Verdict {
        if on_vfio.is_empty() {
            return (
                Severity::Slow,
                format!("no device of this configuration needs {VFIO}; remove physical_addresses"),
            );
        }
        let obstacle = if let Some(text) = on_vfio.iter().find_map(|address| self.needless_physical_addresses(address))
        {
            text.to_owned()
        } else if self.host.exists("sys/module/vfio") && !self.host.exists(NO_IOMMU_SWITCH) {
            "none, and this kernel's vfio needs one; boot a kernel with CONFIG_VFIO_NOIOMMU".to_owned()
        } else if self.host.text(NO_IOMMU_SWITCH).as_deref() != Some("Y") {
            format!("none, and vfio does not allow that yet; run `modprobe {VFIO}` and `echo 1 >/{NO_IOMMU_SWITCH}`")
        } else if !self.host.has_capabilities(&CAPABILITIES) {
            let names = "CAP_DAC_READ_SEARCH, CAP_IPC_LOCK, CAP_SYS_ADMIN and CAP_SYS_RAWIO";
            format!("physical addresses need {names}; give them to the node, or run it as root")
        } else {
            let risk =
                "with physical_addresses, the node and its devices can read and overwrite all memory of the host";
            return (Severity::Fine, format!("none; {risk}"));
        };
        (Severity::Obstacle, obstacle)
    }

    pub(super) fn binding(&self, address: &str, kind: PciKind) -> Verdict {
        let obstacle = |text| (Severity::Obstacle, text);
        if self.host.pci_text(address, "class").is_none() {
            return obstacle(
                "the host has no such device; put it back, or correct the address (see `lspci -D`)".to_owned(),
            );
        }
        // To take a bridge, a graphics card or a USB controller from its driver could stop the host.
        if self.host.pci_kind(address) != Some(kind) {
            let kind = kind.name();
            return obstacle(format!(
                "this device is no {kind}; leave it alone, and correct the address (see `lspci -D`)"
            ));
        }
        if let Some(text) = nvme_device::vmd_obstacle(address) {
            return obstacle(text.to_owned());
        }
        // After the binding, nobody can format the drive.
        let formats = block_devices(self.host, address).into_iter().map(|device| format_obstacle(self.host, &device));
        if let Some(text) = formats.collect::<Option<Vec<String>>>().and_then(|all| all.into_iter().next()) {
            return obstacle(text);
        }
        let driver = self.host.pci_link(address, "driver").unwrap_or_else(|| "none".to_owned());
        if driver != VFIO {
            return obstacle(format!("its driver is {driver}; {}. The kernel then loses the device", bind(address)));
        }
        let Some(group) = self.host.pci_link(address, "iommu_group") else {
            return obstacle("it is in no IOMMU group; enable the IOMMU".to_owned());
        };
        if let Some((_, text)) = self.group_obstacles(address).into_iter().next() {
            return obstacle(text);
        }
        let has_iommu = self.has_iommu(address);
        if !has_iommu && self.addresses == DmaAddresses::Virtual {
            return obstacle(format!("it is on {VFIO} without an IOMMU; enable one, or set physical_addresses"));
        }
        let file = format!("dev/vfio/{}{group}", if has_iommu { "" } else { "noiommu-" });
        if self.host.is_denied(&file) {
            return obstacle(format!("this user may not open /{file}; change its owner with a udev rule"));
        }
        (Severity::Fine, if has_iommu { format!("{VFIO}, IOMMU group {group}") } else { format!("{VFIO}, no IOMMU") })
    }
}

fn bind(address: &str) -> String {
    format!("run `{}`", binding_command(address))
}

/// The binding also holds after a reboot.
pub(super) fn binding_command(address: &str) -> String {
    format!("driverctl set-override {address} {VFIO}")
}

/// False for a card that stays on its driver of the kernel, or that Pollux cannot use at all.
pub(super) fn needs_vfio(host: &HostFiles, address: &str, kind: PciKind) -> bool {
    let family = host.card_family(address).filter(|_| kind == PciKind::NetworkCard);
    family.is_none_or(|family| family.kernel_driver.is_none() && family.unsupported.is_none())
}

//! Checks what a network card needs beside vfio-pci: a driver in DPDK, firmware, or its own driver of the kernel.

use crate::host::files::{Capability, HostFiles};
use crate::host::finding::{Severity, Verdict};
use port::{CardFamily, DpdkContents};

/// Where DPDK looks for firmware.
const FIRMWARE_FOLDERS: [&str; 2] = ["lib/firmware/updates", "lib/firmware"];
/// The endings of compressed firmware, and the programs that unpack it.
const COMPRESSIONS: [(&str, &str); 2] = [("xz", "xz"), ("zst", "zstd")];

pub(super) struct CardChecks<'a> {
    pub(super) host: &'a HostFiles,
    /// None if the executable was built without DPDK.
    pub(super) dpdk: Option<&'a DpdkContents>,
}

impl CardChecks<'_> {
    pub(super) fn of_card(&self, address: &str) -> Vec<Verdict> {
        let Some(family) = self.host.card_family(address) else { return vec![self.unknown_card()] };
        let title = family.title;
        if let Some(reason) = family.unsupported {
            let advice = "remove the port, so that its listeners use the kernel";
            return vec![(Severity::Obstacle, format!("{title} is not supported, because {reason}; {advice}"))];
        }
        let rights = family.kernel_driver.and_then(|_| self.missing_rights(address));
        let obstacles =
            self.missing_parts(address, family).into_iter().chain(rights).chain(used_by_host(self.host, address));
        let mut verdicts: Vec<Verdict> = obstacles.map(|text| (Severity::Obstacle, text)).collect();
        if verdicts.is_empty() {
            verdicts.push((Severity::Fine, format!("{title}, for DPDK's driver {}", family.driver)));
        }
        if family.needs_write_combining {
            let advice = "Linux's vfio-pci lacks it, so build that module with Amazon's patch unless you have done so";
            verdicts.push((Severity::Slow, format!("{title} sends slowly without write combining; {advice}")));
        }
        verdicts
    }

    /// The drivers and the firmware that the card lacks, whichever user runs the node.
    pub(super) fn missing_parts(&self, address: &str, family: &CardFamily) -> Vec<String> {
        let firmware = family.firmware.and_then(|file| self.missing_firmware(file));
        [self.missing_driver(family.driver), firmware, self.kernel_obstacle(address, family)]
            .into_iter()
            .flatten()
            .collect()
    }

    fn unknown_card(&self) -> Verdict {
        let drivers: Vec<&str> = self.dpdk.iter().flat_map(|dpdk| &dpdk.drivers).map(String::as_str).collect();
        if self.dpdk.is_some() && drivers.is_empty() {
            let text = "the DPDK of this executable has no network driver; add that of the card (nvme/SPDK.md)";
            return (Severity::Obstacle, text.to_owned());
        }
        let advice = format!("it needs one of the drivers of this executable: [{}]", drivers.join(", "));
        (Severity::Slow, format!("Pollux does not know this card or its limits; {advice}"))
    }

    /// `start_checks.rs` reports an executable that has no DPDK at all.
    pub(super) fn missing_driver(&self, driver: &str) -> Option<String> {
        let dpdk = self.dpdk.filter(|dpdk| !dpdk.drivers.contains(driver))?;
        Some(match dpdk.is_static {
            true => format!(
                "DPDK's driver {driver} is missing from this executable; build DPDK with it, and then SPDK and Pollux \
                 again (nvme/SPDK.md)"
            ),
            false => format!("DPDK's driver {driver} is missing; install the package that has librte_net_{driver}.so"),
        })
    }

    fn missing_firmware(&self, file: &str) -> Option<String> {
        let paths = FIRMWARE_FOLDERS.map(|folder| format!("{folder}/{file}"));
        if paths.iter().any(|path| self.host.exists(path)) {
            return None;
        }
        let mut packed = paths.iter().flat_map(|path| COMPRESSIONS.map(|compression| (path, compression)));
        match packed.find(|(path, (ending, _))| self.host.exists(&format!("{path}.{ending}"))) {
            Some(_) if self.dpdk.is_some_and(|dpdk| dpdk.unpacks_firmware) => None,
            Some((path, (ending, program))) => Some(format!(
                "the card's firmware is compressed, and this DPDK cannot unpack it; run `{program} -d </{path}.{ending} \
                 >/{path}`"
            )),
            None => Some(format!(
                "the card needs /lib/firmware/{file}; install linux-firmware (on Debian: firmware-misc-nonfree)"
            )),
        }
    }

    /// For a card that stays on its driver of the kernel.
    fn kernel_obstacle(&self, address: &str, family: &CardFamily) -> Option<String> {
        let wanted = family.kernel_driver?;
        let driver = self.host.pci_link(address, "driver").unwrap_or_else(|| "none".to_owned());
        if driver != wanted {
            let advice = format!("run `modprobe {wanted}` and `driverctl unset-override {address}`");
            return Some(format!("its driver is {driver}, but this card must stay on {wanted}; {advice}"));
        }
        let advice = "run `modprobe -a ib_uverbs mlx5_ib`, and pass the file into a container";
        self.verbs_file(address).is_none().then(|| format!("it has no file in /dev/infiniband; {advice}"))
    }

    fn verbs_file(&self, address: &str) -> Option<String> {
        let name = self.host.pci_names(address, "infiniband_verbs").pop()?;
        Some(format!("dev/infiniband/{name}")).filter(|file| self.host.exists(file))
    }

    /// What this process lacks for a card that stays on its driver of the kernel.
    fn missing_rights(&self, address: &str) -> Option<String> {
        let file = self.verbs_file(address)?;
        if self.host.is_denied(&file) {
            return Some(format!("this user may not open /{file}; change its owner with a udev rule"));
        }
        let may_drive = self.host.has_capabilities(&[Capability::NetAdmin, Capability::NetRaw]);
        (!may_drive).then(|| "its driver needs CAP_NET_ADMIN and CAP_NET_RAW; give them to the node".to_owned())
    }
}

/// A card that stays on its driver of the kernel opens although the host uses it. The host would lose its network.
pub(super) fn used_by_host(host: &HostFiles, address: &str) -> Option<String> {
    host.card_family(address)?.kernel_driver?;
    let name = host.used_interface(address)?;
    Some(format!(
        "the kernel uses {name}, and a port on {address} would take its frames; remove its addresses, or give the port \
         another card or a virtual function"
    ))
}

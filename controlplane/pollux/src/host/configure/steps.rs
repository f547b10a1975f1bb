//! What the operator still has to do on the host. A step that is done already is left out.

use crate::host::cards::CardChecks;
use crate::host::configure::devices::Devices;
use crate::host::configure::placement::Placement;
use crate::host::configure::warnings::use_by_host;
use crate::host::dma::{DmaChecks, NO_IOMMU_SWITCH, VFIO, binding_command, needs_vfio};
use crate::host::files::{HUGEPAGE_COUNTS, HostFiles, parse_cpus};
use crate::host::layout::ranges;
use base::DmaAddresses;
use port::DpdkContents;

#[derive(Debug)]
pub(super) struct Step {
    pub(super) instruction: String,
    /// The commands, options or lines that the instruction speaks of.
    pub(super) lines: Vec<String>,
}

impl Step {
    /// `None` if there are no lines.
    pub(super) fn with_lines(instruction: &str, lines: Vec<String>) -> Option<Step> {
        (!lines.is_empty()).then(|| Step { instruction: instruction.to_owned(), lines })
    }

    fn plain(instruction: String) -> Step {
        Step { instruction, lines: Vec::new() }
    }
}

/// What the executable was built with.
pub(super) struct Libraries {
    pub(super) dpdk: Option<DpdkContents>,
    pub(super) has_spdk: bool,
}

pub(super) struct HostSteps<'a> {
    pub(super) dma: &'a DmaChecks<'a>,
    pub(super) devices: &'a Devices,
    pub(super) placement: &'a Placement,
}

impl HostSteps<'_> {
    /// In the order in which they work. A device can be bound only after the reboot that enables the IOMMU.
    pub(super) fn remaining(&self, libraries: &Libraries) -> Vec<Step> {
        let mut steps = self.software(libraries);
        steps.extend([self.firmware(), self.kernel_options(), self.hugepages(), self.bindings()].into_iter().flatten());
        steps
    }

    fn host(&self) -> &HostFiles {
        self.dma.host
    }

    fn software(&self, libraries: &Libraries) -> Vec<Step> {
        let mut steps = Vec::new();
        if !self.devices.drives.is_empty() && !libraries.has_spdk {
            let advice = "Install the package pollux-spdk, or build Pollux with `--features spdk`.";
            steps.push(Step::plain(format!("The drive needs SPDK, which this executable lacks. {advice}")));
        } else if libraries.dpdk.is_none() {
            let advice = "Install a Debian package of Pollux, or build it with `--features dpdk`.";
            steps.push(Step::plain(format!("The card needs DPDK, which this executable lacks. {advice}")));
        }
        let checks = CardChecks { host: self.host(), dpdk: libraries.dpdk.as_ref() };
        for address in &self.devices.cards {
            let missing = self.host().card_family(address).map(|family| checks.missing_parts(address, family));
            steps.extend(missing.into_iter().flatten().map(|text| Step::plain(format!("For {address}, {text}."))));
        }
        steps
    }

    fn lacks_iommu(&self) -> bool {
        let needs_one = self.dma.addresses == DmaAddresses::Virtual && !self.devices.on_vfio(self.host()).is_empty();
        needs_one && !self.dma.is_iommu_enabled()
    }

    fn firmware(&self) -> Option<Step> {
        let name = if self.host().is_intel() { "VT-d" } else { "AMD-Vi, or the SMMU of ARM" };
        self.lacks_iommu().then(|| {
            Step::plain(format!(
                "Make sure that the firmware enables the IOMMU ({name}). After the reboot, run this command again: only \
                 then can it see the IOMMU groups. A cloud machine without an IOMMU needs --physical-addresses."
            ))
        })
    }

    fn kernel_options(&self) -> Option<Step> {
        let host = self.host();
        let command_line = host.text("proc/cmdline").unwrap_or_default();
        // The words after `--` are for the first process, and the last of a repeated option counts.
        let words = || command_line.split_whitespace().take_while(|word| *word != "--");
        let value = |name: &str| words().filter_map(|word| word.strip_prefix(name)?.strip_prefix('=')).last();
        let mut options = Vec::new();
        if self.lacks_iommu()
            && host.is_intel()
            && !value("intel_iommu").is_some_and(|on| on.split(',').any(|it| it == "on"))
        {
            options.push("intel_iommu=on".to_owned());
        }
        const NO_IOMMU: &str = "vfio.enable_unsafe_noiommu_mode";
        let is_allowed = host.text(NO_IOMMU_SWITCH).as_deref() == Some("Y") || value(NO_IOMMU) == Some("1");
        if self.dma.addresses == DmaAddresses::Physical && !is_allowed {
            options.push(format!("{NO_IOMMU}=1"));
        }
        let isolated = &self.placement.isolated;
        for name in ["isolcpus", "nohz_full", "rcu_nocbs"] {
            let present: Vec<usize> =
                parse_cpus(value(name).unwrap_or_default()).into_iter().map(usize::from).collect();
            if !isolated.iter().all(|cpu| present.contains(cpu)) {
                options.push(format!("{name}={}", ranges(isolated.clone())));
            }
        }
        let is_slow = |cpu: &usize| host.governor(*cpu).is_some_and(|governor| governor != "performance");
        if self.placement.cores.iter().any(is_slow) && value("cpufreq.default_governor") != Some("performance") {
            options.push("cpufreq.default_governor=performance".to_owned());
        }
        let instruction =
            "Put these options on the kernel's command line, in place of any with the same names, and reboot:";
        Step::with_lines(instruction, Vec::from_iter((!options.is_empty()).then(|| options.join(" "))))
    }

    fn hugepages(&self) -> Option<Step> {
        let host = self.host();
        let mut lines = Vec::new();
        for (node, needed) in &self.placement.hugepages {
            // A kernel without NUMA has only the pool of the host.
            let of_node = Some(format!("sys/devices/system/node/node{node}")).filter(|folder| host.exists(folder));
            let folder = of_node.unwrap_or_else(|| "sys/kernel/mm".to_owned());
            let free = host.hugepages(&folder, "free_hugepages");
            if free < *needed {
                let total = host.hugepages(&folder, "nr_hugepages") + needed - free;
                let entry = format!("w /{folder}/{HUGEPAGE_COUNTS}/nr_hugepages - - - - {total}");
                let file = format!("/etc/tmpfiles.d/pollux-hugepages-{node}.conf");
                lines.push(format!("echo '{entry}' >{file}"));
                lines.push(format!("systemd-tmpfiles --create {file}"));
            }
        }
        Step::with_lines("Unless the node runs already, reserve its hugepages, now and at each boot:", lines)
    }

    fn bindings(&self) -> Option<Step> {
        let host = self.host();
        let is_bound = |address: &str| host.pci_link(address, "driver").as_deref() == Some(VFIO);
        let unbound =
            self.devices.all().filter(|(address, kind)| needs_vfio(host, address, *kind) && !is_bound(address));
        // An operator who pastes these lines must not take the host's own disk or network away.
        let line = |(address, kind)| match use_by_host(host, address, kind) {
            Some(_) => format!("# only when the host no longer uses it: {}", binding_command(address)),
            None => binding_command(address),
        };
        Step::with_lines("Take the devices from the kernel, now and at each boot:", unbound.map(line).collect())
    }
}

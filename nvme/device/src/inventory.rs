//! What Linux tells about the NVMe devices of this host in /sys. Other systems seem to have none.

use base::{ColdSort, DeviceName, DmaAddresses};
use rustix::fs::Access;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The PCI class of NVMe controllers.
const NVME_CLASS: &str = "0x010802";
/// The only driver through which Pollux uses a PCI device. It stops the DMA of a process that has ended.
const VFIO: &str = "vfio-pci";
/// The name of the groups that vfio invents for devices without an IOMMU.
const WITHOUT_IOMMU: &str = "vfio-noiommu";
/// With a lower limit of locked memory, not even a tool can use a controller.
const LOCKED_BYTES_MIN: u64 = 12 << 20;

/// Linux gives the devices behind Intel's Volume Management Device the PCI domains that need more than 16 bits.
pub fn vmd_obstacle(address: &str) -> Option<&'static str> {
    let domain = u32::from_str_radix(address.split(':').next()?, 16).ok()?;
    (domain > u32::from(u16::MAX)).then_some(
        "it is behind Intel VMD, where vfio cannot open it; switch VMD off in the firmware, which changes its address, \
         or use it through the kernel with data.device",
    )
}

/// An NVMe controller on a PCI bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PciController {
    folder: PathBuf,
}

impl PciController {
    /// All controllers. `sys` is where sysfs is mounted.
    pub fn all(sys: &Path) -> Vec<PciController> {
        let is_nvme = |folder: &PathBuf| attribute(folder, "class").as_deref() == Some(NVME_CLASS);
        entries(&sys.join("bus/pci/devices")).filter(is_nvme).map(|folder| PciController { folder }).collect()
    }

    pub fn address(&self) -> String {
        last_part(&self.folder)
    }

    pub fn driver(&self) -> Option<String> {
        Some(last_part(&fs::read_link(self.folder.join("driver")).ok()?))
    }

    /// Returns why SPDK cannot use the controller now, and what to do.
    pub fn obstacle(&self, addresses: DmaAddresses) -> Option<String> {
        if let Some(text) = vmd_obstacle(&self.address()) {
            return Some(text.to_owned());
        }
        let group = self.folder.join("iommu_group");
        let has_iommu = group.exists() && attribute(&group, "name").as_deref() != Some(WITHOUT_IOMMU);
        match (has_iommu, addresses) {
            (false, DmaAddresses::Virtual) => Some(
                "it has no IOMMU; enable one in the firmware and on the kernel's command line. If the host has none, set \
                 physical_addresses, or add iova:pa to the transport id for a tool \
                 (controlplane/pollux/docs/bare-metal.md#without-an-iommu)"
                    .to_owned(),
            ),
            (true, DmaAddresses::Physical) => {
                Some("it has an IOMMU; remove physical_addresses, or give a tool the transport id without iova:pa".to_owned())
            }
            _ if self.driver().as_deref() != Some(VFIO) => {
                Some(format!("its driver is not {VFIO}; run `driverctl set-override {} {VFIO}`", self.address()))
            }
            _ => self.missing_permission(has_iommu),
        }
    }

    /// DPDK would print these reasons at each attempt, and SPDK would report only that it has found no controller.
    fn missing_permission(&self, has_iommu: bool) -> Option<String> {
        let number = last_part(&fs::read_link(self.folder.join("iommu_group")).ok()?);
        let group = format!("/dev/vfio/{}{number}", if has_iommu { "" } else { "noiommu-" });
        let lock = format!("/var/tmp/spdk_pci_lock_{}", self.address());
        let is_denied = |path: &str| rustix::fs::access(path, Access::READ_OK | Access::WRITE_OK) == Err(Errno::ACCESS);
        let is_limited = getrlimit(Resource::Memlock).current.is_some_and(|bytes| bytes < LOCKED_BYTES_MIN);
        if is_denied(&group) {
            Some(format!("this user may not open {group}; change its owner with a udev rule"))
        } else if is_denied(&lock) {
            Some(format!("{lock} belongs to another user; delete it if that user's process has ended"))
        } else if has_iommu && is_limited && !may_lock_any_memory() {
            Some("the limit of locked memory is too low; raise `ulimit -l` or LimitMEMLOCK, and start again".to_owned())
        } else {
            None
        }
    }

    /// The block devices that the kernel's driver has made of the namespaces.
    pub fn block_devices(&self) -> Vec<PathBuf> {
        let names = entries(&self.folder.join("nvme")).flat_map(|folder| entries(&folder)).map(|path| last_part(&path));
        // With multipath, nvme0c1n2 is a hidden path to nvme0n2.
        let device = |name: String| {
            let (controller, namespace) = name.strip_prefix("nvme")?.split_once('n')?;
            Some(format!("/dev/nvme{}n{namespace}", controller.split('c').next()?).into())
        };
        names.filter_map(device).collect()
    }
}

/// Returns the serial number of a block device, or of the disk that a partition is on.
pub(crate) fn serial_of(path: &Path) -> Option<String> {
    let number = fs::metadata(path).ok().filter(|found| found.file_type().is_block_device())?.rdev();
    serial_of_number(number)
}

/// Returns what tells a file from its copies: its inode, its time of birth, and the serial number of the device beneath
/// it. A volume that was made from a snapshot differs only in the last. `None` for a block device.
pub(crate) fn identity_of_file(file: &fs::File) -> Option<String> {
    let found = file.metadata().ok().filter(fs::Metadata::is_file)?;
    let born = found.created().ok().and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok()).unwrap_or_default();
    Some(format!("{}/{}/{}", found.ino(), born.as_nanos(), serial_of_number(found.dev()).unwrap_or_default()))
}

fn serial_of_number(number: u64) -> Option<String> {
    let own = block_folder(Path::new("/sys"), number);
    let disk = if own.join("partition").exists() { own.join("..") } else { own };
    ["device/serial", "serial", "device/wwid", "dm/uuid"].iter().find_map(|name| attribute(&disk, name))
}

/// Returns the NUMA node of a drive on PCIe, of a block device, or of the device that a file is on. There is none over
/// TCP, for a virtual device such as a RAID, and on a host without NUMA.
pub fn numa_node(device: &DeviceName) -> Option<usize> {
    numa_node_in(Path::new("/sys"), device)
}

fn numa_node_in(sys: &Path, device: &DeviceName) -> Option<usize> {
    let folder = match device {
        DeviceName::Nvme(transport) => sys.join("bus/pci/devices").join(transport.pci_address()?),
        DeviceName::Path(path) => {
            // The file of a new drive does not exist yet.
            let found = path.ancestors().find_map(|path| fs::metadata(path).ok())?;
            block_folder(sys, if found.file_type().is_block_device() { found.rdev() } else { found.dev() })
        }
    };
    let folder = folder.canonicalize().ok()?;
    // With multipath, a namespace lies in its subsystem, which has a link to each controller.
    let subsystem = folder.ancestors().find(|folder| last_part(folder).starts_with("nvme-subsys"));
    let mut candidates = subsystem.into_iter().flat_map(entries).chain(folder.ancestors().map(Path::to_owned));
    // Linux writes -1 if it knows no node.
    candidates.find_map(|folder| attribute(&folder, "numa_node"))?.parse().ok()
}

fn block_folder(sys: &Path, number: u64) -> PathBuf {
    let number = number as rustix::fs::Dev;
    sys.join(format!("dev/block/{}:{}", rustix::fs::major(number), rustix::fs::minor(number)))
}

fn may_lock_any_memory() -> bool {
    const CAP_IPC_LOCK: u64 = 1 << 14;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bits = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    bits.is_none_or(|bits| bits & CAP_IPC_LOCK != 0)
}

fn attribute(folder: &Path, name: &str) -> Option<String> {
    Some(fs::read_to_string(folder.join(name)).ok()?.trim().to_owned()).filter(|text| !text.is_empty())
}

fn entries(folder: &Path) -> std::vec::IntoIter<PathBuf> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.cold_sort();
    paths.into_iter()
}

fn last_part(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use DmaAddresses::{Physical, Virtual};

    #[test]
    fn a_drive_has_the_numa_node_of_its_controller() {
        let folder = tempfile::tempdir().unwrap();
        let sys = folder.path();
        let link = |from: PathBuf, to: &str| {
            fs::create_dir_all(sys.join(to)).unwrap();
            fs::create_dir_all(from.parent().unwrap()).unwrap();
            let _ = fs::remove_file(&from);
            std::os::unix::fs::symlink(sys.join(to), from).unwrap();
        };
        let node_of = |name: &str| numa_node_in(sys, &name.parse().unwrap());
        for (address, node) in [("0000:01:00.0", 1), ("0000:02:00.0", -1)] {
            link(sys.join("bus/pci/devices").join(address), &format!("devices/{address}"));
            fs::write(sys.join("devices").join(address).join("numa_node"), format!("{node}\n")).unwrap();
        }
        assert_eq!(node_of("trtype:PCIe traddr:01:00.0 ns:1"), Some(1));
        assert_eq!(node_of("trtype:PCIe traddr:02:00.0 ns:1"), None);
        assert_eq!(node_of("trtype:TCP traddr:192.0.2.1 subnqn:nqn.a ns:1"), None);
        link(sys.join("devices/virtual/nvme-subsys0/nvme0"), "devices/0000:01:00.0");
        for (device, node) in [
            ("devices/0000:01:00.0/nvme/nvme0/nvme0n1/nvme0n1p2", Some(1)),
            ("devices/virtual/nvme-subsys0/nvme0n1", Some(1)),
            ("devices/virtual/block/md0", None),
        ] {
            link(block_folder(sys, sys.metadata().unwrap().dev()), device);
            assert_eq!(node_of(&format!("{}/new/namespace", sys.display())), node, "{device}");
        }
    }

    #[test]
    fn controllers_are_listed_with_their_drivers_and_block_devices() {
        let folder = tempfile::tempdir().unwrap();
        let sys = folder.path().join("sys");
        for (address, class, driver, inside) in [
            ("0000:01:00.0", NVME_CLASS, "nvme", &["iommu_group", "nvme/nvme1/nvme0c1n2", "nvme/nvme1/ng1n2"][..]),
            ("0000:02:00.0", NVME_CLASS, VFIO, &["iommu_group"]),
            ("0000:03:00.0", NVME_CLASS, "uio_pci_generic", &["uio"]),
            ("0000:04:00.0", "0x020000", VFIO, &["iommu_group"]),
        ] {
            let folder = sys.join("bus/pci/devices").join(address);
            inside.iter().for_each(|name| fs::create_dir_all(folder.join(name)).unwrap());
            fs::write(folder.join("class"), format!("{class}\n")).unwrap();
            std::os::unix::fs::symlink(format!("../../drivers/{driver}"), folder.join("driver")).unwrap();
        }
        let [kernel, vfio, uio] = &PciController::all(&sys)[..] else { panic!("three devices are NVMe") };
        assert_eq!(kernel.block_devices(), [Path::new("/dev/nvme0n2")]);
        assert!(kernel.obstacle(Virtual).unwrap().contains("set-override 0000:01:00.0 vfio-pci"));
        assert!(vfio.obstacle(Virtual).is_none() && uio.obstacle(Virtual).unwrap().contains("no IOMMU"));
        assert!(vfio.obstacle(Physical).unwrap().contains("remove physical_addresses"));
        assert!(uio.obstacle(Physical).unwrap().contains("not vfio-pci"));
        fs::write(vfio.folder.join("iommu_group/name"), "vfio-noiommu\n").unwrap();
        assert!(vfio.obstacle(Virtual).unwrap().contains("set physical_addresses"));
        assert_eq!(vfio.obstacle(Physical), None);
        fs::remove_dir_all(sys).unwrap();
    }
}

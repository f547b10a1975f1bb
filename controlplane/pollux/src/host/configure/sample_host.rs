//! Written trees of /sys, /proc and /etc, with the links that Linux has there.

use crate::host::configure::steps::Step;
use crate::host::files::{HUGEPAGE_COUNTS, HostFiles};
use harness::scratch_folder;
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The PCI ids of cards.
pub const E810: [&str; 2] = ["0x8086", "0x1592"];
pub const CONNECT_X: [&str; 2] = ["0x15b3", "0x101d"];
const PACKAGED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../hw-configs/packages");

pub struct SampleHost {
    root: TempDir,
}

impl SampleHost {
    /// A host of Intel with an IOMMU and without devices. The second threads of the physical cores come last.
    pub fn new(nodes: usize, cores_a_node: usize, threads: usize, gibibytes_a_node: u64) -> SampleHost {
        let host = SampleHost { root: scratch_folder("configure").unwrap() };
        let cores = nodes * cores_a_node;
        let list =
            |cpus: &mut dyn Iterator<Item = usize>| cpus.map(|cpu| cpu.to_string()).collect::<Vec<_>>().join(",");
        for cpu in 0..cores * threads {
            let folder = format!("sys/devices/system/cpu/cpu{cpu}");
            let node = cpu % cores / cores_a_node;
            host.link(&format!("{folder}/node{node}"), &format!("sys/devices/system/node/node{node}"));
            let siblings = list(&mut (0..threads).map(|thread| cpu % cores + thread * cores));
            host.write(&format!("{folder}/topology/thread_siblings_list"), &siblings);
        }
        for node in 0..nodes {
            let folder = format!("sys/devices/system/node/node{node}");
            let cpus = list(&mut (0..cores * threads).filter(|cpu| cpu % cores / cores_a_node == node));
            host.write(&format!("{folder}/cpulist"), &cpus);
            let memory =
                format!("Node {node} MemTotal:       {} kB\nNode {node} MemFree: 1 kB", gibibytes_a_node << 20);
            host.write(&format!("{folder}/meminfo"), &memory);
        }
        host.write("sys/devices/system/cpu/online", &format!("0-{}", cores * threads - 1));
        host.write("sys/class/iommu/dmar0", "");
        host.write("proc/cpuinfo", "vendor_id\t: GenuineIntel");
        host.write("proc/cmdline", "BOOT_IMAGE=/boot/vmlinuz ro quiet");
        host.write("lib/firmware/intel/ice/ddp/ice.pkg", "");
        host
    }

    /// The server of `hw-configs/bare-metal`: two sockets of 16 cores. The first has the host's own card and drive.
    pub fn server(address_of_kernel: &str) -> SampleHost {
        let host = SampleHost::new(2, 16, 2, 128);
        host.add_card("0000:18:00.0", ["0x8086", "0x1572"], "i40e", "eno1", 0);
        host.add_drive("0000:5e:00.0", "nvme0", 0);
        host.add_partition("nvme0n1", "nvme0n1p2", "259:2");
        host.add_card("0000:af:00.0", E810, "ice", "ens1f0", 1);
        host.add_card("0000:af:00.1", E810, "ice", "ens1f1", 1);
        host.add_drive("0000:d8:00.0", "nvme1", 1);
        host.write("proc/self/mountinfo", "29 1 259:2 / / rw,relatime shared:1 - ext4 /dev/root rw");
        host.write("proc/net/dev", "    lo: 0 0\n  eno1: 0 0\nens1f0: 0 0\nens1f1: 0 0");
        host.write("proc/net/route", "Iface\tDestination\neno1\t00000000");
        host.write("proc/net/fib_trie", &format!("|-- {address_of_kernel}\n /32 host LOCAL"));
        host
    }

    pub fn files(&self) -> HostFiles {
        HostFiles::new(self.root.path())
    }

    /// Creates the folder of the path.
    fn place(&self, path: &str) -> PathBuf {
        let path = self.root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    pub fn write(&self, path: &str, text: &str) {
        fs::write(self.place(path), format!("{text}\n")).unwrap();
    }

    /// An absolute target is not in the tree.
    pub fn link(&self, path: &str, target: &str) {
        self.remove(path);
        std::os::unix::fs::symlink(self.root.path().join(target), self.place(path)).unwrap();
    }

    pub fn remove(&self, path: &str) {
        let path = self.root.path().join(path);
        assert!(fs::remove_file(&path).is_ok() || fs::remove_dir_all(&path).is_ok() || !path.exists());
    }

    /// The device gets an IOMMU group of its own, if the host has an IOMMU. `node` is -1 without NUMA.
    pub fn add_device(&self, address: &str, class: &str, driver: &str, node: i32) {
        self.write(&format!("{}/class", device(address)), class);
        self.write(&format!("{}/numa_node", device(address)), &node.to_string());
        self.bind(address, driver);
        if self.files().exists("sys/class/iommu/dmar0") {
            self.join_group(address, self.files().names("sys/kernel/iommu_groups").len());
        }
    }

    pub fn join_group(&self, address: &str, group: usize) {
        self.link(&format!("sys/kernel/iommu_groups/{group}/devices/{address}"), &device(address));
        self.link(&format!("{}/iommu_group", device(address)), &format!("sys/kernel/iommu_groups/{group}"));
    }

    pub fn add_card(&self, address: &str, [vendor, id]: [&str; 2], driver: &str, interface: &str, node: i32) {
        self.add_device(address, "0x020000", driver, node);
        self.write(&format!("{}/vendor", device(address)), vendor);
        self.write(&format!("{}/device", device(address)), id);
        let between = if driver == "virtio-pci" { "/virtio0" } else { "" };
        self.write(&format!("{}{between}/net/{interface}/mtu", device(address)), "1500");
    }

    /// The drive has the namespace 1.
    pub fn add_drive(&self, address: &str, controller: &str, node: i32) {
        self.add_device(address, "0x010802", "nvme", node);
        self.add_namespace(address, controller, &format!("{controller}n1"), 1);
    }

    pub fn add_namespace(&self, address: &str, controller: &str, name: &str, id: u32) {
        let folder = format!("{}/nvme/{controller}/{name}", device(address));
        self.write(&format!("{folder}/nsid"), &id.to_string());
        self.write(&format!("{folder}/dev"), &format!("259:{}", 10 + self.files().names("sys/class/block").len()));
        self.link(&format!("sys/class/block/{name}"), &folder);
        self.write(&format!("dev/{name}"), "");
    }

    pub fn add_partition(&self, disk: &str, name: &str, number: &str) {
        let folder = format!("sys/class/block/{disk}/{name}");
        self.write(&format!("{folder}/partition"), "1");
        self.write(&format!("{folder}/dev"), number);
        self.link(&format!("sys/class/block/{name}"), &folder);
    }

    /// The names that the old driver has given the device disappear.
    pub fn bind(&self, address: &str, driver: &str) {
        self.link(&format!("{}/driver", device(address)), &format!("sys/bus/pci/drivers/{driver}"));
        for folder in ["net", "nvme", "virtio0"] {
            self.remove(&format!("{}/{folder}", device(address)));
        }
    }

    /// Does what the lines of these steps say, as the host would.
    pub fn follow(&self, steps: &[Step]) {
        for line in steps.iter().flat_map(|step| &step.lines) {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["driverctl", "set-override", address, driver] => self.bind(address, driver),
                ["echo", "'w", file, "-", "-", "-", "-", count, _] => self.reserve(file, count.trim_end_matches('\'')),
                ["install", "-D", "-m", "644", "-t", folder, file] => {
                    let source = Path::new(PACKAGED).join(file.strip_prefix("/usr/share/pollux/").unwrap());
                    let target = format!("{}/{}", &folder[1..], source.file_name().unwrap().display());
                    fs::copy(source, self.place(&target)).unwrap();
                }
                ["systemd-tmpfiles" | "systemctl" | "udevadm" | "#", ..] => {}
                _ if line.starts_with(|first: char| first.is_ascii_lowercase()) => self.reboot_with(line),
                _ => self.append("etc/systemd/system/pollux.service.d/override.conf", "\n", line),
            }
        }
    }

    fn append(&self, path: &str, separator: &str, text: &str) {
        self.write(path, &format!("{}{separator}{text}", self.files().text(path).unwrap_or_default()));
    }

    fn reboot_with(&self, options: &str) {
        self.append("proc/cmdline", " ", options);
        let Some(cpus) = options.split(' ').find_map(|option| option.strip_prefix("isolcpus=")) else { return };
        self.write("sys/devices/system/cpu/isolated", cpus);
        let files = self.files();
        let is_shared = |cpu: &usize| !files.isolated_cpus().contains(&u16::try_from(*cpu).unwrap());
        let allowed: Vec<String> =
            files.online_cpus().into_iter().filter(is_shared).map(|cpu| cpu.to_string()).collect();
        self.write("proc/self/status", &format!("Cpus_allowed_list:\t{}", allowed.join(",")));
    }

    /// `file` is `nr_hugepages` of a NUMA node or of the host.
    fn reserve(&self, file: &str, count: &str) {
        let folder = file[1..].strip_suffix(&format!("/{HUGEPAGE_COUNTS}/nr_hugepages")).unwrap();
        let more = count.parse::<u64>().unwrap() - self.files().hugepages(folder, "nr_hugepages");
        for folder in base::SortedSet::from([folder, "sys/kernel/mm"]) {
            for name in ["nr_hugepages", "free_hugepages"] {
                let count = self.files().hugepages(folder, name) + more;
                self.write(&format!("{folder}/{HUGEPAGE_COUNTS}/{name}"), &count.to_string());
            }
        }
    }
}

pub fn device(address: &str) -> String {
    format!("sys/bus/pci/devices/{address}")
}

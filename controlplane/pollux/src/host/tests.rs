//! The checks of `pollux doctor` against written trees of /sys, /proc, /dev and /lib.

use crate::host::checks::{check_host, device_obstacles, start_refusal};
use crate::host::files::HostFiles;
use harness::scratch_folder;
use port::DpdkContents;
use settings::NodeConfig;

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
    ("CARD/vendor", "0x1af4"),
    ("CARD/device", "0x1041"),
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

const DRIVERS: [&str; 12] =
    ["af_packet", "af_xdp", "bnxt", "e1000", "ena", "gve", "i40e", "iavf", "ice", "ixgbe", "mlx5", "virtio"];

type Files<'a> = [(&'a str, &'a str)];

const FIRMWARE: &str = "lib/firmware/intel/ice/ddp/ice.pkg";
const E810: &Files = &[("CARD/vendor", "0x8086"), ("CARD/device", "0x1592"), (FIRMWARE, "")];
const CONNECT_X: &Files = &[
    ("CARD/vendor", "0x15b3"),
    ("CARD/device", "0x101d"),
    ("CARD/driver", ">../../drivers/mlx5_core"),
    ("CARD/infiniband_verbs/uverbs2/dev", "231:194"),
    ("CARD/net/ens1f0/mtu", "1500"),
    ("dev/infiniband/uverbs2", ""),
];
const SWITCH: &str = "sys/module/vfio/parameters/enable_unsafe_noiommu_mode";
/// The card is on vfio-pci all the same.
const WITHOUT_IOMMU: &Files =
    &[("sys/class/iommu/dmar0", "-"), ("sys/kernel/iommu_groups/7/name", "vfio-noiommu"), (SWITCH, "Y")];
const PHYSICAL: [&str; 1] = ["physical_addresses=true"];

fn dpdk() -> DpdkContents {
    DpdkContents { drivers: DRIVERS.map(str::to_owned).into(), is_static: true, unpacks_firmware: false }
}

/// Runs `check` on a ready host with these changes. The last entry for a path counts.
fn on_host<T>(files: &Files, check: impl FnOnce(&HostFiles) -> T) -> T {
    let root = scratch_folder("host").unwrap();
    let files: base::SortedMap<&str, &str> = READY.iter().chain(files).copied().collect();
    for (path, text) in files.into_iter().filter(|(_, text)| *text != "-") {
        let path = root.path().join(path.replace("CARD", CARD));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        match text.strip_prefix('>') {
            Some(target) => std::os::unix::fs::symlink(target, path).unwrap(),
            None => std::fs::write(path, format!("{text}\n")).unwrap(),
        }
    }
    check(&HostFiles::new(root.path()))
}

fn config(settings: &[&str]) -> NodeConfig {
    let kept = SETTINGS.iter().filter(|old| settings.iter().all(|new| new.split('=').next() != old.split('=').next()));
    NodeConfig::laptop(&kept.chain(settings).map(|text| (*text).to_owned()).collect::<Vec<_>>()).unwrap()
}

/// The findings that are not fine.
fn complaints_with(files: &Files, config: &NodeConfig, dpdk: &DpdkContents) -> Vec<String> {
    let findings = on_host(files, |host| check_host(host, config, Some(dpdk)));
    findings.iter().map(ToString::to_string).filter(|line| !line.starts_with("ok")).collect()
}

fn complaints(files: &Files, settings: &[&str]) -> Vec<String> {
    complaints_with(files, &config(settings), &dpdk())
}

#[track_caller]
fn assert_one_problem(found: &[String], part: &str) {
    assert!(matches!(found, [one] if one.starts_with("PROBLEM") && one.contains(part)), "{part}: {found:?}");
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
        assert!(matches!(&found[..], [one] if one.starts_with(start) && one.contains(remedy)), "{file:?}: {found:?}");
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
fn the_second_device_of_a_bond_is_checked_like_the_first() {
    let bonded = ["port.a.bond=active-backup", "port.a.second_device=0000:3b:00.1"];
    let second = |name| format!("sys/bus/pci/devices/0000:3b:00.1/{name}");
    let paths = ["vendor", "device", "numa_node"].map(second);
    let files = [(&paths[0][..], "0x8086"), (&paths[1][..], "0x1592"), (&paths[2][..], "0"), (PAGES, "0")];
    let found = complaints(&files, &bonded).join("\n");
    // With one card, the node needs 368 pages. Each of its two cores has 14 MiB of buffers for the second card.
    let pages = format!("needs about {};", 368 + 14);
    for part in [
        "vfio binding of 0000:3b:00.1",
        "0000:3b:00.1: the card needs /lib/firmware",
        "placement of 0000:3b:00.1",
        &pages,
    ] {
        assert!(found.contains(part), "{part}: {found}");
    }
    let interfaces = [bonded[0], "port.a.device=af_packet:veth0", "port.a.second_device=af_packet:eth0"];
    assert_one_problem(&complaints(&[], &interfaces), "ip address flush dev eth0");
}

#[test]
fn the_drive_and_unnamed_cpus_are_checked_too() {
    let found = complaints(&[], &["device=trtype:PCIe traddr:0000:01:00.0 ns:1", "cores=2"]).join("\n");
    for part in ["vfio binding of 0000:01:00.0", "[0, 1, 2, 3] are on another one", "list them in cores"] {
        assert!(found.contains(part), "{found}");
    }
}

#[test]
fn each_card_passes_until_its_driver_is_missing() {
    let ids = |vendor, device| vec![("CARD/vendor", vendor), ("CARD/device", device)];
    for (driver, files) in [
        ("bnxt", ids("0x14e4", "0x1750")),
        ("mlx5", CONNECT_X.to_vec()),
        ("ice", E810.to_vec()),
        ("i40e", ids("0x8086", "0x1572")),
        ("iavf", ids("0x8086", "0x1889")),
        ("ixgbe", ids("0x8086", "0x10fb")),
        ("e1000", ids("0x8086", "0x10d3")),
        ("ena", ids("0x1d0f", "0xec20")),
        ("gve", ids("0x1ae0", "0x0042")),
        ("virtio", ids("0x1af4", "0x1000")),
    ] {
        let found = complaints(&files, &[]);
        assert_eq!(found.len(), usize::from(driver == "ena"), "{found:?}");
        assert!(found.iter().all(|line| line.starts_with("advice") && line.contains("write combining")));
        for (is_static, remedy) in [(true, " from this executable; build DPDK"), (false, "; install")] {
            let mut dpdk = DpdkContents { is_static, ..dpdk() };
            dpdk.drivers.remove(driver);
            let at_start = on_host(&files, |host| device_obstacles(host, &config(&[]), Some(&dpdk)));
            let at_start: Vec<String> = at_start.iter().map(ToString::to_string).collect();
            assert_one_problem(&at_start, &format!("driver {driver} is missing{remedy}"));
            assert!(complaints_with(&files, &config(&[]), &dpdk).contains(&at_start[0]));
        }
    }
}

#[test]
fn a_failed_start_asks_for_hugepages_only_if_none_is_free() {
    let count = |free| on_host(&[(PAGES, free)], |host| device_obstacles(host, &config(&[]), Some(&dpdk())).len());
    assert_eq!((count("0"), count("300")), (1, 0));
}

#[test]
fn the_dpdk_that_spdk_bundles_serves_no_port() {
    let bundled = DpdkContents { drivers: [].into(), ..dpdk() };
    let unknown = [("CARD/vendor", "0x1924")];
    assert_one_problem(&complaints_with(&unknown, &config(&[]), &bundled), "no network driver");
    assert_one_problem(&complaints_with(&[], &config(&["port.a.device=af_xdp:veth0"]), &bundled), "af_xdp is missing");
    assert!(
        matches!(&complaints(&unknown, &[])[..], [one] if one.starts_with("advice") && one.contains("bnxt, e1000"))
    );
}

#[test]
fn the_installed_drivers_are_found() {
    let has_driver = DpdkContents::of_executable().map(|dpdk| dpdk.is_static || dpdk.drivers.contains("af_packet"));
    assert_eq!(has_driver, cfg!(feature = "dpdk").then_some(true));
}

#[test]
fn an_unsupported_card_is_named_and_left_on_its_driver() {
    for (vendor, device, title) in [("0x1414", "0x00ba", "MANA"), ("0x15b3", "0x1007", "ConnectX-3")] {
        let files = [("CARD/vendor", vendor), ("CARD/device", device), ("CARD/driver", ">../kernel")];
        assert_one_problem(&complaints(&files, &[]), &format!("{title} is not supported"));
    }
}

#[test]
fn mellanox_keeps_its_kernel_driver_and_needs_no_iommu() {
    let with = |files: &Files| complaints(&[CONNECT_X, files].concat(), &[]);
    assert_eq!(with(&[("sys/class/iommu/dmar0", "-"), ("CARD/iommu_group", "-")]), [""; 0]);
    assert_eq!(with(&[("proc/self/status", "CapEff:\t0000000000003000")]), [""; 0]);
    for (file, remedy) in [
        (("CARD/driver", ">../vfio-pci"), "driverctl unset-override 0000:3b:00.0"),
        (("CARD/infiniband_verbs/uverbs2/dev", "-"), "ib_uverbs"),
        (("dev/infiniband/uverbs2", "-"), "container"),
        (("proc/self/status", "CapEff:\t0000000000002000"), "CAP_NET_ADMIN"),
    ] {
        assert_one_problem(&with(&[file]), remedy);
    }
}

#[test]
fn a_mellanox_card_that_the_host_uses_is_refused() {
    let refusal = |file| on_host(&[CONNECT_X, &[file]].concat(), |host| start_refusal(host, &config(&[])));
    assert_eq!(refusal(("proc/net/if_inet6", "fe800000000000000000000000000009 02 40 20 80 ens1f0")), None);
    for file in [
        ("proc/net/route", "ens1f0 00000000"),
        ("proc/net/if_inet6", "fd000000000000000000000000000009 02 40 00 80 ens1f0"),
        ("CARD/net/ens1f0/upper_bond0", ">../bond0"),
    ] {
        assert_one_problem(&complaints(&[CONNECT_X, &[file]].concat(), &[]), &refusal(file).unwrap());
    }
}

#[test]
fn an_e810_needs_a_firmware_file_that_dpdk_can_read() {
    let instead = |file| [E810, &[(FIRMWARE, "-"), file]].concat();
    assert_eq!(complaints(&instead(("lib/firmware/updates/intel/ice/ddp/ice.pkg", "")), &[]), [""; 0]);
    assert_one_problem(&complaints(&instead((FIRMWARE, "-")), &[]), "install linux-firmware");
    assert_one_problem(&complaints(&instead((FIRMWARE, ">ice-1.3.30.0.pkg")), &[]), "install linux-firmware");
    let packed = instead(("lib/firmware/intel/ice/ddp/ice.pkg.zst", ""));
    assert_one_problem(&complaints(&packed, &[]), &format!("zstd -d </{FIRMWARE}.zst >/{FIRMWARE}"));
    assert_eq!(complaints_with(&packed, &config(&[]), &DpdkContents { unpacks_firmware: true, ..dpdk() }), [""; 0]);
}

#[test]
fn a_host_without_an_iommu_needs_the_setting() {
    let unset = complaints(WITHOUT_IOMMU, &[]);
    assert!(unset.len() == 2 && unset.iter().all(|line| line.contains("set physical_addresses")), "{unset:?}");
    let with = |files: &Files| complaints(&[WITHOUT_IOMMU, files].concat(), &PHYSICAL);
    assert_eq!(with(&[]), [""; 0]);
    assert_one_problem(&with(&[(SWITCH, "N")]), SWITCH);
    assert_one_problem(&with(&[(SWITCH, "-"), ("sys/module/vfio/refcnt", "1")]), "CONFIG_VFIO_NOIOMMU");
    assert_one_problem(&with(&[("proc/self/status", "CapEff:\t0000000000200000")]), "CAP_SYS_RAWIO");
    assert_one_problem(&with(&[("CARD/driver", ">../virtio-pci"), ("CARD/iommu_group", "-")]), "set-override");
}

#[test]
fn a_host_with_an_iommu_refuses_the_setting() {
    let refusal = |files, settings| on_host(files, |host| start_refusal(host, &config(settings)));
    assert_one_problem(&complaints(&[], &PHYSICAL), &refusal(&[], &PHYSICAL).unwrap());
    assert_eq!((refusal(WITHOUT_IOMMU, &PHYSICAL), refusal(&[], &[])), (None, None));
}

/// The figures of controlplane/pollux/docs/bare-metal.md#hugepages.
#[test]
fn a_card_and_a_drive_share_their_hugepages() {
    let drive = "device=trtype:PCIe traddr:0000:01:00.0 ns:1";
    for (card, settings, pool) in [
        (&[][..], &[][..], 10),
        (&[], &[drive], 10),
        (E810, &[drive], 14),
        (E810, &["port.a.mtu=9000"], 38),
        (&[], &["port.a.large_receive_offload=true"], 25),
    ] {
        let mut settings = settings.to_vec();
        settings.extend(["receive_budget=64MiB", "copy_out_window=64MiB", "tail_cache=96MiB", "read_cache=64MiB"]);
        let found = complaints(&[card, &[(PAGES, "0")]].concat(), &settings);
        assert!(found[0].contains(&format!("needs about {};", (352 + 64 + 2 * (238 + pool)) / 2)), "{found:?}");
    }
}

#[test]
fn a_large_host_gets_a_layout_and_budgets_that_fit_into_its_hugepages() {
    let line = |files: &Files, subject: &str| {
        let files = [&[("sys/devices/system/cpu/online", "0-55"), (PAGES, "20000")], files].concat();
        let findings = on_host(&files, |host| check_host(host, &config(&["cores=auto"]), Some(&dpdk())));
        findings.iter().map(ToString::to_string).find(|line| line.contains(subject)).unwrap()
    };
    let layout = line(&[], "layout");
    assert!(layout.contains("49 data cores on the CPUs 7-55 of NUMA node 0") && layout.ends_with("0-6"), "{layout}");
    let (grown, ungrown) = (line(&[], "tail_cache"), line(&[(PAGES, "0")], "tail_cache"));
    assert_ne!(grown, ungrown);
    let limited = [("proc/self/cgroup", "0::/pod/node"), ("sys/fs/cgroup/pod/hugetlb.2MB.max", "1073741824")];
    assert_eq!(line(&limited, "tail_cache"), ungrown);
    let beside_others = ("proc/self/status", "Name:\tpollux\nCpus_allowed_list:\t0-27\nMems_allowed_list:\t0");
    assert_eq!(line(&[beside_others], "tail_cache"), ungrown, "the other pages may be those of another node");
    let advises_drive = |cores: &str| {
        let config = NodeConfig::read("file.toml", "", &[cores.to_owned()]).unwrap();
        on_host(&[], |host| check_host(host, &config, None)).iter().any(|it| it.to_string().contains("raw drive"))
    };
    assert_eq!(["cores=4", "cores=16"].map(advises_drive), [false, true]);
}

/// Each example gets the host that its comments ask for. Its cards are E810s, which have the largest buffers.
#[test]
fn each_example_passes_on_the_host_that_it_describes() {
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../hw-configs")).unwrap() {
        let path = file.unwrap().path();
        if path.extension() != Some("toml".as_ref()) {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let config = NodeConfig::read(&path.display().to_string(), &text, &[]).unwrap();
        let advice = text.split_once("hugepages=").or(text.split_once("echo ")).map_or("", |(_, rest)| rest);
        let pages = advice.split(|letter: char| !letter.is_ascii_digit()).next().unwrap();
        let mut files = vec![(PAGES.to_owned(), pages), (FIRMWARE.to_owned(), "")];
        let bound = text.lines().filter(|line| line.starts_with('#') && line.contains("driverctl set-override"));
        for address in bound.flat_map(|line| line.split([' ', ';'])).filter(|word| word.starts_with("0000:")) {
            let class = if text.contains(&format!("traddr:{address}")) { "0x010802" } else { "0x020000" };
            let folder = format!("sys/bus/pci/devices/{address}").replace(CARD, "CARD");
            let facts = [
                ("class", class),
                ("vendor", "0x8086"),
                ("device", "0x1592"),
                ("driver", ">../vfio-pci"),
                ("iommu_group", ">../9"),
            ];
            files.extend(facts.map(|(name, text)| (format!("{folder}/{name}"), text)));
        }
        let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), *text)).collect();
        let found = complaints_with(&files, &config, &dpdk());
        assert!(found.iter().all(|line| line.starts_with("advice")), "{path:?}: {found:?}");
    }
}

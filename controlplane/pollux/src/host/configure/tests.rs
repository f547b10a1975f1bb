//! `pollux configure` on written hosts. The real parser reads each file, and the checks of `pollux doctor` judge the host
//! after the printed steps.

use crate::cli::{Cli, Command};
use crate::host::check_host;
use crate::host::configure::Proposal;
use crate::host::configure::output::write_file;
use crate::host::configure::sample_host::{CONNECT_X, E810, SampleHost, device};
use crate::host::configure::steps::Libraries;
use clap::Parser;
use port::DpdkContents;
use settings::{Bonding, Cores, NodeConfig};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const CARD: &str = "--card ens1f0 --address 10.20.0.11/24";
const BY_ADDRESS: &str = "--card 0000:af:00.0 --address 10.20.0.11/24 --drive d8:00.0";
const CONTROLLERS: &str = "--controllers 1@10.1.0.11:9093,2@10.1.0.12:9093,3@10.1.0.13:9093";

fn libraries() -> Libraries {
    let drivers = ["i40e", "ice", "mlx5", "virtio"].map(str::to_owned).into();
    Libraries { dpdk: Some(DpdkContents { drivers, is_static: true, unpacks_firmware: false }), has_spdk: true }
}

fn server() -> SampleHost {
    SampleHost::server("10.1.0.11")
}

fn attempt_with(host: &SampleHost, line: &str, libraries: &Libraries) -> Result<Proposal, String> {
    let words = ["pollux", "configure"].into_iter().chain(line.split(' '));
    let cli = Cli::try_parse_from(words).map_err(|error| error.to_string())?;
    let Command::Configure(args) = cli.command else { panic!("another command") };
    Proposal::new(&host.files(), &args, libraries)
}

#[track_caller]
fn propose(host: &SampleHost, line: &str) -> Proposal {
    attempt_with(host, line, &libraries()).unwrap()
}

fn parsed(proposal: &Proposal) -> NodeConfig {
    NodeConfig::read("pollux.toml", &proposal.text, &[]).unwrap()
}

fn cores(proposal: &Proposal) -> Vec<u16> {
    let Cores::Cpus(cpus) = parsed(proposal).node.cores else { panic!("the file names no CPUs") };
    cpus
}

/// The findings of `pollux doctor` that are not fine.
fn complaints(host: &SampleHost, proposal: &Proposal) -> Vec<String> {
    let findings = check_host(&host.files(), &parsed(proposal), libraries().dpdk.as_ref());
    findings.iter().map(ToString::to_string).filter(|line| !line.starts_with("ok")).collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
}

#[track_caller]
fn assert_one_warning(proposal: &Proposal, part: &str) {
    assert!(matches!(&proposal.warnings[..], [one] if one.contains(part)), "{part}: {:?}", proposal.warnings);
}

/// The steps satisfy `pollux doctor`. Then the command writes the same file again, and has no step left.
#[track_caller]
fn assert_steps_suffice(host: &SampleHost, proposal: &Proposal, line: &str) {
    assert!(complaints(host, proposal).iter().any(|line| line.starts_with("PROBLEM")));
    host.follow(&proposal.steps);
    assert_eq!(complaints(host, proposal), [""; 0]);
    let again = propose(host, line);
    assert_eq!(again.text, proposal.text);
    assert!(again.instructions().starts_with("The host needs no change."), "{}", again.instructions());
}

#[test]
fn two_sockets_give_the_node_the_physical_cores_beside_its_devices() {
    let host = server();
    let proposal = propose(&host, &format!("{CARD} --drive /dev/nvme1n1"));
    assert_eq!(cores(&proposal), Vec::from_iter(18..32));
    assert_eq!(proposal.warnings, [""; 0]);
    let config = parsed(&proposal);
    assert_eq!(config.data.devices[0].to_string(), "trtype:PCIe traddr:0000:d8:00.0 ns:1");
    assert_eq!(config.network.tail_cache >> 20, 96 + 6 * 48, "each core above 8 adds half of the default");
    let instructions = proposal.instructions();
    assert_has(&instructions, &["isolcpus=18-31,50-63 nohz_full=18-31,50-63", "node1/hugepages", "taskset -c 0-49`"]);
    assert!(!instructions.contains("iommu") && !instructions.contains("node0"), "{instructions}");
    assert_steps_suffice(&host, &proposal, BY_ADDRESS);
}

#[test]
fn each_of_several_drives_gets_a_core_on_its_numa_node() {
    let host = server();
    host.add_drive("0000:5f:00.0", "nvme2", 0);
    host.add_drive("0000:d9:00.0", "nvme3", 1);
    let line = "--listen 10.1.0.11:9092 --drive d8:00.0,d9:00.0,5f:00.0 --cores 3";
    let proposal = propose(&host, line);
    assert_eq!(cores(&proposal).iter().map(|cpu| cpu / 16).collect::<Vec<_>>(), [0, 1, 1]);
    assert_eq!(proposal.warnings, [""; 0]);
    assert_eq!(parsed(&proposal).broker.list("log.dirs")[2], "/var/lib/pollux/drive-3");
    assert_steps_suffice(&host, &proposal, line);
}

#[test]
fn only_what_remains_is_printed() {
    let host = server();
    host.bind("0000:af:00.0", "vfio-pci");
    host.write("proc/cmdline", "isolcpus=managed_irq,domain,16-31,48-63 nohz_full=18-20 -- rcu_nocbs=0-63");
    host.write("sys/devices/system/cpu/isolated", "16-31,48-63");
    host.write("sys/devices/system/cpu/cpu20/cpufreq/scaling_governor", "powersave");
    let lines = |proposal: Proposal| proposal.steps.into_iter().flat_map(|step| step.lines).collect::<Vec<_>>();
    let proposal = propose(&host, BY_ADDRESS);
    assert_has(&proposal.text, &["affinity mask: 0-15,18-47\n"]);
    let before = lines(proposal);
    assert_eq!(before[0], "nohz_full=18-31,50-63 rcu_nocbs=18-31,50-63 cpufreq.default_governor=performance");
    assert_eq!(before[3..], ["driverctl set-override 0000:d8:00.0 vfio-pci"]);
    // Another program uses 100 pages, so the pool needs as many more.
    host.write("sys/devices/system/node/node1/hugepages/hugepages-2048kB/nr_hugepages", "300");
    host.write("sys/devices/system/node/node1/hugepages/hugepages-2048kB/free_hugepages", "200");
    let pages = |line: &str| line.split([' ', '\'']).find_map(|word| word.parse::<u64>().ok()).unwrap();
    assert_eq!(pages(&lines(propose(&host, BY_ADDRESS))[1]), pages(&before[1]) + 100);
}

#[test]
fn a_count_of_cores_takes_the_near_ones_first_and_divides_the_hugepages() {
    let host = server();
    let line = "--card eno1 --address 10.20.0.11/24";
    assert_eq!(cores(&propose(&host, &format!("{line} --cores 2"))), [14, 15]);
    let proposal = propose(&host, &format!("{BY_ADDRESS} --cores 21"));
    assert_eq!(cores(&proposal), Vec::from_iter((9..16).chain(18..32)));
    host.follow(&proposal.steps);
    let pages = |node| host.files().hugepages(&format!("sys/devices/system/node/node{node}"), "nr_hugepages");
    assert!(pages(1).abs_diff(2 * pages(0)) <= 2, "{} and {}", pages(0), pages(1));
    assert!(complaints(&host, &proposal).iter().all(|line| line.starts_with("advice  NUMA")));
}

#[test]
fn one_small_socket_without_numa_keeps_a_physical_core_free() {
    let host = SampleHost::new(1, 4, 2, 16);
    host.remove("sys/devices/system/node");
    host.write("proc/meminfo", "MemTotal:       16777216 kB");
    host.add_card("0000:00:03.0", ["0x1af4", "0x1041"], "virtio-pci", "ens3", -1);
    let proposal = propose(&host, "--card ens3 --address fd00::2/64 --gateway fe80::1 --vlan 7 --mtu 9000");
    assert_eq!(cores(&proposal), [1, 2, 3]);
    assert_has(&proposal.instructions(), &["isolcpus=1-3,5-7 ", "w /sys/kernel/mm/hugepages"]);
    assert_steps_suffice(&host, &proposal, "--card 00:03.0 --address fd00::2/64 --gateway fe80::1 --vlan 7 --mtu 9000");
}

#[test]
fn the_memory_and_the_physical_cores_limit_the_data_cores() {
    let attempt = |cores, gibibytes, more: &str| {
        let host = SampleHost::new(1, cores, 1, gibibytes);
        host.add_drive("0000:01:00.0", "nvme0", -1);
        attempt_with(&host, &format!("--drive nvme0 --listen 10.0.0.1:9092{more}"), &libraries())
    };
    // Of 2 GiB, the node takes 352 MiB, and each core 238 MiB and three pages.
    assert_eq!(cores(&attempt(16, 4, "").unwrap()), Vec::from_iter(10..16));
    assert_has(&attempt(16, 4, " --cores 7").unwrap_err(), &["enough for 6 data cores"]);
    assert_has(&attempt(16, 64, " --cores 15").unwrap_err(), &["physical cores for 14 data cores"]);
    assert_has(&attempt(2, 1, "").unwrap_err(), &["too little for one data core"]);
    assert_has(&attempt(1, 64, "").unwrap_err(), &["needs a physical core beside"]);
}

#[test]
fn a_host_without_an_iommu_enables_it_or_uses_physical_addresses() {
    let host = SampleHost::new(1, 4, 1, 16);
    host.remove("sys/class/iommu");
    host.add_card("0000:af:00.0", E810, "ice", "ens1f0", -1);
    let proposal = propose(&host, CARD);
    assert!(!proposal.text.contains("physical_addresses"));
    assert_has(
        &proposal.instructions(),
        &["1. Make sure that the firmware enables the IOMMU (VT-d)", "intel_iommu=on "],
    );
    host.write("proc/cpuinfo", "vendor_id\t: AuthenticAMD");
    let on_amd = propose(&host, CARD).instructions();
    assert!(on_amd.contains("AMD-Vi") && !on_amd.contains("intel_iommu"), "{on_amd}");

    let line = "--card af:00.0 --address 10.20.0.11/24 --physical-addresses";
    let physical = propose(&host, line);
    assert!(physical.steps[0].lines[0].starts_with("vfio.enable_unsafe_noiommu_mode=1 "), "{physical:?}");
    // The option and the binding have these effects.
    host.write("sys/module/vfio/parameters/enable_unsafe_noiommu_mode", "Y");
    host.write("sys/kernel/iommu_groups/0/name", "vfio-noiommu");
    host.join_group("0000:af:00.0", 0);
    assert_steps_suffice(&host, &physical, line);
}

#[test]
fn mellanox_stays_on_its_driver_and_needs_no_iommu() {
    let host = SampleHost::new(1, 8, 2, 64);
    host.remove("sys/class/iommu");
    host.add_card("0000:af:00.0", CONNECT_X, "mlx5_core", "ens1f0", 0);
    host.write("usr/share/pollux/systemd/network-card.conf", "");
    let proposal = propose(&host, CARD);
    let instructions = proposal.instructions();
    assert_has(&instructions, &["modprobe -a ib_uverbs", "systemd/network-card.conf"]);
    assert!(!(instructions.to_lowercase() + &proposal.text).contains("vfio") && !instructions.contains("IOMMU"));
    host.write(&format!("{}/infiniband_verbs/uverbs0/dev", device("0000:af:00.0")), "231:192");
    host.write("dev/infiniband/uverbs0", "");
    assert_steps_suffice(&host, &proposal, CARD);
    host.bind("0000:af:00.0", "vfio-pci");
    assert_has(
        &propose(&host, "--card af:00.0 --address 10.20.0.11/24").instructions(),
        &["unset-override 0000:af:00.0"],
    );
}

#[test]
fn two_cards_form_a_bond_and_may_share_their_iommu_group() {
    let host = server();
    host.join_group("0000:af:00.0", 40);
    host.join_group("0000:af:00.1", 40);
    assert_one_warning(&propose(&host, CARD), "0000:af:00.1 is in its IOMMU group 40 and has the driver ice");
    let proposal = propose(&host, &format!("{CARD} --card ens1f1 --bond lacp"));
    assert_eq!(proposal.warnings, [""; 0]);
    let port = parsed(&proposal).ports.remove(0);
    assert_eq!(port.bond, Some(Bonding::Lacp));
    assert_eq!(port.second_device.unwrap().to_string(), "0000:af:00.1");
    assert_steps_suffice(&host, &proposal, "--card af:00.0,af:00.1 --bond lacp --address 10.20.0.11/24");
}

#[test]
fn a_member_replicates_on_the_port_and_admits_its_peers() {
    let host = server();
    let member = |more: &str| propose(&host, &format!("{BY_ADDRESS} {CONTROLLERS} {more}"));
    let voter = member("--id 1 --allow 192.0.2.7/24");
    assert_eq!(voter.warnings, [""; 0]);
    let config = parsed(&voter);
    let cluster = config.broker.cluster();
    let between = config.listeners.iter().find(|listener| listener.name == cluster.inter_broker_listener).unwrap();
    assert!(between.on_port.is_some() && cluster.is_broker && cluster.is_controller);
    assert_eq!(cluster.controller_listeners[0].bind.to_string(), "10.1.0.11:9093");
    assert_has(&voter.text, &[r#"allow = ["192.0.2.0/24", "10.20.0.0/24"]"#, "min.insync.replicas = 2"]);
    assert_has(&member("--id 1 --allow 10.0.0.0/8").text, &[r#"allow = ["10.0.0.0/8"]"#]);
    assert!(!parsed(&member("--id 4")).broker.cluster().is_controller);
    assert_one_warning(&member("--id 2"), "listens on 10.1.0.12, which the kernel does not have");
}

#[test]
fn a_drive_in_use_gets_a_warning_and_no_command_that_runs() {
    type Change = fn(&SampleHost);
    let changes: [(Change, &str); 7] = [
        (|host| host.write("proc/self/mountinfo", "30 1 259:12 / /srv rw - xfs /dev/nvme1n1 rw"), "mounted at /srv"),
        (|host| host.write("sys/class/block/nvme1n1/holders/md0", ""), "nvme1n1 is a part of md0"),
        (|host| host.write("proc/swaps", "Filename Type\n/dev/nvme1n1 partition"), "nvme1n1 is swap space"),
        (|host| host.write("sys/fs/btrfs/1234/devices/nvme1n1", ""), "mounted btrfs"),
        (|host| host.link("proc/77/fd/3", "/dev/nvme1n1"), "process 77 has opened nvme1n1"),
        (|host| host.add_partition("nvme1n1", "nvme1n1p1", "259:30"), "nvme1n1 has partitions"),
        (
            |host| {
                host.add_namespace("0000:d8:00.0", "nvme1", "nvme1n2", 2);
                host.write("sys/class/block/nvme1n2/holders/dm-0", "");
            },
            "nvme1n2 is a part of dm-0",
        ),
    ];
    for (change, part) in changes {
        let host = server();
        change(&host);
        let proposal = propose(&host, &format!("{CARD} --drive nvme1n1"));
        assert_one_warning(&proposal, part);
        host.follow(&proposal.steps);
        assert_eq!(host.files().pci_link("0000:d8:00.0", "driver").unwrap(), "nvme");
    }
}

#[test]
fn the_devices_of_the_host_itself_and_far_devices_get_warnings() {
    let host = server();
    assert_one_warning(&propose(&host, "--drive nvme0n1 --listen 10.1.0.11:9092"), "nvme0n1p2 is mounted at /.");
    let own_card = propose(&host, "--card eno1 --address 10.20.0.11/24");
    assert_one_warning(&own_card, "carries the host's own addresses through eno1");
    assert_has(
        &own_card.instructions(),
        &["# only when the host no longer uses it: driverctl set-override 0000:18:00.0"],
    );
    assert_one_warning(&propose(&host, "--card ens1f0 --address 10.1.0.11/24"), "the kernel has the address 10.1.0.11");
    host.add_card("0000:3b:00.0", E810, "ice", "ens2", 0);
    let apart = propose(&host, "--card ens2 --address 10.20.0.11/24 --drive nvme1n1");
    assert_one_warning(&apart, "different NUMA nodes: 0000:3b:00.0 on 0, 0000:d8:00.0 on 1");
    assert_eq!(cores(&apart), Vec::from_iter((2..16).chain(18..32)));
    host.add_card("0000:3c:00.0", ["0x1924", "0x0b03"], "sfc", "ens4", 0);
    assert_one_warning(&propose(&host, "--card ens4 --address 10.20.0.11/24"), "does not know the card");
}

#[test]
fn a_block_device_names_its_namespace_by_its_id() {
    let host = server();
    host.add_namespace("0000:d8:00.0", "nvme1", "nvme1n2", 7);
    host.link("dev/disk/by-id/nvme-SAMPLE_123", "dev/nvme1n2");
    for drive in ["nvme1n2", "/dev/disk/by-id/nvme-SAMPLE_123", "nvme1 --namespace 7", "0000:D8:00.0 --namespace 7"] {
        assert_has(&propose(&host, &format!("{CARD} --drive {drive}")).text, &["traddr:0000:d8:00.0 ns:7\""]);
    }
    assert_has(&attempt_with(&host, BY_ADDRESS, &libraries()).unwrap_err(), &["has the namespaces [1, 7]"]);
}

#[test]
fn the_packaged_service_gets_its_drop_ins_and_a_missing_library_is_named() {
    let host = server();
    assert!(!propose(&host, BY_ADDRESS).instructions().contains("systemctl"));
    host.write("usr/share/pollux/systemd/vfio.conf", "");
    let line = format!("{BY_ADDRESS} --data /srv/\"a\\b\"%");
    let proposal = propose(&host, &line);
    assert_eq!(parsed(&proposal).data.directory, Path::new("/srv/\"a\\b\"%"));
    let parts =
        ["systemd/vfio.conf", "90-pollux-vfio.rules", "CPUAffinity=0-49\n", r#"ReadWritePaths="/srv/\"a\\b\"%%""#];
    assert_has(&proposal.instructions(), &parts);
    assert_steps_suffice(&host, &proposal, &line);
    let only_dpdk = Libraries { has_spdk: false, ..libraries() };
    assert_has(&attempt_with(&host, &line, &only_dpdk).unwrap().instructions(), &["1. The drive needs SPDK"]);
    let plain = Libraries { dpdk: None, has_spdk: false };
    let card = "--card af:00.0 --address 10.20.0.11/24";
    assert_has(&attempt_with(&host, card, &plain).unwrap().instructions(), &["1. The card needs DPDK"]);
}

#[test]
fn bad_input_is_refused_with_its_remedy() {
    let host = server();
    host.add_card("0000:3b:00.0", ["0x15b3", "0x1007"], "mlx4_core", "ens2", 0);
    host.write("sys/class/block/sda/dev", "8:0");
    for (line, part) in [
        ("--id 1", "--card"),
        ("--card ens1f0", "--address"),
        ("--drive nvme1n1", "--listen"),
        ("--card ens1f0 --address 10.20.0.11", "prefix length"),
        ("CARD --card eth9", "no interface \"eth9\""),
        ("CARD --card ../../..", "no interface"),
        ("CARD --card lo", "name the cards below it"),
        ("CARD --card 0000:99:00.0", "no device 0000:99:00.0"),
        ("CARD --card d8:00.0", "is no network card"),
        ("CARD --card ens2", "ConnectX-3 is not supported"),
        ("CARD --card af:00.0", "names 0000:af:00.0 twice"),
        ("CARD --card ens1f1", "two cards need a bond"),
        ("CARD --card ens1f1,eno1 --bond lacp", "at most 2 cards"),
        ("CARD --bond active-backup", "needs a backup"),
        ("CARD --drive nvme1n1,d8:00.0", "names namespace 1 of 0000:d8:00.0 twice"),
        ("CARD --drive nvme1n1,nvme0n1 --cores 1", "each of the 2 drives needs a data core"),
        ("CARD --drive af:00.1", "is no NVMe drive;"),
        ("CARD --drive /dev/sda", "is no NVMe drive on PCIe"),
        ("CARD --drive nvme0n1p2", "is a partition"),
        ("CARD --drive nvme9n1", "no block device"),
        ("CARD --drive nvme1n1 --namespace 2", "has no namespace 2"),
        ("CARD --gateway 10.9.0.1", "configuration: port data: the gateway 10.9.0.1 lies outside"),
        ("CARD --mtu 100", "from 1280 to 9000"),
        ("CARD --listen 10.9.0.1:9092", "is not an address of port data"),
        ("CARD --cores 0", "--cores"),
        ("CARD --data pollux-data", "begins with a slash"),
        ("CARD --data /a\nb", "control characters"),
        ("CARD --physical-addresses", "leave it out"),
        ("CARD --controllers 1@a:9093", "--id"),
        ("CARD --id 1 --controllers a:9093", "ID@HOST:PORT"),
        ("CARD --id 1 --controllers 1@a:9093,1@b:9093", "the id 1 twice"),
        ("CARD --id 1 --controllers 1@10.20.0.11:9093,2@b:9093", "a controller uses the kernel"),
    ] {
        assert_has(&attempt_with(&host, &line.replace("CARD", CARD), &libraries()).unwrap_err(), &[part]);
    }
}

#[test]
fn a_drive_that_no_node_could_open_gets_its_cure_and_no_binding() {
    let host = server();
    let line = "--drive nvme1n1 --listen 10.1.0.11:9092";
    let usable = propose(&host, line);
    for (attribute, wrong, right, cure) in [
        ("metadata_bytes", "8", "0", "nvme format --lbaf=NUMBER /dev/nvme1n1"),
        ("queue/logical_block_size", "16384", "4096", "blocks of 16384 bytes"),
        ("queue/zoned", "host-managed", "none", "is zoned"),
    ] {
        let path = format!("sys/class/block/nvme1n1/{attribute}");
        host.write(&path, wrong);
        assert_has(&attempt_with(&host, line, &libraries()).unwrap_err(), &[cure]);
        assert_has(&complaints(&host, &usable).join("\n"), &[cure]);
        host.write(&path, right);
        propose(&host, line);
    }
    host.add_drive("10000:01:00.0", "nvme2", 0);
    assert_has(&attempt_with(&host, &line.replace("nvme1", "nvme2"), &libraries()).unwrap_err(), &["switch VMD off"]);
    let by_hand = Proposal { text: usable.text.replace("0000:d8:00.0", "10000:01:00.0"), ..usable };
    assert_has(&complaints(&host, &by_hand).join("\n"), &["switch VMD off"]);
}

#[test]
fn a_file_is_replaced_only_if_asked_and_keeps_its_mode() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pollux.toml");
    let mode = || path.metadata().unwrap().permissions().mode() & 0o777;
    write_file(&path, "first", false).unwrap();
    assert_eq!(mode(), 0o644);
    assert_has(&write_file(&path, "second", false).unwrap_err().to_string(), &["--overwrite"]);
    assert_eq!(fs::read_to_string(&path).unwrap(), "first");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    let link = folder.path().join("link.toml");
    std::os::unix::fs::symlink(&path, &link).unwrap();
    write_file(&link, "third", true).unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), "third");
    assert_eq!(mode(), 0o640);
    assert_has(&write_file(folder.path(), "", true).unwrap_err().to_string(), &["not a regular file"]);
    assert_has(&write_file(&folder.path().join("missing/a"), "", true).unwrap_err().to_string(), &["writing"]);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2, "no draft is left");
}

/// The manual has the command for node 1, and what it prints. The other nodes differ in their id and their address.
#[test]
fn the_examples_and_the_manual_have_what_the_command_writes() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let manual = fs::read_to_string(repository.join("controlplane/pollux/docs/bare-metal.md")).unwrap();
    let command = manual.split("sudo pollux configure ").nth(1).unwrap().split("```").next().unwrap();
    let command = command.split_whitespace().filter(|word| *word != "\\").collect::<Vec<_>>().join(" ");
    for id in 1..=3 {
        let host = SampleHost::server(&format!("10.1.0.1{id}"));
        host.write("usr/share/pollux/systemd/vfio.conf", "");
        host.write("lib/systemd/system/pollux.service.d/vfio.conf", "DeviceAllow=char-vfio rw");
        let line = command.replace("--id 1", &format!("--id {id}")).replace("10.20.0.11", &format!("10.20.0.1{id}"));
        let proposal = propose(&host, &line);
        let path = repository.join(format!("hw-configs/bare-metal/node-{id}.toml"));
        if std::env::var_os("UPDATE_EXAMPLES").is_some() {
            fs::write(&path, &proposal.text).unwrap();
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), proposal.text, "UPDATE_EXAMPLES=1 writes {path:?} again");
        assert_eq!(proposal.warnings, [""; 0]);
        assert_has(&manual, &[&proposal.instructions()]);
        assert_steps_suffice(&host, &proposal, &line.replace("ens1f0", "af:00.0").replace("nvme1n1", "d8:00.0"));
    }
}

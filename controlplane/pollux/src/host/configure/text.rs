//! The text of the configuration file. It names nothing that changes when the operator prepares the host.

use crate::cli::quoted;
use crate::host::configure::args::ConfigureArgs;
use crate::host::configure::devices::{Devices, Drive};
use crate::host::configure::placement::Placement;
use crate::host::dma::VFIO;
use crate::host::files::HostFiles;
use crate::host::layout::ranges;
use base::TransportId;
use ipnet::IpNet;
use std::fmt::Display;

/// With so many controllers, each partition gets as many replicas.
const REPLICAS: usize = 3;
/// A comment behind a setting begins in this column, if the setting is short enough.
const COMMENT_COLUMN: usize = 36;
const CPUS_IN_A_LINE: usize = 24;

/// Without a placement, the text is a draft that leaves the cores and the budgets to their defaults.
pub(super) fn configuration(
    host: &HostFiles,
    args: &ConfigureArgs,
    devices: &Devices,
    placement: Option<&Placement>,
) -> String {
    let mut file = Toml::default();
    if let Some(placement) = placement {
        write_header(&mut file, &devices.on_vfio(host), placement);
    }
    write_node(&mut file, args, placement);
    write_data(&mut file, args, devices);
    write_network(&mut file, args, placement);
    write_port(&mut file, host, args, devices);
    write_kafka(&mut file, args);
    file.text
}

fn write_header(file: &mut Toml, on_vfio: &[&str], placement: &Placement) {
    file.comment(
        "Written by `pollux configure`. bare-metal.md in the manual explains it, and settings.md has all settings.",
    );
    file.comment("`pollux doctor --config FILE` checks whether the host is ready. The host needs:");
    if !on_vfio.is_empty() {
        file.comment(&format!("  devices on {VFIO}: {}", on_vfio.join(" ")));
    }
    for (node, pages) in &placement.hugepages {
        file.comment(&format!("  hugepages of 2 MiB: {pages} on NUMA node {node}"));
    }
    file.comment(&format!("  isolated CPUs: {}", ranges(placement.isolated.clone())));
    file.comment(&format!("  the node's affinity mask: {}", ranges(placement.affinity.clone())));
}

fn write_node(file: &mut Toml, args: &ConfigureArgs, placement: Option<&Placement>) {
    file.table("[node]");
    file.set("id", args.node_id(), "");
    if let Some(placement) = placement {
        file.comment(
            "Each data core has a physical core of its own. The control plane and the kernel use the other ones.",
        );
        let line = |cpus: &[usize]| cpus.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
        let lines: Vec<String> = placement.cores.chunks(CPUS_IN_A_LINE).map(line).collect();
        file.set("cores", format!("[{}]", lines.join(",\n         ")), "");
    }
    file.set("metrics", quoted("127.0.0.1:9644"), "for Prometheus on another host, name an address of the kernel");
    if args.physical_addresses {
        file.set("physical_addresses", true, "no IOMMU protects the memory of the host");
    }
}

fn write_data(file: &mut Toml, args: &ConfigureArgs, devices: &Devices) {
    file.table("[data]");
    if devices.drives.is_empty() {
        return file.set("directory", quoted(&args.data), "the metadata, and a file with the records");
    }
    file.set("directory", quoted(&args.data), "the metadata");
    let id = |drive: &Drive| quoted(&TransportId::of_pci(&drive.address, Some(drive.namespace)).to_string());
    match &devices.drives[..] {
        [only] => file.set("device", id(only), "the records, through SPDK"),
        several => {
            file.comment(
                "The records, through SPDK. Each replica lies on one of these drives. drives.md explains them.",
            );
            let ids: Vec<String> = several.iter().map(id).collect();
            file.set("device", format!("[{}]", ids.join(",\n          ")), "");
        }
    }
}

fn write_network(file: &mut Toml, args: &ConfigureArgs, placement: Option<&Placement>) {
    file.table("[network]");
    match &args.listen {
        Some(listen) => file.set("listen", quoted(listen), ""),
        None => file.set("listen", quoted(":9092"), "on each address of the port; clients are told the first one"),
    }
    let has_port = !args.cards.is_empty();
    if has_port {
        let users =
            if args.controllers.is_empty() { "clients use the port" } else { "clients and other brokers use the port" };
        file.set("listener_ports", quoted("PLAINTEXT:data"), users);
    }
    let Some(Placement { budgets, .. }) = placement else { return };
    file.comment("The data cores share these budgets. If you raise one, `pollux doctor` computes the hugepages again.");
    let mut budget = |key, bytes: u64, meaning| file.set(key, quoted(&format!("{}MiB", bytes >> 20)), meaning);
    budget("receive_budget", budgets.receive_budget, "requests that are being received");
    if has_port {
        budget(
            "unacknowledged_budget",
            budgets.unacknowledged_budget,
            "sent bytes that the other end has not acknowledged",
        );
    }
    budget("copy_out_window", budgets.copy_out_window, "records on their way from the journal to extents");
    budget("tail_cache", budgets.tail_cache, "the newest records");
    budget("read_cache", budgets.read_cache, "records that were read back from the device");
    budget("index_budget", budgets.index_budget, "index blocks, outside the hugepages");
}

fn write_port(file: &mut Toml, host: &HostFiles, args: &ConfigureArgs, devices: &Devices) {
    if devices.cards.is_empty() {
        return;
    }
    file.table("[[port]]");
    file.set("name", quoted("data"), "");
    for (key, address) in ["device", "second_device"].into_iter().zip(&devices.cards) {
        file.set(key, quoted(address), host.card_family(address).map_or("", |family| family.title));
    }
    if let Some(bond) = &args.bond {
        file.set("bond", quoted(bond), "");
    }
    file.set("addresses", list(&args.addresses), "no interface of the kernel may have these");
    if !args.gateways.is_empty() {
        file.set("gateways", list(&args.gateways), "");
    }
    if let Some(vlan) = args.vlan {
        file.set("vlan", vlan, "the switch has to send tagged frames");
    }
    if let Some(mtu) = args.mtu {
        file.set("mtu", mtu, "each switch on the way has to carry such packets");
    }
    if args.allow.is_empty() {
        file.comment(
            "The firewall of the host does not see these frames. To admit only some networks, list them in `allow`.",
        );
    } else {
        let meaning = if args.controllers.is_empty() { "" } else { "this has to admit the other brokers, too" };
        file.set("allow", list(&allowed_networks(args)), meaning);
    }
}

/// The other brokers are usually in the networks of the port.
fn allowed_networks(args: &ConfigureArgs) -> Vec<IpNet> {
    let of_peers = args.addresses.iter().filter(|_| !args.controllers.is_empty());
    let mut networks: Vec<IpNet> = Vec::new();
    for given in args.allow.iter().chain(of_peers) {
        let network = given.to_string().parse::<IpNet>().expect("an IpNetwork is printed as an IpNet").trunc();
        if !networks.iter().any(|earlier| earlier.contains(&network)) {
            networks.push(network);
        }
    }
    networks
}

fn write_kafka(file: &mut Toml, args: &ConfigureArgs) {
    file.table("[kafka]");
    file.comment("The listeners have neither TLS nor logins. security.md says how to add them.");
    if !args.controllers.is_empty() {
        file.comment("The controllers use the kernel. Give each node the same list.");
        file.set("controller.quorum.voters", list(&args.controllers), "");
        if args.own_controller().is_none() {
            file.set("process.roles", quoted("broker"), "this node is not among the controllers");
        }
    }
    if args.controllers.len() >= REPLICAS {
        file.set("default.replication.factor", REPLICAS, "");
        file.set("min.insync.replicas", REPLICAS - 1, "acks=all goes on while one node is down");
    }
    file.set("socket.send.buffer.bytes", -1, "Kafka's default of 100 KiB would limit a fast connection");
    file.set("socket.receive.buffer.bytes", -1, "");
}

fn list(items: &[impl Display]) -> String {
    format!("[{}]", items.iter().map(|item| quoted(&item.to_string())).collect::<Vec<_>>().join(", "))
}

/// TOML with comments, which the crate `toml` cannot write.
#[derive(Default)]
struct Toml {
    text: String,
}

impl Toml {
    fn table(&mut self, header: &str) {
        self.text += &format!("\n{header}\n");
    }

    fn comment(&mut self, comment: &str) {
        self.text += &format!("# {comment}\n");
    }

    /// `value` is in TOML's syntax. `comment` may be empty.
    fn set(&mut self, key: &str, value: impl Display, comment: &str) {
        let setting = format!("{key} = {value}");
        self.text += &match comment {
            "" => format!("{setting}\n"),
            _ => format!("{:COMMENT_COLUMN$}# {comment}\n", setting + "  "),
        };
    }
}

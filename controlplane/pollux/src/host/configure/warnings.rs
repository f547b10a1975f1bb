//! What an operator should know before the host gives the devices to a node.

use crate::host::configure::args::{ConfigureArgs, Controller};
use crate::host::configure::devices::Devices;
use crate::host::configure::drives;
use crate::host::dma::DmaChecks;
use crate::host::files::{HostFiles, PciKind};

/// How the host uses a device. `None` if there is no sign of that.
pub(super) fn use_by_host(host: &HostFiles, address: &str, kind: PciKind) -> Option<String> {
    match kind {
        PciKind::NetworkCard => host.used_interface(address).map(|name| {
            format!(
                "the card {address} carries the host's own addresses through {name}. The host would lose them, and so \
                 would ssh, the controller and the metrics; move them to another card, or name another card"
            )
        }),
        PciKind::Drive => Some(drives::uses(host, address)).filter(|uses| !uses.is_empty()).map(|uses| {
            format!(
                "the drive {address} may be in use: {}. The kernel would lose the whole drive; stop using it, or name \
                 another drive",
                uses.join(", ")
            )
        }),
    }
}

/// One sentence or two for each warning.
pub(super) fn warnings(dma: &DmaChecks<'_>, args: &ConfigureArgs, devices: &Devices) -> Vec<String> {
    let host = dma.host;
    let mut warnings: Vec<String> =
        devices.all().filter_map(|(address, kind)| use_by_host(host, address, kind)).collect();
    let unknown = devices.cards.iter().filter(|address| host.card_family(address).is_none());
    warnings.extend(unknown.map(|address| {
        format!("Pollux does not know the card {address} or its limits; check that DPDK has a driver for it")
    }));
    warnings.extend(different_numa_nodes(host, devices));
    let on_vfio = devices.on_vfio(host);
    for address in &on_vfio {
        let strangers =
            dma.group_obstacles(address).into_iter().filter(|(other, _)| !on_vfio.contains(&other.as_str()));
        warnings.extend(strangers.map(|(_, text)| format!("vfio cannot open {address}, because {text}")));
    }
    warnings.extend(of_addresses(host, args));
    warnings
}

fn different_numa_nodes(host: &HostFiles, devices: &Devices) -> Option<String> {
    let nodes: Vec<(&str, usize)> =
        devices.all().filter_map(|(address, _)| Some((address, host.pci_numa_node(address)?))).collect();
    let places: Vec<String> = nodes.iter().map(|(address, node)| format!("{address} on {node}")).collect();
    // Each of several drives has its own cores, which may lie on its own node.
    let is_shared = devices.drives.len() <= 1 || !devices.cards.is_empty();
    let users = if devices.drives.len() <= 1 { "all of them" } else { "the cards" };
    (is_shared && nodes.iter().any(|(_, node)| *node != nodes[0].1)).then(|| {
        format!(
            "the devices are on different NUMA nodes: {}. Each data core uses {users}, so records cross between the \
             nodes; for the lowest latency, use slots of one node",
            places.join(", ")
        )
    })
}

fn of_addresses(host: &HostFiles, args: &ConfigureArgs) -> Vec<String> {
    let of_kernel = host.kernel_addresses();
    let taken = args.addresses.iter().map(|network| network.address()).filter(|address| of_kernel.contains(address));
    let mut warnings: Vec<String> = taken
        .map(|address| format!("the kernel has the address {address} too; remove it there, or correct --address"))
        .collect();
    let own = args.own_controller().and_then(Controller::ip_address);
    if let Some(address) = own.filter(|address| !address.is_loopback() && !of_kernel.contains(address)) {
        let advice = "add it to an interface, or correct --id or --controllers";
        warnings.push(format!("this node's controller listens on {address}, which the kernel does not have; {advice}"));
    }
    warnings
}

//! Finds the PCI devices that the operator has named.

use crate::host::configure::args::ConfigureArgs;
use crate::host::dma::needs_vfio;
use crate::host::files::{HostFiles, PciKind};
use crate::host::namespaces::{block_devices, format_obstacle};
use base::SortedSet;
use nvme_device::vmd_obstacle;
use settings::{DRIVES_MAX, PortDeviceName};
use std::path::Path;

/// A port has a `device` and a `second_device`.
const CARDS_MAX: usize = 2;
const LISTING: &str = "`pollux doctor` lists the cards and drives";

pub(super) struct Devices {
    /// The PCI addresses of the port's cards.
    pub(super) cards: Vec<String>,
    pub(super) drives: Vec<Drive>,
}

#[derive(PartialEq, Eq)]
pub(super) struct Drive {
    pub(super) address: String,
    pub(super) namespace: u32,
}

impl Devices {
    pub(super) fn find(host: &HostFiles, args: &ConfigureArgs) -> Result<Devices, String> {
        if args.cards.len() > CARDS_MAX {
            return Err(format!("a port has at most {CARDS_MAX} cards; name fewer"));
        }
        let cards: Vec<String> = args.cards.iter().map(|name| find_card(host, name)).collect::<Result<_, _>>()?;
        match &cards[..] {
            [first, second] if first == second => return Err(format!("--card names {first} twice; name another card")),
            [_, _] if args.bond.is_none() => {
                let advice = "add --bond lacp if the switch aggregates them, or else --bond active-backup";
                return Err(format!("two cards need a bond; {advice}"));
            }
            _ => {}
        }
        if args.drives.len() > DRIVES_MAX {
            return Err(format!("a node has at most {DRIVES_MAX} drives; name fewer"));
        }
        let mut drives = Vec::new();
        for name in &args.drives {
            let drive = find_drive(host, name, args.namespace)?;
            if drives.contains(&drive) {
                return Err(format!(
                    "--drive names namespace {} of {} twice; name it once",
                    drive.namespace, drive.address
                ));
            }
            drives.push(drive);
        }
        Ok(Devices { cards, drives })
    }

    /// The PCI address and the kind of each device, the cards first.
    pub(super) fn all(&self) -> impl Iterator<Item = (&str, PciKind)> {
        let cards = self.cards.iter().map(|address| (address.as_str(), PciKind::NetworkCard));
        // Two namespaces may share a controller.
        let controllers: SortedSet<&str> = self.drives.iter().map(|drive| drive.address.as_str()).collect();
        cards.chain(controllers.into_iter().map(|address| (address, PciKind::Drive)))
    }

    /// The addresses of the devices that need vfio-pci.
    pub(super) fn on_vfio(&self, host: &HostFiles) -> Vec<&str> {
        self.all().filter(|(address, kind)| needs_vfio(host, address, *kind)).map(|(address, _)| address).collect()
    }
}

/// The full address, if the name is a PCI address. `lspci` leaves the domain 0000 out.
fn pci_address(name: &str) -> Option<String> {
    let parse = |text: &str| text.parse::<PortDeviceName>().ok()?.pci_address().map(str::to_owned);
    parse(name).or_else(|| parse(&format!("0000:{name}")))
}

fn ensure_kind(host: &HostFiles, address: String, kind: PciKind) -> Result<String, String> {
    if host.pci_text(&address, "class").is_none() {
        return Err(format!("the host has no device {address}; {LISTING}"));
    }
    if host.pci_kind(&address) != Some(kind) {
        return Err(format!("{address} is no {}; {LISTING}", kind.name()));
    }
    Ok(address)
}

fn find_card(host: &HostFiles, name: &str) -> Result<String, String> {
    let address = match pci_address(name).or_else(|| host.card_of_interface(name)) {
        Some(address) => ensure_kind(host, address, PciKind::NetworkCard)?,
        None if host.has_interface(name) => {
            let advice = "for a bond, a bridge or a VLAN, name the cards below it";
            return Err(format!("{name} is not the interface of an Ethernet card on PCIe; {advice}"));
        }
        None => {
            return Err(format!(
                "the host has no interface {name:?}; a card on vfio-pci has only its PCI address, and {LISTING}"
            ));
        }
    };
    match host.card_family(&address).and_then(|family| Some((family.title, family.unsupported?))) {
        Some((title, reason)) => Err(format!(
            "{title} is not supported, because {reason}; give --listen in place of --card, so that the node uses the kernel"
        )),
        None => Ok(address),
    }
}

/// `wanted` is the namespace that `--namespace` names.
fn find_drive(host: &HostFiles, name: &str, wanted: Option<u32>) -> Result<Drive, String> {
    let kernel_name = kernel_name(host, name);
    let has_name = |address: &String| {
        host.pci_names(address, "nvme").contains(&kernel_name) || block_devices(host, address).contains(&kernel_name)
    };
    let address = match pci_address(name).or_else(|| host.drives().into_iter().find(has_name)) {
        Some(address) => ensure_kind(host, address, PciKind::Drive)?,
        None => return Err(why_no_drive(host, name, &kernel_name)),
    };
    if let Some(text) = vmd_obstacle(&address) {
        return Err(format!("SPDK cannot use {name}, because {text}"));
    }
    let mut meant = block_devices(host, &address);
    if meant.contains(&kernel_name) {
        meant = vec![kernel_name];
    }
    // The number at the end of a block device's name need not be the id of its namespace.
    let id_of = |device: &String| host.text(&format!("sys/class/block/{device}/nsid"))?.parse::<u32>().ok();
    let ids: Vec<u32> = meant.iter().filter_map(id_of).collect();
    let namespace = match (wanted, &ids[..]) {
        // The kernel does not see the namespaces of a drive on vfio-pci.
        (_, []) => wanted.unwrap_or(1),
        (Some(id), _) if ids.contains(&id) => id,
        (Some(id), _) => return Err(format!("{name} has no namespace {id}, only {ids:?}; correct --namespace")),
        (None, [only]) => *only,
        (None, _) => return Err(format!("{name} has the namespaces {ids:?}; choose one with --namespace")),
    };
    let chosen = meant.iter().find(|device| id_of(device) == Some(namespace));
    chosen.and_then(|device| format_obstacle(host, device)).map_or(Ok(Drive { address, namespace }), Err)
}

/// Such as `nvme0n1`, for that name, its path in /dev, or a link to that path.
fn kernel_name(host: &HostFiles, name: &str) -> String {
    let Some(in_dev) = name.strip_prefix("/dev/") else { return name.to_owned() };
    let target = host.root().join("dev").join(in_dev).canonicalize().ok();
    target.as_deref().and_then(Path::file_name).map_or(in_dev.to_owned(), |file| file.to_string_lossy().into_owned())
}

fn why_no_drive(host: &HostFiles, name: &str, kernel_name: &str) -> String {
    let through_kernel = "to use it through the kernel, leave --drive out and set data.device in the file";
    if !host.names("sys/class/block").iter().any(|known| known == kernel_name) {
        format!("the host has no block device {name:?}; a drive on vfio-pci has only its PCI address, and {LISTING}")
    } else if host.exists(&format!("sys/class/block/{kernel_name}/partition")) {
        format!("{name} is a partition, but SPDK takes a whole drive; {through_kernel}")
    } else {
        format!("{name} is no NVMe drive on PCIe; {through_kernel}")
    }
}

//! `pollux doctor` lists the NVMe devices and network cards of this host, and checks whether the host is ready for a
//! configuration. It writes nothing.

use crate::cli::DoctorArgs;
use crate::drives::configured::with_devices;
use crate::drives::for_tools::{ToolDrive, drives_named};
use crate::drives::survey::failed_drives;
use crate::host::{HostFiles, HostFinding, check_host};
use crate::security::checks::security_warnings;
use crate::start_checks::rehearse_start;
use crate::start_error::{EXIT_FAILURE, StartError, system};
use base::{BLOCK_SIZE, DeviceName, DmaAddresses, TransportId};
use nvme_device::spdk::NvmeOpenError;
use nvme_device::{DeviceOpenError, PciController};
use nvme_tools::{Inspection, ToolError};
use port::DpdkContents;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

pub fn doctor(args: &DoctorArgs) -> Result<ExitCode, StartError> {
    let out = &mut io::stdout().lock();
    let printed = match &args.device {
        Some(name) => {
            let drives = drives_named(name, None)?;
            let mut code = ExitCode::SUCCESS;
            let mut lines = Vec::new();
            for ToolDrive { name, device } in &drives {
                lines.push(match (name, nvme_tools::inspect(device)) {
                    (None, found) => describe(device, &found?),
                    (Some(name), Ok(found)) => format!("drive {}: {}", name.display(), describe(device, &found)),
                    (Some(name), Err(error)) => {
                        code = ExitCode::from(EXIT_FAILURE);
                        format!("drive {}: {error}", name.display())
                    }
                });
            }
            writeln!(out, "{}", lines.join("\n")).map(|()| code)
        }
        None => {
            let host = HostFiles::new(Path::new("/"));
            let node = args.node_args();
            let config = node.config_with_warnings()?;
            let dpdk = DpdkContents::of_executable();
            // Only a data plane has demands on the hardware.
            let mut findings = if config.broker.cluster().is_broker {
                check_host(&host, &with_devices(&config), dpdk.as_ref())
            } else {
                Vec::new()
            };
            if args.names_configuration() {
                findings.extend(security_warnings(&config).into_iter().map(HostFinding::of_exposure));
                findings.extend(failed_drives(&config).into_iter().map(HostFinding::of_failed_drive));
                let rehearsal = rehearse_start(&node, &config);
                findings.extend(rehearsal.awaited_format.map(HostFinding::of_awaited_format));
                findings.extend(HostFinding::of_start(rehearsal.obstacles));
            }
            let code = if findings.iter().any(HostFinding::is_obstacle) { EXIT_FAILURE } else { 0 };
            list_drives(config.node.dma_addresses, out)
                .and_then(|()| list_cards(&host, out))
                .and_then(|()| findings.iter().try_for_each(|finding| writeln!(out, "{finding}")))
                .map(|()| ExitCode::from(code))
        }
    };
    printed.map_err(system("writing to the standard output"))
}

fn list_cards(host: &HostFiles, out: &mut impl Write) -> io::Result<()> {
    let cards = host.network_cards();
    writeln!(out, "network cards on PCIe: {}", cards.len())?;
    for address in cards {
        let driver = host.pci_link(&address, "driver").unwrap_or_else(|| "none".to_owned());
        let interfaces: String =
            host.pci_names(&address, "net").iter().map(|name| format!(", interface {name}")).collect();
        writeln!(out, "{address}, driver {driver}{interfaces}")?;
        if let Some(family) = host.card_family(&address) {
            writeln!(out, "  {}{}", family.title, if family.unsupported.is_some() { ", not supported" } else { "" })?;
        }
    }
    Ok(())
}

fn list_drives(addresses: DmaAddresses, out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "this executable was built {} SPDK", if cfg!(feature = "spdk") { "with" } else { "without" })?;
    let controllers = PciController::all(Path::new("/sys"));
    writeln!(out, "NVMe controllers on PCIe: {}", controllers.len())?;
    for controller in controllers {
        let address = controller.address();
        writeln!(out, "{address}, driver {}", controller.driver().as_deref().unwrap_or("none"))?;
        match controller.obstacle(addresses) {
            Some(obstacle) => writeln!(out, "  not usable with SPDK: {obstacle}")?,
            None => list_namespaces(&address, addresses, out)?,
        }
        for device in controller.block_devices().into_iter().map(DeviceName::Path) {
            match nvme_tools::inspect(&device) {
                Ok(found) => writeln!(out, "  {}", describe(&device, &found))?,
                Err(error) => writeln!(out, "  {error}")?,
            }
        }
    }
    Ok(())
}

/// Lists the namespaces of a controller through SPDK.
fn list_namespaces(address: &str, addresses: DmaAddresses, out: &mut impl Write) -> io::Result<()> {
    let name = |namespace| DeviceName::Nvme(TransportId::of_pci(address, namespace).with_addresses(addresses));
    let mut wanted = None;
    loop {
        wanted = match nvme_tools::inspect(&name(wanted)) {
            Ok(found) => {
                let (number, next) = found.namespace_ids.expect("SPDK has opened it");
                writeln!(out, "  {}", describe(&name(Some(number)), &found))?;
                next
            }
            Err(error) => {
                writeln!(out, "  {error}")?;
                match error {
                    ToolError::Open(DeviceOpenError::Nvme { error: NvmeOpenError::Unusable { next, .. }, .. }) => next,
                    _ => None,
                }
            }
        };
        if wanted.is_none() {
            return Ok(());
        }
    }
}

fn describe(device: &DeviceName, Inspection { geometry, serial, contents, .. }: &Inspection) -> String {
    let gibibytes = geometry.blocks as f64 * BLOCK_SIZE as f64 / f64::from(1 << 30);
    let serial = serial.as_ref().map_or("no serial number".to_owned(), |serial| format!("serial number {serial}"));
    let cache = if geometry.volatile_write_cache { "a" } else { "no" };
    format!("\"{device}\": {gibibytes:.1} GiB, {serial}, {cache} volatile write cache; holds {contents}")
        + &advise_on_write_unit(geometry.write_unit)
}

fn advise_on_write_unit(bytes: u32) -> String {
    if bytes as usize <= BLOCK_SIZE {
        return String::new();
    }
    format!(
        "\n  advice: it writes {} KiB for each small commit, which wears it. Prefer a drive with a write unit of 4 KiB, or \
         set data.wear_budget if durability is flush",
        bytes / 1024
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_write_unit_above_a_block_gets_advice() {
        let advice = [0, 4096, 16384].map(super::advise_on_write_unit);
        assert!(advice[0].is_empty() && advice[1].is_empty() && advice[2].contains("16 KiB"), "{advice:?}");
    }
}

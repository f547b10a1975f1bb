//! `pollux doctor` lists the NVMe devices of this host, their drivers, and what is stored on them. It writes nothing.

use crate::start_error::{StartError, system};
use base::{BLOCK_SIZE, DeviceName, TransportId};
use clap::Args;
use nvme_device::spdk::NvmeOpenError;
use nvme_device::{DeviceOpenError, PciController};
use nvme_tools::{Inspection, ToolError};
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

#[derive(Args, Debug, Clone)]
pub struct DoctorArgs {
    /// Look only at this file, block device or NVMe transport id, or at the device of this data directory.
    #[arg(value_name = "DEVICE")]
    pub device: Option<DeviceName>,
}

pub fn doctor(args: &DoctorArgs) -> Result<ExitCode, StartError> {
    let out = &mut io::stdout().lock();
    let printed = match &args.device {
        Some(name) => {
            let device = crate::device::named(name)?;
            writeln!(out, "{}", describe(&device, &nvme_tools::inspect(&device)?))
        }
        None => list_host(out),
    };
    printed.map(|()| ExitCode::SUCCESS).map_err(system("writing to the standard output"))
}

fn list_host(out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "this executable was built {} SPDK", if cfg!(feature = "spdk") { "with" } else { "without" })?;
    let hugepages = std::fs::read_to_string("/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages");
    writeln!(out, "free hugepages of 2 MiB: {}", hugepages.as_deref().map_or("0", str::trim))?;
    let controllers = PciController::all(Path::new("/sys"));
    writeln!(out, "NVMe controllers on PCIe: {}", controllers.len())?;
    for controller in controllers {
        let address = controller.address();
        writeln!(out, "{address}, driver {}", controller.driver().as_deref().unwrap_or("none"))?;
        match controller.obstacle() {
            Some(obstacle) => writeln!(out, "  not usable with SPDK: {obstacle}")?,
            None => list_namespaces(&address, out)?,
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
fn list_namespaces(address: &str, out: &mut impl Write) -> io::Result<()> {
    let name = |namespace| DeviceName::Nvme(TransportId::of_pci(address, namespace));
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
}

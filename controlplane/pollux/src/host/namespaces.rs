//! The namespaces of an NVMe drive, as the kernel shows them before the drive goes to vfio.

use crate::host::files::HostFiles;
use nvme_device::PciController;

/// The kernel's names for the namespaces of a drive, such as `nvme0n1`.
pub(super) fn block_devices(host: &HostFiles, address: &str) -> Vec<String> {
    let controller = PciController::all(&host.root().join("sys")).into_iter().find(|found| found.address() == address);
    let paths = controller.map(|controller| controller.block_devices()).unwrap_or_default();
    paths.iter().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect()
}

/// Why a node would refuse the namespace with this block device, and what to do.
pub(super) fn format_obstacle(host: &HostFiles, device: &str) -> Option<String> {
    let attribute = |name: &str| host.text(&format!("sys/class/block/{device}/{name}"));
    let number = |name: &str| attribute(name)?.parse::<u32>().ok();
    if attribute("queue/zoned").is_some_and(|model| model != "none") {
        return Some(format!("{device} is zoned; choose a conventional namespace"));
    }
    let fault = match (number("metadata_bytes"), number("queue/logical_block_size")) {
        (Some(bytes @ 1..), _) => format!("{bytes} bytes of metadata in each block"),
        (_, Some(bytes)) if ![512, 4096].contains(&bytes) => format!("blocks of {bytes} bytes"),
        _ => return None,
    };
    Some(format!(
        "{device} has {fault}, and Pollux needs 512 or 4096 bytes without metadata; find such a format with `nvme id-ns \
         -H /dev/{device}`, and run `nvme format --lbaf=NUMBER /dev/{device}` before you bind the drive. That erases it"
    ))
}

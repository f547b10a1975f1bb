//! The sizes of a namespace that is a file, and whether the host allows them.

use crate::options::{DataplaneError, DataplaneOptions};
use base::{BLOCK_SIZE, FileError};
use nvme_device::DeviceOpenError;
use nvme_format::region::{FormatPlan, LANES_MIN, initial_blocks};
use rustix::process::{Resource, getrlimit};
use settings::DataOptions;
use std::path::Path;

/// What the control plane takes of the file system at a first start: its reserve of 4 MiB, and its small files.
const CONTROL_PLANE_BYTES: u64 = 5 << 20;

/// The largest size of the file: that of the settings, or nine tenths of the free space. The file has taken `taken`
/// bytes of the free space already.
pub(crate) fn size_max(options: &DataplaneOptions, file: &Path, taken: u64) -> Result<u64, FileError> {
    if let Some(size) = options.config.data.size {
        return Ok(size);
    }
    let directory = existing_directory(file);
    let free = nvme_device::free_bytes(directory).map_err(FileError::on("measuring the free space of", directory))?;
    Ok((free + taken) / 10 * 9)
}

/// The number and the size of the rings of a new journal, for so many CPUs and within `journal_max`. Each start
/// divides the journal anew, so only their product and the largest ring matter.
pub(crate) fn journal_plan(data: &DataOptions, cpus: u16) -> (u16, u64) {
    let Some(most) = data.journal_max else { return (cpus, data.lane_ring) };
    let ring_bytes = data.lane_ring.min(most / u64::from(LANES_MIN));
    (cpus.min(u16::try_from(most / ring_bytes).unwrap_or(u16::MAX)), ring_bytes)
}

/// The size of a new file: its fixed regions and its first slabs. If `bytes_max` is too small for them, the file
/// gets all of it, and formatting reports the error.
pub(crate) fn first_size(bytes_max: u64, lanes: u16, ring_bytes: u64, slab_bytes: Option<u64>) -> u64 {
    let blocks_max = bytes_max / BLOCK_SIZE as u64;
    let plan = FormatPlan { blocks: 0, blocks_max, cpus: lanes, ring_bytes, slab_bytes };
    initial_blocks(plan).unwrap_or(blocks_max) * BLOCK_SIZE as u64
}

/// Whether the file is missing or empty. Opening an empty file would enlarge it.
pub(crate) fn is_lost(file: &Path) -> bool {
    match std::fs::metadata(file) {
        Ok(found) => found.is_file() && found.len() == 0,
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// The length of the file, unless it is missing or empty.
pub(crate) fn present_size(file: &Path) -> Option<u64> {
    std::fs::metadata(file).ok().map(|found| found.len()).filter(|bytes| *bytes > 0)
}

/// Fails if this process may not write the end of a file of this size.
pub(crate) fn ensure_within_limit(bytes: u64) -> Result<(), DataplaneError> {
    match getrlimit(Resource::Fsize).current {
        Some(limit) if limit < bytes => Err(DataplaneError::FileSizeLimit { bytes, limit }),
        _ => Ok(()),
    }
}

/// Fails if the file system has no room for a new file of this size beside the control plane's files.
pub(crate) fn ensure_room(file: &Path, bytes: u64) -> Result<(), DeviceOpenError> {
    let wanted = bytes + CONTROL_PLANE_BYTES;
    match rustix::fs::statvfs(existing_directory(file)) {
        Ok(facts) if !nvme_device::has_room(&facts, wanted) => {
            Err(DeviceOpenError::NoSpace { path: file.to_owned(), wanted })
        }
        _ => Ok(()),
    }
}

/// The directory of the file, or the nearest one above it, because the data directory may not exist yet.
fn existing_directory(file: &Path) -> &Path {
    file.ancestors().skip(1).find(|folder| folder.exists()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use settings::NodeConfig;

    #[test]
    fn a_new_journal_has_at_most_4_gib_unless_its_rings_are_set() {
        let plan = |text: &str, cpus| journal_plan(&NodeConfig::read("node.toml", text, &[]).unwrap().data, cpus);
        assert_eq!([plan("", 2), plan("", 96)], [(2, 1 << 30), (4, 1 << 30)]);
        assert_eq!(plan("[data]\nlane_ring = \"2GiB\"", 96), (96, 2 << 30));
        assert_eq!(plan("[data]\nlane_ring = \"256MiB\"\njournal_max = \"4GiB\"", 96), (16, 256 << 20));
        assert_eq!(journal_plan(&NodeConfig::laptop(&[]).unwrap().data, 96), (64, 64 << 20));
    }
}

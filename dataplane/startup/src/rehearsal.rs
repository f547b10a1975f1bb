//! Finds out why a start of the data plane would fail, for `pollux doctor`. It changes nothing. It binds the
//! listeners of the kernel for a moment, and opens no network device.

use crate::cpus::{count_data_cores, lanes_to_format};
use crate::drive::Progress;
use crate::listeners::bind_with;
use crate::namespace_file::{
    ensure_room, ensure_within_limit, first_size, is_lost, journal_plan, present_size, size_max,
};
use crate::open::{probe, spdk_options};
use crate::options::{DataplaneError, DataplaneOptions, DriveOptions, system};
use arena::Region;
use base::{BLOCK_SIZE, DeviceName};
use nvme_device::spdk::SpdkOptions;
use nvme_device::{Access, DeviceOpenOptions, Engine, FileOptions};
use nvme_format::Superblock;
use nvme_format::region::{FormatPlan, RegionMap};
use nvme_format::superblock::SuperblockReading;
use nvme_log::{FormatError, OpenError};
use std::net::TcpListener;
use std::path::Path;

/// Returns the errors that a start with these options would meet. It does not recover the namespace.
pub fn rehearse_start(options: &DataplaneOptions) -> Vec<DataplaneError> {
    let mut errors = Vec::new();
    match lanes_to_format(&options.config.node.cores) {
        Ok(lanes) => {
            errors.extend(options.drives.iter().filter_map(|drive| check_namespace(options, drive, lanes).err()))
        }
        Err(error) => errors.push(error),
    }
    if options.drives.iter().any(|drive| matches!(drive.device, DeviceName::Path(_)))
        && options.engine() == Engine::Uring
    {
        errors.extend(nvme_device::check_engine(Engine::Uring).err().map(DataplaneError::from));
    }
    errors.extend(check_memory(options).err());
    // All sockets are bound at the same time, because two listeners may want one address.
    let on_kernel = options.client_listeners().filter(|(_, listener)| listener.on_port.is_none());
    let sockets: Vec<_> = on_kernel.map(|(_, listener)| bind_with(listener, TcpListener::bind)).collect();
    errors.extend(sockets.into_iter().filter_map(Result::err));
    errors
}

/// Maps one core's share of each budget. That takes addresses, and no physical memory.
fn check_memory(options: &DataplaneOptions) -> Result<(), DataplaneError> {
    let network = &options.config.network;
    let cores = count_data_cores(&options.config.node.cores)?;
    for budget in [network.receive_budget, network.copy_out_window, network.tail_cache, network.read_cache] {
        let share = usize::try_from(budget).unwrap_or(usize::MAX) / cores;
        Region::anonymous(share.max(1)).map_err(system("map memory for the budgets in [network]; lower them"))?;
    }
    Ok(())
}

fn check_namespace(options: &DataplaneOptions, drive: &DriveOptions, lanes: u16) -> Result<(), DataplaneError> {
    let read_only = match &drive.device {
        DeviceName::Path(path) if is_lost(path) => return check_new_file(options, drive, path, lanes),
        DeviceName::Path(path) => {
            present_size(path).map_or(Ok(()), ensure_within_limit)?;
            let file = FileOptions { access: Access::ReadOnly, ..FileOptions::new(path) };
            DeviceOpenOptions::File { file, engine: Engine::Threaded }
        }
        DeviceName::Nvme(transport) => {
            let spdk = spdk_options(options, transport);
            DeviceOpenOptions::Spdk(SpdkOptions { access: Access::ReadOnly, ..spdk })
        }
    };
    let device = nvme_device::open(&read_only)?;
    match probe(&device, &Progress::default())? {
        SuperblockReading::Present { superblock, .. } => {
            check_formatted(options, drive, &superblock, device.geometry().blocks)
        }
        SuperblockReading::Unreadable => Err(OpenError::Unreadable.into()),
        SuperblockReading::Newer(newer) => Err(OpenError::Newer(newer).into()),
        SuperblockReading::Empty if !drive.is_new => Err(DataplaneError::Lost(drive.device.clone())),
        SuperblockReading::Empty if drive.device.is_raw() => Err(DataplaneError::NotFormatted(drive.device.clone())),
        // A start that could not format its file has left it behind.
        SuperblockReading::Empty => device.path().map_or(Ok(()), |path| check_new_file(options, drive, path, lanes)),
    }
}

fn check_new_file(
    options: &DataplaneOptions,
    drive: &DriveOptions,
    path: &Path,
    lanes: u16,
) -> Result<(), DataplaneError> {
    if !drive.is_new {
        return Err(DataplaneError::Lost(drive.device.clone()));
    }
    let bytes_max = size_max(options, path, 0)?;
    let blocks = bytes_max / BLOCK_SIZE as u64;
    let (lanes, ring_bytes) = journal_plan(&options.config.data, lanes);
    let plan = FormatPlan { blocks, blocks_max: blocks, cpus: lanes, ring_bytes, slab_bytes: options.config.data.slab };
    let most = RegionMap::compute(plan).map_err(FormatError::from)?.cores_max();
    let cores = cores_of_a_drive(options)?;
    if cores > most {
        return Err(OpenError::TooManyCores { cores, most }.into());
    }
    if is_lost(path) {
        let bytes = first_size(bytes_max, lanes, plan.ring_bytes, plan.slab_bytes);
        ensure_within_limit(bytes)?;
        ensure_room(path, bytes)?;
    }
    Ok(())
}

fn check_formatted(
    options: &DataplaneOptions,
    drive: &DriveOptions,
    superblock: &Superblock,
    blocks: u64,
) -> Result<(), DataplaneError> {
    options.identify(drive, superblock)?;
    let cores = cores_of_a_drive(options)?;
    Ok(nvme_log::ensure_fits(superblock, blocks, cores)?)
}

/// The most cores that one drive gets.
fn cores_of_a_drive(options: &DataplaneOptions) -> Result<u16, DataplaneError> {
    Ok(count_data_cores(&options.config.node.cores)?.div_ceil(options.drives.len()) as u16)
}

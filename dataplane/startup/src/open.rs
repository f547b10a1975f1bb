//! Opens the device of one drive, and formats or recovers its namespace, before any client is served.

use crate::cpus::lanes_to_format;
use crate::drive::{Progress, drive, map_memory};
use crate::lane_workers::{LaneWorkers, run_jobs};
use crate::namespace_file::{ensure_within_limit, first_size, is_lost, journal_plan, present_size, size_max};
use crate::options::{DataplaneError, DataplaneOptions, DriveOptions, system};
use crate::shared::{MIB, STAGING_BYTES, oversized_max, store_options};
use arena::{Arena, ArenaSize};
use base::{CoreId, DeviceName, Durability, NodeId, Uuid};
use nvme_device::spdk::SpdkOptions;
use nvme_device::{Access, Device, DeviceOpenOptions, DeviceQueue, QueueOptions};
use nvme_format::superblock::{Generation, SuperblockReading};
use nvme_log::{FormatOptions, Formatting, OpenError, OpenOptions, Opened, Opening, RecoveryReport, SuperblockProbe};
use nvme_plan::Namespace;
use std::ops::ControlFlow;

/// Memory for the recovery of a drive, which writes the checkpoints of all its cores.
const OPENING_BYTES: usize = 128 * MIB;
/// Size of a namespace that exists only in memory. Only its written blocks take memory.
const EPHEMERAL_BYTES: u64 = 64 << 30;
/// Largest journal ring on a file system without `fallocate`, where the first start has to write zeroes to all of a new
/// file.
const WRITTEN_RING_MAX: u64 = 128 << 20;
/// The namespace that stands in for an absent drive has so many bytes for each core, and rings of this size.
const STAND_IN_BYTES: u64 = 256 << 20;
const STAND_IN_RING: u64 = 1 << 20;

/// The start of one drive.
pub(crate) struct DriveStart<'a> {
    pub(crate) options: &'a DataplaneOptions,
    pub(crate) drive: &'a DriveOptions,
    /// Journal lanes of a new namespace.
    pub(crate) lanes: u16,
    /// The CPUs of the drive's cores, and those of all other threads.
    pub(crate) cpus: &'a [usize],
    pub(crate) others: &'a [usize],
    /// The data cores of the whole node, which share its budgets.
    pub(crate) node_cores: usize,
    pub(crate) progress: &'a Progress,
}

impl DriveStart<'_> {
    /// Opens the device for writing, unless its superblock shows that it is not this node's. A mistake in `data.device`
    /// must neither change another node's namespace nor take anybody's reservation. Returns the id of the drive that is
    /// on the device.
    pub(crate) fn open_own_device(&self) -> Result<(Device, Uuid), DataplaneError> {
        let DriveStart { options, drive, lanes, .. } = *self;
        let open = |access| open_device(options, drive, lanes, self.cpus.len() as u16, access);
        if matches!(&drive.device, DeviceName::Nvme(id) if id.pci_address().is_none()) {
            self.ensure_own(&open(Access::ReadOnly)?)?;
        }
        let device = open(Access::ReadWrite)?;
        // Check the device that the node will write to. Over TCP this repeats the check, because the new connection may
        // have reached another target. That target then keeps its data, though not its reservation.
        let id = if options.ephemeral { drive.id } else { self.ensure_own(&device)? };
        tracing::debug!(%device, "opened the device");
        Ok((device, id))
    }

    fn ensure_own(&self, device: &Device) -> Result<Uuid, DataplaneError> {
        match probe(device, self.progress).map_err(|error| error.on(device))? {
            SuperblockReading::Present { superblock, .. } => Ok(self.options.identify(self.drive, &superblock)?.id),
            SuperblockReading::Unreadable => Err(OpenError::Unreadable.into()),
            SuperblockReading::Newer(newer) => Err(OpenError::Newer(newer).into()),
            SuperblockReading::Empty => ensure_formattable(self.drive, device).map(|()| self.drive.id),
        }
    }

    /// Recovers the namespace, and formats it first if it is empty.
    pub(crate) fn open_namespace(&self, device: &Device) -> Result<Opened, DataplaneError> {
        let opened = self.recover_or(device, |queue| {
            ensure_formattable(self.drive, device)?;
            format_device(self.options, self.drive, self.lanes, false, device, queue)
        });
        let opened = opened.map_err(|error| error.on(device))?;
        warn_of_changes(&opened.report);
        Ok(opened)
    }

    /// An empty namespace in memory. It lets the cores of a drive that did not open serve clients.
    pub(crate) fn open_stand_in(&self) -> Result<(Device, Opened), DataplaneError> {
        let cores = self.cpus.len() as u16;
        let blocks = u64::from(cores) * STAND_IN_BYTES / base::BLOCK_SIZE as u64;
        let device = nvme_device::open(&DeviceOpenOptions::Memory { blocks })?;
        let format = FormatOptions { ring_bytes: STAND_IN_RING, ..format_options(self.options, self.drive, cores) };
        let opened = self.recover_or(&device, |queue| write_format(format, queue))?;
        Ok((device, opened))
    }

    fn recover_or(
        &self,
        device: &Device,
        format: impl FnOnce(&mut DeviceQueue) -> Result<(), DataplaneError>,
    ) -> Result<Opened, DataplaneError> {
        let queue_options = QueueOptions { worker_cpus: self.others.to_vec(), ..QueueOptions::default() };
        let queue = &mut device.attach(&queue_options).map_err(system("create a queue of the device"))?;
        let store = store_options(self.options, self.node_cores, device);
        let open =
            OpenOptions { cores: self.cpus.len() as u16, store, boot: boot_uuid(&boot_id()), accept_loss: false };
        let size = ArenaSize { bytes: OPENING_BYTES, oversized_max: oversized_max(self.options) };
        let arena = map_memory(queue, CoreId(0), size)?;
        let generation = Generation(random_bits()?);
        let recover = |queue: &mut DeviceQueue| {
            let mut opening = Opening::with_generation(open.clone(), &device.geometry(), arena.clone(), generation);
            if self.options.is_member {
                opening = opening.for_member();
            }
            self.run_opening(device, queue, &arena, opening.lending_jobs())
        };
        match recover(queue)? {
            Err(OpenError::NotFormatted) => {
                format(queue)?;
                Ok(recover(queue)??)
            }
            opened => Ok(opened?),
        }
    }

    /// The outer error is one of the threads that run the opening's jobs.
    fn run_opening(
        &self,
        device: &Device,
        queue: &mut DeviceQueue,
        arena: &Arena,
        mut opening: Opening,
    ) -> Result<Result<Opened, OpenError>, DataplaneError> {
        loop {
            let next = drive(queue, self.progress, |now, plan, completion| match completion {
                Some(completion) => {
                    opening.on_completion(now, completion);
                    None
                }
                None => match opening.poll(now, plan) {
                    Some(result) => Some(ControlFlow::Break(result)),
                    None => Some(opening.take_jobs()).filter(|jobs| !jobs.is_empty()).map(ControlFlow::Continue),
                },
            });
            match next {
                ControlFlow::Break(result) => return Ok(result),
                ControlFlow::Continue(jobs) => {
                    let workers = LaneWorkers { device, cpus: self.cpus, others: self.others, progress: self.progress };
                    run_jobs(workers, (queue, arena), jobs)?.into_iter().for_each(|result| opening.on_job_done(result));
                }
            }
        }
    }
}

pub(crate) fn probe(device: &Device, progress: &Progress) -> Result<SuperblockReading, DataplaneError> {
    let queue = &mut device.attach(&QueueOptions::default()).map_err(system("create a queue of the device"))?;
    let arena = map_memory(queue, CoreId(0), ArenaSize { bytes: MIB, oversized_max: 0 })?;
    let mut probe = SuperblockProbe::new(&device.geometry(), arena);
    let read = drive(queue, progress, |_, plan, completion| match completion {
        Some(completion) => {
            probe.on_completion(completion);
            None
        }
        None => probe.poll(plan),
    });
    // The last poll may have found the device lost. Then this process must not connect again.
    Ok(device.failure().map_or(read, Err).map_err(OpenError::Device)?)
}

/// A start formats only the file of a new drive. A few blocks of zeroes do not prove that a raw device is empty.
fn ensure_formattable(drive: &DriveOptions, device: &Device) -> Result<(), DataplaneError> {
    match (drive.is_new, device.geometry().grows) {
        (false, _) => Err(DataplaneError::Lost(drive.device.clone())),
        (true, false) => Err(DataplaneError::NotFormatted(drive.device.clone())),
        (true, true) => Ok(()),
    }
}

/// The options with which SPDK opens one of the node's drives.
pub(crate) fn spdk_options(options: &DataplaneOptions, transport: &base::TransportId) -> SpdkOptions {
    let transport_of =
        |drive: &DriveOptions| if let DeviceName::Nvme(id) = &drive.device { Some(id.clone()) } else { None };
    let all_drives = options.drives.iter().filter_map(transport_of).collect();
    SpdkOptions { all_drives, ..SpdkOptions::new(transport.clone(), options.seed) }
}

/// `access` matters only with SPDK.
fn open_device(
    options: &DataplaneOptions,
    drive: &DriveOptions,
    lanes: u16,
    cores: u16,
    access: Access,
) -> Result<Device, DataplaneError> {
    let data = &options.config.data;
    let block = base::BLOCK_SIZE as u64;
    if options.ephemeral {
        let blocks = data.size.unwrap_or(EPHEMERAL_BYTES) / block;
        return Ok(nvme_device::open(&DeviceOpenOptions::Memory { blocks })?);
    }
    let mut file = match &drive.device {
        DeviceName::Path(path) => nvme_device::FileOptions::new(path),
        DeviceName::Nvme(transport) => {
            let spdk = SpdkOptions { queues: cores, access, ..spdk_options(options, transport) };
            return Ok(nvme_device::open(&DeviceOpenOptions::Spdk(spdk))?);
        }
    };
    if data.durability == Durability::Cache {
        file = file.with_cached_writes(rustix::param::page_size());
    }
    let engine = options.engine();
    if drive.device.is_raw() {
        // With `Durability::Cache`, the loop itself writes to the page cache. Linux blocks such writes during a
        // discard, so a trim would stall the loop.
        file.trims = data.durability == Durability::Flush;
        return Ok(nvme_device::open(&DeviceOpenOptions::File { file, engine })?);
    }
    if !drive.is_new && is_lost(&file.path) {
        return Err(DataplaneError::Lost(drive.device.clone()));
    }
    let bytes_max = size_max(options, &file.path, 0)?;
    let (lanes, ring_bytes) = journal_plan(data, lanes);
    let new_size = first_size(bytes_max, lanes, ring_bytes, data.slab);
    ensure_within_limit(present_size(&file.path).unwrap_or(new_size))?;
    file.create = Some(new_size);
    file.create_written = Some(first_size(bytes_max, lanes, ring_bytes.min(WRITTEN_RING_MAX), data.slab));
    Ok(nvme_device::open(&DeviceOpenOptions::File { file, engine })?)
}

fn format_options(options: &DataplaneOptions, drive: &DriveOptions, lanes: u16) -> FormatOptions {
    FormatOptions::new(options.cluster_in_superblock(), NodeId(options.config.node.id), drive.id, lanes)
}

fn format_device(
    options: &DataplaneOptions,
    drive: &DriveOptions,
    lanes: u16,
    erases: bool,
    device: &Device,
    queue: &mut DeviceQueue,
) -> Result<(), DataplaneError> {
    let (lanes, ring_bytes) = journal_plan(&options.config.data, lanes);
    let mut format = format_options(options, drive, lanes);
    format.ring_bytes = ring_bytes;
    format.slab_bytes = options.config.data.slab;
    format.erases = erases;
    if device.writes_new_space() {
        format.ring_bytes = format.ring_bytes.min(WRITTEN_RING_MAX);
    }
    if let Some(file) = device.path().filter(|_| device.geometry().grows) {
        format.bytes_max = size_max(options, file, device.geometry().blocks * base::BLOCK_SIZE as u64)?;
    }
    write_format(format, queue)
}

fn write_format(format: FormatOptions, queue: &mut DeviceQueue) -> Result<(), DataplaneError> {
    let arena = map_memory(queue, CoreId(0), ArenaSize { bytes: STAGING_BYTES, oversized_max: 0 })?;
    let mut formatting = Formatting::with_id(format, queue.geometry(), arena, Uuid(random_bits()?))?;
    let superblock = drive(queue, &Progress::default(), |_, plan, completion| match completion {
        Some(completion) => {
            formatting.on_completion(completion);
            None
        }
        None => formatting.poll(plan),
    })?;
    tracing::debug!(namespace = %superblock.namespace, lanes = superblock.map.lanes, "formatted the namespace");
    Ok(())
}

/// Logs what the opening has changed for good.
fn warn_of_changes(report: &RecoveryReport) {
    if let Some(warning) = report.upgrade_warning() {
        tracing::warn!("{warning}");
    }
    for shard in &report.unreadable_shards {
        tracing::error!(
            shard = shard.0,
            "both checkpoints of a core are damaged, so its partitions are suspect; the node fetches them from other replicas"
        );
    }
    for partition in &report.undone_imports {
        tracing::warn!(%partition, "an import into this partition did not end, so its records were removed; stop the node and run `pollux import` again");
    }
}

/// 128 bits from the operating system. Bits that follow from `DataplaneOptions::seed` would be as easy to guess as 64.
fn random_bits() -> Result<u128, DataplaneError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| system("get random numbers")(error.into()))?;
    Ok(u128::from_le_bytes(bytes))
}

/// The kernel's id of the current boot of this host.
#[cfg(target_os = "linux")]
pub(crate) fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn boot_id() -> String {
    let asked = std::process::Command::new("/usr/sbin/sysctl").args(["-n", "kern.bootsessionuuid"]).output();
    asked.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
}

/// The boot id as a number. Never zero: `pollux repair` writes zero into a namespace that it has changed.
pub(crate) fn boot_uuid(text: &str) -> Uuid {
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    Uuid(u128::from_str_radix(&digits, 16).unwrap_or(0).max(1))
}

/// Formats the drive with this index, and does nothing else. Refuses one that is not empty, unless it `erases`.
pub fn format_namespace(options: &DataplaneOptions, drive: usize, erases: bool) -> Result<(), DataplaneError> {
    let drive = &options.drives[drive];
    let lanes = lanes_to_format(&options.config.node.cores)?;
    let device = open_device(options, drive, lanes, 1, Access::ReadWrite)?;
    let mut queue = device.attach(&QueueOptions::default()).map_err(system("create a queue of the device"))?;
    format_device(options, drive, lanes, erases, &device, &mut queue)
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_core::may_have_lost;

    #[test]
    fn a_repaired_namespace_may_have_lost_records() {
        let boot = boot_uuid("c0ffee00-1234-5678-9abc-def012345678\n");
        let sound = RecoveryReport { previous_boot: boot, ..RecoveryReport::default() };
        assert!(!may_have_lost(&sound));
        assert!(!may_have_lost(&RecoveryReport { first: true, previous_boot: Uuid::ZERO, ..sound.clone() }));
        assert!(may_have_lost(&RecoveryReport { previous_boot: Uuid::ZERO, ..sound.clone() }));
        let suspects = vec![(base::PartitionId::default(), base::Offset(4))];
        assert!(!may_have_lost(&RecoveryReport { suspects, ..sound }));
        assert_ne!(boot_uuid(""), Uuid::ZERO, "a host without a boot id does not look like a repair");
    }
}

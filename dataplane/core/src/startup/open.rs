//! Opens the device, and formats or recovers the namespace, before any client is served.

use crate::driver::clock;
use crate::startup::cpus::{CpuPlan, lanes_to_format};
use crate::startup::drive::{drive, map_memory};
use crate::startup::lane_workers::run_jobs;
use crate::startup::namespace_file::{ensure_within_limit, first_size, is_lost, journal_plan, present_size, size_max};
use crate::startup::options::{DataplaneError, DataplaneOptions, system};
use crate::storage::cache_growth::CACHED_PART;
use crate::storage::host_memory::HostMemory;
use arena::{Arena, ArenaSize, Dma, SharedPages};
use base::{CoreId, DeviceName, Durability, FileError, NodeId, RepeatedEvents, Uuid};
use counters::Words;
use net::kernel_socket::{SocketOptions, Waker};
use nvme_device::spdk::{NvmeOpenError, SpdkOptions};
use nvme_device::{Access, Device, DeviceOpenError, DeviceOpenOptions, DeviceQueue, QueueOptions, Wake};
use nvme_format::superblock::{Generation, SuperblockReading};
use nvme_log::{
    FormatOptions, Formatting, OVERSIZED_MAX, OpenError, OpenOptions, Opened, Opening, RecoveryReport, StoreOptions,
    SuperblockProbe,
};
use nvme_plan::Namespace;
use session::NodeFacts;
use settings::SyncMethod;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;

/// Shared by all cores.
pub(crate) struct Shared {
    pub(crate) options: DataplaneOptions,
    pub(crate) plan: CpuPlan,
    /// Journal lanes of a new namespace.
    pub(crate) lanes: u16,
    pub(crate) device: Device,
    pub(crate) words: Words,
    pub(crate) facts: Arc<NodeFacts>,
    pub(crate) tls: tls::NodeTls,
    /// A setting or the measurement of an earlier run says that one durable write is faster than a write and a flush.
    /// With SPDK, this is the default.
    pub(crate) prefers_durable_writes: bool,
    /// Registers the memory of the log with the cards and with the device. `None` if the device alone decides.
    pub(crate) log_dma: Option<Arc<dyn Dma>>,
    /// The memory that the node may use. `None` if its caches have fixed sizes.
    pub(crate) memory: Option<HostMemory>,
    pub(crate) terminate: Arc<AtomicBool>,
    /// The metadata offset that created the newest stored partition, once all cores are built. Negative without one.
    pub(crate) newest_creation: AtomicI64,
    pub(crate) throttles: partition::ReplicationThrottles,
}

pub(crate) const MIB: usize = 1 << 20;
/// Memory of the log in addition to its caches, for commits, checkpoints and reads in flight.
const STAGING_BYTES: usize = 32 * MIB;
/// So many of the longest buffers may exist at a time on one core: for example for an append, a read and the cleaner.
const OVERSIZED_BUFFERS: usize = 3;
/// Room for the headers and the padding that the log writes with the largest batch.
const LARGEST_BATCH_FRAMING: usize = 2 * MIB;
/// Memory for the recovery on core 0, which writes the checkpoints of all cores.
const OPENING_BYTES: usize = 128 * MIB;
/// Size of a namespace that exists only in memory. Only its written blocks take memory.
const EPHEMERAL_BYTES: u64 = 64 << 30;
/// Largest journal ring on a file system without `fallocate`, where the first start has to write zeroes to all of a new
/// file.
const WRITTEN_RING_MAX: u64 = 128 << 20;
/// Time between two attempts to connect to an NVMe controller.
const CONNECT_INTERVAL: Duration = Duration::from_millis(100);

impl Shared {
    pub(crate) fn new(options: DataplaneOptions, plan: CpuPlan, lanes: u16) -> Result<Shared, DataplaneError> {
        let device = wait_for_device(&options, lanes, plan.data.len() as u16)?;
        let prefers_durable_writes = match options.config.data.sync {
            // With SPDK, FUA is always one command, so there is nothing to measure.
            SyncMethod::Auto => matches!(options.namespace, DeviceName::Nvme(_)),
            method => method == SyncMethod::Dsync,
        };
        tracing::debug!(%device, "opened the device");
        let listeners: Vec<String> = options.client_listeners().map(|(_, listener)| listener.name.clone()).collect();
        let facts = NodeFacts {
            node: NodeId(options.config.node.id),
            cluster_id: options.cluster_id.clone(),
            sasl: sasl::NodeSasl::new(&options.config.broker, &listeners)?,
            listeners,
            log_dir: options.config.data.directory.display().to_string(),
        };
        Ok(Shared {
            device,
            words: shared_counters(&options, plan.data.len())?,
            tls: tls::NodeTls::new(&options.config.broker, &facts.listeners)?,
            facts: Arc::new(facts),
            prefers_durable_writes,
            log_dma: None,
            memory: (options.config.network.caches_grow && !options.ephemeral).then(HostMemory::look).flatten(),
            terminate: Arc::default(),
            newest_creation: AtomicI64::new(-1),
            throttles: partition::ReplicationThrottles::new(&options.config.broker),
            plan,
            lanes,
            options,
        })
    }

    pub(crate) fn cores(&self) -> u16 {
        self.plan.data.len() as u16
    }

    /// One core's share of a node-wide budget.
    pub(crate) fn share(&self, budget: u64) -> usize {
        (usize::try_from(budget).unwrap_or(usize::MAX) / self.plan.data.len()).max(MIB)
    }

    /// In Kafka's settings, -1 leaves the size of a buffer to the system.
    pub(crate) fn socket_options(&self) -> SocketOptions {
        let values = self.options.config.broker.typed();
        let buffer = |bytes: i32| usize::try_from(bytes).ok().filter(|bytes| *bytes > 0);
        SocketOptions {
            backlog: values.socket_listen_backlog_size.max(1),
            send_buffer: buffer(values.socket_send_buffer_bytes),
            receive_buffer: buffer(values.socket_receive_buffer_bytes),
        }
    }

    pub(crate) fn store_options(&self) -> StoreOptions {
        let network = &self.options.config.network;
        let retention_interval = self.options.config.broker.typed().log_retention_check_interval_ms.max(1);
        let watermark_interval = self.options.config.broker.typed().replica_high_watermark_checkpoint_interval_ms;
        StoreOptions {
            durability: self.options.config.data.durability,
            durable_writes: self.prefers_durable_writes && self.device.geometry().durable_writes,
            copy_out_window: self.share(network.copy_out_window),
            tail_cache: self.share(network.tail_cache),
            read_cache: self.share(network.read_cache),
            index_cache: self.share(network.index_budget),
            retention_interval: Duration::from_millis(retention_interval as u64),
            high_watermark_interval: Duration::from_millis(watermark_interval.clamp(1, i32::MAX.into()) as u64),
            bytes_max: self.options.config.data.size.filter(|_| self.device.geometry().grows).unwrap_or(0),
            trims: self.options.config.data.trim,
            wear_budget: self.options.config.data.wear_budget,
            scrub_interval: self.options.config.data.scrub_interval,
            scrub_bytes_per_second: self.options.config.data.scrub_rate,
            ..StoreOptions::default()
        }
    }

    pub(crate) fn store_arena(&self, queue: &mut DeviceQueue, core: CoreId) -> Result<Arena, DataplaneError> {
        let options = self.store_options();
        let bytes = options.copy_out_window + options.tail_cache + options.read_cache + STAGING_BYTES;
        let dma = self.log_dma.clone().or_else(|| queue.dma());
        let size = ArenaSize { bytes, oversized_max: self.oversized_max() };
        // Memory that is registered with a device cannot grow.
        let growth = self.memory.filter(|_| dma.is_none()).map(|memory| self.cache_growth_max(memory, &options));
        let arena = match growth.and_then(|growth| Arena::growing(core, bytes, growth).ok()) {
            Some(arena) => arena,
            None => nvme_device::arena_registered_with(dma, queue, &mut clock::now, core, size)?,
        };
        arena.allow_oversized_together(size.oversized_max.saturating_mul(OVERSIZED_BUFFERS));
        Ok(arena)
    }

    /// The bytes by which the caches of one core may grow.
    fn cache_growth_max(&self, memory: HostMemory, options: &StoreOptions) -> usize {
        let fixed = options.copy_out_window + options.tail_cache + options.read_cache + options.index_cache;
        self.share(memory.total / CACHED_PART).saturating_sub(fixed)
    }

    /// Bytes of the longest buffer of the log: for a batch that fills a request, or for a part of a checkpoint.
    fn oversized_max(&self) -> usize {
        let request_max = self.options.config.broker.typed().socket_request_max_bytes.max(0) as usize;
        (request_max + LARGEST_BATCH_FRAMING).max(OVERSIZED_MAX)
    }

    /// Creates a core's queue of the device. The queue wakes the core when a request completes.
    pub(crate) fn attach(&self, core: CoreId, waker: Waker) -> Result<DeviceQueue, DataplaneError> {
        let (wake, worker_cpus) = (Some(Wake::new(move || waker.wake())), self.plan.others.clone());
        let options = QueueOptions { core, wake, worker_cpus };
        self.device.attach(&options).map_err(system("create a queue of the device"))
    }
}

/// Whether the records lie outside the file system of the counters.
fn has_records_elsewhere(options: &DataplaneOptions) -> bool {
    let DeviceName::Path(namespace) = &options.namespace else { return true };
    let file_system = |path: &Path| path.ancestors().find_map(|path| path.metadata().ok()).map(|facts| facts.dev());
    !options.ephemeral && file_system(namespace) != options.counters.parent().and_then(file_system)
}

/// The counters in a file that the control plane maps. If neither the file system nor memory has room for it, the node
/// still serves clients: they may have to delete topics to make room.
fn shared_counters(options: &DataplaneOptions, cores: usize) -> Result<Words, DataplaneError> {
    let create = if has_records_elsewhere(options) { SharedPages::create_in_memory } else { SharedPages::create };
    match create(&options.counters, counters::mapping_bytes(cores)) {
        Ok(pages) => Ok(Arc::new(pages)),
        Err(error) if base::is_full(error.kind()) => {
            let path = options.counters.display();
            tracing::warn!(%path, %error, "there is no room for the file with the data plane's metrics; they are missing until the node restarts with more room");
            // The control plane would read an old or incomplete file as the metrics of this run.
            let _ = std::fs::remove_file(&options.counters);
            Ok(counters::heap_words(cores))
        }
        Err(error) => Err(FileError::new("creating", &options.counters, error).into()),
    }
}

/// Opens the device, and tries again as long as an NVMe namespace is away.
fn wait_for_device(options: &DataplaneOptions, lanes: u16, cores: u16) -> Result<Device, DataplaneError> {
    let mut warnings = RepeatedEvents::default();
    loop {
        match open_own_device(options, lanes, cores) {
            Err(DataplaneError::Device(error @ DeviceOpenError::Nvme { error: NvmeOpenError::Away(_), .. })) => {
                // Each reason is logged once. SPDK puts changing addresses into its messages.
                if warnings.begins(clock::monotonic(), error.to_string().replace(|c: char| c.is_ascii_hexdigit(), "")) {
                    tracing::warn!(%error, "the device is away; trying to connect every {CONNECT_INTERVAL:?}");
                }
                std::thread::sleep(CONNECT_INTERVAL);
            }
            Err(error @ DataplaneError::Device(DeviceOpenError::Nvme { error: NvmeOpenError::Lost(_), .. })) => {
                return Err(DataplaneError::DeviceLost(Box::new(error)));
            }
            opened => return opened,
        }
    }
}

/// Opens the device for writing, unless its superblock shows that it is not this node's. A mistake in `data.device`
/// must neither change another node's namespace nor take anybody's reservation.
fn open_own_device(options: &DataplaneOptions, lanes: u16, cores: u16) -> Result<Device, DataplaneError> {
    let reserves = matches!(&options.namespace, DeviceName::Nvme(id) if id.pci_address().is_none());
    if reserves {
        ensure_own(options, &open_device(options, lanes, cores, Access::ReadOnly)?)?;
    }
    let device = open_device(options, lanes, cores, Access::ReadWrite)?;
    // Check the device that the node will write to. Over TCP this repeats the check, because the new connection may
    // have reached another target. That target then keeps its data, though not its reservation.
    if !options.ephemeral {
        ensure_own(options, &device)?;
    }
    Ok(device)
}

fn ensure_own(options: &DataplaneOptions, device: &Device) -> Result<(), DataplaneError> {
    match probe(device).map_err(|error| error.on(device))? {
        SuperblockReading::Present { superblock, .. } => options.check_identity(&superblock),
        SuperblockReading::Unreadable => Err(OpenError::Unreadable.into()),
        SuperblockReading::Newer(newer) => Err(OpenError::Newer(newer).into()),
        SuperblockReading::Empty => ensure_formattable(options, device),
    }
}

pub(crate) fn probe(device: &Device) -> Result<SuperblockReading, DataplaneError> {
    let queue = &mut device.attach(&QueueOptions::default()).map_err(system("create a queue of the device"))?;
    let arena = map_memory(queue, CoreId(0), ArenaSize { bytes: MIB, oversized_max: 0 })?;
    let mut probe = SuperblockProbe::new(&device.geometry(), arena);
    let read = drive(queue, |_, plan, completion| match completion {
        Some(completion) => {
            probe.on_completion(completion);
            None
        }
        None => probe.poll(plan),
    });
    // The last poll may have found the device lost. Then this process must not connect again.
    Ok(device.failure().map_or(read, Err).map_err(OpenError::Device)?)
}

/// A start formats only the file of a new node. A few blocks of zeroes do not prove that a raw device is empty.
fn ensure_formattable(options: &DataplaneOptions, device: &Device) -> Result<(), DataplaneError> {
    match (options.has_run, device.geometry().grows) {
        (true, _) => Err(DataplaneError::Lost(options.namespace.clone())),
        (false, false) => Err(DataplaneError::NotFormatted(options.namespace.clone())),
        (false, true) => Ok(()),
    }
}

/// `access` matters only with SPDK.
fn open_device(options: &DataplaneOptions, lanes: u16, cores: u16, access: Access) -> Result<Device, DataplaneError> {
    let data = &options.config.data;
    let block = base::BLOCK_SIZE as u64;
    if options.ephemeral {
        let blocks = data.size.unwrap_or(EPHEMERAL_BYTES) / block;
        return Ok(nvme_device::open(&DeviceOpenOptions::Memory { blocks })?);
    }
    let mut file = match &options.namespace {
        DeviceName::Path(path) => nvme_device::FileOptions::new(path),
        DeviceName::Nvme(transport) => {
            let spdk = SpdkOptions { queues: cores, access, ..SpdkOptions::new(transport.clone(), options.seed) };
            return Ok(nvme_device::open(&DeviceOpenOptions::Spdk(spdk))?);
        }
    };
    if data.durability == Durability::Cache {
        file = file.with_cached_writes(rustix::param::page_size());
    }
    let engine = options.engine();
    if options.namespace.is_raw() {
        // With `Durability::Cache`, the loop itself writes to the page cache. Linux blocks such writes during a
        // discard, so a trim would stall the loop.
        file.trims = data.durability == Durability::Flush;
        return Ok(nvme_device::open(&DeviceOpenOptions::File { file, engine })?);
    }
    if options.has_run && is_lost(&file.path) {
        return Err(DataplaneError::Lost(options.namespace.clone()));
    }
    let bytes_max = size_max(options, &file.path, 0)?;
    let (lanes, ring_bytes) = journal_plan(data, lanes);
    let new_size = first_size(bytes_max, lanes, ring_bytes, data.slab);
    ensure_within_limit(present_size(&file.path).unwrap_or(new_size))?;
    file.create = Some(new_size);
    file.create_written = Some(first_size(bytes_max, lanes, ring_bytes.min(WRITTEN_RING_MAX), data.slab));
    Ok(nvme_device::open(&DeviceOpenOptions::File { file, engine })?)
}

fn format_device(
    options: &DataplaneOptions,
    lanes: u16,
    erases: bool,
    device: &Device,
    queue: &mut DeviceQueue,
) -> Result<(), DataplaneError> {
    let node = NodeId(options.config.node.id);
    let (lanes, ring_bytes) = journal_plan(&options.config.data, lanes);
    let mut format = FormatOptions::new(options.cluster_in_superblock(), node, options.directory_id, lanes);
    format.ring_bytes = ring_bytes;
    format.slab_bytes = options.config.data.slab;
    format.erases = erases;
    if device.writes_new_space() {
        format.ring_bytes = format.ring_bytes.min(WRITTEN_RING_MAX);
    }
    if let Some(file) = device.path().filter(|_| device.geometry().grows) {
        format.bytes_max = size_max(options, file, device.geometry().blocks * base::BLOCK_SIZE as u64)?;
    }
    let arena = map_memory(queue, CoreId(0), ArenaSize { bytes: STAGING_BYTES, oversized_max: 0 })?;
    let mut formatting = Formatting::with_id(format, &device.geometry(), arena, Uuid(random_bits()?))?;
    let superblock = drive(queue, |_, plan, completion| match completion {
        Some(completion) => {
            formatting.on_completion(completion);
            None
        }
        None => formatting.poll(plan),
    })?;
    tracing::debug!(namespace = %superblock.namespace, lanes = superblock.map.lanes, "formatted the namespace");
    Ok(())
}

/// Recovers the namespace, and formats it first if it is empty.
pub(crate) fn open_namespace(shared: &Shared, queue: &mut DeviceQueue) -> Result<Opened, DataplaneError> {
    let Shared { options, device, .. } = shared;
    let boot = boot_uuid(&boot_id());
    let open = OpenOptions { cores: shared.cores(), store: shared.store_options(), boot, accept_loss: false };
    let arena =
        map_memory(queue, CoreId(0), ArenaSize { bytes: OPENING_BYTES, oversized_max: shared.oversized_max() })?;
    let generation = Generation(random_bits()?);
    let recover = |queue: &mut DeviceQueue| {
        let mut opening = Opening::with_generation(open.clone(), &device.geometry(), arena.clone(), generation);
        if options.is_member {
            opening = opening.for_member();
        }
        run_opening(shared, queue, &arena, opening.lending_jobs())
    };
    let opened = match recover(queue)? {
        Err(OpenError::NotFormatted) => {
            ensure_formattable(options, device)?;
            format_device(options, shared.lanes, false, device, queue)?;
            recover(queue)??
        }
        opened => opened?,
    };
    warn_of_changes(&opened.report);
    Ok(opened)
}

/// The outer error is one of the threads that run the opening's jobs.
fn run_opening(
    shared: &Shared,
    queue: &mut DeviceQueue,
    arena: &Arena,
    mut opening: Opening,
) -> Result<Result<Opened, OpenError>, DataplaneError> {
    loop {
        let next = drive(queue, |now, plan, completion| match completion {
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
                let cpus = (&shared.plan.data[..], &shared.plan.others[..]);
                let results = run_jobs(&shared.device, cpus, (queue, arena), jobs)?;
                results.into_iter().for_each(|result| opening.on_job_done(result));
            }
        }
    }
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
fn boot_uuid(text: &str) -> Uuid {
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    Uuid(u128::from_str_radix(&digits, 16).unwrap_or(0).max(1))
}

/// Whether acknowledged records of the last run may be lost: recovery found damage, or `pollux repair` has changed the
/// namespace. A suspect partition alone does not count, because it is reported by name.
pub fn may_have_lost(report: &RecoveryReport) -> bool {
    let repaired = !report.first && report.previous_boot == Uuid::ZERO;
    repaired || report.has_unknown_loss || !report.damages.is_empty() || !report.unreadable_shards.is_empty()
}

/// Formats the namespace, and does nothing else. Refuses one that is not empty, unless it `erases`.
pub fn format_namespace(options: DataplaneOptions, erases: bool) -> Result<(), DataplaneError> {
    let lanes = lanes_to_format(&options.config.node.cores)?;
    let device = open_device(&options, lanes, 1, Access::ReadWrite)?;
    let mut queue = device.attach(&QueueOptions::default()).map_err(system("create a queue of the device"))?;
    format_device(&options, lanes, erases, &device, &mut queue)
}

#[cfg(test)]
mod tests {
    use super::*;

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

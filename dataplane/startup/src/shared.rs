//! What all cores of a data plane share, and how they divide the budgets of the node.

use crate::cpus::CpuPlan;
use crate::options::{DataplaneError, DataplaneOptions, system};
use arena::{Arena, ArenaSize, Dma, SharedPages};
use base::{CoreId, DeviceName, DriveIndex, FileError, NodeId};
use counters::Words;
use data_core::{CACHED_PART, DriveLayout, HostMemory, clock};
use net::kernel_socket::{SocketOptions, Waker};
use nvme_device::{Device, DeviceQueue, QueueOptions, Wake};
use nvme_format::superblock::Generation;
use nvme_log::{OVERSIZED_MAX, StoreOptions};
use session::NodeFacts;
use settings::SyncMethod;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Shared by all cores.
pub(crate) struct Shared {
    pub(crate) options: DataplaneOptions,
    pub(crate) plan: CpuPlan,
    pub(crate) layout: DriveLayout,
    /// By drive. Empty until the drives are open.
    pub(crate) devices: Vec<OpenDevice>,
    pub(crate) words: Words,
    pub(crate) facts: Arc<NodeFacts>,
    pub(crate) tls: tls::NodeTls,
    /// Registers the memory of the log with the cards and with the drives. `None` if none of them needs that.
    pub(crate) log_dma: Option<Arc<dyn Dma>>,
    /// The memory that the node may use. `None` if its caches have fixed sizes.
    pub(crate) memory: Option<HostMemory>,
    pub(crate) terminate: Arc<AtomicBool>,
    pub(crate) throttles: partition::ReplicationThrottles,
}

pub(crate) struct OpenDevice {
    pub(crate) device: Device,
    /// The measurement of an earlier run says that one durable write is faster than a write and a flush.
    pub(crate) has_fast_durable_writes: bool,
    /// That of this run.
    pub(crate) generation: Generation,
    /// Set when the file of the drive is lost. The core that clears it stops the namespace.
    pub(crate) is_file_lost: Arc<AtomicBool>,
}

pub(crate) const MIB: usize = 1 << 20;
/// Memory of the log in addition to its caches, for commits, checkpoints and reads in flight.
pub(crate) const STAGING_BYTES: usize = 32 * MIB;
/// So many of the longest buffers may exist at a time on one core: for example for an append, a read and the cleaner.
const OVERSIZED_BUFFERS: usize = 3;
/// Room for the headers and the padding that the log writes with the largest batch.
const LARGEST_BATCH_FRAMING: usize = 2 * MIB;

impl Shared {
    pub(crate) fn new(options: DataplaneOptions, plan: CpuPlan, layout: DriveLayout) -> Result<Shared, DataplaneError> {
        let listeners: Vec<String> = options.client_listeners().map(|(_, listener)| listener.name.clone()).collect();
        let facts = NodeFacts {
            node: NodeId(options.config.node.id),
            cluster_id: options.cluster_id.clone(),
            sasl: sasl::NodeSasl::new(&options.config.broker, &listeners)?,
            listeners,
            drives: Vec::new(),
        };
        Ok(Shared {
            devices: Vec::new(),
            words: shared_counters(&options, plan.data.len())?,
            tls: tls::NodeTls::new(&options.config.broker, &facts.listeners)?,
            facts: Arc::new(facts),
            log_dma: None,
            memory: (options.config.network.caches_grow && !options.ephemeral).then(HostMemory::look).flatten(),
            terminate: Arc::default(),
            throttles: partition::ReplicationThrottles::new(&options.config.broker),
            plan,
            layout,
            options,
        })
    }

    pub(crate) fn cores(&self) -> u16 {
        self.plan.data.len() as u16
    }

    /// One core's share of a node-wide budget.
    pub(crate) fn share(&self, budget: u64) -> usize {
        share(budget, self.plan.data.len())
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

    pub(crate) fn store_options(&self, drive: DriveIndex) -> StoreOptions {
        let OpenDevice { device, has_fast_durable_writes, .. } = &self.devices[usize::from(drive.0)];
        let mut options = store_options(&self.options, self.plan.data.len(), device);
        options.durable_writes |= *has_fast_durable_writes && device.geometry().durable_writes;
        options
    }

    /// Registers memory for all drives. A core without SPDK needs that too, because it hands its buffers to other cores.
    pub(crate) fn drives_dma(&self) -> Option<Arc<dyn Dma>> {
        self.devices.iter().find_map(|open| open.device.dma())
    }

    pub(crate) fn store_arena(&self, queue: &mut DeviceQueue, core: CoreId) -> Result<Arena, DataplaneError> {
        let options = self.store_options(self.layout.drive_of(core));
        let bytes = options.copy_out_window + options.tail_cache + options.read_cache + STAGING_BYTES;
        let dma = self.log_dma.clone();
        let size = ArenaSize { bytes, oversized_max: oversized_max(&self.options) };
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

    /// Creates a core's queue of its drive. The queue wakes the core when a request completes.
    pub(crate) fn attach(&self, core: CoreId, waker: Waker) -> Result<DeviceQueue, DataplaneError> {
        let (wake, worker_cpus) = (Some(Wake::new(move || waker.wake())), self.plan.others.clone());
        let drive = self.layout.drive_of(core);
        let number = self.layout.cores_of(drive).partition_point(|other| *other < core);
        let options = QueueOptions { core: CoreId(number as u16), wake, worker_cpus };
        let OpenDevice { device, .. } = &self.devices[usize::from(drive.0)];
        device.attach(&options).map_err(|error| system("create a queue of the device")(error).on(device))
    }
}

fn share(budget: u64, cores: usize) -> usize {
    (usize::try_from(budget).unwrap_or(usize::MAX) / cores).max(MIB)
}

/// For a store on this device, on a node with so many cores.
pub(crate) fn store_options(options: &DataplaneOptions, cores: usize, device: &Device) -> StoreOptions {
    let network = &options.config.network;
    let retention_interval = options.config.broker.typed().log_retention_check_interval_ms.max(1);
    let watermark_interval = options.config.broker.typed().replica_high_watermark_checkpoint_interval_ms;
    let prefers_durable_writes = match options.config.data.sync {
        // With SPDK, FUA is always one command, so there is nothing to measure.
        SyncMethod::Auto => device.is_on_spdk(),
        method => method == SyncMethod::Dsync,
    };
    StoreOptions {
        durability: options.config.data.durability,
        durable_writes: prefers_durable_writes && device.geometry().durable_writes,
        copy_out_window: share(network.copy_out_window, cores),
        tail_cache: share(network.tail_cache, cores),
        read_cache: share(network.read_cache, cores),
        index_cache: share(network.index_budget, cores),
        retention_interval: Duration::from_millis(retention_interval as u64),
        high_watermark_interval: Duration::from_millis(watermark_interval.clamp(1, i32::MAX.into()) as u64),
        bytes_max: options.config.data.size.filter(|_| device.geometry().grows).unwrap_or(0),
        trims: options.config.data.trim,
        wear_budget: options.config.data.wear_budget,
        scrub_interval: options.config.data.scrub_interval,
        scrub_bytes_per_second: options.config.data.scrub_rate,
        ..StoreOptions::default()
    }
}

/// Bytes of the longest buffer of the log: for a batch that fills a request, or for a part of a checkpoint.
pub(crate) fn oversized_max(options: &DataplaneOptions) -> usize {
    let request_max = options.config.broker.typed().socket_request_max_bytes.max(0) as usize;
    (request_max + LARGEST_BATCH_FRAMING).max(OVERSIZED_MAX)
}

/// Whether the records lie outside the file system of the counters.
fn has_records_elsewhere(options: &DataplaneOptions) -> bool {
    let DeviceName::Path(namespace) = &options.drives[0].device else { return true };
    let file_system = |path: &Path| path.ancestors().find_map(|path| path.metadata().ok()).map(|facts| facts.dev());
    // The drive with the counters may hang while the others have to go on.
    let is_apart =
        options.drives.len() > 1 || file_system(namespace) != options.counters.parent().and_then(file_system);
    !options.ephemeral && is_apart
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

//! Builds each core on its own thread, from what `start` has prepared.

use crate::core_ports::CorePorts;
use crate::listeners::bind_listeners;
use crate::open::boot_id;
use crate::options::{DataplaneError, DataplaneOptions, system};
use crate::shared::{MIB, Shared};
use arena::ArenaSize;
use base::limits::INFLATE_BYTES_MAX;
use base::{CoreId, FileError, Random, Uuid};
use counters::CoreCounters;
use data_core::clock::{self, WATCHDOG_CLOCKS};
use data_core::{
    Core, CoreDrive, CoreFailure, CoreParts, DrivenCore, DriverOptions, LINK_LISTENER, Measurement, Mesh, MovePolicy,
    NodeServices, NodeServicesOptions, PortMonitor, Recovered, run_core,
};
use link::DataplaneHello;
use net::Streams;
use net::kernel_socket::{KernelStreams, Poller};
use nvme_device::{Calibration, Device, DeviceQueue};
use nvme_log::{Durability, FlushMethod, Store, StoreOptions, StoreSeed};
use offload::ThreadedOffload;
use partition::{PartitionOptions, Partitions};
use session::Sessions;
use std::sync::Arc;

/// What a thread needs to build its core.
pub(crate) struct CoreSeed {
    pub(crate) id: CoreId,
    pub(crate) store: StoreSeed,
    pub(crate) drive: CoreDrive,
    pub(crate) mesh: Mesh<<KernelStreams as Streams>::Detached>,
    pub(crate) offload: ThreadedOffload,
    pub(crate) poller: Poller,
    pub(crate) ports: CorePorts,
}

/// Smallest receive memory of a core.
const RECEIVE_BYTES_MIN: usize = 4 * MIB;

/// A core that is ready to run.
pub(crate) struct BuiltCore {
    core: DrivenCore,
    /// Only a node with ports has it.
    monitor: Option<PortMonitor>,
}

impl BuiltCore {
    pub(crate) fn net(&mut self) -> &mut KernelStreams {
        self.core.net()
    }

    /// Runs the core until it has stopped or failed.
    pub(crate) fn run(self, shared: &Shared) -> Result<(), DataplaneError> {
        let drive = shared.layout.drive_of(self.core.id());
        let options = DriverOptions {
            durability: shared.options.config.data.durability,
            coalesce: shared.options.config.network.coalesce,
            has_other_cpus: !shared.plan.others.is_empty(),
            crowded: shared.plan.crowded,
            terminate: &shared.terminate,
            is_file_lost: &shared.devices[usize::from(drive.0)].is_file_lost,
            log_lines_dropped: shared.options.log_lines_dropped,
        };
        run_core(self.core, self.monitor, &options).map_err(|failure| match failure {
            CoreFailure::Stopped(reason) => DataplaneError::Stopped(reason),
            CoreFailure::PortLost { name, loss } => DataplaneError::PortLost { name, loss },
        })
    }
}

/// Builds a core on its own thread. `await_cores` returns when all cores have loaded their logs. `start_services`
/// starts the services of core 0.
pub(crate) fn build(
    shared: &Shared,
    seed: CoreSeed,
    mut queue: DeviceQueue,
    await_cores: impl FnOnce() -> Result<(), DataplaneError>,
    start_services: impl FnOnce(&mut KernelStreams, &mut Random) -> Result<Option<NodeServices>, DataplaneError>,
) -> Result<BuiltCore, DataplaneError> {
    let (id, now) = (seed.id, clock::now());
    let receive = shared.share(shared.options.config.network.receive_budget).max(RECEIVE_BYTES_MIN);
    let request_max = shared.options.config.broker.typed().socket_request_max_bytes.max(0) as usize;
    let size = ArenaSize { bytes: receive, oversized_max: request_max };
    let arena = nvme_device::arena_registered_with(shared.drives_dma(), &mut queue, &mut clock::now, id, size)?;
    let mut net = KernelStreams::new(seed.poller, arena.clone(), shared.socket_options(), now);
    *net.node_tls() = shared.tls.clone();
    // A loop with ports never sleeps, and each completion would wake its lookout.
    if let Some(descriptor) = queue.wake_descriptor().filter(|_| shared.options.config.ports.is_empty()) {
        net.watch(descriptor).map_err(system("watch the device's ring"))?;
    }
    let mut random = Random::from_seed(shared.options.seed ^ u64::from(id.0) << 32);
    let store_arena = shared.store_arena(&mut queue, id)?;
    seed.ports.withhold_reserve(&store_arena);
    let store_random = Random::from_seed(random.next_u64());
    // The log is loaded before a listener is bound, so that nobody waits for it.
    let keeps_written_blocks = store_arena.capacity() < store_arena.capacity_max();
    let store_options = StoreOptions { keeps_written_blocks, ..shared.store_options(seed.drive.index()) };
    let store = Store::from_seed(seed.store, store_options, store_arena.clone(), store_random);
    let counters = CoreCounters::new(Arc::clone(&shared.words), id);
    let settings = shared.options.config.broker.clone();
    let partition_options = PartitionOptions {
        node: shared.facts.node,
        core: id,
        link_core: CoreId(0),
        inflate_max: INFLATE_BYTES_MAX,
        share_budget: shared.share(shared.options.config.network.share_budget),
        throttles: shared.throttles.clone(),
    };
    // The first core that starts a bond ends the thread that speaks LACP for it. So all long waits come before that.
    seed.ports.await_agreements();
    await_cores()?;
    let monitor = seed.ports.start(shared, id, &mut net, receive)?;
    let services = start_services(&mut net, &mut random)?;
    let is_tiered = settings.typed().remote_log_storage_system_enable;
    let core = Core::new(CoreParts {
        id,
        store,
        sessions: Sessions::new(now, id, shared.cores(), Arc::clone(&shared.facts), settings.clone(), receive / 2),
        partitions: Partitions::new(now, partition_options, settings),
        net,
        namespace: queue,
        offload: seed.offload,
        arena,
        store_arena,
        drive: seed.drive,
        random,
        mesh: seed.mesh,
        services,
        tier_socket: is_tiered.then(|| shared.options.link.with_file_name(tier_link::CORES_SOCKET)),
        counters,
        clocks: Some(WATCHDOG_CLOCKS),
    });
    Ok(BuiltCore { core, monitor })
}

/// Binds the listeners and starts the services of core 0.
pub(crate) fn build_services(
    shared: &Shared,
    recovered: Recovered,
    net: &mut KernelStreams,
    random: &mut Random,
) -> Result<NodeServices, DataplaneError> {
    let options = &shared.options;
    let listeners = bind_listeners(shared, net)?;
    net.listen_local(LINK_LISTENER, &options.link).map_err(FileError::on("listening on", &options.link))?;
    let saved = recovered.view.and_then(|saved| match view::decode_view(&saved.bytes) {
        Ok(view) => Some(view),
        Err(error) => {
            tracing::warn!(%error, "cannot use the stored metadata of the cluster; clients wait until the control plane has sent it");
            None
        }
    });
    let hello = DataplaneHello {
        protocol_version: link::PROTOCOL_VERSION,
        software_version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_id: options.cluster_id.clone(),
        node_id: shared.facts.node,
        drives: recovered.drives,
        run_id: Uuid::random(random),
        boot_id: boot_id(),
        clean_stop: recovered.clean_stop,
        damaged: recovered.damaged,
        durability_cache: options.config.data.durability == Durability::Cache,
        assignments_offset: None,
        // After a crash, the saved view may be older than the partitions (controlplane/README.md rule 2).
        view_offset: recovered.newest_creation.filter(|offset| *offset >= 0),
        listeners,
        producer_ids_in_hand: 0,
        cores: shared.cores(),
    };
    Ok(NodeServices::new(NodeServicesOptions {
        hello,
        settings: options.config.broker.clone(),
        view: saved.unwrap_or_default(),
        partitions: recovered.partitions,
        moves: if options.config.node.move_partitions { MovePolicy::ByLoad } else { MovePolicy::Never },
    }))
}

/// The measurement that shows how commits become durable faster, if it is needed. With `durability = "cache"` no client
/// waits for that.
pub(crate) fn calibration(
    options: &DataplaneOptions,
    device: &Device,
    superblock: &nvme_format::Superblock,
) -> Option<Box<Measurement>> {
    let data = &options.config.data;
    let is_unknown = superblock.flush == FlushMethod::Unknown
        && data.sync == settings::SyncMethod::Auto
        && data.durability == Durability::Flush;
    let scratch = superblock.map.scratch().filter(|_| is_unknown)?;
    let measurement = match &options.fua_stand_in {
        Some(stand_in) => Measurement::StandIn(stand_in.clone()),
        None if !device.geometry().durable_write_is_one_command => return None,
        None => Measurement::Device(Calibration::new(device, scratch)?),
    };
    Some(Box::new(measurement))
}

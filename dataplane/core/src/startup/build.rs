//! Builds each core on its own thread, from what `start` has prepared.

use crate::clients::port_monitor::PortMonitor;
use crate::core_parts::CoreParts;
use crate::driver::clock::{self, WATCHDOG_CLOCKS};
use crate::driver::{DrivenCore, run_core};
use crate::mesh::Mesh;
use crate::node::core_balance::MovePolicy;
use crate::node::node_services::{LINK_LISTENER, NodeServices};
use crate::node::services_options::NodeServicesOptions;
use crate::startup::calibration::Measurement;
use crate::startup::core_ports::CorePorts;
use crate::startup::drive::map_memory;
use crate::startup::listeners::bind_listeners;
use crate::startup::open::{MIB, Shared, boot_id, may_have_lost};
use crate::startup::options::{DataplaneError, system};
use crate::turn::Core;
use arena::{Arena, ArenaSize};
use base::limits::INFLATE_BYTES_MAX;
use base::{CoreId, FileError, PartitionId, Random, Uuid};
use counters::CoreCounters;
use link::DataplaneHello;
use net::kernel_socket::{KernelStreams, Poller};
use net::{Streams, WaitingStreams};
use nvme_device::{Calibration, DeviceQueue};
use nvme_log::{Durability, FlushMethod, Opened, Store, StoreOptions, StoreSeed, SuperblockWriter};
use offload::ThreadedOffload;
use partition::{PartitionOptions, Partitions};
use session::Sessions;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What a thread needs to build its core.
pub(crate) struct CoreSeed {
    pub(crate) store: StoreSeed,
    pub(crate) mesh: Mesh<<KernelStreams as Streams>::Detached>,
    pub(crate) offload: ThreadedOffload,
    pub(crate) poller: Poller,
    pub(crate) ports: CorePorts,
}

/// Smallest receive memory of a core.
const RECEIVE_BYTES_MIN: usize = 4 * MIB;

/// A core that is ready to run.
pub(crate) struct BuiltCore {
    core: DrivenCore<KernelStreams>,
    /// Only a node with ports has it.
    monitor: Option<PortMonitor>,
}

impl BuiltCore {
    pub(crate) fn net(&mut self) -> &mut KernelStreams {
        &mut self.core.context().net
    }

    /// Runs the core until it has stopped or failed.
    pub(crate) fn run(self, shared: &Shared) -> Result<(), DataplaneError> {
        run_core(self.core, self.monitor, shared)
    }
}

/// Builds a core on its own thread. `await_cores` returns when all cores have loaded their logs. `start_services`
/// starts the services of core 0.
pub(crate) fn build(
    shared: &Shared,
    seed: CoreSeed,
    mut queue: DeviceQueue,
    await_cores: impl FnOnce() -> Result<(), DataplaneError>,
    start_services: impl FnOnce(&mut KernelStreams, &mut Random, Arena) -> Result<Option<NodeServices>, DataplaneError>,
) -> Result<BuiltCore, DataplaneError> {
    let (id, now) = (seed.store.core, clock::now());
    let receive = shared.share(shared.options.config.network.receive_budget).max(RECEIVE_BYTES_MIN);
    let request_max = shared.options.config.broker.typed().socket_request_max_bytes.max(0) as usize;
    let arena = map_memory(&mut queue, id, ArenaSize { bytes: receive, oversized_max: request_max })?;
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
    let store_options = StoreOptions { keeps_written_blocks, ..shared.store_options() };
    shared.newest_creation.fetch_max(seed.store.newest_creation().unwrap_or(-1), Ordering::AcqRel);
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
    let services = start_services(&mut net, &mut random, store_arena.clone())?;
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
        directory: shared.options.directory_id,
        random,
        mesh: seed.mesh,
        services,
        tier_socket: is_tiered.then(|| shared.options.link.with_file_name(tier_link::CORES_SOCKET)),
        counters,
        clocks: Some(WATCHDOG_CLOCKS),
    });
    Ok(BuiltCore { core, monitor })
}

/// Binds the listeners and starts the services of core 0. `partitions` are those that each core has recovered.
pub(crate) fn build_services(
    shared: &Shared,
    opened: Opened,
    partitions: Vec<(CoreId, Vec<PartitionId>)>,
    net: &mut KernelStreams,
    random: &mut Random,
    memory: Arena,
) -> Result<NodeServices, DataplaneError> {
    let options = &shared.options;
    let listeners = bind_listeners(shared, net)?;
    net.listen_local(LINK_LISTENER, &options.link).map_err(FileError::on("listening on", &options.link))?;
    let saved = opened.view.and_then(|saved| match view::decode_view(&saved.bytes) {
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
        directories: vec![options.directory_id],
        run_id: Uuid::random(random),
        boot_id: boot_id(),
        clean_stop: opened.report.clean,
        damaged: may_have_lost(&opened.report),
        durability_cache: options.config.data.durability == Durability::Cache,
        assignments_offset: None,
        // After a crash, the saved view may be older than the partitions (controlplane/README.md rule 2).
        view_offset: Some(shared.newest_creation.load(Ordering::Acquire)).filter(|offset| *offset >= 0),
        listeners,
        producer_ids_in_hand: 0,
        cores: shared.cores(),
    };
    Ok(NodeServices::new(NodeServicesOptions {
        hello,
        settings: options.config.broker.clone(),
        view: saved.unwrap_or_default(),
        partitions,
        moves: if options.config.node.move_partitions { MovePolicy::ByLoad } else { MovePolicy::Never },
        calibration: calibration(shared, &opened.superblock),
        superblock: SuperblockWriter::new(opened.superblock),
        slab_pool: opened.slab_pool,
        memory,
    }))
}

/// The measurement that shows how commits become durable faster, if it is needed. With `durability = "cache"` no client
/// waits for that.
fn calibration(shared: &Shared, superblock: &nvme_format::Superblock) -> Option<Box<Measurement>> {
    let data = &shared.options.config.data;
    let is_unknown = superblock.flush == FlushMethod::Unknown
        && data.sync == settings::SyncMethod::Auto
        && data.durability == Durability::Flush;
    let scratch = superblock.map.scratch().filter(|_| is_unknown)?;
    let measurement = match &shared.options.fua_stand_in {
        Some(stand_in) => Measurement::StandIn(stand_in.clone()),
        None if !shared.device.geometry().durable_write_is_one_command => return None,
        None => Measurement::Device(Calibration::new(&shared.device, scratch)?),
    };
    Some(Box::new(measurement))
}

//! Starts the data plane of a node: opens the ports and the drives, recovers the namespaces, binds the listeners, and
//! runs one pinned thread per core.

use crate::build::{CoreSeed, build, build_services, calibration};
use crate::core_ports::{share_out, start_lookout};
use crate::cpus::{CpuPlan, lanes_to_format, pin};
use crate::file_watchers::start_file_watchers;
use crate::listeners::ListeningSockets;
use crate::open::{boot_id, boot_uuid};
use crate::open_drives::{StartedDrive, open_drives};
use crate::options::{DataplaneError, DataplaneOptions, DriveOptions, system};
use crate::ports::open_ports;
use crate::shared::{OpenDevice, Shared};
use crate::summary::log_summary;
use crate::topology::Topology;
use base::{CoreId, DriveIndex, Sleeper};
use data_core::{CoreDrive, DriveLayout, OpenedDrive, Recovered, meshes, share_out_drives};
use net::kernel_socket::{Poller, Waker};
use nvme_device::Device;
use nvme_log::{FlushMethod, OpenOptions, Opened, StoreSeed};
use offload::{HelperThreads, HelperThreadsOptions};
use port::OpenPorts;
use sasl::NodeSasl;
use settings::SyncMethod;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread;

/// Runs the data plane on these CPUs until it is told to stop. Calls `listening` once, with the address of the first
/// client listener and the drives that have opened.
pub fn run_dataplane(
    options: DataplaneOptions,
    plan: CpuPlan,
    listening: &mut dyn FnMut(String, &[DriveOptions]),
) -> Result<(), DataplaneError> {
    abort_on_panic();
    let plan = plan.for_drives(options.drives.len());
    // After the next steps, this thread no longer sees all CPUs of the process.
    let lanes = lanes_to_format(&options.config.node.cores)?;
    let ports = open_ports(&options, plan.data.len())?;
    // The thread that writes the log is already running, and so are those of DPDK and of the ports.
    plan.keep_others_off().map_err(system("move threads off the data cores' CPUs"))?;
    pin(plan.data[0]);
    let layout = lay_out(&options, &plan);
    let mut shared = Shared::new(options, plan, layout)?;
    let drives = open_drives(&shared, lanes)?;
    // DPDK starts a thread for interrupts when a device is opened.
    shared.plan.keep_others_off().map_err(system("move threads off the data cores' CPUs"))?;
    drives.iter().for_each(|drive| report(&drive.opened));
    check_metadata(&shared, &drives)?;
    log_summary(&shared, &drives);
    let present = Vec::from_iter(drives.iter().filter(|drive| !drive.is_absent).map(|drive| drive.options.clone()));
    let only_device = (drives.len() == 1).then(|| drives[0].device.clone());
    let drives = Vec::from_iter(drives.into_iter().map(|drive| adopt(&mut shared, drive)));
    let result = run_drives(shared, drives, ports, |bootstrap| listening(bootstrap, &present));
    result.map_err(|error| only_device.iter().fold(error, DataplaneError::on))
}

fn lay_out(options: &DataplaneOptions, plan: &CpuPlan) -> DriveLayout {
    if options.drives.len() == 1 {
        return DriveLayout::even(plan.data.len() as u16, 1);
    }
    let topology = Topology::read(Path::new("/"), &plan.data);
    let of_cores = Vec::from_iter(plan.data.iter().map(|cpu| topology.numa_node(*cpu)));
    DriveLayout::new(
        &of_cores,
        &Vec::from_iter(options.drives.iter().map(|drive| nvme_device::numa_node(&drive.device))),
    )
}

/// Makes the drive's device and name known to all cores.
fn adopt(shared: &mut Shared, StartedDrive { options, device, opened, is_absent }: StartedDrive) -> OpenedDrive {
    let has_fast_durable_writes = follow_measurement(shared, &device, opened.superblock.flush);
    let calibration = calibration(&shared.options, &device, &opened.superblock).filter(|_| !is_absent);
    let identity = device.identity().unwrap_or_default();
    let generation = opened.superblock.generation;
    shared.devices.push(OpenDevice { device, has_fast_durable_writes, generation, is_file_lost: Arc::default() });
    Arc::make_mut(&mut shared.facts).drives.push(options.name.clone());
    OpenedDrive { id: options.id, name: options.name, identity, opened, is_absent, calibration }
}

fn run_drives(
    mut shared: Shared,
    drives: Vec<OpenedDrive>,
    ports: OpenPorts,
    listening: impl FnOnce(String),
) -> Result<(), DataplaneError> {
    let pollers: Result<Vec<Poller>, _> = shared.plan.data.iter().map(|_| Poller::new()).collect();
    let pollers = pollers.map_err(system("create an epoll instance"))?;
    shared.log_dma = ports.dma(shared.drives_dma());
    let store = shared.store_options(DriveIndex(0));
    let open = OpenOptions { cores: shared.cores(), store, boot: boot_uuid(&boot_id()), accept_loss: false };
    let (stores, recovered) = share_out_drives(&shared.layout, drives, &open);
    run_cores(&Arc::new(shared), stores, recovered, pollers, ports, listening)
}

/// Jobs of one core that the helper threads have at a time.
const HELPER_JOBS: usize = 64;

/// Helper threads for requests and for handshakes grow with the data cores, as far as other CPUs can run them.
///
/// Each core cleans one log at a time, with one job at a time. So one background thread for each core is enough for any
/// value of `log.cleaner.threads`.
fn helper_options(plan: &CpuPlan, has_tls: bool, sasl: &NodeSasl) -> HelperThreadsOptions {
    let threads = plan.others.len().clamp(1, plan.data.len());
    HelperThreadsOptions {
        threads,
        handshake_threads: if has_tls { threads } else { 0 },
        ticket_check_threads: if sasl.accepts_kerberos() { threads } else { 0 },
        ticket_request_threads: usize::from(sasl.logs_in_with_kerberos()),
        nice: 5,
        background_threads: plan.data.len(),
        background_nice: 10,
        capacity: HELPER_JOBS,
        cpus: plan.others.clone(),
    }
}

/// Runs core 0 on this thread, and each other core on a thread of its own.
fn run_cores(
    shared: &Arc<Shared>,
    stores: Vec<(StoreSeed, CoreDrive)>,
    recovered: Recovered,
    mut pollers: Vec<Poller>,
    ports: OpenPorts,
    listening: impl FnOnce(String),
) -> Result<(), DataplaneError> {
    let sleeper = |waker: Waker| Arc::new(Sleeper::new(move || waker.wake()));
    let sleepers: Vec<Arc<Sleeper>> = pollers.iter().map(|poller| sleeper(poller.waker())).collect();
    let helpers = helper_options(&shared.plan, shared.tls.is_used(), &shared.facts.sasl);
    let (_helpers, offloads) =
        HelperThreads::start(&helpers, sleepers.clone()).map_err(system("start helper threads"))?;
    let queue = shared.attach(CoreId(0), pollers[0].waker())?;
    watch_signals(shared, pollers[0].waker())?;
    start_file_watchers(shared, &pollers)?;
    let (ports, _inspection) = share_out(shared, ports)?;
    let _lookout = start_lookout(shared, &mut pollers)?;
    let parts = stores.into_iter().zip(meshes(&sleepers)).zip(offloads.into_iter().zip(pollers)).zip(ports);
    let mut seeds = (0..).map(CoreId).zip(parts).map(|(id, ((((store, drive), mesh), (offload, poller)), ports))| {
        CoreSeed { id, store, drive, mesh, offload, poller, ports }
    });
    let first = seeds.next().expect("there is a core 0");
    let (mut threads, mut joiners) = (Vec::new(), Vec::new());
    let (report, reports) = mpsc::channel();
    let mut gates = Vec::new();
    for seed in seeds {
        let (gate, gate_opened) = mpsc::channel();
        gates.push(gate);
        let (shared, report, (joiner, sockets)) = (Arc::clone(shared), report.clone(), mpsc::channel());
        let thread = thread::Builder::new().name(format!("core-{}", seed.id));
        let thread = thread.spawn(move || run_other_core(&shared, seed, &report, &gate_opened, &sockets));
        threads.push(thread.map_err(system("start a data core's thread"))?);
        joiners.push(joiner);
    }
    drop(report);
    let await_others = || reports.iter().take(joiners.len()).collect::<Result<(), _>>();
    let await_cores = || await_others().map(|()| drop(gates));
    let core = build(shared, first, queue, await_cores, |net, random| {
        await_others()?;
        let services = build_services(shared, recovered, net, random)?;
        let sockets = ListeningSockets::of(shared, net);
        joiners.iter().for_each(|joiner| joiner.send(sockets.clone()).expect("a core that is built waits for this"));
        await_others()?;
        listening(services.first_address().unwrap_or_default());
        Ok(Some(services))
    })?;
    let mut result = core.run(shared);
    for thread in threads {
        let ended = thread.join().unwrap_or_else(|_| unreachable!("a panic aborts"));
        result = result.and(ended);
    }
    result
}

/// Builds and runs a core other than core 0. It reports to core 0 three times: when it has loaded its log, when it is
/// built, and when it accepts from the sockets that core 0 has bound then. If a report is an error, core 0 ends the data
/// plane with it. After the first report, the core waits until core 0 drops the sender of `gate`.
fn run_other_core(
    shared: &Shared,
    seed: CoreSeed,
    report: &mpsc::Sender<Result<(), DataplaneError>>,
    gate: &mpsc::Receiver<()>,
    sockets: &mpsc::Receiver<ListeningSockets>,
) -> Result<(), DataplaneError> {
    let id = seed.id;
    pin(shared.plan.data[usize::from(id.0)]);
    let queue = shared.attach(id, seed.poller.waker());
    let await_cores = || {
        // If core 0 has failed, the next report shows that.
        if report.send(Ok(())).is_ok() {
            gate.iter().for_each(drop);
        }
        Ok(())
    };
    let started =
        queue.and_then(|queue| build(shared, seed, queue, await_cores, |_, _| Ok(None))).and_then(|mut core| {
            // Core 0 neither listens nor sends if it has failed.
            let Some(sockets) = report.send(Ok(())).ok().and_then(|()| sockets.recv().ok()) else { return Ok(None) };
            sockets.join(core.net())?;
            Ok(report.send(Ok(())).ok().map(|()| core))
        });
    match started {
        Ok(core) => core.map_or(Ok(()), |core| core.run(shared)),
        Err(error) => report.send(Err(error)).or_else(|unsent| unsent.0),
    }
}

/// A panic on one core ends the process (dataplane/README.md rule 9).
fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        print(info);
        std::process::abort();
    }));
}

/// Whether commits use one durable write, because no setting decides and a measurement of an earlier run found that
/// faster. The measurement is ignored if the device needs two commands for a durable write: it was made on another
/// device, or went wrong.
fn follow_measurement(shared: &Shared, device: &Device, measured: FlushMethod) -> bool {
    if shared.options.config.data.sync != SyncMethod::Auto || measured == FlushMethod::Unknown {
        return false;
    }
    let durable = measured == FlushMethod::DurableWrite && device.geometry().durable_write_is_one_command;
    let method = if durable { "durable write" } else { "write and flush" };
    tracing::debug!(method, ?measured, "chose how commits become durable, after a measurement of an earlier run");
    durable
}

fn report(opened: &Opened) {
    let report = &opened.report;
    if !report.first {
        tracing::info!(
            clean = report.clean,
            first = report.first,
            commits = report.commits,
            read_mib = report.read_bytes >> 20,
            partitions = report.partitions,
            steps = ?report.steps,
            "recovered the partitions of the namespace"
        );
    }
    for copy in &report.rewritten_superblocks {
        tracing::warn!(copy, "a copy of the superblock was unreadable, damaged or old, and was written again");
    }
    for damage in &report.damages {
        tracing::error!(
            lane = damage.lane.0,
            first_missing_commit = damage.sequence,
            resumed_at = damage.resumed_at,
            "found damage in the journal"
        );
    }
    if let Some(block) = report.unread_unused.first() {
        tracing::warn!(
            block = block.0,
            blocks = report.unread_unused.len(),
            "the device cannot read blocks of the journal; the start did not need them, but check the health of the device"
        );
    }
    for shard in &report.older_checkpoints {
        tracing::warn!(shard = shard.0, "cannot use the newest checkpoint; recovered from the one before");
    }
    for (partition, from) in &report.suspects {
        tracing::error!(%partition, from = from.0, "records may be lost from this offset on; the partition is offline until it is repaired");
    }
}

/// Refuses a namespace with partitions after the control plane has lost its metadata.
fn check_metadata(shared: &Shared, drives: &[StartedDrive]) -> Result<(), DataplaneError> {
    let partitions = drives.iter().map(|drive| drive.opened.report.partitions).sum();
    if partitions > 0 && !shared.options.has_run && !shared.options.ephemeral {
        return Err(DataplaneError::MetadataLost { partitions });
    }
    Ok(())
}

/// Starts a thread that waits for SIGTERM and SIGINT.
fn watch_signals(shared: &Shared, waker: Waker) -> Result<(), DataplaneError> {
    let mut signals = Signals::new([SIGTERM, SIGINT]).map_err(system("install signal handlers"))?;
    // The thread must not hold `Shared`: the device is closed when the last core drops it.
    let (plan, terminate) = (shared.plan.clone(), Arc::clone(&shared.terminate));
    let thread = thread::Builder::new().name("signals".into()).spawn(move || {
        // A data core has started this thread, which therefore runs on that core's CPU.
        if let Err(error) = plan.place(None) {
            tracing::warn!(%error, "cannot move the thread for signals off the CPU of a data core");
        }
        for _ in signals.forever() {
            terminate.store(true, Ordering::Release);
            waker.wake();
        }
    });
    thread.map(drop).map_err(system("start the thread for signals"))
}

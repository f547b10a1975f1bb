//! Starts the data plane of a node: opens the ports and the device, recovers the namespace, binds the listeners, and
//! runs one pinned thread per core.

use crate::mesh::meshes;
use crate::startup::build::{CoreSeed, build, build_services};
use crate::startup::core_ports::{share_out, start_lookout};
use crate::startup::cpus::{CpuPlan, lanes_to_format, pin};
use crate::startup::listeners::ListeningSockets;
use crate::startup::open::{Shared, open_namespace};
use crate::startup::options::{DataplaneError, DataplaneOptions, system};
use crate::startup::ports::open_ports;
use crate::startup::summary::log_summary;
use base::{CoreId, Sleeper};
use net::kernel_socket::{Poller, Waker};
use nvme_device::DeviceQueue;
use nvme_log::{FlushMethod, Opened};
use nvme_plan::Namespace;
use offload::{HelperThreads, HelperThreadsOptions};
use port::OpenPorts;
use settings::SyncMethod;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread;

/// Runs the data plane on these CPUs until it is told to stop. Calls `listening` once, with the address of the first
/// client listener.
pub fn run_dataplane(
    options: DataplaneOptions,
    plan: CpuPlan,
    listening: impl FnOnce(String),
) -> Result<(), DataplaneError> {
    abort_on_panic();
    // After the next steps, this thread no longer sees all CPUs of the process.
    let lanes = lanes_to_format(&options.config.node.cores)?;
    let ports = open_ports(&options, plan.data.len())?;
    // The thread that writes the log is already running, and so are those of DPDK and of the ports.
    plan.keep_others_off().map_err(system("move threads off the data cores' CPUs"))?;
    pin(plan.data[0]);
    let shared = Shared::new(options, plan, lanes)?;
    // DPDK starts a thread for interrupts when a device is opened.
    shared.plan.keep_others_off().map_err(system("move threads off the data cores' CPUs"))?;
    let device = shared.device.clone();
    recover_and_run(shared, ports, listening).map_err(|error| error.on(&device))
}

fn recover_and_run(mut shared: Shared, ports: OpenPorts, listening: impl FnOnce(String)) -> Result<(), DataplaneError> {
    let pollers: Result<Vec<Poller>, _> = shared.plan.data.iter().map(|_| Poller::new()).collect();
    let pollers = pollers.map_err(system("create an epoll instance"))?;
    let mut queue = shared.attach(CoreId(0), pollers[0].waker())?;
    let opened = open_namespace(&shared, &mut queue)?;
    report(&opened);
    check_metadata(&shared, &opened)?;
    log_summary(&shared, &opened.superblock);
    shared.prefers_durable_writes |= follow_measurement(&shared, opened.superblock.flush);
    if !shared.options.config.ports.is_empty() {
        shared.log_dma = ports.dma(queue.dma());
    }
    run_cores(&Arc::new(shared), opened, pollers, ports, queue, listening)
}

/// Jobs of one core that the helper threads have at a time.
const HELPER_JOBS: usize = 64;

/// Helper threads for requests and for handshakes grow with the data cores, as far as other CPUs can run them.
///
/// Each core cleans one log at a time, with one job at a time. So one background thread for each core is enough for any
/// value of `log.cleaner.threads`.
fn helper_options(plan: &CpuPlan, has_tls: bool) -> HelperThreadsOptions {
    let threads = plan.others.len().clamp(1, plan.data.len());
    HelperThreadsOptions {
        threads,
        handshake_threads: if has_tls { threads } else { 0 },
        nice: 5,
        background_threads: plan.data.len(),
        background_nice: 10,
        capacity: HELPER_JOBS,
        cpus: plan.others.clone(),
    }
}

/// Runs core 0 on this thread, and each other core on a thread of its own. `queue` is the device's queue for core 0.
fn run_cores(
    shared: &Arc<Shared>,
    mut opened: Opened,
    mut pollers: Vec<Poller>,
    ports: OpenPorts,
    queue: DeviceQueue,
    listening: impl FnOnce(String),
) -> Result<(), DataplaneError> {
    let sleeper = |waker: Waker| Arc::new(Sleeper::new(move || waker.wake()));
    let sleepers: Vec<Arc<Sleeper>> = pollers.iter().map(|poller| sleeper(poller.waker())).collect();
    let helpers = helper_options(&shared.plan, shared.tls.is_used());
    let (_helpers, offloads) =
        HelperThreads::start(&helpers, sleepers.clone()).map_err(system("start helper threads"))?;
    let partitions = opened.seeds.iter().map(|seed| (seed.core, seed.partition_ids())).collect();
    watch_signals(shared, pollers[0].waker())?;
    let stores = std::mem::take(&mut opened.seeds);
    let (ports, _inspection) = share_out(shared, ports)?;
    let _lookout = start_lookout(shared, &mut pollers)?;
    let parts = stores.into_iter().zip(meshes(&sleepers)).zip(offloads.into_iter().zip(pollers)).zip(ports);
    let mut seeds =
        parts.map(|(((store, mesh), (offload, poller)), ports)| CoreSeed { store, mesh, offload, poller, ports });
    let first = seeds.next().expect("there is a core 0");
    let (mut threads, mut joiners) = (Vec::new(), Vec::new());
    let (report, reports) = mpsc::channel();
    let mut gates = Vec::new();
    for seed in seeds {
        let (gate, gate_opened) = mpsc::channel();
        gates.push(gate);
        let (shared, report, (joiner, sockets)) = (Arc::clone(shared), report.clone(), mpsc::channel());
        let thread = thread::Builder::new().name(format!("core-{}", seed.store.core));
        let thread = thread.spawn(move || run_other_core(&shared, seed, &report, &gate_opened, &sockets));
        threads.push(thread.map_err(system("start a data core's thread"))?);
        joiners.push(joiner);
    }
    drop(report);
    let await_others = || reports.iter().take(joiners.len()).collect::<Result<(), _>>();
    let await_cores = || await_others().map(|()| drop(gates));
    let core = build(shared, first, queue, await_cores, |net, random, memory| {
        await_others()?;
        let services = build_services(shared, opened, partitions, net, random, memory)?;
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
    let id = seed.store.core;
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
        queue.and_then(|queue| build(shared, seed, queue, await_cores, |_, _, _| Ok(None))).and_then(|mut core| {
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
fn follow_measurement(shared: &Shared, measured: FlushMethod) -> bool {
    if shared.options.config.data.sync != SyncMethod::Auto || measured == FlushMethod::Unknown {
        return false;
    }
    let durable = measured == FlushMethod::DurableWrite && shared.device.geometry().durable_write_is_one_command;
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
fn check_metadata(shared: &Shared, opened: &Opened) -> Result<(), DataplaneError> {
    let partitions = opened.report.partitions;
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

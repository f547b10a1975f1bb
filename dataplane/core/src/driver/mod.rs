//! The driver of a core runs turns while there is work. Then it spins for a short time if work comes often, and sleeps
//! in the kernel if its idle policy allows that (dataplane/README.md#the-loop).

pub mod clock;
pub(crate) mod flush_yield;
pub(crate) mod idle_policy;
pub(crate) mod watchdog;

use crate::clients::port_monitor::PortMonitor;
use crate::driver::flush_yield::FlushYield;
use crate::driver::idle_policy::{Idle, IdlePolicy, PAUSE};
use crate::turn::Core;
use base::{CoreId, Durability, Monotonic, Now};
use counters::Counter;
use net::Streams;
use net::kernel_socket::KernelStreams;
use nvme_device::DeviceQueue;
use nvme_plan::Namespace;
use offload::ThreadedOffload;
use port::PortLoss;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A loop under load spins this long before it sleeps. To wake a sleeping core costs 35 us; a spinning one answers
/// within 0.13 us.
const SPIN_TIME: Duration = Duration::from_micros(30);

/// The loop spins before it sleeps if the average pause between busy turns is shorter than this, which means a few
/// thousand requests a second.
const SPIN_WHEN_PAUSE_BELOW: Duration = Duration::from_micros(300);

/// How long a core that ends may take to tell the clients on its ports.
const CLOSING_TIME_MAX: Duration = Duration::from_millis(100);

/// A core with a real network, a real device and real helper threads.
pub type DrivenCore = Core<KernelStreams, DeviceQueue, ThreadedOffload>;

pub struct DriverOptions<'a> {
    pub durability: Durability,
    /// How long requests collect after a busy turn (`network.coalesce_us`).
    pub coalesce: Duration,
    /// The node has a CPU beside those of its data cores.
    pub has_other_cpus: bool,
    /// The core shares its CPU with other threads.
    pub crowded: bool,
    /// Tells the data plane to stop in order.
    pub terminate: &'a AtomicBool,
    /// Set when the file of this core's drive is lost. The core that clears it stops the namespace.
    pub is_file_lost: &'a AtomicBool,
    pub log_lines_dropped: fn() -> u64,
}

pub enum CoreFailure {
    Stopped(nvme_log::StopReason),
    PortLost { name: String, loss: PortLoss },
}

/// Runs a core until it has stopped or failed. Only a node with ports has a `monitor`.
pub fn run_core(
    mut core: DrivenCore,
    mut monitor: Option<PortMonitor>,
    options: &DriverOptions<'_>,
) -> Result<(), CoreFailure> {
    let result = run_turns(&mut core, monitor.as_mut(), options);
    // The kernel closes the sockets of a process that ends, but nobody would close the connections on its ports.
    let (ports, began) = (core.context().net.ports(), clock::monotonic());
    ports.close_all();
    while !ports.flush_for_exit(clock::monotonic()) && clock::monotonic().since(began) < CLOSING_TIME_MAX {}
    result?;
    match monitor.as_ref().and_then(PortMonitor::lost_port) {
        Some((name, loss)) => Err(CoreFailure::PortLost { name: name.to_owned(), loss }),
        None => Ok(()),
    }
}

fn run_turns(
    core: &mut DrivenCore,
    mut monitor: Option<&mut PortMonitor>,
    options: &DriverOptions<'_>,
) -> Result<(), CoreFailure> {
    let mut now = clock::now();
    let mut pauses = Pauses::new(now.monotonic);
    let coalesce = options.coalesce;
    let mut flush_yield = FlushYield::new(options.has_other_cpus, options.durability);
    let mut idle = IdlePolicy::new(core.context().net.wakes_loop(), core.namespace().wakes_loop(), options.crowded);
    if !core.context().net.wakes_loop() && !options.crowded {
        core.context().watchdog.avoid_system_calls();
    }
    let mut signalled = false;
    let mut counted = Monotonic::ZERO;
    loop {
        if is_told_to_stop(core, options) && !signalled {
            signalled = true;
            core.on_signal();
        }
        if let Some(reason) = core.failure(now) {
            return Err(CoreFailure::Stopped(reason));
        }
        let work = core.turn(now);
        let worked = work > 0;
        if let Some(monitor) = &mut monitor {
            poll_ports(core, monitor, now.monotonic, options);
        }
        if core.is_done(worked) {
            if let DeviceQueue::Spdk(queue) = core.namespace() {
                queue.prepare_exit();
            }
            return Ok(());
        }
        if worked {
            pauses.on_work(now.monotonic);
            idle.on_work();
        }
        if core.next_gauges() != counted {
            counted = core.next_gauges();
            count_process(core, options);
            if options.is_file_lost.swap(false, Ordering::AcqRel) {
                core.on_file_lost();
            }
        }
        if flush_yield.is_due(now.monotonic, work) && core.namespace().in_flight() > 0 {
            let began = clock::monotonic();
            std::thread::yield_now();
            flush_yield.on_yielded(began, clock::monotonic());
        }
        let until = core.next_deadline(now);
        if until.is_some_and(|until| until <= now.monotonic) {
            now = clock::now();
            continue;
        }
        let step = idle.on_empty_turn(|| core.namespace().in_flight() > 0);
        if step != Idle::Sleep {
            match step {
                Idle::Yield => std::thread::yield_now(),
                Idle::Pause => sleep_until(core, clock::monotonic() + PAUSE),
                Idle::Poll | Idle::Sleep => {}
            }
            now = clock::now();
            continue;
        }
        // Requests collect meanwhile, so that one turn serves them together (`network.coalesce_us`). After a long turn,
        // the time has passed, so a fully loaded loop does not sleep.
        if worked && !coalesce.is_zero() {
            sleep_until(core, now.monotonic + coalesce);
        }
        // A core that shares its CPU with other threads never spins.
        if !options.crowded && pauses.are_short() && spin(core, &mut now, pauses.last_work) {
            continue;
        }
        now = sleep(core, now, until, |core| is_told_to_stop(core, options) && !signalled);
    }
}

/// The store still works after the loss of a port. So the data plane stops in order, as after a signal.
fn poll_ports(core: &mut DrivenCore, monitor: &mut PortMonitor, now: Monotonic, options: &DriverOptions<'_>) {
    let core = core.context();
    monitor.poll(now, core.net.ports(), &core.counters);
    if monitor.lost_port().is_some() {
        options.terminate.store(true, Ordering::Release);
    }
}

/// Whether the process got a signal, or has lost a port. Only core 0 is told.
fn is_told_to_stop(core: &mut DrivenCore, options: &DriverOptions<'_>) -> bool {
    core.context().id == CoreId(0) && options.terminate.load(Ordering::Acquire)
}

/// The pauses between turns that did some work.
struct Pauses {
    last_work: Monotonic,
    /// A moving average: each pause counts for an eighth.
    average_nanos: u64,
}

impl Pauses {
    fn new(now: Monotonic) -> Pauses {
        Pauses { last_work: now, average_nanos: 1_000_000_000 }
    }

    fn on_work(&mut self, now: Monotonic) {
        let pause = now.0.saturating_sub(self.last_work.0);
        self.average_nanos = self.average_nanos - self.average_nanos / 8 + pause / 8;
        self.last_work = now;
    }

    fn are_short(&self) -> bool {
        self.average_nanos < SPIN_WHEN_PAUSE_BELOW.as_nanos() as u64
    }
}

/// Looks for work without sleeping, for `SPIN_TIME` after the last work. Returns whether there is some.
fn spin(core: &mut DrivenCore, now: &mut Now, last_work: Monotonic) -> bool {
    loop {
        *now = clock::now();
        if core.has_arrivals(*now) {
            return true;
        }
        if now.monotonic.since(last_work) >= SPIN_TIME {
            return false;
        }
        std::hint::spin_loop();
    }
}

/// Nothing wakes the loop before this time.
fn sleep_until(core: &mut DrivenCore, until: Monotonic) {
    let before = clock::monotonic();
    if before < until {
        core.context().watchdog.before_sleep();
        std::thread::sleep(until.since(before));
        count_sleep(core, clock::monotonic().since(before));
    }
}

fn count_sleep(core: &mut DrivenCore, slept: Duration) {
    let core = core.context();
    core.counters.add(Counter::SleptNanos, slept.as_nanos() as u64);
    core.watchdog.note_slept(slept);
}

/// Copies counts that are kept outside the loop, as often as gauges are set.
fn count_process(core: &mut DrivenCore, options: &DriverOptions<'_>) {
    let punted = core.namespace().counts().punted;
    let health = if let DeviceQueue::Spdk(queue) = core.namespace() { queue.health() } else { None };
    let core = core.context();
    let total = |counter: Counter, value: u64| {
        core.counters.add(counter, value.saturating_sub(core.counters.get(counter)));
    };
    total(Counter::DevicePunted, punted);
    if let Some(health) = health {
        total(Counter::DeviceMediaErrors, health.media_errors);
        core.counters.set(Counter::DeviceKelvin, health.kelvin.into());
        core.counters.set(Counter::DeviceWarning, health.critical_warning.into());
        core.counters.set(Counter::DeviceSpare, health.available_spare.into());
        core.counters.set(Counter::DeviceWear, health.percentage_used.into());
    }
    if core.id == CoreId(0) {
        total(Counter::LogLinesDropped, (options.log_lines_dropped)());
    }
}

/// Announces the sleep, looks for work of other threads once more, and sleeps. Returns the time afterwards. The next
/// turn does not ask the system for ready sockets, because the sleep ends with the answer. So a single request costs
/// one such call.
fn sleep(
    core: &mut DrivenCore,
    now: Now,
    until: Option<Monotonic>,
    is_woken: impl FnOnce(&mut DrivenCore) -> bool,
) -> Now {
    core.context().watchdog.before_sleep();
    core.announce_sleep(true);
    let before = (!core.has_news(now) && !is_woken(core)).then(clock::monotonic);
    if let Some(before) = before {
        core.context().net.wait(before, until);
    }
    core.announce_sleep(false);
    let after = clock::now();
    if let Some(before) = before {
        count_sleep(core, after.monotonic.since(before));
    }
    after
}

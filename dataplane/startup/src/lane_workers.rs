//! Runs the jobs of a recovery on the CPUs of the drive's cores, and logs how far they are.

use crate::cpus::pin;
use crate::drive::{Progress, drive, map_memory};
use crate::options::{DataplaneError, system};
use arena::{Arena, ArenaSize};
use base::{CoreId, Monotonic};
use data_core::clock;
use nvme_device::{Device, DeviceQueue, QueueOptions};
use nvme_log::{LANE_JOB_BYTES, LaneJob, LaneResult};
use nvme_plan::Namespace;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const JOIN_PAUSE: Duration = Duration::from_micros(200);

/// What the threads share.
struct Work {
    jobs: Mutex<Vec<LaneJob>>,
    results: Mutex<Vec<LaneResult>>,
    lanes: usize,
    read_bytes: AtomicU64,
    /// When the progress is logged next.
    next_line: AtomicU64,
}

#[derive(Clone, Copy)]
pub(crate) struct LaneWorkers<'a> {
    pub(crate) device: &'a Device,
    /// The CPUs of the drive's cores, and those of all other threads.
    pub(crate) cpus: &'a [usize],
    pub(crate) others: &'a [usize],
    pub(crate) progress: &'a Progress,
}

/// The calling thread works as the first core, with its `queue` and `arena`. After a job has failed, no further one
/// begins.
pub(crate) fn run_jobs(
    LaneWorkers { device, cpus, others, progress }: LaneWorkers<'_>,
    (queue, arena): (&mut DeviceQueue, &Arena),
    jobs: Vec<LaneJob>,
) -> Result<Vec<LaneResult>, DataplaneError> {
    let next_line = AtomicU64::new((clock::monotonic() + PROGRESS_INTERVAL).0);
    let (lanes, results, read_bytes) = (jobs.len(), Mutex::default(), AtomicU64::new(0));
    let work = Work { jobs: Mutex::new(jobs), results, lanes, read_bytes, next_line };
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (core, cpu) in (0..).map(CoreId).zip(cpus.iter().copied()).take(lanes).skip(1) {
            let work = &work;
            let thread = std::thread::Builder::new().name(format!("recovery-{core}")).spawn_scoped(scope, move || {
                pin(cpu);
                let options = QueueOptions { core, wake: None, worker_cpus: others.to_vec() };
                let mut queue = device.attach(&options).map_err(system("create a queue of the device"))?;
                let arena = map_memory(&mut queue, core, ArenaSize { bytes: LANE_JOB_BYTES, oversized_max: 0 })?;
                work.run(&mut queue, &arena, progress);
                Ok::<(), DataplaneError>(())
            });
            threads.push(thread.map_err(system("start a thread for the recovery"))?);
        }
        work.run(queue, arena, progress);
        while !threads.iter().all(|thread| thread.is_finished()) {
            progress.rest_if_abandoned();
            // With SPDK, only the polls of core 0 keep the connection to the drive alive.
            queue.poll(clock::now(), usize::MAX, &mut Vec::new());
            std::thread::sleep(JOIN_PAUSE);
        }
        threads.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|_| unreachable!("a panic aborts")))
    })?;
    Ok(std::mem::take(&mut *lock(&work.results)))
}

impl Work {
    fn run(&self, queue: &mut DeviceQueue, arena: &Arena, progress: &Progress) {
        let next = || lock(&self.jobs).pop();
        while let Some(job) = next() {
            let (mut run, mut counted) = (job.begin(queue.geometry(), arena.clone()), 0);
            let result = drive(queue, progress, |now, plan, completion| {
                if let Some(completion) = completion {
                    run.on_completion(completion);
                    self.count(now.monotonic, run.read_bytes() - std::mem::replace(&mut counted, run.read_bytes()));
                    return None;
                }
                run.poll(plan)
            });
            if result.has_failed() {
                lock(&self.jobs).clear();
            }
            lock(&self.results).push(result);
        }
    }

    fn count(&self, now: Monotonic, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let read_mib = (self.read_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes) >> 20;
        let postpone = |due: u64| (due <= now.0).then_some((now + PROGRESS_INTERVAL).0);
        if self.next_line.try_update(Ordering::Relaxed, Ordering::Relaxed, postpone).is_ok() {
            let lanes_done = lock(&self.results).len();
            tracing::info!(lanes_done, lanes = self.lanes, read_mib, "the recovery is reading the journal");
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

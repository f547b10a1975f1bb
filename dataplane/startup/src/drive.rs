//! Drives a queue of the device before the loops run.

use crate::options::DataplaneError;
use arena::{Arena, ArenaSize};
use base::{CoreId, Now};
use data_core::clock;
use nvme_device::DeviceQueue;
use nvme_plan::{Completion, Namespace, Plan};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Shows another thread whether the start of a drive goes on, and tells the start whether that thread still waits.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    completions: AtomicU64,
    is_impatient: AtomicBool,
    is_abandoned: AtomicBool,
}

impl Progress {
    pub(crate) fn completions(&self) -> u64 {
        self.completions.load(Ordering::Relaxed)
    }

    /// A device that is away gets no further attempt.
    pub(crate) fn lose_patience(&self) {
        self.is_impatient.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_impatient(&self) -> bool {
        self.is_impatient.load(Ordering::Relaxed)
    }

    pub(crate) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Relaxed);
    }

    /// The device may still write to the buffers of an abandoned start. So its threads keep them, and rest for good.
    pub(crate) fn rest_if_abandoned(&self) {
        while self.is_abandoned.load(Ordering::Relaxed) {
            std::thread::park();
        }
    }
}

/// Makes an arena whose buffers the device can use.
pub(crate) fn map_memory(queue: &mut DeviceQueue, core: CoreId, size: ArenaSize) -> Result<Arena, DataplaneError> {
    Ok(nvme_device::arena_for(queue, &mut clock::now, core, size)?)
}

/// Runs formatting or recovery until it ends. `step` gets each completion of the device, and puts further requests into
/// the plan.
pub(crate) fn drive<R>(
    queue: &mut DeviceQueue,
    progress: &Progress,
    mut step: impl FnMut(Now, &mut Plan, Option<Completion>) -> Option<R>,
) -> R {
    let mut plan = Plan::new();
    let mut completions = Vec::new();
    loop {
        progress.rest_if_abandoned();
        let now = clock::now();
        if let Some(end) = step(now, &mut plan, None) {
            return end;
        }
        queue.submit_plan(now, &mut plan);
        let count = queue.poll(now, usize::MAX, &mut completions);
        for completion in completions.drain(..) {
            step(now, &mut plan, Some(completion));
        }
        if count == 0 {
            std::thread::yield_now();
        } else {
            progress.completions.fetch_add(count as u64, Ordering::Relaxed);
        }
    }
}

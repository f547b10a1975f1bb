//! Drives a queue of the device before the loops run.

use crate::driver::clock;
use crate::startup::options::DataplaneError;
use arena::{Arena, ArenaSize};
use base::{CoreId, Now};
use nvme_device::DeviceQueue;
use nvme_plan::{Completion, Namespace, Plan};

/// Makes an arena whose buffers the device can use.
pub(crate) fn map_memory(queue: &mut DeviceQueue, core: CoreId, size: ArenaSize) -> Result<Arena, DataplaneError> {
    Ok(nvme_device::arena_for(queue, &mut clock::now, core, size)?)
}

/// Runs formatting or recovery until it ends. `step` gets each completion of the device, and puts further requests into
/// the plan.
pub(crate) fn drive<R>(
    queue: &mut DeviceQueue,
    mut step: impl FnMut(Now, &mut Plan, Option<Completion>) -> Option<R>,
) -> R {
    let mut plan = Plan::new();
    let mut completions = Vec::new();
    loop {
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
        }
    }
}

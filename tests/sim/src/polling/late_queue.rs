//! The queue of a simulated device, which can keep the requests of a turn until that turn has ended.

use arena::Dma;
use base::{Monotonic, Now};
use nvme_device::sim::SimNamespace;
use nvme_plan::{Completion, DeviceRequest, Geometry, Namespace, Plan};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

pub struct LateQueue {
    queue: SimNamespace,
    /// Counts the requests. Without it, each goes to the device at once.
    submitted: Option<Rc<Cell<u64>>>,
    kept: Plan,
    /// The beginning of the last turn with a request. The first call at a later time follows the end of that turn.
    kept_at: Monotonic,
}

impl LateQueue {
    pub fn new(queue: SimNamespace, submitted: Option<Rc<Cell<u64>>>) -> LateQueue {
        LateQueue { queue, submitted, kept: Plan::new(), kept_at: Monotonic::ZERO }
    }

    fn release(&mut self, now: Now) {
        if !self.kept.is_empty() && now.monotonic > self.kept_at {
            self.queue.submit_plan(now, &mut self.kept);
        }
    }
}

impl Namespace for LateQueue {
    fn geometry(&self) -> &Geometry {
        self.queue.geometry()
    }

    fn submit(&mut self, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        let Some(submitted) = &self.submitted else { return self.queue.submit(now, request) };
        submitted.set(submitted.get() + 1);
        self.release(now);
        self.kept.push_back(request);
        self.kept_at = now.monotonic;
        Ok(())
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        self.release(now);
        self.queue.poll(now, budget, completions)
    }

    fn in_flight(&self) -> usize {
        self.queue.in_flight() + self.kept.len()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        if self.kept.is_empty() { self.queue.next_deadline() } else { Some(self.kept_at) }
    }

    fn dma(&self) -> Option<Arc<dyn Dma>> {
        self.queue.dma()
    }
}

//! The simulated device. It is in memory, runs on simulated time, and is deterministic by its seed. A `SimDisk`
//! outlives processes and power cuts. A `SimNamespace` is the queue of one core.
//!
//! `SimDisk::power_loss` keeps any subset of the unflushed writes. To simulate a killed process, drop the queues and
//! open new ones: each request that was in flight is carried out or not, and completed writes stay.

pub(crate) mod faults;
pub(crate) mod options;
mod state;
#[cfg(test)]
mod tests;

pub use faults::{FaultPlan, InjectedFault, PerMillion};
pub use options::{Latency, OneQueue, Overlap, SimOptions, Tear};

use crate::medium::Medium;
use crate::registered::{BufferCheck, RegisteredRegions};
use arena::Dma;
use base::{Block, BlockRange, Monotonic, Now, Random};
use nvme_plan::{Completion, DeviceRequest, Geometry, Namespace};
use state::{QueueId, State};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// A simulated disk. Clones refer to the same one.
#[derive(Clone)]
pub struct SimDisk {
    state: Rc<RefCell<State>>,
    registered: Option<Arc<RegisteredRegions>>,
}

impl SimDisk {
    pub fn new(options: SimOptions, random: Random) -> SimDisk {
        let medium = Medium::new(options.blocks);
        SimDisk::from_medium(options, medium, random)
    }

    /// Makes a disk with the contents and size of `medium`.
    pub fn from_medium(options: SimOptions, medium: Medium, random: Random) -> SimDisk {
        let registered = options.registered_memory.then(Arc::default);
        SimDisk { registered, state: Rc::new(RefCell::new(State::new(options, medium, random))) }
    }

    /// Makes a queue for one core. Requests of earlier processes have ended by then.
    pub fn open(&self) -> SimNamespace {
        let mut state = self.state.borrow_mut();
        state.settle_orphans();
        let queue = state.new_queue();
        let buffers = self.registered.clone().map(BufferCheck::new);
        SimNamespace { disk: self.clone(), buffers, queue, geometry: state.geometry().clone(), power: state.power() }
    }

    pub fn set_faults(&self, faults: FaultPlan) {
        self.state.borrow_mut().set_faults(faults);
    }

    /// Returns the faults that happened so far.
    pub fn injected(&self) -> Vec<InjectedFault> {
        self.state.borrow().injected().to_vec()
    }

    /// Cuts the power. All open queues are dead from then on: they accept nothing and complete nothing.
    pub fn power_loss(&self, random: &mut Random) {
        self.state.borrow_mut().lose_power(random);
    }

    /// Removes the device. All requests fail with `Gone`.
    pub fn disappear(&self) {
        self.state.borrow_mut().set_gone(true);
    }

    pub fn reappear(&self) {
        self.state.borrow_mut().set_gone(false);
    }

    /// Flips a stored bit in the range, and returns its block. Returns `None` if all blocks are zeroes.
    pub fn flip_bit(&self, range: BlockRange, random: &mut Random) -> Option<Block> {
        self.state.borrow_mut().flip_bit(range, random)
    }

    /// Returns the contents that a reader would see.
    pub fn seen(&self) -> Medium {
        self.state.borrow().cache().seen()
    }

    /// Returns the contents that survive a power cut.
    pub fn durable(&self) -> Medium {
        self.state.borrow().cache().durable().clone()
    }

    /// Returns the time of the next completion or deadline of any queue.
    pub fn next_event(&self) -> Option<Monotonic> {
        self.state.borrow().next_event(None)
    }
}

/// The queue of one core.
pub struct SimNamespace {
    disk: SimDisk,
    queue: QueueId,
    buffers: Option<BufferCheck>,
    geometry: Geometry,
    /// Number of power cuts before the queue was opened.
    power: u64,
}

impl SimNamespace {
    pub fn disk(&self) -> &SimDisk {
        &self.disk
    }
}

impl Namespace for SimNamespace {
    fn geometry(&self) -> &Geometry {
        &self.geometry
    }

    fn submit(&mut self, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        if let Some(buffers) = &mut self.buffers {
            buffers.assert_registered(&request.operation);
        }
        let mut state = self.disk.state.borrow_mut();
        if state.power() != self.power {
            return Err(request);
        }
        let taken = state.submit(self.queue, now, request);
        self.geometry.blocks = state.geometry().blocks;
        taken
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let mut state = self.disk.state.borrow_mut();
        if state.power() != self.power {
            return 0;
        }
        state.advance(now.monotonic);
        self.geometry.blocks = state.geometry().blocks;
        let mut taken = 0;
        while taken < budget {
            let Some(completion) = state.take_completion(self.queue, now.monotonic) else { break };
            completions.push(completion);
            taken += 1;
        }
        taken
    }

    fn in_flight(&self) -> usize {
        self.disk.state.borrow().unreported(self.queue)
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.disk.state.borrow().next_event(Some(self.queue))
    }

    fn dma(&self) -> Option<Arc<dyn Dma>> {
        Some(self.disk.registered.clone()?)
    }
}

impl Drop for SimNamespace {
    fn drop(&mut self) {
        // If the disk panicked because of an overlapping write, its state is still borrowed here.
        if let Ok(mut state) = self.disk.state.try_borrow_mut() {
            state.orphan(self.queue);
        }
    }
}

//! The drives of a node.

use super::options::MIB;
use crate::cluster::{CLUSTER, DIRECTORY};
use crate::polling::LateQueue;
use arena::{Arena, ArenaSize};
use base::{BLOCK_SIZE, CoreId, Monotonic, NodeId, Now, Random, Uuid};
use nvme_device::sim::{Latency, SimDisk, SimOptions};
use nvme_log::{FormatOptions, Formatting};
use nvme_plan::{Namespace, Plan};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// For each core of a namespace that stands in for an absent drive.
const STAND_IN_BYTES: u64 = 64 << 20;

/// The device of a drive.
pub trait Disk: Sized {
    type Queue: Namespace;

    /// Opens a queue for one core.
    fn queue(&self) -> Self::Queue;

    /// The queue of a core whose turns take time. It adds the requests that it takes to `submitted`.
    fn late_queue(&self, _submitted: Rc<Cell<u64>>) -> Self::Queue {
        unreachable!("only the turns on a simulated device take time")
    }

    /// An empty device in memory.
    fn stand_in(_cores: u16, _random: Random) -> Self {
        unreachable!("only a node on simulated devices has several")
    }

    /// When the next request completes, in simulated time.
    fn next_event(&self) -> Option<Monotonic>;
}

impl Disk for SimDisk {
    type Queue = LateQueue;

    fn queue(&self) -> LateQueue {
        LateQueue::new(self.open(), None)
    }

    fn late_queue(&self, submitted: Rc<Cell<u64>>) -> LateQueue {
        LateQueue::new(self.open(), Some(submitted))
    }

    fn stand_in(cores: u16, random: Random) -> SimDisk {
        let blocks = u64::from(cores) * STAND_IN_BYTES / BLOCK_SIZE as u64;
        SimDisk::new(SimOptions { latency: Latency::NONE, ..SimOptions::new(blocks) }, random)
    }

    fn next_event(&self) -> Option<Monotonic> {
        SimDisk::next_event(self)
    }
}

pub struct NodeDrive<D = SimDisk> {
    pub id: Uuid,
    pub disk: D,
}

impl<D> NodeDrive<D> {
    /// The drives of the node without peers.
    pub fn lone(disk: D) -> Vec<NodeDrive<D>> {
        vec![NodeDrive { id: DIRECTORY, disk }]
    }
}

/// A drive keeps its name and its index in `Node::drives`, also when it is replaced.
pub fn drive_name(index: usize) -> String {
    if index == 0 { "/data".to_owned() } else { format!("/data{index}") }
}

/// Memory for the buffers that go to the device.
pub(super) fn log_arena(queue: &impl Namespace, core: CoreId, bytes: usize) -> Arena {
    let size = ArenaSize { bytes, oversized_max: nvme_log::OVERSIZED_MAX };
    Arena::for_device(core, size, queue.dma()).expect("the system has memory")
}

/// Formats an empty disk. Nothing fails at this time.
pub fn format(
    disk: &impl Disk,
    node: NodeId,
    id: Uuid,
    cpus: u16,
    blocks_max: u64,
    random: &mut Random,
    now: &mut Now,
) {
    let mut queue = disk.queue();
    let mut options = FormatOptions::new(CLUSTER, node, id, cpus);
    options.bytes_max = blocks_max * BLOCK_SIZE as u64;
    let arena = log_arena(&queue, CoreId(0), 16 * MIB);
    let mut formatting = Formatting::new(options, queue.geometry(), arena, random).expect("the disk is large enough");
    let mut plan = Plan::new();
    let mut completions = Vec::new();
    loop {
        if let Some(result) = formatting.poll(&mut plan) {
            result.expect("an empty disk is formatted");
            return;
        }
        queue.submit_plan(*now, &mut plan);
        now.monotonic = disk.next_event().unwrap_or(now.monotonic).max(now.monotonic + Duration::from_micros(1));
        queue.poll(*now, usize::MAX, &mut completions);
        completions.drain(..).for_each(|completion| formatting.on_completion(completion));
    }
}

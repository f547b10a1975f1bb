//! Memory that is registered with a device for DMA.
//!
//! A buffer outside that memory fails its transfer on PCIe, or lets the device write to the wrong place. NVMe over TCP
//! copies the data and would hide the mistake. So every device with registered memory checks every buffer.

use crate::blocking_read::read_blocking;
use arena::{Arena, ArenaSize, Buffer, Dma};
use base::{BLOCK_SIZE, Block, BlockRange, CoreId, Now, Random};
use nvme_plan::{DeviceError, Namespace, Operation};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// The addresses of all regions that a device may use. They change only while the node starts or stops.
#[derive(Debug, Default)]
pub(crate) struct RegisteredRegions {
    regions: Mutex<Vec<Range<usize>>>,
    changes: AtomicU64,
}

impl RegisteredRegions {
    fn lock(&self) -> MutexGuard<'_, Vec<Range<usize>>> {
        self.regions.lock().expect("nothing panics under this lock")
    }
}

impl Dma for RegisteredRegions {
    fn needs_hugepages(&self) -> bool {
        false
    }

    fn register(&self, addresses: Range<usize>) -> io::Result<()> {
        self.lock().push(addresses);
        self.changes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    fn unregister(&self, addresses: Range<usize>) {
        self.lock().retain(|region| *region != addresses);
        self.changes.fetch_add(1, Ordering::Release);
    }
}

/// Checks the buffers of one queue. It has its own copy of the addresses, so a request takes no lock.
pub(crate) struct BufferCheck {
    shared: Arc<RegisteredRegions>,
    regions: Vec<Range<usize>>,
    changes: u64,
}

impl BufferCheck {
    pub(crate) fn new(shared: Arc<RegisteredRegions>) -> BufferCheck {
        BufferCheck { shared, regions: Vec::new(), changes: 0 }
    }

    pub(crate) fn assert_registered(&mut self, operation: &Operation) {
        let buffer = match operation {
            Operation::Write { bytes, .. } => bytes.as_ptr_range(),
            Operation::Read { into, .. } => into.as_ptr_range(),
            _ => return,
        };
        let changes = self.shared.changes.load(Ordering::Acquire);
        if changes != self.changes {
            (self.regions, self.changes) = (self.shared.lock().clone(), changes);
        }
        let contains = |region: &Range<usize>| region.start <= buffer.start.addr() && buffer.end.addr() <= region.end;
        assert!(self.regions.iter().any(contains), "the buffer of {operation:?} is not registered with the device");
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ArenaError {
    #[error(
        "cannot map memory for buffers: {0}; their size follows from tail_cache, read_cache, copy_out_window and \
         receive_budget"
    )]
    Map(io::Error),
    #[error(
        "a read of the device did not reach memory that is registered with it, so the IOMMU has not mapped that memory; \
         raise the limit of locked memory (`ulimit -l`, LimitMEMLOCK), and read the kernel's log"
    )]
    Unreachable,
    #[error("the first read into new memory failed: {0}; on PCIe, check the limit of locked memory (`ulimit -l`)")]
    Device(DeviceError),
    #[error("{}", DeviceError::Gone)]
    Gone,
}

/// Makes an arena for the buffers of an idle queue. If the device needs registered memory, it reads one block into each
/// region of the arena. Only that proves the mapping: SPDK reports success also when the IOMMU has refused it.
pub fn arena_for(
    queue: &mut dyn Namespace,
    clock: &mut dyn FnMut() -> Now,
    owner: CoreId,
    size: ArenaSize,
) -> Result<Arena, ArenaError> {
    let dma = queue.dma();
    arena_registered_with(dma, queue, clock, owner, size)
}

/// As `arena_for`, for memory that a network card uses too. `dma` has to register it for the queue's device as well.
pub fn arena_registered_with(
    dma: Option<Arc<dyn Dma>>,
    queue: &mut dyn Namespace,
    clock: &mut dyn FnMut() -> Now,
    owner: CoreId,
    size: ArenaSize,
) -> Result<Arena, ArenaError> {
    let arena = Arena::for_device(owner, size, dma).map_err(ArenaError::Map)?;
    if queue.dma().is_some() {
        let [first, others @ ..] = queue.geometry().distant_blocks();
        for allocate in [Arena::try_allocate, Arena::allocate_oversized] {
            let mut read = |block| read_into(queue, clock, block, allocate(&arena, BLOCK_SIZE).expect("it is empty"));
            // Some unreadable blocks must not keep the namespace from opening.
            let mut result = read(first);
            for block in others {
                if matches!(result, Err(ArenaError::Device(_))) {
                    result = read(block);
                }
            }
            result?;
        }
    }
    Ok(arena)
}

/// A read can succeed even if the IOMMU drops its data. So this fills the buffer with a pattern, which must change.
fn read_into(
    queue: &mut dyn Namespace,
    clock: &mut dyn FnMut() -> Now,
    block: Block,
    mut into: Buffer,
) -> Result<(), ArenaError> {
    Random::from_seed(into.as_ptr().addr() as u64).fill(&mut into);
    let pattern = into.to_vec();
    let read = read_blocking(queue, clock, BlockRange::new(block, 1), into);
    let read =
        read.map_err(|error| if error == DeviceError::Gone { ArenaError::Gone } else { ArenaError::Device(error) })?;
    if *read == *pattern { Err(ArenaError::Unreachable) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{FaultPlan, Latency, SimDisk, SimNamespace, SimOptions};

    const SIZE: ArenaSize = ArenaSize { bytes: 1 << 20, oversized_max: 4 << 20 };

    fn queue() -> SimNamespace {
        let options = SimOptions { registered_memory: true, latency: Latency::NONE, ..SimOptions::new(8) };
        SimDisk::new(options, Random::from_seed(1)).open()
    }

    #[test]
    #[should_panic(expected = "is not registered with the device")]
    fn a_buffer_that_is_registered_with_another_device_fails_an_assertion() {
        let (mut one, mut other) = (queue(), queue());
        let _own = arena_for(&mut one, &mut Now::default, CoreId(0), SIZE).unwrap();
        let foreign = arena_for(&mut other, &mut Now::default, CoreId(0), SIZE).unwrap();
        let _ = read_into(&mut one, &mut Now::default, Block(0), foreign.try_allocate(BLOCK_SIZE).unwrap());
    }

    #[test]
    fn an_arena_needs_a_successful_read() {
        let mut queue = queue();
        assert_eq!(arena_for(&mut queue, &mut Now::default, CoreId(0), SIZE).unwrap().used_bytes(), 0);
        queue.disk().set_faults(FaultPlan { bad_blocks: vec![Block(0), Block(1)], ..FaultPlan::none() });
        assert!(arena_for(&mut queue, &mut Now::default, CoreId(0), SIZE).is_ok(), "another block will do");
        queue.disk().disappear();
        let refused = arena_for(&mut queue, &mut Now::default, CoreId(0), SIZE);
        assert!(matches!(refused, Err(ArenaError::Gone)));
    }
}

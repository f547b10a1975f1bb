//! An NVMe drive for tests: the fake of `spdk-sys`, with the simulated disk as its medium and with simulated time.

use crate::sim::{SimDisk, SimNamespace};
use crate::spdk_options::SpdkOptions;
use arena::{Arena, ArenaSize, Dma};
use base::{BLOCK_SIZE, Block, BlockRange, CoreId, Monotonic, Now, TransportId};
use nvme_plan::{Class, Completion, DeviceError, DeviceRequest, Geometry, Namespace, Operation, Plan, Promise, Token};
use spdk_sys::NvmeIdentity;
use spdk_sys::fake::{FakeDrive, FakeMedium, MediumCommand};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

const INTERNAL_ERROR: u16 = 0x006;
const INVALID_NAMESPACE: u16 = 0x00b;

#[derive(Clone)]
pub struct SimDrive {
    disk: SimDisk,
    fake: Rc<FakeDrive>,
    namespace: u32,
    now: Rc<Cell<Now>>,
}

impl SimDrive {
    /// Makes a drive with the properties of the disk and sectors of 512 bytes. `adjust` may change them.
    pub fn new(disk: &SimDisk, adjust: impl FnOnce(&mut NvmeIdentity)) -> SimDrive {
        let geometry = disk.open().geometry().clone();
        let mut identity = NvmeIdentity {
            sector_bytes: 512,
            transfer_bytes: geometry.transfer_max * BLOCK_SIZE as u32,
            queue_pairs: 8,
            namespace_id: 1,
            is_conventional: true,
            volatile_write_cache: geometry.volatile_write_cache,
            deallocates: geometry.trims,
            reservations: true,
            serial: *b"SIMULATED           ",
            ..NvmeIdentity::default()
        };
        adjust(&mut identity);
        identity.sectors = geometry.blocks * BLOCK_SIZE as u64 / u64::from(identity.sector_bytes);
        let now = Rc::<Cell<Now>>::default();
        let (medium, clock) = ((disk.clone(), now.clone()), now.clone());
        let open = move || Box::new(DiskMedium::new(medium.0.open(), medium.1.clone())) as Box<dyn FakeMedium>;
        let fake = FakeDrive::new(identity, open, move || clock.get().monotonic.since(Monotonic::ZERO));
        SimDrive { disk: disk.clone(), fake, namespace: identity.namespace_id, now }
    }

    pub fn fake(&self) -> &FakeDrive {
        &self.fake
    }

    /// Returns options that reach the drive. Each call gives another address, as if it came from another host.
    pub fn options(&self, is_fabrics: bool) -> SpdkOptions {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let (process, number) = (std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let text = match is_fabrics {
            true => format!("trtype:TCP traddr:192.0.2.1 subnqn:nqn.{process}.{number}"),
            false => format!("trtype:PCIe traddr:{process:x}:{:x}:{:x}.0", number / 32 % 256, number % 32),
        };
        self.options_at(&text, number.into())
    }

    /// Makes the drive a further namespace of the controller that `other` reaches, and returns its options.
    pub fn options_beside(&self, other: &SpdkOptions) -> SpdkOptions {
        self.options_at(other.transport.controller(), other.seed + 1)
    }

    fn options_at(&self, controller: &str, seed: u64) -> SpdkOptions {
        let transport: TransportId = format!("{controller} ns:{}", self.namespace).parse().expect("the id is valid");
        self.fake.answer_at(transport.controller());
        SpdkOptions::new(transport, seed)
    }

    /// Returns a queue that also tells the drive the time, and its caller when the disk completes something.
    pub fn timed(&self, queue: impl Namespace + 'static) -> Box<dyn Namespace> {
        Box::new(Timed { queue, drive: self.clone() })
    }
}

struct DiskMedium {
    queue: SimNamespace,
    /// The drive's own memory.
    arena: Arena,
    now: Rc<Cell<Now>>,
}

impl DiskMedium {
    fn new(queue: SimNamespace, now: Rc<Cell<Now>>) -> DiskMedium {
        let size = ArenaSize { bytes: 32 << 20, oversized_max: 0 };
        let arena = Arena::for_device(CoreId(0), size, queue.dma()).expect("the system has memory");
        DiskMedium { queue, arena, now }
    }

    fn operation(&self, command: MediumCommand<'_>) -> Option<Operation> {
        let range = |at, bytes| BlockRange::new(Block(at / BLOCK_SIZE as u64), (bytes / BLOCK_SIZE as u64) as u32);
        Some(match command {
            MediumCommand::Read { at, bytes } => {
                Operation::Read { range: range(at, bytes), into: self.arena.try_allocate(bytes as usize)? }
            }
            MediumCommand::Write { at, from, fua } => {
                let promise = if fua { Promise::Durable } else { Promise::Accepted };
                Operation::Write { range: range(at, from.len() as u64), bytes: self.arena.copy(from)?, promise }
            }
            MediumCommand::Deallocate { at, bytes } => Operation::Trim { range: range(at, bytes) },
            MediumCommand::Flush => Operation::Flush,
        })
    }
}

impl FakeMedium for DiskMedium {
    fn submit(&mut self, id: u64, command: MediumCommand<'_>) -> bool {
        let Some(operation) = self.operation(command) else { return false };
        let request = DeviceRequest { token: Token(id), class: Class::Commit, deadline: None, operation };
        self.queue.submit(self.now.get(), request).is_ok()
    }

    fn poll(&mut self) -> Option<(u64, Result<Vec<u8>, u16>)> {
        let mut completions = Vec::new();
        self.queue.poll(self.now.get(), 1, &mut completions);
        let Completion { token, operation, result } = completions.pop()?;
        let result = match (result, operation) {
            (Ok(()), Some(Operation::Read { into, .. })) => Ok(into.to_vec()),
            (Ok(()), _) => Ok(Vec::new()),
            (Err(DeviceError::Gone), _) => Err(INVALID_NAMESPACE),
            (Err(_), _) => Err(INTERNAL_ERROR),
        };
        Some((token.0, result))
    }
}

struct Timed<N> {
    queue: N,
    drive: SimDrive,
}

impl<N: Namespace> Namespace for Timed<N> {
    fn geometry(&self) -> &Geometry {
        self.queue.geometry()
    }

    fn submit(&mut self, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        self.drive.now.set(now);
        self.queue.submit(now, request)
    }

    fn submit_plan(&mut self, now: Now, plan: &mut Plan) -> usize {
        self.drive.now.set(now);
        self.queue.submit_plan(now, plan)
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        self.drive.now.set(now);
        self.queue.poll(now, budget, completions)
    }

    fn in_flight(&self) -> usize {
        self.queue.in_flight()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.queue.next_deadline().into_iter().chain(self.drive.disk.next_event()).min()
    }

    fn wakes_loop(&self) -> bool {
        self.queue.wakes_loop()
    }

    fn failure(&self) -> Option<DeviceError> {
        self.queue.failure()
    }

    fn dma(&self) -> Option<Arc<dyn Dma>> {
        self.queue.dma()
    }
}

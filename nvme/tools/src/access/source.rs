//! Reads the blocks of a namespace that no node is using.

use crate::error::{ToolError, system};
use arena::{Arena, ArenaSize};
use base::{BLOCK_SIZE, BlockRange, CoreId, DeviceName, Monotonic, Now, TransportId, WallMillis};
use nvme_device::spdk::SpdkOptions;
use nvme_device::{Access, Device, DeviceOpenOptions, DeviceQueue, Engine, FileOptions, Medium, QueueOptions};
use nvme_plan::{DeviceError, Geometry, Namespace};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Blocks of one read.
pub(crate) const READ_BLOCKS: u64 = 256;
/// Memory for reads. There is only one at a time.
const READ_BYTES: usize = 2 * READ_BLOCKS as usize * BLOCK_SIZE;
/// A tool polls the admin queue with its requests. It makes none while it waits for a pipe, as in `pollux dump | less`.
/// So it asks an NVMe target for this long keep-alive timeout.
const KEEP_ALIVE: Duration = Duration::from_secs(3600);

/// Provides the blocks of a namespace.
pub trait BlockSource {
    fn geometry(&self) -> Geometry;

    /// `range` is inside the namespace, and has at most 256 blocks.
    fn read_blocks(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError>;

    /// Waits before the caller repeats a failed read. Tests replace this, so that they need not sleep.
    fn wait(&mut self, time: Duration) {
        std::thread::sleep(time);
    }
}

/// The contents of a simulated device.
impl BlockSource for Medium {
    fn geometry(&self) -> Geometry {
        Geometry { grows: false, transfer_max: READ_BLOCKS as u32, ..Geometry::of_file(self.blocks()) }
    }

    fn read_blocks(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError> {
        Ok(Medium::read_range(self, range))
    }
}

/// The system's clock, for real devices.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SystemClock(Instant);

impl SystemClock {
    pub fn start() -> SystemClock {
        SystemClock(Instant::now())
    }

    pub fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now {
            monotonic: Monotonic(u64::try_from(self.0.elapsed().as_nanos()).unwrap_or(u64::MAX)),
            wall: WallMillis(i64::try_from(wall.as_millis()).unwrap_or(i64::MAX)),
        }
    }
}

/// The NVMe namespaces that this process may open.
static EXPECTED: Mutex<Vec<TransportId>> = Mutex::new(Vec::new());

/// Names the devices of a node before the first is opened. SPDK starts once in a process, and finds no other PCI device later.
pub fn expect_devices<'a>(devices: impl IntoIterator<Item = &'a DeviceName>) {
    let mut expected = EXPECTED.lock().unwrap_or_else(PoisonError::into_inner);
    for device in devices {
        if let DeviceName::Nvme(id) = device
            && !expected.contains(id)
        {
            expected.push(id.clone());
        }
    }
}

/// Opens and locks a namespace, so that no node of this host can use it meanwhile.
pub(crate) fn open_device(name: &DeviceName, access: Access) -> Result<Device, ToolError> {
    let options = match name {
        DeviceName::Path(path) => {
            DeviceOpenOptions::File { file: FileOptions { access, ..FileOptions::new(path) }, engine: Engine::Threaded }
        }
        DeviceName::Nvme(transport) => {
            let options = SpdkOptions::new(transport.clone(), RandomState::new().hash_one(()));
            let all_drives = EXPECTED.lock().unwrap_or_else(PoisonError::into_inner).clone();
            DeviceOpenOptions::Spdk(SpdkOptions { access, keep_alive: KEEP_ALIVE, all_drives, ..options })
        }
    };
    nvme_device::open(&options).map_err(ToolError::Open)
}

/// A namespace, opened for reading only.
pub struct DeviceSource {
    queue: DeviceQueue,
    arena: Arena,
    clock: SystemClock,
}

impl DeviceSource {
    pub fn open(name: &DeviceName) -> Result<DeviceSource, ToolError> {
        DeviceSource::on(&open_device(name, Access::ReadOnly)?)
    }

    pub(crate) fn on(device: &Device) -> Result<DeviceSource, ToolError> {
        let mut queue = device.attach(&QueueOptions::default()).map_err(system("a queue of the device"))?;
        let (clock, size) = (SystemClock::start(), ArenaSize { bytes: READ_BYTES, oversized_max: 0 });
        let arena = nvme_device::arena_for(&mut queue, &mut || clock.now(), CoreId(0), size)?;
        Ok(DeviceSource { queue, arena, clock })
    }
}

impl BlockSource for DeviceSource {
    fn geometry(&self) -> Geometry {
        self.queue.geometry().clone()
    }

    fn read_blocks(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError> {
        let into = self.arena.try_allocate(range.bytes() as usize).expect("the arena holds two reads");
        nvme_device::read_blocking(&mut self.queue, &mut || self.clock.now(), range, into).map(|read| read.to_vec())
    }
}

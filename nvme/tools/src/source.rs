//! Reads the blocks of a namespace that no node is using.

use crate::error::{ToolError, system};
use arena::{Arena, ArenaSize};
use base::{BLOCK_SIZE, BlockRange, CoreId, Monotonic, Now, WallMillis};
use nvme_device::{Access, Device, DeviceOpenOptions, DeviceQueue, Engine, FileOptions, Medium, QueueOptions};
use nvme_plan::{Class, Completion, DeviceError, DeviceRequest, Geometry, Namespace, Operation, Token};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Blocks of one read.
pub(crate) const READ_BLOCKS: u64 = 256;
/// Memory for reads. There is only one at a time.
const READ_BYTES: usize = 2 * READ_BLOCKS as usize * BLOCK_SIZE;

/// Provides the blocks of a namespace.
pub trait BlockSource {
    fn geometry(&self) -> Geometry;

    /// `range` is inside the namespace, and has at most 256 blocks.
    fn read_blocks(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError>;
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

/// Opens and locks a namespace in a file or on a block device, so that no node can use it meanwhile.
pub(crate) fn open_device(path: &Path, access: Access) -> Result<Device, ToolError> {
    let mut file = FileOptions::new(path);
    file.access = access;
    nvme_device::open(&DeviceOpenOptions::File { file, engine: Engine::Threaded }).map_err(ToolError::Open)
}

/// A namespace in a file or on a block device, opened for reading only.
pub struct FileSource {
    queue: DeviceQueue,
    arena: Arena,
    clock: SystemClock,
}

impl FileSource {
    pub fn open(path: &Path) -> Result<FileSource, ToolError> {
        FileSource::on(&open_device(path, Access::ReadOnly)?)
    }

    pub(crate) fn on(device: &Device) -> Result<FileSource, ToolError> {
        let mut queue = device.attach(&QueueOptions::default()).map_err(system("a queue of the device"))?;
        let (clock, size) = (SystemClock::start(), ArenaSize { bytes: READ_BYTES, oversized_max: 0 });
        let arena = nvme_device::arena_for(&mut queue, &mut || clock.now(), CoreId(0), size)?;
        Ok(FileSource { queue, arena, clock })
    }

    fn carry_out(&mut self, operation: Operation) -> Completion {
        let request = DeviceRequest { token: Token(0), class: Class::Background, deadline: None, operation };
        let taken = self.queue.submit(self.clock.now(), request);
        assert!(taken.is_ok(), "an idle device takes a request");
        let mut completions = Vec::with_capacity(1);
        while self.queue.poll(self.clock.now(), 1, &mut completions) == 0 {
            std::thread::sleep(Duration::from_micros(20));
        }
        completions.pop().expect("one request was completed")
    }
}

impl BlockSource for FileSource {
    fn geometry(&self) -> Geometry {
        self.queue.geometry().clone()
    }

    fn read_blocks(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError> {
        let into = self.arena.try_allocate(range.bytes() as usize).expect("the arena holds two reads");
        let completion = self.carry_out(Operation::Read { range, into });
        completion.result?;
        match completion.operation {
            Some(Operation::Read { into, .. }) => Ok(into.to_vec()),
            _ => Err(DeviceError::TimedOut),
        }
    }
}

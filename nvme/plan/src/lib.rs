//! The interface between the log and its devices: requests, completions, and the trait `Namespace`.
//!
//! `nvme/log` makes a `Plan`, which is a list of requests in the order in which the device must get them.
//! `dataplane/core` submits them to a `Namespace` and returns the `Completion`s to the log. A request owns its buffers
//! until it is complete. This crate knows neither files nor partitions.
//!
//! Invariant: a device may complete the requests in flight in any order. If one request must come after another, the
//! log waits for the completion of the first. The device keeps an order in only two cases. With `Promise::Flushed`, it
//! flushes after the write. With `Promise::Padded`, it writes the zeroes before `submit` returns.
//! Tests: `nvme/device/tests` runs one suite over all implementations.
#![forbid(unsafe_code)]

mod folio;
mod status;

pub use folio::{FOLIO_BLOCKS, padding, place_in_folio};
pub use status::NvmeStatus;

use arena::{Buffer, BufferRef, Dma};
use base::{Block, BlockRange, Monotonic, Now};
use std::collections::VecDeque;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

/// Identifies a request. The sender chooses it, and the completion has the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Priority of a request, highest first (nvme/README.md rule 14).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    Commit,
    /// A read near the end of a log, for a consumer that keeps up.
    TailRead,
    /// Any other read.
    Backlog,
    /// A write that copies batches from the journal to their extent.
    CopyOut,
    /// Checkpoints, growth, zeroes and trims.
    Background,
}

impl Class {
    /// Returns whether a client waits for the request. Others may be submitted after the responses of a turn were sent.
    pub fn is_awaited(self) -> bool {
        self < Class::CopyOut
    }
}

/// What the completion of a write means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Promise {
    /// The device has the data. The next flush makes it durable.
    Accepted,
    /// The data is durable (FUA, RWF_DSYNC). Only for devices with `Geometry::durable_writes`.
    Durable,
    /// The device flushes as soon as the write is complete. So the data is durable, and so is every write whose
    /// completion `poll` had returned when this one was submitted. Other writes in flight are not covered.
    ///
    /// If the write fails or is short, nothing is flushed. An error does not say whether the write or the flush failed.
    /// io_uring gets both at once as a chain (IOSQE_IO_LINK). An NVMe driver sends the Flush command after the
    /// completion of the Write command, because NVMe guarantees no order between commands.
    Flushed,
    /// The data is in the kernel's page cache or in the device's volatile cache, for `durability = "cache"`. For a
    /// file, `submit` itself writes the data to the page cache (nvme/README.md#commit-policy).
    Cached,
    /// As `Cached`, and `submit` also writes zeroes to the blocks of `padding` behind the range. They must be unused, and
    /// the request that fills them must be submitted later. Only for devices with `Geometry::large_folios`.
    Padded,
}

impl Promise {
    /// Returns whether a file gets the write through the page cache.
    pub fn is_cached(self) -> bool {
        matches!(self, Promise::Cached | Promise::Padded)
    }
}

/// An operation on a namespace. No range is empty, and the buffer is as long as the range. Its address and length are
/// multiples of the block size.
#[derive(Debug)]
pub enum Operation {
    Write {
        range: BlockRange,
        bytes: BufferRef,
        promise: Promise,
    },
    Read {
        range: BlockRange,
        into: Buffer,
    },
    /// Makes all writes durable that were complete when the flush was submitted.
    Flush,
    WriteZeroes {
        range: BlockRange,
    },
    /// Tells the device that the blocks hold no data (NVMe: Deallocate). They may read as anything afterwards.
    Trim {
        range: BlockRange,
    },
    /// Removes the flushed blocks of a range from the kernel's page cache (POSIX_FADV_DONTNEED).
    /// This hint changes no contents. A device without a page cache does nothing.
    Evict {
        from: Block,
        /// `None` reaches to the end of the file. Otherwise the range has less than 4 GiB, which is the limit of io_uring.
        count: Option<NonZeroU32>,
    },
    /// Grows a file by this range, which begins at its present end. When the request is complete, the new size is
    /// durable, and writes into the range need no more space in the file system.
    Grow {
        range: BlockRange,
    },
}

#[derive(Debug)]
pub struct DeviceRequest {
    pub token: Token,
    pub class: Class,
    /// A request that is not complete by then fails with `DeviceError::TimedOut`, and the namespace stops
    /// (nvme/README.md rule 6). If the process did not run for seconds, the device gets a little more time.
    pub deadline: Option<Monotonic>,
    pub operation: Operation,
}

/// Requests in the order in which the device must get them.
pub type Plan = VecDeque<DeviceRequest>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceError {
    /// The system refused the operation with this error number.
    Errno(u32),
    /// The controller completed the command with this status.
    Nvme(NvmeStatus),
    TimedOut,
    /// The device was removed or reset, its connection is lost, or it has failed completely.
    Gone,
    /// The file system has no space for a growth (ENOSPC).
    NoSpace,
}

impl fmt::Display for DeviceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeviceError::Errno(code) => {
                let error = std::io::Error::from_raw_os_error(*code as i32);
                write!(f, "the device failed with error {code}: {error}")
            }
            DeviceError::Nvme(status) => write!(f, "the device failed with {status}"),
            DeviceError::TimedOut => f.write_str("the device did not answer in time"),
            DeviceError::Gone => f.write_str("the device was removed, reset or disconnected"),
            DeviceError::NoSpace => f.write_str("the file system has no space left for the namespace"),
        }
    }
}

impl std::error::Error for DeviceError {}

/// The end of a request. The operation comes back with its buffer. After a failed read, the buffer may contain
/// anything.
#[derive(Debug)]
pub struct Completion {
    pub token: Token,
    /// `None` if the device has not answered, because it is late or gone. It may still use the buffer, and keeps it.
    pub operation: Option<Operation>,
    pub result: Result<(), DeviceError>,
}

/// Properties of a device. Only `blocks` changes while it is open, after a growth.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Geometry {
    pub blocks: u64,
    /// A write is durable only after a flush, or with `Promise::Durable`.
    pub volatile_write_cache: bool,
    /// `Promise::Durable` is supported.
    pub durable_writes: bool,
    /// `Operation::Trim` is supported and wanted.
    pub trims: bool,
    /// `Operation::Grow` is supported (a file).
    pub grows: bool,
    /// Largest transfer of one request, in blocks.
    pub transfer_max: u32,
    /// Most requests in flight. `submit` refuses more.
    pub in_flight_max: usize,
    /// A write with `Promise::Durable` is one command (FUA), as far as the system tells. If it is not, the kernel sends
    /// a flush from a worker thread, which a busy process can delay by milliseconds.
    pub durable_write_is_one_command: bool,
    /// Reads hardly delay a commit, so they need not give way to it (nvme/README.md rule 14).
    pub reads_beside_commits: bool,
    /// A batch of more bytes is written directly to its extent (nvme/README.md#write-once-blocks). The bytes of its
    /// first block that belong to earlier batches count, too.
    pub direct_write_from: usize,
    /// The first write to a block is slow, so new rings must be filled with zeroes (nvme/README.md rule 13).
    pub needs_zeroed_rings: bool,
    /// `Promise::Padded` is supported, and makes the following writes cheaper (nvme/CACHES.md#large-folios).
    pub large_folios: bool,
    /// `Promise::Cached` writes to the kernel's page cache. So the drive gets a block once for all writes to it between two
    /// flushes (nvme/README.md#commits-that-share-blocks).
    pub page_cache: bool,
    /// The bytes that the drive writes for a smaller write (NVMe: NPWG). 0 if it does not say.
    pub write_unit: u32,
}

impl Geometry {
    /// The geometry of an ordinary file. Other devices change what differs.
    pub fn of_file(blocks: u64) -> Geometry {
        Geometry {
            blocks,
            volatile_write_cache: true,
            durable_writes: true,
            trims: false,
            grows: true,
            transfer_max: 1024,
            in_flight_max: 64,
            durable_write_is_one_command: true,
            reads_beside_commits: false,
            direct_write_from: 16 * 1024,
            needs_zeroed_rings: true,
            large_folios: false,
            page_cache: true,
            write_unit: 0,
        }
    }

    /// The first, a middle and the last block. A device that works can read at least one of them.
    pub fn distant_blocks(&self) -> [Block; 3] {
        [0, self.blocks / 2, self.blocks.saturating_sub(1)].map(Block)
    }
}

/// The device of one core. Its functions never block, with one exception: on a file, `submit` itself copies the data
/// of a cached or padded write to the kernel's page cache. This copy may block.
pub trait Namespace {
    fn geometry(&self) -> &Geometry;

    /// Takes the request, or returns it if too many are in flight.
    fn submit(&mut self, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest>;

    /// Submits requests of the plan until it is empty or too many are in flight. Returns the number of requests.
    /// Devices that can do it with one system call or doorbell override this.
    fn submit_plan(&mut self, now: Now, plan: &mut Plan) -> usize {
        submit_each(self, now, plan)
    }

    /// Moves at most `budget` completions into `completions`, and returns their number.
    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize;

    /// Number of requests that `poll` has not returned yet.
    fn in_flight(&self) -> usize;

    /// When `poll` has something to do though nothing wakes the loop: at the earliest deadline, or at the next
    /// completion of the simulated device.
    fn next_deadline(&self) -> Option<Monotonic>;

    /// Tells the device that the loop is about to sleep, or is awake again. The device must wake a sleeping loop for a
    /// completion. The loop polls once more before it sleeps, so it misses none.
    fn announce_sleep(&mut self, sleeping: bool) {
        let _ = sleeping;
    }

    /// Returns whether a completion wakes a sleeping loop. If not, the loop must not sleep while requests are in
    /// flight. It must also call `poll` at `next_deadline` when none is, and ask for `failure`.
    fn wakes_loop(&self) -> bool {
        true
    }

    /// Why the namespace cannot be used any more. Only for devices that notice this without a request.
    fn failure(&self) -> Option<DeviceError> {
        None
    }

    /// The blocks by which a file could grow now, if its file system limits them. This makes a system call.
    fn room_to_grow(&self) -> Option<u64> {
        None
    }

    /// Where the memory of all buffers must be registered. `None` if the device can use any memory.
    fn dma(&self) -> Option<Arc<dyn Dma>> {
        None
    }
}

/// Does what `Namespace::submit_plan` must do, with one `submit` for each request.
pub fn submit_each(queue: &mut (impl Namespace + ?Sized), now: Now, plan: &mut Plan) -> usize {
    let mut taken = 0;
    while let Some(request) = plan.pop_front() {
        if let Err(refused) = queue.submit(now, request) {
            plan.push_front(refused);
            break;
        }
        taken += 1;
    }
    taken
}

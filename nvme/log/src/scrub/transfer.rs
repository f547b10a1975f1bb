//! The reads and writes of the scrub. It has one request in flight at a time.

use crate::device::device_requests::{Purpose, READ_BLOCKS};
use crate::read::wanted_read::LEFT_TO_APPENDS;
use crate::resources::Resources;
use base::{BLOCK_SIZE, Monotonic, Now, Tenancy};
use nvme_format::BlockMap;
use nvme_plan::{Class, Completion, DeviceError, Operation, Promise};
use std::ops::Range;

/// Stands for the bytes of a block that cannot be read. Zeroes would look like a block that was never written.
const UNREADABLE: u8 = 0xFF;
/// A block counts as unreadable when so many requests for it alone have failed.
const ATTEMPTS: u8 = 3;

/// What a check needs next.
pub enum Step {
    Transfer(Transfer),
    /// The next turn can go on.
    Continue,
    /// Another component has to make room first.
    Wait,
    Done,
}

pub struct Transfer {
    blocks: BlockMap,
    direction: Direction,
    /// What was read, or what is to be written.
    bytes: Vec<u8>,
    /// The blocks that are done, and those of the request in flight.
    done: u32,
    requested: u32,
    /// A request has failed, so each block below this number gets a request of its own.
    singly_until: u32,
    /// Failed requests for the next block alone.
    failures: u8,
    /// The numbers of the blocks that the device cannot read.
    unreadable: Vec<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    /// The blocks may belong to an extent.
    Read(Option<Tenancy>),
    Write(Option<Tenancy>),
    Flush,
    Flushed,
}

impl Transfer {
    pub fn read(blocks: BlockMap, extent: Option<Tenancy>) -> Transfer {
        let bytes = Vec::with_capacity(blocks.bytes() as usize);
        Transfer::new(blocks, Direction::Read(extent), bytes)
    }

    /// A flush follows the write.
    pub fn write(blocks: BlockMap, bytes: Vec<u8>, extent: Option<Tenancy>) -> Transfer {
        assert_eq!(blocks.bytes(), bytes.len() as u64, "the bytes fill their blocks");
        Transfer::new(blocks, Direction::Write(extent), bytes)
    }

    fn new(blocks: BlockMap, direction: Direction, bytes: Vec<u8>) -> Transfer {
        Transfer {
            blocks,
            direction,
            bytes,
            done: 0,
            requested: 0,
            singly_until: 0,
            failures: 0,
            unreadable: Vec::new(),
        }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns whether the device has delivered all of these bytes.
    pub fn has_read(&self, bytes: Range<usize>) -> bool {
        let blocks = bytes.start / BLOCK_SIZE..bytes.end.div_ceil(BLOCK_SIZE);
        !self.unreadable.iter().any(|number| blocks.contains(&(*number as usize)))
    }

    pub fn is_complete(&self) -> bool {
        match self.direction {
            Direction::Read(_) => self.done == self.blocks.count(),
            direction => direction == Direction::Flushed,
        }
    }

    /// Gives the next request to the device. Returns the bytes that it reads, or `None` if there is no memory.
    pub fn submit(&mut self, now: Now, read_deadline: Monotonic, resources: &mut Resources) -> Option<u64> {
        let Resources { memory, requests, .. } = resources;
        let (Direction::Read(extent) | Direction::Write(extent)) = self.direction else {
            requests.flush(now, Class::Background, Purpose::ScrubRepair(None));
            return Some(0);
        };
        let most = if self.done < self.singly_until { 1 } else { READ_BLOCKS.min(requests.transfer_max()) };
        let range = self.blocks.range_at(self.done, most);
        let mut buffer = memory.allocate_for_read(range.bytes() as usize, LEFT_TO_APPENDS)?;
        self.requested = range.count;
        if let Direction::Read(_) = self.direction {
            requests.read(Class::Background, Some(read_deadline), Purpose::ScrubRead(extent), range, buffer);
            return Some(range.bytes());
        }
        buffer.copy_from_slice(&self.bytes[self.done as usize * BLOCK_SIZE..][..range.bytes() as usize]);
        let purpose = |_| Purpose::ScrubRepair(extent);
        requests.write(now, Class::Background, range.start, &buffer.freeze(), Promise::Accepted, purpose);
        Some(0)
    }

    pub fn on_written(&mut self) {
        self.done += std::mem::take(&mut self.requested);
        if self.direction == Direction::Flush {
            self.direction = Direction::Flushed;
        } else if self.done == self.blocks.count() {
            self.direction = Direction::Flush;
        }
    }

    /// Returns an error that says nothing about the blocks.
    pub fn on_read(&mut self, completion: Completion) -> Result<(), DeviceError> {
        match (completion.result, completion.operation) {
            (Ok(()), Some(Operation::Read { into, .. })) => self.bytes.extend_from_slice(&into),
            (Ok(()), _) => return Err(DeviceError::Gone),
            (Err(error @ (DeviceError::TimedOut | DeviceError::Gone)), _) => return Err(error),
            (Err(_), _) if self.done >= self.singly_until => self.singly_until = self.done + self.requested,
            (Err(_), _) if self.failures + 1 < ATTEMPTS => {
                self.failures += 1;
                return Ok(());
            }
            (Err(_), _) => {
                self.unreadable.push(self.done);
                self.bytes.resize(self.bytes.len() + BLOCK_SIZE, UNREADABLE);
            }
        }
        self.failures = 0;
        self.done = (self.bytes.len() / BLOCK_SIZE) as u32;
        Ok(())
    }
}

//! Reads and writes for formatting and opening. Each step of those adds what it needs to a batch, and the next step
//! begins when the whole batch is complete.

use crate::device::device_requests::READ_BLOCKS;
use arena::Arena;
use base::{BLOCK_SIZE, Block, BlockRange, SlotToken, Slots};
use nvme_plan::{Class, Completion, DeviceError, DeviceRequest, Geometry, Operation, Plan, Promise, Token};
use std::collections::VecDeque;

const WRITE_BLOCKS: u32 = 256;
/// Requests that are in flight at a time.
const IN_FLIGHT_MAX: usize = 16;
/// Fills the result of a failed read. Zeroes would look like a block that was never written.
const DAMAGED: u8 = 0xFF;

enum Job {
    /// The bytes belong into this result, from the index `at` on. `is_copy`: `read_copy` has added the job.
    Read { range: BlockRange, result: usize, at: usize, is_copy: bool },
    /// Writes bytes.
    Write { range: BlockRange, bytes: Vec<u8> },
    /// Writes zeroes.
    Zero(BlockRange),
    /// Begins when all jobs before it are complete. The jobs behind it wait for its end.
    Flush,
}

pub struct IoBatch {
    arena: Arena,
    transfer_max: u32,
    in_flight_max: usize,
    jobs: VecDeque<Job>,
    in_flight: Slots<Job>,
    is_flushing: bool,
    results: Vec<Vec<u8>>,
    read_bytes: u64,
    error: Option<DeviceError>,
    /// The error of each block that `read_copy` could not read, oldest first.
    unread: Vec<(Block, DeviceError)>,
}

impl IoBatch {
    pub fn new(arena: Arena, geometry: &Geometry) -> IoBatch {
        IoBatch {
            arena,
            transfer_max: geometry.transfer_max,
            in_flight_max: IN_FLIGHT_MAX.min(geometry.in_flight_max),
            jobs: VecDeque::new(),
            in_flight: Slots::default(),
            is_flushing: false,
            results: Vec::new(),
            read_bytes: 0,
            error: None,
            unread: Vec::new(),
        }
    }

    /// Discards the results of the last step.
    pub fn clear(&mut self) {
        self.results.clear();
    }

    /// Adds a read. Returns the number by which `result` gives the bytes when the batch is complete.
    pub fn read(&mut self, range: BlockRange) -> usize {
        self.add_read(range, false)
    }

    /// Reads something that has another copy, or that may not be needed. A block that cannot be read looks like a damaged
    /// one in the result, and `copy_error` tells why. The batch fails only if the device is gone.
    pub fn read_copy(&mut self, range: BlockRange) -> usize {
        self.add_read(range, true)
    }

    /// The first error of a `read_copy`.
    pub fn copy_error(&self) -> Option<DeviceError> {
        self.unread.first().map(|(_, error)| *error)
    }

    pub fn unread(&self) -> &[(Block, DeviceError)] {
        &self.unread
    }

    /// The next `copy_error` is about later reads.
    pub fn forget_copy_error(&mut self) {
        self.unread.clear();
    }

    fn add_read(&mut self, range: BlockRange, is_copy: bool) -> usize {
        let result = self.results.len();
        self.read_bytes += range.bytes();
        self.results.push(vec![0; range.bytes() as usize]);
        let index = |part: BlockRange| (part.start.0 - range.start.0) as usize * BLOCK_SIZE;
        let parts = cut(range.start, range.count.into(), READ_BLOCKS.min(self.transfer_max));
        self.jobs.extend(parts.map(|part| Job::Read { range: part, result, at: index(part), is_copy }));
        result
    }

    /// The bytes of all reads so far.
    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    pub fn result(&self, result: usize) -> &[u8] {
        &self.results[result]
    }

    pub fn write(&mut self, start: Block, bytes: Vec<u8>) {
        let most = WRITE_BLOCKS.min(self.transfer_max);
        let parts = cut(start, (bytes.len() / BLOCK_SIZE) as u64, most);
        let parts = parts.zip(bytes.chunks(most as usize * BLOCK_SIZE));
        self.jobs.extend(parts.map(|(range, part)| Job::Write { range, bytes: part.to_vec() }));
    }

    pub fn zero(&mut self, start: Block, blocks: u64) {
        self.jobs.extend(cut(start, blocks, WRITE_BLOCKS.min(self.transfer_max)).map(Job::Zero));
    }

    /// Flushes all writes that were asked for. Later ones begin when the flush is complete.
    pub fn flush(&mut self) {
        self.jobs.push_back(Job::Flush);
    }

    /// Sends the next requests to the device. Returns whether the batch is complete.
    pub fn poll(&mut self, plan: &mut Plan) -> Result<bool, DeviceError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        while self.in_flight.len() < self.in_flight_max && !self.is_flushing {
            let Some(operation) = self.jobs.front().and_then(|job| self.operation(job)) else { break };
            self.is_flushing = matches!(operation, Operation::Flush);
            let slot = self.in_flight.insert(self.jobs.pop_front().expect("it was just found"));
            let (token, class) = (Token(slot.to_bits()), Class::Background);
            plan.push_back(DeviceRequest { token, class, deadline: None, operation });
        }
        Ok(self.jobs.is_empty() && self.in_flight.is_empty())
    }

    /// Returns the operation of a job, or `None` if the job has to wait for memory or for other jobs.
    fn operation(&self, job: &Job) -> Option<Operation> {
        Some(match job {
            Job::Read { range, .. } => {
                Operation::Read { range: *range, into: self.arena.try_allocate(range.bytes() as usize)? }
            }
            Job::Write { range, bytes } => {
                Operation::Write { range: *range, bytes: self.arena.copy(bytes)?, promise: Promise::Accepted }
            }
            Job::Zero(range) => Operation::WriteZeroes { range: *range },
            Job::Flush if self.in_flight.is_empty() => Operation::Flush,
            Job::Flush => return None,
        })
    }

    pub fn on_completion(&mut self, completion: Completion) {
        let Some(job) = self.in_flight.remove(SlotToken::from_bits(completion.token.0)) else { return };
        self.is_flushing = false;
        match (job, completion.result, completion.operation) {
            (Job::Read { result, at, .. }, Ok(()), Some(Operation::Read { into, .. })) => {
                self.results[result][at..at + into.len()].copy_from_slice(&into);
            }
            (Job::Read { range, result, at, is_copy: true }, Err(error), _) if error != DeviceError::Gone => {
                if range.count == 1 {
                    self.results[result][at..at + BLOCK_SIZE].fill(DAMAGED);
                    self.unread.push((range.start, error));
                    return;
                }
                for (range, at) in cut(range.start, range.count.into(), 1).zip((at..).step_by(BLOCK_SIZE)) {
                    self.jobs.push_front(Job::Read { range, result, at, is_copy: true });
                }
            }
            (_, Err(error), _) => _ = self.error.get_or_insert(error),
            (_, Ok(()), _) => {}
        }
    }
}

/// Cuts blocks into ranges of at most `most`.
fn cut(start: Block, blocks: u64, most: u32) -> impl Iterator<Item = BlockRange> {
    let part = move |at| BlockRange::new(Block(start.0 + at), u64::from(most).min(blocks - at) as u32);
    (0..blocks).step_by(most as usize).map(part)
}

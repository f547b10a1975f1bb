//! A device that reads from a source and keeps all writes in memory. A trial opening runs on it, and the tools read the
//! namespace through it.

use crate::access::source::{BlockSource, READ_BLOCKS};
use crate::error::{BlockReadError, ToolError};
use base::{BLOCK_SIZE, Block, BlockRange, Monotonic, Now};
use nvme_format::BlockMap;
use nvme_log::StopReason;
use nvme_plan::{Completion, DeviceError, DeviceRequest, Geometry, Namespace, Operation};
use std::collections::{HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// The error number for an invalid request.
const EINVAL: u32 = 22;
/// A failed read is repeated after each of these pauses.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_millis(10), Duration::from_millis(200), Duration::from_secs(2)];

pub(crate) struct Overlay {
    source: Box<dyn BlockSource>,
    geometry: Geometry,
    written: HashMap<u64, Box<[u8]>>,
    done: VecDeque<Completion>,
    /// The error with which the whole source has failed.
    failure: Option<DeviceError>,
    /// The last read has found bad blocks. A large damaged area then needs no further pauses.
    is_in_damage: bool,
    /// The first block of each read that has found bad blocks. A tool reads some blocks many times, and pauses once.
    damaged: HashSet<Block>,
}

impl Overlay {
    pub fn new(source: impl BlockSource + 'static) -> Overlay {
        // The overlay cannot grow. So a trial fails if an opening needs more space than there is.
        let geometry = Geometry { grows: false, trims: false, ..source.geometry() };
        Overlay {
            source: Box::new(source),
            geometry,
            written: HashMap::new(),
            done: VecDeque::new(),
            failure: None,
            is_in_damage: false,
            damaged: HashSet::new(),
        }
    }

    pub fn blocks(&self) -> u64 {
        self.geometry.blocks
    }

    /// Returns an error if the source is gone or reads nothing. Then a failed read does not mean that data is damaged.
    pub fn ensure_readable(&self) -> Result<(), ToolError> {
        self.failure.map_or(Ok(()), |error| Err(ToolError::Stopped(StopReason::Device(error))))
    }

    /// Discards all writes.
    pub fn reset(&mut self) {
        self.written.clear();
        self.done.clear();
    }

    /// Reads any number of blocks. Fails if they are not inside the namespace.
    pub fn read(&mut self, start: Block, blocks: u64) -> Result<Vec<u8>, BlockReadError> {
        let from = start.0;
        let to = from.checked_add(blocks).filter(|to| *to <= self.geometry.blocks && blocks > 0);
        let Some(to) = to else { return Err(BlockReadError::Outside { from, to: from.saturating_add(blocks) }) };
        let mut bytes = Vec::new();
        for from in (from..to).step_by(READ_BLOCKS as usize) {
            let to = to.min(from + READ_BLOCKS);
            let part = self.read_blocks(BlockRange::new(Block(from), (to - from) as u32));
            bytes.extend(part.map_err(|error| BlockReadError::Device { from, to, error })?);
        }
        Ok(bytes)
    }

    pub fn read_map(&mut self, blocks: &BlockMap) -> Result<Vec<u8>, BlockReadError> {
        let mut bytes = Vec::new();
        for range in blocks.ranges() {
            bytes.append(&mut self.read(range.start, range.count.into())?);
        }
        Ok(bytes)
    }

    /// Reads some of the bytes that a map holds.
    pub fn read_bytes(&mut self, blocks: &BlockMap, bytes: Range<u64>) -> Result<Vec<u8>, BlockReadError> {
        if bytes.is_empty() {
            return Ok(Vec::new());
        }
        let read = self.read_map(&blocks.holding(bytes.clone()))?;
        Ok(read[bytes.start as usize % BLOCK_SIZE..][..(bytes.end - bytes.start) as usize].to_vec())
    }

    fn read_blocks(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError> {
        let mut bytes = self.read_source(range)?;
        for (block, chunk) in (range.start.0..).zip(bytes.as_chunks_mut::<BLOCK_SIZE>().0) {
            if let Some(written) = self.written.get(&block) {
                chunk.copy_from_slice(written);
            }
        }
        Ok(bytes)
    }

    /// A repair gives up unreadable records. So a failed read is repeated, and the whole source counts as failed unless
    /// bad blocks explain the last error.
    fn read_source(&mut self, range: BlockRange) -> Result<Vec<u8>, DeviceError> {
        self.failure.map_or(Ok(()), Err)?;
        let is_expected = self.is_in_damage || self.damaged.contains(&range.start);
        let mut result = self.source.read_blocks(range);
        for pause in RETRY_PAUSES {
            if matches!(result, Ok(_) | Err(DeviceError::Gone)) {
                break;
            }
            self.source.wait(if is_expected { Duration::ZERO } else { pause });
            result = self.source.read_blocks(range);
        }
        let error = result.as_ref().err().copied();
        self.is_in_damage = error.is_some_and(|error| self.is_from_bad_blocks(error));
        self.damaged.extend(self.is_in_damage.then_some(range.start));
        self.failure = error.filter(|_| !self.is_in_damage);
        result
    }

    /// A failed drive may give the same error as a bad block. But it reads no other block either.
    fn is_from_bad_blocks(&mut self, error: DeviceError) -> bool {
        let is_possible = match error {
            DeviceError::Nvme(status) => status.may_be_bad_block(),
            DeviceError::Errno(_) => true,
            DeviceError::TimedOut | DeviceError::Gone | DeviceError::NoSpace => false,
        };
        let mut others = self.geometry.distant_blocks().into_iter();
        is_possible && others.any(|block| self.source.read_blocks(BlockRange::new(block, 1)).is_ok())
    }

    fn is_inside(&self, range: &BlockRange) -> bool {
        range.count > 0 && range.end().0 <= self.geometry.blocks
    }

    fn carry_out(&mut self, operation: &mut Operation) -> Result<(), DeviceError> {
        match operation {
            Operation::Write { range, bytes, .. } => {
                if !self.is_inside(range) || bytes.len() as u64 != range.bytes() {
                    return Err(DeviceError::Errno(EINVAL));
                }
                for (block, bytes) in (range.start.0..).zip(bytes.as_chunks::<BLOCK_SIZE>().0) {
                    self.written.insert(block, Box::new(*bytes));
                }
                Ok(())
            }
            Operation::WriteZeroes { range } if self.is_inside(range) => {
                for block in range.start.0..range.end().0 {
                    self.written.insert(block, vec![0; BLOCK_SIZE].into());
                }
                Ok(())
            }
            Operation::Read { range, into } if self.is_inside(range) => {
                into.copy_from_slice(&self.read_blocks(*range)?);
                Ok(())
            }
            Operation::Flush | Operation::Evict { .. } => Ok(()),
            Operation::Trim { range } if self.is_inside(range) => Ok(()),
            Operation::Grow { .. } => Err(DeviceError::NoSpace),
            _ => Err(DeviceError::Errno(EINVAL)),
        }
    }
}

impl Namespace for Overlay {
    fn geometry(&self) -> &Geometry {
        &self.geometry
    }

    fn submit(&mut self, _now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        if self.done.len() >= self.geometry.in_flight_max {
            return Err(request);
        }
        let DeviceRequest { token, mut operation, .. } = request;
        let result = self.carry_out(&mut operation);
        self.done.push_back(Completion { token, operation: Some(operation), result });
        Ok(())
    }

    fn poll(&mut self, _now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let count = budget.min(self.done.len());
        completions.extend(self.done.drain(..count));
        count
    }

    fn in_flight(&self) -> usize {
        self.done.len()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        (!self.done.is_empty()).then_some(Monotonic::ZERO)
    }
}

//! Checks that every device makes before it accepts a request. A wrong length or alignment is a bug of the caller, so
//! it fails an assertion. A wrong place may come from damaged data, so it is an error.

use base::{BLOCK_SIZE, BlockRange};
use nvme_plan::{DeviceError, Geometry, Operation, Promise, padding};

/// Error numbers of Linux, used on every system.
pub(crate) const EINVAL: u32 = 22;
pub(crate) const EOPNOTSUPP: u32 = 95;
pub(crate) const EIO: u32 = 5;
pub(crate) const EROFS: u32 = 30;

/// Returns the blocks of an operation, with its padding. A flush and an eviction have none.
pub(crate) fn range_of(operation: &Operation) -> Option<BlockRange> {
    match operation {
        Operation::Write { range, promise: Promise::Padded, .. } => {
            Some(BlockRange::new(range.start, range.count + padding(*range)))
        }
        Operation::Write { range, .. }
        | Operation::Read { range, .. }
        | Operation::WriteZeroes { range }
        | Operation::Trim { range }
        | Operation::Grow { range } => Some(*range),
        Operation::Flush | Operation::Evict { .. } => None,
    }
}

/// Returns whether the operation changes the contents of its blocks.
pub(crate) fn writes(operation: &Operation) -> bool {
    matches!(operation, Operation::Write { .. } | Operation::WriteZeroes { .. } | Operation::Trim { .. })
}

#[inline]
pub(crate) fn check(operation: &Operation, geometry: &Geometry) -> Result<(), DeviceError> {
    assert_shape(operation, geometry);
    let Some(range) = range_of(operation) else { return Ok(()) };
    let end = range.start.0.checked_add(u64::from(range.count)).ok_or(DeviceError::Errno(EINVAL))?;
    match operation {
        Operation::Grow { .. } if !geometry.grows => Err(DeviceError::Errno(EOPNOTSUPP)),
        // New blocks follow the last one, so the size alone describes the namespace.
        Operation::Grow { .. } if range.start.0 != geometry.blocks => Err(DeviceError::Errno(EINVAL)),
        Operation::Grow { .. } => Ok(()),
        _ if end > geometry.blocks => Err(DeviceError::Errno(EINVAL)),
        Operation::Trim { .. } if !geometry.trims => Err(DeviceError::Errno(EOPNOTSUPP)),
        Operation::Write { promise: Promise::Durable, .. } if !geometry.durable_writes => {
            Err(DeviceError::Errno(EOPNOTSUPP))
        }
        Operation::Write { promise: Promise::Padded, .. } if !geometry.large_folios => {
            Err(DeviceError::Errno(EOPNOTSUPP))
        }
        _ => Ok(()),
    }
}

fn assert_shape(operation: &Operation, geometry: &Geometry) {
    if let Some(range) = range_of(operation) {
        assert!(range.count > 0, "an operation needs at least one block");
    }
    match operation {
        Operation::Write { range, bytes, .. } => {
            assert_eq!(bytes.len() as u64, range.bytes(), "the buffer of a write is as long as {range}");
            assert_aligned(bytes);
            assert!(range.count <= geometry.transfer_max, "a write of {range} is above the device's transfer size");
        }
        Operation::Read { range, into } => {
            assert_eq!(into.len() as u64, range.bytes(), "the buffer of a read is as long as {range}");
            assert_aligned(into);
            assert!(range.count <= geometry.transfer_max, "a read of {range} is above the device's transfer size");
        }
        Operation::WriteZeroes { range } => {
            assert!(range.count <= geometry.transfer_max, "zeroing {range} is above the device's transfer size");
        }
        Operation::Flush | Operation::Evict { .. } | Operation::Trim { .. } | Operation::Grow { .. } => {}
    }
}

fn assert_aligned(bytes: &[u8]) {
    assert!(!bytes.is_empty() && bytes.len().is_multiple_of(BLOCK_SIZE), "a buffer consists of whole blocks");
    assert!(bytes.as_ptr().addr().is_multiple_of(BLOCK_SIZE), "a buffer is aligned to the block size");
}

//! System calls on files, with the same functions for every system. Systems other than Linux lack direct transfers,
//! holes, and durable writes.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
pub(crate) use linux::*;

#[cfg(not(target_os = "linux"))]
mod portable;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;

use crate::check::EIO;
use nvme_plan::{DeviceError, Operation};
use std::io;

/// Translates an error of the system. Only a growth reports missing space, because all other requests use space that
/// was allocated before.
pub(crate) fn device_error(error: &io::Error, operation: &Operation) -> DeviceError {
    const ENXIO: i32 = 6;
    const ENODEV: i32 = 19;
    const ENOSPC: i32 = 28;
    match error.raw_os_error() {
        Some(ENXIO | ENODEV) => DeviceError::Gone,
        Some(ENOSPC) if matches!(operation, Operation::Grow { .. }) => DeviceError::NoSpace,
        Some(code) => DeviceError::Errno(code.unsigned_abs()),
        // Errors of the standard library, such as an unexpected end of the file.
        None => DeviceError::Errno(EIO),
    }
}

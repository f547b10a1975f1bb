//! The requests that the log gives to its device.

pub(crate) mod device_requests;
pub(crate) mod drive_budget;
pub(crate) mod drive_share;
pub(crate) mod io_batch;
pub(crate) mod superblocks;

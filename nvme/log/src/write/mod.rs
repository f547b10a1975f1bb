//! The way of a batch or a change into the log, up to its acknowledgement.

pub(crate) mod acknowledge;
pub(crate) mod admission;
pub(crate) mod append;
pub(crate) mod backpressure;
pub(crate) mod busy_logs;
pub(crate) mod changes;
pub(crate) mod copy_out;
pub(crate) mod extent_bytes;
pub(crate) mod lent_buffers;
pub(crate) mod sum;

//! The way of a batch or a change into the log, up to its acknowledgement.

pub(crate) mod acknowledge;
pub(crate) mod append;
pub(crate) mod backpressure;
pub(crate) mod changes;
pub(crate) mod copy_out;
pub(crate) mod lent_buffers;
pub(crate) mod sum;

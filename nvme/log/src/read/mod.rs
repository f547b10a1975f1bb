//! Finds and reads batches, and keeps some of them in memory.

pub(crate) mod aborted_windows;
pub(crate) mod block_cache;
pub(crate) mod chunks;
pub(crate) mod locate;
pub(crate) mod page_cache;
pub(crate) mod read_ahead;
pub(crate) mod read_cache;
pub(crate) mod read_scheduler;
pub(crate) mod relocate;
mod span_map;
pub(crate) mod tail_cache;
pub(crate) mod wanted_read;

//! Reads of a log, and the requests other than Fetch that ask about one.

pub(crate) mod coordinator_read;
pub(crate) mod describe;
pub(crate) mod list_offsets;
pub(crate) mod log_read;
pub(crate) mod pieces;
pub(crate) mod read_requests;

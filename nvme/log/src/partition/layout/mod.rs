//! Where the bytes of a log lie: in parts, segments and extents, and in the tail in memory.

pub mod entry_list;
pub mod extent_list;
pub mod log_bytes;
pub mod part;
pub mod parts;
pub mod segments;
pub mod tail;

//! CRC-32C. It has a crate of its own, because this one forbids unsafe code.

pub use checksum::{append_bytes, append_crc, crc32c, remove_end};

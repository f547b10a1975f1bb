//! The layout of everything that a namespace stores: superblock, regions, journal commits and records, root blocks,
//! checkpoint directories, blobs and pages, index blocks.
//!
//! `nvme/log` and `nvme/tools` call this crate. It does no I/O. `decisions` says which of the stored structures to
//! believe. Numbers are little endian. Every structure has a magic number or a kind, a version, and a CRC-32C, which
//! stands in the structure itself or in the one that names it. Decoding never panics, and never allocates more than the
//! bytes hold. Tests: beside each module, and in `tests`.
#![forbid(unsafe_code)]

pub mod blob;
pub mod block_map;
pub mod checkpoint;
pub mod codec;
pub mod contents;
pub mod crc;
pub mod decisions;
pub mod directory;
pub mod index;
pub mod journal;
pub mod pages;
pub mod place;
pub mod record;
pub mod region;
pub mod root;
pub mod superblock;
pub mod zeroes;

mod older;

pub use block_map::BlockMap;
pub use codec::{FieldReader, Malformed, Sink, Stored};
pub use superblock::{Generation, Superblock};

//! Buffers in the memory of one core, and how they travel to other cores.
//!
//! Every crate of the data path allocates its buffers here. The arena does not know what the bytes mean. Invariants:
//! each byte belongs to at most one buffer, and bytes never change while they are shared. Reference counts are
//! plain numbers that only the owning core changes. References that were sent to other cores come back through a
//! lock-free stack. That wakes nobody, so a core that waits for memory must poll. `unsafe` stands in `region` (mapping
//! memory), `buffer` (views of memory) and `shared_pages` only. Tests: beside each module and in `tests/`. Tests that
//! map no memory also run under miri.
#![deny(unsafe_code)]
#![deny(unsafe_op_in_unsafe_fn)]

mod allocations;
mod arena;
mod buffer;
mod dma;
mod executable;
mod pages;
mod region;
mod returns;
mod shared_pages;
mod spent_regions;
mod touched_pages;

pub use allocations::PagesToPrepare;
pub use arena::{Arena, ArenaSize};
pub use buffer::{Buffer, BufferRef, Parcel};
pub use dma::Dma;
pub use executable::release_executable_pages;
pub use region::Region;
pub use shared_pages::{SharedPages, copies_on_write};

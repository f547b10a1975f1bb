//! The space of a namespace: who has which free blocks, what is kept in reserve, and how freed space comes back
//! (nvme/SPACE.md).

pub(crate) mod core_space;
pub(crate) mod file_growth;
pub(crate) mod free_blocks;
pub(crate) mod growth;
pub(crate) mod limits;
pub(crate) mod quarantine;
pub(crate) mod replaced_extents;
pub(crate) mod reserves;
pub(crate) mod slab_pool;
pub(crate) mod trims;
pub(crate) mod uncleared;
pub(crate) mod unused_blocks;

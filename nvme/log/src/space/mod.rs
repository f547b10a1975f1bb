//! The space of a namespace: slabs, shards and extents, and how freed space comes back.

pub(crate) mod extent_allocator;
pub(crate) mod replaced_extents;
pub(crate) mod shards;
pub(crate) mod slab_pool;
pub(crate) mod trims;

//! Containers for the data path.

pub mod core_set;
pub mod maps;
pub mod slots;

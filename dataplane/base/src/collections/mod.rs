//! Containers for the data path.

pub mod maps;
pub mod slots;

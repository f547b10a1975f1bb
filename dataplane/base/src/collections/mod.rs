//! Containers.

pub mod cold_sort;
pub mod core_set;
pub mod maps;
pub mod slots;
pub mod sorted_map;
pub mod sorted_set;

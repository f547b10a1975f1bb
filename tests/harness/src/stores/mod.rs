//! Stand-ins for drives and object stores.

pub mod loop_disk;
pub mod memory_disk;
pub mod memory_file;
pub mod nvme_target;
pub mod seaweed;
pub mod throttle;
pub mod tier_directory;

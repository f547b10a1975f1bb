//! The two processes of a node, with a supervisor that starts them again.

mod control_process;
mod data_process;
mod delayed;
mod metadata_disk;

pub use control_process::{ControlProcess, LinkWatcher};
pub use data_process::DataProcess;
pub use metadata_disk::MetadataDisk;

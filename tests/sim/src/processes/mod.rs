//! The processes of a node, with a supervisor that starts them again.

mod control_process;
mod data_process;
mod delayed;
mod metadata_disk;
mod object_store;
mod tier_process;

pub use control_process::{ControlProcess, LinkWatcher};
pub use data_process::{DataProcess, NEVER};
pub use metadata_disk::MetadataDisk;
pub use object_store::{Objects, REQUEST_TIMEOUT, StoreClient, StoreTrouble};
pub use tier_process::TierProcess;

//! Repairs damaged, suspect and stale replicas from their leaders (dataplane/REPAIR.md). `replica_repair.rs` has the
//! steps for one replica, and `repairs.rs` hands it its inputs.

pub(crate) mod repairs;
pub(crate) mod replica_repair;
pub(crate) mod source_check;

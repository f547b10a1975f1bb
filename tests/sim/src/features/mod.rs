//! The parts that bring a workload into a seed, or change the cluster beneath it. Each aims its own faults, and adds
//! the checks that need a look into the nodes. The clients are in `tests/workloads`.

pub mod compaction;
pub mod damage;
pub mod drives;
pub mod groups;
pub mod lost_majority;
pub mod older_copies;
pub mod records;
pub mod share;
pub mod tier;
pub mod transactions;
pub mod voters;

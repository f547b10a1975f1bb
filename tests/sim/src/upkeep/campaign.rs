//! The situations that a campaign of upkeep must reach.

use super::simulation::run_upkeep_seed;
use crate::multi_node::{ClusterCampaign, fault_names};

/// From so many seeds on, a campaign must have `SITUATIONS`.
const FEW_SEEDS: u64 = 6;
const SITUATIONS: &[&str] = &[
    "bytes patched",
    "damaged blocks of Records",
    "damaged last copies",
    "devices replaced",
    "replicas moved to another broker",
    "voters added",
    "voters removed",
];
/// From so many seeds on, it must also have `RARER_SITUATIONS` and every kind of fault.
const MANY_SEEDS: u64 = 200;
const RARER_SITUATIONS: &[&str] = &[
    "active controllers removed",
    "bytes that a throttle counted",
    "damaged blocks of Checkpoint",
    "damaged blocks of Index",
    "logs cut for a repair",
    "nodes wiped",
    "partitions with two damaged replicas",
    "raises of kraft.version",
    "stale replicas filled anew",
    "suspect replicas",
    "voters of wiped nodes removed",
];

pub fn upkeep_campaign() -> ClusterCampaign {
    ClusterCampaign::of(run_upkeep_seed)
        .expecting(FEW_SEEDS, SITUATIONS.iter().copied())
        .expecting(MANY_SEEDS, RARER_SITUATIONS.iter().copied().chain(fault_names()))
}

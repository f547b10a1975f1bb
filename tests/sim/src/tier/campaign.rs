//! The situations that a campaign with tiered storage must reach.

use super::simulation::run_tier_seed;
use crate::multi_node::{ClusterCampaign, fault_names};

/// From so many seeds on, a campaign must have `SITUATIONS`.
const FEW_SEEDS: u64 = 4;
const SITUATIONS: &[&str] = &[
    "aborted batches skipped by a consumer",
    "changes of a replica's remote range",
    "copies that a kill interrupted",
    "copies that failed",
    "copies that finished",
    "deletions that finished",
    "finished segments found in the store",
    "log starts justified by retention.bytes",
    "log starts justified by retention.ms",
    "remote offsets read at the end",
    "unfinished copies deleted",
];
/// From so many seeds on, it must also have `RARER_SITUATIONS` and every kind of fault.
const MANY_SEEDS: u64 = 200;
const RARER_SITUATIONS: &[&str] = &[
    "answers that the store lost",
    "copies that overlap another",
    "deletions that a kill interrupted",
    "deletions that failed",
    "followers that loaded their state from the store",
    "kills of a tier process",
    "orphans in the store",
    "pauses of a tier process",
    "remote fetches that timed out",
    "requests that the store refused",
    "requests to a dead store",
    "slow answers of the store",
    "unclean elections",
];

pub fn tier_campaign() -> ClusterCampaign {
    ClusterCampaign::of(run_tier_seed)
        .expecting(FEW_SEEDS, SITUATIONS.iter().copied())
        .expecting(MANY_SEEDS, RARER_SITUATIONS.iter().copied().chain(fault_names()))
}

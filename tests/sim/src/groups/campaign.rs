//! The situations that a campaign with groups must reach.

use super::simulation::run_group_seed;
use crate::multi_node::{ClusterCampaign, fault_names};

/// From so many seeds on, a campaign must have `SITUATIONS`.
const FEW_SEEDS: u64 = 8;
const SITUATIONS: &[&str] = &[
    "answers lost",
    "appends refused",
    "changes of a subscription",
    "commits accepted with an older epoch",
    "commits refused for a partition of another member",
    "coordinators that moved to another node",
    "downgrades of a group with members",
    "hand-overs in the group consumers",
    "hand-overs in the group migrating",
    "hand-overs in the group streams",
    "heartbeats accepted with the previous epoch",
    "jobs that died with their process",
    "loads during a revocation",
    "members fenced after their lease",
    "members that died",
    "members that left",
    "members with the assignor range",
    "members with the assignor uniform",
    "offsets read back",
    "partitions assigned for a pattern",
    "reads of a compacted log",
    "standby tasks that became active",
    "static members that got partitions back",
    "upgrades of a group with members",
];
/// From so many seeds on, it must also have `RARER_SITUATIONS` and every kind of fault.
const MANY_SEEDS: u64 = 200;
const RARER_SITUATIONS: &[&str] = &[
    "appends with an unknown end",
    "conversions whose append was refused",
    "instance ids that were not released",
    "members fenced because they never revoked",
    "responses dropped because a deposed coordinator may have given them",
    "stable groups of both protocols",
    "stable groups of classic members",
];

pub fn group_campaign() -> ClusterCampaign {
    ClusterCampaign::of(run_group_seed)
        .expecting(FEW_SEEDS, SITUATIONS.iter().copied())
        .expecting(MANY_SEEDS, RARER_SITUATIONS.iter().copied().chain(fault_names()))
}

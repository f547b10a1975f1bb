//! The situations that a campaign with share groups must reach.

use super::simulation::run_share_seed;
use crate::multi_node::{ClusterCampaign, fault_names};

/// From so many seeds on, a campaign must have `SITUATIONS`.
const FEW_SEEDS: u64 = 8;
const SITUATIONS: &[&str] = &[
    "aborted records that were not delivered",
    "confirmed in ShareAcknowledge on a second connection",
    "confirmed in ShareAcknowledge: Accept",
    "confirmed in ShareAcknowledge: Reject",
    "confirmed in ShareAcknowledge: Release",
    "confirmed in ShareAcknowledge: Renew",
    "confirmed in ShareFetch on a second connection",
    "confirmed in ShareFetch: Accept",
    "confirmed in ShareFetch: Reject",
    "confirmed in ShareFetch: Release",
    "confirmed in ShareFetch: Renew",
    "consumers that died with records",
    "dead letters with a copy of the record",
    "deliveries in the mode batch_optimized",
    "deliveries in the mode record_limit",
    "loads with state batches",
    "locks that expired",
    "prunings of the share state",
    "records that reached their limit",
    "refused acknowledgements: INVALID_RECORD_STATE",
    "sessions closed",
    "starts with several cores",
];
/// From so many seeds on, it must also have `RARER_SITUATIONS` and every kind of fault.
const MANY_SEEDS: u64 = 200;
const RARER_SITUATIONS: &[&str] = &[
    "confirmed while an earlier ShareFetch waits",
    "dead letters that were written again",
    "failed writes: FENCED_LEADER_EPOCH",
    "loads with records that wait for their dead letters",
    "records compacted before their acknowledgement",
    "records deleted before their acknowledgement",
    "refused acknowledgements: COORDINATOR_NOT_AVAILABLE",
    "share partitions that moved to another node",
];

pub fn share_campaign() -> ClusterCampaign {
    ClusterCampaign::of(run_share_seed)
        .expecting(FEW_SEEDS, SITUATIONS.iter().copied())
        .expecting(MANY_SEEDS, RARER_SITUATIONS.iter().copied().chain(fault_names()))
}

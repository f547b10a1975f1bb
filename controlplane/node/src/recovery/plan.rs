//! What a recovery changes and what it costs, for the operator. The names of the fields are those of the JSON.

use super::surviving_log::LogSummary;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPlan {
    pub source: LogSummary,
    /// What the other survivors need to join.
    pub ticket: String,
    pub cluster_id: String,
    pub voter: i32,
    /// The epoch and the offset at which the new metadata log begins.
    pub epoch: i32,
    pub offset: i64,
    pub next_producer_id: i64,
    pub surviving_brokers: Vec<i32>,
    pub lost_brokers: Vec<i32>,
    /// A partition appears once for each of its fates.
    pub partitions_at_risk: Vec<PartitionAtRisk>,
    pub lowered_min_isr: Vec<LoweredMinIsr>,
    /// Internal topics that do not exist yet, and that would get a higher minimum ISR than the survivors can reach.
    pub unusable_internal_topics: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionAtRisk {
    pub topic: String,
    pub partition: i32,
    pub fate: PartitionFate,
    pub surviving_replicas: Vec<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PartitionFate {
    /// All its replicas were on lost brokers.
    NoReplica,
    /// The surviving replicas may lack committed records, so none of them leads.
    Offline,
    /// Such a replica leads.
    UncleanElection,
    /// Fewer replicas survive than `min.insync.replicas`.
    BelowMinIsr,
}

/// A value of `min.insync.replicas` that the recovery stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoweredMinIsr {
    /// `None` for the default of the cluster.
    pub topic: Option<String>,
    /// What the metadata had in this place.
    pub before: Option<String>,
    pub value: usize,
}

//! News of a core's partitions for the control plane, or for all cores.

use crate::leading::ProposedIsr;
use crate::refused_batch::RefusedBatch;
use base::{PartitionId, ProducerEpoch, ProducerId};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionNotice {
    /// For the control plane of this link (`ClusterNews::LinkUp`), and for no later one.
    ProposeIsr {
        link: u64,
        proposals: Vec<ProposedIsr>,
    },
    /// For all cores: this core has begun or ceased to lead partitions that are cut off from the cluster.
    CutOff(bool),
    VerifyTransaction(Verification),
    /// For all cores: this core has refused a batch, because its partition was not ready.
    Refused(RefusedBatch),
    /// For all cores: no batch can overtake these any more.
    RefusalsSettled(Arc<[RefusedBatch]>),
}

/// Asks the transaction coordinator whether partitions belong to a producer's transaction (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verification {
    /// A core never uses a number twice.
    pub number: u64,
    pub transactional_id: String,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The coordinator first adds the partitions to the transaction.
    pub adds: bool,
    /// At most `VERIFIED_PARTITIONS_MAX`, and none of them twice.
    pub partitions: Vec<PartitionId>,
}

/// Partitions in one `Verification`. A core handles the answer in one turn, and takes up to 5 us for each.
pub const VERIFIED_PARTITIONS_MAX: usize = 64;

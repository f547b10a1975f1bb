//! What the clients and the watchers of one run share.

use super::offsets::Offsets;
use super::owners::Owners;
use crate::groups::topics::Catalog;
use crate::{Shared, Situations};
use base::{Monotonic, NodeId, PartitionId, SortedMap};

/// Counts what the coordinators have tried to append.
#[derive(Clone, Copy, Debug, Default)]
pub struct Writes {
    pub upgrades: u64,
    pub downgrades: u64,
    /// Records with the current assignment of a member.
    pub assignments: u64,
    pub last_node: Option<NodeId>,
}

impl Writes {
    pub fn conversions(self) -> u64 {
        self.upgrades + self.downgrades
    }
}

#[derive(Debug, Default)]
pub struct Ledger {
    pub catalog: Catalog,
    pub owners: Owners,
    pub offsets: Offsets,
    /// Watchers fill in `writes` and `coordinators`.
    pub is_watched: bool,
    /// Until this time, a stray request of some member may arrive.
    pub strays_until: Monotonic,
    pub writes: Writes,
    /// The node that has last read each partition of `__consumer_offsets`.
    pub coordinators: SortedMap<PartitionId, NodeId>,
    pub situations: Situations,
}

pub type SharedLedger = Shared<Ledger>;

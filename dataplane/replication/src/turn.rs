//! What the core lends to replication for one call, and how much of a turn replication may use.

use base::Now;
use counters::CoreCounters;
use nvme_log::Store;
use partition::Partitions;
use view::View;

pub struct FollowerTurn<'a, S> {
    pub now: Now,
    pub net: &'a mut S,
    pub store: &'a mut Store,
    /// They have the present settings, and reach the tier process.
    pub partitions: &'a mut Partitions,
    pub view: &'a View,
    pub counters: &'a CoreCounters,
}

/// Bytes that one turn checks and appends. A larger batch is still appended in one piece.
const BYTES_A_TURN: usize = 512 << 10;
/// What each batch and each partition counts for, beside its bytes.
const ITEM_WEIGHT: usize = 1 << 10;

/// What is left of the work that one step of a turn may do.
pub(crate) struct Budget {
    left: usize,
    items: usize,
}

impl Budget {
    pub(crate) fn new() -> Budget {
        Budget { left: BYTES_A_TURN, items: 0 }
    }

    /// Counts a batch or a partition.
    pub(crate) fn spend(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(ITEM_WEIGHT + bytes);
        self.items += 1;
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.left == 0
    }

    pub(crate) fn items(&self) -> usize {
        self.items
    }
}

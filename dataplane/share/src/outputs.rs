//! What share partitions leave to be done, and what they count.

use base::{CoreId, PartitionId, SlotToken};
use handoff::{Outcome, ShareConsumer, ShareOutcome};
use link::ShareCall;
use settings::ShareOffsetReset;
use std::sync::Arc;

/// Names a share partition in memory. It gets another token when it is loaded again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareToken(pub(crate) SlotToken);

/// The caller empties the lists after each input.
#[derive(Debug, Default)]
pub struct ShareOutputs {
    pub outcomes: Vec<(CoreId, Outcome)>,
    /// They fit into one message of the link. Their ids are unique on this core.
    pub calls: Vec<ShareCall>,
    pub searches: Vec<StartSearch>,
    pub counts: ShareCounts,
}

impl ShareOutputs {
    pub(crate) fn answer(&mut self, consumer: Arc<ShareConsumer>, outcome: ShareOutcome) {
        self.outcomes.push((consumer.connection.core, Outcome::Share(consumer, outcome)));
    }
}

/// A share partition has no stored start offset. `SharePartitions::on_start_found` takes the result of the search.
#[derive(Clone, Copy, Debug)]
pub struct StartSearch {
    pub token: ShareToken,
    pub partition: PartitionId,
    pub reset: ShareOffsetReset,
}

/// Numbers for the metrics of a core. `partitions` and `used_bytes` are gauges, and the others are totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareCounts {
    pub partitions: u64,
    pub used_bytes: u64,
    pub loads: u64,
    pub refused_loads: u64,
    pub acquired: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    pub expired: u64,
    pub exhausted: u64,
    pub writes: u64,
    pub failed_writes: u64,
}

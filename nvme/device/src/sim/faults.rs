//! Faults of the simulated device: how often they happen, and which ones did. With this list, a test knows which damage
//! must be reported.

use base::{Block, BlockRange, Random};
use std::time::Duration;

/// A probability in millionths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PerMillion(pub u32);

impl PerMillion {
    pub const ALWAYS: PerMillion = PerMillion(1_000_000);

    pub(crate) fn strikes(self, random: &mut Random) -> bool {
        // At zero, no random number is drawn. So a plan without faults does not change the latencies.
        self.0 > 0 && random.chance(u64::from(self.0), 1_000_000)
    }
}

/// Probabilities per request. If a request is repeated, its fault is drawn anew.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultPlan {
    pub read_error: PerMillion,
    /// Every read of these blocks fails.
    pub bad_blocks: Vec<Block>,
    /// The write fails. Any of its blocks may have been written.
    pub write_error: PerMillion,
    /// The flush fails. As in Linux, later flushes do not save the writes that it should have covered.
    pub flush_error: PerMillion,
    /// There is no room for a growth.
    pub growth_refused: PerMillion,
    /// The trim fails. It may have erased its blocks.
    pub trim_error: PerMillion,
    /// The trim takes `trim_late_by` longer.
    pub late_trim: PerMillion,
    pub trim_late_by: Duration,
    /// The write completes, but nothing was written.
    pub dropped_write: PerMillion,
    /// The write is carried out again, some time after it completed.
    pub duplicated_write: PerMillion,
    /// The write completes, but went to the wrong place.
    pub misdirected_write: PerMillion,
    /// A stored bit has flipped in the blocks that are about to be read.
    pub bit_rot: PerMillion,
    /// The request takes `stall_for` longer.
    pub stall: PerMillion,
    pub stall_for: Duration,
    /// The device disappears with this request.
    pub disappears: PerMillion,
}

impl FaultPlan {
    pub fn none() -> FaultPlan {
        FaultPlan::default()
    }
}

/// A fault that has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedFault {
    ReadError(BlockRange),
    WriteError(BlockRange),
    FlushError,
    GrowthRefused,
    TrimError,
    LateTrim,
    DroppedWrite(BlockRange),
    DuplicatedWrite(BlockRange),
    MisdirectedWrite {
        meant: BlockRange,
        landed: BlockRange,
    },
    BitFlip(Block),
    Stall,
    /// The power loss left garbage in a block that was being rewritten.
    TornBlock(Block),
    Disappeared,
}

//! Tells from a leader epoch whether a lost quorum may have known more than the image (controlplane/tier/README.md rule 9).

use base::LeaderEpoch;

/// A recovery of the quorum raises each leader epoch by at least this much. Elections alone never get that far.
pub const RECOVERY_EPOCH_GAP: i32 = 10_000_000;

/// 0 until the partition has gone through a recovery, and higher after each one.
pub(crate) fn recoveries_before(epoch: LeaderEpoch) -> i32 {
    epoch.0.max(0) / RECOVERY_EPOCH_GAP
}

//! How the two planes of a node repair a replica from the partition's leader (controlplane/README.md rules 25 to 28).
//!
//! The data plane reports the state of a replica, and the control plane orders what it may do. Both messages carry a
//! state and not an event, so the latest one for a partition replaces all earlier ones.
//!
//! | the data plane | the control plane |
//! |---|---|
//! | reports a defect, and serves on | waits until another replica can lead and no other is under repair. Assigns the replica to an offline directory, which ends its leadership and takes it out of the ISR. Orders `Repair` |
//! | patches. Or it reports `needs_drop` and `Paused` | assigns the replica to a second offline directory. That voids the leader's open ISR proposals, and records that the replica may lack records. Orders `Drop` if the replica is in neither ISR nor ELR |
//! | drops records, reports no defect, and follows | orders `Repair` |
//! | reports `CaughtUp` | assigns the replica to its real directory, and orders `Serve` |
//!
//! A replica that was only patched returns as soon as it reports no defect. `Serve` may come at any time, for example
//! because the other replicas have died.
//!
//! A new connection starts with every replica at `Serve` in round 0, without a defect. The data plane reports all its
//! defects before the last `StoredPartitions`, without waiting for assignments. The broker stays fenced until its unfit
//! replicas are offline, so they need not set `DataplaneHello::damaged`. The metadata remembers an unfinished refill:
//! after a restart, the replica gets `Repair` again.

use base::{LeaderEpoch, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// The data plane sends this whenever a field changes, also if only the round does. `Serve` needs no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub partition: PartitionId,
    /// `None` once the patch or the drop is durable.
    pub defect: Option<Defect>,
    /// That of the last order. `progress` counts only in the control plane's current round.
    pub round: u64,
    pub progress: RepairProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Defect {
    pub kind: DefectKind,
    /// The first offset that is affected.
    pub from: Offset,
    /// The offset after the last one that is affected.
    pub to: Offset,
    /// No patch can repair the replica.
    pub needs_drop: bool,
    /// The replica must not lead others, because they would cut their logs to match it. It is taken offline even if the
    /// partition then has no leader, unless it is the only replica.
    pub is_unfit: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DefectKind {
    /// Some records cannot be read.
    Damaged,
    /// Recovery may have lost acknowledged records.
    Suspect,
    /// The replica may have missed tombstones or transaction markers.
    Stale,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairProgress {
    /// None of the others applies.
    #[default]
    Working,
    /// The replica is ready to drop records. No Fetch with its real broker epoch is open.
    Paused,
    /// The leader cannot supply the records. The data plane keeps trying, at once if the leader changes. If this lasts,
    /// the control plane orders `Serve`, and begins again after a growing pause.
    Blocked,
    /// The replica has no defect, and its durable end has reached a high watermark that the leader sent after the last
    /// drop.
    CaughtUp,
}

/// Orders come only after the data plane has applied its first image of assignments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairOrder {
    pub partition: PartitionId,
    /// Grows with each order of a connection.
    pub round: u64,
    pub step: RepairStep,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairStep {
    /// Lead or follow as assigned, as far as the defect allows. Drop nothing.
    #[default]
    Serve,
    /// It is this replica's turn. It patches and follows. Its fetches name a broker epoch that no broker has, so the
    /// leader does not add it to the ISR.
    Repair,
    /// As `Repair`, and the replica may drop records once: while its assignment has this leader epoch and another
    /// leader, and does not have it in the ISR.
    Drop { leader_epoch: LeaderEpoch },
    /// As `Repair`, but `CaughtUp` also needs the end of the leader's log. The replica is an eligible leader, and a new
    /// leader with too few followers keeps a high watermark below what is committed.
    FillToEnd,
}

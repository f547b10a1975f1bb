//! Deliberate mistakes in the real code. They prove that the simulations in `nvme/log/tests` and `tests/sim` find them.
//!
//! Only a build with the feature `possible` can make one, and only on a thread that has asked for it. Without the
//! feature, `Mistake::is_made` is the constant `false`. `tests/tests/tidy` checks that only dev-dependencies ask for the
//! feature. So `cargo build` never has it.
#![forbid(unsafe_code)]

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A pass does not flush its new extents before the journal names them.
    SwapWithoutFlush,
    /// A step of the cleaner counts all keys of its pass as read, also those of later steps.
    StepAheadOfItsRecords,
    /// A checkpoint does not write a page of producers again after one of them has changed.
    ChangedPageNotWritten,
    /// Appends may take the space that the next checkpoints need.
    NoReserveForCheckpoints,
    /// A delete horizon counts as passed 1 ms too early.
    EarlyTombstoneRemoval,
    /// The record that finds the map full counts as superseded.
    NewestRecordLost,
    /// The transaction coordinator sends markers without waiting until PREPARE is stored.
    MarkerBeforePrepare,
    /// While a marker is above the high watermark, the last stable offset ignores the open transactions.
    StableOffsetPassesOpenTransaction,
    /// The group coordinator shows the offsets of a transaction without waiting for its marker.
    OffsetsBeforeMarker,
    /// The producer's next transaction confirms offsets that have waited while their own transaction ended.
    OffsetsOutliveTransaction,
    /// A parked batch asks the coordinator anew, although its transaction has ended while it waited.
    BatchOutlivesTransaction,
    /// A transaction coordinator gives a final answer without proof that it still leads its partition.
    DeposedCoordinatorAnswers,
    /// A leader counts a follower's fetch offset without checking that the follower's log agrees with its own.
    DivergedFollowerCounts,
    /// A new leader keeps the followers' offsets from the last time that it led.
    FollowerOffsetsSurviveElection,
    /// A new coordinator finishes loading at the high watermark, also if that has not reached the start of the epoch.
    CoordinatorLoadsToStaleWatermark,
    /// A truncation at the log end keeps a leader epoch that has no record.
    EmptyEpochKept,
    /// While an AlterPartition is open, the high watermark ignores the replicas that it would add to the ISR.
    NoMaximalIsr,
    /// An AlterPartition takes the members' broker epochs from the metadata, and not from their Fetch.
    BrokerEpochFromMetadata,
    /// After a restart of the data plane, the broker trusts its own image of the metadata. It serves without waiting
    /// for an image that has its fence and its unfence.
    RestartTrustsLocalImage,
    /// A member gets a partition or a task that its previous owner has not confirmed to have revoked.
    HandOverBeforeRevocation,
    /// A share partition confirms an acknowledgement before the share coordinator has stored it.
    ConfirmBeforeStoring,
    /// A replica may delete a local segment as soon as its copy has started.
    DeleteBeforeCopyFinished,
    /// A replica drops its records for a repair although no other replica has them.
    LastCopyEmptied,
    /// The leader of the quorum changes the voters while an earlier change may be uncommitted.
    OverlappingVoterChanges,
    /// With early steps, a leader answers acks=1 without waiting for the replicas that may take over.
    LeaderAloneAcknowledges,
    /// A handover counts all replicas on healthy brokers as successors, also those outside the ISR.
    HandoverToLaggingReplica,
    /// A broker reports a failed drive only in its heartbeat, also for replicas that the metadata does not assign to it.
    FailedDriveKeepsUnassigned,
    /// A replica that an absent drive may hold is created anew on another drive.
    EmptyReplicaForAbsentDrive,
    /// Of two copies of a replica, the older one counts, whichever drive the metadata names.
    ReturnedCopyWins,
    /// A broker does not compare the epoch of a drive with the one that its last run has left.
    OlderDriveTrusted,
}

#[cfg(feature = "possible")]
thread_local! {
    static MADE: std::cell::Cell<Option<Mistake>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "possible")]
impl Mistake {
    pub fn make_on_this_thread(self) {
        MADE.set(Some(self));
    }

    pub fn is_made(self) -> bool {
        MADE.get() == Some(self)
    }
}

#[cfg(not(feature = "possible"))]
impl Mistake {
    #[inline(always)]
    pub const fn is_made(self) -> bool {
        false
    }
}

//! What a reader of a namespace believes, as tables (nvme/RECOVERY.md#recovery-decisions).
//!
//! Each function takes what was found on the device, and returns what follows from it. Every combination of findings is
//! a row of a `match`, so none can be forgotten. `nvme/log` opens a namespace by these functions, and `nvme/tools`
//! reads one by them. The tests below write out all rows.

/// The four copies of the superblock at one of the sets of places where they may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuperblockCopies {
    /// At least two valid copies are equal.
    Equal {
        /// The copies name the blocks in which they were found as their places. Or they name places behind the end of
        /// the namespace, because it has shrunk.
        in_place: bool,
        /// One of the equal copies is in block 0 or 1. Those are always superblocks. In any other block, a client's
        /// record may look like one.
        at_start: bool,
    },
    /// No two valid copies are equal.
    Different {
        valid: ValidCopies,
        /// At least one copy is neither valid nor all zeroes.
        damaged: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidCopies {
    None,
    /// The first copy that a format writes. The format was interrupted, so the namespace holds no data.
    OneOfFormat,
    Others,
}

/// What to do with a namespace. Where several sets of places were read, the greatest decision counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SuperblockDecision {
    /// Nothing was ever stored in the namespace. It may be formatted.
    Unformatted,
    /// Neither open nor format the namespace.
    Refuse,
    /// Use the equal copies if no other set of places is confirmed by the start of the namespace.
    UseUnconfirmed,
    /// Use the equal copies.
    Use,
}

pub(crate) fn judge_superblock(copies: SuperblockCopies) -> SuperblockDecision {
    use SuperblockCopies::{Different, Equal};
    match copies {
        Equal { in_place: true, at_start: true } => SuperblockDecision::Use,
        Equal { in_place: true, at_start: false } => SuperblockDecision::UseUnconfirmed,
        Equal { in_place: false, at_start: _ } => SuperblockDecision::Refuse,
        Different { valid: ValidCopies::None, damaged: false } => SuperblockDecision::Unformatted,
        Different { valid: ValidCopies::OneOfFormat, damaged: false } => SuperblockDecision::Unformatted,
        Different { valid: ValidCopies::Others, damaged: false } => SuperblockDecision::Refuse,
        Different { valid: _, damaged: true } => SuperblockDecision::Refuse,
    }
}

/// How much of a checkpoint can be read. Each of a shard's two roots names one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointState {
    /// Nobody has tried to read the checkpoint yet.
    Unread,
    /// There is no valid root, or the directory that it names cannot be read.
    Unreadable,
    /// The directory can be read, but not all partitions that it names.
    Partial,
    Complete,
}

/// Which of a shard's two checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhichCheckpoint {
    Newest,
    Previous,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointDecision {
    Read(WhichCheckpoint),
    Use(WhichCheckpoint),
    /// Use the checkpoint. The partitions that cannot be read become suspect.
    UsePartial(WhichCheckpoint),
    /// Recover the shard from the journal alone. Older data of its partitions is lost.
    StartEmpty,
    /// Do not open the namespace before the operator accepts the loss.
    Refuse,
}

/// Chooses the checkpoint from which a shard is recovered. `accept_loss` is what the operator told `pollux repair`.
pub fn choose_checkpoint(newest: CheckpointState, previous: CheckpointState, accept_loss: bool) -> CheckpointDecision {
    use CheckpointState::*;
    match (newest, previous, accept_loss) {
        (Unread, _, _) => CheckpointDecision::Read(WhichCheckpoint::Newest),
        (Complete, _, _) => CheckpointDecision::Use(WhichCheckpoint::Newest),
        (Partial | Unreadable, Unread, _) => CheckpointDecision::Read(WhichCheckpoint::Previous),
        (Partial | Unreadable, Complete, _) => CheckpointDecision::Use(WhichCheckpoint::Previous),
        (Partial, Partial | Unreadable, _) => CheckpointDecision::UsePartial(WhichCheckpoint::Newest),
        (Unreadable, Partial, _) => CheckpointDecision::UsePartial(WhichCheckpoint::Previous),
        (Unreadable, Unreadable, true) => CheckpointDecision::StartEmpty,
        (Unreadable, Unreadable, false) => CheckpointDecision::Refuse,
    }
}

/// The newest checkpoint that the journal records as flushed, compared with the checkpoint in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushedCheckpoint {
    Older,
    Same,
    Newer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RootDecision {
    /// The root in use is on the medium. Nothing has to be done.
    Keep,
    /// The root of a newer checkpoint is lost. The journal makes up for it.
    ReportNewerLost,
    /// Read the directory of the previous checkpoint, then decide again.
    ReadPrevious,
    /// Write the root once more and flush it, before anything overwrites the previous checkpoint.
    WriteAgain,
}

/// Decides whether the root in use is safe from a power cut. A process that was killed may have written the root
/// without flushing it. A device guarantees only the writes that it has acknowledged to this process.
pub fn judge_root(flushed: FlushedCheckpoint, previous: CheckpointState) -> RootDecision {
    match (flushed, previous) {
        (FlushedCheckpoint::Newer, _) => RootDecision::ReportNewerLost,
        (FlushedCheckpoint::Same, _) => RootDecision::Keep,
        (FlushedCheckpoint::Older, CheckpointState::Unread) => RootDecision::ReadPrevious,
        // If a power cut tore this write, the shard would be lost: there is no other checkpoint.
        (FlushedCheckpoint::Older, CheckpointState::Unreadable) => RootDecision::Keep,
        (FlushedCheckpoint::Older, CheckpointState::Partial | CheckpointState::Complete) => RootDecision::WriteAgain,
    }
}

/// What a scan of a lane's journal finds where it looks next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalFinding {
    /// The undamaged commit that follows the last one.
    NextCommit,
    /// Anything else, at the place of the next commit. `after_stop`: the last commit ended a clean stop.
    NoNextCommit { after_stop: bool },
    /// Any block behind a missing commit. `confirms`: it begins a later commit of the same run, which says that the
    /// missing one was durable.
    LaterBlock { confirms: bool },
    /// The scan has read the whole ring, or has searched far enough behind a missing commit.
    NothingLeft,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalDecision {
    /// Accept the commit. The next one follows it.
    Accept,
    /// Look in the next block for a later commit that says that the missing one was durable.
    Search,
    /// The journal is damaged, and acknowledged records may be missing. Go on with the first intact header after the missing
    /// commit. If the journal then ends before the commit that has shown the damage, that is damage too.
    ReportDamage,
    /// The journal ends here. No acknowledged record is missing, except in the case that
    /// nvme/RECOVERY.md#a-corrupt-journal describes.
    End,
}

pub fn judge_journal(finding: JournalFinding) -> JournalDecision {
    match finding {
        JournalFinding::NextCommit => JournalDecision::Accept,
        JournalFinding::NoNextCommit { after_stop: true } => JournalDecision::End,
        JournalFinding::NoNextCommit { after_stop: false } => JournalDecision::Search,
        JournalFinding::LaterBlock { confirms: true } => JournalDecision::ReportDamage,
        // If it begins a later commit, both commits were on their way to the device when the run ended.
        JournalFinding::LaterBlock { confirms: false } => JournalDecision::Search,
        JournalFinding::NothingLeft => JournalDecision::End,
    }
}

/// How a journal record relates to its partition as recovered so far. Each record names the change before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordOrder {
    /// The partition does not exist.
    NoPartition,
    /// The checkpoint contains the change already.
    Old,
    /// The record follows the last change of the partition.
    Next,
    /// A change between the two is missing.
    Gap,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    Creation,
    Deletion,
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordDecision {
    Apply,
    Skip,
    /// Skip the record, and remember that a change before it is missing. That may be the creation of its partition.
    NoteGap,
}

pub fn judge_record(order: RecordOrder, kind: RecordKind) -> RecordDecision {
    match (order, kind) {
        (RecordOrder::NoPartition, RecordKind::Creation) => RecordDecision::Apply,
        (RecordOrder::NoPartition, RecordKind::Deletion) => RecordDecision::Skip,
        // The creation is lost, or a later record deletes the partition and the checkpoint knows that.
        (RecordOrder::NoPartition, RecordKind::Other) => RecordDecision::NoteGap,
        (RecordOrder::Old, _) => RecordDecision::Skip,
        (RecordOrder::Next, _) => RecordDecision::Apply,
        // Whatever is missing would be deleted as well.
        (RecordOrder::Gap, RecordKind::Deletion) => RecordDecision::Apply,
        (RecordOrder::Gap, RecordKind::Creation | RecordKind::Other) => RecordDecision::NoteGap,
    }
}

/// What is known of a partition when the journal has been replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionFinding {
    /// The checkpoint names the partition, but its part of the checkpoint cannot be read. Or its creation is lost.
    Unreadable,
    Recovered {
        suspicion: Suspicion,
        /// A record did not follow the changes before it.
        gap: bool,
        damage: DamageReach,
    },
}

/// Whether earlier openings found that records of the partition may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suspicion {
    None,
    /// The operator has accepted the loss since.
    Accepted,
    Open,
}

/// Where the last damage of the journal is, seen from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageReach {
    NoDamage,
    /// The checkpoint contains everything up to behind the damage.
    BeforeCheckpoint,
    /// A record behind the damage follows the partition's changes before the damage, so none of them is missing.
    Bridged,
    /// No record behind the damage shows whether changes are missing.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// No acknowledged record is missing, except those whose loss was accepted.
    Proven,
    /// The partition stays suspect from the offset that an earlier opening noted.
    SuspectAsBefore,
    /// Records may be missing at the end of the log.
    SuspectFromEnd,
    /// All records of the partition are lost.
    SuspectFromStart,
}

/// The journal has changed a partition that does not exist, and has not deleted it. Returns whether a damaged commit may
/// have created it. Otherwise a checkpoint knows its deletion, or it went with a checkpoint whose loss was accepted.
pub fn may_have_lost_creation(damage: DamageReach) -> bool {
    match damage {
        DamageReach::NoDamage | DamageReach::BeforeCheckpoint => false,
        DamageReach::Bridged | DamageReach::Unknown => true,
    }
}

pub fn judge_partition(finding: PartitionFinding) -> Continuity {
    use DamageReach::*;
    let PartitionFinding::Recovered { suspicion, gap, damage } = finding else { return Continuity::SuspectFromStart };
    match (suspicion, gap, damage) {
        (Suspicion::Open, _, _) => Continuity::SuspectAsBefore,
        (Suspicion::None | Suspicion::Accepted, true, _) => Continuity::SuspectFromEnd,
        (Suspicion::None | Suspicion::Accepted, false, Unknown) => Continuity::SuspectFromEnd,
        (Suspicion::None | Suspicion::Accepted, false, NoDamage | BeforeCheckpoint | Bridged) => Continuity::Proven,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_of_the_superblock_table() {
        use SuperblockDecision::*;
        // In place and at the start, in place only, at the start only, neither.
        let equal = [(true, true), (true, false), (false, true), (false, false)]
            .map(|(in_place, at_start)| judge_superblock(SuperblockCopies::Equal { in_place, at_start }));
        assert_eq!(equal, [Use, UseUnconfirmed, Refuse, Refuse]);
        let different = |damaged| {
            [ValidCopies::None, ValidCopies::OneOfFormat, ValidCopies::Others]
                .map(|valid| judge_superblock(SuperblockCopies::Different { valid, damaged }))
        };
        assert_eq!(different(false), [Unformatted, Unformatted, Refuse]);
        assert_eq!(different(true), [Refuse, Refuse, Refuse], "a damaged copy may have held data");
    }

    #[test]
    fn every_row_of_the_checkpoint_table() {
        use CheckpointDecision::*;
        use CheckpointState::*;
        use WhichCheckpoint::*;
        let states = [Unread, Unreadable, Partial, Complete];
        for accept_loss in [false, true] {
            let lost = if accept_loss { StartEmpty } else { Refuse };
            // One line for each state of the newest checkpoint, one column for each state of the previous one.
            let expected = [
                [Read(Newest), Read(Newest), Read(Newest), Read(Newest)],
                [Read(Previous), lost, UsePartial(Previous), Use(Previous)],
                [Read(Previous), UsePartial(Newest), UsePartial(Newest), Use(Previous)],
                [Use(Newest), Use(Newest), Use(Newest), Use(Newest)],
            ];
            assert_eq!(states.map(|newest| states.map(|old| choose_checkpoint(newest, old, accept_loss))), expected);
        }
    }

    #[test]
    fn every_row_of_the_root_table() {
        use CheckpointState::*;
        use RootDecision::*;
        let previous = [Unread, Unreadable, Partial, Complete];
        let decisions = |flushed| previous.map(|previous| judge_root(flushed, previous));
        assert_eq!(decisions(FlushedCheckpoint::Older), [ReadPrevious, Keep, WriteAgain, WriteAgain]);
        assert_eq!(decisions(FlushedCheckpoint::Same), [Keep; 4]);
        assert_eq!(decisions(FlushedCheckpoint::Newer), [ReportNewerLost; 4]);
    }

    #[test]
    fn every_row_of_the_journal_table() {
        for (finding, decision) in [
            (JournalFinding::NextCommit, JournalDecision::Accept),
            (JournalFinding::NoNextCommit { after_stop: true }, JournalDecision::End),
            (JournalFinding::NoNextCommit { after_stop: false }, JournalDecision::Search),
            (JournalFinding::LaterBlock { confirms: true }, JournalDecision::ReportDamage),
            (JournalFinding::LaterBlock { confirms: false }, JournalDecision::Search),
            (JournalFinding::NothingLeft, JournalDecision::End),
        ] {
            assert_eq!(judge_journal(finding), decision, "{finding:?}");
        }
    }

    #[test]
    fn every_row_of_the_record_table() {
        use RecordDecision::*;
        let kinds = [RecordKind::Creation, RecordKind::Deletion, RecordKind::Other];
        let decisions = |order| kinds.map(|kind| judge_record(order, kind));
        assert_eq!(decisions(RecordOrder::NoPartition), [Apply, Skip, NoteGap]);
        assert_eq!(decisions(RecordOrder::Old), [Skip, Skip, Skip]);
        assert_eq!(decisions(RecordOrder::Next), [Apply, Apply, Apply]);
        assert_eq!(decisions(RecordOrder::Gap), [NoteGap, Apply, NoteGap]);
    }

    #[test]
    fn every_row_of_the_partition_table() {
        use Continuity::*;
        assert_eq!(judge_partition(PartitionFinding::Unreadable), SuspectFromStart);
        let reaches =
            [DamageReach::NoDamage, DamageReach::BeforeCheckpoint, DamageReach::Bridged, DamageReach::Unknown];
        assert_eq!(reaches.map(may_have_lost_creation), [false, false, true, true]);
        let decisions = |suspicion, gap| {
            reaches.map(|damage| judge_partition(PartitionFinding::Recovered { suspicion, gap, damage }))
        };
        for suspicion in [Suspicion::None, Suspicion::Accepted] {
            assert_eq!(decisions(suspicion, false), [Proven, Proven, Proven, SuspectFromEnd]);
            assert_eq!(decisions(suspicion, true), [SuspectFromEnd; 4]);
        }
        for gap in [false, true] {
            assert_eq!(decisions(Suspicion::Open, gap), [SuspectAsBefore; 4]);
        }
    }
}

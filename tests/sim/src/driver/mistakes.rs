//! Searches a seed that finds a deliberate mistake. That proves that the faults and the checks are sharp enough.

use super::preset::Preset;
use super::run::run_cluster_seed;
use mistakes::Mistake;
use workloads::Violation;

#[derive(Clone, Copy, Debug)]
pub struct MistakeSearch {
    pub mistake: Mistake,
    /// A seed must fail with one of these in its message.
    symptoms: &'static [&'static str],
}

const fn search(mistake: Mistake, symptoms: &'static [&'static str]) -> MistakeSearch {
    MistakeSearch { mistake, symptoms }
}

/// The simulations of the log and of the quorum find the other mistakes.
pub const MISTAKES: &[MistakeSearch] = &[
    search(Mistake::DivergedFollowerCounts, &["lacks committed records"]),
    search(Mistake::FollowerOffsetsSurviveElection, &["lacks committed records"]),
    search(Mistake::CoordinatorLoadsToStaleWatermark, &["ends its load early"]),
    search(Mistake::EmptyEpochKept, &["truncates again and again"]),
    search(Mistake::NoMaximalIsr, &["lacks committed records"]),
    search(Mistake::RestartTrustsLocalImage, &["two runs of the data plane", "refuses the data plane"]),
    search(Mistake::BrokerEpochFromMetadata, &["lacks committed records"]),
    search(Mistake::OffsetsOutliveTransaction, &["is committed (OffsetFetch returns its offset) and aborted"]),
    search(Mistake::BatchOutlivesTransaction, &["and aborted (its producer has aborted it)"]),
    search(Mistake::DeposedCoordinatorAnswers, &["without a cause"]),
    search(Mistake::MarkerBeforePrepare, &["before PREPARE is durable"]),
    search(Mistake::StableOffsetPassesOpenTransaction, &["has passed transaction"]),
    search(Mistake::OffsetsBeforeMarker, &["before its marker is durable"]),
    search(Mistake::HandOverBeforeRevocation, &["has two owners"]),
    search(Mistake::ConfirmBeforeStoring, &["is delivered again after its confirmation"]),
    search(Mistake::DeleteBeforeCopyFinished, &["which no finished copy has"]),
    search(Mistake::OlderDriveTrusted, &["lacks committed records"]),
    search(Mistake::LastCopyEmptied, &["lacks committed records"]),
    search(Mistake::LeaderAloneAcknowledges, &["that acks=1 has confirmed"]),
    search(Mistake::HandoverToLaggingReplica, &["lacks committed records"]),
    search(Mistake::FailedDriveKeepsUnassigned, &["leaders for the replicas of a failed drive"]),
    search(Mistake::EmptyReplicaForAbsentDrive, &["lacks committed records"]),
    search(Mistake::ReturnedCopyWins, &["lacks committed records"]),
];

/// Stands in for the method that `Mistake` has only with the feature `possible`.
#[allow(dead_code, reason = "with the feature, the method of the type wins")]
trait Impossible: Sized {
    fn make_on_this_thread(self) {}
}

impl Impossible for Mistake {}

impl MistakeSearch {
    pub fn named(name: &str) -> Result<MistakeSearch, String> {
        let Some(search) = MISTAKES.iter().find(|search| format!("{:?}", search.mistake) == name) else {
            return Err(format!("choose one of {:?}", Vec::from_iter(MISTAKES.iter().map(|search| search.mistake))));
        };
        if !search.with_mistake(|| search.mistake.is_made()) {
            return Err("this build cannot make mistakes; give cargo `--features mistakes/possible`".to_owned());
        }
        Ok(*search)
    }

    /// Returns the violation if the seed fails with a symptom of the mistake.
    pub fn try_seed(&self, preset: &Preset, seed: u64) -> Option<Violation> {
        let violation = self.with_mistake(|| run_cluster_seed(preset, seed)).err()?;
        self.symptoms.iter().any(|symptom| violation.0.contains(symptom)).then_some(violation)
    }

    /// A thread cannot take a mistake back, so the work gets a thread of its own.
    fn with_mistake<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let work = || {
            self.mistake.make_on_this_thread();
            work()
        };
        std::thread::scope(|scope| scope.spawn(work).join()).expect("a run turns a panic into a violation")
    }
}

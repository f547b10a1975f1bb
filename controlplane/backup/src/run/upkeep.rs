//! Applies the retention, and looks for lost packs. Both list many objects, so a continuous run leaves them to a thread.

use super::chain::Chain;
use super::losses::{NeededPacks, on_lost_pack};
use super::metrics::Metrics;
use super::pruning::Pruning;
use crate::store::Store;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use terminal::note;

/// The time from one upkeep to the next, unless the retention is short.
pub(super) const UPKEEP_INTERVAL_MAX: Duration = Duration::from_secs(600);

pub(super) struct Upkeep {
    /// `None` keeps all points.
    keep: Option<Duration>,
    metrics: Arc<Metrics>,
    began_at: Option<Instant>,
    running: Option<JoinHandle<Report>>,
}

#[derive(Default)]
struct Report {
    missing_packs: Vec<String>,
    first_kept: u64,
}

impl Upkeep {
    pub fn new(keep: Option<Duration>, metrics: Arc<Metrics>) -> Upkeep {
        Upkeep { keep, metrics, began_at: None, running: None }
    }

    /// Applies the retention, and waits for that.
    pub fn prune_now(&self, store: &Store) {
        prune(store, self.keep, &self.metrics);
    }

    /// Starts an upkeep if one is due. `chain` has just written a point.
    pub fn start(&mut self, store: &Store, chain: Option<&Chain<'_>>) {
        let interval = self.keep.map_or(UPKEEP_INTERVAL_MAX, |keep| UPKEEP_INTERVAL_MAX.min(keep / 10));
        if self.running.is_some() || self.began_at.is_some_and(|at| at.elapsed() < interval) {
            return;
        }
        self.began_at = Some(Instant::now());
        let open = store.opener();
        let needed = chain.map(|chain| NeededPacks::of(&chain.point));
        let keep = self.keep;
        let metrics = Arc::clone(&self.metrics);
        let spawned = std::thread::Builder::new().name("upkeep".to_owned()).spawn(move || {
            let Ok(store) = open().inspect_err(warn) else { return Report::default() };
            let missing_packs = needed.and_then(|needed| needed.find_missing(&store).inspect_err(warn).ok());
            Report { missing_packs: missing_packs.unwrap_or_default(), first_kept: prune(&store, keep, &metrics) }
        });
        self.running = spawned.inspect_err(warn).ok();
    }

    /// Takes over what a finished upkeep has found.
    pub fn collect(&mut self, chain: Option<&mut Chain<'_>>) {
        let Some(finished) = self.running.take_if(|thread| thread.is_finished()) else { return };
        let report = finished.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // A chain that is opened later looks at the store itself.
        let Some(Chain { point, .. }) = chain else { return };
        point.former_topics.retain(|former| former.point >= report.first_kept);
        report.missing_packs.iter().for_each(|key| on_lost_pack(point, key, "it is missing"));
    }
}

/// Returns the number before which no point is left. A failure is only a warning, because all restore points are intact.
fn prune(store: &Store, keep: Option<Duration>, metrics: &Metrics) -> u64 {
    let Some(keep) = keep else { return 0 };
    let mut pruning = Pruning::new(store);
    let outcome = pruning.run(keep);
    let has_failed_before = metrics.set_retention_failing(outcome.is_err());
    if let Some(error) = outcome.err().filter(|_| !has_failed_before) {
        note(&format!("warning: --keep cannot be applied, so the backup grows: {error}"));
    }
    pruning.first_kept
}

fn warn(error: &impl std::fmt::Display) {
    note(&format!("warning: the check of the store has failed: {error}"));
}

//! Finds the ill ones among the drives of a node that has several. The limits are those for a whole node.

use super::patience::{COMMIT_MEMORY, Patience, SLOW_COMMIT, SLOW_FOR, TICK};
use super::probation::Probation;
use base::Monotonic;
use base::health::Illness;
use link::DriveVitals;
use std::time::Duration;

/// A slow drive takes so many times as long for a commit as another one of the node.
const SLOW_FACTOR: u32 = 10;

#[derive(Debug, Default)]
pub(super) struct DriveSigns {
    drives: Vec<Signs>,
}

#[derive(Debug, Default)]
struct Signs {
    vitals: DriveVitals,
    patience: Patience,
    /// When the last commit ended, and how long it took.
    last_commit: Option<(Monotonic, Duration)>,
    /// The sum of the slow commits since the last fast one.
    slow_for: Duration,
    probation: Probation,
}

impl DriveSigns {
    /// `period` is the time of a round.
    pub fn on_vitals(&mut self, all: &[DriveVitals], period: Duration, now: Monotonic) {
        self.drives.resize_with(all.len(), Signs::default);
        for (signs, vitals) in self.drives.iter_mut().zip(all) {
            if vitals.rounds < signs.vitals.rounds {
                signs.patience.on_delay(period * signs.vitals.rounds + TICK / 2, now);
            }
            if let Some(took) = vitals.commit_time {
                signs.slow_for =
                    if took >= SLOW_COMMIT { signs.slow_for + took.min(SLOW_FOR / 3) } else { Duration::ZERO };
                signs.last_commit = Some((now, took));
            }
            signs.vitals = *vitals;
        }
    }

    pub fn has_waits(&self) -> bool {
        self.drives.iter().any(|signs| signs.vitals.rounds > 0)
    }

    /// Returns the illness of each drive. It lasts until the drive has been healthy for some time. No drive gets less
    /// time than `patience_min`, and none falls ill while the node `is_lenient`.
    pub fn judge(
        &mut self,
        period: Duration,
        patience_min: Duration,
        is_lenient: bool,
        now: Monotonic,
    ) -> Vec<Option<Illness>> {
        let fastest = self.drives.iter().filter_map(|signs| signs.last_commit).map(|(_, took)| took).min();
        let judge = |signs: &mut Signs| {
            signs.patience.update(now);
            let recent = signs.last_commit.filter(|(ended, _)| now.since(*ended) <= COMMIT_MEMORY);
            if recent.is_none() {
                signs.slow_for = Duration::ZERO;
            }
            let is_outrun = recent.zip(fastest).is_some_and(|((_, took), fastest)| took >= fastest * SLOW_FACTOR);
            let symptoms = [
                (Illness::HungDrive, period * signs.vitals.rounds >= signs.patience.limit().max(patience_min)),
                (Illness::Full, signs.vitals.is_full),
                (Illness::SlowDrive, signs.slow_for >= SLOW_FOR && is_outrun),
            ];
            let finding = symptoms.into_iter().find_map(|(illness, is_found)| is_found.then_some(illness));
            signs.probation.update(finding.filter(|_| !is_lenient || signs.probation.is_out()), now);
            signs.probation.illness()
        };
        self.drives.iter_mut().map(judge).collect()
    }
}

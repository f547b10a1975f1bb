//! Many seeds together. A campaign proves nothing about a situation that never occurs, or about two features that
//! never meet. So it fails then.

use super::preset::Preset;
use super::run::ClusterOutcome;
use crate::feature::Feature;
use base::{SortedMap, SortedSet};
use std::fmt;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::{Mutex, mpsc};
use std::time::Instant;
use workloads::{Checked, Situations};

/// Plays seeds on `jobs` threads. `report` gets each result as soon as it is there.
pub fn play_seeds<T: Send>(
    seeds: Range<u64>,
    jobs: NonZeroUsize,
    play: impl Fn(u64) -> T + Sync,
    mut report: impl FnMut(u64, T),
) {
    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().expect("a range does not panic").next();
    let play = &play;
    std::thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for sender in std::iter::repeat_n(sender, jobs.get()) {
            scope.spawn(move || std::iter::from_fn(next_seed).all(|seed| sender.send((seed, play(seed))).is_ok()));
        }
        results.into_iter().for_each(|(seed, result)| report(seed, result));
    });
}

pub struct Campaign {
    preset: Preset,
    began: Instant,
    seeds: u64,
    failed: SortedSet<u64>,
    situations: Situations,
    /// In how many of the seeds that have passed both features were active.
    meetings: SortedMap<[Feature; 2], u64>,
}

impl Campaign {
    pub fn begin(preset: Preset) -> Campaign {
        Campaign {
            preset,
            began: Instant::now(),
            seeds: 0,
            failed: SortedSet::new(),
            situations: Situations::default(),
            meetings: Feature::pairs().map(|pair| (pair, 0)).collect(),
        }
    }

    pub fn add(&mut self, seed: u64, result: &Checked<ClusterOutcome>) {
        self.seeds += 1;
        let Ok(outcome) = result else {
            self.failed.insert(seed);
            return;
        };
        self.situations.add(&outcome.situations);
        let active = outcome.active_features();
        for (pair, seeds) in &mut self.meetings {
            *seeds += u64::from(pair.iter().all(|feature| active.contains(feature)));
        }
    }

    pub fn has_passed(&self) -> bool {
        self.failed.is_empty() && self.missing_situations().is_empty() && self.missing_pairs().is_empty()
    }

    pub fn missing_situations(&self) -> Vec<String> {
        self.preset.required(self.seeds).into_iter().filter(|name| self.situations.get(name) == 0).collect()
    }

    pub fn missing_pairs(&self) -> Vec<[Feature; 2]> {
        Feature::pairs().filter(|pair| self.preset.requires_pairs(self.seeds) && self.meetings[pair] == 0).collect()
    }
}

impl fmt::Display for Campaign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elapsed = self.began.elapsed();
        let per_hour = self.seeds as f64 * 3600.0 / elapsed.as_secs_f64();
        write!(f, "{}", self.situations)?;
        writeln!(f, "{} seeds in {elapsed:.1?}: {per_hour:.0} seeds per hour", self.seeds)?;
        let met = || self.meetings.iter().filter(|(_, seeds)| **seeds > 0);
        if let Some((rarest, seeds)) = met().min_by_key(|(_, seeds)| **seeds) {
            let pairs = self.meetings.len();
            writeln!(f, "{} of {pairs} pairs of features met; the rarest in {seeds} seeds: {rarest:?}", met().count())?;
        }
        writeln!(f, "required pairs that never met: {:?}", self.missing_pairs())?;
        writeln!(f, "situations that never occurred: {:?}", self.missing_situations())?;
        write!(f, "failed: {:?}", Vec::from_iter(&self.failed))
    }
}

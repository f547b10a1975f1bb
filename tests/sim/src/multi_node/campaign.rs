//! Many seeds together. A campaign in which a rare situation never occurs proves nothing about it, and fails.

use super::faults::fault_names;
use super::simulation::{ClusterOutcome, run_cluster_seed};
use std::fmt;
use std::time::Instant;
use workloads::{Checked, Situations};

/// From so many seeds on, a campaign must have `SITUATIONS`.
const FEW_SEEDS: u64 = 3;
const SITUATIONS: [&str; 11] = [
    "truncations",
    "empty leader epochs removed",
    "elections from the eligible leader replicas",
    "AlterPartition requests with an unknown outcome",
    "coordinators that moved while the high watermark lagged",
    "batches acknowledged with acks=all",
    "batches compared between replicas",
    "offset commits read back",
    "commits with the new protocol",
    "commits with the old protocol",
    "elections of an active controller",
];
/// From so many seeds on, it must also have `RARER_SITUATIONS` and every kind of fault.
const MANY_SEEDS: u64 = 100;
const RARER_SITUATIONS: [&str; 11] = [
    "complete plots FetchOutlivesFollower",
    "complete plots LeaderReturns",
    "complete plots JoiningFollowerStalls",
    "logs started again at the leader's log start",
    "unclean elections",
    "replicas moved to another broker",
    "replicas that lost committed records in a power cut",
    "records removed by the cleaner",
    "metadata snapshots fetched",
    "namespaces stopped by the device",
    "clean stops",
];

pub struct ClusterCampaign {
    run_seed: fn(u64) -> Checked<ClusterOutcome>,
    /// Each situation with the number of seeds from which on it must occur.
    expected: Vec<(&'static str, u64)>,
    began: Instant,
    seeds: u64,
    failed: Vec<u64>,
    situations: Situations,
}

impl ClusterCampaign {
    pub fn begin() -> ClusterCampaign {
        ClusterCampaign::of(run_cluster_seed)
            .expecting(FEW_SEEDS, SITUATIONS)
            .expecting(MANY_SEEDS, RARER_SITUATIONS.into_iter().chain(fault_names()))
    }

    pub(crate) fn of(run_seed: fn(u64) -> Checked<ClusterOutcome>) -> ClusterCampaign {
        ClusterCampaign {
            run_seed,
            expected: Vec::new(),
            began: Instant::now(),
            seeds: 0,
            failed: Vec::new(),
            situations: Situations::default(),
        }
    }

    pub(crate) fn expecting(mut self, seeds: u64, names: impl IntoIterator<Item = &'static str>) -> ClusterCampaign {
        self.expected.extend(names.into_iter().map(|name| (name, seeds)));
        self
    }

    /// Runs a seed without counting it.
    pub fn repeat(&self, seed: u64) -> Checked<ClusterOutcome> {
        (self.run_seed)(seed)
    }

    pub fn run(&mut self, seed: u64) -> Checked<ClusterOutcome> {
        self.seeds += 1;
        let outcome = (self.run_seed)(seed).inspect_err(|_| self.failed.push(seed))?;
        self.situations.add(&outcome.situations);
        Ok(outcome)
    }

    pub fn has_passed(&self) -> bool {
        self.failed.is_empty() && self.missing().is_empty()
    }

    fn missing(&self) -> Vec<&'static str> {
        let due = self.expected.iter().filter(|(_, seeds)| self.seeds >= *seeds);
        due.map(|(name, _)| *name).filter(|name| self.situations.get(name) == 0).collect()
    }
}

impl fmt::Display for ClusterCampaign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elapsed = self.began.elapsed();
        let per_hour = self.seeds as f64 * 3600.0 / elapsed.as_secs_f64();
        write!(f, "{}", self.situations)?;
        writeln!(f, "{} seeds in {elapsed:.1?}: {per_hour:.0} seeds per hour", self.seeds)?;
        writeln!(f, "situations that never occurred: {:?}", self.missing())?;
        write!(f, "failed: {:?}", self.failed)
    }
}

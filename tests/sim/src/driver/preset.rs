//! Which features a seed has, on which nodes, and for how long it has faults.

use super::parts::{LOST_MAJORITY, PARTS, PartKind};
use crate::feature::{Feature, FeatureSet};
use crate::features::{lost_majority, transactions, voters};
use crate::multi_node::{ClusterScenario, Restart, early_step_names, fault_names};
use crate::scenario::{pick, stream};
use base::Random;
use std::time::Duration;

/// A mixed seed has each feature with a chance of one third. At this interval, a *crowded* seed has twice that chance.
/// Plots and quorums repeat at other intervals. This one is a prime, so that crowded seeds get all of them.
const CROWDED_INTERVAL: u64 = 11;
/// The tests play the mixed seeds up to this one.
const FIRST_CROWDED_SEED: u64 = 4;
const TRANSACTIONS: [Feature; 2] = [Feature::TransactionsV1, Feature::TransactionsV2];
const GROUPS: [Feature; 3] = [Feature::ClassicGroups, Feature::ConsumerGroups, Feature::StreamsGroups];
const UPKEEP: [Feature; 4] = [Feature::Compaction, Feature::VoterChanges, Feature::Damage, Feature::LostDevices];
/// In the preset of transactions, a seed that is a multiple of this number fills the namespace.
const FILLING_INTERVAL: u64 = 8;
/// The same for the seeds that replace drives, in the preset of drives.
const REPLACING_INTERVAL: u64 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preset {
    Mixed,
    /// As `Mixed`, but with these features.
    Chosen(FeatureSet),
    Cluster,
    Transactions,
    Groups,
    Share,
    Tier,
    Upkeep,
    Drives,
    LostMajority,
}

/// From so many seeds on, a campaign must reach the situations of each kind.
struct Thresholds {
    usual: u64,
    rare: u64,
}

impl Preset {
    /// `name` is the flag of `sim` without its dashes.
    pub fn named(name: &str) -> Option<Preset> {
        Some(match name {
            "mixed" => Preset::Mixed,
            "cluster" => Preset::Cluster,
            "transactions" => Preset::Transactions,
            "groups" => Preset::Groups,
            "share" => Preset::Share,
            "tier" => Preset::Tier,
            "upkeep" => Preset::Upkeep,
            "drives" => Preset::Drives,
            "lost-majority" => Preset::LostMajority,
            _ => return None,
        })
    }

    /// The tests play the seeds from 1 to this one.
    pub fn fixed_seeds(&self) -> u64 {
        if *self == Preset::Mixed { FIRST_CROWDED_SEED } else { self.thresholds().usual }
    }

    fn thresholds(&self) -> Thresholds {
        match self {
            Preset::Mixed | Preset::Chosen(_) => Thresholds { usual: 200, rare: 2000 },
            Preset::Cluster => Thresholds { usual: 3, rare: 100 },
            Preset::Transactions => Thresholds { usual: 32, rare: 1000 },
            Preset::Groups | Preset::Share => Thresholds { usual: 8, rare: 200 },
            Preset::Tier => Thresholds { usual: 4, rare: 200 },
            Preset::Drives => Thresholds { usual: 3, rare: 200 },
            Preset::LostMajority => Thresholds { usual: 2, rare: 200 },
            Preset::Upkeep => Thresholds { usual: 6, rare: 200 },
        }
    }

    fn fault_time(&self) -> Duration {
        Duration::from_secs(match self {
            Preset::Cluster => 60,
            Preset::Groups => 30,
            Preset::Upkeep => 20,
            Preset::Mixed | Preset::Chosen(_) | Preset::Share | Preset::Tier | Preset::Drives => 15,
            Preset::LostMajority => 5,
            // It counts its faults instead.
            Preset::Transactions => 0,
        })
    }

    /// The features that the preset is about. They aim the faults, and a campaign must reach their situations.
    fn subjects(&self) -> FeatureSet {
        match self {
            Preset::Mixed => Feature::all().collect(),
            Preset::Chosen(features) => features.clone(),
            Preset::Cluster => [Feature::Records].into(),
            Preset::Transactions => TRANSACTIONS.into(),
            Preset::Groups => GROUPS.into(),
            Preset::Share => [Feature::ShareGroups].into(),
            Preset::Tier => [Feature::Tiering].into(),
            Preset::Upkeep => UPKEEP.into(),
            Preset::Drives => [Feature::Drives].into(),
            Preset::LostMajority => FeatureSet::new(),
        }
    }

    /// The workloads that only give a load. They are audited like all others.
    fn bystanders(&self) -> FeatureSet {
        match self {
            Preset::Cluster => TRANSACTIONS.into(),
            Preset::Tier | Preset::Upkeep | Preset::Drives => {
                TRANSACTIONS.into_iter().chain([Feature::Records]).collect()
            }
            Preset::LostMajority => {
                TRANSACTIONS.into_iter().chain(GROUPS).chain([Feature::Records, Feature::ShareGroups]).collect()
            }
            _ => FeatureSet::new(),
        }
    }

    /// The preset's own part, and those that bring these features.
    pub(super) fn parts(&self, features: &FeatureSet) -> impl Iterator<Item = &'static PartKind> {
        let own = (*self == Preset::LostMajority).then_some(&LOST_MAJORITY);
        own.into_iter().chain(PARTS.iter().filter(|kind| kind.is_among(features)))
    }

    pub(super) fn lets_aim(&self, kind: &PartKind) -> bool {
        !kind.is_among(&self.bystanders())
    }

    fn features(&self, seed: u64) -> FeatureSet {
        let thirds = if seed % CROWDED_INTERVAL == FIRST_CROWDED_SEED { 2 } else { 1 };
        let is_drawn = |feature| stream(seed, &format!("has {feature:?}")).chance(thirds, 3);
        let mut features = &self.subjects() | &self.bystanders();
        match self {
            Preset::Mixed => features.retain(|feature| feature.drawn_as().is_some_and(is_drawn)),
            Preset::Transactions if seed.is_multiple_of(FILLING_INTERVAL) => features.extend([Feature::FullNamespaces]),
            Preset::Drives if seed.is_multiple_of(REPLACING_INTERVAL) => features.extend([Feature::LostDevices]),
            _ => {}
        }
        // The seeds with many cores or many nodes take long enough without frames.
        if *self == Preset::Mixed && [WIDE_NODES, MANY_NODES].contains(&(seed % LARGE_INTERVAL)) {
            features.remove(&Feature::Ports);
        }
        if !features.iter().any(|feature| feature.is_workload()) {
            features.insert(Feature::Records);
        }
        features.iter().flat_map(|feature| feature.needs().into_iter().chain([*feature])).collect()
    }

    /// The scenario before the parts have joined.
    pub(super) fn scenario(&self, seed: u64) -> ClusterScenario {
        let random = &mut stream(seed, "nodes");
        let features = self.features(seed);
        let mut scenario = match self {
            Preset::Mixed | Preset::Chosen(_) => mixed_cluster(seed, &features, random),
            Preset::Cluster => ClusterScenario { has_late_verifications: true, ..ClusterScenario::of(seed, random) },
            Preset::Tier => ClusterScenario::of(seed, random),
            Preset::Drives => {
                ClusterScenario { last_restart: Some(Restart::PowerCut), ..ClusterScenario::of(seed, random) }
            }
            Preset::Transactions => transactions::lone_node(seed, random),
            Preset::Groups | Preset::Share => ClusterScenario::small(seed, random),
            Preset::Upkeep => voters::changing_cluster(seed, false, random),
            Preset::LostMajority => lost_majority::recoverable_cluster(seed, random),
        };
        scenario.features = features;
        scenario.fault_time = self.fault_time();
        scenario
    }

    /// The situations that so many seeds must reach.
    pub(super) fn required(&self, seeds: u64) -> Vec<String> {
        let Thresholds { usual, rare } = self.thresholds();
        // Many situations need two features, which a choice may not have.
        if seeds < usual || matches!(self, Preset::Chosen(_)) {
            return Vec::new();
        }
        if *self == Preset::Transactions {
            return transactions::required_of_lone_node(seeds >= rare);
        }
        let mut names: Vec<&str> = Vec::new();
        for kind in self.parts(&self.subjects()) {
            names.extend(kind.required.usual);
            names.extend(kind.required.rare.iter().filter(|_| seeds >= rare));
        }
        if self.subjects().contains(&Feature::Records) && seeds >= rare {
            names.extend(workloads::DIALECT_SITUATIONS);
        }
        names.extend(fault_names().filter(|_| seeds >= rare));
        let early_steps = early_step_names().filter(|_| *self == Preset::Mixed && seeds >= rare);
        names.into_iter().map(str::to_owned).chain(early_steps).collect()
    }

    /// Returns whether each pair of features must meet in so many seeds.
    pub(super) fn requires_pairs(&self, seeds: u64) -> bool {
        *self == Preset::Mixed && seeds >= self.thresholds().usual
    }
}

/// Of so many mixed seeds, one has nodes of up to 48 cores, and one has 30 nodes.
const LARGE_INTERVAL: u64 = 100;
const WIDE_NODES: u64 = 98;
const MANY_NODES: u64 = 99;

fn mixed_cluster(seed: u64, features: &FeatureSet, random: &mut Random) -> ClusterScenario {
    let is_separate = features.contains(&Feature::SeparateControllers);
    let mut scenario = if features.contains(&Feature::VoterChanges) {
        voters::changing_cluster(seed, is_separate, random)
    } else {
        ClusterScenario::of(seed, random).with_some_layout(is_separate, random)
    };
    // A namespace for so many cores takes too long to fill, and the voters that change have fixed ids.
    match seed % LARGE_INTERVAL {
        WIDE_NODES if !features.contains(&Feature::FullNamespaces) => scenario = scenario.with_cores(40, 48),
        MANY_NODES if !features.contains(&Feature::VoterChanges) => {
            let first = scenario.nodes().len() as i32 + 1;
            scenario.brokers.extend((first..=30).map(base::NodeId));
        }
        _ => {}
    }
    // These could hold a write back until its producer has aborted.
    let delays_writes = features.contains(&Feature::Quotas) || features.contains(&Feature::LateRequests);
    scenario.has_late_verifications = features.contains(&Feature::TransactionsV1) && !delays_writes;
    scenario.strikes_min = features.len();
    scenario.last_restart = Some(pick(random, &[Restart::Kill, Restart::PowerCut]));
    scenario
}

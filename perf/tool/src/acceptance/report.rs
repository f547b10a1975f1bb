//! The results of an acceptance run, as its JSON file has them. `controlplane/pollux/docs/acceptance.md` explains the
//! keys. A later release may add keys, and then gives them defaults, so that it reads older files.

use crate::error::PerfError;
use crate::results::latencies::Latencies;
use crate::results::plot::{decades_of, percent_at};
use base::SortedMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(super) const FORMAT: &str = "pollux-acceptance";
/// It rises only if a key changes its meaning.
pub(super) const VERSION: u64 = 1;
const CURVE_POINTS_PER_DECADE: u32 = 10;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    pub format: String,
    pub version: u64,
    pub label: String,
    pub started: String,
    pub client_version: String,
    pub bootstrap_servers: String,
    pub brokers: usize,
    pub settings: Settings,
    /// Why the run has failed or is not complete.
    pub problem: Option<String>,
    /// The highest rate that has kept the goal.
    pub highest_rate: Option<u64>,
    pub limit: Limit,
    pub verification: Verification,
    pub steps: Vec<Step>,
}

/// What the results depend on. It has no secret, because people pass reports on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub p99_ms: f64,
    pub end_to_end_p99_ms: f64,
    pub step_seconds: f64,
    pub warm_up_seconds: f64,
    pub attempts: u32,
    pub record_bytes: u64,
    pub threads: u16,
    pub partitions_per_thread: u16,
    pub consumers: u16,
    pub replicas: u16,
    pub spin: bool,
    pub tls: bool,
    pub sasl: bool,
    pub client_properties: SortedMap<String, String>,
    pub topic_configs: SortedMap<String, String>,
}

/// What has kept the run from a higher rate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Limit {
    /// No higher rate was tried.
    #[default]
    NotReached,
    Cluster,
    Client,
}

/// Counts of records, with those of the warm-up. All but the first are sums over the consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Verification {
    pub acknowledged: u64,
    pub read: u64,
    pub lost: u64,
    pub doubled: u64,
    pub reordered: u64,
    pub corrupted: u64,
    /// The run ended before a consumer had reached them.
    pub unread: u64,
    pub first_fault: Option<String>,
}

impl Verification {
    pub fn has_faults(&self) -> bool {
        [self.lost, self.doubled, self.reordered, self.corrupted] != [0; 4]
    }

    pub fn plus(self, other: Verification) -> Verification {
        Verification {
            acknowledged: self.acknowledged + other.acknowledged,
            read: self.read + other.read,
            lost: self.lost + other.lost,
            doubled: self.doubled + other.doubled,
            reordered: self.reordered + other.reordered,
            corrupted: self.corrupted + other.corrupted,
            unread: self.unread + other.unread,
            first_fault: self.first_fault.or(other.first_fault),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Step {
    /// The scheduled records per second.
    pub rate: u64,
    pub acknowledged_per_second: f64,
    /// The step has kept the goal if this is empty.
    pub misses: Vec<Miss>,
    pub client_is_limit: bool,
    /// Records that the cluster has refused, or has not acknowledged in time.
    pub failed: u64,
    /// Records that were due, and were still not sent when the step ended.
    pub unsent: u64,
    /// Records that were sent, and still waited for an acknowledgement when the run ended.
    #[serde(default)]
    pub unanswered: u64,
    pub under_replicated_partitions: usize,
    /// From the scheduled send to the acknowledgement.
    pub produce_ms: Distribution,
    /// From the scheduled send to a consumer.
    pub end_to_end_ms: Distribution,
    /// From the scheduled send until the producer got the record, unless the cluster had filled the producer's memory.
    pub client_lag_ms: Distribution,
    /// The share of its time in which the busiest thread worked, from 0 to 1.
    pub client_busy: f64,
    pub timeline: Timeline,
    /// Of all nodes together. `None` without metrics.
    pub stages: Option<Stages>,
    pub nodes: Vec<NodeStages>,
}

impl Step {
    pub fn has_kept_goal(&self) -> bool {
        self.misses.is_empty()
    }

    pub fn has_acknowledgements(&self) -> bool {
        self.acknowledged_per_second > 0.0
    }
}

/// Why a step has not kept the goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Miss {
    P99,
    EndToEndP99,
    Unsent,
    Failed,
    UnderReplicated,
    /// The run has ended in this step.
    Aborted,
}

/// Latencies in milliseconds. All are zero if there are none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Distribution {
    pub count: u64,
    pub mean: f64,
    pub p50: f64,
    pub p99: f64,
    pub p999: f64,
    pub max: f64,
    /// Pairs of a percentile and its latency.
    pub curve: Vec<(f64, f64)>,
}

impl Distribution {
    pub fn of(latencies: &Latencies) -> Distribution {
        if latencies.count() == 0 {
            return Distribution::default();
        }
        let points = 0..=decades_of(latencies.count()) * CURVE_POINTS_PER_DECADE;
        let percents = points.map(|point| percent_at(f64::from(point) / f64::from(CURVE_POINTS_PER_DECADE)));
        Distribution {
            count: latencies.count(),
            mean: latencies.average(),
            p50: latencies.percentile(50.0),
            p99: latencies.percentile(99.0),
            p999: latencies.percentile(99.9),
            max: latencies.max(),
            curve: percents.map(|percent| ((percent * 1e6).round() / 1e6, latencies.percentile(percent))).collect(),
        }
    }
}

/// Latencies by the time at which their records were due. A slice without records has `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Timeline {
    pub slice_seconds: f64,
    pub produce_mean_ms: Vec<Option<f64>>,
    pub produce_max_ms: Vec<Option<f64>>,
    pub end_to_end_max_ms: Vec<Option<f64>>,
    pub client_lag_max_ms: Vec<Option<f64>>,
}

/// Where the nodes' sample of produce requests has spent its time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Stages {
    pub wait: Stage,
    pub commit: Stage,
    pub followers: Stage,
}

/// A percentile is the upper bound of its bucket. It is `None` if it is above the last bound, or without samples.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Stage {
    /// The nodes estimate it from their samples.
    pub requests: u64,
    pub mean_ms: f64,
    pub p50_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct NodeStages {
    pub url: String,
    /// `None` if the node has not answered, or has no samples.
    pub stages: Option<Stages>,
}

impl Report {
    /// `name` is that of the file, for errors.
    pub fn from_json(text: &str, name: &str) -> Result<Report, PerfError> {
        let wrong = |reason: &dyn std::fmt::Display| {
            let advice = "name a file that `pollux perf acceptance --json` has written";
            PerfError::Usage(format!("{name} is not the report of an acceptance run ({reason}): {advice}"))
        };
        let value: Value = serde_json::from_str(text).map_err(|error| wrong(&error))?;
        if value["format"] != FORMAT {
            return Err(wrong(&format!("its \"format\" is not \"{FORMAT}\"")));
        }
        if let Some(version) = value["version"].as_u64().filter(|version| *version > VERSION) {
            let text = format!("{name} has version {version}, and this release reads {VERSION}: use a newer pollux");
            return Err(PerfError::Usage(text));
        }
        serde_json::from_str(text).map_err(|error| wrong(&error))
    }

    /// The step with the highest rate that has kept the goal.
    pub fn best_step(&self) -> Option<&Step> {
        self.steps.iter().filter(|step| step.has_kept_goal()).max_by_key(|step| step.rate)
    }

    /// The missed step that is next above the best one.
    pub fn limiting_step(&self) -> Option<&Step> {
        let best = self.best_step().map_or(0, |step| step.rate);
        let above = self.steps.iter().filter(|step| step.rate > best && !step.misses.contains(&Miss::Aborted));
        above.min_by_key(|step| step.rate)
    }

    /// Only such a report is worth the files of an earlier run.
    pub fn has_measured_step(&self) -> bool {
        self.steps.iter().any(Step::has_acknowledgements)
    }

    pub fn is_accepted(&self) -> bool {
        self.problem.is_none() && !self.verification.has_faults() && self.highest_rate.is_some()
    }
}

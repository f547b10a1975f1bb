//! The results of `check` and `repair`, as text and as JSON.

use serde::Serialize;
use std::fmt;

/// The weight of a finding. The heaviest decides the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Nothing is lost: the next start repairs it, or uses an intact copy.
    Recoverable,
    /// A partition may have lost records. It refuses appends until the operator accepts the loss.
    Suspect,
    /// Data is lost or contradictory, or the namespace cannot be opened.
    Damage,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    /// A superblock copy, a lane, a shard, a partition, or similar.
    pub place: String,
    pub text: String,
    /// The partition that is concerned, and the first offset that is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<i64>,
}

impl Finding {
    pub(crate) fn new(severity: Severity, place: impl Into<String>, text: impl Into<String>) -> Finding {
        Finding { severity, place: place.into(), text: text.into(), partition: None, from: None }
    }

    /// Adds the partition and the first offset that are concerned.
    pub(crate) fn at(self, partition: base::PartitionId, from: base::Offset) -> Finding {
        Finding { partition: Some(partition.to_string()), from: Some(from.0), ..self }
    }
}

/// The journal of one lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LaneReport {
    pub lane: u16,
    pub first_sequence: u64,
    pub commits: u64,
    pub records: u64,
    pub markers: u64,
    pub durable: u64,
    pub next_sequence: u64,
    pub breaks: usize,
    /// `stopped`, `quiet`, `in flight`, `whole ring` or `unread`.
    pub end: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SuspectPartition {
    pub partition: String,
    /// Records from this offset on may be lost.
    pub from: i64,
    /// Where the log goes on once the loss is accepted.
    pub end: i64,
}

/// Offsets that an operator gave up before: those from `from` on and below `to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GivenUpOffsets {
    pub partition: String,
    pub from: i64,
    pub to: i64,
}

/// What the next start will find.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Prediction {
    pub opens: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    pub clean: bool,
    pub commits: u64,
    pub partitions: usize,
    /// Commits that the start will discard, with their lanes. Their data was lost with the power, and they had not been
    /// acknowledged.
    pub rejected: Vec<(u16, u64)>,
    /// Shards that will be recovered from the previous checkpoint.
    pub older_checkpoints: Vec<u16>,
}

/// The result of `pollux check`. The number is its exit code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckStatus {
    #[default]
    Clean = 0,
    /// Nothing is lost; the next start repairs it or uses an intact copy. Most often the last run did not stop cleanly.
    Recoverable = 1,
    Suspect = 2,
    Damaged = 3,
}

impl CheckStatus {
    pub(crate) fn of(findings: &[Finding]) -> CheckStatus {
        match findings.iter().map(|finding| finding.severity).max() {
            None => CheckStatus::Clean,
            Some(Severity::Recoverable) => CheckStatus::Recoverable,
            Some(Severity::Suspect) => CheckStatus::Suspect,
            Some(Severity::Damage) => CheckStatus::Damaged,
        }
    }

    pub fn exit_code(self) -> u8 {
        self as u8
    }
}

impl fmt::Display for CheckStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CheckReport {
    pub status: CheckStatus,
    pub namespace: String,
    pub directory: String,
    pub cluster: String,
    pub node: i32,
    pub superblock_sequence: u64,
    /// The records were not read.
    pub quick: bool,
    pub lanes: Vec<LaneReport>,
    pub prediction: Prediction,
    pub suspects: Vec<SuspectPartition>,
    pub findings: Vec<Finding>,
    /// Records that an operator gave up before. They are not findings.
    pub given_up: Vec<GivenUpOffsets>,
    pub extents: u64,
    pub stretches: u64,
    pub batches: u64,
    pub bytes: u64,
}

impl fmt::Display for CheckReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CheckReport { namespace, directory, cluster, node, .. } = self;
        writeln!(f, "namespace {namespace} (directory {directory}, cluster {cluster}, node {node})")?;
        for LaneReport { lane, first_sequence, commits, records, markers, durable, breaks, end, .. } in &self.lanes {
            writeln!(
                f,
                "journal of lane {lane}: {commits} commits from {first_sequence} on, {records} records, {markers} \
                 markers, durable up to {durable}, {breaks} gaps, end: {end}"
            )?;
        }
        if self.quick {
            writeln!(f, "the partitions' records were not read (--quick)")?;
        } else {
            let CheckReport { bytes, stretches, extents, batches, .. } = self;
            writeln!(f, "read {bytes} bytes: {batches} batches in {extents} extents, with {stretches} checksums")?;
        }
        for finding in &self.findings {
            let severity = format!("{:?}", finding.severity).to_lowercase();
            writeln!(f, "{severity}: {}: {}", finding.place, finding.text)?;
        }
        for GivenUpOffsets { partition, from, to } in &self.given_up {
            writeln!(f, "partition {partition}: an earlier repair gave up offsets {from} to {}", to - 1)?;
        }
        let Prediction { error, commits, partitions, .. } = &self.prediction;
        match error {
            Some(error) => writeln!(f, "the next start will fail: {error}")?,
            None => writeln!(
                f,
                "the next start replays {commits} commits and finds {partitions} partitions, {} of them suspect",
                self.suspects.len()
            )?,
        }
        writeln!(f, "status: {}", self.status)
    }
}

/// Something that a repair gives up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "what")]
pub enum Loss {
    /// Records from `from` on may have existed. The log goes on at `end`.
    Records {
        partition: String,
        from: i64,
        end: i64,
    },
    /// Records from `from` on and below `to` cannot be read. `ends_log`: no readable record follows them.
    Offsets {
        partition: String,
        from: i64,
        to: i64,
        ends_log: bool,
    },
    Partition {
        partition: String,
    },
    /// No checkpoint of the shard can be read. Some of its partitions may be lost without being named anywhere.
    Shard {
        shard: u16,
    },
    /// The device cannot read this block of the journal. It may hold a commit.
    Commit {
        block: u64,
    },
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Records { partition, from, end } if from < end => {
                write!(f, "partition {partition}: all records from offset {from} on; its log goes on at offset {end}")
            }
            Loss::Records { partition, end, .. } => write!(
                f,
                "partition {partition}: records from offset {end} on, if there were any; its log goes on there"
            ),
            Loss::Offsets { partition, from, to, ends_log } => {
                let then = if *ends_log { format!("; its log goes on at offset {from}") } else { String::new() };
                write!(f, "partition {partition}: records with offsets {from} to {}{then}", to - 1)
            }
            Loss::Partition { partition } => write!(f, "partition {partition}: everything"),
            Loss::Commit { block } => {
                write!(
                    f,
                    "the commit in block {block}, if there is one: the device cannot read that block of the journal"
                )
            }
            Loss::Shard { shard } => write!(
                f,
                "shard {shard}: none of its checkpoints can be read; only partitions that the journal describes remain"
            ),
        }
    }
}

/// Begins a line of the audit about damage that a repair removes without a loss.
pub(crate) const REBUILT: &str = "replaced without a loss: ";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RepairReport {
    /// The losses were accepted. Otherwise they are what `--accept-loss` would give up.
    pub accepted: bool,
    pub losses: Vec<Loss>,
    /// Damage that no repair removes.
    pub left: Vec<String>,
    /// What was found and done, for the operator's records.
    pub audit: Vec<String>,
}

impl fmt::Display for RepairReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for left in &self.left {
            writeln!(f, "this damage cannot be repaired: {left}")?;
        }
        let rebuilt: Vec<&str> = self.audit.iter().filter_map(|line| line.strip_prefix(REBUILT)).collect();
        for text in &rebuilt {
            writeln!(
                f,
                "{}{text}",
                if self.accepted { REBUILT } else { "--accept-loss would replace without a loss: " }
            )?;
        }
        if self.losses.is_empty() {
            let next = if self.accepted || rebuilt.is_empty() { "start the node" } else { "nothing was changed" };
            return writeln!(f, "nothing has to be given up: {next}");
        }
        writeln!(f, "{}", if self.accepted { "given up:" } else { "--accept-loss would give up:" })?;
        for loss in &self.losses {
            writeln!(f, "  {loss}")?;
        }
        writeln!(f, "in a compacted topic, a key whose newest record is lost may show an older value again")?;
        if !self.accepted {
            writeln!(f, "nothing was changed")?;
        }
        Ok(())
    }
}

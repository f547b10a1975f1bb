//! What a backup has noticed, and reports with a restore point.

use serde::{Deserialize, Serialize};

/// So many findings of one kind are listed in a point. One more says that there were others.
const LISTED_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FindingKind {
    /// The backup may not or cannot read something. Each point repeats this.
    Unreadable,
    Deleted,
    Recreated,
    Truncated,
    /// Records were gone before they were copied.
    Expired,
    /// The same in a topic without retention, where only a client can have deleted them.
    Trimmed,
    /// Compaction ran ahead of the copy.
    Compacted,
    PartialTransactions,
    /// An object of the backup itself was damaged or missing.
    Damaged,
    /// The point lacks records or offsets that were asked for. Each point repeats this.
    Missing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub kind: FindingKind,
    pub message: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Findings(Vec<Finding>);

impl FindingKind {
    pub const NAMES: [(FindingKind, &str); 10] = [
        (FindingKind::Unreadable, "unreadable"),
        (FindingKind::Deleted, "deleted"),
        (FindingKind::Recreated, "recreated"),
        (FindingKind::Truncated, "truncated"),
        (FindingKind::Expired, "expired"),
        (FindingKind::Trimmed, "trimmed"),
        (FindingKind::Compacted, "compacted"),
        (FindingKind::PartialTransactions, "partial_transactions"),
        (FindingKind::Damaged, "damaged"),
        (FindingKind::Missing, "missing"),
    ];
}

impl Findings {
    pub fn add(&mut self, kind: FindingKind, message: String) {
        let message = match self.0.iter().filter(|finding| finding.kind == kind).count() {
            ..LISTED_MAX => message,
            LISTED_MAX => {
                format!("only {LISTED_MAX} findings of a kind are listed, and there were more such as: {message}")
            }
            _ => return,
        };
        let finding = Finding { kind, message };
        if !self.0.contains(&finding) {
            self.0.push(finding);
        }
    }

    pub fn forget(&mut self, kind: FindingKind) {
        self.0.retain(|finding| finding.kind != kind);
    }

    /// The messages about what was asked for and is not in the point.
    pub fn missing(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|finding| finding.kind == FindingKind::Missing).map(|finding| finding.message.as_str())
    }

    pub fn all(&self) -> &[Finding] {
        &self.0
    }
}

//! The migration of a running cluster from Apache Kafka to Pollux (controlplane/pollux/docs/migration.md).
//!
//! `check` reads the cluster before any node of Pollux exists. `steps` finds out how far the migration has come, and
//! takes the steps that need no shell on a host. Both are ordinary clients, and `commands` prints their results.
//! Invariants: the cluster is the only record of the progress, so each step may be interrupted and repeated. No finding
//! quotes a secret. Tests: beside the code, and the campaign `cluster takeover`.
#![forbid(unsafe_code)]

mod check;
mod steps;

pub use check::files::NodeFile;
pub use check::wishes::{NewNode, NodeSetting, Wishes};
pub use check::{Assessment, assess};
pub use steps::actions::{clean_up, final_check, move_voters};
pub use steps::next::{CleanUp, MigrationProgress, MigrationStep, UnsafeStep, VoterPlan};
pub use steps::reading::{NamedController, read_progress};

/// Such as `1, 2, 3`.
fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

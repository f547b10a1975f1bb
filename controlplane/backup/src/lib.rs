//! `pollux backup`: copies a cluster to a store, and restores it (README.md).
//!
//! It is a client of a cluster and of a store. Invariants: no object is changed once it is written. A point is written
//! after all that it needs, and is deleted before that. A restore cannot write to the store.
//! Tests: beside the code, `controlplane/pollux/tests/backup`, and the campaigns of tests/CLUSTERS.md#backups.
#![forbid(unsafe_code)]

mod error;
mod format;
mod list;
mod origin;
mod pace;
mod pattern;
mod points;
mod restore;
mod run;
mod scan;
mod store;
mod verify;

pub use run::ServeMetrics;

use commands::Context;
use terminal::CommandResult;
use tier_tools::LocalNode;

#[derive(clap::Args, Debug)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum BackupCommand {
    /// Copy what is new in the cluster to a directory or an object store, once or continuously.
    Run(run::Run),
    /// Show the restore points of a backup, or what one of them holds.
    List(list::List),
    /// Read all that a restore point needs, and check it.
    Verify(verify::Verify),
    /// Bring a whole cluster or chosen topics back into a running Pollux.
    Restore(restore::Restore),
}

impl BackupArgs {
    pub fn run(mut self, local: LocalNode, serve_metrics: ServeMetrics) -> CommandResult {
        match self.command {
            BackupCommand::Run(run) => run.run(&self.context, local, serve_metrics),
            BackupCommand::List(list) => list.run(self.context.output, local),
            BackupCommand::Verify(verify) => verify.run(self.context.output, local),
            BackupCommand::Restore(restore) => restore.run(&mut self.context, local),
        }
    }
}

/// Milliseconds since 1970.
fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

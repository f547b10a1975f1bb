//! `pollux tier check` and `pollux tier restore` (controlplane/pollux/docs/tiered-storage.md).
//!
//! Both are clients of a cluster and of a store. Invariants: a check removes only what the cluster's metadata proves to
//! be an orphan, and a restore cannot write to its source. Tests: `restore/plan.rs`, and
//! `controlplane/pollux/tests/tier_tools`.
#![forbid(unsafe_code)]

mod check;
mod inventory;
mod metadata;
mod restore;
mod store;

pub use store::{LocalNode, StoreSources};

use commands::Context;
use terminal::CommandResult;

#[derive(clap::Args, Debug)]
pub struct TierArgs {
    #[command(subcommand)]
    command: TierCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum TierCommand {
    /// Compare the object store with the metadata of its cluster, and find orphans.
    Check(check::Check),
    /// Copy a topic from an object store into this cluster, with the same offsets.
    Restore(restore::Restore),
}

impl TierArgs {
    pub fn run(mut self, local: LocalNode) -> CommandResult {
        // The store has its own threads, so the blocking calls to the cluster do not stop its requests.
        let runtime = tokio::runtime::Builder::new_current_thread().build().map_err(store::failed)?;
        runtime.block_on(async {
            match self.command {
                TierCommand::Check(check) => check.run(&mut self.context, local).await,
                TierCommand::Restore(restore) => restore.run(&mut self.context, local).await,
            }
        })
    }
}

//! `pollux transaction`.

mod coordinators;
mod partitions;

use super::context::Context;
use terminal::CommandResult;

#[derive(clap::Args, Debug)]
pub struct TransactionArgs {
    #[command(subcommand)]
    command: TransactionCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum TransactionCommand {
    /// List the transactional ids, with the state of the last transaction of each.
    List(coordinators::List),
    /// Show the transaction of a transactional id, with its partitions and its coordinator.
    Describe(coordinators::Describe),
    /// List the idempotent and transactional producers that the partitions of a topic remember.
    Producers(partitions::Producers),
    /// Find the transactions that are open in a partition, and that no coordinator will end.
    Hanging(partitions::Hanging),
    /// Abort a hanging transaction in one partition.
    Abort(partitions::Abort),
    /// Fence the producer of a transactional id. Its coordinator aborts its open transaction in all partitions.
    Terminate(coordinators::Terminate),
}

impl TransactionArgs {
    pub fn run(mut self) -> CommandResult {
        let context = &mut self.context;
        match self.command {
            TransactionCommand::List(list) => list.run(context),
            TransactionCommand::Describe(describe) => describe.run(context),
            TransactionCommand::Producers(producers) => producers.run(context),
            TransactionCommand::Hanging(hanging) => hanging.run(context),
            TransactionCommand::Abort(abort) => abort.run(context),
            TransactionCommand::Terminate(terminate) => terminate.run(context),
        }
    }
}

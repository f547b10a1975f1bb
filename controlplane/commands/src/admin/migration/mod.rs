//! `pollux migration`.

mod check;
mod step;

use super::context::Context;
use terminal::CommandResult;

#[derive(clap::Args, Debug)]
pub struct MigrationArgs {
    #[command(subcommand)]
    command: MigrationCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum MigrationCommand {
    /// Read a cluster of Apache Kafka, say what stands in the way, and write the configuration of each new node.
    Check(check::Check),
    /// Find the next step of the migration. With --execute, take it.
    Step(step::NextStep),
}

impl MigrationArgs {
    pub fn run(mut self) -> CommandResult {
        match self.command {
            MigrationCommand::Check(check) => check.run(&mut self.context),
            MigrationCommand::Step(step) => step.run(&mut self.context),
        }
    }
}

//! `pollux group`, for groups of every kind.

mod delete;
mod describe;
mod list;
mod seek;

use super::context::Context;
use terminal::CommandResult;

#[derive(clap::Args, Debug)]
pub struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum GroupCommand {
    /// List the groups, with the total lag of each.
    List(list::ListArgs),
    /// Show the members of a group, and its offset and lag in each partition.
    Describe(describe::DescribeArgs),
    /// Move the offsets of a group, to read records again or to skip them. Its consumers must be stopped.
    #[command(after_help = seek::help())]
    Seek(seek::SeekArgs),
    /// Delete groups with their offsets. Their consumers must be stopped.
    Delete(delete::DeleteArgs),
}

impl GroupArgs {
    pub fn run(mut self) -> CommandResult {
        match self.command {
            GroupCommand::List(args) => args.run(&mut self.context),
            GroupCommand::Describe(args) => args.run(&mut self.context),
            GroupCommand::Seek(args) => args.run(&mut self.context),
            GroupCommand::Delete(args) => args.run(&mut self.context),
        }
    }
}

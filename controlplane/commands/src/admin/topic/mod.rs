//! `pollux topic`.

mod batches;
mod change;
mod show;
mod trim;

use super::cluster::balancing::MoveTopic;
use super::context::Context;
use terminal::CommandResult;

#[derive(clap::Args, Debug)]
pub struct TopicArgs {
    #[command(subcommand)]
    command: TopicCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum TopicCommand {
    /// List the topics with their sizes.
    List(show::List),
    /// Create topics.
    Create(change::Create),
    /// Show the partitions, replicas, offsets and settings of a topic.
    Describe(show::Describe),
    /// Change the settings of a topic, or add partitions.
    Alter(change::Alter),
    /// Delete topics with all their records.
    Delete(change::Delete),
    /// Delete the records before an offset or a time.
    Trim(trim::Trim),
    /// Move the replicas of a topic to other brokers. Without --execute, only show the plan.
    Move(MoveTopic),
    /// List the record batches of a partition, with their producers and transaction markers.
    Batches(batches::Batches),
}

impl TopicArgs {
    pub fn run(mut self) -> CommandResult {
        let context = &mut self.context;
        match self.command {
            TopicCommand::List(list) => list.run(context),
            TopicCommand::Create(create) => create.run(context),
            TopicCommand::Describe(describe) => describe.run(context),
            TopicCommand::Alter(alter) => alter.run(context),
            TopicCommand::Delete(delete) => delete.run(context),
            TopicCommand::Trim(trim) => trim.run(context),
            TopicCommand::Move(moving) => moving.run(context),
            TopicCommand::Batches(batches) => batches.run(context),
        }
    }
}

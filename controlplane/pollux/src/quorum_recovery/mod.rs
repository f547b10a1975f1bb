//! `pollux recover-quorum` makes a new quorum after most voters are lost. It works on stopped nodes, and uses no network.
//! controlplane/pollux/docs/lost-majority.md is its manual.

pub mod args;
mod compare;
mod create;
mod join;
mod node;
mod strays;
mod wording;

use args::{RecoverQuorumArgs, RecoveryCommand};
use terminal::CommandResult;

pub fn run(args: &RecoverQuorumArgs) -> CommandResult {
    match &args.command {
        RecoveryCommand::Compare { directories } => compare::run(directories, args.output),
        RecoveryCommand::Create(create) => create::run(create, args.output),
        RecoveryCommand::Join(join) => join::run(join, args.output),
        RecoveryCommand::Strays(strays) => strays::run(strays, args.output),
    }
}

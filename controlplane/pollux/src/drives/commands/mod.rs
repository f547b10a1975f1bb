//! `pollux drive` lists, adds, replaces and removes the drives of a stopped node.

mod add;
mod listing;
mod remove;
pub mod replace;
mod stopped_node;

use crate::cli::{NodeArgs, ReplaceDeviceArgs};
use crate::start_error::StartError;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Args, Debug)]
pub struct DriveArgs {
    #[command(subcommand)]
    command: DriveCommand,
}

#[derive(Subcommand, Debug)]
enum DriveCommand {
    /// Show each drive with its state, its replicas and its device. For a running node, use `pollux cluster drives`.
    List(ListArgs),
    /// Format further drives and give them to the node. Also finds a drive of the node that is mounted elsewhere now.
    Add(AddArgs),
    /// Put an empty drive in place of a lost one. Its replicas then fill from the other nodes.
    Replace(ReplaceArgs),
    /// Make the node forget a drive. Empty it first with `pollux cluster drain NODE --drive DRIVE`, while the node runs.
    Remove(RemoveArgs),
}

#[derive(Args, Debug)]
struct ListArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Print the drives as one JSON array.
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
struct AddArgs {
    /// The folders of the new drives [default: all that log.dirs or data.device names and the node does not use].
    #[arg(value_name = "DIR")]
    folders: Vec<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
    /// Use a device that holds data. Give its serial number (see `pollux doctor`), or its name if it has none.
    #[arg(long, value_name = "SERIAL")]
    erase: Vec<String>,
}

#[derive(Args, Debug)]
struct ReplaceArgs {
    /// The name or the directory id of the drive, as `pollux drive list` shows them.
    #[arg(value_name = "DRIVE")]
    drive: PathBuf,
    #[command(flatten)]
    replacement: replace::ReplacementArgs,
}

#[derive(Args, Debug)]
struct RemoveArgs {
    /// The name or the directory id of the drive, as `pollux drive list` shows them.
    #[arg(value_name = "DRIVE")]
    drive: PathBuf,
    #[command(flatten)]
    node: NodeArgs,
    /// Go on although the drive has replicas that would be lost. The command otherwise only lists them.
    #[arg(long)]
    accept_loss: bool,
}

impl DriveArgs {
    pub fn node(&self) -> &NodeArgs {
        match &self.command {
            DriveCommand::List(args) => &args.node,
            DriveCommand::Add(args) => &args.node,
            DriveCommand::Replace(args) => &args.replacement.node,
            DriveCommand::Remove(args) => &args.node,
        }
    }

    pub fn run(&self) -> Result<ExitCode, StartError> {
        match &self.command {
            DriveCommand::List(args) => listing::list(args),
            DriveCommand::Add(args) => add::add(args),
            DriveCommand::Replace(args) => replace::replace(Some(&args.drive), &args.replacement),
            DriveCommand::Remove(args) => remove::remove(args),
        }
    }
}

pub fn replace_device(args: &ReplaceDeviceArgs) -> Result<ExitCode, StartError> {
    replace::replace(args.drive.as_deref(), &args.replacement)
}

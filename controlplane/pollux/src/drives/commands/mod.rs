//! `pollux drive` lists, adds, replaces and removes the drives of a stopped node.

mod add;
mod listing;
mod remove;
mod replace;
mod stopped_node;

use crate::cli::{DriveArgs, DriveCommand, ReplaceDeviceArgs};
use crate::start_error::StartError;
use std::process::ExitCode;

pub fn run(args: &DriveArgs) -> Result<ExitCode, StartError> {
    match &args.command {
        DriveCommand::List(args) => listing::list(args),
        DriveCommand::Add(args) => add::add(args),
        DriveCommand::Replace(args) => replace::replace(Some(&args.drive), &args.replacement),
        DriveCommand::Remove(args) => remove::remove(args),
    }
}

pub fn replace_device(args: &ReplaceDeviceArgs) -> Result<ExitCode, StartError> {
    replace::replace(args.drive.as_deref(), &args.replacement)
}

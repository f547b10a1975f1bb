//! How a command ends.

use crate::error::{CommandError, CommandResult};
use crate::note;
use client::ErrorKind;
use std::io;
use std::process::ExitCode;

/// The command has not done all that it was asked.
const EXIT_FAILURE: u8 = 1;
/// The command line is wrong. clap uses the same code.
const EXIT_USAGE: u8 = 2;

/// Prints the error of a command, and returns its exit code.
pub fn exit_code(outcome: CommandResult) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(CommandError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(CommandError::Reported) => ExitCode::from(EXIT_FAILURE),
        Err(error) => {
            note(&format!("error: {error}"));
            ExitCode::from(match error {
                CommandError::Usage(_) => EXIT_USAGE,
                CommandError::Client(error) if error.kind() == ErrorKind::Usage => EXIT_USAGE,
                _ => EXIT_FAILURE,
            })
        }
    }
}

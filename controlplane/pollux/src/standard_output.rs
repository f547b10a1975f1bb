//! Writes lines to the standard output. Unlike `println!`, it does not panic on a full disk or a closed pipe.

use crate::start_error::{StartError, system};
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

/// Prints a line of a command. A reader that has gone away is no error.
pub fn print_line(line: impl Display) -> Result<(), StartError> {
    writeln!(io::stdout(), "{line}").or_else(ignore_closed_output)
}

/// Prints the last line of a command, and returns the exit code for success.
pub fn print_result(line: impl Display) -> Result<ExitCode, StartError> {
    print_line(line)?;
    Ok(ExitCode::SUCCESS)
}

/// Prints a line for a running server. A failed write causes at most a warning, so the server keeps running.
pub fn print_event(line: impl Display) {
    if let Err(error) = print_line(&line) {
        tracing::warn!(%line, "a line was not printed: {error}");
    }
}

/// Treats a closed pipe as success, because a reader may stop early, as in `pollux dump ... | head`.
pub fn ignore_closed_output(error: io::Error) -> Result<(), StartError> {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Ok(()),
        _ => Err(system("writing to the standard output")(error)),
    }
}

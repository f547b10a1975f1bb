//! Prints without the panic of `println!`, which a full disk or a closed pipe would cause.

use crate::start_error::{StartError, system};
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

/// Prints the result of a command as its last line.
pub fn print_result(line: impl Display) -> Result<ExitCode, StartError> {
    writeln!(io::stdout(), "{line}").or_else(ignore_closed_output)?;
    Ok(ExitCode::SUCCESS)
}

/// Prints a line of a process that serves clients. The process goes on if that fails.
pub fn print_event(line: impl Display) {
    if let Err(error) = print_result(&line) {
        tracing::warn!(%line, "a line was not printed: {error}");
    }
}

/// The reader of the output may end first, as in `pollux dump ... | head`.
pub fn ignore_closed_output(error: io::Error) -> Result<(), StartError> {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Ok(()),
        _ => Err(system("writing to the standard output")(error)),
    }
}

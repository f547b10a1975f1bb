//! Why a command fails.

use base::FileError;
use client::ClientError;
use std::io;

pub type CommandResult<T = ()> = Result<T, CommandError>;

/// Each message says what is wrong, and after a semicolon what to do.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The arguments are wrong in a way that clap cannot see.
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Failed(String),
    #[error("{0}")]
    File(#[from] FileError),
    #[error("{0}")]
    Client(#[from] ClientError),
    /// A closed pipe ends the command silently and with success, as in `pollux consume orders | head`.
    #[error("writing to the standard output: {0}")]
    Output(io::Error),
    #[error("nothing was changed, because the answer was not yes")]
    Declined,
    /// The command has printed what is wrong.
    #[error("the command failed")]
    Reported,
}

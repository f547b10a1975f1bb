//! What a failed call of the shim reports.

use std::ffi::c_int;
use std::io;

#[derive(Debug, thiserror::Error)]
#[error("DPDK could not {step}: {error}")]
pub struct DpdkError {
    step: String,
    error: io::Error,
}

impl DpdkError {
    pub(crate) fn new(step: &str, error: impl Into<io::Error>) -> DpdkError {
        DpdkError { step: step.to_owned(), error: error.into() }
    }

    pub fn kind(&self) -> io::ErrorKind {
        self.error.kind()
    }
}

/// Translates what a function of the header returns.
pub(crate) fn check(result: c_int, step: &str) -> Result<usize, DpdkError> {
    usize::try_from(result).map_err(|_| DpdkError::new(step, io::Error::from_raw_os_error(-result)))
}

//! Why a segment cannot be read.

use std::fmt::Display;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    /// The object is missing, fails a check, or has a form that Pollux cannot read.
    #[error("cannot use the object {key}: {reason}")]
    Damaged { key: String, reason: String },
    /// A later try may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error("too many downloads wait")]
    Busy,
}

impl SegmentError {
    pub fn damaged(key: &str, reason: impl Display) -> SegmentError {
        SegmentError::Damaged { key: key.to_owned(), reason: reason.to_string() }
    }
}

pub(crate) type Result<T> = std::result::Result<T, SegmentError>;

/// For an object that only saves work: its damage is no error.
pub(crate) fn unless_damaged<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(SegmentError::Damaged { .. }) => Ok(None),
        result => result.map(Some),
    }
}

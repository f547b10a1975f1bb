//! Why an object cannot be used.

/// The text continues a sentence that has named the object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error("{0}")]
    Damaged(String),
    /// The object may be intact.
    #[error("{0}")]
    Unsupported(String),
}

impl From<bytes::TryGetError> for FormatError {
    fn from(_: bytes::TryGetError) -> FormatError {
        damaged("it ends too early")
    }
}

pub(crate) fn damaged(why: impl Into<String>) -> FormatError {
    FormatError::Damaged(why.into())
}

pub(crate) fn ensure(holds: bool, otherwise: &str) -> Result<(), FormatError> {
    if holds { Ok(()) } else { Err(damaged(otherwise)) }
}

pub(crate) fn unknown_version(version: &str) -> FormatError {
    FormatError::Unsupported(format!("it has the format version {version:?}, which this release of Pollux cannot read"))
}

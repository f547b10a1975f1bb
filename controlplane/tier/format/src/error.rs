//! Why an object cannot be used.

/// The text continues a sentence that has named the object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    #[error("{0}")]
    Damaged(String),
    /// The object may be intact.
    #[error("{0}")]
    Unsupported(String),
}

impl From<bytes::TryGetError> for ObjectError {
    fn from(_: bytes::TryGetError) -> ObjectError {
        damaged("it ends too early")
    }
}

pub(crate) fn damaged(why: impl Into<String>) -> ObjectError {
    ObjectError::Damaged(why.into())
}

pub(crate) fn ensure(holds: bool, otherwise: &str) -> Result<(), ObjectError> {
    if holds { Ok(()) } else { Err(damaged(otherwise)) }
}

pub(crate) fn unknown_version(version: &str) -> ObjectError {
    ObjectError::Unsupported(format!("it has the format version {version:?}, which this release of Pollux cannot read"))
}

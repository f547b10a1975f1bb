//! Errors, and how they quote a peer.

/// Characters of a peer's text that an error or the audit log repeats.
const QUOTED_CHARS_MAX: usize = 256;

/// Why settings cannot be used, or why this process could not log in. The text has no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SaslError(String);

impl SaslError {
    pub(crate) fn new(text: impl Into<String>) -> SaslError {
        SaslError(text.into())
    }

    /// Names the file, the setting or the listener that the error is about.
    pub(crate) fn within(self, place: impl std::fmt::Display) -> SaslError {
        SaslError(format!("{place}: {self}"))
    }
}

/// Shortens a peer's text, and keeps it from forging log lines.
pub(crate) fn printable(text: &str) -> String {
    text.chars().take(QUOTED_CHARS_MAX).map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c }).collect()
}

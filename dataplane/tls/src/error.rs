//! Why TLS cannot be set up, or why a connection has failed.

use std::fmt::Display;

/// The text names the cause and the cure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    pub fn new(text: impl Into<String>) -> TlsError {
        TlsError(text.into())
    }

    /// Says where the error is, for example in which setting.
    pub(crate) fn within(self, place: impl Display) -> TlsError {
        TlsError(format!("{place}: {self}"))
    }
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> TlsError {
        TlsError(crate::explain::explain(&error))
    }
}

impl From<der::Error> for TlsError {
    fn from(error: der::Error) -> TlsError {
        TlsError(format!("the encoding is damaged ({error}); export the key or the certificate again"))
    }
}

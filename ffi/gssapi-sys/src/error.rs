//! What the library reports.

use std::fmt;

/// `KRB5KDC_ERR_S_PRINCIPAL_UNKNOWN`.
const UNKNOWN_SERVICE: i32 = -1_765_328_377;

#[derive(Clone, Debug)]
pub struct GssError {
    /// The KDC has no principal for the service.
    pub is_unknown_service: bool,
    /// It may quote a peer.
    text: String,
}

impl GssError {
    pub(crate) fn other(text: impl Into<String>) -> GssError {
        GssError { is_unknown_service: false, text: text.into() }
    }

    pub(crate) fn of_status(minor: u32, text: String) -> GssError {
        GssError { is_unknown_service: minor.cast_signed() == UNKNOWN_SERVICE, text }
    }
}

impl fmt::Display for GssError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for GssError {}

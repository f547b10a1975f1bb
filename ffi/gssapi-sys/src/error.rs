//! What the library reports.

use std::fmt;

/// The library's code for the error 0 of the protocol. The others follow (RFC 4120, section 7.5.9).
const PROTOCOL_ERRORS: i32 = -1_765_328_384;

/// The errors on which a caller acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GssErrorKind {
    /// The KDC does not know the service.
    UnknownService,
    /// The client or its ticket becomes valid later.
    NotYetValid,
    Replay,
    Other,
}

#[derive(Clone, Debug)]
pub struct GssError {
    pub kind: GssErrorKind,
    /// It may quote a peer.
    text: String,
}

impl GssError {
    pub(crate) fn other(text: impl Into<String>) -> GssError {
        GssError { kind: GssErrorKind::Other, text: text.into() }
    }

    pub(crate) fn of_status(minor: u32, text: String) -> GssError {
        let kind = match minor.cast_signed().wrapping_sub(PROTOCOL_ERRORS) {
            7 => GssErrorKind::UnknownService,
            21 | 33 => GssErrorKind::NotYetValid,
            34 => GssErrorKind::Replay,
            _ => GssErrorKind::Other,
        };
        GssError { kind, text }
    }
}

impl fmt::Display for GssError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for GssError {}

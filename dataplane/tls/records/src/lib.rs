//! The record layer of one TLS connection, without I/O (dataplane/TLS.md). It is the part of TLS that runs on a data core.
//!
//! The crate `tls` runs the handshake with rustls, and then hands the keys to `RecordLayer`. Tests: those of `tls`.
#![forbid(unsafe_code)]

mod direction;
mod records;

pub use records::{KeySchedule, RecordContent, RecordLayer};

use rustls::{Error, InvalidMessage};

/// A record begins with its type, a version, and the length of the rest.
pub const HEADER_LEN: usize = 5;
/// The plaintext of a record (RFC 8446, section 5.1).
pub const CONTENT_MAX: usize = 1 << 14;
/// A whole record (RFC 8446, section 5.2). The cipher suites of TLS 1.2 that rustls has stay below it too.
pub const RECORD_MAX: usize = HEADER_LEN + CONTENT_MAX + 256;
/// What one call of `RecordLayer::seal` adds to its plaintext, with a KeyUpdate before it.
pub const OVERHEAD_MAX: usize = 64;

const CHANGE_CIPHER_SPEC: u8 = 20;
pub const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const APPLICATION_DATA: u8 = 23;

/// The length of the record with which `bytes` begin. While its header is incomplete, the length of a header.
#[inline]
pub fn record_len(bytes: &[u8]) -> Result<usize, Error> {
    match *bytes {
        [CHANGE_CIPHER_SPEC..=APPLICATION_DATA, 3, _, high, low, ..] => {
            let len = HEADER_LEN + usize::from(u16::from_be_bytes([high, low]));
            if len <= RECORD_MAX { Ok(len) } else { Err(Error::PeerSentOversizedRecord) }
        }
        _ if bytes.len() < HEADER_LEN => Ok(HEADER_LEN),
        _ => Err(InvalidMessage::InvalidContentType.into()),
    }
}
